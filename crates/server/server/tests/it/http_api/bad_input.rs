//! A bad request gets a status, a code and a sentence, and writes nothing.

use axum::body::Body;
use bytes::Bytes;
use client::ApiVersion;
use futures_util::stream;
use proto::pdpb;
use serde_json::{Value, json};

use super::api::{Response, writes};
use super::{Api, Server, VERSIONS};
use crate::patience::until;

async fn assert_nothing_is_written(server: Server) {
    assert_eq!(server.api.get("/kv?keyspace=DEFAULT").await.json()["items"], json!([]));
    server.stop().await;
}

/// Sends the timestamp to each place that takes one.
async fn requests_at(api: &Api, ts: &str) -> Vec<Response> {
    let mut responses = vec![api.with("last-event-id", ts).get("/watch").await];
    for target in ["/kv/k?at=", "/kv?at=", "/watch?from="] {
        responses.push(api.get(&format!("{target}{ts}")).await);
    }
    let writes = writes(&["new"], "v");
    let id = api.post("/read", &json!({})).await.json()["commit_id"].take();
    for (target, body) in [
        ("/read", json!({ "at": ts, "keys": ["k"] })),
        ("/commit", json!({ "snapshot": ts, "writes": writes })),
        ("/commit", json!({ "snapshot": ts, "commit_id": id, "writes": writes })),
        ("/commit", json!({ "snapshot": ts, "reads": { "keys": ["k"] }, "writes": writes })),
    ] {
        responses.push(api.post(target, &body).await);
    }
    responses
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_path_query_or_header_is_named() {
    let server = Server::start(ApiVersion::V1).await;
    let api = &server.api;
    for (method, target, named) in [
        ("PUT", "/kv/", "key"),
        ("PUT", "/kv/a%", "%"),
        ("PUT", "/kv/a%4", "%"),
        ("PUT", "/kv/a%zz", "%"),
        ("PUT", "/kv/a%+1", "%"),
        ("PUT", "/kv/k?ttl=5", "ttl"),
        ("PUT", "/kv/k?at=1", "at"),
        ("PUT", "/kv/k?keyspace=blue", "keyspace"),
        ("GET", "/kv?prefix=%g0", "%"),
        ("GET", "/kv?prefix=a&prefix=b", "prefix"),
        ("GET", "/kv?prefix=a&start=b", "prefix"),
        ("GET", "/kv?start=b&end=a&reverse=true", "start"),
        ("GET", "/kv?limit=0", "limit"),
        ("GET", "/kv?limit=-1", "limit"),
        ("GET", "/kv?reverse=maybe", "reverse"),
        ("GET", "/kv?cursor=nonsense", "cursor"),
        ("GET", "/versions", "key"),
        ("GET", "/versions?key=", "key"),
    ] {
        let message = api.send(method, target, "").await.fails(400, "invalid");
        assert!(message.contains(named), "{target}: {message}");
    }
    for header in ["if-match", "if-none-match", "content-encoding", "content-range"] {
        let message =
            api.with(header, "nonsense").send("PUT", "/kv/k", "").await.fails(400, "invalid");
        assert!(message.to_lowercase().contains(header), "{message}");
    }
    let commit = json!({ "writes": writes(&["k"], "v") });
    api.with("if-match", "*").post("/commit", &commit).await.fails(400, "invalid");
    assert_nothing_is_written(server).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_body_is_refused_as_a_whole() {
    let server = Server::start(ApiVersion::V2).await;
    let api = &server.api;
    for target in ["/read", "/commit", "/outcome"] {
        for body in [&b"{"[..], b"", b"[]", b"{} {}", b"\xff", br#"{"colour":1}"#, &[b'['; 10_000]]
        {
            api.send("POST", target, body).await.fails(400, "invalid");
        }
    }
    for write in [
        r#"{"key":"b"}"#,
        r#"{"key":"a","value":"twice"}"#,
        r#"{"key":"","value":"v"}"#,
        r#"{"key":"b","value":1}"#,
        r#"{"key":"b","value":"\ud800"}"#,
        r#"{"key":"b","value":"\x41"}"#,
        r#"{"key":"b","value":"v","ttl":1}"#,
        r#"{"key":"b","value":{"base64":"!"}}"#,
        r#"{"key":"b","value":{"base64":"","hex":""}}"#,
    ] {
        let body = format!(r#"{{"writes":[{{"key":"a","value":"v"}},{write}]}}"#);
        api.send("POST", "/commit", body).await.fails(400, "invalid");
    }
    let good = api.prepare(json!({ "keys": ["k"] }), &["a"], "v").await;
    let later = api.prepare(json!({}), &[], "").await;
    for (field, value) in [
        ("snapshot", Value::Null),
        ("snapshot", json!(1)),
        ("snapshot", later["snapshot"].clone()),
        ("commit_id", good["snapshot"].clone()),
        ("commit_id", json!("c7fffffffffffffff")),
        ("reads", json!({ "key": ["k"] })),
        ("reads", json!({ "ranges": [{ "prefix": "a", "limit": 1 }] })),
        ("reads", json!({ "ranges": [{ "prefix": "a", "end": "b" }] })),
    ] {
        let mut commit = good.clone();
        commit[field] = value;
        api.post("/commit", &commit).await.fails(400, "invalid");
    }
    for (target, body) in [
        ("/read", json!({ "keys": [""] })),
        ("/read", json!({ "ranges": [{ "limit": 0 }] })),
        ("/outcome", json!({ "commit_id": good["commit_id"] })),
        ("/outcome", json!({ "commit_id": "c7fffffffffffffff", "key": "a" })),
    ] {
        api.post(target, &body).await.fails(400, "invalid");
    }
    assert_nothing_is_written(server).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_malformed_or_future_timestamp_is_refused_and_moves_no_clock() {
    let server = Server::start(ApiVersion::V1).await;
    let api = &server.api;
    let in_an_hour = server.db.timestamp().await.unwrap().0 + (3_600_000 << 18);
    for ts in ["now", "-1", "18446744073709551616", &u64::MAX.to_string(), &in_an_hour.to_string()]
    {
        for response in requests_at(api, ts).await {
            response.fails(400, "invalid");
        }
    }
    assert!(api.put("k", "v").await < in_an_hour);
    api.delete("k").await;
    assert_nothing_is_written(server).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timestamp_below_the_safe_point_is_too_old() {
    let server = Server::with_settings(ApiVersion::V1, "gc.poll-interval = '100ms'").await;
    let Server { api, db, .. } = &server;
    let commit = api.prepare(json!({}), &["k", "l"], "old").await;
    let committed = api.post("/commit", &commit).await.json();
    let old = committed["commit_ts"].as_str().unwrap();
    let page = api.get("/kv?limit=1").await.json();
    api.delete("k").await;
    api.delete("l").await;
    let (placement, safe_point) = (db.link().placement(), db.timestamp().await.unwrap().0);
    let request = pdpb::UpdateGcSafePointRequest { header: placement.header(), safe_point };
    placement.leader().update_gc_safe_point(request).await.unwrap();
    until("GC has run", async || api.get("/versions?key=k").await.json()["versions"][1].is_null())
        .await;

    for response in requests_at(api, old).await {
        response.fails(410, "too_old");
    }
    let cursor = page["cursor"].as_str().unwrap();
    api.get(&format!("/kv?limit=1&cursor={cursor}")).await.fails(410, "too_old");
    // The commit's record is gone, so "nothing was written" would be false.
    let question = json!({ "commit_id": commit["commit_id"], "key": "k" });
    api.post("/outcome", &question).await.fails(504, "unknown_outcome");
    api.post("/commit", &commit).await.fails(504, "unknown_outcome");
    assert_nothing_is_written(server).await;
}

/// For each limit, a request that exceeds it by `excess`.
async fn requests_at_the_limits(api: &Api, excess: usize) -> Vec<Response> {
    let keys: Vec<_> = (0..10_000 + excess).map(|number| format!("{number:05}")).collect();
    let ranges = |count: usize| -> Value {
        keys[..count + excess].iter().map(|key| json!({ "prefix": key })).collect()
    };
    let (key, value) = ("k".repeat(7_000 + excess), "v".repeat((4 << 20) + excess));
    let mut responses = vec![api.get(&format!("/kv?limit={}", keys.len())).await];
    for reads in [json!({ "keys": keys }), json!({ "ranges": ranges(1_000) })] {
        responses.push(api.post("/commit", &api.prepare(reads, &["a"], "v").await).await);
    }
    for (target, body) in [
        ("/read", json!({ "keys": keys })),
        ("/read", json!({ "ranges": ranges(100) })),
        ("/commit", json!({ "writes": writes(&keys, "v") })),
        ("/commit", json!({ "writes": writes(&["a", &key], "v") })),
        ("/commit", json!({ "writes": writes(&["a"], &value) })),
    ] {
        responses.push(api.post(target, &body).await);
    }
    responses.push(api.send("PUT", &format!("/kv/{key}"), "").await);
    let chunked = Body::from_stream(stream::iter([std::io::Result::Ok(value)]));
    responses.push(api.send("PUT", "/kv/a", chunked).await);
    responses
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_at_a_limit_is_served() {
    for version in VERSIONS {
        let server = Server::start(version).await;
        for Response { request, status, body, .. } in requests_at_the_limits(&server.api, 0).await {
            assert!(status < 300, "{request}: {body:?}");
        }
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_above_a_limit_is_too_large() {
    let server = Server::start(ApiVersion::V1).await;
    for response in requests_at_the_limits(&server.api, 1).await {
        response.fails(413, "too_large");
    }
    assert_nothing_is_written(server).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_that_is_announced_as_too_large_is_refused_before_it_is_sent() {
    for (memory, limit) in [("192MiB", 12 << 20), ("512MiB", 16 << 20)] {
        let settings = format!("memory-limit = '{memory}'");
        let server = Server::with_settings(ApiVersion::V1, &settings).await;
        let api = server.api.with("expect", "100-continue");
        let api = api.with("content-length", &format!("{}", limit + 1));
        let body = Body::from_stream(stream::pending::<std::io::Result<Bytes>>());
        api.send("POST", "/commit", body).await.fails(413, "too_large");
        assert_nothing_is_written(server).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_transactions_says_so() {
    let server = Server::start(ApiVersion::V1Ttl).await;
    for method in ["GET", "PUT"] {
        let message = server.api.send(method, "/kv/k", "").await.fails(400, "invalid");
        assert!(message.contains("no transactions"), "{message}");
    }
    server.stop().await;
}
