//! Timestamps that placement gave out are believed, however long nobody asked it.

use futures_util::{StreamExt, stream};
use proto::{kvrpcpb, pdpb};

use super::bench::{Client, one_node, prewrite};

/// How far ahead of placement stores believe timestamps without asking.
const BELIEVED_MS: u64 = 60_000;

/// As many as one request may ask for.
const STEP_MS: u32 = 14_000;

/// A timestamp that is later than what the store believes by what it last heard: as if the node had
/// been idle. Placement gives out all in between.
async fn much_later(client: &mut Client) -> u64 {
    let first = client.ts().await;
    loop {
        let cluster_id = client.cluster_id;
        let header = Some(pdpb::RequestHeader { cluster_id, ..Default::default() });
        let request = pdpb::TsoRequest { header, count: STEP_MS << 18, ..Default::default() };
        let mut answers = client.pd.tso(stream::iter([request])).await.unwrap().into_inner();
        let ts = answers.next().await.unwrap().unwrap().timestamp.unwrap();
        let ts = (ts.physical as u64) << 18 | ts.logical as u64;
        if ts > first + ((BELIEVED_MS + 5_000) << 18) {
            return ts;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gets_that_come_together_are_believed() {
    let (node, mut client) = one_node("believed").await;
    client.put("k", "v").await;
    let version = much_later(&mut client).await;
    let get = |key: &str| {
        let context = client.context();
        let key = key.to_owned().into();
        kvrpcpb::GetRequest { context, key, version, ..Default::default() }
    };
    let gets = [(1, get("k")), (2, get("nothing"))];
    let mut values = Vec::new();
    for (id, answer) in client.gets(gets).await {
        assert_eq!((answer.region_error, answer.error), (None, None));
        values.push((id, answer.value));
    }
    assert_eq!(values, [(1, "v".into()), (2, "".into())]);
    node.stop().await;
}

/// Some clients make timestamps by their own clocks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_may_be_a_minute_ahead_and_not_more() {
    let (node, mut client) = one_node("drift").await;
    let ahead = async |client: &mut Client, ms: u64| client.ts().await + (ms << 18);
    let start = ahead(&mut client, 50_000).await;
    let done = client.prewrite(prewrite(start, &[("k", "v")])).await;
    assert_eq!(done, kvrpcpb::PrewriteResponse::default());
    let committed = client.commit(&["k"], start, start + 1).await;
    assert_eq!((committed.region_error, committed.error), (None, None));
    let version = ahead(&mut client, 55_000).await;
    assert_eq!(client.value("k", version).await.as_deref(), Some("v"));
    let version = ahead(&mut client, BELIEVED_MS + 30_000).await;
    let refused = client.get("k", version).await.region_error.unwrap();
    assert!(refused.message.contains("invalid max_ts update"), "{refused:?}");
    node.stop().await;
}
