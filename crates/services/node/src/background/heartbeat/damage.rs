//! The part of a store's heartbeat that tells of damage.

use std::time::Duration;

use base::{Epoch, RegionId};
use proto::pdpb;
use store::Condition;

use crate::local_store::handle::StoreHandle;

/// Time between two looks for a change.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The damaged and lost replicas of the store, and whether its disk keeps failing.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Damage {
    regions: Vec<u64>,
    is_disk_failing: bool,
    /// A node saves the addresses of the others after each heartbeat, and needs them to rejoin. So
    /// a change of the system region's members is worth a heartbeat too.
    members: Option<Epoch>,
}

impl Damage {
    pub(super) fn of(store: &StoreHandle) -> Self {
        let mut regions = Vec::new();
        store.views().for_each(|view| {
            if view.condition != Condition::Sound {
                regions.push(view.region.id.0);
            }
        });
        regions.sort_unstable();
        let members = store.views().get(RegionId::SYSTEM).map(|view| view.region.epoch);
        Self { regions, is_disk_failing: store.damage().is_disk_failing(), members }
    }

    pub(super) fn tell(&self, stats: &mut pdpb::StoreStats) {
        stats.damaged_regions_id.clone_from(&self.regions);
        if self.is_disk_failing {
            placement::report_failing_disk(stats);
        }
    }

    /// Ends once the store's state differs from this one.
    pub(super) async fn changed(&self, store: &StoreHandle) {
        let mut seen = None;
        loop {
            store.runtime().sleep(LOOK_INTERVAL).await;
            // An idle store does not visit its regions.
            let now = Some((store.views().changes(), store.damage().is_disk_failing()));
            if std::mem::replace(&mut seen, now) != now && Self::of(store) != *self {
                return;
            }
        }
    }
}
