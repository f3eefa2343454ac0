//! Old versions go though no client moves the safe point.

use std::time::Duration;

use base::{RegionId, codec};
use pontoon_server::{Config, GcLifeTime, Interval, Node};
use proto::etcdserverpb::kv_client::KvClient;
use proto::{backup, etcdserverpb, kvrpcpb, pdpb};
use storage::engine::{Cf, Engine, RocksEngine, RocksOptions, WriteBatch};
use storage::keys;

use super::bench::{Client, ask, config, lock, operator, post, prewrite, regions};
use crate::patience::until;

/// Longer than it takes until versions go in these tests.
const LONG_MS: u64 = 5_000;

/// As short a life as there can be; the store asks for the safe point often.
fn short_lived(name: &str) -> Config {
    let mut config = config(name, None);
    config.gc.poll_interval = Interval(Duration::from_millis(100));
    config.gc.life_time = Some(GcLifeTime::After(Interval(Duration::from_secs(1))));
    config
}

async fn open(config: &Config) -> (Node, Client) {
    let node = Node::open(config.clone()).await.unwrap();
    let client = Client::of(&node, &node, b"").await;
    (node, client)
}

impl Client {
    async fn count_versions(&mut self, key: &str) -> usize {
        self.versions(key).await.0.len()
    }

    /// Writes two versions of a key and waits until the first is gone.
    async fn see_versions_go(&mut self, key: &str) {
        self.put(key, "1").await;
        self.put(key, "2").await;
        until("the old version is gone", async || self.count_versions(key).await == 1).await;
        assert_eq!(self.value(key, u64::MAX).await.as_deref(), Some("2"));
    }

    /// Waits for longer than it takes until versions go.
    async fn wait_long(&mut self) {
        let began = self.ts().await >> 18;
        until("time passes", async || self.ts().await >> 18 > began + LONG_MS).await;
    }

    /// Writes two versions of a key, and sees that the first stays.
    async fn see_versions_stay(&mut self, key: &str) {
        let first = self.put(key, "1").await;
        self.put(key, "2").await;
        self.wait_long().await;
        assert_eq!(self.value(key, first).await.as_deref(), Some("1"));
    }

    fn header(&self) -> Option<pdpb::RequestHeader> {
        Some(pdpb::RequestHeader { cluster_id: self.cluster_id, ..Default::default() })
    }

    async fn set_service(&mut self, id: &'static str, ttl: i64, safe_point: u64) {
        let header = self.header();
        let service_id = id.into();
        let request = pdpb::UpdateServiceGcSafePointRequest { header, service_id, ttl, safe_point };
        self.pd.update_service_gc_safe_point(request).await.unwrap();
    }

    /// Whether a lock is on the key.
    async fn is_locked(&mut self, key: &str) -> bool {
        let context = self.context();
        let key = key.to_owned().into();
        let request = kvrpcpb::MvccGetByKeyRequest { context, key };
        let answer = self.kv.mvcc_get_by_key(request).await.unwrap().into_inner();
        assert_eq!(answer.region_error, None);
        answer.info.is_some_and(|info| info.lock.is_some())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_versions_go_by_themselves() {
    let (node, mut client) = open(&short_lived("rounds")).await;
    let first = client.put("k", "0").await;
    client.see_versions_go("k").await;
    client.see_versions_go("k").await;
    let late = client.get("k", first).await.error.unwrap();
    assert!(late.abort.contains("GC life time is shorter"), "{late:?}");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_of_dead_clients_are_resolved_first() {
    let (node, mut client) = open(&short_lived("rounds-locks")).await;
    let start = client.ts().await;
    assert_eq!(client.lock(lock(start, start, &["reserved"])).await.errors, []);
    // Reservations leave the memory before a region is cut.
    let split = kvrpcpb::SplitRegionRequest {
        context: client.context(),
        split_keys: vec!["m".into()],
        ..Default::default()
    };
    let cut = client.kv.split_region(split).await.unwrap().into_inner();
    assert_eq!((cut.region_error, cut.regions.len()), (None, 2));
    let mut low = Client::of(&node, &node, b"").await;
    let mut high = Client::of(&node, &node, &codec::encode_bytes(b"m")).await;

    // Committed on its primary alone.
    let start = low.ts().await;
    let request = prewrite(start, &[("a", "committed"), ("b", "committed")]);
    assert_eq!(low.prewrite(request).await.errors, []);
    let mut other = prewrite(start, &[("z", "committed")]);
    other.primary_lock = "a".into();
    assert_eq!(high.prewrite(other).await.errors, []);
    let at = low.ts().await;
    assert_eq!(low.commit(&["a"], start, at).await.error, None);
    // Committed on all keys, which nobody was told.
    let start = low.ts().await;
    let mut request = prewrite(start, &[("c", "async"), ("d", "async")]);
    (request.use_async_commit, request.secondaries) = (true, vec!["d".into()]);
    let done = low.prewrite(request).await;
    assert!(done.errors.is_empty() && done.min_commit_ts > start, "{done:?}");
    // Never committed, though its locks would live for an hour.
    let start = low.ts().await;
    assert_eq!(low.prewrite(prewrite(start, &[("e", "lost")])).await.errors, []);
    assert!(low.is_locked("e").await && high.is_locked("reserved").await);

    low.see_versions_go("k").await;
    for key in ["a", "b", "c", "d", "e"] {
        assert!(!low.is_locked(key).await, "{key}");
    }
    assert!(!high.is_locked("reserved").await && !high.is_locked("z").await);
    for (key, value) in
        [("a", "committed"), ("b", "committed"), ("c", "async"), ("d", "async"), ("e", "")]
    {
        let value = Some(value).filter(|value| !value.is_empty());
        assert_eq!(low.value(key, u64::MAX).await.as_deref(), value, "{key}");
    }
    assert_eq!(high.value("z", u64::MAX).await.as_deref(), Some("committed"));
    let at = low.ts().await;
    let done = low.commit(&["e"], start, at).await;
    assert!(done.error.is_some(), "it comes too late");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn barriers_and_services_hold_old_versions() {
    let (node, mut client) = open(&short_lived("rounds-held")).await;
    client.see_versions_go("k").await;
    let barrier_ts = client.ts().await;
    let barrier = pdpb::SetGcBarrierRequest {
        header: client.header(),
        barrier_id: "backup".into(),
        barrier_ts,
        ttl_seconds: 3_600,
        ..Default::default()
    };
    client.pd.set_gc_barrier(barrier).await.unwrap();
    client.set_service("changes", 3_600, barrier_ts).await;
    let needed = client.put("k", "3").await;
    client.put("k", "4").await;
    client.wait_long().await;
    assert_eq!(client.count_versions("k").await, 3);
    let delete = pdpb::DeleteGcBarrierRequest {
        header: client.header(),
        barrier_id: "backup".into(),
        ..Default::default()
    };
    client.pd.delete_gc_barrier(delete).await.unwrap();
    client.wait_long().await;
    assert_eq!(client.value("k", needed).await.as_deref(), Some("3"), "the service needs it");
    client.set_service("changes", 0, 0).await;
    until("it is gone", async || client.count_versions("k").await == 1).await;
    node.stop().await;
}

/// The row by which a cluster knows the life time that was usual when it was founded.
fn change_foundation(config: &Config, life_time_ms: Option<u64>) {
    let engine = RocksEngine::open(&config.data_dir.join("engine"), &RocksOptions::default());
    let engine = engine.unwrap();
    let mut batch = WriteBatch::new();
    let row = keys::region_data_key(RegionId::SYSTEM, b"gc/rounds");
    assert!(engine.get(Cf::Default, &row).unwrap().is_some());
    match life_time_ms {
        Some(ms) => batch.put(Cf::Default, &row, &[ms.to_be_bytes(), [0; 8]].concat()),
        None => batch.delete(Cf::Default, &row),
    }
    engine.write(&batch).unwrap();
    engine.sync().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_keeps_the_life_time_of_its_foundation() {
    let mut config = short_lived("rounds-founded");
    config.gc.life_time = None;
    let (node, _) = open(&config).await;
    node.stop().await;
    change_foundation(&config, Some(1_000));
    let (node, mut client) = open(&config).await;
    client.see_versions_go("k").await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_an_earlier_release_keeps_all_versions_until_told() {
    let mut config = short_lived("rounds-old");
    config.gc.life_time = None;
    let (node, _) = open(&config).await;
    node.stop().await;
    change_foundation(&config, None);
    let (node, mut client) = open(&config).await;
    client.put("k", "1").await;
    client.put("k", "2").await;
    client.wait_long().await;
    assert_eq!(client.count_versions("k").await, 2);
    node.stop().await;
    config.gc.life_time = short_lived("rounds-old-told").gc.life_time;
    let (node, mut client) = open(&config).await;
    until("the old version is gone", async || client.count_versions("k").await == 1).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn never_means_never() {
    let mut config = short_lived("rounds-never");
    let (node, mut client) = open(&config).await;
    client.see_versions_go("k").await;
    node.stop().await;
    config.gc.life_time = Some(GcLifeTime::Never);
    let (node, mut client) = open(&config).await;
    client.put("k", "3").await;
    client.wait_long().await;
    assert_eq!(client.count_versions("k").await, 2);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_are_ended_on_other_stores_too() {
    let first = Node::open(short_lived("rounds-1")).await.unwrap();
    let joins = |name: &str| {
        let join = vec![first.address().to_string()];
        Config { join, ..short_lived(name) }
    };
    let second = Node::open(joins("rounds-2")).await.unwrap();
    let third = Node::open(joins("rounds-3")).await.unwrap();
    let client = Client::of(&first, &first, b"").await;
    let to = second.store_id().0;
    until("the region is led by the second store", async || {
        let all = regions(&mut client.pd.clone(), client.cluster_id).await;
        if all[0].leader.is_some_and(|leader| leader.store_id == to) {
            return true;
        }
        let id = all[0].region.as_ref().unwrap().id;
        let name = "transfer-leader";
        let order = format!(r#"{{"name":"{name}","region_id":{id},"to_store_id":{to}}}"#);
        operator(&first, &order).await;
        false
    })
    .await;
    let mut client = Client::of(&first, &second, b"").await;
    let start = client.ts().await;
    assert_eq!(client.prewrite(prewrite(start, &[("lost", "1")])).await.errors, []);
    client.see_versions_go("k").await;
    assert!(!client.is_locked("lost").await);
    for node in [third, second, first] {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_stays_when_tidb_is_away_until_an_operator_says_otherwise() {
    let config = short_lived("rounds-tidb");
    let (node, _) = open(&config).await;
    let mut etcd = KvClient::connect(format!("http://{}", node.address())).await.unwrap();
    let key = bytes::Bytes::from("/tidb/server/minstartts/x");
    etcd.put(etcdserverpb::PutRequest {
        key: key.clone(),
        value: "0".into(),
        ..Default::default()
    })
    .await
    .unwrap();
    etcd.delete_range(etcdserverpb::DeleteRangeRequest { key, ..Default::default() })
        .await
        .unwrap();
    node.stop().await;
    let (node, mut client) = open(&config).await;
    client.see_versions_stay("k").await;
    assert_eq!(post(&node, "/pd/api/v1/config", r#"{"gc-collector":"self"}"#).await.0, 200);
    client.see_versions_go("k").await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_life_time_stays_without_its_setting_and_its_label() {
    let mut config = short_lived("rounds-sticky");
    config.gc.life_time = Some(GcLifeTime::Never);
    open(&config).await.0.stop().await;
    change_foundation(&config, Some(1_000));
    config.gc.life_time = None;
    let (node, mut client) = open(&config).await;
    ask(
        &node,
        "DELETE",
        &format!("/pd/api/v1/store/{}/label", node.store_id()),
        "\"gc-life-time\"",
    )
    .await;
    client.see_versions_stay("k").await;
    assert_eq!(post(&node, "/pd/api/v1/config", r#"{"gc-life-time":"1s"}"#).await.0, 200);
    client.see_versions_go("k").await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_collector_whose_target_is_refused_stops_the_rounds() {
    let (node, mut client) = open(&short_lived("rounds-refused")).await;
    let target = client.ts().await;
    client.see_versions_go("k").await;
    let request =
        pdpb::AdvanceTxnSafePointRequest { header: client.header(), target, keyspace_scope: None };
    let answer = client.pd.advance_txn_safe_point(request).await.unwrap().into_inner();
    assert!(answer.header.unwrap().error.unwrap().message.contains("ErrDecreasingTxnSafePoint"));
    client.see_versions_stay("k").await;

    // A backup that comes too late is told so.
    let storage_backend = Some(backup::StorageBackend {
        backend: Some(backup::storage_backend::Backend::Noop(backup::Noop {})),
    });
    let request =
        backup::BackupRequest { end_version: target, storage_backend, ..Default::default() };
    let mut store =
        backup::backup_client::BackupClient::connect(format!("http://{}", node.address()))
            .await
            .unwrap();
    let answer =
        store.backup(request).await.unwrap().into_inner().message().await.unwrap().unwrap();
    assert!(answer.error.as_ref().unwrap().msg.contains("GC life time is shorter"), "{answer:?}");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raw_keys_in_the_families_of_transactions_neither_go_nor_stop_collection() {
    let (node, mut client) = open(&short_lived("rounds-families")).await;
    let rows =
        [("write", &b"id\xff\xff\xff\xff\xff\xff\xff\xff"[..], "R1"), ("lock", b"x", "hello")];
    for (cf, key, value) in rows {
        let (context, cf) = (client.context(), cf.to_owned());
        let put = kvrpcpb::RawPutRequest {
            context,
            key: key.into(),
            value: value.into(),
            cf,
            ..Default::default()
        };
        client.kv.raw_put(put).await.unwrap();
    }
    client.see_versions_go("k").await;
    for (cf, key, value) in rows {
        let get = kvrpcpb::RawGetRequest {
            context: client.context(),
            key: key.into(),
            cf: cf.to_owned(),
        };
        assert_eq!(client.kv.raw_get(get).await.unwrap().into_inner().value, value);
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_negative_ratio_stops_collection_across_a_restart_until_it_is_taken_back() {
    let config = short_lived("rounds-ratio");
    let (node, _) = open(&config).await;
    assert_eq!(post(&node, "/config", r#"{"gc.ratio-threshold":"-1.0"}"#).await.0, 200);
    node.stop().await;
    let (node, mut client) = open(&config).await;
    assert!(
        ask(&node, "GET", "/config", "")
            .await
            .1
            .replace(' ', "")
            .contains("\"ratio-threshold\":-1")
    );
    client.see_versions_stay("k").await;
    // A client's safe point takes nothing either.
    let request =
        pdpb::UpdateGcSafePointRequest { header: client.header(), safe_point: client.ts().await };
    client.pd.update_gc_safe_point(request).await.unwrap();
    client.wait_long().await;
    assert_eq!(client.count_versions("k").await, 2);
    assert_eq!(post(&node, "/config", r#"{"gc.ratio-threshold":""}"#).await.0, 200);
    until("the old version is gone", async || client.count_versions("k").await == 1).await;
    node.stop().await;
}
