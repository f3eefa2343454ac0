//! What holds for a cluster at the end of a run, when its faults are over.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use base::{Index, KeyRange, PeerRole, RegionId};
use storage::disk::Disk;
use storage::engine::{Cf, Engine, IterOptions};
use storage::keys;
use store::RegionView;
use txn::mvcc::Reader;

use crate::check::serializable::Version;
use crate::cluster::checks::seen::versions_of;
use crate::cluster::checks::{hash_live, hash_region, region_on_disk};
use crate::cluster::nodes::Boot;
use crate::cluster::platform::Slot;
use crate::cluster::platform::machine::Machine;
use crate::cluster::world::World;

impl World {
    /// Checks that no lock remains, after the clients have ended and their leftover locks were
    /// resolved.
    pub(super) fn check_no_locks(&mut self) {
        let led = match self.led() {
            Ok(led) => led,
            Err(reason) => panic!("liveness: it does not stay well: {reason}"),
        };
        let led = led.into_values().filter(|(_, view)| !view.region.id.is_system());
        let led: Vec<_> = led.collect();
        for (slot, view) in &led {
            let snapshot = self.nodes[*slot].machine.engine.snapshot();
            let reader = Reader::new(&*snapshot, &view.region);
            let found = reader.scan_locks(&KeyRange::all(), 0, |_, _| true);
            let locks = found.unwrap_or_else(|error| panic!("data are sound: {error}")).locks;
            assert!(locks.is_empty(), "no lock stays: node {slot}: {locks:?}");
        }
        let machine = |slot: &Slot| &self.nodes[*slot].machine;
        let leaders: Vec<_> = led.iter().map(|(slot, view)| (machine(slot), &**view)).collect();
        self.fates.check(&mut self.floors, &leaders);
        self.seen.check(self.fates.safe_point(), &leaders);
    }

    /// The versions of all transactional keys, as the leaders store them.
    pub(super) fn stored_versions(&self) -> Vec<Version> {
        let led = self.led().expect("the cluster is healthy");
        let led = led.into_values().filter(|(_, view)| !view.region.id.is_system());
        led.flat_map(|(slot, view)| versions_of(&self.nodes[slot].machine, &view)).collect()
    }

    /// Where messages are to be lost all the time, they were.
    pub(super) fn check_loss(&self) {
        let Some(one_in) = self.plan.options.loss else { return };
        let sent = self.network.sent;
        let lost = self.network.lost;
        let expected = sent / one_in;
        let is_near = lost.abs_diff(expected) <= expected / 5;
        assert!(sent > 1_000 && is_near, "weather: {lost} of {sent} messages lost");
    }

    /// Whether no damage is left, and every region is led, complete and the same everywhere.
    pub(super) fn is_well(&self) -> Result<(), String> {
        for (slot, node) in self.nodes.iter().enumerate() {
            let ready = node.process.as_ref().is_some_and(|p| matches!(p.boot, Boot::Ready));
            if !ready {
                let boot = node.process.as_ref().map(|process| process.boot.name());
                return Err(format!("node {slot} is not ready: {boot:?}"));
            }
        }
        self.is_repaired()?;
        let hosts = self.nodes.iter().filter_map(|node| node.process.as_ref()?.core.as_ref());
        if hosts.filter(|core| core.calls.placement().term().is_some()).count() != 1 {
            return Err("the placement driver does not run on one node".to_owned());
        }
        let led = self.led()?;
        for (slot, view) in led.values() {
            let opinion = |reason| format!("{reason}; {}", self.opinion_on(view.region.id));
            self.is_region_well(*slot, view).map_err(opinion)?;
        }
        for (slot, node) in self.nodes.iter().enumerate() {
            let views = node.views().map(|views| views.all()).unwrap_or_default();
            let stray = views.iter().find(|view| !led.contains_key(&view.region.id));
            if let Some(view) = stray {
                return Err(format!("node {slot} has a replica that nobody leads: {view:?}"));
            }
        }
        Ok(())
    }

    /// The placement driver's reasons for the state of a region, as `pontoon ctl why` has them.
    fn opinion_on(&self, id: RegionId) -> String {
        let cores = self.nodes.iter().filter_map(|node| node.process.as_ref()?.core.as_ref());
        let mut hosts = cores.map(|core| core.calls.placement());
        let reasons = hosts.find_map(|host| host.read(|p| p.why_region(id, host.now())).ok());
        format!("the placement driver says {reasons:?}")
    }

    fn is_region_well(&self, slot: Slot, view: &Arc<RegionView>) -> Result<(), String> {
        let region = &view.region;
        let wanted = self.nodes.len().min(3);
        let voters = region.peers.iter().filter(|peer| peer.role == PeerRole::Voter).count();
        if voters != region.peers.len() || voters != wanted {
            return Err(format!(
                "region {} has other members than it should: {region:?}",
                region.id
            ));
        }
        for peer in &region.peers {
            let Some(&at) = self.stores.get(&peer.store_id) else {
                return Err(format!("region {} is on a lost store: {region:?}", region.id));
            };
            let theirs = self.nodes[at].views().and_then(|views| views.get(region.id));
            // A view may not show yet what is written.
            let written = region_on_disk(&self.nodes[at].machine, region.id);
            let same = theirs.as_ref().is_some_and(|theirs| {
                theirs.peer.id == peer.id
                    && theirs.region == *region
                    && theirs.applied == view.applied
                    && written.is_some_and(|(_, applied)| applied == view.applied)
            });
            if !same {
                return Err(format!("node {at} is behind node {slot}: {theirs:?} {view:?}"));
            }
        }
        for (other, node) in self.nodes.iter().enumerate() {
            let theirs = node.views().and_then(|views| views.get(region.id));
            if theirs.is_some() && node.store_id.and_then(|id| region.peer_on(id)).is_none() {
                return Err(format!("node {other} keeps a replica of {region:?}"));
            }
        }
        Ok(())
    }

    /// All replicas of a region hold the same, and logs have shrunk.
    pub(super) fn check_equal(&mut self) {
        let led = match self.led() {
            Ok(led) => led,
            Err(reason) => panic!("liveness: it does not stay well: {reason}"),
        };
        self.totals.regions = led.len() as u64;
        let collects = self.plan.collects();
        let safe_point = collects.then(|| self.last_safe_point());
        for (id, (slot, view)) in &led {
            let hash_all = |machine: &Machine| {
                let region = &view.region;
                let collects = safe_point.is_some();
                let live = safe_point.map(|ts| hash_live(machine, region, ts));
                (hash_region(machine, region, collects), live)
            };
            let expected = hash_all(&self.nodes[*slot].machine);
            for peer in &view.region.peers {
                let at = self.stores[&peer.store_id];
                let machine = &self.nodes[at].machine;
                let found = region_on_disk(machine, *id);
                let region = found.as_ref().map(|(region, _)| region);
                assert_eq!(region, Some(&*view.region), "equal replicas: region {id} on node {at}");
                assert_eq!(
                    hash_all(machine),
                    expected,
                    "equal replicas: region {id} on nodes {slot} and {at}"
                );
            }
        }
    }

    /// No store holds data of no region, or files that nobody waits for.
    pub(super) fn check_leftovers(&mut self) {
        for (slot, node) in self.nodes.iter().enumerate() {
            let views = node.views().expect("it runs").all();
            let mut ranges: Vec<(Vec<u8>, Vec<u8>)> = views
                .iter()
                .filter(|view| !view.region.id.is_system())
                .map(|view| keys::data_range(view.region.id, &view.region.range))
                .collect();
            ranges.sort_unstable();
            for cf in Cf::DATA {
                for key in all_data_keys(&node.machine.engine, cf) {
                    let owned = ranges.iter().any(|(start, end)| *start <= key && key < *end);
                    assert!(owned, "no leftovers: {key:?} in {cf:?} of node {slot} is nobody's");
                }
            }
            let files = node.machine.disk.list(Path::new("snap")).expect("the folder is there");
            let left: BTreeSet<&String> =
                files.iter().filter(|name| name.starts_with("received")).collect();
            assert!(left.is_empty(), "no leftovers: {left:?} on node {slot}");
        }
    }

    /// The entries of the logs that have more than twice their limit.
    pub(super) fn long_logs(&self) -> BTreeMap<(Slot, RegionId), RangeInclusive<Index>> {
        let mut long = BTreeMap::new();
        for (slot, node) in self.nodes.iter().enumerate() {
            let machine = node.machine.with_copied_disk();
            let log = machine.open_log(0).expect("a copy of a log opens").reader();
            for view in node.views().expect("it runs").all() {
                let id = view.region.id;
                let (first, last) = (log.first_index(id), log.last_index(id));
                assert!(view.applied <= last, "applied <= last: region {id} on node {slot}");
                if last + 1 - first > 2 * self.plan.log_entries_max {
                    long.insert((slot, id), first..=last);
                }
            }
        }
        long
    }
}

fn all_data_keys(engine: &dyn Engine, cf: Cf) -> Vec<Vec<u8>> {
    let (start, end) = keys::data_range(RegionId(1), &KeyRange::all());
    let snapshot = engine.snapshot();
    let options = IterOptions::within(KeyRange::new(start, end));
    let mut cursor = snapshot.iter(cf, options).expect("readable");
    let mut keys = Vec::new();
    let mut valid = cursor.seek_to_first().expect("readable");
    while valid {
        keys.push(cursor.key().to_vec());
        valid = cursor.next().expect("readable");
    }
    keys
}
