//! The recent past of regions, by which schedulers avoid undoing or repeating a change.
//!
//! Sets how long a region is left alone after a move, a failed operator or a manual change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::{Instant, RegionId, StoreId};

use super::controller::{BY_HAND, RecordStatus};
use crate::config::schedulers::BALANCE_REGION;

/// Schedulers leave a region alone for this long after a scheduler's operator for it failed.
const FAILED_REST: Duration = Duration::from_secs(120);

/// Schedulers leave a region alone for this long after a manual change.
const BY_HAND_REST: Duration = Duration::from_secs(600);

/// Balance prefers regions of which no replica has moved for so long.
const MOVED_REST: Duration = Duration::from_secs(3_600);

/// Interval between scans for expired entries in `young`, `moved` and `left`.
const TIDY_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum number of entries in `moved`, and in `left`.
const MOVED_MAX: usize = 100_000;

/// Why schedulers leave a region alone, and until when. The region is still repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rest {
    /// A scheduler's operator was not reached.
    Failed(Instant),
    /// A user changed the region by hand.
    ByHand(Instant),
}

#[derive(Debug, Default)]
pub(super) struct Recent {
    /// Regions that schedulers leave alone for a while.
    pub(super) resting: BTreeMap<RegionId, Rest>,
    /// Regions that were split a short time ago, and when.
    pub(super) young: BTreeMap<RegionId, Instant>,
    /// Regions that were split since the last round.
    split: BTreeSet<RegionId>,
    /// Regions of which balancing has moved a replica, and when.
    pub(super) moved: BTreeMap<RegionId, Instant>,
    /// Stores that a region has left for a better location: balancing brings no replica back.
    pub(super) left: BTreeMap<(RegionId, StoreId), Instant>,
    tidied_at: Instant,
}

impl Recent {
    pub(super) fn was_split(&mut self, id: RegionId) {
        self.split.insert(id);
    }

    pub(super) fn leaves(&mut self, id: RegionId, store: StoreId, now: Instant) {
        if self.left.len() < MOVED_MAX {
            self.left.insert((id, store), now);
        }
    }

    /// An operator has ended. The region rests if the operator failed or was manual.
    pub(super) fn ended(&mut self, id: RegionId, by: &str, status: RecordStatus, now: Instant) {
        if by == BALANCE_REGION && self.moved.len() < MOVED_MAX {
            self.moved.insert(id, now);
        }
        if by == BY_HAND {
            self.resting.insert(id, Rest::ByHand(now + BY_HAND_REST));
        } else if status != RecordStatus::Success {
            self.resting.insert(id, Rest::Failed(now + FAILED_REST));
        }
    }

    /// Forgets what is over, and returns the regions that schedulers may touch again. A region is
    /// young for `youth`.
    pub(super) fn expire(&mut self, youth: Duration, now: Instant) -> Vec<RegionId> {
        let is_over = |_: &_, (Rest::Failed(until) | Rest::ByHand(until)): &mut Rest| *until <= now;
        let mut free: Vec<_> = self.resting.extract_if(.., is_over).map(|(id, _)| id).collect();
        if now.since(self.tidied_at) >= TIDY_INTERVAL {
            self.tidied_at = now;
            let grown = self.young.extract_if(.., |_, split_at| now.since(*split_at) >= youth);
            free.extend(grown.map(|(id, _)| id));
            self.moved.retain(|_, at| now.since(*at) < MOVED_REST);
            self.left.retain(|_, at| now.since(*at) < MOVED_REST);
        }
        self.young.extend(std::mem::take(&mut self.split).into_iter().map(|id| (id, now)));
        free
    }
}
