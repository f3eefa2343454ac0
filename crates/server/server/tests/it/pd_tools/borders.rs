//! Keys that people give as borders of regions, and that transactional clients could not read.

use std::time::{Duration, Instant};

use pontoon_server::ApiVersionName;
use proto::kvrpcpb;
use proto::tikvpb::tikv_client::TikvClient;
use serde_json::{Value, json};

use super::PATIENCE;
use crate::http::{Running, start};

/// `ab` and `ac`, encoded.
const ENCODED: [&str; 2] = ["6162000000000000F9", "6163000000000000F9"];

fn rule(start: &str, end: &str) -> Value {
    json!({
        "group_id": "g", "id": "r", "start_key": start, "end_key": end, "role": "voter", "count": 1,
        "override": true,
    })
}

fn label_rule(start: &str, end: &str) -> Value {
    let data = json!([{ "start_key": start, "end_key": end }]);
    json!({ "id": "l", "labels": [{ "key": "a", "value": "b" }], "data": data })
}

impl Running {
    /// A client of the store, and the context of the first region.
    pub(super) async fn first_region(
        &self,
    ) -> (TikvClient<tonic::transport::Channel>, Option<kvrpcpb::Context>) {
        self.knows_all().await;
        let region = self.get("/pd/api/v1/region/id/2").await;
        let number = |value: &Value| value.as_u64().unwrap();
        let (conf_ver, version) = (&region["epoch"]["conf_ver"], &region["epoch"]["version"]);
        let epoch =
            proto::metapb::RegionEpoch { conf_ver: number(conf_ver), version: number(version) };
        let id = number(&region["leader"]["id"]);
        let context = kvrpcpb::Context {
            region_id: 2,
            region_epoch: Some(epoch),
            peer: Some(proto::metapb::Peer { id, store_id: 1, ..Default::default() }),
            ..Default::default()
        };
        let url = format!("http://{}", self.node.address());
        (TikvClient::connect(url).await.unwrap(), Some(context))
    }

    pub(super) async fn put_raw(&self, key: &'static str, value: Vec<u8>) {
        let (mut store, context) = self.first_region().await;
        let put = kvrpcpb::RawPutRequest {
            context,
            key: key.into(),
            value: value.into(),
            ..<_>::default()
        };
        assert_eq!(store.raw_put(put).await.unwrap().into_inner(), Default::default());
    }

    async fn lock_a_key(&self) {
        let (mut store, context) = self.first_region().await;
        let prewrite = kvrpcpb::PrewriteRequest {
            context,
            mutations: vec![kvrpcpb::Mutation { key: "k".into(), ..Default::default() }],
            primary_lock: "k".into(),
            start_version: 5,
            ..Default::default()
        };
        let reply = store.kv_prewrite(prewrite).await.unwrap().into_inner();
        assert!(reply.errors.is_empty() && reply.region_error.is_none(), "{reply:?}");
    }

    /// The borders, once there are so many.
    async fn borders(&self, count: usize) -> Vec<Value> {
        let (began, mut looks) = (Instant::now(), tokio::time::interval(Duration::from_millis(50)));
        loop {
            let page = self.get("/pd/api/v1/regions").await;
            let regions = page["regions"].as_array().unwrap();
            if regions.len() > count {
                return regions[1..].iter().map(|region| region["start_key"].clone()).collect();
            }
            assert!(began.elapsed() < PATIENCE, "{page}");
            looks.tick().await;
        }
    }

    async fn takes(&self, path: &str, body: Value) {
        let answer = self.tool("POST", path, &body).await;
        assert_eq!(answer.status, 200, "{path}: {}", answer.body);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_and_labels_split_at_encoded_keys_unless_the_keys_are_raw() {
    for (path, body) in [
        ("v1/config/rule", rule("6162", "6163")),
        ("v1/config/region-label/rule", label_rule("6162", "6163")),
    ] {
        let running = start("rounded", ApiVersionName::V1).await;
        running.takes(path, body.clone()).await;
        assert_eq!(running.borders(2).await, ENCODED, "{path}");
        running.stop().await;

        let running = start("not-rounded", ApiVersionName::V1).await;
        running.put_raw("abc", vec![1]).await;
        running.takes(path, body).await;
        assert_eq!(running.borders(2).await, ["6162", "6163"], "{path}");
        running.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_transactions_refuses_borders_that_its_clients_cannot_read() {
    let running = start("unreadable", ApiVersionName::V1).await;
    running.lock_a_key().await;
    let split =
        json!({ "name": "split-region", "region_id": 2, "policy": "usekey", "keys": ["6162"] });
    running.denies("POST", "v1/operators", split.clone(), 400, ENCODED[0]).await;
    let keys = json!({ "split_keys": [ENCODED[0], "6163"] });
    running.denies("POST", "v1/regions/split", keys, 400, ENCODED[1]).await;
    // `usertable1` and `usertable2`.
    let (first, second) = ("757365727461626c6531", "757365727461626c6532");
    running.denies("POST", "v1/config/rule", rule(first, second), 400, "key-type raw").await;
    let labels = label_rule(first, second);
    running.denies("POST", "v1/config/region-label/rule", labels, 400, "key-type raw").await;

    running.takes("v1/config", json!({ "key-type": "raw" })).await;
    running.takes("v1/operators", split).await;
    assert_eq!(running.borders(1).await, ["6162"]);
    running.stop().await;
}
