//! A commit is applied at most once, and `/outcome` has the last word on it.

use client::ApiVersion;
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::api::writes;
use super::{Api, Server, VERSIONS};

/// Reads and written keys. With a split at "m", they cover one and two regions, with and without
/// validation.
fn shapes() -> [(Value, &'static [&'static str]); 4] {
    let all = json!({ "ranges": [{}] });
    [(json!({}), &["a"]), (json!({}), &["a", "z"]), (all.clone(), &["a"]), (all, &["a", "z"])]
}

/// The commit timestamp, or null.
async fn outcome(api: &Api, commit: &Value, key: &str) -> Value {
    let question = json!({ "commit_id": commit["commit_id"], "key": key });
    let mut outcome = api.post("/outcome", &question).await.json();
    assert_eq!(outcome["committed"], outcome["commit_ts"].is_string());
    outcome["commit_ts"].take()
}

async fn version_count(api: &Api, key: &str) -> usize {
    api.get(&format!("/versions?key={key}")).await.json()["versions"].as_array().unwrap().len()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_copy_gets_the_same_answer_and_writes_nothing() {
    for version in VERSIONS {
        let server = Server::start(version).await;
        let api = &server.api;
        server.split(&["m"]).await;
        for (reads, keys) in shapes() {
            let commit = api.prepare(reads, keys, "first").await;
            let committed = api.post("/commit", &commit).await.json();
            assert_eq!(api.post("/commit", &commit).await.json(), committed);
            api.put_all(keys, "later").await;
            assert_eq!(api.post("/commit", &commit).await.json(), committed);
            for key in keys {
                assert_eq!(outcome(api, &commit, key).await, committed["commit_ts"]);
                assert_eq!(api.value(key).await, "later");
            }
        }
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_copies_on_two_nodes_agree_with_the_outcome_and_the_data() {
    let server = Server::start(ApiVersion::V1).await;
    server.split(&["m"]).await;
    let other = server.add_node().await;
    let api = &server.api;
    let mut applied = 0;
    for (round, (reads, keys)) in shapes().into_iter().cycle().take(24).enumerate() {
        let (value, last) = (round.to_string(), keys[keys.len() - 1]);
        let commit = api.prepare(reads, keys, &value).await;
        let copies = join_all([api, &other.api, api].map(|api| api.post("/commit", &commit)));
        let question = outcome(&other.api, &commit, last);
        let (copies, commit_ts) = match round % 3 {
            0 => (copies.await, question.await),
            _ => tokio::join!(copies, question),
        };
        for copy in copies {
            if commit_ts.is_null() {
                copy.fails(409, "conflict");
            } else {
                assert_eq!(copy.json()["commit_ts"], commit_ts, "{commit}");
            }
        }
        for found in api.values(keys).await.as_array().unwrap() {
            assert_eq!(*found == value, commit_ts.is_string(), "{commit}");
        }
        applied += usize::from(commit_ts.is_string());
        assert_eq!(version_count(api, "a").await, applied, "{commit}");
    }
    assert!(applied > 0);
    other.stop().await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_arrives_after_its_outcome_was_asked_is_refused() {
    let server = Server::start(ApiVersion::V1).await;
    let api = &server.api;
    server.split(&["m"]).await;
    for (reads, keys) in shapes() {
        for key in keys {
            let commit = api.prepare(reads.clone(), keys, "late").await;
            assert_eq!(outcome(api, &commit, key).await, Value::Null);
            // A later rollback must not erase the record of the first.
            outcome(api, &api.prepare(json!({}), keys, "").await, key).await;
            api.post("/commit", &commit).await.fails(409, "conflict");
            assert_eq!(outcome(api, &commit, "a").await, Value::Null);
        }
    }
    assert_eq!(api.values(&["a", "z"]).await, json!([null, null]));
    assert_eq!(version_count(api, "a").await, 0, "a rollback is no version");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_id_that_is_reused_for_other_writes_never_reports_success() {
    let server = Server::start(ApiVersion::V1).await;
    let api = &server.api;
    server.split(&["m"]).await;
    for (reads, keys) in shapes() {
        let deletion = json!([{ "key": "a", "value": null }]);
        for other in [writes(keys, "second"), writes(&["a", "b"], "first"), deletion] {
            let mut commit = api.prepare(reads.clone(), keys, "first").await;
            api.post("/commit", &commit).await.has_status(200);
            let before = api.get("/kv").await.json();
            commit["writes"] = other;
            api.post("/commit", &commit).await.fails(400, "invalid");
            assert_eq!(api.get("/kv").await.json()["items"], before["items"], "{commit}");
        }
    }
    server.stop().await;
}
