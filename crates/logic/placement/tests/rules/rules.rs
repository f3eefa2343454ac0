//! Placement rules and labels: what is kept, what is refused, what applies where.

use std::time::Duration;

use base::{KeyRange, codec};
use bytes::Bytes;
use pontoon_placement::{
    LabelRange, LabelRule, PlacementRule, RegionLabel, RuleChange, RuleGroup, RuleRole,
};
use proto::metapb;

use crate::host::{Host, region, store};
use crate::scenarios::rule;

fn change(host: &mut Host, changes: &[RuleChange]) -> Result<(), String> {
    let changed = host.write(|placement| placement.change_rules(changes));
    changed.map_err(|error| error.to_string())
}

fn put(rule: PlacementRule) -> [RuleChange; 1] {
    [RuleChange::Put(rule)]
}

fn names(host: &Host) -> Vec<String> {
    let name = |rule: &PlacementRule| format!("{}/{} {}", rule.group, rule.id, rule.count);
    host.placement.rulebook().rules(|_| true).into_iter().map(name).collect()
}

#[test]
fn the_default_rule_is_made_of_settings_and_makes_them() {
    let mut host = Host::bootstrapped();
    assert_eq!(names(&host), ["pd/default 3"]);
    let settings = [("max-replicas", "5"), ("location-labels", "zone,host")];
    host.write(|placement| placement.change_settings(&settings)).unwrap();
    let default = host.placement.rulebook().rules(|_| true)[0].clone();
    assert_eq!(
        (default.count, &default.location_labels[..]),
        (5, &["zone", "host"].map(str::to_owned)[..])
    );
    let three = PlacementRule { count: 3, ..default.clone() };
    change(&mut host, &put(three)).unwrap();
    assert_eq!(names(&host), ["pd/default 3"]);
    assert!(host.placement.all_settings().unwrap().iter().any(|(_, name, value)| {
        *name == "max-replicas" && *value == pontoon_placement::SettingValue::Number(3)
    }));

    // A default rule that settings cannot express is stored, and settings then cannot change it.
    let only = PlacementRule { group: "pd".into(), ..rule("default", RuleRole::Voter, 2, "", &[]) };
    let first = PlacementRule { end: "m".into(), ..only.clone() };
    let error = change(&mut host, &put(first)).unwrap_err();
    assert!(error.contains("for the keys from \"m\" on"), "{error}");
    let other = rule("all", RuleRole::Voter, 1, "", &[]);
    change(&mut host, &put(other)).unwrap();
    change(&mut host, &[RuleChange::Remove("pd".into(), "default".into())]).unwrap();
    assert_eq!(names(&host), ["test/all 1"]);
    let refused = host.write(|placement| placement.change_settings(&settings)).unwrap_err();
    assert!(refused.to_string().contains("pd/default was replaced"), "{refused}");
    host.restart();
    assert_eq!(names(&host), ["test/all 1"]);
    change(&mut host, &put(default)).unwrap();
    assert_eq!(names(&host), ["pd/default 5", "test/all 1"]);
}

#[test]
fn rules_that_make_no_sense_are_refused_as_a_whole() {
    let mut host = Host::bootstrapped();
    let good = || rule("good", RuleRole::Learner, 1, "", &[]);
    let cases = [
        (PlacementRule { id: String::new(), ..good() }, "needs a group and an id"),
        (PlacementRule { count: 0, ..good() }, "it asks for 0 replicas"),
        (PlacementRule { start: "b".into(), end: "a".into(), ..good() }, "no key can be in"),
        (PlacementRule { isolation_level: "zone".into(), ..good() }, "isolation_level"),
        (rule("x", RuleRole::Learner, 1, "engine", &["tiflash"]), "can not match any store"),
        (rule("x", RuleRole::Leader, 2, "", &[]), "2 leaders for the first keys"),
    ];
    for (bad, why) in cases {
        let error = change(&mut host, &[put(good()), put(bad)].concat()).unwrap_err();
        assert!(error.contains(why), "{error}");
        assert_eq!(names(&host), ["pd/default 3"]);
    }
    let alone = RuleGroup { id: "test".into(), index: 1, overrides: true };
    let error = change(&mut host, &[put(good())[0].clone(), RuleChange::PutGroup(alone)]);
    assert!(error.unwrap_err().contains("no rule would ask for a voter"));
}

#[test]
fn groups_apply_in_their_order() {
    let mut host = Host::bootstrapped();
    let group = |id: &str, index: i64| {
        RuleChange::PutGroup(RuleGroup { id: id.into(), index, overrides: false })
    };
    let of = |group: &str, id: &str, index: i64| {
        let rule = rule(id, RuleRole::Learner, 1, "", &[]);
        RuleChange::Put(PlacementRule { group: group.into(), index, ..rule })
    };
    let changes = [of("a", "x", 2), of("a", "y", 1), of("b", "z", 0), group("a", 7), group("c", 3)];
    change(&mut host, &changes).unwrap();
    assert_eq!(names(&host), ["b/z 1", "pd/default 3", "a/y 1", "a/x 1"]);
    let groups: Vec<String> =
        host.placement.rulebook().groups().into_iter().map(|g| g.id).collect();
    assert_eq!(groups, ["b", "pd", "c", "a"]);
    change(&mut host, &[RuleChange::RemoveGroup("a".into())]).unwrap();
    assert_eq!(names(&host), ["a/y 1", "a/x 1", "b/z 1", "pd/default 3"]);
}

#[test]
fn labels_end_with_their_time() {
    let mut host = Host::bootstrapped();
    let label = |key: &str, ends_ms: u64| RegionLabel {
        key: key.into(),
        value: "deny".into(),
        ends_ms,
        ..Default::default()
    };
    let ranges = vec![LabelRange { start: Bytes::new(), end: Bytes::new() }];
    let soon = host.time_ms() + 60_000;
    let rule = LabelRule {
        id: "import".into(),
        labels: vec![label("schedule", soon), label("table", 0)],
        ranges,
        ..Default::default()
    };
    host.write(|placement| placement.change_label_rules(&[rule], &[], 0)).unwrap();
    let labels = |host: &Host| host.placement.rulebook().labels_of(&KeyRange::all()).len();
    assert_eq!(labels(&host), 2);
    let look = |host: &mut Host, seconds: u64| {
        host.pass(Duration::from_secs(seconds));
        // Timestamps are taken all the time.
        host.timestamps(1);
        let now = host.now;
        let regions = host.placement.regions_to_check(now);
        host.write(|placement| placement.plan_orders(&regions, now)).unwrap();
        labels(host)
    };
    assert_eq!(look(&mut host, 50), 2);
    assert_eq!(look(&mut host, 20), 1, "the other one is for good");
    let gone = host.placement.rulebook().plan_label_removal("x").unwrap_err();
    assert!(gone.to_string().contains("no rule x"), "{gone}");
}

#[test]
fn with_strict_labels_a_store_needs_all_of_them_and_no_others() {
    let mut host = Host::bootstrapped();
    let settings = [("location-labels", "zone,host"), ("strictly-match-label", "true")];
    host.write(|placement| placement.change_settings(&settings)).unwrap();
    let with = |id: u64, labels: &[(&str, &str)]| {
        let label = |(key, value): &(&str, &str)| metapb::StoreLabel {
            key: (*key).to_owned(),
            value: (*value).to_owned(),
        };
        metapb::Store { labels: labels.iter().map(label).collect(), ..store(id) }
    };
    let own = ("api-version", "V1");
    let cases = [
        (with(4, &[("zone", "a"), own]), "lacks the label host"),
        (with(4, &[("zone", "a"), ("host", "b"), ("disk", "ssd")]), "has the label disk"),
    ];
    for (bad, why) in cases {
        let error = host.put_store(bad).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
    host.put_store(with(4, &[("Zone", "a"), ("host", "b"), own])).unwrap();
    host.put_store(with(5, &[("engine", "tiflash")])).unwrap();
    host.put_store(store(1)).unwrap();
}

/// A learner for the keys of one table, with a constraint that no other rule has.
fn of_table(number: usize) -> PlacementRule {
    let key = |number: usize| Bytes::from(codec::encode_bytes(format!("t{number:07}").as_bytes()));
    let mut rule = rule(&number.to_string(), RuleRole::Learner, 1, "disk", &[&number.to_string()]);
    rule.constraints[0].set_op(pontoon_placement::ConstraintOp::NotIn);
    PlacementRule { start: key(number), end: key(number + 1), ..rule }
}

fn copies_wanted(host: &mut Host, keys: KeyRange) -> usize {
    let meta = metapb::Region { start_key: keys.start, end_key: keys.end, ..region(9, "", "", 5) };
    host.heartbeat(meta).unwrap();
    host.placement.replicas_wanted(host.placement.regions().get(base::RegionId(9)).unwrap())
}

#[test]
fn rules_have_limits_and_can_be_deleted_at_them() {
    let mut host = Host::bootstrapped();
    let all: Vec<_> = (0..20_000).map(|number| RuleChange::Put(of_table(number))).collect();
    change(&mut host, &all).unwrap();
    let error = change(&mut host, &put(of_table(20_000))).unwrap_err();
    assert!(error.contains("20001 placement rules: 20000 can be"), "{error}");
    assert_eq!(copies_wanted(&mut host, of_table(19_999).keys()), 4);
    host.write(|placement| placement.change_settings(&[("max-replicas", "5")])).unwrap();
    assert_eq!(
        copies_wanted(&mut host, of_table(19_999).keys()),
        6,
        "the default rule has changed"
    );
    change(&mut host, &[RuleChange::RemoveNamed("test".into(), String::new())]).unwrap();
    assert_eq!(names(&host), ["pd/default 5"]);

    let nested = |number| PlacementRule { end: Bytes::new(), overrides: true, ..of_table(number) };
    let all: Vec<_> = (0..10_000).map(|number| RuleChange::Put(nested(number))).collect();
    let error = change(&mut host, &all).unwrap_err();
    assert!(error.contains("33 placement rules for one key"), "{error}");
    let large = |number| PlacementRule { count: 9, overrides: false, ..nested(number) };
    let all: Vec<_> = (0..4).map(|number| RuleChange::Put(large(number))).collect();
    assert!(change(&mut host, &all).unwrap_err().contains("41 replicas of one key"));
}

#[test]
fn rules_that_were_compiled_aside_follow_settings_that_changed_meanwhile() {
    let mut host = Host::bootstrapped();
    let rows = host.placement.change_rules(&put(of_table(1))).unwrap().rows;
    let mut prepared = host.placement.rulebook().prepare(&rows);
    host.write(|placement| placement.change_settings(&[("max-replicas", "5")])).unwrap();
    host.placement.commit_rules(&mut prepared);
    assert!(rows.without(pontoon_placement::is_row_of_rules).is_empty());
    assert_eq!(names(&host), ["pd/default 5", "test/1 1"]);
    assert_eq!(copies_wanted(&mut host, of_table(1).keys()), 6);
}

#[test]
fn borders_of_regions_have_a_limit() {
    let mut host = Host::bootstrapped();
    let long = bytes::Bytes::from(base::codec::encode_bytes(&[b'z'; 16_384]));
    let refused = change(&mut host, &put(PlacementRule { end: long.clone(), ..of_table(1) }));
    assert!(refused.unwrap_err().contains("the limit is 16384"));
    let refused = host.placement.borders(crate::host::header().as_ref(), &[long]);
    assert!(refused.unwrap_err().to_string().contains("the limit is 16384"));
}

#[test]
fn requests_with_endless_lists_are_refused() {
    let host = Host::bootstrapped();
    let many = |count: usize| (0..count).map(|n| (format!("k{n}"), "v".to_owned())).collect();
    let placement = &host.placement;
    let labels = vec!["zone"; 500_000].join(",");
    let query = proto::pdpb::QueryRegionRequest {
        header: crate::host::header(),
        ids: vec![2; 20_001],
        ..Default::default()
    };
    for (error, words) in [
        (placement.set_labels(base::StoreId(1), &many(257), false).err(), "257 labels: 256 can"),
        (placement.create_keyspace("a", &many(1_025), 1).err(), "1025 entries: 1024 can"),
        (placement.change_settings(&[("location-labels", &labels)]).err(), "6 labels at most"),
        (placement.query_region(&query).err(), "20001 regions: 20000 can"),
    ] {
        assert!(error.unwrap().to_string().contains(words), "{words}");
    }
}
