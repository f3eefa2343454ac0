//! The explanations for regions and stores that are not in the desired state.

use std::time::Duration;

use base::{RegionId, StoreId};
use pontoon_placement::{Checker, LabelRange, LabelRule, RegionLabel, RuleRole};

use crate::model::{MIB, Model};
use crate::scenarios::rule;

const FIRST: RegionId = RegionId(1_000);

/// A store that has nothing yet beside three that have all.
fn grown() -> Model {
    let mut model = Model::new(1, 3);
    model.spread(300, 3, 96 * MIB);
    model.settle(600);
    model.set(&[("region-schedule-limit", "0")]);
    model.join(4, 1 << 40, &[]);
    model.pass(30);
    model
}

#[track_caller]
fn of_store(model: &Model, id: u64, wanted: &str) {
    let why = model.host.placement.why_store(StoreId(id), model.host.now).unwrap();
    assert!(why.reasons.iter().any(|why| why.contains(wanted)), "{wanted}: {why:?}");
}

#[track_caller]
fn of_region(model: &Model, wanted: &str) {
    let why = model.host.placement.why_region(FIRST, model.host.now).unwrap();
    assert!(why.reasons.iter().any(|why| why.contains(wanted)), "{wanted}: {why:?}");
}

#[test]
fn a_store_without_its_share_has_a_reason() {
    let mut model = grown();
    of_store(&model, 4, "less data than others: region-schedule-limit is 0");
    of_store(&model, 4, "fewer leaders than others: beside store");
    of_store(&model, 4, "have no replica there that could lead");
    let labels = vec![RegionLabel {
        key: "schedule".to_owned(),
        value: "deny".to_owned(),
        ..Default::default()
    }];
    let ranges = vec![LabelRange::default()];
    let pinned = LabelRule { id: "all".to_owned(), labels, ranges, ..Default::default() };
    model.host.write(|p| p.change_label_rules(&[pinned], &[], 0)).unwrap();
    model.set(&[("region-schedule-limit", "2048")]);
    model.pass(10);
    of_store(&model, 1, "more data than others: beside store 4");
    of_store(&model, 1, "are kept where they are by the label schedule=deny");
    model.host.write(|p| p.change_label_rules(&[], &["all".to_owned()], 0)).unwrap();
    model.pass(10);
    of_store(&model, 4, "as limits allow");
    model.host.write(|p| p.remove_scheduler("balance-region-scheduler")).unwrap();
    of_store(&model, 4, "balance-region-scheduler was removed");
}

#[test]
fn a_store_limit_of_zero_is_refused_and_a_saved_zero_is_named() {
    let mut model = grown();
    for name in ["add-peer", "remove-peer"] {
        let one = model.host.write(|p| p.change_store(StoreId(4), &[(name, 0.0)]));
        let all = model.host.write(|p| p.change_all_stores(&[(name, 0.0)]));
        for error in [one.unwrap_err(), all.unwrap_err()] {
            assert!(error.to_string().contains(&format!("{name} cannot be 0")), "{error}");
        }
    }
    model.host.write(|p| p.change_store(StoreId(4), &[("add-peer", 77.0)])).unwrap();
    model.host.replace_value("77", "0");
    model.restart();
    model.set(&[("region-schedule-limit", "2048")]);
    model.pass(30);
    assert_eq!(model.steps.peers, 0);
    of_store(&model, 4, "less data than others: the add-peer limit of store 4 is 0");
}

#[test]
fn a_region_that_breaks_a_rule_has_a_reason() {
    let mut model = grown();
    let now = model.host.now;
    let day = Duration::from_secs(24 * 3_600);
    model.host.placement.pause_checker(Checker::Replica, day, now);
    model.set(&[("max-replicas", "2")]);
    of_region(&model, "it has 3 replicas and needs 2");
    model.set(&[("max-replicas", "3")]);
    // Two leaders at once there cannot be, so the others follow.
    let labels = [("host", "x")];
    model.join(4, 1 << 40, &labels);
    let leader = rule("leader", RuleRole::Leader, 1, "host", &["x"]);
    model.rules(&[leader, rule("others", RuleRole::Follower, 2, "", &[])]);
    of_region(&model, "it lacks a replica: ");
}

#[test]
fn no_store_is_promised_a_replica_that_only_another_rule_would_allow_there() {
    let mut model = Model::new(1, 3);
    for (id, disk) in [(1, "fast"), (2, "fast"), (3, "slow"), (4, "fast")] {
        model.join(id, 1 << 40, &[("disk", disk)]);
    }
    model.spread(1, 3, 96 * MIB);
    let fast = rule("fast", RuleRole::Voter, 2, "disk", &["fast"]);
    model.rules(&[fast, rule("slow", RuleRole::Voter, 1, "disk", &["slow"])]);
    model.set(&[("max-store-down-time", "1m")]);
    model.silence(3);
    model.pass(120);
    of_region(&model, "it lacks a replica: voter where disk is slow");
    let why = model.host.placement.why_region(FIRST, model.host.now).unwrap();
    assert!(why.reasons.iter().all(|why| !why.contains("take one")), "{why:?}");
    of_region(&model, "has labels that do not fit");

    model.set(&[("halt-scheduling", "true")]);
    model.join(5, 1 << 40, &[("disk", "slow")]);
    model.pass(30);
    of_region(&model, "store 5 can take one");
    of_region(&model, "store 4 has labels that do not fit");
}
