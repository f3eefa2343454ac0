//! Which regions to look at next, and what their leaders know of their size.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base::{Instant, RegionId, Term};
use bytes::Bytes;

use super::{Found, Measure, SplitConfig};

/// Looks that are under way at once. Others wait; after a restart every region is looked at.
const RUNNING_MAX: usize = 16;

/// A region in which nothing grows is measured again after so long.
const REMEASURE_AFTER: Duration = Duration::from_secs(3_600);

/// A region that only needs a better figure is measured when its writes have paused for so long,
/// or else after the longer time.
const PAUSE: Duration = Duration::from_secs(2);
const FIGURE_WAITS_MAX: Duration = Duration::from_secs(60);

/// The interval between passes over the waiting regions.
const PASS_INTERVAL: Duration = Duration::from_millis(100);

/// The regions of a shard that want to be looked at.
pub(crate) struct Checks {
    pub(crate) config: Arc<SplitConfig>,
    pub(crate) waiting: BTreeSet<RegionId>,
    /// Regions in old files that are too large, and wait for their turn to be cut.
    pub(crate) postponed: BTreeSet<RegionId>,
    /// The region that had the last turn, and the time of the next turn.
    turn: (RegionId, Instant),
    running: usize,
    next_pass: Instant,
    pub(crate) next_load: Instant,
}

impl Checks {
    pub(crate) fn new(config: SplitConfig) -> Self {
        Self {
            config: Arc::new(config),
            waiting: BTreeSet::new(),
            postponed: BTreeSet::new(),
            turn: (RegionId::default(), Instant::ZERO),
            running: 0,
            next_pass: Instant::ZERO,
            next_load: Instant::ZERO,
        }
    }

    /// Whether a pass over the waiting regions is due.
    pub(crate) fn begin_pass(&mut self, now: Instant) -> bool {
        let begins = !self.waiting.is_empty() && now >= self.next_pass;
        if begins {
            self.next_pass = now + PASS_INTERVAL;
        }
        begins
    }

    /// The postponed region whose turn has come, if any.
    pub(crate) fn take_turn(&mut self, now: Instant) -> Option<RegionId> {
        let (last, due_at) = self.turn;
        if now < due_at {
            return None;
        }
        let id = *self.postponed.iter().find(|id| **id > last).or(self.postponed.first())?;
        self.postponed.remove(&id);
        self.turn = (id, now + self.config.interval);
        Some(id)
    }

    pub(crate) fn may_start(&self) -> bool {
        self.running < RUNNING_MAX
    }

    pub(crate) fn started(&mut self) {
        assert!(self.may_start(), "too many looks at once");
        self.running += 1;
    }

    pub(crate) fn ended(&mut self) {
        self.running = self.running.checked_sub(1).expect("a look that was started ends once");
    }
}

/// A leader's estimate of its region's size.
#[derive(Debug, Default)]
pub(crate) struct Growth {
    /// The term of the leadership.
    term: Term,
    measured: Option<Measure>,
    entry_bytes_max: u64,
    /// Written since.
    bytes: u64,
    keys: u64,
    /// The size last reported to placement.
    told: Measure,
    /// A look is under way.
    running: bool,
    /// It was to be cut when last looked at.
    too_large: bool,
    /// It may hold much less by now.
    is_outdated: bool,
    /// A raw key that divides its requests: the next look says whether it may be cut there.
    hot_key: Option<Bytes>,
    /// The next look may have it cut, although it lies in old files.
    has_turn: bool,
    /// The earliest time of the next check.
    due_at: Instant,
    /// The written keys when [`is_due`](Self::is_due) last saw them change, and that time.
    last_write: (u64, Instant),
}

impl Growth {
    /// The replica leads in `term`. A new term discards the earlier measurements.
    pub(crate) fn lead(&mut self, term: Term, now: Instant, config: &SplitConfig) {
        if self.term != term {
            let due_at = now + config.interval;
            let running = self.running;
            *self = Self { term, due_at, running, ..Self::default() };
        }
    }

    /// The region has changed and is checked again soon.
    pub(crate) fn changed(&mut self) {
        *self = Self { term: self.term, running: self.running, ..Self::default() };
    }

    /// It may hold much less than was measured.
    pub(crate) fn outdate(&mut self) {
        self.is_outdated = true;
    }

    /// Once a minute or so: what was measured long ago is measured again. Deleted keys are written
    /// like others, and the engine gives their space back whenever it likes.
    pub(crate) fn age(&mut self, now: Instant) {
        self.is_outdated |= self.measured.is_some() && now.since(self.due_at) >= REMEASURE_AFTER;
    }

    pub(crate) fn written(&mut self, bytes: u64, keys: u64) {
        self.bytes += bytes;
        self.keys += keys;
    }

    /// It is hot, and could be cut at this raw key.
    pub(crate) fn hot(&mut self, key: Bytes) {
        (self.hot_key, self.has_turn) = (Some(key), true);
    }

    /// The postponed region may be cut now.
    pub(crate) fn give_turn(&mut self) {
        (self.has_turn, self.is_outdated, self.due_at) = (true, true, Instant::ZERO);
    }

    /// Whether the cuts that a look has found must wait.
    pub(crate) fn postpones(&mut self, found: &Found) -> bool {
        let has_turn = std::mem::take(&mut self.has_turn);
        found.is_in_old_files && !found.keys.is_empty() && !has_turn
    }

    /// Whether the region should be looked at, sooner or later.
    pub(crate) fn wants_look(&self, config: &SplitConfig) -> bool {
        // Each write may have replaced or deleted one of the longest entries.
        let bytes = self.bytes.max(self.keys.saturating_mul(self.entry_bytes_max));
        let change = Measure { bytes, keys: self.keys };
        let is_stale = |measured| !config.is_too_large(measured) && change.is_much_of(measured);
        !self.running && (self.is_urgent(config) || self.measured.is_some_and(is_stale))
    }

    fn is_urgent(&self, config: &SplitConfig) -> bool {
        let grew = |measured| self.too_large || config.is_growth_of(measured, self.grown());
        self.is_outdated || self.hot_key.is_some() || self.measured.is_none_or(grew)
    }

    fn grown(&self) -> Measure {
        Measure { bytes: self.bytes, keys: self.keys }
    }

    /// To be asked again and again while the region wants a look.
    pub(crate) fn is_due(&mut self, now: Instant, config: &SplitConfig) -> bool {
        if self.last_write.0 != self.keys {
            self.last_write = (self.keys, now);
        }
        let has_waited = now >= self.last_write.1 + PAUSE || now >= self.due_at + FIGURE_WAITS_MAX;
        self.hot_key.is_some() || now >= self.due_at && (has_waited || self.is_urgent(config))
    }

    /// A look begins: what is written from now on may not be seen by it. Returns the raw key that
    /// it is to judge, if there is one.
    pub(crate) fn begin(&mut self, now: Instant, config: &SplitConfig) -> Option<Bytes> {
        assert!(!self.running, "one look at a region at a time");
        (self.running, self.is_outdated) = (true, false);
        self.due_at = now + config.interval;
        (self.bytes, self.keys, self.last_write) = (0, 0, (0, now));
        self.hot_key.take()
    }

    /// A look has ended, perhaps one at the region as it was before, or one that failed.
    pub(crate) fn end(&mut self, found: Option<&Found>, too_large: bool) {
        self.running = false;
        if let Some(found) = found {
            (self.measured, self.entry_bytes_max) = (Some(found.measure), found.entry_bytes_max);
            self.too_large = too_large;
        }
    }

    /// How much there is, about; zero if that is not known yet.
    pub(crate) fn measure(&self) -> Measure {
        let Some(measured) = self.measured else { return Measure::default() };
        Measure { bytes: measured.bytes + self.bytes, keys: measured.keys + self.keys }
    }

    /// Placement is told now. To it zero bytes mean that nobody has measured, so an empty region
    /// is told as one of a byte: else a dropped table would keep its size there for ever.
    pub(crate) fn tell(&mut self) -> Measure {
        self.told = self.measure();
        let least = u64::from(self.measured.is_some());
        Measure { bytes: self.told.bytes.max(least), ..self.told }
    }

    /// Whether what placement was told is not true any more.
    pub(crate) fn is_news(&self, config: &SplitConfig) -> bool {
        let (now, told) = (self.measure(), self.told);
        let off =
            Measure { bytes: now.bytes.abs_diff(told.bytes), keys: now.keys.abs_diff(told.keys) };
        config.is_growth(off.bytes, off.keys) || off.is_much_of(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_without_a_place_to_cut_is_looked_at_when_it_has_grown_much() {
        let config = SplitConfig { max_keys: 100, piece_keys: 80, ..SplitConfig::default() };
        let mut growth = Growth::default();
        let look = |growth: &mut Growth, keys, too_large| {
            assert!(growth.wants_look(&config));
            growth.begin(Instant::ZERO, &config);
            growth.end(
                Some(&Found { measure: Measure { bytes: 0, keys }, ..Found::default() }),
                too_large,
            );
        };
        look(&mut growth, 90, false);
        growth.written(0, 4);
        assert!(!growth.wants_look(&config), "small enough, and hardly grown");
        growth.written(0, 1);
        look(&mut growth, 1_000, true);
        look(&mut growth, 1_000, false);
        growth.written(0, 249);
        assert!(!growth.wants_look(&config), "too large, and nowhere to cut it");
        growth.written(0, 1);
        assert!(growth.wants_look(&config));
    }

    #[test]
    fn regions_whose_splits_are_refused_leave_turns_to_the_others() {
        let mut checks = Checks::new(SplitConfig::default());
        checks.postponed.extend([2, 3, 4].map(RegionId));
        let turn = |seconds| {
            let id = checks.take_turn(Instant::ZERO + Duration::from_secs(seconds));
            checks.postponed.extend(id);
            id.map_or(0, |id| id.0)
        };
        assert_eq!([0, 9, 10, 20, 30].map(turn), [2, 0, 3, 4, 2]);
    }

    #[test]
    fn a_region_that_shrank_is_measured_again() {
        let config = SplitConfig::default();
        let mut growth = Growth::default();
        let measure = |growth: &mut Growth, bytes, now| {
            assert!(growth.wants_look(&config));
            growth.begin(now, &config);
            growth.end(
                Some(&Found { measure: Measure { bytes, keys: 1 }, ..Found::default() }),
                false,
            );
            assert!(growth.is_news(&config), "placement is told");
            growth.tell();
        };
        measure(&mut growth, 200 << 20, Instant::ZERO);
        growth.age(Instant::ZERO + REMEASURE_AFTER);
        assert!(!growth.wants_look(&config), "that is not long enough ago");
        growth.outdate();
        assert_eq!(growth.tell().bytes, 200 << 20, "until then it is told as before");
        measure(&mut growth, 0, Instant::ZERO);
        growth.age(Instant::ZERO + REMEASURE_AFTER + config.interval);
        measure(&mut growth, 200 << 20, Instant::ZERO + REMEASURE_AFTER);
    }

    #[test]
    fn an_empty_region_is_told_as_one_that_was_measured() {
        let config = SplitConfig::default();
        let mut growth = Growth::default();
        assert_eq!(growth.tell(), Measure::default());
        growth.begin(Instant::ZERO, &config);
        growth.end(Some(&Found::default()), false);
        assert_eq!(growth.tell(), Measure { bytes: 1, keys: 0 });
        assert!(!growth.is_news(&config), "it is told once");
    }
}
