//! A restore leaves a cluster's data as well protected as it was, unless a flag asks for less.

use serde_json::{Value, json};

use super::*;

impl Cluster {
    fn backup_as(&self, name: &str) -> String {
        let folder = text(&self.folder.path().join(name)).to_owned();
        self.must(&["backup", "--to", &folder]);
        folder
    }

    fn setting(&self, name: &str) -> Value {
        self.must(&["settings", "--json"]).parse::<Value>().expect("JSON")[name].clone()
    }

    /// The rules, their groups, and the settings of scheduling.
    async fn placement(&self) -> Vec<Value> {
        let mut pages = Vec::new();
        for page in ["rules", "rule_groups", "replicate", "schedule"] {
            pages.push(self.http("GET", &format!("/pd/api/v1/config/{page}"), None).await);
        }
        pages
    }

    async fn put_rule(&self, group: &str, id: &str, more: Value) {
        let mut rule = json!({
            "group_id": group, "id": id, "start_key": "", "end_key": "", "role": "voter",
        });
        rule.as_object_mut()
            .expect("an object")
            .extend(more.as_object().expect("an object").clone());
        self.http("POST", "/pd/api/v1/config/rule", Some(rule)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_replicas_is_lowered_only_by_a_flag() {
    let (old, new) = (Cluster::start(ApiVersion::V1).await, Cluster::start(ApiVersion::V1).await);
    let [one, five] = ["1", "5"].map(|count| {
        old.must(&["set", "max-replicas", count]);
        old.backup_as(count)
    });
    let notices = new.notices(&["restore", "--from", &one]);
    assert!(notices.contains("not restored, as the cluster has 3: max-replicas 1"), "{notices}");
    assert_eq!(new.setting("max-replicas"), 3, "the default is not lowered");

    new.must(&["set", "max-replicas", "3"]);
    for backup in [&one, &five] {
        assert!(new.notices(&["restore", "--from", backup]).contains("as the cluster has 3"));
        assert_eq!(new.setting("max-replicas"), 3, "a chosen number stays");
    }
    let notices = new.notices(&["restore", "--from", &one, "--replace-placement"]);
    assert!(notices.contains("max-replicas is now 1"), "{notices}");
    assert_eq!(new.setting("max-replicas"), 1);
    new.must(&["restore", "--from", &five, "--placement-only"]);
    assert_eq!(new.setting("max-replicas"), 5);

    let part = old.folder.path().join("part");
    old.must(&["backup", "--to", text(&part), "--to-key", "m"]);
    for flag in ["--replace-placement", "--placement-only"] {
        assert!(
            new.refused(&["restore", "--from", text(&part), flag]).contains("has no placement")
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_that_protect_less_are_left_out() {
    let (old, new) = (Cluster::start(ApiVersion::V1).await, Cluster::start(ApiVersion::V1).await);
    new.must(&["set", "location-labels", "zone"]);
    let before = new.placement().await;
    let group = json!({"id": "app", "index": 1, "override": true});
    old.http("POST", "/pd/api/v1/config/rule_group", Some(group)).await;
    old.must(&["labels", "set", "1", "disk=fast"]);
    let fast = json!([{"key": "disk", "op": "in", "values": ["fast"]}]);
    for (number, (group, id, rule, why)) in [
        ("app", "a", json!({"count": 1}), "some keys would have 1 of 3 voters"),
        ("app", "a", json!({"count": 3}), "would lose the location-labels"),
        (
            "app",
            "a",
            json!({"count": 3, "location_labels": ["zone"], "label_constraints": fast}),
            "no store can be a voter where disk is fast",
        ),
        (
            "pd",
            "default",
            json!({"count": 3, "label_constraints": fast}),
            "replace the rule pd/default",
        ),
    ]
    .into_iter()
    .enumerate()
    {
        old.put_rule(group, id, rule).await;
        let notices = new.notices(&["restore", "--from", &old.backup_as(&number.to_string())]);
        assert!(notices.contains(why), "{why}: {notices}");
        assert_eq!(new.placement().await, before, "{why}");
    }

    new.put_rule("own", "a", json!({"count": 1, "role": "learner"})).await;
    new.must(&["restore", "--from", &old.backup_as("last"), "--replace-placement"]);
    assert_eq!(new.placement().await, old.placement().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_that_stop_repairs_or_overrule_the_file_are_left_out() {
    let old = Cluster::start(ApiVersion::V1).await;
    let new = Cluster::start_with(ApiVersion::V1, "[placement]\nmax-store-down-s = 300").await;
    old.must(&["set", "location-labels", "zone"]);
    let left_out = [
        ("halt-scheduling", "true"),
        ("replica-schedule-limit", "0"),
        ("isolation-level", "zone"),
        ("max-store-down-time", "100h"),
    ];
    left_out.iter().for_each(|(name, value)| drop(old.must(&["set", name, value])));
    let before = left_out.map(|(name, _)| new.setting(name));
    let notices = new.notices(&["restore", "--from", &old.backup_as("all")]);
    assert!(left_out.iter().all(|(name, _)| notices.contains(name)), "{notices}");
    assert_eq!(left_out.map(|(name, _)| new.setting(name)), before);
    assert_eq!(new.setting("location-labels"), old.setting("location-labels"));
}
