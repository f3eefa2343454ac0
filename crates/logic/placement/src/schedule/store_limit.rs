//! PD's store limit: how many replicas a store may get, and give away, in a minute.
//!
//! The default rate is in `config/mod.rs`, the limit on concurrent new replicas in `stores`.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{Instant, StoreId};

use crate::config::Config;
use crate::regions::EMPTY_REGION_MAX;

/// The paces at which each store gets and gives away replicas.
#[derive(Debug, Default)]
pub(super) struct StoreLimits(BTreeMap<StoreId, (Pace, Pace)>);

impl StoreLimits {
    /// Charges both stores for the move of a replica of `bytes`.
    pub(super) fn spend(
        &mut self,
        config: &Config,
        (from, to): (StoreId, StoreId),
        bytes: u64,
        now: Instant,
    ) {
        let cost = move_cost(bytes);
        self.0.entry(from).or_default().1.spend(cost, config.store(from).remove_limit, now);
        self.0.entry(to).or_default().0.spend(cost, config.store(to).add_limit, now);
    }

    /// Whether the store may get, and give away, a replica now.
    pub(super) fn allow(&self, config: &Config, store: StoreId, now: Instant) -> (bool, bool) {
        let (adds, removes) = self.0.get(&store).copied().unwrap_or_default();
        let limits = config.store(store);
        let allows = |pace: Pace, limit: f64| limit > 0.0 && pace.allows(now);
        (allows(adds, limits.add_limit), allows(removes, limits.remove_limit))
    }

    /// Whether no store waits for its pace.
    pub(super) fn are_idle(&self, now: Instant) -> bool {
        self.0.values().all(|(adds, removes)| adds.allows(now) && removes.allows(now))
    }
}

/// The cost of moving a replica, counted against the store limit, as in PD.
pub(super) fn move_cost(bytes: u64) -> f64 {
    const SMALL: u64 = 20 << 20;
    if bytes <= EMPTY_REGION_MAX {
        return 0.0;
    }
    if bytes <= SMALL { 0.2 } else { 1.0 }
}

/// The time at which a store may next add or remove a replica. Enforces an average rate per minute
/// without bursts: unused allowance is lost, except for the time of one move.
#[derive(Clone, Copy, Debug, Default)]
struct Pace(Instant);

impl Pace {
    /// Whether the next move may begin.
    fn allows(self, now: Instant) -> bool {
        now >= self.0
    }

    /// Charges `cost` for a move that has begun; a full-size move costs 1.
    fn spend(&mut self, cost: f64, a_minute: f64, now: Instant) {
        const LONGEST: f64 = 3_600.0;
        let seconds = |cost: f64| Duration::from_secs_f64((cost * 60.0 / a_minute).min(LONGEST));
        if cost > 0.0 {
            self.0 = self.0.max(now - seconds(1.0)) + seconds(cost);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pace_is_kept_over_minutes() {
        let mut pace = Pace::default();
        let mut now = Instant::ZERO;
        let mut begun = 0;
        for _ in 0..10_000 {
            now = now + Duration::from_millis(700);
            if pace.allows(now) {
                pace.spend(1.0, 15.0, now);
                begun += 1;
            }
        }
        let minutes = now.since(Instant::ZERO).as_secs_f64() / 60.0;
        let rate = f64::from(begun) / minutes;
        assert!((14.5..=15.1).contains(&rate), "{rate} a minute");
    }
}
