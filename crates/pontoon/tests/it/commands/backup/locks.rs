//! Clients that might hold a feed back: dead, slow, or in a loop.

use proto::cdcpb::change_data_client::ChangeDataClient;
use proto::cdcpb::{ChangeDataRequest, event};
use proto::kvrpcpb::{CommitRequest, Mutation, PrewriteRequest};
use proto::pdpb::UpdateGcSafePointRequest;
use proto::pdpb::pd_client::PdClient;
use serde_json::json;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::*;

const AN_HOUR_MS: u64 = 3_600_000;

impl Cluster {
    /// Prewrites the keys, with the first as the primary, as client-go does.
    async fn prewrite(&self, keys: &[String], lock_ttl: u64) -> TimeStamp {
        self.prewrite_at(self.now().await, keys, lock_ttl).await
    }

    async fn prewrite_at(&self, start_ts: TimeStamp, keys: &[String], lock_ttl: u64) -> TimeStamp {
        let (context, mut store) = self.first_region().await;
        for batch in keys.chunks(500) {
            let put = |key: &String| Mutation {
                key: key.clone().into(),
                value: "v".into(),
                ..<_>::default()
            };
            let prewrite = PrewriteRequest {
                context: context.clone(),
                mutations: batch.iter().map(put).collect(),
                primary_lock: keys[0].clone().into(),
                start_version: start_ts.0,
                min_commit_ts: start_ts.0 + 1,
                lock_ttl,
                ..<_>::default()
            };
            let answer = store.kv_prewrite(prewrite).await.expect("an answer").into_inner();
            assert_eq!((answer.region_error, answer.errors), (None, vec![]));
        }
        start_ts
    }

    async fn commit(&self, key: &'static str, start_ts: TimeStamp, at: TimeStamp) -> bool {
        let (context, mut store) = self.first_region().await;
        let (start_version, commit_version, keys) = (start_ts.0, at.0, vec![key.into()]);
        let commit =
            CommitRequest { context, start_version, commit_version, keys, ..<_>::default() };
        let answer = store.kv_commit(commit).await.expect("an answer").into_inner();
        (answer.region_error, answer.error) == (None, None)
    }

    /// A watch from `from` on gets a change that is made now, and no other.
    async fn watch_passes(&self, from: TimeStamp) {
        self.change(&[("k", Some("v"))]).await;
        let events = self.events(&["--from", &from.0.to_string()]);
        assert_eq!(events, [json!([{ "key": "k", "value": "v" }])]);
    }

    async fn has_locks(&self) -> bool {
        let (context, mut store) = self.first_region().await;
        let scan = proto::kvrpcpb::ScanLockRequest {
            context,
            max_version: u64::MAX,
            limit: 1,
            ..<_>::default()
        };
        !store.kv_scan_lock(scan).await.expect("an answer").into_inner().locks.is_empty()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_locks_are_resolved_however_many_they_are() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    let keys: Vec<_> = (0..16_500).map(|number| format!("{number:04000}")).collect();
    let start_ts = cluster.prewrite(&keys, 1_000).await;
    for number in 0..200 {
        cluster.prewrite(&[format!("single{number}")], 1_000).await;
    }
    let mut watch = cluster.begin_watch(&[]);
    cluster.watch_passes(start_ts).await;
    until("the locks are gone", async || !cluster.has_locks().await).await;
    watch.kill().and_then(|()| watch.wait()).expect("it is our child");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_living_transaction_is_pushed_and_commits_behind_the_watch() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    let start_ts = cluster.prewrite(&["slow".into(), "slow2".into()], AN_HOUR_MS).await;
    let early = cluster.now().await;
    cluster.watch_passes(start_ts).await;
    assert!(!cluster.commit("slow", start_ts, early).await, "the watch has passed that time");
    let before = cluster.now().await;
    assert!(cluster.commit("slow", start_ts, cluster.now().await).await);
    // The client dies before it has committed its other key.
    let events = cluster.events(&["--from", &before.0.to_string()]);
    assert_eq!(
        events,
        [json!([{ "key": "slow", "value": "v" }, { "key": "slow2", "value": "v" }])]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn min_resolved_ts_passes_an_expired_transaction_and_leaves_it_its_commit() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    let start_ts = cluster.prewrite(&["slow".into()], 1).await;
    let long_ago = TimeStamp::compose(start_ts.physical_ms() - 120_000, 0);
    cluster.prewrite_at(long_ago, &["dead".into()], 1).await;
    let later = cluster.now().await;
    let resolved = async || {
        let page = crate::metrics::page(cluster.node.address(), "/pd/api/v1/min-resolved-ts").await;
        let body = page.split_once("\r\n\r\n").expect("a body").1;
        body.parse::<serde_json::Value>().expect("JSON")["min_resolved_ts"].as_u64()
    };
    until("the timestamp moves", async || resolved().await > Some(later.0)).await;
    assert!(cluster.commit("slow", start_ts, cluster.now().await).await);
    until("the lock that expired long ago is gone", async || {
        resolved().await.is_some() && !cluster.has_locks().await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriber_in_a_loop_does_not_flood_the_log() {
    let mut cluster = Cluster::start(ApiVersion::V1).await;
    let (data, log) = (cluster.folder.path().join("data"), cluster.folder.path().join("log"));
    let safe_point = cluster.now().await.0;
    let header = Some(proto::pdpb::RequestHeader {
        cluster_id: cluster.db.link().placement().cluster_id(),
        ..<_>::default()
    });
    let mut pd = PdClient::connect(cluster.url()).await.expect("it serves");
    pd.update_gc_safe_point(UpdateGcSafePointRequest { header, safe_point }).await.expect("set");
    drop(cluster.node);
    cluster.node = Node::start_with_log(&data, &[], fs::File::create(&log).expect("a file").into());
    cluster.db =
        remote::connect(cluster.node.address(), ApiVersion::V1, 1).await.expect("it serves");
    let context = cluster.first_region().await.0.expect("a context");
    let (requests, sent) = mpsc::channel(1);
    let mut feed = ChangeDataClient::connect(cluster.url()).await.expect("it serves");
    let mut events = feed.event_feed(ReceiverStream::new(sent)).await.expect("open").into_inner();
    let (region_id, region_epoch) = (context.region_id, context.region_epoch);
    let (mut refusals, mut request_id) = (0, 0);
    while refusals < 300 {
        request_id += 1;
        let checkpoint_ts = 1;
        let request = ChangeDataRequest {
            region_id,
            region_epoch,
            request_id,
            checkpoint_ts,
            ..<_>::default()
        };
        requests.send(request).await.expect("the stream is open");
        let answer = events.message().await.expect("an answer").expect("the stream is open");
        refusals += answer
            .events
            .iter()
            .filter(|it| match &it.event {
                Some(event::Event::Error(error)) => {
                    error.server_is_busy.as_ref().is_some_and(|it| it.backoff_ms > 0)
                }
                _ => false,
            })
            .count();
    }
    assert!(cluster.node.stop());
    let log = fs::read_to_string(log).expect("it can be read");
    let warnings = log.matches("a changefeed cannot be served").count();
    assert!((20..=60).contains(&warnings) && log.contains("repeated lines are left out"), "{log}");
}
