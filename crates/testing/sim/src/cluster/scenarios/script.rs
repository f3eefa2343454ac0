//! A cluster that does what a story says, step by step.

use std::sync::Arc;

use base::{Instant, KeyRange, Peer, PeerChange, PeerId, PeerRole, Region, RegionId, StoreId};
use bytes::Bytes;
use storage::engine::Cf;
use storage::keys;
use store::RegionView;

use crate::cluster::checks::history::{Done, Op};
use crate::cluster::plan::options::Options;
use crate::cluster::platform::{Slot, ms};
use crate::cluster::run::Simulation;
use crate::cluster::run::heal::HEAL_LIMIT;
use crate::cluster::workloads::raw::TRIES_MAX;
use crate::cluster::world::World;

/// Virtual time after which a step that does not come about has failed.
const STEP_MS: u64 = 30_000;

/// How often is looked.
const LOOK_MS: u64 = 10;

pub(crate) struct Script {
    pub(crate) sim: Simulation,
    /// Ids that the story gave to peers.
    peers: u64,
}

/// Ids from here on the placement driver does not give out.
const NEW_PEERS: u64 = 1 << 59;

impl Script {
    /// Nodes that run, share their regions and are well.
    pub(crate) fn new(seed: u64, options: &Options) -> Self {
        let options =
            Options { log_entries_max: Some(10), sleep_ticks: Some(0), ..options.clone() };
        let mut sim = Simulation::new(seed, &options);
        // Regions are cut when the story says so.
        sim.world.plan.region_max_keys = 1_000_000;
        // Replicas and leaders stay where the story has them.
        sim.world.plan.balances = false;
        sim.workloads.raw.add_up_to(&mut sim.world, 0);
        sim.begin();
        let mut script = Self { sim, peers: 0 };
        script.run(2_000);
        script.well();
        script
    }

    /// Time passes.
    pub(crate) fn run(&mut self, milliseconds: u64) {
        let end = self.sim.world.now() + ms(milliseconds);
        self.sim.run_until(end);
    }

    fn limit(&self) -> Instant {
        self.sim.world.now() + ms(STEP_MS)
    }

    /// Until all is well.
    pub(crate) fn well(&mut self) {
        let limit = self.sim.world.now() + HEAL_LIMIT;
        self.sim.until_well(limit);
    }

    /// Until `holds`.
    pub(crate) fn until(&mut self, what: &str, holds: impl Fn(&World) -> bool) {
        self.until_before(self.limit(), what, |sim| holds(&sim.world));
    }

    fn until_before(&mut self, limit: Instant, what: &str, holds: impl Fn(&Simulation) -> bool) {
        while !holds(&self.sim) {
            assert!(self.sim.world.now() < limit, "liveness: {what} does not come about");
            self.run(LOOK_MS);
        }
    }

    fn op(&mut self, client: usize, op: Op) -> Option<Done> {
        self.sim.workloads.raw.say(&mut self.sim.world, client, op);
        // Each lost message costs the client a whole timeout, whatever the cluster does.
        let lost = if self.sim.world.network.loss.is_some() { TRIES_MAX } else { 0 };
        let limit = self.limit() + self.sim.world.plan.call_timeout * lost;
        self.until_before(limit, "an answer", |sim| sim.workloads.raw.busy().is_none());
        self.sim.workloads.raw.history.last().cloned()
    }

    /// Writes until it is acknowledged.
    pub(crate) fn put(&mut self, key: &str, value: &str) {
        let pairs = vec![(Bytes::from(key.to_owned()), Bytes::from(value.to_owned()))];
        for _ in 0..20 {
            let op = Op::Put { pairs: pairs.clone(), latched: false };
            if self.op(0, op) == Some(Done::Written) {
                return;
            }
        }
        panic!("liveness: nobody takes {key}");
    }

    pub(crate) fn delete(&mut self, key: &str) {
        let key = Bytes::from(key.to_owned());
        let done = self.op(0, Op::Delete { key, latched: false });
        assert_eq!(done, Some(Done::Written), "liveness: nobody deletes");
    }

    pub(crate) fn delete_range(&mut self, start: &str, end: &str) {
        let start = start.to_owned().into();
        let end = end.to_owned().into();
        let done = self.op(0, Op::DeleteRange { start, end });
        assert_eq!(done, Some(Done::Written), "liveness: nobody deletes a range");
    }

    pub(crate) fn get(&mut self, key: &str) -> Option<String> {
        self.get_by(0, key)
    }

    /// One more client reads, who remembers where it last found the key. The first one is 0.
    pub(crate) fn get_by(&mut self, client: usize, key: &str) -> Option<String> {
        self.sim.workloads.raw.add_up_to(&mut self.sim.world, client);
        for _ in 0..20 {
            let found = self.op(client, Op::Get(Bytes::from(key.to_owned())));
            if let Some(Done::Value(value)) = found {
                let text = |value: Bytes| String::from_utf8(value.to_vec()).expect("text");
                return value.map(text);
            }
        }
        panic!("liveness: nobody reads {key}");
    }

    /// Whether a read of the key, with retries, gets an answer.
    pub(crate) fn is_readable(&mut self, key: &str) -> bool {
        self.op(0, Op::Get(Bytes::from(key.to_owned()))).is_some()
    }

    /// Asks for a timestamp. Returns whether the request succeeded.
    pub(crate) fn stamp(&mut self) -> bool {
        self.op(0, Op::Timestamps(1)) == Some(Done::Written)
    }

    /// The time of a new timestamp, in milliseconds since 1970.
    pub(crate) fn time(&mut self) -> u64 {
        for _ in 0..20 {
            if self.stamp() {
                return self.sim.workloads.raw.history.timestamp_floor.physical_ms();
            }
        }
        panic!("liveness: nobody gives timestamps");
    }

    /// The region that holds `key`, and where it is led, as soon as it is.
    pub(crate) fn leader(&mut self, key: &str) -> (Slot, Arc<RegionView>) {
        let key = key.to_owned();
        self.until("a leader", |world| find(world, &key).is_some());
        find(&self.sim.world, &key).expect("just seen")
    }

    /// Partitions these nodes from the rest of the cluster.
    pub(crate) fn part(&mut self, nodes: &[Slot]) {
        let all = 0..self.sim.world.nodes.len();
        for (a, b) in all.clone().flat_map(|a| all.clone().map(move |b| (a, b))) {
            if nodes.contains(&a) != nodes.contains(&b) {
                self.sim.world.network.cut.insert((a, b));
            }
        }
    }

    pub(crate) fn join(&mut self) {
        self.sim.world.network.cut.clear();
    }

    /// The process ends, with the power or alone, and starts again.
    pub(crate) fn restart(&mut self, slot: Slot, power: bool) {
        self.sim.world.crash(slot, power);
        self.until("a restart", |world| world.nodes[slot].views().is_some());
    }

    /// Until the group leads elsewhere.
    pub(crate) fn transfer(&mut self, key: &str, to: PeerId) {
        for _ in 0..20 {
            let (slot, view) = self.leader(key);
            if view.peer.id == to {
                return;
            }
            self.sim.world.transfer_to(slot, &view, to);
            self.run(1_000);
        }
        panic!("liveness: {to} does not lead");
    }

    /// Until the members are changed so.
    pub(crate) fn change(&mut self, key: &str, changes: &[PeerChange]) {
        let (_, view) = self.leader(key);
        let id = view.region.id;
        let before = view.region.epoch.conf_ver;
        for _ in 0..60 {
            let (slot, view) = self.leader(key);
            assert_eq!(view.region.id, id, "the region is not cut");
            if view.region.epoch.conf_ver > before {
                return;
            }
            self.sim.world.change_peers(slot, &view, changes.to_vec());
            self.run(300);
        }
        panic!("liveness: nobody does {changes:?}");
    }

    /// From now on only the story says who is a member, or (`false`) only the placement driver.
    pub(crate) fn rule_members(&mut self, ours: bool) {
        self.sim.world.plan.members_stay = ours;
        (0..self.sim.world.nodes.len()).for_each(|slot| self.sim.world.pause_checker(slot));
    }

    /// The first store without a replica of `region`.
    pub(crate) fn free_store(&self, region: &base::Region) -> StoreId {
        let free = self.sim.world.stores.keys().find(|store| region.peer_on(**store).is_none());
        *free.expect("the story has more nodes than replicas")
    }

    /// A peer that never was, on this store.
    pub(crate) fn new_learner(&mut self, store_id: StoreId) -> Peer {
        self.peers += 1;
        Peer { id: PeerId(NEW_PEERS + self.peers), store_id, role: PeerRole::Learner }
    }

    /// A new voter of the region of `key` on the store, until it has all that the leader had.
    pub(crate) fn add(&mut self, key: &str, store_id: StoreId) -> PeerId {
        let learner = self.new_learner(store_id);
        self.change(key, &[PeerChange::AddLearner(learner)]);
        self.change(key, &[PeerChange::AddVoter(Peer { role: PeerRole::Voter, ..learner })]);
        let slot = self.sim.world.stores[&store_id];
        let view = self.leader(key).1;
        self.until("the new voter has everything", |world| {
            let theirs = world.nodes[slot].views().and_then(|views| views.get(view.region.id));
            theirs.is_some_and(|theirs| {
                theirs.peer.id == learner.id && theirs.has_data && theirs.applied >= view.applied
            })
        });
        learner.id
    }

    /// The leader does not do it.
    pub(crate) fn refuses(&mut self, key: &str, change: PeerChange) {
        let (slot, view) = self.leader(key);
        self.sim.world.change_peers(slot, &view, vec![change]);
        self.run(500);
        assert_eq!(self.leader(key).1.region.epoch, view.region.epoch, "refused: {change:?}");
    }

    /// The store's replica of the region of `key` goes, which does not lead, until nothing of it is
    /// left there. One of two votes no more before it goes: until the other one knows for sure that
    /// it is alone it may need the vote.
    pub(crate) fn remove(&mut self, key: &str, store_id: StoreId) {
        let region = self.leader(key).1.region.clone();
        let peer = *region.peer_on(store_id).expect("it is a member");
        if region.peers.iter().filter(|peer| peer.role == PeerRole::Voter).count() == 2 {
            self.refuses(key, PeerChange::Remove(peer.id));
            let learner = Peer { role: PeerRole::Learner, ..peer };
            self.change(key, &[PeerChange::AddLearner(learner)]);
        }
        self.change(key, &[PeerChange::Remove(peer.id)]);
        let slot = self.sim.world.stores[&store_id];
        self.until("a store that is left is empty", |world| !has_any(world, slot, &region));
    }

    /// Until the region is cut at `key`.
    pub(crate) fn split(&mut self, key: &str) {
        for _ in 0..60 {
            let (slot, view) = self.leader(key);
            if view.region.range.start == key.as_bytes() {
                return;
            }
            self.sim.world.ask_split(slot, &view, vec![Bytes::from(key.to_owned())]);
            self.run(500);
        }
        panic!("liveness: no cut at {key}");
    }

    /// Asks the region of `key` to become a part of `target`, once.
    pub(crate) fn ask_merge(&mut self, key: &str, target: &Region) {
        let (slot, view) = self.leader(key);
        self.sim.world.merge_into(slot, &view, target.clone());
    }

    /// Until the region of `key` is a part of that of `target`.
    pub(crate) fn merge(&mut self, key: &str, target: &str) {
        for _ in 0..60 {
            let source = self.leader(key).1;
            let target = self.leader(target).1;
            if source.region.id == target.region.id {
                return;
            }
            self.ask_merge(key, &target.region);
            self.run(500);
        }
        panic!("liveness: {key} does not become a part of {target}");
    }

    /// From now on idle groups sleep after so many ticks.
    pub(crate) fn sleep_after(&mut self, ticks: u32) {
        self.sim.world.plan.sleep_ticks = ticks;
        for slot in 0..self.sim.world.nodes.len() {
            self.restart(slot, false);
        }
        self.well();
    }

    /// A node that runs and has no voter of the region of `key`.
    pub(crate) fn follower(&mut self, key: &str) -> (Slot, PeerId) {
        let (_, view) = self.leader(key);
        let voters = view.region.peers.iter().filter(|peer| peer.role == PeerRole::Voter);
        let mut others = voters.filter(|peer| peer.id != view.peer.id);
        let peer = others.next().expect("it is not alone");
        (self.sim.world.stores[&peer.store_id], peer.id)
    }

    pub(crate) fn store(&self, slot: Slot) -> StoreId {
        self.sim.world.nodes[slot].store_id.expect("it has its name")
    }
}

fn find(world: &World, key: &str) -> Option<(Slot, Arc<RegionView>)> {
    world.nodes.iter().enumerate().find_map(|(slot, node)| {
        let views = node.views()?;
        let view = views.get(views.region_of(key.as_bytes())?)?;
        // A leader whose group sleeps has no lease.
        let leads = match world.plan.sleep_ticks > 0 {
            true => view.serves_reads,
            false => view.has_lease(world.local(slot)),
        };
        leads.then_some((slot, view))
    })
}

/// Whether the node has a replica of the region, or any of its data.
fn has_any(world: &World, slot: Slot, region: &Region) -> bool {
    let node = &world.nodes[slot];
    let (start, end) = keys::data_range(region.id, &region.range);
    let range = KeyRange::new(start, end);
    let mut left = 0;
    for cf in Cf::DATA {
        node.machine.engine.for_each(cf, &range, |_, _| left += 1);
    }
    left > 0 || node.views().is_none_or(|views| views.get(region.id).is_some())
}

/// The view of the replica that holds `key` on a node.
pub(crate) fn view_on(world: &World, slot: Slot, key: &str) -> Option<Arc<RegionView>> {
    world.nodes[slot].views()?.get(region_on(world, slot, key)?)
}

/// The region that holds `key` on a node, if it has a replica.
pub(crate) fn region_on(world: &World, slot: Slot, key: &str) -> Option<RegionId> {
    world.nodes[slot].views()?.region_of(key.as_bytes())
}
