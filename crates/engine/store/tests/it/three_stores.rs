//! Three stores that share a region: replication, loss of the leader, answers that may be given and
//! ones that may not.

use pontoon_store as store;

use crate::common::{Cluster, REGION, Slot, TICK, header_of};
use base::{PeerId, Prng};
use storage::engine::Cf;
use store::{DiskSpace, RegionError, ShardInput, Writes};

fn put(cluster: &mut Cluster, at: usize, key: &[u8], value: &[u8]) -> Slot {
    let slot = cluster.nodes[at].put(key, value);
    cluster.deliver();
    slot
}

#[test]
fn acknowledged_writes_reach_every_store() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.leader();
    for i in 0..50u8 {
        assert!(put(&mut cluster, leader, &[i], b"v").is_ok());
    }
    (0..4).for_each(|_| cluster.tick());
    for node in &cluster.nodes {
        assert_eq!(node.get(&[49]).as_deref(), Some(&b"v"[..]), "store {}", node.machine.store_id);
    }
}

#[test]
fn a_follower_names_the_leader() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.leader();
    (0..4).for_each(|_| cluster.tick());
    let follower = (leader + 1) % 3;
    let slot = put(&mut cluster, follower, b"k", b"v");
    let expected = cluster.nodes[leader].view().peer;
    let RegionError::NotLeader { leader: Some(named), .. } = slot.error() else {
        panic!("{:?}", slot.error())
    };
    assert_eq!(named, expected);
}

#[test]
fn a_cut_off_leader_neither_acknowledges_nor_serves() {
    let mut cluster = Cluster::new(3);
    let old = cluster.leader();
    assert!(put(&mut cluster, old, b"k", b"old").is_ok());
    cluster.cut.push(cluster.nodes[old].machine.store_id);
    let lost = put(&mut cluster, old, b"k", b"lost");
    let new = cluster.leader();
    assert_ne!(new, old);
    assert!(put(&mut cluster, new, b"k", b"new").is_ok());
    assert!(!cluster.nodes[old].view().has_lease(cluster.now), "two leases at once");
    assert_eq!(lost.answer(), None, "its fate is open while the old leader is cut off");
    assert_eq!(cluster.nodes[old].get(b"k").as_deref(), Some(&b"old"[..]));

    cluster.cut.clear();
    (0..30).for_each(|_| cluster.tick());
    assert!(matches!(lost.error(), RegionError::StaleCommand(_)));
    assert_eq!(cluster.nodes[old].get(b"k").as_deref(), Some(&b"new"[..]));
}

#[test]
fn leases_of_two_leaders_never_overlap() {
    let mut cluster = Cluster::new(3);
    let mut prng = Prng::new(11);
    let mut changes = 0;
    let mut last = None;
    for step in 0..1_500 {
        if step % 40 == 0 {
            cluster.cut.clear();
            let victim = prng.below(3) as usize;
            cluster.cut.push(cluster.nodes[victim].machine.store_id);
        }
        cluster.tick();
        let leases = cluster.nodes.iter().filter(|node| node.view().has_lease(cluster.now));
        let leases: Vec<PeerId> = leases.map(|node| node.view().peer.id).collect();
        assert!(leases.len() <= 1, "at {:?}: {leases:?}", cluster.now);
        if let Some(&leader) = leases.first() {
            changes += u32::from(last.replace(leader) != Some(leader));
        }
    }
    assert!(changes > 5, "the leader changed {changes} times");
}

#[test]
fn a_store_that_lost_its_power_catches_up() {
    let mut cluster = Cluster::new(3);
    let mut prng = Prng::new(5);
    let leader = cluster.leader();
    let victim = (leader + 1) % 3;
    for round in 0..20u8 {
        assert!(put(&mut cluster, leader, &[round], b"v").is_ok());
        if round % 5 == 4 {
            let machine = cluster.nodes[victim].machine.clone();
            machine.power_loss(&mut prng);
            cluster.nodes[victim] = machine.start(Default::default());
        }
    }
    (0..60).for_each(|_| cluster.tick());
    for round in 0..20u8 {
        assert_eq!(cluster.nodes[victim].get(&[round]).as_deref(), Some(&b"v"[..]), "{round}");
    }
}

#[test]
fn a_restarted_voter_honours_the_lease_it_may_have_granted() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.leader();
    let other = (leader + 1) % 3;
    let restarted = (leader + 2) % 3;
    // The leader is cut off from `other`; `restarted` has just confirmed the lease and forgets it.
    cluster.tick();
    let machine = cluster.nodes[restarted].machine.clone();
    machine.kill();
    cluster.nodes[restarted] = machine.start(Default::default());
    cluster.cut.push(cluster.nodes[leader].machine.store_id);
    cluster.deliver();
    while cluster.nodes[leader].view().has_lease(cluster.now) {
        assert!(!cluster.nodes[other].view().is_leader(), "{:?}", cluster.now);
        assert!(!cluster.nodes[restarted].view().is_leader(), "{:?}", cluster.now);
        cluster.now = cluster.now + TICK;
        cluster.deliver();
    }
    assert_ne!(cluster.leader(), leader);
}

#[test]
fn a_request_for_another_peer_is_not_taken_for_ours() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.leader();
    let other = header_of(&cluster.nodes[(leader + 1) % 3].view());
    let error = cluster.nodes[leader].views.route(&other).expect_err("another store");
    assert!(matches!(error, RegionError::StoreNotMatch { .. }), "{error:?}");
}

/// A follower whose disk is full takes nothing more, so that it lives; the others go on, and when
/// it has room again it gets what it missed.
#[test]
fn a_follower_with_a_full_disk_waits_for_room() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.leader();
    let full = (leader + 1) % 3;
    cluster.put(REGION, b"before", b"v");
    cluster.ticks(3);
    cluster.nodes[full].inbox.push(ShardInput::DiskSpace(DiskSpace::None));
    for i in 0..20u8 {
        cluster.put(REGION, &[i], b"meanwhile");
    }
    cluster.ticks(30);
    assert_eq!(cluster.leader(), leader, "it goes on to follow");
    assert_eq!(cluster.nodes[full].get(b"before").as_deref(), Some(&b"v"[..]));
    let log = cluster.nodes[full].machine.open_log_reader().last_index(REGION);
    let whole = cluster.nodes[leader].machine.open_log_reader().last_index(REGION);
    assert!(log + 20 <= whole, "it holds {log} entries of {whole}");
    cluster.nodes[full].inbox.push(ShardInput::DiskSpace(DiskSpace::Enough));
    cluster.ticks(10);
    cluster.check_equal(REGION);
    assert_eq!(cluster.snapshots, []);
}

/// Stores of one size are full at the same time.
#[test]
fn a_group_lives_on_when_all_its_disks_are_short_of_room() {
    let mut cluster = Cluster::new(3);
    let heir = (cluster.leader() + 1) % 3;
    cluster.put(REGION, b"k", b"v");
    for node in &mut cluster.nodes {
        node.inbox.push(ShardInput::DiskSpace(DiskSpace::Short));
    }
    cluster.tick();
    let mut last = Writes::new();
    last.delete(Cf::Default, b"k");
    last.allow_on_full_disk();
    cluster.write(REGION, &last);
    cluster.transfer(REGION, cluster.nodes[heir].view().peer.id);
    assert_eq!(cluster.leader(), heir, "it serves");
    assert_eq!(cluster.nodes[heir].get(b"k"), None);
}

fn delete(cluster: &mut Cluster, at: usize, key: &[u8]) -> Slot {
    let mut writes = Writes::new();
    writes.delete(Cf::Default, key);
    let header = cluster.nodes[at].header();
    let slot = cluster.nodes[at].propose(header, writes);
    cluster.ticks(3);
    slot
}

/// The followers would run out of room behind puts that no deletion can pass.
#[test]
fn a_leader_with_room_takes_only_deletions_while_the_voters_with_room_are_no_majority() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.leader();
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    cluster.nodes[followers[0]].inbox.push(ShardInput::DiskSpace(DiskSpace::Short));
    cluster.ticks(2);
    cluster.put(REGION, b"k", b"a minority stops nothing");
    cluster.nodes[followers[1]].inbox.push(ShardInput::DiskSpace(DiskSpace::Short));
    // Longer than a single word of a store holds.
    cluster.ticks(150);
    let refused = put(&mut cluster, leader, b"k", b"v");
    cluster.ticks(3);
    let own = cluster.nodes[leader].views.store_id();
    assert!(matches!(refused.error(), RegionError::DiskFull(store) if store != own));
    assert!(delete(&mut cluster, leader, b"k").is_ok());
    cluster.ticks(3);
    assert!(cluster.nodes.iter().all(|node| node.get(b"k").is_none()));
    cluster.nodes[followers[0]].inbox.push(ShardInput::DiskSpace(DiskSpace::Enough));
    cluster.ticks(2);
    assert_eq!(cluster.nodes[leader].views.full_disk_of(REGION), None);
}

#[test]
fn a_disk_without_any_room_takes_only_a_few_deletions() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.leader();
    cluster.nodes[leader].inbox.push(ShardInput::DiskSpace(DiskSpace::None));
    let key = [b'k'; 400 << 10];
    let taken = [(); 3].map(|()| delete(&mut cluster, leader, &key).is_ok());
    assert_eq!(taken, [true, true, false]);
    cluster.nodes[leader].inbox.push(ShardInput::DiskSpace(DiskSpace::Short));
    assert!((0..5).all(|_| delete(&mut cluster, leader, &key).is_ok()));
}

#[test]
fn a_follower_without_any_room_takes_deletions_up_to_the_first_value() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.leader();
    let full = (leader + 1) % 3;
    [b"a", b"b"].iter().for_each(|key| cluster.put(REGION, *key, b"v"));
    cluster.ticks(3);
    cluster.nodes[full].inbox.push(ShardInput::DiskSpace(DiskSpace::None));
    assert!(delete(&mut cluster, leader, b"a").is_ok());
    cluster.put(REGION, b"c", b"v");
    assert!(delete(&mut cluster, leader, b"b").is_ok());
    cluster.ticks(10);
    let held = [b"a", b"b", b"c"].map(|key| cluster.nodes[full].get(key).is_some());
    assert_eq!(held, [false, true, false]);
}

#[test]
fn a_full_disk_shortens_the_log_but_leaves_what_a_silent_member_lacks() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.leader();
    let (full, silent) = ((leader + 1) % 3, (leader + 2) % 3);
    let log_bytes =
        |cluster: &Cluster| cluster.nodes[full].machine.open_log_reader().live_bytes_of(REGION);
    cluster.stop(silent as u64 + 1, None);
    (0..12u8).for_each(|key| cluster.put(REGION, &[key], &[0; 256 << 10]));
    cluster.nodes[full].inbox.push(ShardInput::DiskSpace(DiskSpace::Short));
    cluster.ticks(60);
    assert!(log_bytes(&cluster) > 3 << 20);
    cluster.start(silent as u64 + 1);
    cluster.ticks(120);
    assert!(log_bytes(&cluster) < 1 << 20, "{}", log_bytes(&cluster));
    assert_eq!(cluster.snapshots, []);
}
