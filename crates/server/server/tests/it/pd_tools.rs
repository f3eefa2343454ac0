//! Placement driver calls of operators' tools, beyond the thirty calls of `pd_examples`.

mod borders;
mod commands;

use std::time::{Duration, Instant};

use pontoon_server::ApiVersionName;
use serde_json::{Value, json};
use tokio::time::interval;

use crate::http::{Answer, Running, start};

/// A new placement driver hears of all regions within this time.
const PATIENCE: Duration = Duration::from_secs(60);

impl Running {
    /// Returns once the leaders of all regions have reported.
    pub(crate) async fn knows_all(&self) {
        let began = Instant::now();
        let mut looks = interval(Duration::from_millis(50));
        while self.ask("GET", "/pd/api/v2/ready", "").await.status != 200 {
            assert!(began.elapsed() < PATIENCE, "it does not know all regions");
            looks.tick().await;
        }
    }

    async fn tool(&self, method: &str, path: &str, body: &Value) -> Answer {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.ask(method, &format!("/pd/api/{path}"), &body).await
    }

    /// Asserts that the request is accepted with the given answer.
    async fn does(&self, method: &str, path: &str, body: Value, answer: &str) {
        let got = self.tool(method, path, &body).await;
        assert_eq!((got.status, got.body.trim()), (200, answer), "{method} {path} {body}");
    }

    /// Asserts that the request is refused with the given status and words.
    async fn denies(&self, method: &str, path: &str, body: Value, status: u16, words: &str) {
        let got = self.tool(method, path, &body).await;
        let says = got.body.contains(words);
        assert!(
            got.status == status && says,
            "{method} {path} {body}: {} {}",
            got.status,
            got.body
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_of_tools_are_answered() {
    let running = start("tools", ApiVersionName::V1).await;
    running.knows_all().await;
    let member = running.get("/pd/api/v1/leader").await["name"].as_str().unwrap().to_owned();
    let path = format!("v1/members/name/{member}");
    running.does("POST", &path, json!({ "leader-priority": 5 }), "\"success\"").await;
    assert_eq!(running.get("/pd/api/v1/members").await["members"][0]["leader_priority"], 5);
    running.denies("DELETE", &path, Value::Null, 400, "stays a member: no other store").await;
    running.denies("DELETE", "v1/members/name/x", Value::Null, 404, "not found, pd: x").await;
    running.denies("DELETE", "v1/members/id/77", Value::Null, 404, "not found, pd: 77").await;
    assert_eq!(running.ask("GET", "/pd/ping", "").await.status, 200);
    assert_eq!(running.get("/pd/health").await[0]["health"], true);
    let ready = running.get("/pd/api/v2/ready?verbose").await;
    assert_eq!(ready, json!({ "region_loaded": true, "is_bootstrapped": true }));

    let gone = "\"Remove tombstone successfully.\"";
    running.does("DELETE", "v1/stores/remove-tombstone", Value::Null, gone).await;
    running.does("POST", "v1/store/1/label", json!({ "Zone": "b/1" }), UPDATED).await;
    let labels = running.get("/pd/api/v1/labels").await;
    assert!(labels.as_array().unwrap().contains(&json!({ "key": "Zone", "value": "b/1" })));
    assert_eq!(running.get("/pd/api/v1/labels/stores?name=zone&value=%5EB").await["count"], 1);
    assert_eq!(running.get("/pd/api/v1/labels/stores?name=zone&value=c").await["count"], 0);
    running.denies("GET", "v1/labels/stores?name=(", Value::Null, 400, "name: \\\"(\\\"").await;

    let sizes = running.get("/pd/api/v1/regions/check/hist-size?bound=10").await;
    assert_eq!(sizes, json!([{ "start": 0, "end": 9, "count": 1 }]));
    let keys = running.get("/pd/api/v1/regions/check/hist-keys").await;
    assert_eq!(keys, json!([{ "start": 0, "end": 999, "count": 1 }]));
    for (kind, count) in [("leader", 1), ("learner", 0), ("pending", 0), ("all", 1)] {
        let path = format!("/pd/api/v1/regions/store/1?type={kind}");
        assert_eq!(running.get(&path).await["count"], count, "{kind}");
    }
    assert_eq!(running.get("/pd/api/v1/regions/keyspace/id/1").await["count"], 1);
    let hot = running.get("/pd/api/v1/stats/region?use_hot&engine=tikv").await;
    assert_eq!(hot["store_engine"], json!({ "1": "tikv" }));
    running.stop().await;
}

const UPDATED: &str = "\"The store's label is updated.\"";

#[tokio::test(flavor = "multi_thread")]
async fn settings_of_all_versions_are_kept() {
    let running = start("old-settings", ApiVersionName::V1).await;
    let done = "\"The config is updated.\"";
    running.does("POST", "v1/config", json!({ "patrol-region-interval": "20ms" }), done).await;
    running.does("POST", "v1/config", json!({ "pd-server.key-type": "txn" }), done).await;
    assert_eq!(running.get("/pd/api/v1/config/pd-server").await["key-type"], "txn");
    let schedule = running.get("/pd/api/v1/config/schedule").await;
    assert_eq!(schedule["patrol-region-interval"], "20ms");
    let effective = running.get("/pd/api/v1/config/schedule?effective").await;
    assert_eq!(effective["patrol-region-interval"], Value::Null);
    assert_eq!(effective["leader-schedule-limit"], 4);
    let defaults = running.get("/pd/api/v1/config/default").await;
    assert_eq!(defaults["pd-server"]["key-type"], "table");
    // TiUP sends this around an upgrade.
    let tiup = json!({ "set": { "leader-schedule-limit": 9 } });
    let answer = "\"The replication mode config is updated.\"";
    running.does("POST", "v1/config/replication-mode", tiup, answer).await;
    let other = json!({ "replication-mode": "dr-auto-sync" });
    running.denies("POST", "v1/config/replication-mode", other, 400, "majority").await;
    let version = json!({ "cluster-version": "9.0.0" });
    running.denies("POST", "v1/config/cluster-version", version, 400, "8.5.0").await;

    let leaders = "v1/scheduler-config/balance-leader-scheduler";
    running.does("POST", &format!("{leaders}/config"), json!({ "batch": true }), done).await;
    assert_eq!(running.get(&format!("/pd/api/{leaders}/list")).await["batch"], 1);
    let hot = running.get("/pd/api/v1/scheduler-config/balance-hot-region-scheduler/list").await;
    assert_eq!(hot["read-priorities"], json!(["cpu", "byte"]));
    let path = "/pd/api/v1/schedulers/diagnostic/balance-region-scheduler";
    assert_eq!(running.get(path).await["status"], "normal");
    running.denies("POST", "v1/admin/log", json!("debug"), 400, "keeps its log").await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_raises_timestamps_and_ids() {
    let running = start("restore", ApiVersionName::V1).await;
    let mark = "v1/admin/cluster/markers/snapshot-recovering";
    let ids = json!({ "id": "9000" });
    running.denies("POST", "v1/admin/base-alloc-id", ids.clone(), 403, "recovering mark").await;
    running.does("POST", mark, Value::Null, "").await;
    assert_eq!(running.get(&format!("/pd/api/{mark}")).await, json!({ "marked": true }));
    running.does("POST", "v1/admin/base-alloc-id", ids, "").await;
    running.does("DELETE", mark, Value::Null, "").await;
    assert_eq!(running.get(&format!("/pd/api/{mark}")).await, json!({ "marked": false }));
    running.denies("GET", "v1/admin/cluster/markers/x", Value::Null, 404, "no mark x").await;
    let reset = "v1/admin/reset-ts";
    running.denies("POST", reset, json!({ "tso": "1" }), 403, "smaller than now").await;
    running.denies("POST", reset, json!({}), 400, "invalid tso value").await;
    let forced = json!({ "tso": "1", "force-use-larger": true });
    running.does("POST", reset, forced, "\"Reset ts successfully.\"").await;
    running.stop().await;
}
