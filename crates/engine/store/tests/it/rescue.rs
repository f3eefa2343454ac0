//! Stores are lost for ever, and with them the majority: the region goes on with what is left.

use pontoon_store as store;

use crate::common::{Cluster, REGION, Slot, learner};
use base::{Peer, PeerId, PeerRole, Prng, Region, RegionId, StoreId};
use store::{RegionError, ReplicaStart, RescueRequest, ShardConfig, ShardInput};

fn rescue(cluster: &mut Cluster, on: u64, region: RegionId, lost: &[u64]) -> Slot {
    let slot = Slot::default();
    let lost = lost.iter().copied().map(StoreId).collect();
    let request = RescueRequest { region_id: region, lost, reply: slot.reply() };
    cluster.node(on).inbox.push(ShardInput::Rescue(request));
    cluster.deliver();
    slot
}

fn voters(cluster: &mut Cluster, on: u64) -> Vec<u64> {
    let view = cluster.node(on).views.get(REGION).expect("it is here");
    let voters = view.region.peers.iter().filter(|peer| peer.role == PeerRole::Voter);
    voters.map(|peer| peer.store_id.0).collect()
}

#[test]
fn the_data_of_the_last_of_three_serve_again() {
    let mut cluster = Cluster::with_rows(3, 10);
    cluster.ticks(10);
    let refused = rescue(&mut cluster, 3, REGION, &[1, 2]);
    assert!(matches!(refused.error(), RegionError::ServerIsBusy { .. }), "{:?}", refused.error());
    [1, 2].into_iter().for_each(|store| cluster.stop(store, None));
    cluster.ticks(60);
    let refused = rescue(&mut cluster, 3, REGION, &[1]);
    assert!(matches!(refused.error(), RegionError::ServerIsBusy { .. }), "2 and 3 are a majority");

    assert!(rescue(&mut cluster, 3, REGION, &[1, 2]).is_ok());
    assert_eq!(cluster.leader(), 2);
    cluster.ticks(10);
    assert_eq!(voters(&mut cluster, 3), [3]);
    cluster.put(REGION, b"z", b"later");
    assert_eq!(cluster.node(3).get(b"a").as_deref(), Some(&b"v"[..]));
    let refused = rescue(&mut cluster, 3, REGION, &[1, 2]);
    assert!(matches!(refused.error(), RegionError::ServerIsBusy { .. }), "it has a majority");

    // All of it is in the log: after a loss of power it is as before.
    cluster.stop(3, Some(&mut base::Prng::new(1)));
    cluster.start(3);
    assert_eq!(cluster.leader(), 2);
    assert_eq!(cluster.node(3).get(b"z").as_deref(), Some(&b"later"[..]));
    // One that comes back after all has no vote, and follows.
    cluster.start(1);
    cluster.ticks(80);
    assert_eq!(cluster.node(1).get(b"z").as_deref(), Some(&b"later"[..]));
    assert_eq!(voters(&mut cluster, 1), [3]);
}

/// Three of five are lost. The one of the others with the newer log leads.
#[test]
fn the_newest_log_wins() {
    let mut cluster = Cluster::new(5);
    cluster.leader();
    cluster.put(REGION, b"a", b"old");
    cluster.ticks(5);
    cluster.cut.push(StoreId(4));
    cluster.put(REGION, b"a", b"new");
    cluster.ticks(5);
    [1, 2, 3].into_iter().for_each(|store| cluster.stop(store, None));
    cluster.cut.clear();
    cluster.ticks(60);
    for store in [4, 5] {
        assert!(rescue(&mut cluster, store, REGION, &[1, 2, 3]).is_ok());
    }
    assert_eq!(cluster.leader(), 4, "store 5 has what store 4 lacks");
    cluster.ticks(20);
    assert_eq!(cluster.node(4).get(b"a").as_deref(), Some(&b"new"[..]));
    assert_eq!(voters(&mut cluster, 4), [4, 5]);
}

/// A store whose replica was still a learner when the only voter was lost.
#[test]
fn a_learner_without_voters_leads_and_becomes_the_voter() {
    let mut cluster = Cluster::with(2, 1, ShardConfig::default());
    cluster.leader();
    cluster.put(REGION, b"a", b"v");
    cluster.change(REGION, &[learner(20, 2)]);
    cluster.ticks(20);
    let refused = rescue(&mut cluster, 2, REGION, &[1]);
    assert!(matches!(refused.error(), RegionError::ServerIsBusy { .. }), "the leader lives");
    cluster.stop(1, None);
    cluster.ticks(60);
    assert_eq!(cluster.node(2).view().leader, None, "a silent leader is forgotten");

    assert!(rescue(&mut cluster, 2, REGION, &[1]).is_ok());
    assert_eq!(cluster.leader(), 1);
    cluster.ticks(10);
    assert_eq!(voters(&mut cluster, 2), [2]);
    cluster.put(REGION, b"z", b"later");
    assert_eq!(cluster.node(2).get(b"a").as_deref(), Some(&b"v"[..]));
}

/// A replica never gives up what it has applied. Under a leader with a shorter log it would differ
/// from the other replicas for ever.
#[test]
fn a_learner_ahead_of_the_last_voter_leads() {
    let mut cluster = Cluster::with(4, 3, ShardConfig::default());
    cluster.leader();
    cluster.change(REGION, &[learner(40, 4)]);
    cluster.put(REGION, b"a", b"old");
    cluster.ticks(20);
    cluster.cut.push(StoreId(3));
    cluster.put(REGION, b"a", b"new");
    cluster.ticks(5);
    [1, 2].into_iter().for_each(|store| cluster.stop(store, None));
    cluster.cut.clear();
    cluster.ticks(60);
    for store in [3, 4] {
        assert!(rescue(&mut cluster, store, REGION, &[1, 2]).is_ok());
    }
    assert_eq!(cluster.leader(), 3, "store 4 has what store 3 lacks");
    cluster.ticks(20);
    assert_eq!(cluster.node(3).get(b"a").as_deref(), Some(&b"new"[..]));
    assert_eq!(voters(&mut cluster, 3), [3, 4]);
}

/// Two of the three survivors are a majority, but the third has the newest log.
#[test]
fn no_survivor_leads_without_the_votes_of_all_survivors() {
    let mut cluster = Cluster::new(7);
    cluster.leader();
    cluster.put(REGION, b"a", b"old");
    cluster.ticks(5);
    cluster.cut.extend([StoreId(5), StoreId(6)]);
    cluster.put(REGION, b"a", b"new");
    cluster.ticks(5);
    [1, 2, 3, 4].into_iter().for_each(|store| cluster.stop(store, None));
    cluster.cut = vec![StoreId(7)];
    cluster.ticks(60);
    for store in [5, 6, 7] {
        assert!(rescue(&mut cluster, store, REGION, &[1, 2, 3, 4]).is_ok());
    }
    cluster.ticks(60);
    assert_eq!(cluster.node(5).view().leader, None);
    cluster.cut.clear();
    assert_eq!(cluster.leader(), 6);
    cluster.ticks(20);
    assert_eq!(cluster.node(5).get(b"a").as_deref(), Some(&b"new"[..]));
}

/// The learner was added, but the stores were lost before its replica was made.
#[test]
fn a_learner_without_a_replica_does_not_hold_up_the_last_voter() {
    let mut cluster = Cluster::with(4, 3, ShardConfig::default());
    cluster.leader();
    cluster.put(REGION, b"a", b"v");
    cluster.cut.push(StoreId(4));
    cluster.change(REGION, &[learner(40, 4)]);
    cluster.ticks(5);
    [1, 2].into_iter().for_each(|store| cluster.stop(store, None));
    cluster.cut.clear();
    cluster.ticks(60);
    assert!(rescue(&mut cluster, 3, REGION, &[1, 2]).is_ok());
    assert_eq!(cluster.leader(), 2);
    cluster.ticks(40);
    assert_eq!(voters(&mut cluster, 3), [3]);
    assert_eq!(cluster.node(4).get(b"a").as_deref(), Some(&b"v"[..]));
}

#[test]
fn an_empty_region_is_made_once_an_outdated_replica_has_left_its_keys() {
    let mut cluster = Cluster::with_rows(3, 10);
    cluster.ticks(10);
    [1, 2].into_iter().for_each(|store| cluster.stop(store, None));
    cluster.ticks(60);
    let empty = Region::first(RegionId(90), Peer::voter(PeerId(91), StoreId(3)));
    let order = |cluster: &mut Cluster| {
        let start = ReplicaStart::unwritten(empty.clone());
        cluster.node(3).inbox.extend([start.clone(), start].map(ShardInput::Create));
        cluster.ticks(5);
    };
    order(&mut cluster);
    assert!(cluster.node(3).views.get(empty.id).is_none(), "the keys are taken");
    assert!(cluster.node(3).get(b"a").is_some());

    let removal = cluster.node(3).views.get(REGION).expect("it is here").removal();
    cluster.node(3).inbox.push(ShardInput::Message(removal));
    cluster.ticks(5);
    order(&mut cluster);
    assert_eq!(cluster.node(3).get(b"a"), None);
    cluster.put(empty.id, b"b", b"new");
    order(&mut cluster);
    cluster.stop(3, Some(&mut Prng::new(1)));
    cluster.start(3);
    cluster.ticks(5);
    assert_eq!(cluster.node(3).get(b"b").as_deref(), Some(&b"new"[..]));
}
