//! Settings of scheduling over HTTP, in the shapes of PD, and what outlives a restart.

use pontoon_server::ApiVersionName;
use serde_json::{Value, json};

use crate::http::{Running, open, start};

impl Running {
    /// A change that must be taken.
    async fn change(&self, method: &str, path: &str, body: &Value) -> Value {
        let answer = self.ask(method, &format!("/pd/api/v1/{path}"), &body.to_string()).await;
        assert_eq!(answer.status, 200, "{method} {path} {body}: {}", answer.body);
        answer.json()
    }

    /// A change that must be refused: status and text.
    async fn no_change(&self, method: &str, path: &str, body: &Value) -> (u16, String) {
        let answer = self.ask(method, &format!("/pd/api/v1/{path}"), &body.to_string()).await;
        assert_ne!(answer.status, 200, "{method} {path} {body}: {}", answer.body);
        (answer.status, answer.body)
    }

    async fn setting(&self, name: &str) -> Value {
        let config = self.get("/pd/api/v1/config").await;
        let [schedule, replication] = ["schedule", "replication"].map(|part| &config[part][name]);
        if schedule.is_null() { replication.clone() } else { schedule.clone() }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_are_changed_all_or_none_and_outlive_a_restart() {
    let running = start("settings", ApiVersionName::V1).await;
    let done = "The config is updated.";
    let changes = json!({ "schedule.leader-schedule-limit": 8, "location-labels": "zone,host" });
    assert_eq!(running.change("POST", "config", &changes).await, done);
    let changes = json!({ "max-replicas": 5, "isolation-level": "zone" });
    assert_eq!(running.change("POST", "config/replicate", &changes).await, done);
    let changes = json!({ "enable-location-replacement": "false", "max-store-down-time": "1h" });
    assert_eq!(running.change("POST", "config/schedule", &changes).await, done);

    for (change, why) in [
        (json!({ "leader-schedule-limit": 9, "colour": 1 }), "config item colour not found"),
        (json!({ "leader-schedule-limit": -1 }), "leader-schedule-limit"),
        (json!({ "leader-schedule-limit": 9, "max-replicas": 0 }), "max-replicas"),
        (json!({ "low-space-ratio": 7 }), "low-space-ratio"),
        (json!({ "isolation-level": "rack" }), "none of the location-labels"),
        (json!({ "location-labels": "zone,Zone" }), "twice"),
        (json!({ "max-store-down-time": "soon" }), "is no time such as"),
    ] {
        let (status, text) = running.no_change("POST", "config", &change).await;
        assert!(status == 400 && text.contains(why), "{change}: {text}");
    }
    let ttl = json!({ "merge-schedule-limit": 0, "hot-region-schedule-limit": 40 });
    let done = running.change("POST", "config?ttlSecond=300", &ttl).await;
    assert_eq!(done, "The ttl config is updated.");
    assert_eq!(running.setting("merge-schedule-limit").await, 0);
    assert_eq!(running.setting("hot-region-schedule-limit").await, 40);

    let folder = running.folder.clone();
    running.node.stop().await;
    let running = open(folder, ApiVersionName::V1).await;
    for (name, value) in [
        ("leader-schedule-limit", json!(8)),
        ("location-labels", json!("zone,host")),
        ("isolation-level", json!("zone")),
        ("max-replicas", json!(5)),
        ("enable-location-replacement", json!("false")),
        ("max-store-down-time", json!("1h0m0s")),
        ("merge-schedule-limit", json!(8)),
        ("low-space-ratio", json!(0.8)),
    ] {
        assert_eq!(running.setting(name).await, value, "{name}");
    }
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_have_labels_weights_and_limits() {
    let running = start("weights", ApiVersionName::V1).await;
    running.change("POST", "store/1/label", &json!({ "zone": "a", "disk": "ssd" })).await;
    running.change("DELETE", "store/1/label", &json!("disk")).await;
    let store = running.get("/pd/api/v1/store/1").await;
    let labels = store["store"]["labels"].as_array().unwrap();
    assert!(labels.contains(&json!({ "key": "zone", "value": "a" })), "{labels:?}");
    assert!(labels.iter().all(|label| label["key"] != "disk"), "{labels:?}");
    let (status, text) =
        running.no_change("POST", "store/1/label", &json!({ "engine": "x" })).await;
    assert!(status == 400 && text.contains("engine"), "{text}");

    running.change("POST", "store/1/weight", &json!({ "leader": 0.5, "region": 2 })).await;
    let status = &running.get("/pd/api/v1/store/1").await["status"];
    assert_eq!((&status["leader_weight"], &status["region_weight"]), (&json!(0.5), &json!(2)));
    let (_, text) = running.no_change("POST", "store/1/weight", &json!({ "region": 2 })).await;
    assert!(text.contains("leader weight unset"), "{text}");

    running.change("POST", "stores/limit", &json!({ "rate": 30 })).await;
    running.change("POST", "store/1/limit", &json!({ "rate": 7, "type": "add-peer" })).await;
    let limits = json!({ "1": { "add-peer": 7, "remove-peer": 30 } });
    assert_eq!(running.get("/pd/api/v1/stores/limit").await, limits);
    for (change, why) in [
        (json!({ "rate": -1 }), "cannot be -1"),
        (json!({ "type": "add-peer" }), "rate unset"),
        (json!({ "rate": 1, "type": "x" }), "unknown type"),
    ] {
        let (status, text) = running.no_change("POST", "store/1/limit", &change).await;
        assert!(status == 400 && text.contains(why), "{text}");
    }
    assert_eq!(running.no_change("POST", "store/9/limit", &json!({ "rate": 1 })).await.0, 404);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn schedulers_are_added_removed_and_paused() {
    let running = start("schedulers", ApiVersionName::V1).await;
    let all = json!([
        "balance-leader-scheduler",
        "balance-region-scheduler",
        "balance-hot-region-scheduler",
        "evict-slow-store-scheduler",
    ]);
    assert_eq!(running.get("/pd/api/v1/schedulers").await, all);
    let evict = json!({ "name": "evict-leader-scheduler", "store_id": 1 });
    let created = "The scheduler is created.";
    assert_eq!(running.change("POST", "schedulers", &evict).await, created);
    let again = running.change("POST", "schedulers", &evict).await;
    assert_eq!(again, "The scheduler has been applied to the store.");
    let list = running.get("/pd/api/v1/scheduler-config/evict-leader-scheduler/list").await;
    assert!(list["store-id-ranges"]["1"].is_array(), "{list}");
    let why = running.get("/pd/api/v1/store/1/why").await;
    assert!(why.to_string().contains("it is to lead nothing"), "{why}");
    running.change("DELETE", "schedulers/evict-leader-scheduler-1", &json!(null)).await;
    let gone = running.no_change("DELETE", "schedulers/evict-leader-scheduler", &json!(null)).await;
    assert!(gone.0 == 404 && gone.1.contains("scheduler not found"), "{gone:?}");

    running.change("POST", "schedulers/all", &json!({ "delay": 60 })).await;
    assert_eq!(running.get("/pd/api/v1/schedulers?status=paused").await, all);
    running.change("POST", "schedulers/all", &json!({ "delay": 0 })).await;
    assert_eq!(running.get("/pd/api/v1/schedulers?status=paused").await, json!([]));
    running.change("DELETE", "schedulers/balance-region-scheduler", &json!(null)).await;
    let disabled = running.get("/pd/api/v1/schedulers?status=disabled").await;
    assert_eq!(disabled, json!(["balance-region-scheduler"]));
    let (status, text) = running.no_change("POST", "schedulers", &json!({ "name": "x" })).await;
    assert!(status == 400 && text.contains("unknown scheduler"), "{text}");
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn regions_are_cut_at_keys_and_listed_side_by_side() {
    let running = start("cuts", ApiVersionName::V1).await;
    // Keys as clients of transactions write them.
    let key = |letter: u8| format!("{letter:02X}00000000000000F8");
    let cut = json!({ "split_keys": [key(b'b'), key(b'd')] });
    let answer = running.change("POST", "regions/split", &cut).await;
    assert_eq!(answer["processed-percentage"], 100);
    assert_eq!(answer["regions-id"].as_array().map(Vec::len), Some(2), "{answer}");
    let (status, text) =
        running.no_change("POST", "regions/split", &json!({ "split_keys": ["xyz"] })).await;
    assert!(status == 400 && text.contains("is not hex"), "{text}");

    let regions = running.get("/pd/api/v1/regions").await["regions"].clone();
    let ids: Vec<&Value> = regions.as_array().unwrap().iter().map(|region| &region["id"]).collect();
    assert_eq!(ids.len(), 3);
    let siblings = running.get(&format!("/pd/api/v1/regions/sibling/{}", ids[1])).await;
    let siblings: Vec<&Value> =
        siblings["regions"].as_array().unwrap().iter().map(|region| &region["id"]).collect();
    assert_eq!(siblings, [ids[0], ids[2]]);
    assert_eq!(running.get("/pd/api/v1/regions/range-holes").await, json!([]));
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_of_rules_go_by_pattern() {
    let running = start("pattern", ApiVersionName::V1).await;
    for group in ["TiDB_DDL_7", "TiDB_DDL_8", "other"] {
        let rule = json!({ "group_id": group, "id": "a", "role": "voter", "count": 1 });
        running.change("POST", "config/rule", &rule).await;
    }
    let none = json!(null);
    running.change("DELETE", "config/placement-rule/%5ETiDB_DDL_%5Cd$?regexp", &none).await;
    let bundles = running.get("/pd/api/v1/config/placement-rule").await;
    let groups: Vec<&Value> =
        bundles.as_array().unwrap().iter().map(|bundle| &bundle["group_id"]).collect();
    assert_eq!(groups, ["other", "pd"]);
    let (status, text) =
        running.no_change("DELETE", "config/placement-rule/%28?regexp", &none).await;
    assert!(status == 400 && text.contains("is no pattern"), "{text}");
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_that_is_there_needs_no_rescue() {
    let running = start("rescue", ApiVersionName::V1).await;
    let path = "admin/unsafe/remove-failed-stores";
    let (status, text) = running.no_change("POST", path, &json!({ "stores": [1] })).await;
    assert!(status == 400 && text.contains("store 1 is not lost"), "{text}");
    assert_eq!(running.no_change("POST", path, &json!({ "stores": [9] })).await.0, 400);
    assert_eq!(running.no_change("POST", path, &json!({})).await.0, 400);
    let shown = running.get(&format!("/pd/api/v1/{path}/show")).await;
    assert!(shown[0]["info"] == "No on-going recovery." && shown[1].is_null(), "{shown}");
    running.stop().await;
}
