//! The requests of pd-ctl's rarer commands.

use std::time::{Duration, Instant};

use pontoon_server::ApiVersionName;
use proto::meta_storagepb::GetRequest;
use proto::meta_storagepb::meta_storage_client::MetaStorageClient;
use proto::pdpb;
use serde_json::{Value, json};

use super::PATIENCE;
use crate::http::{open, start};

const UPDATED: &str = "\"The config is updated.\"";

#[tokio::test(flavor = "multi_thread")]
async fn a_store_tells_its_rate_of_writes_with_its_next_heartbeat() {
    let running = start("hot-store", ApiVersionName::V1).await;
    let (began, mut looks) = (Instant::now(), tokio::time::interval(Duration::from_millis(200)));
    // Less than the minute after which the region reports.
    while running.get("/pd/api/v1/hotspot/stores").await["bytes-write-rate"]["1"].as_u64()
        < Some(20_000)
    {
        assert!(began.elapsed() < PATIENCE * 3 / 4, "no rate of 100 kB/s");
        running.put_raw("k", vec![7; 20_000]).await;
        looks.tick().await;
    }
    assert_eq!(running.get("/pd/api/v1/hotspot/stores").await["bytes-read-rate"], json!({"1": 0}));
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_name_their_stores_and_refuse_to_change_nothing() {
    let running = start("operator-texts", ApiVersionName::V1).await;
    running.knows_all().await;
    for (name, store, words) in [
        ("add-peer", 1, "region already has peer in store 1"),
        ("add-learner", 1, "region already has peer in store 1"),
        ("remove-peer", 9, "region has no peer in store 9"),
    ] {
        let body = json!({ "name": name, "region_id": 2, "store_id": store });
        running.denies("POST", "v1/operators", body, 500, words).await;
    }
    let body = json!({ "name": "transfer-leader", "region_id": 2, "to_store_id": 1 });
    running.does("POST", "v1/operators", body, "\"The operator is created.\"").await;
    let text = running.get("/pd/api/v1/operators/2").await.to_string();
    for words in [
        "transfer-leader {transfer leader: store 1 to 1} (kind:admin, region:2(1, 1), createAt:20",
        "steps:[0:{transfer leader from store 1 to store 1}], timeout:[10m0s]",
    ] {
        assert!(text.contains(words), "{text}");
    }
    assert_eq!(running.get("/pd/api/v1/operators/records?from=99999999999").await, json!([]));
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn schedulers_and_settings_are_taken_or_refused_with_the_reason() {
    let running = start("schedulers", ApiVersionName::V1).await;
    running.knows_all().await;
    let grant = json!({ "name": "grant-leader-scheduler", "store_id": 1 });
    running.does("POST", "v1/schedulers", grant, "\"The scheduler is created.\"").await;
    let config = "v1/scheduler-config/grant-leader-scheduler";
    assert!(
        running.get(&format!("/pd/api/{config}/list")).await["store-id-ranges"]["1"].is_array()
    );
    let removed = "\"The scheduler is removed.\"";
    running.does("DELETE", &format!("{config}/delete/1"), Value::Null, removed).await;
    assert!(!running.get("/pd/api/v1/schedulers").await.to_string().contains("grant"));
    let shuffle = json!({ "name": "shuffle-leader-scheduler" });
    running.denies("POST", "v1/schedulers", shuffle, 400, "for tests").await;

    let ratio = |name: &str, value: f64| json!({ format!("{name}-space-ratio"): value });
    running.does("POST", "v1/config", ratio("low", 0.65), UPDATED).await;
    running.does("POST", "v1/config", ratio("high", 0.6), UPDATED).await;
    running.denies("POST", "v1/config", ratio("low", 0.5), 400, "should be larger").await;
    running.denies("POST", "v1/config?ttlSecond=9", ratio("high", 0.9), 400, "be larger").await;

    let middleware = "v1/service-middleware/config";
    let shown = running.get(&format!("/pd/api/{middleware}")).await;
    assert_eq!(shown["audit"]["enable-audit"], "false");
    running.denies("POST", middleware, json!({ "enable-audit": "true" }), 400, "no audit").await;
    assert_eq!(running.get("/pd/api/v2/affinity-groups").await, json!({ "affinity_groups": {} }));
    running.denies("POST", "v2/affinity-groups", json!({}), 400, "placement rule").await;
    running.denies("GET", "v1/regions/cpu", Value::Null, 400, "do not measure").await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_maintenance_task_runs_at_a_time_also_after_a_restart() {
    let running = start("maintenance", ApiVersionName::V1).await;
    running.denies("GET", "v2/maintenance", Value::Null, 404, "No maintenance task").await;
    assert_eq!(running.ask("PUT", "/pd/api/v2/maintenance/tikv/1", "a\nb").await.status, 200);
    running.node.stop().await;
    let running = open(running.folder, ApiVersionName::V1).await;
    running.denies("PUT", "v2/maintenance/other/2", Value::Null, 409, "already running").await;
    running.denies("DELETE", "v2/maintenance/tikv/2", Value::Null, 409, "does not match").await;
    running.denies("DELETE", "v2/maintenance/other/1", Value::Null, 404, "for this type").await;
    let task = running.get("/pd/api/v2/maintenance/tikv").await;
    assert_eq!((&task["id"], &task["description"]), (&json!("1"), &json!("a\nb")));
    for (method, path) in [("DELETE", "tikv/1"), ("PUT", "other/2")] {
        let answer = running.ask(method, &format!("/pd/api/v2/maintenance/{path}"), "").await;
        assert_eq!(answer.status, 200, "{}", answer.body);
    }
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_read_the_settings_of_resource_control_that_a_tool_sets() {
    const PATH: &str = "/resource-manager/api/v1/config/controller";
    let running = start("controller", ApiVersionName::V1).await;
    assert_eq!(running.get(PATH).await["request-unit"]["read-base-cost"], 0.125);
    for (body, status) in [
        (r#"{"write-base-cost": 2, "ltb-max-wait-duration": "90s"}"#, 200),
        (r#"{"enable-controller-trace-log": "true"}"#, 200),
        (r#"{"write-base-cost": 3, "ltb-max-wait-duration": "soon"}"#, 400),
        (r#"{"request-unit.read-base-cost": -1}"#, 400),
        (r#"{"request-unit": 1}"#, 400),
    ] {
        assert_eq!(running.ask("POST", PATH, body).await.status, status, "{body}");
    }
    let url = format!("http://{}", running.node.address());
    let mut client = MetaStorageClient::connect(url).await.unwrap();
    let request = GetRequest { key: "resource_group/controller".into(), ..Default::default() };
    let kvs = client.get(request).await.unwrap().into_inner().kvs;
    let read: Value = serde_json::from_slice(&kvs[0].value).unwrap();
    assert_eq!(read, running.get(PATH).await);
    assert_eq!(read["request-unit"]["write-base-cost"], 2.0);
    assert_eq!(read["ltb-max-wait-duration"], "1m30s");
    assert_eq!(read["enable-controller-trace-log"], "true");
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_safe_point_of_a_keyspace_is_listed_and_can_be_deleted() {
    let running = start("safe-point-v2", ApiVersionName::V2).await;
    let url = format!("http://{}", running.node.address());
    let mut pd = pdpb::pd_client::PdClient::connect(url).await.unwrap();
    let header = running.header();
    let update =
        pdpb::UpdateGcSafePointV2Request { header: header.clone(), keyspace: None, safe_point: 7 };
    assert_eq!(pd.update_gc_safe_point_v2(update).await.unwrap().get_ref().new_safe_point, 7);
    let service = pdpb::UpdateServiceSafePointV2Request {
        header: header.clone(),
        keyspace: None,
        service_id: "cdc".into(),
        safe_point: 9,
        ttl: 600,
    };
    pd.update_service_safe_point_v2(service).await.unwrap();
    let all =
        pd.get_all_gc_safe_point_v2(pdpb::GetAllGcSafePointV2Request { header: header.clone() });
    assert_eq!(all.await.unwrap().get_ref().gc_safe_points[0].gc_safe_point, 7);
    let listed = running.get("/pd/api/v1/gc/safepoint").await.to_string();
    assert!(
        listed.contains("gc_worker@keyspace-0") && listed.contains("cdc@keyspace-0"),
        "{listed}"
    );
    running.ask("DELETE", "/pd/api/v1/gc/safepoint/gc_worker@keyspace-0", "").await;
    let one = pd.get_gc_safe_point_v2(pdpb::GetGcSafePointV2Request { header, keyspace: None });
    assert_eq!(one.await.unwrap().get_ref().safe_point, 0);
    running.stop().await;
}
