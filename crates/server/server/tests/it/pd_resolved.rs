//! PD's pages for the resolved timestamp of one store and the safe point of one keyspace.

use pontoon_server::ApiVersionName;
use serde_json::json;

use crate::http::start;

#[tokio::test(flavor = "multi_thread")]
async fn a_store_has_a_resolved_timestamp_and_a_keyspace_a_safe_point() {
    let running = start("resolved", ApiVersionName::V1).await;
    let path = "/pd/api/v1/min-resolved-ts";
    let resolved = async |path: &str| running.get(path).await["min_resolved_ts"].as_u64().unwrap();
    let of_store = resolved(&format!("{path}/1")).await;
    assert!(0 < of_store && of_store < resolved(path).await);
    running.refused(&format!("{path}/9"), 404, "store 9").await;
    running.refused(&format!("{path}/x"), 400, "store id").await;

    let path = "/pd/api/v2/gc/safepoint";
    let of_cluster = &running.get("/pd/api/v1/gc/safepoint").await["gc_safe_point"];
    let wanted = json!({ "keyspace_id": 0, "safe_point": of_cluster });
    assert_eq!(running.get(&format!("{path}/0")).await, wanted);
    running.refused(&format!("{path}/7"), 404, "keyspace 7").await;
    running.refused(&format!("{path}/x"), 400, "keyspace id").await;
    running.stop().await;
}
