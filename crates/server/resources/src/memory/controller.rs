//! Decides, from the memory in use, how large the cache may be and whether calls are refused.

/// The cache never gets smaller: without the filters and indexes of its files a store stands still.
const CACHE_MIN: u64 = 8 << 20;

/// Calls in progress end within so many ticks. Memory that a longer refusal has not freed is kept
/// by the allocator, which has it ready for the next calls.
const TICKS_REFUSED_MAX: u32 = 20;

/// The latest decision: the cache size, and whether to refuse work.
#[derive(Debug)]
pub(super) struct MemoryController {
    /// The size of the cache while there is room.
    wanted: u64,
    cache: u64,
    refuses: bool,
    /// The age of the present refusal.
    ticks_refused: u32,
    /// A refusal has ended above the limit, and the node is still there.
    stays_above: bool,
    /// Bytes that the cache and the claims of calls share, by the latest look.
    shared: u64,
}

impl MemoryController {
    pub(super) fn new(cache: u64) -> Self {
        Self {
            wanted: cache,
            cache,
            refuses: false,
            ticks_refused: 0,
            stays_above: false,
            shared: u64::MAX,
        }
    }

    /// Another size for the cache while there is room. The cache grows to it look by look.
    pub(super) fn want(&mut self, cache: u64) {
        (self.wanted, self.cache) = (cache, self.cache.min(cache));
    }

    /// Bytes that the cache may hold beside the bytes that calls have `claimed`. Claims that were
    /// allocated at the latest look count twice: nobody knows how far a call has got.
    pub(super) fn cache(&self, claimed: u64) -> u64 {
        match claimed {
            0 => self.cache,
            _ => self.shared.saturating_sub(claimed).max(CACHE_MIN).min(self.cache),
        }
    }

    /// Whether calls are refused.
    pub(super) fn refuses(&self) -> bool {
        self.refuses
    }

    /// Bytes that large answers may take until the next look; zero while calls are refused. A part
    /// of the `cached` bytes counts as free, because the cache gives way at the next look.
    pub(super) fn headroom(&self, in_use: u64, cached: u64, limit: u64) -> u64 {
        match self.refuses {
            true => 0,
            false => (limit + (cached / 2).min(limit / 4)).saturating_sub(in_use).max(1),
        }
    }

    /// Takes a look: `in_use` bytes of memory, `cached` of them in the cache. Between the limit and
    /// a sixteenth below it nothing changes, so that the cache does not swing.
    pub(super) fn look(&mut self, in_use: u64, cached: u64, limit: u64) {
        let calm = limit - limit / 16;
        let least = CACHE_MIN.min(self.wanted);
        self.shared = (calm + cached).saturating_sub(in_use);
        if in_use > limit {
            let excess = in_use - calm;
            self.cache = cached.min(self.cache).saturating_sub(excess).max(least);
        } else if in_use < calm && self.cache < self.wanted {
            self.cache = (self.cache + (calm - in_use) / 2).min(self.wanted);
        }
        let is_near_end = in_use > limit + limit / 8;
        let has_given_all = self.cache == least;
        let refused = self.refuses;
        self.refuses = match refused {
            true => is_near_end || in_use > limit && self.ticks_refused < TICKS_REFUSED_MAX,
            false if self.stays_above => is_near_end,
            false => is_far_above(in_use, limit) && has_given_all,
        };
        self.stays_above = in_use > limit && (self.stays_above || refused);
    }

    /// To be called ten times a second. Claims cause further looks, which tell no time.
    pub(super) fn tick(&mut self) {
        self.ticks_refused = if self.refuses { self.ticks_refused.saturating_add(1) } else { 0 };
    }
}

/// Whether a smaller cache is remedy enough no more: the cache is emptied, or calls are refused.
pub(super) fn is_far_above(in_use: u64, limit: u64) -> bool {
    in_use > limit + limit / 16
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_cache_gives_way_and_comes_back() {
        let mut keeper = MemoryController::new(600 * MIB);
        keeper.look(900 * MIB, 500 * MIB, 1_000 * MIB);
        assert_eq!(keeper.cache(0), 600 * MIB, "there is room");
        keeper.look(1_037 * MIB, 500 * MIB, 1_000 * MIB);
        let shrunk = keeper.cache(0);
        assert!((395 * MIB..402 * MIB).contains(&shrunk), "100 MiB of what it holds: {shrunk}");
        keeper.look(970 * MIB, shrunk, 1_000 * MIB);
        assert_eq!(keeper.cache(0), shrunk, "near the limit it stays");
        for _ in 0..10 {
            keeper.look(500 * MIB, shrunk, 1_000 * MIB);
        }
        assert_eq!((keeper.cache(0), keeper.refuses()), (600 * MIB, false));
    }

    #[test]
    fn the_cache_follows_a_new_size() {
        let mut keeper = MemoryController::new(600 * MIB);
        for wanted in [100 * MIB, 700 * MIB] {
            keeper.want(wanted);
            (0..10).for_each(|_| keeper.look(200 * MIB, 100 * MIB, 1_000 * MIB));
            assert_eq!(keeper.cache(0), wanted);
        }
    }

    #[test]
    fn the_cache_lends_what_claims_need_beyond_the_free_memory() {
        let mut keeper = MemoryController::new(900 * MIB);
        keeper.look(1_100 * MIB, 900 * MIB, 1_600 * MIB);
        let cache = [0, 400, 500, 2_000].map(|claimed| keeper.cache(claimed * MIB));
        assert_eq!(cache, [900 * MIB, 900 * MIB, 800 * MIB, CACHE_MIN]);
    }

    #[test]
    fn calls_are_refused_only_when_the_cache_has_nothing_left_to_give() {
        let mut keeper = MemoryController::new(600 * MIB);
        keeper.look(1_500 * MIB, 600 * MIB, 1_000 * MIB);
        assert!(!keeper.refuses() && keeper.cache(0) < 100 * MIB);
        keeper.look(1_500 * MIB, keeper.cache(0), 1_000 * MIB);
        assert!(keeper.refuses());
        assert_eq!(keeper.cache(0), CACHE_MIN);
        assert_eq!(keeper.headroom(1_500 * MIB, CACHE_MIN, 1_000 * MIB), 0);
        keeper.look(1_010 * MIB, CACHE_MIN, 1_000 * MIB);
        assert!(keeper.refuses(), "still above the limit");
        keeper.look(990 * MIB, CACHE_MIN, 1_000 * MIB);
        assert!(!keeper.refuses());
        assert_eq!(keeper.headroom(990 * MIB, CACHE_MIN, 1_000 * MIB), 14 * MIB);
    }

    #[test]
    fn a_refusal_that_frees_nothing_ends_within_an_eighth_above_the_limit() {
        let mut keeper = MemoryController::new(CACHE_MIN);
        let mut refusals = |mib: u64, ticks: usize| {
            let look = |_: &usize| {
                keeper.tick();
                (0..3).for_each(|_| keeper.look(mib * MIB, CACHE_MIN, 1_000 * MIB));
                keeper.refuses()
            };
            (0..ticks).filter(look).count()
        };
        assert_eq!(refusals(1_070, 100), 20);
        assert_eq!(refusals(1_125, 100), 0);
        assert_eq!(refusals(1_126, 100), 100, "the system would end the process soon");
        assert_eq!(refusals(1_100, 100), 0);
        assert_eq!(refusals(1_000, 1), 0);
        assert_eq!(refusals(1_070, 100), 20, "the next excess may come from calls");
    }
}
