//! Placement rules, labels of regions and lists, in the shapes that PD's clients read.

use pontoon_server::ApiVersionName;
use serde_json::{Value, json};

use crate::http::{Running, start};

const V1: &str = "/pd/api/v1";

impl Running {
    /// Sends a request as TiDB and TiFlash do, and checks the answer.
    async fn send(&self, method: &str, path: &str, body: &Value, answer: &str) {
        let got = self.ask(method, &format!("{V1}/{path}"), &body.to_string()).await;
        assert_eq!(got.status, 200, "{method} {path}: {}", got.body);
        assert!(got.body.contains(answer), "{method} {path}: {}", got.body);
    }

    async fn page(&self, path: &str) -> Value {
        self.get(&format!("{V1}/{path}")).await
    }
}

fn default_rule() -> Value {
    json!({
        "group_id": "pd",
        "id": "default",
        "start_key": "",
        "end_key": "",
        "role": "voter",
        "is_witness": false,
        "count": 3,
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_are_kept_as_they_were_sent() {
    let running = start("rules", ApiVersionName::V1).await;
    assert_eq!(running.page("config/rules").await, json!([default_rule()]));
    let bundle = json!({
        "group_id": "pd", "group_index": 0, "group_override": false, "rules": [default_rule()],
    });
    assert_eq!(running.page("config/placement-rule").await, json!([bundle]));

    // A policy of TiDB for table 90, and what it sends when the table is dropped.
    let rule = json!({
        "group_id": "TiDB_DDL_90",
        "id": "table_rule_90_0",
        "start_key": "7480000000000000ff5a00000000000000f8",
        "end_key": "7480000000000000ff5b00000000000000f8",
        "role": "voter",
        "is_witness": false,
        "count": 5,
        "label_constraints": [{ "key": "engine", "op": "notIn", "values": ["tiflash"] }],
        "location_labels": ["region", "zone"],
    });
    let policy = json!({
        "group_id": "TiDB_DDL_90", "group_index": 40, "group_override": true, "rules": [rule],
    });
    let updated = "\"Update rules and groups successfully.\"";
    let partial = "config/placement-rule?partial=true";
    running.send("POST", partial, &json!([policy]), updated).await;
    assert_eq!(running.page("config/placement-rule").await, json!([bundle, policy]));
    assert_eq!(running.page("config/rule/TiDB_DDL_90/table_rule_90_0").await, rule);
    let key = "config/rules/key/7480000000000000ff5a00000000000000f9";
    assert_eq!(running.page(key).await, json!([rule]));
    assert_eq!(running.page("config/rules/key/6d").await, json!([default_rule()]));
    let gone = json!([{ "group_id": "TiDB_DDL_90", "rules": null }]);
    running.send("POST", partial, &gone, updated).await;
    assert_eq!(running.page("config/placement-rule").await, json!([bundle]));

    // TiFlash's replicas, while there is no TiFlash.
    let learner = json!([{
        "group_id": "tiflash", "id": "table-90-r", "start_key": "7480", "end_key": "7481",
        "role": "learner", "count": 1, "action": "add",
        "label_constraints": [{ "key": "engine", "op": "in", "values": ["tiflash"] }],
    }]);
    let batch = format!("{V1}/config/rules/batch");
    let refused = running.ask("POST", &batch, &learner.to_string()).await;
    assert!(refused.status == 400 && refused.body.contains("can not match any store"));
    let group = json!({ "id": "tiflash", "index": 120 });
    running.send("POST", "config/rule_group", &group, "Update rule group successfully.").await;
    assert_eq!(running.page("config/rule_group/tiflash").await, group);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn labels_of_regions_are_kept_as_they_were_sent() {
    let running = start("labels", ApiVersionName::V1).await;
    let rule = |id: &str| {
        json!({
            "id": id,
            "labels": [{ "key": "merge_option", "value": "deny" }],
            "rule_type": "key-range",
            "data": [{ "start_key": "", "end_key": "" }],
        })
    };
    let patch = json!({ "sets": [rule("schema/db/t"), rule("b")], "deletes": [] });
    let done = "\"Update region label rules successfully.\"";
    running.send("PATCH", "config/region-label/rules", &patch, done).await;
    assert_eq!(
        running.page("config/region-label/rules").await,
        json!([rule("b"), rule("schema/db/t")])
    );
    assert_eq!(running.page("config/region-label/rule/schema%2Fdb%2Ft").await, rule("schema/db/t"));
    let labels = json!([{ "key": "merge_option", "value": "deny" }]);
    let of_region = running.page("region/id/2/labels").await;
    assert_eq!(of_region[0], labels[0]);
    let patch = json!({ "sets": null, "deletes": ["b"] });
    running.send("PATCH", "config/region-label/rules", &patch, done).await;
    let path = "config/region-label/rule/schema%2Fdb%2Ft";
    running.send("DELETE", path, &json!(null), "Delete rule successfully.").await;
    running.refused(&format!("{V1}/{path}"), 404, "schema/db/t").await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_of_regions_and_progress() {
    let running = start("lists", ApiVersionName::V1).await;
    // One store of the three that a region should have.
    assert_eq!(running.page("regions/check/miss-peer").await["count"], 1);
    assert_eq!(running.page("regions/check/extra-peer").await["count"], 0);
    assert_eq!(running.page("regions/check/empty-region").await["count"], 1);
    assert_eq!(running.page("regions/size?limit=1").await["regions"][0]["id"], 2);
    running.refused(&format!("{V1}/regions/check/colour"), 404, "colour").await;
    assert_eq!(running.page("regions/replicated?startKey=&endKey=").await, "PENDING");
    running.refused(&format!("{V1}/regions/replicated?startKey="), 404, "endKey").await;
    running.refused(&format!("{V1}/stores/progress?action=removing"), 404, "ErrProgress").await;
    running.refused(&format!("{V1}/stores/progress"), 400, "need query parameters").await;
    let range = json!({ "start_key": "7480", "end_key": "7481" });
    running.send("POST", "regions/accelerate-schedule", &range, "range [7480,7481)").await;
    let scatter = json!({ "regions_id": [2], "group": "t" });
    running.send("POST", "regions/scatter", &scatter, "100").await;
    running.stop().await;
}
