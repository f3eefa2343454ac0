//! How the free stores would serve for a replica that a region lacks. The checkers choose by this,
//! and `ctl why` tells it.

use base::StoreId;

use crate::RegionInfo;
use crate::schedule::level;
use crate::schedule::stores::{ADDS_PER_STORE_MAX, Fitness, StoreView};
use crate::schedule::view::{View, stores_of};

/// The verdict on a store that takes replicas, and has none of the region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::schedule) enum Offer {
    /// Its labels fit no replica that is missing.
    Unfit,
    /// A replica there would break an isolation level.
    TooNear,
    /// Another store is in a better place.
    Worse,
    /// It is among the best, and is waited for: elsewhere the replica would have to move again.
    Busy,
    Best,
}

impl Offer {
    /// `worth` says how good a store's place is, or why the store is out.
    pub(super) fn rank<W: Ord + Copy>(
        view: &View<'_>,
        region: &RegionInfo,
        worth: impl Fn(StoreId, &StoreView) -> Result<W, Self>,
    ) -> Vec<(StoreId, Self)> {
        let has = stores_of(region);
        let free = view.stores.iter();
        let free = free.filter(|(id, store)| store.fitness == Fitness::Takes && !has.contains(id));
        let judged: Vec<_> = free.map(|(id, store)| (*id, store, worth(*id, store))).collect();
        let best = judged.iter().filter_map(|(.., worth)| worth.ok()).max();
        let offer = |store: &StoreView, worth: Result<W, Self>| match worth {
            Err(out) => out,
            Ok(worth) if Some(worth) < best => Self::Worse,
            Ok(_) if store.adding >= ADDS_PER_STORE_MAX => Self::Busy,
            Ok(_) => Self::Best,
        };
        judged.into_iter().map(|(id, store, worth)| (id, offer(store, worth))).collect()
    }

    /// Whether the store can hold the replica at all.
    pub(in crate::schedule) fn fits(self) -> bool {
        !matches!(self, Self::Unfit | Self::TooNear)
    }

    /// The store that gets the replica now.
    pub(super) fn emptiest(view: &View<'_>, offers: &[(StoreId, Self)]) -> Option<StoreId> {
        let best = offers.iter().filter(|(_, offer)| *offer == Self::Best).map(|(id, _)| *id);
        best.min_by_key(|id| (level::fullness(view, *id), *id))
    }
}
