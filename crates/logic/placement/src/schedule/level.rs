//! How even stores are: one rule, for leaders and for data.
//!
//! A store's *level* is what it has, divided by its weight. Something moves from a higher to a
//! lower store if two things hold:
//!
//! 1. The difference is more than chance would make: more than 0.6 √n, where n is how many pieces
//!    the two have on average. 104 leaders beside 98 are even, 3 beside 1 are not. Below a hundred
//!    pieces 6 % of n suffice, so that each of five stores is within 5 % of its share. Once data
//!    move, they move until the difference is smaller still: sizes and free space are estimates,
//!    and stores that stopped at the bound would cross it again with the next report.
//! 2. Afterwards the first is at most half a piece lower than the second. So no move is ever taken
//!    back, and after finitely many there are no more: calm. An oversized piece may reverse the
//!    order further, if the two stores are even afterwards and closer than before.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use base::StoreId;

use super::view::View;

/// See the first rule.
const CHANCE: f64 = 0.6;

/// A larger difference is uneven, as a fraction of the two stores' mean ...
const SPREAD_MAX: f64 = 0.06;
/// ... unless the difference is so few pieces that no move would reduce it.
const PIECES_MIN: f64 = 1.5;

/// The part of the tolerance that is left when a balancing of data ends.
const ONGOING: f64 = 0.6;

/// The part of a piece by which a move may reverse the order of two stores. With none, a move that
/// makes two stores equal would depend on the last bytes of their free space, and come at any time.
const REVERSAL: f64 = 0.5;

/// Stands in for a weight of zero; smaller than any weight that users set in practice.
const LEAST_WEIGHT: f64 = 1e-6;

/// The amount and weight of a store.
#[derive(Clone, Copy, Debug)]
struct Level {
    /// In pieces of average size.
    amount: f64,
    /// 1 on average.
    weight: f64,
}

impl Level {
    fn height(&self) -> f64 {
        self.amount / self.weight
    }
}

/// The levels of the stores that take part.
#[derive(Clone, Debug)]
pub(super) struct Levels {
    stores: BTreeMap<StoreId, Level>,
    /// The part of the tolerance that applies.
    tolerated: f64,
}

impl Levels {
    /// Of each store its amount, in pieces of average size, and its weight.
    pub(super) fn new(stores: impl Iterator<Item = (StoreId, f64, f64)>) -> Self {
        let level = |(id, amount, weight)| (id, Level { amount, weight });
        let mut levels: BTreeMap<StoreId, Level> = stores.map(level).collect();
        let sum: f64 = levels.values().map(|level| level.weight).sum();
        let mean = (sum / levels.len().max(1) as f64).max(f64::MIN_POSITIVE);
        for level in levels.values_mut() {
            level.weight = (level.weight / mean).max(LEAST_WEIGHT);
            assert!(level.amount >= 0.0 && level.weight.is_finite(), "{level:?}");
        }
        Self { stores: levels, tolerated: 1.0 }
    }

    /// The same levels with the smaller tolerance of a balancing that has begun.
    pub(super) fn ongoing(self) -> Self {
        Self { tolerated: ONGOING, ..self }
    }

    /// Whether the first height exceeds the second by more than the tolerance.
    fn differ(&self, high: f64, low: f64) -> bool {
        let mean = f64::midpoint(high, low);
        let chance = CHANCE * mean.sqrt();
        let tolerance = self.tolerated * chance.min(SPREAD_MAX * mean);
        high - low > tolerance.max(chance.min(PIECES_MIN))
    }

    /// The stores, the highest first.
    pub(super) fn high_first(&self) -> Vec<StoreId> {
        let mut stores: Vec<_> = self.stores.iter().collect();
        stores.sort_by(|(a, high), (b, low)| low.height().total_cmp(&high.height()).then(a.cmp(b)));
        stores.into_iter().map(|(id, _)| *id).collect()
    }

    /// The store's level beside that of another; one that takes no part is the highest.
    pub(super) fn compare(&self, a: StoreId, b: StoreId) -> Ordering {
        let height = |id| self.stores.get(&id).map_or(f64::INFINITY, Level::height);
        height(a).total_cmp(&height(b)).then(a.cmp(&b))
    }

    /// The first rule.
    pub(super) fn are_uneven(&self, high: StoreId, low: StoreId) -> bool {
        let (Some(high), Some(low)) = (self.stores.get(&high), self.stores.get(&low)) else {
            return false;
        };
        self.differ(high.height(), low.height())
    }

    /// Both rules, for a move of so much.
    pub(super) fn allow(&self, from: StoreId, to: StoreId, amount: f64) -> bool {
        let (Some(high), Some(low)) = (self.stores.get(&from), self.stores.get(&to)) else {
            return false;
        };
        let left = (high.amount - amount) / high.weight;
        let reached = (low.amount + amount) / low.weight;
        let reversal = REVERSAL * amount.min(1.0) / high.weight.max(low.weight);
        self.are_uneven(from, to) && left + reversal >= reached
    }

    /// Both rules, for the move of an oversized piece.
    pub(super) fn allow_oversized(&self, from: StoreId, to: StoreId, amount: f64) -> bool {
        let (Some(high), Some(low)) = (self.stores.get(&from), self.stores.get(&to)) else {
            return false;
        };
        let left = (high.amount - amount) / high.weight;
        let reached = (low.amount + amount) / low.weight;
        self.are_uneven(from, to) && left > low.height() && !self.differ(reached, left)
    }

    /// Takes down a move.
    pub(super) fn shift(&mut self, from: StoreId, to: StoreId, amount: f64) {
        if let Some(from) = self.stores.get_mut(&from) {
            from.amount = (from.amount - amount).max(0.0);
        }
        if let Some(to) = self.stores.get_mut(&to) {
            to.amount += amount;
        }
    }

    /// The store's current amount and its fair share, in pieces of average size.
    pub(super) fn share(&self, store: StoreId) -> Option<(f64, f64)> {
        let (amounts, weights) =
            self.stores.values().fold((0.0, 0.0), |(amounts, weights), level| {
                (amounts + level.amount, weights + level.weight)
            });
        let level = self.stores.get(&store)?;
        Some((level.amount, amounts * level.weight / weights))
    }
}

/// How full a store is of regions, in millionths of the room that they have; then how many replicas
/// it has. For choosing where a replica goes.
pub(super) fn fullness(view: &View<'_>, store: StoreId) -> (u64, u64) {
    let Some(store) = view.stores.get(&store) else { return (u64::MAX, u64::MAX) };
    let room = store.room as f64 * store.settings.region_weight;
    let parts = (store.bytes as f64 * 1e6 / room.max(1.0)) as u64;
    (parts, store.replicas)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn levels(amounts: &[(f64, f64)]) -> Levels {
        let stores = amounts.iter().enumerate();
        Levels::new(stores.map(|(at, (amount, weight))| (StoreId(at as u64), *amount, *weight)))
    }

    #[test]
    fn noise_in_the_free_space_decides_no_move() {
        for weight in [0.99, 0.999_999, 1.0, 1.000_001, 1.01] {
            let moves = |high: f64, low: f64| {
                levels(&[(high, weight), (low, 1.0)]).allow(StoreId(0), StoreId(1), 1.0)
            };
            assert!(moves(15.0, 13.0), "a move makes the stores equal; weight {weight}");
            assert!(!moves(15.0, 14.0), "a move would swap the stores; weight {weight}");
        }
    }

    #[test]
    fn a_balancing_ends_well_below_the_difference_that_begins_it() {
        let uneven = |levels: Levels| levels.are_uneven(StoreId(0), StoreId(1));
        let apart = |by: f64| levels(&[(100.0 + by, 1.0), (100.0, 1.0)]);
        assert!(uneven(apart(7.0)) && !uneven(apart(6.0)));
        assert!(uneven(apart(4.0).ongoing()) && !uneven(apart(3.0).ongoing()));
    }

    #[test]
    fn small_differences_stay() {
        let moves = |high: f64, low: f64| {
            levels(&[(high, 1.0), (low, 1.0)]).allow(StoreId(0), StoreId(1), 1.0)
        };
        for (high, low) in [(1.0, 0.0), (104.0, 98.0), (11.0, 10.0), (1_000.0, 990.0)] {
            assert!(!moves(high, low), "{high} beside {low} is even");
        }
        for (high, low) in [(2.0, 0.0), (3.0, 1.0), (12.0, 9.0), (37.0, 34.0), (108.0, 96.0)] {
            assert!(moves(high, low), "{high} beside {low} is uneven");
        }
    }

    #[test]
    fn weights_count_and_a_weight_of_zero_takes_nothing() {
        let levels = levels(&[(100.0, 1.0), (200.0, 2.0), (10.0, 0.0)]);
        let allow = |from, to| levels.allow(StoreId(from), StoreId(to), 1.0);
        assert!(!allow(0, 1) && !allow(1, 0), "they have their shares");
        assert!(allow(2, 0) && !allow(0, 2));
        assert_eq!(levels.high_first()[0], StoreId(2));
    }
}
