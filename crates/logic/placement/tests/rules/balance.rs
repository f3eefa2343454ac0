//! Leaders and data are spread, calmly. Whole situations are in `scenarios`.

use std::time::Duration;

use base::{RegionId, StoreId};
use pontoon_placement::{Operator, RuleRole};

use crate::model::{GIB, MIB, Model, assert_even};
use crate::scenarios::rule;

const SIZE: u64 = 96 * MIB;

/// Three stores with all regions, led as `leaders` says.
pub(crate) fn led(seed: u64, leaders: [u64; 3], size: u64) -> Model {
    let mut model = Model::new(seed, 3);
    let led = |(at, count): (usize, &u64)| {
        let mut stores = vec![1, 2, 3];
        stores.rotate_left(at);
        vec![stores; *count as usize]
    };
    model.fill(leaders.iter().enumerate().flat_map(led), size);
    model
}

#[test]
fn small_differences_of_leaders_stay() {
    for leaders in [[104, 98, 98], [1, 0, 0], [1, 1, 0], [12, 11, 11]] {
        let mut model = led(0, leaders, SIZE);
        model.settle(60);
        assert_eq!(model.steps.leaders, 0, "{leaders:?}");
        model.stay_calm();
    }
}

#[test]
fn few_regions_are_led_everywhere_too() {
    for (leaders, most) in [([3, 0, 0], 1), ([30, 0, 0], 11), ([2, 0, 0], 1), ([0, 9, 0], 4)] {
        let mut model = led(1, leaders, 0);
        model.settle(60);
        assert!(model.leaders().iter().all(|count| *count <= most), "{:?}", model.leaders());
        assert_eq!(model.steps.peers, 0);
        model.stay_calm();
    }
}

/// Nothing but small regions, as in every cluster that is tried out.
#[test]
fn a_new_store_takes_its_share_of_regions_that_are_almost_empty() {
    for (count, size) in [(30, 0), (30, 4_000), (400, 200_000)] {
        let mut model = Model::new(7, 3);
        model.spread(count, 3, size);
        model.join(4, 1_024 * GIB, &[]);
        let took = model.settle(120);
        assert!(took <= 60, "{count} regions took {took} s");
        assert_even(&model.copies(), count * 3 / 4, 5);
        assert_even(&model.leaders(), count / 4, 10);
        model.stay_calm();
    }
}

#[test]
fn leaders_moved_by_hand_stay_for_a_while() {
    let mut model = led(2, [10, 10, 10], SIZE);
    model.settle(60);
    let led_by_two = |model: &Model| -> Vec<u64> {
        let groups = model.groups.iter().filter(|(id, g)| g.leader.store_id == 2 && **id < 9_999);
        groups.map(|(id, _)| *id).collect()
    };
    let moved = led_by_two(&model);
    for id in &moved {
        let now = model.host.now;
        let goal = Operator::TransferLeader(StoreId(1));
        model.host.placement.add_operator(RegionId(*id), goal, now).unwrap();
    }
    model.pass(300);
    let led = |id: &u64| model.groups[id].leader.store_id;
    assert!(moved.iter().all(|id| led(id) == 1), "they were taken back at once");
    model.settle(1_000);
    assert_even(&model.leaders(), 10, 10);
}

/// A follower that cannot lead is not asked again and again.
#[test]
fn a_region_is_left_alone_for_a_while_after_a_failed_move() {
    let mut model = led(4, [8, 0, 0], SIZE);
    // Orders reach nobody.
    model.deaf = true;
    model.pass(120);
    let orders = model.orders;
    assert!(orders <= 8 * 6, "{orders} orders for 8 regions in two minutes");
    model.deaf = false;
    model.pass(300);
    assert!(model.leaders().iter().all(|count| *count <= 3), "{:?}", model.leaders());
}

#[test]
fn a_limit_of_nothing_stops_balance_alone() {
    let mut model = Model::new(1, 3);
    model.spread(60, 3, SIZE);
    model.set(&[("region-schedule-limit", "0"), ("leader-schedule-limit", "0")]);
    model.join(4, 1_024 * GIB, &[]);
    model.settle(600);
    assert_eq!((model.steps.peers, model.steps.leaders), (0, 0));
    model.silence(3);
    model.host.pass(Duration::from_secs(31 * 60));
    model.settle(600);
    assert_eq!((model.steps.peers, model.copies()[2]), (60, 0), "lost copies are replaced");
}

#[test]
fn a_copy_that_was_begun_on_a_lost_store_goes() {
    let mut model = Model::new(3, 3);
    model.set(&[("max-store-down-time", "1m")]);
    model.spread(100, 3, SIZE);
    model.settle(60);
    model.join(4, 1_024 * GIB, &[]);
    model.until(60, |model| model.copies()[3] > 0);
    // Moves in progress continue, and no new move begins.
    model.set(&[("region-schedule-limit", "0")]);
    model.pass(1);
    model.silence(4);
    model.until(180, |model| model.copies()[3] == 0);
    model.settle(600);
    assert_eq!(model.copies()[..3], [100; 3]);
}

/// The model checks each step against the rules. Store 1 leads all its regions, so each replica
/// that leaves store 1 would take its leader along.
#[test]
fn balancing_data_keeps_leaders_where_a_rule_wants_them() {
    let mut model = Model::new(1, 0);
    for (id, zone) in [(1, "a"), (2, "a"), (3, "b"), (4, "b")] {
        model.join(id, 1 << 40, &[("zone", zone)]);
    }
    model.rules(&[
        rule("leader", RuleRole::Leader, 1, "zone", &["a"]),
        rule("others", RuleRole::Voter, 2, "", &[]),
    ]);
    model.set(&[("leader-schedule-limit", "0")]);
    // Store 2 keeps its replicas, so that only store 4 can relieve store 1.
    let slow = [("remove-peer", 0.001)];
    model.host.write(|placement| placement.change_store(StoreId(2), &slow)).unwrap();
    model.fill((0..40).map(|_| vec![1, 2, 3]), SIZE);
    model.settle(600);
    assert!(model.copies()[3] >= 20, "{:?}", model.copies());
    assert_eq!(model.leaders(), [40, 0, 0, 0]);
}

#[test]
fn a_store_that_is_granted_leaders_gets_them_all_and_keeps_them() {
    const GRANT: &str = "grant-leader-scheduler";
    let mut model = led(1, [20, 20, 20], 64 << 20);
    model.host.write(|p| p.add_scheduler(GRANT, Some(base::StoreId(2)), 1)).unwrap();
    model.settle(120);
    assert_eq!(model.leaders(), [0, 60, 0]);
    model.stay_calm();
    model.host.write(|p| p.remove_scheduler(&format!("{GRANT}-2"))).unwrap();
    model.settle(120);
    assert!(model.leaders().iter().all(|leaders| *leaders >= 18), "{:?}", model.leaders());
}
