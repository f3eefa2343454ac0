//! A small model of a cluster that carries out orders: disks that fill, copies that take their
//! time, traffic, and orders that are lost. After each step it checks what must hold at any time
//! (`checks`).
//!
//! Regions are reported when they change, and those with traffic each minute; stores every ten
//! seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::{Instant, PeerChange, Prng, StoreId};
use pontoon_placement::{Flow, Operator, Order, RecordStatus, Step};
use proto::{metapb, pdpb};

use crate::checks::Checks;
use crate::host::{Host, header, heartbeat, peer, region, store};
use crate::replicas::{Group, change};

pub(crate) const MIB: u64 = 1 << 20;
pub(crate) const GIB: u64 = 1 << 30;
pub(crate) const SYSTEM: u64 = u64::MAX;

/// Data that a store can take in a second.
const COPY_RATE: u64 = 40 * MIB;
/// The disk is free so long after a copy left: compactions take their time.
const FREED_AFTER: Duration = Duration::from_secs(300);
/// Looks at the regions in a second while there is something to do.
const LOOKS: u32 = 20;
/// The reported size of an empty region: zero would mean that the size is unmeasured.
pub(crate) const EMPTY: u64 = 1;
/// A leader whose region is read faster (bytes a second) cuts it.
const HOT_READS: u64 = 40 * MIB;
/// Regions with traffic are reported so often.
const TRAFFIC_INTERVAL: Duration = Duration::from_secs(60);

/// A store's disk, and how the store is.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    pub(crate) capacity: u64,
    /// Files of others.
    pub(crate) other: u64,
    pub(crate) silent: bool,
    pub(crate) stopping: bool,
    pub(crate) failing: bool,
    /// The regions whose replicas here are damaged.
    pub(crate) damaged: Vec<u64>,
    pub(crate) started: u32,
    /// From 1 (well) to 100.
    pub(crate) slow_score: u64,
    /// Bytes of regions.
    data: u64,
    /// Copies that left and still take space.
    leftovers: Vec<(Instant, u64)>,
    copies_until: Instant,
}

/// Finished steps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Steps {
    pub(crate) leaders: usize,
    pub(crate) peers: usize,
    pub(crate) removals: usize,
    pub(crate) merges: usize,
    pub(crate) splits: usize,
}

pub(crate) struct Model {
    pub(crate) host: Host,
    pub(crate) groups: BTreeMap<u64, Group>,
    pub(crate) sizes: BTreeMap<u64, u64>,
    pub(crate) disks: BTreeMap<u64, Disk>,
    /// Peers that catch up, and when they have.
    copying: BTreeMap<u64, (u64, Instant)>,
    changed: BTreeSet<u64>,
    pub(crate) steps: Steps,
    reported_at: Option<Instant>,
    pub(crate) prng: Prng,
    /// Leaders ignore all orders.
    pub(crate) deaf: bool,
    /// Orders that were given.
    pub(crate) orders: usize,
    /// One order in so many is lost.
    pub(crate) loses: Option<u64>,
    /// Each region's client traffic per second, and the time up to which it was reported.
    traffic: BTreeMap<u64, (Flow, Instant)>,
    /// Traffic is up to so many percent more or less each minute.
    pub(crate) noise: u64,
    told_traffic_at: Instant,
    pub(crate) checks: Checks,
}

impl Model {
    /// Stores `1..=stores`, each with a disk of 1 TiB.
    pub(crate) fn new(seed: u64, stores: u64) -> Self {
        let mut model = Self {
            host: Host::bootstrapped(),
            groups: BTreeMap::new(),
            sizes: BTreeMap::new(),
            disks: BTreeMap::new(),
            copying: BTreeMap::new(),
            changed: BTreeSet::new(),
            steps: Steps::default(),
            reported_at: None,
            prng: Prng::new(seed),
            deaf: false,
            orders: 0,
            loses: None,
            traffic: BTreeMap::new(),
            noise: 0,
            told_traffic_at: Instant::ZERO,
            checks: Checks::default(),
        };
        model.host.alloc(10_000_000);
        // The first store is as old as the cluster.
        (1..=stores.max(1)).for_each(|id| model.join(id, 1_024 * GIB, &[]));
        let mut system = metapb::Region { id: SYSTEM, ..region(2, "", "", 1) };
        system.peers = (1..=stores.clamp(1, 3)).map(|at| peer(SYSTEM - at, at)).collect();
        model.insert(system, 0);
        // Small regions are merged where a test is about that.
        model.set(&[("merge-schedule-limit", "0")]);
        model
    }

    pub(crate) fn join(&mut self, id: u64, capacity: u64, labels: &[(&str, &str)]) {
        let label = |(key, value): &(&str, &str)| metapb::StoreLabel {
            key: (*key).to_owned(),
            value: (*value).to_owned(),
        };
        let labels = labels.iter().map(label).collect();
        self.host.put_store(metapb::Store { labels, ..store(id) }).unwrap();
        let disk = Disk {
            capacity,
            other: 0,
            silent: false,
            stopping: false,
            failing: false,
            damaged: Vec::new(),
            started: 1,
            slow_score: 1,
            data: 0,
            leftovers: Vec::new(),
            copies_until: Instant::ZERO,
        };
        let before = self.disks.insert(id, disk);
        self.disks.get_mut(&id).unwrap().data = before.map_or(0, |before| before.data);
        self.reported_at = None;
        self.checks.begin();
    }

    /// Copies that stores may get, and give away, in a minute.
    pub(crate) fn limit(&mut self, a_minute: f64) {
        let limits = [("add-peer", a_minute), ("remove-peer", a_minute)];
        self.host.write(|placement| placement.change_all_stores(&limits)).unwrap();
        self.checks.limit = a_minute;
    }

    /// Regions side by side: `places` has the stores of each, the first leads.
    pub(crate) fn fill(&mut self, places: impl Iterator<Item = Vec<u64>>, size: u64) {
        let places: Vec<_> = places.collect();
        let key = |at: usize| {
            if at == 0 || at == places.len() { String::new() } else { format!("{at:07}") }
        };
        for (at, stores) in places.iter().enumerate() {
            let id = 1_000 + 10 * at as u64;
            let mut meta = region(id, &key(at), &key(at + 1), 2);
            let peers = stores.iter().enumerate();
            meta.peers = peers.map(|(n, store)| peer(id + 1 + n as u64, *store)).collect();
            self.insert(meta, size);
        }
    }

    /// The same, spread evenly over stores `1..=stores`.
    pub(crate) fn spread(&mut self, count: u64, stores: u64, size: u64) {
        let place = move |at: u64| {
            let mut others: Vec<u64> = (1..=stores).collect();
            others.rotate_left((at % stores) as usize);
            // The two followers are neighbours in one of two directions.
            if at / stores % 2 == 1 {
                others[1..].reverse();
            }
            others.truncate(3);
            others
        };
        self.fill((0..count).map(place), size);
    }

    /// Like `spread`, but each store's leaders have their followers on all other stores equally.
    pub(crate) fn mix(&mut self, count: u64, stores: u64, size: u64) {
        let place = move |at: u64| {
            let round = at / stores;
            let first = round % (stores - 1);
            let second = (first + 1 + round / (stores - 1) % (stores - 2)) % (stores - 1);
            [0, 1 + first, 1 + second].map(|step| (at + step) % stores + 1).to_vec()
        };
        self.fill((0..count).map(place), size);
    }

    pub(crate) fn insert(&mut self, meta: metapb::Region, size: u64) {
        let id = meta.id;
        self.weigh(id, false);
        self.groups.insert(id, Group::led(meta));
        self.sizes.insert(id, size);
        self.weigh(id, true);
        self.changed.insert(id);
    }

    /// All leaders report their regions at the next look.
    pub(crate) fn report_all(&mut self) {
        self.changed.extend(self.groups.keys());
    }

    pub(crate) fn resize(&mut self, id: u64, size: u64) {
        self.weigh(id, false);
        self.sizes.insert(id, size);
        self.weigh(id, true);
        self.changed.insert(id);
    }

    /// Its data are dropped, and their space is free some minutes later.
    pub(crate) fn empty(&mut self, id: u64) {
        let size = self.sizes[&id];
        let until = self.host.now + FREED_AFTER;
        for peer in &self.groups[&id].meta.peers {
            self.disks.get_mut(&peer.store_id).unwrap().leftovers.push((until, size));
        }
        self.resize(id, EMPTY);
    }

    /// The region is cut at `key`, and full: what comes behind goes to the right part. Returns
    /// that.
    pub(crate) fn grow(&mut self, id: u64, key: bytes::Bytes, size: u64) -> u64 {
        self.cut(id, key);
        let left = self.groups.iter().rev().find(|(at, _)| **at != SYSTEM && **at != id);
        self.resize(*left.unwrap().0, size);
        self.resize(id, MIB);
        id
    }

    /// A follower of the region falls behind.
    pub(crate) fn lag(&mut self, id: u64, store: u64) {
        let group = self.groups.get_mut(&id).unwrap();
        let peer = group.meta.peers.iter().find(|peer| peer.store_id == store).unwrap();
        group.pending.insert(peer.id);
        self.changed.insert(id);
    }

    /// All followers that fell behind have caught up.
    pub(crate) fn catch_up(&mut self) {
        for (id, group) in self.groups.iter_mut().filter(|(_, g)| !g.pending.is_empty()) {
            group.pending.clear();
            self.changed.insert(*id);
        }
    }

    /// The copies on the store have no vote.
    pub(crate) fn learn_on(&mut self, store: u64) {
        for group in self.groups.values_mut() {
            let peers = group.meta.peers.iter_mut().filter(|peer| peer.store_id == store);
            peers.for_each(|peer| peer.set_role(metapb::PeerRole::Learner));
        }
    }

    /// The region's bytes come to its stores' disks, or leave them.
    fn weigh(&mut self, id: u64, comes: bool) {
        let Some(group) = self.groups.get(&id) else { return };
        for peer in &group.meta.peers {
            let disk = self.disks.get_mut(&peer.store_id).unwrap();
            match comes {
                true => disk.data += self.sizes[&id],
                false => disk.data -= self.sizes[&id],
            }
        }
    }

    /// Clients read and write so many bytes of the region in a second, one KiB a key.
    pub(crate) fn busy(&mut self, id: u64, read_bytes: u64, written_bytes: u64) {
        let read_keys = read_bytes / 1_024;
        let written_keys = written_bytes / 1_024;
        let flow = Flow { written_bytes, written_keys, read_bytes, read_keys, read_requests: 0 };
        self.traffic.insert(id, (flow, self.host.now));
    }

    /// Bytes that are read of the regions led on each store, in a second.
    pub(crate) fn reads(&self) -> BTreeMap<u64, u64> {
        let mut reads: BTreeMap<u64, u64> = self.disks.keys().map(|id| (*id, 0)).collect();
        for (id, (flow, _)) in &self.traffic {
            *reads.get_mut(&self.groups[id].leader.store_id).unwrap() += flow.read_bytes;
        }
        reads
    }

    /// The region's traffic since its last report.
    fn flow(&mut self, id: u64) -> Flow {
        let now = self.host.now;
        let noise = self.noise;
        let Some((flow, told_at)) = self.traffic.get_mut(&id) else { return Flow::default() };
        let seconds = now.since(std::mem::replace(told_at, now)).as_secs_f64();
        let percent = 100 - noise + self.prng.below(2 * noise + 1);
        let sum = |rate: u64| (rate as f64 * seconds * percent as f64 / 100.0) as u64;
        Flow {
            written_bytes: sum(flow.written_bytes),
            written_keys: sum(flow.written_keys),
            read_bytes: sum(flow.read_bytes),
            read_keys: sum(flow.read_keys),
            read_requests: sum(flow.read_requests),
        }
    }

    /// The store falls silent; another voter leads where it did.
    pub(crate) fn silence(&mut self, id: u64) {
        self.checks.begin();
        self.disks.get_mut(&id).unwrap().silent = true;
        for (region, group) in self.groups.iter_mut().filter(|(_, g)| g.leader.store_id == id) {
            let is_well = |peer: &&metapb::Peer| {
                peer.role() == metapb::PeerRole::Voter && !self.disks[&peer.store_id].silent
            };
            let heirs: Vec<_> = group.meta.peers.iter().filter(is_well).copied().collect();
            if heirs.is_empty() {
                continue;
            }
            group.leader = heirs[self.prng.below(heirs.len() as u64) as usize];
            self.changed.insert(*region);
        }
        let has = |group: &Group| group.meta.peers.iter().any(|peer| peer.store_id == id);
        self.changed.extend(self.groups.iter().filter(|(_, g)| has(g)).map(|(id, _)| *id));
    }

    /// It is back, started anew.
    pub(crate) fn wake(&mut self, id: u64) {
        self.checks.begin();
        let disk = self.disks.get_mut(&id).unwrap();
        (disk.silent, disk.stopping) = (false, false);
        disk.started += 1;
        let has = |group: &Group| group.meta.peers.iter().any(|peer| peer.store_id == id);
        self.changed.extend(self.groups.iter().filter(|(_, g)| has(g)).map(|(id, _)| *id));
        self.reported_at = None;
    }

    /// Another placement driver takes over, and is told of everything.
    pub(crate) fn restart(&mut self) {
        self.host.restart();
        self.report_all();
        self.reported_at = None;
    }

    /// Somebody changes settings.
    pub(crate) fn set(&mut self, settings: &[(&str, &str)]) {
        self.checks.begin();
        self.host.write(|placement| placement.change_settings(settings)).unwrap();
    }

    /// Bytes on the store's disk that are regions'.
    pub(crate) fn data(&self, id: u64) -> u64 {
        self.disks[&id].data
    }

    pub(crate) fn report_stores(&mut self) {
        let now = self.host.now;
        let wall_ms = self.host.wall_ms;
        self.reported_at = Some(now);
        for id in self.disks.keys().copied().collect::<Vec<_>>() {
            let data = self.data(id);
            let disk = self.disks.get_mut(&id).unwrap();
            disk.leftovers.retain(|(until, _)| *until > now);
            let used_size = data + disk.leftovers.iter().map(|(_, size)| size).sum::<u64>();
            if disk.silent {
                continue;
            }
            let mut stats = pdpb::StoreStats {
                store_id: id,
                capacity: disk.capacity,
                available: disk.capacity.saturating_sub(used_size + disk.other),
                used_size,
                start_time: disk.started,
                is_stopping: disk.stopping,
                slow_score: disk.slow_score,
                damaged_regions_id: disk.damaged.clone(),
                ..Default::default()
            };
            if disk.failing {
                pontoon_placement::report_failing_disk(&mut stats);
            }
            let header = header();
            let stats = Some(stats);
            let request = pdpb::StoreHeartbeatRequest { header, stats, ..Default::default() };
            self.host.placement.store_heartbeat(&request, now, wall_ms).unwrap();
        }
    }

    fn report_regions(&mut self) {
        for id in std::mem::take(&mut self.changed) {
            let flow = self.flow(id);
            let Some(group) = self.groups.get(&id) else { continue };
            if self.disks[&group.leader.store_id].silent || !self.has_quorum(group) {
                continue;
            }
            let pending = |peer: &&metapb::Peer| group.pending.contains(&peer.id);
            let silent = |peer: &&metapb::Peer| self.disks[&peer.store_id].silent;
            let down = |peer: &metapb::Peer| pdpb::PeerStats { peer: Some(*peer), down_seconds: 9 };
            let peers = || group.meta.peers.iter();
            let request = pdpb::RegionHeartbeatRequest {
                leader: Some(group.leader),
                pending_peers: peers().filter(pending).copied().collect(),
                down_peers: peers().filter(silent).map(down).collect(),
                approximate_size: self.sizes[&id],
                approximate_keys: self.sizes[&id] / 100,
                bytes_written: flow.written_bytes,
                keys_written: flow.written_keys,
                bytes_read: flow.read_bytes,
                keys_read: flow.read_keys,
                ..heartbeat(group.meta.clone())
            };
            self.host.placement.region_heartbeat(&request).unwrap();
        }
    }

    /// A part of a second passes. Returns whether there was anything to do.
    pub(crate) fn look(&mut self, time: Duration) -> bool {
        self.host.pass(time);
        let now = self.host.now;
        let caught_up: Vec<u64> =
            self.copying.iter().filter(|(_, (_, at))| *at <= now).map(|(id, _)| *id).collect();
        for peer in caught_up {
            let (region, _) = self.copying.remove(&peer).unwrap();
            if let Some(group) = self.groups.get_mut(&region) {
                group.pending.remove(&peer);
            }
            self.changed.insert(region);
        }
        if self.reported_at.is_none_or(|at| now.since(at) >= Duration::from_secs(10)) {
            self.report_stores();
        }
        if now.since(self.told_traffic_at) >= TRAFFIC_INTERVAL {
            self.told_traffic_at = now;
            self.changed.extend(self.traffic.keys());
            self.cut_hot();
        }
        self.report_regions();
        self.check_reasons();
        let regions = self.host.placement.regions_to_check(now);
        let planned = self.host.write(|placement| placement.plan_orders(&regions, now)).unwrap();
        let orders = self.host.placement.start_orders(planned, now);
        self.orders += orders.len();
        let unique: BTreeSet<_> = orders.iter().map(|order| order.region_id).collect();
        assert_eq!(unique.len(), orders.len(), "two orders for one region");
        for order in &orders {
            let is_lost = self.deaf || self.loses.is_some_and(|part| self.prng.one_in(part));
            if !is_lost {
                self.obey(order);
            }
        }
        !orders.is_empty()
    }

    /// Time passes, in steps of a second.
    pub(crate) fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            let part = Duration::from_secs(1) / LOOKS;
            let mut looks = 1;
            while looks < LOOKS && self.look(part) {
                looks += 1;
            }
            self.look(part * (LOOKS + 1 - looks));
        }
    }

    /// Much time passes, in large steps.
    pub(crate) fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds / 10 {
            self.look(Duration::from_secs(10));
        }
    }

    /// Time passes until `done`; fails after `seconds`.
    pub(crate) fn until(&mut self, seconds: u64, done: impl Fn(&Self) -> bool) {
        for _ in 0..seconds {
            if done(self) {
                return;
            }
            self.pass(1);
        }
        panic!("not done after {seconds} s: {:?}, {:?}", self.steps, self.loads());
    }

    /// Time passes until there was nothing to do for a minute. Returns how many seconds it took.
    pub(crate) fn settle(&mut self, seconds: u64) -> u64 {
        let begun = self.host.now;
        let mut changed = self.host.now;
        let mut last = self.steps;
        while self.host.now.since(changed) < Duration::from_secs(60) {
            self.pass(1);
            if self.steps != last || !self.copying.is_empty() {
                (changed, last) = (self.host.now, self.steps);
            }
            let took = self.host.now.since(begun).as_secs();
            assert!(took < seconds + 60, "never calm: {:?}, {:?}", self.steps, self.loads());
        }
        changed.since(begun).as_secs()
    }

    /// An hour passes in which nothing may happen.
    pub(crate) fn stay_calm(&mut self) {
        self.check_no_surplus();
        let before = self.steps;
        for _ in 0..360 {
            let look = self.look(Duration::from_secs(10));
            assert!(!look && self.steps == before, "{before:?} -> {:?}", self.steps);
        }
    }

    fn obey(&mut self, order: &Order) {
        let id = order.region_id.0;
        let Some(group) = self.groups.get(&id) else { return };
        let epoch = group.meta.region_epoch.unwrap();
        let is_same =
            (order.epoch.conf_ver, order.epoch.version) == (epoch.conf_ver, epoch.version);
        if !is_same || order.leader.id.0 != group.leader.id || !self.has_quorum(group) {
            return;
        }
        self.changed.insert(id);
        let goal = self.host.placement.operator(order.region_id);
        let goal = goal.filter(|goal| goal.status == RecordStatus::Running);
        let by = goal.as_ref().map_or("", |goal| goal.by);
        let goal = goal.map(|record| record.goal);
        let fit = self.fit(id);
        match &order.step {
            Step::TransferLeader(to) => {
                self.check_heir(to.store_id, by);
                let group = self.groups.get_mut(&id).unwrap();
                assert!(!group.pending.contains(&to.id.0), "a leader that lags");
                group.leader = *group.meta.peers.iter().find(|p| p.id == to.id.0).unwrap();
                self.check_fit(id, &fit, by);
                self.steps.leaders += usize::from(id != SYSTEM);
            }
            Step::ChangePeers(changes) => {
                let before = self.groups[&id].meta.peers.clone();
                self.weigh(id, false);
                let group = self.groups.get_mut(&id).unwrap();
                let epoch = group.meta.region_epoch.as_mut().unwrap();
                epoch.conf_ver += changes.len().max(1) as u64;
                change(group, changes);
                self.weigh(id, true);
                for change in changes {
                    self.account(id, change, &before, goal.as_ref(), by);
                }
                self.check(id);
                self.check_fit(id, &fit, by);
            }
            Step::Merge(target) => self.merge(id, target.id.0),
            Step::Split(keys) => keys.iter().for_each(|key| self.cut(id, key.clone())),
        }
    }

    /// Whether most of the region's voters are there.
    fn has_quorum(&self, group: &Group) -> bool {
        let voters = group.meta.peers.iter().filter(|p| p.role() == metapb::PeerRole::Voter);
        let there = voters.clone().filter(|peer| !self.disks[&peer.store_id].silent);
        2 * there.count() > voters.count()
    }

    /// Accounts for the effect of a membership change on the disks.
    fn account(
        &mut self,
        id: u64,
        change: &PeerChange,
        before: &[metapb::Peer],
        goal: Option<&Operator>,
        by: &str,
    ) {
        let size = self.sizes[&id];
        let now = self.host.now;
        match change {
            PeerChange::AddLearner(peer) if before.iter().all(|old| old.id != peer.id.0) => {
                self.steps.peers += usize::from(id != SYSTEM);
                self.check_arrival(id, peer.store_id.0, goal, by);
                let disk = self.disks.get_mut(&peer.store_id.0).unwrap();
                let copy = Duration::from_secs_f64(size as f64 / COPY_RATE as f64);
                disk.copies_until = disk.copies_until.max(now) + copy;
                self.copying.insert(peer.id.0, (id, disk.copies_until));
            }
            PeerChange::Remove(peer) => {
                self.steps.removals += usize::from(id != SYSTEM);
                let gone = before.iter().find(|old| old.id == peer.0).unwrap();
                let disk = self.disks.get_mut(&gone.store_id).unwrap();
                disk.leftovers.push((now + FREED_AFTER, size));
                self.checks.leaves(id, gone.store_id, by);
                self.copying.remove(&peer.0);
            }
            PeerChange::AddLearner(_) | PeerChange::AddVoter(_) => {}
        }
    }

    fn merge(&mut self, source: u64, target: u64) {
        self.weigh(source, false);
        self.weigh(target, false);
        let size = self.sizes.remove(&source).unwrap();
        let source = self.groups.remove(&source).unwrap().meta;
        let group = self.groups.get_mut(&target).unwrap();
        let places = |meta: &metapb::Region| -> BTreeSet<u64> {
            meta.peers.iter().map(|peer| peer.store_id).collect()
        };
        assert_eq!(places(&source), places(&group.meta), "the copies lie elsewhere");
        match !source.start_key.is_empty() && group.meta.end_key == source.start_key {
            true => group.meta.end_key.clone_from(&source.end_key),
            false => {
                assert_eq!(source.end_key, group.meta.start_key, "no neighbours");
                group.meta.start_key.clone_from(&source.start_key);
            }
        }
        let version = |meta: &metapb::Region| meta.region_epoch.unwrap().version;
        let newest = version(&source).max(version(&group.meta)) + 1;
        group.meta.region_epoch.as_mut().unwrap().version = newest;
        *self.sizes.get_mut(&target).unwrap() += size;
        self.weigh(target, true);
        self.changed.insert(target);
        self.steps.merges += 1;
        self.checks.merged();
    }

    /// The region is cut at a key. Its right part keeps the name, as in the product.
    pub(crate) fn cut(&mut self, id: u64, key: bytes::Bytes) {
        let size = self.sizes[&id] / 2;
        let mut meta = self.groups[&id].meta.clone();
        let first = self.host.alloc(1 + u32::try_from(meta.peers.len()).unwrap());
        let first = first - meta.peers.len() as u64;
        meta.region_epoch.as_mut().unwrap().version += 1;
        let mut left = metapb::Region { id: first, end_key: key.clone(), ..meta.clone() };
        for (at, peer) in left.peers.iter_mut().enumerate() {
            peer.id = first + 1 + at as u64;
        }
        let leader = self.groups[&id].leader.store_id;
        let left_id = left.id;
        let right = metapb::Region { start_key: key, ..meta };
        for meta in [left, right] {
            let id = meta.id;
            self.insert(meta, size);
            let group = self.groups.get_mut(&id).unwrap();
            group.leader = *group.meta.peers.iter().find(|p| p.store_id == leader).unwrap();
        }
        if let Some((flow, told_at)) = self.traffic.get_mut(&id) {
            let half =
                Flow { read_bytes: flow.read_bytes / 2, read_keys: flow.read_keys / 2, ..*flow };
            (*flow, *told_at) = (half, self.host.now);
            self.traffic.insert(left_id, (half, self.host.now));
        }
        self.steps.splits += 1;
    }

    /// Leaders cut what is read too much.
    fn cut_hot(&mut self) {
        let hot = self.traffic.iter().filter(|(_, (flow, _))| flow.read_bytes > HOT_READS);
        for id in hot.map(|(id, _)| *id).collect::<Vec<_>>() {
            let meta = &self.groups[&id].meta;
            let key = middle(&meta.start_key, &meta.end_key);
            self.cut(id, key);
        }
    }

    /// Regions, leaders and full parts of the disk in percent, by store.
    pub(crate) fn loads(&self) -> BTreeMap<u64, (u64, u64, u64)> {
        let loads = self.host.placement.regions().store_loads();
        let load = |(id, disk): (&u64, &Disk)| {
            let load = loads.get(&StoreId(*id)).copied().unwrap_or_default();
            let full = (disk.data + disk.other) * 100 / disk.capacity;
            (*id, (load.regions, load.leaders, full))
        };
        self.disks.iter().map(load).collect()
    }

    pub(crate) fn leaders(&self) -> Vec<u64> {
        self.loads().values().map(|(_, leaders, _)| *leaders).collect()
    }

    pub(crate) fn copies(&self) -> Vec<u64> {
        self.loads().values().map(|(copies, ..)| *copies).collect()
    }

    pub(crate) fn full(&self) -> Vec<u64> {
        self.loads().values().map(|(.., full)| *full).collect()
    }
}

/// Whether each number is off `share` by `percent` at most, or by what chance would make.
#[track_caller]
pub(crate) fn assert_even(numbers: &[u64], share: u64, percent: u64) {
    let off = (share * percent / 100).max((0.6 * (share as f64).sqrt()).ceil() as u64);
    let fits = |number: &u64| number.abs_diff(share) <= off;
    assert!(numbers.iter().all(fits), "{numbers:?}, not {share} each within {percent} %");
}

/// A key between the two.
fn middle(start: &[u8], end: &[u8]) -> bytes::Bytes {
    const FIRST: u8 = b'!';
    let last = end.strip_prefix(start).and_then(|rest| rest.first()).copied().unwrap_or(b'~');
    assert!(last > FIRST + 1, "no key is between {start:?} and {end:?}");
    [start, &[u8::midpoint(FIRST, last)]].concat().into()
}
