//! Damaged files, and the replicas that are repaired for them.

use crate::common::{Cluster, REGION, Slot, TICK, learner, remove};
use base::{KeyRange, PeerId, Prng, RegionId, StoreId};
use pontoon_store as store;
use storage::engine::{Cf, Engine, Removal};
use storage::keys;
use store::Condition::{self, Damaged, Lost, Sound};
use store::{ReadFrom, ReadRefusal, RegionError, RegionRequest, ShardInput};

const LEFT: RegionId = RegionId(7);

/// Damages a file with the keys `a` to `z`, of which `b` cannot be read, and tells the store.
fn damage(cluster: &mut Cluster, store: u64, removal: Removal) {
    let range = |start, end| KeyRange::new(keys::data_key(start), keys::data_key(end));
    let engine = cluster.node(store).machine.engine.clone();
    let path = engine.damage_file(Cf::Default, range(b"a", b"z"), range(b"b", b"c"), removal);
    engine.get(Cf::Default, &keys::data_key(b"b")).expect_err("the key is unreadable");
    let file = engine.examine(&path).expect("it can be examined").expect("it is damaged");
    cluster.node(store).inbox.push(ShardInput::Damage(vec![file]));
}

fn condition(cluster: &Cluster, store: u64, region: RegionId) -> Condition {
    cluster.view(store as usize - 1, region).condition
}

fn has_damage(cluster: &mut Cluster, store: u64) -> bool {
    !cluster.node(store).machine.engine.damaged_files().is_empty()
}

/// One thing happens somewhere, and now and then time passes.
fn step(cluster: &mut Cluster, prng: &mut Prng) {
    if prng.one_in(200) {
        cluster.now = cluster.now + TICK;
    }
    cluster.step(prng, 0);
}

/// Three of four stores with rows that were overwritten, so that a drop uncovers older values.
/// Returns the leader's store and those of the followers.
fn with_history() -> (Cluster, [u64; 3]) {
    let mut cluster = Cluster::with_rows(3, 6);
    (b'a'..b'g').for_each(|key| cluster.put(REGION, &[key], b"new"));
    let leader = cluster.leader() as u64 + 1;
    let mut stores = [1, 2, 3];
    stores.sort_by_key(|store| *store != leader);
    (cluster, stores)
}

/// Stops the follower, and cuts the log behind its last entry.
fn leave_behind(cluster: &mut Cluster, leader: u64, follower: u64) {
    cluster.stop(follower, None);
    cluster.ticks(30);
    cluster.put(REGION, b"x", b"v");
    let (header, reply) = (cluster.node(leader).header(), Slot::default().reply());
    cluster.node(leader).inbox.push(ShardInput::CompactLog(RegionRequest { header, reply }));
    cluster.ticks(100);
}

#[test]
fn a_damaged_leader_hands_over_at_once_and_is_repaired_as_the_same_peer() {
    for removal in [Removal::Drop, Removal::Overwrite] {
        let (mut cluster, [leader, ..]) = with_history();
        let before = cluster.check_equal(REGION);
        // The group sleeps by then.
        cluster.ticks(100);
        damage(&mut cluster, leader, removal);
        cluster.ticks(2);
        assert_ne!(cluster.leader() as u64 + 1, leader);
        cluster.ticks(20);
        assert_eq!(cluster.check_equal(REGION), before);
        assert_eq!((condition(&cluster, leader, REGION), cluster.snapshots.len()), (Sound, 1));
        assert!(!has_damage(&mut cluster, leader));
    }
}

#[test]
fn a_group_stays_awake_while_a_follower_is_damaged() {
    let (mut cluster, [leader, follower, _]) = with_history();
    cluster.ticks(100);
    let sleeps = |cluster: &mut Cluster| cluster.node(leader).shard.awake() == 0;
    assert!(sleeps(&mut cluster));
    damage(&mut cluster, follower, Removal::Impossible);
    for _ in 0..100 {
        cluster.tick();
        assert!(!sleeps(&mut cluster));
    }
}

#[test]
fn a_file_is_dropped_only_when_all_its_replicas_are_lost() {
    let (mut cluster, [_, follower, other]) = with_history();
    cluster.split(REGION, b"d", LEFT.0);
    let leader = cluster.leader_of(LEFT) as u64 + 1;
    let follower = if leader == follower { other } else { follower };
    cluster.deaf.push((LEFT, StoreId(follower)));
    damage(&mut cluster, follower, Removal::Drop);
    cluster.ticks(40);
    assert_eq!([LEFT, REGION].map(|id| condition(&cluster, follower, id)), [Damaged; 2]);
    assert!(has_damage(&mut cluster, follower));
    cluster.deaf.clear();
    cluster.ticks(60);
    assert!(!has_damage(&mut cluster, follower));
    [LEFT, REGION].into_iter().for_each(|id| drop(cluster.check_equal(id)));
}

#[test]
fn a_lost_replica_stays_lost_after_a_power_loss() {
    for seed in 0..8 {
        let (mut cluster, [_, follower, _]) = with_history();
        damage(&mut cluster, follower, Removal::Drop);
        let mut prng = Prng::new(seed);
        for _ in 0..100_000 {
            if !has_damage(&mut cluster, follower) {
                break;
            }
            step(&mut cluster, &mut prng);
        }
        assert!(!has_damage(&mut cluster, follower));
        cluster.stop(follower, Some(&mut prng));
        cluster.cut.push(StoreId(follower));
        cluster.start(follower);
        cluster.ticks(3);
        assert_eq!(condition(&cluster, follower, REGION), Lost);
        cluster.cut.clear();
        cluster.ticks(60);
        cluster.check_equal(REGION);
    }
}

#[test]
fn two_damaged_replicas_are_repaired_one_after_the_other() {
    let (mut cluster, [leader, follower, _]) = with_history();
    [leader, follower].into_iter().for_each(|store| damage(&mut cluster, store, Removal::Drop));
    let mut prng = Prng::new(1);
    let is_whole = |cluster: &Cluster| (1..=3).all(|it| condition(cluster, it, REGION) == Sound);
    cluster.tick();
    for _ in 0..200_000 {
        step(&mut cluster, &mut prng);
        assert!((1..=3).filter(|store| condition(&cluster, *store, REGION) == Lost).count() <= 1);
        if is_whole(&cluster) {
            break;
        }
    }
    assert!(is_whole(&cluster));
    cluster.check_equal(REGION);
}

#[test]
fn no_replica_is_lost_without_a_majority_beside_it() {
    let (mut cluster, [_, follower, other]) = with_history();
    cluster.stop(other, None);
    cluster.ticks(30);
    damage(&mut cluster, follower, Removal::Drop);
    cluster.ticks(60);
    cluster.put(REGION, b"x", b"the damaged replica still counts");
    assert_eq!(condition(&cluster, follower, REGION), Damaged);
    cluster.start(other);
    cluster.ticks(60);
    cluster.check_equal(REGION);
}

#[test]
fn a_damaged_replica_that_has_fallen_behind_the_log_is_repaired() {
    let (mut cluster, [leader, follower, other]) = with_history();
    leave_behind(&mut cluster, leader, follower);
    // The next leader has never matched the follower's log.
    let heir = cluster.node(other).view().peer.id;
    assert!(cluster.transfer(REGION, heir).is_ok());
    cluster.start(follower);
    damage(&mut cluster, follower, Removal::Drop);
    cluster.ticks(60);
    assert!(!has_damage(&mut cluster, follower));
    cluster.check_equal(REGION);
}

#[test]
fn a_damaged_replica_without_a_permit_takes_the_snapshot_that_a_majority_needs() {
    let (mut cluster, [leader, follower, other]) = with_history();
    leave_behind(&mut cluster, leader, follower);
    cluster.stop(other, None);
    // For an election timeout a stopped member still counts for a permit.
    cluster.ticks(30);
    cluster.start(follower);
    damage(&mut cluster, follower, Removal::Drop);
    cluster.ticks(60);
    cluster.put(REGION, b"y", b"v");
    assert_eq!((condition(&cluster, follower, REGION), cluster.snapshots.len()), (Damaged, 1));
}

#[test]
fn a_sole_copy_is_kept_and_leads_on() {
    let mut cluster = Cluster::with_rows(1, 6);
    damage(&mut cluster, 1, Removal::Drop);
    cluster.ticks(60);
    cluster.put(REGION, b"x", b"v");
    assert!(condition(&cluster, 1, REGION) == Damaged && has_damage(&mut cluster, 1));
}

#[test]
fn a_damaged_follower_sends_readers_away_gets_no_leadership_and_can_be_replaced() {
    let (mut cluster, [leader, follower, _]) = with_history();
    damage(&mut cluster, follower, Removal::Impossible);
    cluster.ticks(30);
    let (now, node) = (cluster.now, cluster.node(follower));
    let (peer, read) =
        (node.view().peer.id, node.views.permit(&node.header(), ReadFrom::Replica, now));
    assert!(matches!(read, Err(ReadRefusal::Region(RegionError::NotLeader { .. }))), "{read:?}");
    assert!(!cluster.transfer(REGION, peer).is_ok());
    assert_eq!(cluster.node(leader).led[&REGION].pending, [peer]);
    cluster.change(REGION, &[learner(104, 4)]);
    cluster.change(REGION, &[remove(peer.0)]);
    assert!(cluster.check_equal(REGION).peer(PeerId(104)).is_some());
}
