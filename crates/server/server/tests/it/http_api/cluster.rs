//! Requests to a node that must ask other nodes for everything.

use client::ApiVersion;
use serde_json::json;

use super::{Server, keys_of, timestamp};
use crate::patience::until;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_leads_nothing_serves_every_route() {
    let leader = Server::start(ApiVersion::V2).await;
    leader.split(&["m"]).await;
    let follower = leader.add_node().await;
    let store = follower.node.store_id().0;
    let evict = json!({ "name": "evict-leader-scheduler", "store_id": store });
    leader.administer("POST", "/pd/api/v1/schedulers", evict).await;
    leader.administer("POST", "/pd/api/v2/keyspaces", json!({ "name": "blue" })).await;
    until("the second node leads nothing", async || {
        let regions = leader.db.link().placement().regions(b"", 100).await.unwrap();
        regions.iter().all(|region| region.leader.is_some_and(|peer| peer.store_id != store))
    })
    .await;

    let api = &follower.api;
    let mut watch = api.watch("").await;
    let reads = json!({ "ranges": [{}] });
    let stale = api.prepare(reads.clone(), &["a"], "stale").await;
    let first = api.put("k", "v").await;
    assert_eq!(api.get("/kv/k").await.etag(), first);
    api.post("/commit", &stale).await.fails(409, "conflict");
    leader.split(&["c"]).await;
    let commit = leader.api.prepare(reads, &["a", "z"], "v").await;
    let second = timestamp(&api.post("/commit", &commit).await.json()["commit_ts"]);
    let question = json!({ "commit_id": commit["commit_id"], "key": "z" });
    assert_eq!(timestamp(&api.post("/outcome", &question).await.json()["commit_ts"]), second);
    assert_eq!(keys_of(&api.get("/kv?reverse=true").await.json()["items"]), ["z", "k", "a"]);
    let listed = api.get("/versions?key=k").await.json();
    assert_eq!(timestamp(&listed["versions"][0]["commit_ts"]), first);
    assert_eq!(watch.commits(2).await, [first, second]);
    let mut resumed = leader.api.with("last-event-id", &first.to_string()).watch("").await;
    assert_eq!(resumed.commits(1).await, [second]);

    // The largest value is above gRPC's default limit for a message.
    let large = "v".repeat(4 << 20);
    api.put("k?keyspace=blue", &large).await;
    assert!(api.value("k?keyspace=blue").await == large);
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_majority_answers_unavailable() {
    let first = Server::start(ApiVersion::V1).await;
    let second = first.add_node().await;
    let api = &second.api;
    api.put("k", "v").await;
    first.stop().await;
    let requests = [("GET", "/kv/k"), ("PUT", "/kv/k"), ("GET", "/kv"), ("GET", "/watch")];
    let requests = requests.map(|(method, target)| api.send(method, target, ""));
    for response in futures_util::future::join_all(requests).await {
        response.fails(503, "unavailable");
    }
    second.stop().await;
}
