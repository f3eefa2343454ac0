//! Which node leads which region.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::{KeyRange, RegionId};
use bytes::Bytes;
use store::RegionView;

use super::World;
use crate::cluster::platform::Slot;

impl World {
    /// The node and the view of the region's leader.
    pub(crate) fn leader_of(&self, region: RegionId) -> Option<(Slot, Arc<RegionView>)> {
        self.nodes.iter().enumerate().find_map(|(slot, node)| {
            let view = node.views()?.get(region)?;
            view.is_leader().then_some((slot, view))
        })
    }

    /// The regions by id, with their leaders; they hold all keys.
    pub(crate) fn led(&self) -> Result<BTreeMap<RegionId, (Slot, Arc<RegionView>)>, String> {
        let mut led = BTreeMap::new();
        for (slot, node) in self.nodes.iter().enumerate() {
            let local = self.local(slot);
            let views = node.views().map(|views| views.all()).unwrap_or_default();
            // A leader whose group sleeps has no lease.
            let sleeps = self.plan.sleep_ticks > 0;
            let leads = |view: &Arc<RegionView>| match sleeps {
                true => view.serves_reads,
                false => view.has_lease(local),
            };
            for view in views.into_iter().filter(leads) {
                let id = view.region.id;
                let term = view.term;
                if led.get(&id).is_none_or(|(_, known): &(Slot, Arc<RegionView>)| known.term < term)
                {
                    led.insert(id, (slot, view));
                }
            }
        }
        let data = led.values().filter(|(_, view)| !view.region.id.is_system());
        let mut ranges: Vec<KeyRange> = data.map(|(_, view)| view.region.range.clone()).collect();
        if !led.contains_key(&RegionId::SYSTEM) {
            return Err("nobody leads the system region".to_owned());
        }
        ranges.sort_unstable();
        let mut next = Bytes::new();
        for (i, range) in ranges.iter().enumerate() {
            if range.start != next {
                return Err(format!("nobody serves the keys from {next:?} to {:?}", range.start));
            }
            next = range.end.clone();
            if next.is_empty() && i + 1 < ranges.len() {
                return Err("two regions hold the last key".to_owned());
            }
        }
        match ranges.is_empty() || !next.is_empty() {
            true => Err(format!("nobody serves the keys from {next:?} on")),
            false => Ok(led),
        }
    }
}
