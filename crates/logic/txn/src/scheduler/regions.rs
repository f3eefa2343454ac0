//! The scheduler's state for the regions that this store leads: pessimistic locks in memory, and
//! whether `max_ts` is synced.
//!
//! This state belongs to a leader's term and a version of the region's keys, and is invalid under
//! any other term or version. Each command states the term and version under which it runs.
//!
//! ```text
//!   leads ──► locks open, a sync begins ──► hand_over ──► (writes applied) ──► handed_over
//!     ▲                 │                                                           │
//!     └── new keys: sync│again        leads: the step is over or came to nothing ◄──┘
//!                       ▼
//!                     lost
//! ```

use std::collections::BTreeMap;

use base::{HeldRecords, KeyRange, RegionId, Term, TimeStamp};

use super::{Command, Leadership, NotSynced, Scheduler};
use crate::Mutation;
use crate::actions::Changes;
use crate::concurrency::{PessimisticLocks, SyncTicket};
use crate::mvcc::{Key, Lock};

/// A region that is led here.
#[derive(Debug)]
pub(super) struct Led {
    under: Leadership,
    locks: PessimisticLocks,
    handing: Handing,
    /// The store's records when this term or version began.
    held: HeldRecords,
    /// An upper bound for the timestamps of records written earlier. `None`: not known yet.
    floor: Option<TimeStamp>,
    /// Transactions that began up to then may have held locks here in the memory of an earlier
    /// leader, which are lost. `None`: not known yet.
    lost_up_to: Option<TimeStamp>,
}

/// Whether the locks are being handed over to the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Handing {
    No,
    /// Their writes are under way, asked for with this ticket.
    UnderWay {
        ticket: u64,
        step: Step,
    },
    /// The fate of the writes is known, that of the step not.
    Done {
        applied: bool,
    },
}

/// The state of the step for which the locks were handed over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The step is not over, or the next step is already waiting.
    Waits,
    /// The step failed.
    Failed,
    /// The region's keys have changed.
    Taken,
}

impl Scheduler {
    /// Reports that this store leads a region under `under`: at the start of a term, after the
    /// region's keys changed, and after a step that needed a hand-over of locks. Pessimistic locks
    /// go to memory from now on. `inherits`: the previous leader's in-memory locks are in the
    /// engine. `held`: the store's summary of its records, taken after it reported the event.
    /// Returns a ticket if `max_ts` must be synced because the term or the keys are new: ask
    /// placement for a timestamp, and pass it with the ticket to [`Self::synced`].
    pub fn leads(
        &mut self,
        under: Leadership,
        inherits: bool,
        held: HeldRecords,
    ) -> Option<SyncTicket> {
        let dated = self.dated;
        let bytes_max = self.limits.region_locks_bytes;
        let floor = (held.undated <= dated.0).then(|| held.newest.max(dated.1));
        if let Some(led) =
            self.led.get_mut(&under.region).filter(|led| led.under.term == under.term)
        {
            let is_news = led.under.version != under.version;
            led.lead_on(under, bytes_max);
            if !is_news {
                return None;
            }
            (led.held, led.floor) = (held, floor);
            return Some(self.concurrency.begin_sync(under.region));
        }
        // The predecessor, such as the region before a split, may itself have lost locks.
        let lost_up_to = inherits.then_some(self.lost_up_to);
        let led = Led { held, floor, lost_up_to, ..Led::new(under, bytes_max) };
        self.led.insert(under.region, led);
        Some(self.concurrency.begin_sync(under.region))
    }

    /// Up to which start timestamp pessimistic locks were lost, in whatever region.
    pub fn lost_up_to(&self) -> TimeStamp {
        self.lost_up_to
    }

    /// Takes over what another scheduler of the store says by [`Self::lost_up_to`].
    pub fn may_have_lost_up_to(&mut self, ts: TimeStamp) {
        self.lost_up_to = self.lost_up_to.max(ts);
    }

    /// Whether it is known how new the records are that came up to `undated`.
    pub fn are_dated(&self, undated: u64) -> bool {
        undated <= self.dated.0
    }

    /// Placement gave out `ts` when records of unknown age had come `undated` times: no store
    /// believed timestamps then that were much newer.
    pub fn date_records(&mut self, undated: u64, ts: TimeStamp) {
        if !self.are_dated(undated) {
            self.dated = (undated, self.believed_at(ts));
        }
    }

    /// The last timestamp that some store believed when placement gave out `ts`.
    fn believed_at(&self, ts: TimeStamp) -> TimeStamp {
        let ahead_ms = ts.physical_ms().saturating_add(self.limits.ahead_ms);
        TimeStamp::compose(ahead_ms, 0).max(ts)
    }

    /// Placement gave out `ts` after [`Self::leads`] was called.
    pub fn synced(&mut self, region: RegionId, ticket: SyncTicket, ts: TimeStamp) {
        let believed = self.believed_at(ts);
        let led = self.led.get_mut(&region);
        if self.concurrency.finish_sync(region, ticket, ts)
            && let Some(led) = led
        {
            led.floor.get_or_insert(believed.max(led.held.newest));
            let lost_up_to = *led.lost_up_to.get_or_insert(ts);
            self.lost_up_to = self.lost_up_to.max(lost_up_to);
            let undated = led.held.undated;
            self.date_records(undated, ts);
        }
    }

    /// Records up to `ts` came into the region past this scheduler.
    pub fn imported(&mut self, region: RegionId, ts: TimeStamp) {
        if let Some(led) = self.led.get_mut(&region) {
            led.held.newest = led.held.newest.max(ts);
            led.floor = led.floor.map(|floor| floor.max(ts));
        }
    }

    /// Up to which timestamp there may be records that were not written under these circumstances.
    pub(super) fn floor(&self, under: Leadership) -> Option<TimeStamp> {
        let led = self.led.get(&under.region).filter(|led| led.under == under)?;
        led.floor
    }

    /// Whether the transaction of a request for pessimistic locks may have held some here that are
    /// lost with the memory of an earlier leader.
    pub(super) fn may_have_lost(
        &self,
        under: Leadership,
        command: &Command,
    ) -> Result<bool, NotSynced> {
        let Command::Lock(lock) = command else { return Ok(false) };
        // Those clients that ask again for a lock that they hold say no `min_commit_ts`.
        if lock.is_first_lock || lock.action.min_commit_ts != TimeStamp(0) {
            return Ok(false);
        }
        let led = self.led.get(&under.region).filter(|led| led.under.term == under.term);
        let lost_up_to = led.and_then(|led| led.lost_up_to).ok_or(NotSynced)?;
        Ok(lock.action.start_ts <= lost_up_to)
    }

    /// Whether async commit and one-phase commit are allowed under these circumstances.
    pub fn is_synced(&self, under: Leadership) -> bool {
        let known = self.led.get(&under.region);
        known.is_some_and(|led| led.under == under) && self.concurrency.is_synced(under.region)
    }

    /// A region is led here no longer: what waits in line there is at its end, and the locks in
    /// memory are gone.
    pub fn lost(&mut self, region: RegionId) {
        self.led.remove(&region);
        self.concurrency.forget(region);
        self.drop_lines(region);
    }

    /// Leadership or the keys are about to move: the locks in memory as writes, to be proposed in
    /// the term *before* anything that runs after this call is. Then [`Self::handed_over`] with the
    /// same `ticket`, which no other call of the term has. `None`: there are none, or those of an
    /// earlier call are still under way, and so before whatever is proposed from now on.
    pub fn hand_over(
        &mut self,
        region: RegionId,
        term: Term,
        ticket: u64,
    ) -> Option<Vec<Mutation>> {
        let led = self.led.get_mut(&region).filter(|led| led.under.term == term)?;
        if let Handing::UnderWay { step: step @ Step::Failed, .. } = &mut led.handing {
            *step = Step::Waits;
        }
        let writes = led.locks.hand_over()?.writes;
        led.handing = match writes.is_empty() {
            true => Handing::Done { applied: true },
            false => Handing::UnderWay { ticket, step: Step::Waits },
        };
        (!writes.is_empty()).then_some(writes)
    }

    /// Reports whether the writes that [`Self::hand_over`] returned for the ticket were applied.
    /// Has no effect if the hand-over returned no writes.
    pub fn handed_over(&mut self, region: RegionId, term: Term, ticket: u64, applied: bool) {
        let bytes_max = self.limits.region_locks_bytes;
        let led = self.led.get_mut(&region).filter(|led| led.under.term == term);
        let Some(led) = led else { return };
        match led.handing {
            Handing::UnderWay { ticket: asked, step } if asked == ticket => match step {
                Step::Waits => led.handing = Handing::Done { applied },
                Step::Failed => led.resume(applied),
                Step::Taken => led.begin_anew(bytes_max),
            },
            _ => {}
        }
    }

    /// All pessimistic locks in memory, for a command that looks for locks.
    pub fn all_memory_locks(&self, under: Leadership) -> BTreeMap<Key, Lock> {
        self.locks_of(under).map(PessimisticLocks::all).unwrap_or_default()
    }

    pub(super) fn memory_locks<'a>(
        &self,
        under: Leadership,
        keys: impl Iterator<Item = &'a Key>,
    ) -> BTreeMap<Key, Lock> {
        match self.locks_of(under) {
            Some(locks) if !locks.is_empty() => locks.of_keys(keys),
            _ => BTreeMap::new(),
        }
    }

    /// Also those from before the keys changed: commands may know of that sooner than
    /// [`Self::leads`] is called.
    fn locks_of(&self, under: Leadership) -> Option<&PessimisticLocks> {
        let led = self.led.get(&under.region).filter(|led| led.under.term == under.term);
        led.filter(|led| led.under.version <= under.version).map(|led| &led.locks)
    }

    /// Puts the pessimistic locks of `changes` into memory, or makes them writes.
    pub(super) fn hold_in_memory(&mut self, under: Leadership, changes: &mut Changes) {
        if changes.pessimistic.is_empty() {
            return;
        }
        let led = self.led.get_mut(&under.region);
        let led = led.filter(|led| led.under == under && changes.writes.is_empty());
        let held = led.is_some_and(|led| {
            led.locks.insert(under.term, under.version, &changes.pessimistic).is_ok()
        });
        if held {
            changes.pessimistic.clear();
        } else {
            changes.persist();
        }
    }

    /// Writes that remove or replace the locks of `keys` are about to be proposed.
    pub(super) fn mark(&mut self, region: RegionId, keys: &[Key]) {
        if let Some(led) = self.led.get_mut(&region).filter(|led| !led.locks.is_empty()) {
            led.locks.mark(keys);
        }
    }

    pub(super) fn unmark(&mut self, region: RegionId, keys: &[Key]) {
        if let Some(led) = self.led.get_mut(&region).filter(|led| !led.locks.is_empty()) {
            led.locks.unmark(keys);
        }
    }

    /// The engine has what counts.
    pub(super) fn forget_in_memory(&mut self, region: RegionId, keys: &[Key]) {
        if let Some(led) = self.led.get_mut(&region).filter(|led| !led.locks.is_empty()) {
            led.locks.remove(keys);
        }
    }

    /// How many pessimistic locks are in memory.
    #[cfg(test)]
    pub(super) fn memory_lock_count(&self) -> usize {
        self.led.values().map(|led| led.locks.len()).sum()
    }

    /// A range of keys (region form) is destroyed: so are the locks in memory there.
    pub fn destroy_in_memory(&mut self, range: &KeyRange) {
        for led in self.led.values_mut() {
            let all = led.locks.all();
            let inside: Vec<&Key> =
                all.keys().filter(|key| range.contains(key.region_slice())).collect();
            led.locks.remove(inside);
        }
    }
}

impl Led {
    fn new(under: Leadership, bytes_max: usize) -> Self {
        let mut locks = PessimisticLocks::new(bytes_max);
        locks.open(under.term, under.version);
        let held = HeldRecords::default();
        Self { under, locks, handing: Handing::No, held, floor: None, lost_up_to: None }
    }

    /// The region is led on in the same term, perhaps with other keys.
    fn lead_on(&mut self, under: Leadership, bytes_max: usize) {
        let moved = self.under.version != under.version;
        self.under = under;
        match self.handing {
            // No hand-over was requested: the region took over another region's keys.
            Handing::No if moved => self.locks.renew(under.version),
            Handing::No => {}
            // Should the writes be applied after all, they bring back locks that the memory has
            // forgotten: nothing but these, as nothing gets in before they are settled.
            Handing::UnderWay { ticket, step } => {
                let taken = moved || step == Step::Taken;
                let step = if taken { Step::Taken } else { Step::Failed };
                self.handing = Handing::UnderWay { ticket, step };
            }
            Handing::Done { .. } if moved => self.begin_anew(bytes_max),
            Handing::Done { applied } => self.resume(applied),
        }
    }

    fn resume(&mut self, applied: bool) {
        self.handing = Handing::No;
        self.locks.resume(self.under.version, applied);
    }

    /// Some keys now belong to another region. Their locks are either in the engine or lost.
    fn begin_anew(&mut self, bytes_max: usize) {
        let held = self.held;
        let floor = self.floor;
        let lost_up_to = self.lost_up_to;
        *self = Self { held, floor, lost_up_to, ..Self::new(self.under, bytes_max) };
    }
}
