//! The leader's background work: ending expired leases, writing out removals, compacting history
//! that is too long, and sweeping the compacted rows.
//!
//! ```text
//!   history too long ──> compacted := R ──> sweep: some rows at a time, from the oldest on
//!   a client's Compact ──────^
//! ```
//!
//! An event can be swept if a newer one of its key is not above `compacted`: no read and no watch
//! that is still served can ask for it. A deletion is swept when the key was gone before that. The
//! sweep goes from old to new, so a put never outlives the deletion that came after it.
//!
//! The retention of history, by age and by size, is set in `lib.rs`.

use std::sync::Arc;
use std::time::Duration;

use base::Instant;

use crate::draft::Draft;
use crate::leader::Progress;
use crate::rows::{Revision, RowKey};
use crate::space::OWN_BYTES_MAX;
use crate::{
    Change, DELETION_BYTES, EtcdKeys, HISTORY_BYTES_KEPT, HISTORY_BYTES_MAX, HISTORY_TIME,
    HISTORY_TIME_MIN, RowChanges, WRITE_BYTES_MAX,
};

/// Leases are looked at this often.
const LEASE_LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// History that is too long, but too young to go, is looked at this often.
const HISTORY_LOOK_INTERVAL: Duration = Duration::from_secs(10);

/// A step of the sweep or of a removal looks at so many events ...
const SWEEP_EVENTS: usize = 4_096;

/// ... and a round writes so many bytes of deletions, for leases and for a removal each.
const DELETIONS_BYTES: usize = 2 << 20;

/// The effects of a round of chores other than its rows.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct EtcdChores {
    progress: Progress,
    /// Leases that have ended, or that an earlier leader or a restore has granted.
    leases: Vec<i64>,
}

impl EtcdKeys {
    /// When to do chores next; `None` if there are none before the next write.
    pub fn chores_wait(&self, now: Instant) -> Option<Duration> {
        let has_work = !self.store.removals.is_empty() || self.is_sweeping();
        if has_work || self.revision_to_compact(now).is_some() {
            Some(Duration::ZERO)
        } else if !self.store.leases.is_empty() {
            Some(LEASE_LOOK_INTERVAL)
        } else {
            let may_age = self.is_history_long() && self.store.revision > self.store.compacted;
            may_age.then_some(HISTORY_LOOK_INTERVAL)
        }
    }

    /// Plans a round of chores. No requests may be planned before it is committed and
    /// [settled](Self::chores_done).
    pub fn plan_chores(&self, now: Instant) -> Change<EtcdChores> {
        let mut draft = Draft::new(self);
        let leases = self.look_at_leases(&mut draft, now);
        if let Some(revision) = self.revision_to_compact(now) {
            draft.compact(revision);
        }
        let is_full = draft.bytes() > DELETIONS_BYTES;
        let (mut rows, mut progress) = (draft.into_client_rows(), self.leader.progress);
        let removal = self.store.removals.from(&Revision::default()).next();
        if is_full {
            // The rest has its turn in the next round.
        } else if let Some((first, end)) = removal {
            progress.written = self.write_out(*first, *end, &mut rows);
        } else if self.is_sweeping() {
            progress = self.sweep_step(&mut rows);
        }
        Change { rows, reply: EtcdChores { progress, leases } }
    }

    /// To be called once a round of chores is committed.
    pub fn chores_done(&mut self, chores: &EtcdChores, now: Instant) {
        let leader = Arc::make_mut(&mut self.leader);
        leader.progress = chores.progress;
        leader.settle(&self.store, &chores.leases, now);
    }

    /// Ends expired leases and saves the time of long leases. Returns the leases whose timers
    /// begin or end.
    fn look_at_leases(&self, draft: &mut Draft<'_>, now: Instant) -> Vec<i64> {
        let mut changed = Vec::new();
        for (id, terms) in self.store.leases.from(&i64::MIN) {
            match self.left(*id, now) {
                None => changed.push(*id),
                Some(_) if draft.bytes() > DELETIONS_BYTES => {}
                Some(Duration::ZERO) => changed.extend(end_lease(draft, *id)),
                Some(left) => {
                    terms.checkpoint(left).into_iter().for_each(|left| draft.put_lease(*id, left));
                }
            }
        }
        changed
    }

    /// Writes the rows of a removal's next events, and returns where to go on. The removal's own
    /// row goes with the last of them.
    fn write_out(&self, first: Revision, end: Revision, rows: &mut RowChanges) -> Revision {
        let events = self.store.events.from(&first.max(self.leader.progress.written));
        let mut bytes = 0;
        for (looked_at, (at, event)) in events.take_while(|(at, _)| **at < end).enumerate() {
            bytes += event.row_bytes();
            if looked_at == SWEEP_EVENTS || looked_at > 0 && bytes > DELETIONS_BYTES {
                return *at;
            }
            rows.put(RowKey::Event(*at), event.row());
        }
        rows.delete(RowKey::Removal(first));
        end
    }

    /// Whether history takes so much that only the youngest is kept.
    fn is_history_long(&self) -> bool {
        let size = self.store.size();
        size.history_bytes() > HISTORY_BYTES_MAX.min(self.limits.quota / 2)
            || size.memory - size.live_memory > self.limits.memory / 20
            || size.own_bytes > OWN_BYTES_MAX / 2 && size.history_bytes() > OWN_BYTES_MAX / 16
    }

    /// The revision to compact to, if history has to go.
    fn revision_to_compact(&self, now: Instant) -> Option<i64> {
        let is_large = self.store.size().history_bytes() > HISTORY_BYTES_KEPT;
        let age = match self.is_history_long() {
            // The size is not known before the sweep has ended.
            _ if self.is_sweeping() => return None,
            true => HISTORY_TIME_MIN,
            false => is_large.then_some(HISTORY_TIME)?,
        };
        Some(self.leader.revision_of_age(age, now)).filter(|old| *old > self.store.compacted)
    }

    pub(crate) fn is_sweeping(&self) -> bool {
        self.leader.progress.swept < self.store.compacted
    }

    /// Deletes the rows that the next events have superseded. Events in the compacted revision
    /// stay, so the next sweep begins with them.
    fn sweep_step(&self, rows: &mut RowChanges) -> Progress {
        let (store, mut progress) = (&*self.store, self.leader.progress);
        // A sweep keeps its end, even if a later compaction comes meanwhile.
        if progress.sweeps_to == progress.swept {
            progress.sweeps_to = store.compacted;
        }
        let end = progress.sweeps_to;
        let events = store.events.from(&progress.sweep).take_while(|(at, _)| at.main <= end);
        for (looked_at, (at, event)) in events.enumerate() {
            if looked_at == SWEEP_EVENTS {
                return Progress { sweep: *at, ..progress };
            }
            let history =
                store.keys.get(&event.kv.key).expect("each event is in its key's history");
            let garbage = history
                .before(*at, &store.events)
                .into_iter()
                .chain(event.is_deletion().then_some(&**event));
            for garbage in garbage.filter(|event| event.kv.mod_revision < end) {
                rows.delete(RowKey::Event(garbage.revision()));
            }
        }
        Progress { sweep: Revision::first(end), swept: end, ..progress }
    }
}

/// Removes a lease with its keys, as a write of its own. `None`: the lease has more keys than a
/// round deletes, and the next round goes on.
fn end_lease(draft: &mut Draft<'_>, id: i64) -> Option<i64> {
    for key in &draft.keys_of(id) {
        if draft.bytes() + key.len() + DELETION_BYTES > WRITE_BYTES_MAX {
            draft.end_write();
            return None;
        }
        draft.delete(key);
    }
    draft.delete_lease(id);
    draft.end_write();
    Some(id)
}
