//! Manual goals, and paused checkers.

use std::time::Duration;

use base::{RegionId, StoreId};
use pontoon_placement::{Checker, Operator, RecordStatus};
use proto::pdpb::{GetOperatorRequest, OperatorStatus, PeerStats};

use crate::host::{header, heartbeat};
use crate::replicas::{Fake, members};

/// Three stores, 1, 4 and 5, with a voter of each region on each.
fn three() -> Fake {
    let mut fake = Fake::new();
    fake.join(4);
    fake.join(5);
    fake.settle();
    fake
}

/// Sets a goal for region 2 and lets things happen. Returns how it ended, why, and what was done.
fn reach(fake: &mut Fake, goal: Operator) -> (RecordStatus, String, String) {
    let now = fake.host.now;
    fake.host.placement.add_operator(RegionId(2), goal, now).unwrap();
    for _ in 0..20 {
        fake.round();
        fake.groups.values_mut().for_each(|group| group.pending.clear());
    }
    let record = fake.host.placement.operator(RegionId(2)).unwrap();
    (record.status, record.detail, fake.settle())
}

fn refusal(fake: &mut Fake, goal: Operator) -> String {
    let now = fake.host.now;
    fake.host.placement.add_operator(RegionId(2), goal, now).unwrap_err().to_string()
}

fn done(trace: &str) -> (RecordStatus, String, String) {
    (RecordStatus::Success, String::new(), trace.to_owned())
}

#[test]
fn a_leader_goes_where_it_is_told() {
    let mut fake = three();
    let reached = reach(&mut fake, Operator::TransferLeader(StoreId(5)));
    assert_eq!(reached, done("2 transfer-leader: 1v 4v 5v -> 5v 1v 4v\n"));
    assert_eq!(
        reach(&mut fake, Operator::TransferLeader(StoreId(5))),
        done(""),
        "it leads already"
    );
    fake.join(6);
    fake.settle();
    let text = refusal(&mut fake, Operator::TransferLeader(StoreId(6)));
    assert!(text.contains("has no peer on store 6"), "{text}");
}

#[test]
fn a_peer_is_added_and_the_checker_removes_the_surplus() {
    let mut fake = three();
    fake.join(6);
    fake.settle();
    let now = fake.host.now;
    fake.host.placement.pause_checker(Checker::Replica, Duration::from_secs(60), now);
    let added = "2 add-learner: 1v 4v 5v -> 1v 4v 5v 6l\n\
                 2 promote-learner: 1v 4v 5v 6l -> 1v 4v 5v 6v\n";
    assert_eq!(reach(&mut fake, Operator::AddPeer(StoreId(6))), done(added));
    assert!(fake.host.placement.is_checker_paused(Checker::Replica, fake.host.now));
    fake.host.pass(Duration::from_secs(60));
    assert!(!fake.host.placement.is_checker_paused(Checker::Replica, fake.host.now));
    let trace = fake.settle();
    assert!(trace.starts_with("2 remove-peer: 1v 4v 5v 6v -> "), "{trace}");
}

#[test]
fn a_peer_is_removed_even_if_it_leads_or_is_one_of_two() {
    let mut fake = three();
    let now = fake.host.now;
    fake.host.placement.pause_checker(Checker::Rule, Duration::from_secs(1_000), now);
    let removed = "2 transfer-leader: 1v 4v 5v -> 4v 1v 5v\n\
                   2 remove-peer: 4v 1v 5v -> 4v 5v\n";
    assert_eq!(reach(&mut fake, Operator::RemovePeer(StoreId(1))), done(removed));
    let removed = "2 add-learner: 4v 5v -> 4v 5l\n2 remove-peer: 4v 5l -> 4v\n";
    assert_eq!(reach(&mut fake, Operator::RemovePeer(StoreId(5))), done(removed));
    let text = refusal(&mut fake, Operator::RemovePeer(StoreId(4)));
    assert!(text.contains("is its only voter"), "{text}");
}

#[test]
fn a_region_moves_to_other_stores() {
    let mut fake = three();
    (6..9).for_each(|id| fake.join(id));
    fake.settle();
    let stores = [6, 7, 8].map(StoreId).to_vec();
    let (status, detail, _) = reach(&mut fake, Operator::TransferRegion(stores));
    assert_eq!((status, &detail[..]), (RecordStatus::Success, ""));
    let mut places: Vec<_> = members(&fake.groups[&2]).split(' ').map(str::to_owned).collect();
    places.sort_unstable();
    assert_eq!(places, ["6v", "7v", "8v"]);
    let (status, _, _) = reach(&mut fake, Operator::TransferPeer(StoreId(6), StoreId(1)));
    assert_eq!(status, RecordStatus::Success);
    assert!(members(&fake.groups[&2]).contains("1v"), "{}", members(&fake.groups[&2]));
}

#[test]
fn regions_are_cut_and_joined_again() {
    let mut fake = three();
    assert_eq!(reach(&mut fake, Operator::Split(vec!["m".into()])), done(""));
    assert_eq!(fake.host.map(), [1_002, 2]);
    let text = refusal(&mut fake, Operator::Split(vec!["x".repeat(16_385).into()]));
    assert_eq!(text, "a border of 16385 bytes: the limit is 16384");
    let text = refusal(&mut fake, Operator::Split(vec!["a".into()]));
    assert!(text.contains("is not inside of the region"), "{text}");
    let text = refusal(&mut fake, Operator::Merge(RegionId(77)));
    assert!(text.contains("region 77 is not known"), "{text}");
    assert_eq!(reach(&mut fake, Operator::Merge(RegionId(1_002))), {
        (RecordStatus::Success, String::new(), String::new())
    });
    assert_eq!(fake.host.map().len(), 1);
}

/// Two merges at once that concern one region would undo each other again and again.
#[test]
fn a_region_is_in_one_merge_at_a_time() {
    let mut fake = three();
    for key in ["g", "m"] {
        assert_eq!(reach(&mut fake, Operator::Split(vec![key.into()])).0, RecordStatus::Success);
    }
    let [left, middle, right] = fake.host.map()[..] else { panic!("{:?}", fake.host.map()) };
    let now = fake.host.now;
    let mut set = |from: u64, goal| fake.host.placement.add_operator(RegionId(from), goal, now);
    set(left, Operator::Merge(RegionId(middle))).unwrap();
    for (from, goal, why) in [
        (right, Operator::Merge(RegionId(middle)), "is about to become a part of region"),
        (middle, Operator::Merge(RegionId(right)), "is about to become a part of region"),
        (middle, Operator::Split(vec!["h".into()]), "is about to become a part of region"),
        (middle, Operator::Merge(RegionId(left)), "is about to become a part of region"),
        (left, Operator::RemovePeer(StoreId(1)), "has an operator already: merge-region"),
    ] {
        let text = set(from, goal).unwrap_err().to_string();
        assert!(text.contains(why), "{text}");
    }
    for _ in 0..20 {
        fake.round();
    }
    assert_eq!(fake.host.map(), [middle, right]);
}

#[test]
fn a_merge_ends_when_a_replica_is_down() {
    let mut fake = three();
    assert_eq!(reach(&mut fake, Operator::Split(vec!["g".into()])).0, RecordStatus::Success);
    let [left, right] = fake.host.map()[..] else { panic!("{:?}", fake.host.map()) };
    let now = fake.host.now;
    fake.host
        .placement
        .add_operator(RegionId(left), Operator::Merge(RegionId(right)), now)
        .unwrap();
    let target = &fake.groups[&right];
    let peer = target.meta.peers.iter().find(|peer| **peer != target.leader).copied();
    let mut report = heartbeat(target.meta.clone());
    report.leader = Some(target.leader);
    report.down_peers = vec![PeerStats { peer, down_seconds: 60 }];
    fake.host.placement.region_heartbeat(&report).unwrap();
    fake.host.pass(Duration::from_secs(1));
    fake.look();
    let record = fake.host.placement.operator(RegionId(left)).unwrap();
    assert!(record.detail.contains(&format!("region {right} is down")), "{record:?}");
}

#[test]
fn goals_end() {
    let mut fake = three();
    let now = fake.host.now;
    let text = refusal(&mut fake, Operator::AddPeer(StoreId(77)));
    assert!(text.contains("store ID 77"), "{text}");
    fake.join(6);
    fake.host.placement.add_operator(RegionId(2), Operator::AddPeer(StoreId(6)), now).unwrap();
    let text = refusal(&mut fake, Operator::RemovePeer(StoreId(1)));
    assert!(text.contains("has an operator already: add-peer"), "{text}");
    // The learner never catches up.
    for _ in 0..650 {
        fake.round();
    }
    let record = fake.host.placement.operator(RegionId(2)).unwrap();
    assert_eq!(record.status, RecordStatus::Timeout, "{record:?}");
    assert!(record.detail.contains("catching up"), "{record:?}");
    assert!(!fake.host.placement.cancel_operator(RegionId(2)), "nothing stands");
    let now = fake.host.now;
    fake.host.placement.add_operator(RegionId(2), Operator::RemovePeer(StoreId(6)), now).unwrap();
    assert!(fake.host.placement.cancel_operator(RegionId(2)));
    assert_eq!(fake.host.placement.operator(RegionId(2)).unwrap().status, RecordStatus::Cancel);
}

/// GetOperator's answer about region 2.
fn operator(fake: &Fake) -> (String, OperatorStatus) {
    let request = GetOperatorRequest { header: header(), region_id: 2 };
    let operator = fake.host.placement.get_operator(&request).unwrap();
    (String::from_utf8(operator.desc.to_vec()).unwrap(), operator.status())
}

#[test]
fn clients_see_a_goal_stand_and_end() {
    let mut fake = three();
    fake.join(6);
    fake.settle();
    let now = fake.host.now;
    fake.host.placement.add_operator(RegionId(2), Operator::AddPeer(StoreId(6)), now).unwrap();
    // The learner is added, and its data are on their way: no order is out.
    for _ in 0..5 {
        assert_eq!(operator(&fake), ("add-peer".to_owned(), OperatorStatus::Running));
        fake.round();
    }
    assert!(fake.host.placement.orders().all(|order| order.region_id != RegionId(2)));
    fake.groups.values_mut().for_each(|group| group.pending.clear());
    let mut seen = Vec::new();
    for _ in 0..5 {
        fake.round();
        seen.push(operator(&fake));
    }
    // Then the checker takes a fourth copy back, and has no name for it when that is done.
    assert!(seen.contains(&("add-peer".to_owned(), OperatorStatus::Success)), "{seen:?}");
    let now = fake.host.now;
    fake.settle();
    fake.host.placement.add_operator(RegionId(2), Operator::AddPeer(StoreId(6)), now).unwrap();
    fake.host.placement.cancel_operator(RegionId(2));
    assert_eq!(operator(&fake), ("add-peer".to_owned(), OperatorStatus::Cancel));
}
