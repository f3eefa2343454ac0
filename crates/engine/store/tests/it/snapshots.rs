//! Snapshots from store to store: followers far behind, crashes at each step of installing, files
//! that are damaged.

use pontoon_store as store;

use std::path::Path;

use crate::common::{Cluster, Machine, REGION, Slot, header_of, learner, region_on, remove, voter};
use base::{Instant, PeerId, Prng, RegionId, StoreId};
use bytes::Bytes;
use raft::Body;
use storage::engine::{Cf, Engine};
use storage::keys;
use store::snapshot::{BUILDS_MAX, CancelOnDrop, SnapshotError};
use store::{
    ApplyInput, ChangePeersRequest, Job, Milestone, RaftMessage, ShardConfig, ShardInput, Writes,
};

const LIMIT: u64 = 10;

fn config() -> ShardConfig {
    ShardConfig { log_entries_max: LIMIT, ..ShardConfig::default() }
}

fn truncated(cluster: &mut Cluster, store: u64) -> (u64, u64) {
    cluster.node(store).machine.open_log_reader().truncated(REGION)
}

/// Three stores of which the third missed everything but the first put.
fn behind() -> Cluster {
    let mut cluster = Cluster::with(3, 3, config());
    cluster.leader();
    cluster.transfer(REGION, PeerId(101));
    cluster.ticks(5);
    cluster.put(REGION, b"deleted", b"old");
    cluster.put(REGION, b"kept", b"old");
    cluster.ticks(3);
    assert_eq!(truncated(&mut cluster, 1), (5, 5));
    cluster.stop(3, None);
    cluster.ticks(30);
    let mut writes = Writes::new();
    writes.delete(Cf::Default, b"deleted");
    writes.put(Cf::Lock, b"locked", b"lock");
    writes.put(Cf::Write, b"written", b"write");
    cluster.write(REGION, &writes);
    for i in 0..4 * LIMIT {
        cluster.put(REGION, b"kept", &[i as u8]);
        cluster.tick();
    }
    assert!(truncated(&mut cluster, 1).0 > 5, "the log was compacted without the third store");
    cluster
}

#[test]
fn a_store_far_behind_gets_all_families_and_deletions() {
    let mut cluster = behind();
    cluster.start(3);
    cluster.ticks(40);
    assert_eq!(cluster.snapshots, [(REGION, PeerId(103))]);
    for restart in [false, true] {
        if restart {
            cluster.stop(3, Some(&mut Prng::new(3)));
            cluster.start(3);
            cluster.ticks(10);
        }
        let region = cluster.check_equal(REGION);
        assert_eq!(region.peers.len(), 3);
        let node = cluster.node(3);
        assert_eq!(node.get(b"deleted"), None);
        for (cf, key, value) in [(Cf::Lock, "locked", "lock"), (Cf::Write, "written", "write")] {
            let found = node.machine.engine.get(cf, &keys::data_key(key.as_bytes()));
            assert_eq!(found.expect("readable"), Some(Bytes::from(value)));
        }
    }
    for i in 0..3 * LIMIT {
        cluster.put(REGION, b"kept", &[i as u8]);
        cluster.ticks(2);
    }
    for store in 1..=3 {
        let applied = cluster.view(store as usize - 1, REGION).applied;
        let (truncated, _) = truncated(&mut cluster, store);
        assert!(applied - truncated <= 2 * LIMIT, "store {store}: {truncated} of {applied}");
    }
}

#[test]
fn old_members_cut_their_logs_under_a_leader_that_began_with_a_snapshot() {
    let mut cluster = Cluster::with(2, 1, config());
    cluster.leader();
    for i in 0..LIMIT / 2 {
        cluster.put(REGION, b"k", &[i as u8]);
    }
    cluster.change(REGION, &[learner(202, 2)]);
    cluster.ticks(6);
    cluster.change(REGION, &[voter(202, 2)]);
    cluster.transfer(REGION, PeerId(202));
    cluster.ticks(5);
    let start = truncated(&mut cluster, 2);
    assert!(start.0 > 5, "the new leader began with a snapshot");
    for i in 0..3 {
        cluster.put(REGION, b"k", &[i]);
    }
    cluster.ticks(20);
    assert_eq!(truncated(&mut cluster, 2), start, "the leader's own log is below its limit");
    assert_eq!(truncated(&mut cluster, 1), start);
}

/// A leader is cut off with a write that reached the others. They commit it and forget their logs:
/// the snapshot that brings the old leader back does not say what became of the write.
#[test]
fn of_a_write_that_a_snapshot_overtakes_nothing_is_known() {
    let mut cluster = behind();
    cluster.start(3);
    cluster.ticks(40);
    cluster.now = cluster.now + crate::common::TICK;
    let slot = cluster.nodes[0].put(b"kept", b"last");
    let now = cluster.now;
    cluster.nodes[0].settle(now);
    let sent: Vec<_> = cluster.nodes[0].sent.drain(..).collect();
    assert!(!sent.is_empty());
    sent.into_iter().for_each(|message| cluster.carry(message, false));
    cluster.cut.push(StoreId(1));
    cluster.ticks(40);
    let last = cluster.view(1, REGION).applied;
    while truncated(&mut cluster, 2).0 <= last || truncated(&mut cluster, 3).0 <= last {
        assert!(cluster.view(1, REGION).applied < last + 20 * LIMIT, "the logs are kept");
        cluster.put(REGION, b"other", b"v");
        cluster.tick();
    }
    assert_eq!(cluster.node(2).get(b"kept").as_deref(), Some(&b"last"[..]), "it took effect");
    // A restart drops the state that the two stores still had in memory.
    for store in [2, 3] {
        cluster.stop(store, None);
        cluster.start(store);
    }
    cluster.leader();
    cluster.cut.clear();
    cluster.ticks(100);
    assert_eq!(cluster.snapshots.last(), Some(&(REGION, PeerId(101))));
    assert_eq!(slot.error(), store::RegionError::Undetermined);
}

/// A follower that answers and has not got everything yet needs the log; one that is silent gets a
/// snapshot.
#[test]
fn the_log_waits_for_the_slow_but_not_for_the_dead() {
    let mut cluster = Cluster::with(3, 3, config());
    cluster.leader();
    cluster.transfer(REGION, PeerId(101));
    cluster.ticks(5);
    let has = cluster.view(2, REGION).applied;
    cluster.starved = Some(StoreId(3));
    while cluster.view(0, REGION).applied < 5 + 2 * LIMIT - 1 {
        cluster.put(REGION, b"k", b"v");
        cluster.ticks(3);
    }
    for store in 1..=3 {
        let (truncated, _) = truncated(&mut cluster, store);
        assert!(truncated <= has, "store {store} forgot {truncated}, store 3 has {has}");
    }
    cluster.starved = None;
    cluster.ticks(10);
    assert_eq!(cluster.view(2, REGION).applied, cluster.view(0, REGION).applied);
    assert_eq!(cluster.snapshots, [], "it had everything from the log");

    let has = cluster.view(2, REGION).applied;
    cluster.stop(3, None);
    cluster.ticks(30);
    for _ in 0..LIMIT + 2 {
        cluster.put(REGION, b"k", b"v");
        cluster.ticks(3);
    }
    assert!((1..=2).all(|store| truncated(&mut cluster, store).0 > has), "nobody waits for it");
}

/// The entry that says so is the same for all, whatever each has applied by then.
#[test]
fn all_replicas_cut_their_logs_at_the_same_entry() {
    let mut cluster = Cluster::with(3, 3, config());
    cluster.leader();
    let mut cuts = std::collections::BTreeSet::new();
    for i in 0..6 * LIMIT {
        cluster.put(REGION, b"k", &[i as u8]);
        cluster.ticks(3);
        let [first, second, third] = [1, 2, 3].map(|store| truncated(&mut cluster, store));
        assert_eq!((first, first), (second, third));
        cuts.insert(first);
    }
    assert!(cuts.len() > 3, "{cuts:?}");
    assert_eq!(cluster.snapshots, [], "everybody was fast");
    cluster.stop(2, Some(&mut Prng::new(2)));
    cluster.start(2);
    let last = cuts.last().expect("there are some");
    let log = cluster.node(2).machine.open_log_reader();
    assert_eq!(log.first_index(REGION), last.0 + 1, "a restart finds it where it was cut");
    assert_eq!(log.term(REGION, last.0).expect("its last term is known"), last.1);
}

/// While a snapshot is installed, the engine holds the raft state of the log that follows it. A
/// leftover record would be mistaken for the log's own state after a later crash.
#[test]
fn an_installed_snapshot_leaves_no_record_of_itself() {
    let mut cluster = behind();
    cluster.start(3);
    hang(&mut cluster);
    let machine = cluster.node(3).machine.clone();
    let record = || machine.engine.get(Cf::Raft, &keys::snapshot_raft_state_key(REGION));
    assert!(record().expect("readable").is_some(), "it is being installed");
    cluster.ticks(60);
    assert_eq!(step_of(&mut cluster), (0, true), "it is installed");
    assert_eq!(record().expect("readable"), None);
    cluster.check_equal(REGION);
}

/// Store 3 is stopped at each step of installing, with and without its power.
#[test]
fn installing_goes_on_after_a_crash_at_any_step() {
    let mut steps = std::collections::BTreeMap::new();
    for seed in 0..150 {
        let mut cluster = behind();
        let mut prng = Prng::new(seed);
        cluster.start(3);
        // In disorder until the snapshot is there, and a few steps more.
        for _ in 0..100 {
            if !cluster.snapshots.is_empty() {
                break;
            }
            cluster.now = cluster.now + crate::common::TICK;
            (0..40).for_each(|_| cluster.step(&mut prng, 0));
        }
        for _ in 0..prng.below(60) {
            cluster.step(&mut prng, 0);
        }
        *steps.entry(step_of(&mut cluster)).or_insert(0) += 1;
        let power = prng.one_in(2);
        cluster.stop(3, power.then_some(&mut prng));
        cluster.start(3);
        if prng.one_in(3) {
            cluster.ticks(1);
            cluster.stop(3, Some(&mut prng));
            cluster.start(3);
        }
        cluster.ticks(60);
        cluster.check_equal(REGION);
        assert_eq!(cluster.node(3).get(b"deleted"), None, "seed {seed}");
        let folder = cluster.node(3).folder.clone();
        assert_eq!(folder.received(), Ok(Vec::new()), "seed {seed}: files are left");
    }
    assert!(steps.len() >= 3, "{steps:?}");
    assert!(steps.values().all(|count| *count > 3), "{steps:?}");
}

/// The progress of an install on store 3: the region's state, and whether the log was replaced.
fn step_of(cluster: &mut Cluster) -> (i32, bool) {
    use prost::Message;
    let node = cluster.node(3);
    let key = keys::region_state_key(REGION);
    let data = node.machine.engine.get(Cf::Raft, &key).expect("readable").expect("there");
    let state = proto::raft_serverpb::RegionLocalState::decode(data).expect("sound");
    (state.state, node.machine.open_log_reader().truncated(REGION).0 > 5)
}

/// The region is Applying when its files turn out to be damaged, or are gone with a crash: another
/// snapshot comes, and meanwhile the store keeps quiet about what it has not got.
#[test]
fn damaged_files_are_given_up_and_come_again() {
    for crash in [false, true] {
        let mut cluster = behind();
        cluster.start(3);
        for _ in 0..200 {
            cluster.now = cluster.now + crate::common::TICK;
            let found = std::cell::Cell::new(false);
            round(&mut cluster, |node| {
                let install = |job: &store::Job| matches!(job, store::Job::InstallSnapshot(_));
                found.set(found.get() || node.jobs.iter().any(install));
                if !found.get() {
                    node.run_job();
                }
            });
            if found.get() {
                break;
            }
        }
        assert_eq!(step_of(&mut cluster), (1, true));
        let disk = cluster.node(3).machine.disk.clone();
        for file in storage::disk::Disk::list(&disk, Path::new("snap")).expect("a folder") {
            let path = Path::new("snap").join(&file);
            storage::disk::Disk::remove(&disk, &path).expect("it was there");
        }
        if crash {
            cluster.stop(3, None);
            cluster.start(3);
        }
        let before = cluster.snapshots.len();
        cluster.ticks(80);
        assert!(cluster.snapshots.len() > before, "another one came");
        cluster.check_equal(REGION);
        assert_eq!(step_of(&mut cluster).0, 0);
    }
}

/// A snapshot that was built before the follower caught up otherwise, or that comes twice, leaves
/// nothing behind.
#[test]
fn unwanted_snapshot_files_are_removed() {
    for seed in 0..60 {
        let mut cluster = behind();
        let mut prng = Prng::new(seed);
        cluster.start(3);
        for round in 0..40 {
            cluster.now = cluster.now + crate::common::TICK;
            (0..60).for_each(|_| cluster.step(&mut prng, 3));
            if round % 13 == 12 {
                cluster.stop(3, None);
                cluster.start(3);
            }
        }
        cluster.ticks(60);
        cluster.check_equal(REGION);
        for node in &cluster.nodes {
            let left = storage::disk::Disk::list(&node.machine.disk, Path::new("snap"));
            let left = left.expect("a folder");
            let received: Vec<_> = left.iter().filter(|name| !name.starts_with("made")).collect();
            assert!(received.is_empty(), "seed {seed}: {received:?}");
        }
    }
}

/// A snapshot comes before its replica, and is of no use. Before its files are removed it comes
/// once more, for the replica that is there by then.
#[test]
fn files_that_are_wanted_after_all_stay() {
    let mut cluster = Cluster::with(2, 1, config());
    cluster.leader();
    cluster.put(REGION, b"k", b"v");
    cluster.cut.push(StoreId(2));
    cluster.change(REGION, &[learner(202, 2)]);
    cluster.cut.clear();
    let snapshot = (0..100).find_map(|_| tick_without_snapshots(&mut cluster));
    let snapshot = snapshot.expect("the learner gets one");
    cluster.stop(2, None);
    cluster.start(2);

    cluster.carry(snapshot.clone(), false);
    let now = cluster.now;
    cluster.node(2).turn_shard(now);
    let jobs = &cluster.node(2).jobs;
    assert!(matches!(jobs.back(), Some(Job::DiscardSnapshot(_))), "{jobs:?}");
    // The leader speaks to the store: the replica comes to be.
    for _ in 0..10 {
        cluster.now = cluster.now + crate::common::TICK;
        let now = cluster.now;
        cluster.node(1).settle(now);
        let sent: Vec<_> = cluster.node(1).sent.drain(..).collect();
        sent.into_iter().for_each(|message| cluster.carry(message, false));
        cluster.node(2).turn_shard(now);
    }
    let now = cluster.now;
    let node = cluster.node(2);
    node.inbox.push(ShardInput::Message(snapshot));
    node.settle(now);
    assert_eq!(node.get(b"k").as_deref(), Some(&b"v"[..]), "it is installed");
    assert_eq!(node.folder.received(), Ok(Vec::new()), "and then its files go");
}

/// A snapshot arrives when the peer that it was made for is here no more.
#[test]
fn files_for_a_peer_of_before_go() {
    let mut cluster = behind();
    cluster.start(3);
    let snapshot = (0..100).find_map(|_| tick_without_snapshots(&mut cluster));
    let mut snapshot = snapshot.expect("the third store gets one");
    (snapshot.to.id, snapshot.message.to) = (PeerId(99), PeerId(99));
    let now = cluster.now;
    let node = cluster.node(3);
    node.inbox.push(ShardInput::Message(snapshot));
    node.turn_shard(now);
    assert!(matches!(node.jobs.back(), Some(Job::DiscardSnapshot(_))), "{:?}", node.jobs);
}

/// A tick in which all arrives but a snapshot, which is returned.
fn tick_without_snapshots(cluster: &mut Cluster) -> Option<RaftMessage> {
    cluster.now = cluster.now + crate::common::TICK;
    let now = cluster.now;
    cluster.nodes.iter_mut().for_each(|node| node.settle(now));
    let sent: Vec<_> = cluster.nodes.iter_mut().flat_map(|node| node.sent.drain(..)).collect();
    let is_snapshot = |message: &RaftMessage| matches!(message.message.body, Body::Snapshot { .. });
    let (mut snapshots, others): (Vec<_>, Vec<_>) = sent.into_iter().partition(is_snapshot);
    others.into_iter().for_each(|message| cluster.carry(message, false));
    exchange(cluster);
    snapshots.pop()
}

/// Other regions go on while one is being installed.
#[test]
fn an_install_blocks_no_other_region() {
    let left = RegionId(20);
    let mut cluster = Cluster::with(3, 3, config());
    cluster.leader();
    cluster.transfer(REGION, PeerId(101));
    cluster.ticks(5);
    cluster.split(REGION, b"j", 20);
    cluster.ticks(5);
    cluster.stop(3, None);
    cluster.ticks(30);
    for i in 0..4 * LIMIT {
        cluster.put(REGION, b"z", &[i as u8]);
        cluster.tick();
    }
    cluster.put(left, b"b", b"new");
    cluster.start(3);
    hang(&mut cluster);
    assert_eq!(step_of(&mut cluster), (1, true), "it hangs");
    assert_eq!(cluster.node(3).get(b"b").as_deref(), Some(&b"new"[..]), "the other one goes on");
    let slot = cluster.node(1).views.get(left).expect("here");
    assert_eq!(cluster.view(2, left).applied, slot.applied);
    cluster.ticks(60);
    cluster.check_equal(REGION);
    cluster.check_equal(left);
}

/// A replica that is removed while a snapshot is on its way into it is not torn out of that: it
/// goes, with all its data, once the snapshot is in.
#[test]
fn a_replica_removed_during_an_install_leaves_after_the_install() {
    let mut cluster = behind();
    cluster.start(3);
    hang(&mut cluster);
    assert_eq!(step_of(&mut cluster), (1, true), "it hangs");
    let slot = Slot::default();
    let header = header_of(&cluster.view(0, REGION));
    let changes = vec![remove(103)];
    let request = ChangePeersRequest { header, changes, reply: slot.reply() };
    cluster.nodes[0].inbox.push(ShardInput::ChangePeers(request));
    hang(&mut cluster);
    hang(&mut cluster);
    assert!(slot.is_ok(), "{:?}", slot.answer());
    assert_eq!(step_of(&mut cluster), (1, true), "it was told, and hangs on");
    cluster.ticks(100);
    let tombstone = proto::raft_serverpb::PeerState::Tombstone as i32;
    assert_eq!(step_of(&mut cluster).0, tombstone);
    assert_eq!(cluster.node(3).contents(REGION, &crate::common::everything()), []);
    assert_eq!(cluster.node(3).machine.open_log_reader().last_index(REGION), 0);
    let left = storage::disk::Disk::list(&cluster.node(3).machine.disk, Path::new("snap"));
    assert_eq!(left.expect("a folder"), [""; 0], "no files stay");
}

/// Store 3 does no job beside syncs for a while: an install does not get on.
fn hang(cluster: &mut Cluster) {
    for _ in 0..60 {
        cluster.now = cluster.now + crate::common::TICK;
        round(cluster, |node| {
            if matches!(node.jobs.front(), Some(store::Job::TrySyncEngine(_))) {
                node.run_job();
            }
        });
    }
}

/// Stores 1 and 2 do all that they can, store 3 takes three turns and then does `jobs`.
fn round(cluster: &mut Cluster, jobs: impl Fn(&mut crate::common::Node)) {
    let now = cluster.now;
    let last = cluster.nodes.len() - 1;
    for _ in 0..3 {
        cluster.nodes[..last].iter_mut().for_each(|node| node.settle(now));
        let node = &mut cluster.nodes[last];
        node.turn_shard(now);
        node.turn_log();
        node.turn_applier();
        jobs(node);
        exchange(cluster);
    }
}

/// Delivers all sent messages and credits.
fn exchange(cluster: &mut Cluster) {
    let sent: Vec<_> = cluster.nodes.iter_mut().flat_map(|node| node.sent.drain(..)).collect();
    sent.into_iter().for_each(|message| cluster.carry(message, false));
    let nodes = &mut cluster.nodes;
    let credits: Vec<_> = nodes.iter_mut().flat_map(|node| node.credits.drain(..)).collect();
    credits.into_iter().for_each(|credit| cluster.carry_credit(credit, false));
}

/// The applier tells steps only once the engine is synced behind them.
#[test]
fn steps_of_a_life_are_durable_when_told() {
    let mut cluster = Cluster::with(2, 1, config());
    cluster.leader();
    cluster.cut.push(StoreId(2));
    cluster.change(REGION, &[learner(202, 2)]);
    cluster.cut.clear();
    let seen = std::cell::RefCell::new(Vec::new());
    for _ in 0..40 {
        cluster.now = cluster.now + crate::common::TICK;
        round(&mut cluster, |node| {
            for input in &node.inbox {
                let ShardInput::Applied(applied) = input else { continue };
                for step in applied.iter().filter_map(|applied| applied.milestone) {
                    let (last, synced) = node.machine.engine.progress();
                    assert_eq!(last, synced, "{step:?}");
                    seen.borrow_mut().push(step);
                }
            }
            node.run_job();
        });
    }
    assert_eq!(seen.into_inner(), [Milestone::Applying, Milestone::Installed]);
}

/// A leader whose disk is nearly full keeps what is left for its log.
#[test]
fn a_snapshot_is_made_once_there_is_room() {
    let mut cluster = behind();
    cluster.put(REGION, b"large", &vec![7; 1 << 20]);
    cluster.ticks(5);
    let disk = cluster.node(1).machine.disk.clone();
    disk.set_capacity(Some(disk.used() + (1 << 19)));
    cluster.start(3);
    cluster.ticks(100);
    assert_eq!(cluster.snapshots, []);
    disk.set_capacity(None);
    cluster.ticks(60);
    assert_eq!(cluster.snapshots, [(REGION, PeerId(103))]);
    cluster.check_equal(REGION);
}

/// Each that is being made keeps the engine from forgetting: the others wait, and hold nothing.
#[test]
fn only_so_many_are_made_at_once() {
    let machine = Machine::new(1);
    machine.found(&region_on(&[1]));
    let mut node = machine.start(ShardConfig::default());
    node.settle(Instant::ZERO);
    let cancel = CancelOnDrop::default();
    let wanted = |to| {
        let region_id = REGION;
        let to = PeerId(to);
        let cancel = cancel.token();
        ApplyInput::Snapshot { region_id, to, at_least: 0, cancel }
    };
    node.apply_inbox.extend((201..=205).map(wanted));
    node.turn_applier();
    let mut made = Vec::new();
    while let Some(job) = node.jobs.pop_front() {
        let Job::BuildSnapshot(build) = job else { panic!("{job:?}") };
        assert!(node.jobs.len() < BUILDS_MAX);
        made.push(build.to.0);
        node.apply_inbox.push(ApplyInput::SnapshotBuilt);
        node.turn_applier();
    }
    assert_eq!(made, [201, 202, 203, 204, 205]);
}

/// A member that leaves while its snapshot waits to be made: nothing is copied for it.
#[test]
fn a_cancelled_snapshot_is_not_built() {
    let mut cluster = behind();
    cluster.start(3);
    let is_build = |job: &Job| matches!(job, Job::BuildSnapshot(_));
    let has_build = |cluster: &Cluster| cluster.nodes[0].jobs.iter().any(is_build);
    let mut removal = None;
    for _ in 0..60 {
        cluster.now = cluster.now + crate::common::TICK;
        lead_slowly(&mut cluster);
        if removal.is_none() && has_build(&cluster) {
            let slot = Slot::default();
            let header = header_of(&cluster.view(0, REGION));
            let changes = vec![remove(103)];
            let request = ChangePeersRequest { header, changes, reply: slot.reply() };
            cluster.nodes[0].inbox.push(ShardInput::ChangePeers(request));
            removal = Some(slot);
        }
    }
    assert!(removal.is_some_and(|slot| slot.is_ok()), "it was to be made, and the member left");
    let leader = cluster.node(1);
    let at = leader.jobs.iter().position(is_build).expect("it waits still");
    let job = leader.jobs.remove(at).expect("it was just there");
    let built = job.run(&leader.machine.engine, &leader.folder).expect("nothing fails");
    let Some(ShardInput::SnapshotBuilt { result, .. }) = &built else { panic!("it says so") };
    assert!(matches!(result, Err(SnapshotError::Unwanted(_))), "{result:?}");
    leader.inbox.extend(built);
    cluster.ticks(10);
    assert_eq!(cluster.snapshots, []);
}

/// Store 1 makes no snapshots; all others do what they can.
fn lead_slowly(cluster: &mut Cluster) {
    for _ in 0..6 {
        let now = cluster.now;
        let (leader, others) = cluster.nodes.split_first_mut().expect("it has nodes");
        others.iter_mut().for_each(|node| node.settle(now));
        leader.turn_shard(now);
        leader.turn_log();
        leader.turn_applier();
        if !matches!(leader.jobs.front(), Some(Job::BuildSnapshot(_))) {
            leader.run_job();
        }
        exchange(cluster);
    }
}
