//! The leader's background work: ending expired leases, compacting history that is too long, and
//! sweeping the compacted rows.
//!
//! ```text
//!   history too long ──> compacted := R ──> sweep: some rows at a time, from the oldest on
//!   a client's Compact ──────^
//! ```
//!
//! An event can be swept if a newer one of its key is not above `compacted`: no read and no watch
//! that is still served can ask for it. A deletion is swept when the key was gone before that. The
//! sweep goes from old to new, so a put never outlives the deletion that came after it.

use std::sync::Arc;
use std::time::Duration;

use base::Instant;

use crate::Change;
use crate::draft::Draft;
use crate::rows::{Revision, RowKey};
use crate::store::{EtcdStore, Event};
use crate::{
    DELETION_BYTES, EtcdKeys, HISTORY_BYTES_KEPT, HISTORY_BYTES_MAX, SPACE_BYTES_MAX,
    WRITE_BYTES_MAX,
};

/// Leases are looked at this often.
const LEASE_LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// One step of the sweep looks at so many events ...
const SWEEP_EVENTS: usize = 16_384;
/// ... and deletes so many rows.
const SWEEP_ROWS: usize = 4_096;

/// History may take so much even if the keys leave little room.
const HISTORY_BYTES_LEAST: usize = 1 << 20;

/// The effects of a round of chores other than its rows.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct EtcdChores {
    /// Where the sweep goes on, if it did a step.
    swept: Option<Option<Revision>>,
}

impl EtcdKeys {
    /// When to do chores next; `None` if there are none before the next write.
    pub fn chores_wait(&self, now: Instant) -> Option<Duration> {
        if self.store.sweep.is_some() || self.store.is_history_long(now) {
            return Some(Duration::ZERO);
        }
        (!self.store.leases.is_empty()).then_some(LEASE_LOOK_INTERVAL)
    }

    /// Plans a round of chores. No requests may be planned before it is committed and
    /// [settled](Self::chores_done).
    pub fn plan_chores(&self, now: Instant) -> Change<EtcdChores> {
        let store = &*self.store;
        let mut draft = Draft::new(store);
        end_leases(&mut draft, now);
        for (id, lease) in store.leases.from(&i64::MIN) {
            if let Some(terms) = lease.checkpoint(now) {
                draft.put_lease(*id, terms);
            }
        }
        if let Some(from) = store.sweep {
            let (garbage, next) = store.sweep_step(from);
            let mut rows = draft.into_client_rows(self.note);
            garbage.into_iter().for_each(|revision| rows.delete(RowKey::Event(revision)));
            return Change { rows, reply: EtcdChores { swept: Some(next) } };
        }
        if let Some(revision) = store.revision_to_compact(now) {
            draft.compact(revision);
        }
        Change { rows: draft.into_client_rows(self.note), reply: EtcdChores::default() }
    }

    /// To be called once a round of chores is committed.
    pub fn chores_done(&mut self, chores: &EtcdChores, now: Instant) {
        let store = Arc::make_mut(&mut self.store);
        if let Some(next) = chores.swept {
            store.sweep = next;
        }
        store.start_leases(now);
        store.mark(now);
    }
}

/// Removes expired leases with their keys, each lease in a separate write. Work that exceeds the
/// write limit waits for the next round, including the remaining keys of a very large lease.
fn end_leases(draft: &mut Draft<'_>, now: Instant) {
    let leases = draft.store.leases.from(&i64::MIN).filter(|(_, lease)| lease.has_ended(now));
    for (id, _) in leases {
        let keys = draft.keys_of(*id);
        for key in &keys {
            if draft.bytes() + key.len() + DELETION_BYTES > WRITE_BYTES_MAX {
                draft.end_write();
                return;
            }
            draft.delete(key);
        }
        draft.delete_lease(*id);
        draft.end_write();
    }
}

impl EtcdStore {
    /// The size limit of history. History never fills space that keys could use.
    fn history_max(&self) -> usize {
        let room = SPACE_BYTES_MAX.saturating_sub(self.size().live_bytes);
        HISTORY_BYTES_MAX.min((room / 2).max(HISTORY_BYTES_LEAST))
    }

    /// Whether too much history can be compacted. The keys deleted by the last write stay until
    /// there is a later revision.
    fn is_history_long(&self, now: Instant) -> bool {
        let history = self.size().history_bytes();
        history > self.history_max() && self.revision > self.compacted
            || history > HISTORY_BYTES_KEPT && self.old_revision(now) > self.compacted
    }

    /// If history is too long, the revision to compact to: the end of the old history, or half of
    /// the history if that frees too little.
    fn revision_to_compact(&self, now: Instant) -> Option<i64> {
        if !self.is_history_long(now) {
            return None;
        }
        let size = self.size();
        if size.history_bytes() <= self.history_max() {
            return Some(self.old_revision(now));
        }
        let mut bytes = 0;
        for (revision, event) in self.events.from(&Revision::first(self.compacted + 1)) {
            let history = self.keys.get(&event.kv.key).expect("each event is in its key's history");
            let freed = history.before(*revision).into_iter();
            let freed = freed.chain(event.deleted.then_some(&**event));
            bytes += freed.map(Event::bytes).sum::<usize>();
            if bytes >= size.history_bytes() / 2 {
                return Some(revision.main.max(self.old_revision(now)));
            }
        }
        Some(self.revision)
    }

    /// Rows to be deleted, and where to go on.
    fn sweep_step(&self, from: Revision) -> (Vec<Revision>, Option<Revision>) {
        let end = Revision::first(self.compacted);
        let given_up = self.events.from(&from).take_while(|(revision, _)| **revision < end);
        let mut garbage = Vec::new();
        for (looked_at, (revision, event)) in given_up.enumerate() {
            if looked_at == SWEEP_EVENTS || garbage.len() == SWEEP_ROWS {
                return (garbage, Some(*revision));
            }
            let history = self.keys.get(&event.kv.key).expect("each event is in its key's history");
            if event.deleted || history.is_superseded(*revision, self.compacted) {
                garbage.push(*revision);
            }
        }
        (garbage, None)
    }
}
