//! Stores are lost for ever, and with them the majority of regions.

use std::time::Duration;

use base::StoreId;
use bytes::Bytes;
use pontoon_placement::{Stranded, UnsafeRecoveryState};
use proto::{metapb, pdpb, raft_serverpb};

use crate::host::{Host, header, peer, region, store};

const LOST: [StoreId; 2] = [StoreId(1), StoreId(2)];
const PATIENCE: Duration = Duration::from_secs(600);

/// Stores 1 to 4; nothing is heard of the first two any more.
fn bereft() -> Host {
    let mut host = Host::bootstrapped();
    (2..=4).for_each(|id| host.put_store(store(id)).unwrap());
    host.pass(Duration::from_secs(60));
    host
}

fn on(id: u64, keys: (&str, &str), version: u64, stores: &[u64]) -> metapb::Region {
    let peers = stores.iter().map(|store| peer(10 * id + store, *store)).collect();
    metapb::Region { peers, ..region(id, keys.0, keys.1, version) }
}

/// A store's heartbeat, with its copies if it was asked for them. Returns the regions to rescue.
fn beat(host: &mut Host, id: u64, step: u64, copies: &[metapb::Region]) -> Vec<u64> {
    let plan = answer(host, id, step, copies, 0).and_then(|plan| plan.force_leader);
    plan.map(|plan| plan.enter_force_leaders).unwrap_or_default()
}

/// The same of a store that says that it has `region_count` copies. Returns the whole plan.
fn answer(
    host: &mut Host,
    id: u64,
    step: u64,
    copies: &[metapb::Region],
    region_count: u32,
) -> Option<pdpb::RecoveryPlan> {
    let report = |region: &metapb::Region| pdpb::PeerReport {
        region_state: Some(raft_serverpb::RegionLocalState {
            region: Some(region.clone()),
            ..Default::default()
        }),
        ..Default::default()
    };
    let peer_reports = copies.iter().map(report).collect();
    let request = pdpb::StoreHeartbeatRequest {
        header: header(),
        stats: Some(pdpb::StoreStats { store_id: id, region_count, ..Default::default() }),
        store_report: (step > 0).then_some(pdpb::StoreReport { peer_reports, step }),
        ..Default::default()
    };
    host.placement.store_heartbeat(&request, host.now, host.wall_ms).unwrap().recovery_plan
}

fn state(host: &Host) -> UnsafeRecoveryState {
    host.placement.unsafe_recovery(host.now).unwrap()
}

#[test]
fn only_regions_without_a_majority_are_rescued_and_once_confirmed() {
    for is_confirmed in [false, true] {
        let mut host = bereft();
        let stranded = on(5, ("", "m"), 2, &[1, 2, 3]);
        let led = on(6, ("m", "t"), 2, &[1, 3, 4]);
        host.heartbeat(metapb::Region { peers: vec![peer(63, 3), peer(64, 4)], ..led.clone() })
            .unwrap();
        [3, 4].into_iter().for_each(|id| assert!(beat(&mut host, id, 0, &[]).is_empty()));
        let now = host.now;
        host.placement.begin_unsafe_recovery(&LOST, is_confirmed, PATIENCE, now).unwrap();
        assert_eq!(state(&host).awaited, [StoreId(3), StoreId(4)]);
        // An old copy of a region that has moved on does not count.
        let old = on(6, ("m", "t"), 1, &[1, 2, 4]);
        beat(&mut host, 4, 1, &[old]);
        let told = beat(&mut host, 3, 1, std::slice::from_ref(&stranded));
        assert_eq!(told, if is_confirmed { vec![5] } else { vec![] });
        let plan = [Stranded { region: stranded.clone(), left: vec![StoreId(3)], is_led: false }];
        assert_eq!(state(&host).regions, plan);
        let gone = [(Bytes::from_static(b"t"), Bytes::new())];
        assert_eq!(state(&host).gone, gone, "no store has these keys");

        let mut meta = metapb::Region { peers: vec![peer(53, 3)], ..stranded };
        meta.region_epoch.as_mut().unwrap().conf_ver += 2;
        host.heartbeat(meta).unwrap();
        assert!(state(&host).regions[0].is_led);
        assert!(!state(&host).is_done(), "some keys have no region yet");
        assert!(beat(&mut host, 3, 0, &[]).is_empty(), "never twice");
    }
}

#[test]
fn a_store_that_lives_is_not_lost() {
    let mut host = bereft();
    beat(&mut host, 2, 0, &[]);
    let now = host.now;
    let refused = host.placement.begin_unsafe_recovery(&LOST, true, PATIENCE, now).unwrap_err();
    assert_eq!(refused.to_string(), "store 2 is not lost: it was heard 0 s ago, less than 20 s");
    let refused =
        host.placement.begin_unsafe_recovery(&[StoreId(9)], true, PATIENCE, now).unwrap_err();
    assert_eq!(refused.to_string(), "invalid store ID 9, not found");
    assert!(host.placement.begin_unsafe_recovery(&[], true, PATIENCE, now).is_err());
    assert_eq!(host.placement.unsafe_recovery(now), None);
}

/// Begins a confirmed rescue, with ids for empty regions.
fn begin(host: &mut Host) {
    [3, 4].into_iter().for_each(|id| drop(beat(host, id, 0, &[])));
    let now = host.now;
    host.placement.begin_unsafe_recovery(&LOST, true, PATIENCE, now).unwrap();
    let last = host.alloc(100);
    host.placement.give_recovery_ids(last - 9..last + 1);
}

/// A round in which stores 3 and 4 report these replicas. Returns the orders for both stores.
fn round(host: &mut Host, replicas: [&[metapb::Region]; 2]) -> pdpb::RecoveryPlan {
    let step = answer(host, 3, 0, &[], 0).expect("the rescue goes on").step;
    answer(host, 3, step, replicas[0], 0);
    let mut all = answer(host, 4, step, replicas[1], 0).unwrap_or_default();
    let other = answer(host, 3, 0, &[], 0).unwrap_or_default();
    all.creates.extend(other.creates);
    all.tombstones.extend(other.tombstones);
    all
}

fn keys(region: &metapb::Region) -> (&[u8], &[u8]) {
    (&region.start_key, &region.end_key)
}

#[test]
fn a_hole_becomes_one_empty_region_and_then_the_rescue_is_done() {
    let mut host = bereft();
    let alive = [on(5, ("", "m"), 2, &[3, 4])];
    host.heartbeat(alive[0].clone()).unwrap();
    host.heartbeat(on(6, ("m", ""), 7, &[1, 2])).unwrap();
    begin(&mut host);
    assert_eq!(round(&mut host, [&alive, &alive]).creates, [], "one round is no proof");
    let empty = round(&mut host, [&alive, &alive]).creates;
    assert_eq!(empty.iter().map(keys).collect::<Vec<_>>(), [(&b"m"[..], &b""[..])]);
    assert_eq!(round(&mut host, [&alive, &alive]).creates, empty, "the same order again");
    assert!(!state(&host).is_done());

    host.heartbeat(empty[0].clone()).unwrap();
    assert_eq!(round(&mut host, [&empty, &alive]).creates, []);
    assert!(state(&host).is_done());
    assert_eq!(state(&host).gone, [(Bytes::from_static(b"m"), Bytes::new())]);
    assert_eq!(host.placement.replicas_on(StoreId(1)), 0, "the store can be buried");
}

#[test]
fn keys_that_a_store_may_still_hold_are_never_emptied() {
    let alive = [on(5, ("", "m"), 2, &[3, 4])];
    let rounds = |host: &mut Host, on_3: &[metapb::Region]| {
        (0..3).for_each(|_| assert_eq!(round(host, [on_3, &alive]).creates, []));
        assert!(!state(host).is_done());
        state(host).obstacles.into_iter().map(|(.., why)| why).collect::<String>()
    };
    // A region that elects its leader has not reported to this placement driver.
    let mut host = bereft();
    begin(&mut host);
    assert_eq!(rounds(&mut host, &[on(6, ("m", ""), 2, &[3, 4, 1])]), "");
    // A replica has yet to apply the split, of which a part may come to be there.
    assert!(rounds(&mut host, &[on(5, ("", ""), 1, &[3, 4])]).contains("store 3 has an older"));

    let mut host = bereft();
    host.put_store(store(5)).unwrap();
    host.restart();
    host.pass(Duration::from_secs(60));
    begin(&mut host);
    assert!(rounds(&mut host, &alive).contains("store 5 is silent"));
    // The silent store is no obstacle once the map shows where the keys were.
    host.heartbeat(on(6, ("m", ""), 2, &[1, 2])).unwrap();
    round(&mut host, [&alive, &alive]);
    assert_eq!(round(&mut host, [&alive, &alive]).creates.len(), 1);

    // A store of an earlier release tells of fewer replicas than it has.
    let mut host = bereft();
    begin(&mut host);
    for step in 1..4 {
        answer(&mut host, 3, step, &[], 5);
        assert_eq!(answer(&mut host, 4, step, &alive, 1).unwrap().creates, []);
    }
    assert!(state(&host).obstacles[0].2.contains("store 3 does not list all"));
}

/// A round in which store 3 reports a replica that has lost its data, and store 4 the `others`.
fn round_without_data(
    host: &mut Host,
    lost: &metapb::Region,
    others: &[metapb::Region],
) -> pdpb::RecoveryPlan {
    let step = answer(host, 3, 0, &[], 0).expect("the rescue goes on").step;
    answer(host, 4, step, others, 0);
    let state = raft_serverpb::RegionLocalState {
        state: raft_serverpb::PeerState::Unavailable.into(),
        region: Some(lost.clone()),
        ..Default::default()
    };
    let peer_reports = vec![pdpb::PeerReport { region_state: Some(state), ..Default::default() }];
    let request = pdpb::StoreHeartbeatRequest {
        header: header(),
        stats: Some(pdpb::StoreStats { store_id: 3, ..Default::default() }),
        store_report: Some(pdpb::StoreReport { peer_reports, step }),
        ..Default::default()
    };
    let answer = host.placement.store_heartbeat(&request, host.now, host.wall_ms).unwrap();
    answer.recovery_plan.unwrap()
}

#[test]
fn a_replica_that_has_lost_its_data_is_no_survivor() {
    let shared = on(5, ("", ""), 2, &[1, 2, 3, 4]);
    let mut host = bereft();
    begin(&mut host);
    let orders = round_without_data(&mut host, &shared, std::slice::from_ref(&shared));
    assert_eq!(state(&host).regions[0].left, [StoreId(4)]);
    assert_eq!(orders.tombstones, [0; 0], "the survivor refills it");

    let mut host = bereft();
    begin(&mut host);
    let orders = round_without_data(&mut host, &on(5, ("", ""), 2, &[1, 2, 3]), &[]);
    assert_eq!((state(&host).regions, orders.tombstones), (vec![], vec![5]));
    assert_eq!(state(&host).gone, [(Bytes::new(), Bytes::new())]);
    assert_eq!(orders.creates, [], "the replica goes first");
    round(&mut host, [&[], &[]]);
    assert_eq!(round(&mut host, [&[], &[]]).creates.len(), 1);

    let mut host = bereft();
    begin(&mut host);
    let orders = round_without_data(&mut host, &on(5, ("", ""), 2, &[1, 2, 3, 9]), &[]);
    assert_eq!(orders.tombstones, [0; 0], "silent store 9 may have the data");
}

#[test]
fn a_survivor_that_missed_a_split_is_believed_unless_a_part_lives() {
    let whole = on(5, ("", ""), 2, &[1, 2, 3]);
    let mut host = bereft();
    host.heartbeat(on(5, ("m", ""), 3, &[1, 2, 3])).unwrap();
    host.heartbeat(on(6, ("", "m"), 3, &[1, 2, 3])).unwrap();
    begin(&mut host);
    round(&mut host, [std::slice::from_ref(&whole), &[]]);
    let mut rescued = metapb::Region { peers: vec![peer(53, 3)], ..whole.clone() };
    rescued.region_epoch.as_mut().unwrap().conf_ver += 2;
    host.heartbeat(rescued.clone()).expect("the reports of the lost leaders are forgotten");
    round(&mut host, [&[rescued], &[]]);
    assert!(state(&host).is_done());

    let mut host = bereft();
    let part = [on(6, ("", "m"), 3, &[4])];
    begin(&mut host);
    assert_eq!(round(&mut host, [&[whole], &part]).tombstones, [5]);
    assert_eq!(state(&host).regions, [], "two regions would serve the same keys");
}
