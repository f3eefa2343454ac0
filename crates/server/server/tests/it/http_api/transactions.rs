//! `/read` and `/commit`: snapshots, atomicity and isolation.

use client::{ApiVersion, TxnOptions};
use futures_util::future::join_all;
use serde_json::json;

use super::{Server, VERSIONS, keys_of, timestamp};

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_reads_one_snapshot_and_commits_across_regions() {
    for version in VERSIONS {
        let server = Server::start(version).await;
        let api = &server.api;
        server.split(&["j"]).await;
        api.put_all(&["a", "job/1", "job/2"], "1").await;
        let backwards = json!({ "start": "a", "end": "job/2", "reverse": true, "keys_only": true });
        let mut request =
            json!({ "keys": ["b", "a"], "ranges": [{ "prefix": "job/", "limit": 1 }, backwards] });
        let read = api.post("/read", &request).await.json();
        assert_eq!(read["values"], json!([null, "1"]));
        let ranges = json!([
            { "items": [{ "key": "job/1", "value": "1" }], "more": true },
            { "items": [{ "key": "job/1" }, { "key": "a" }], "more": false },
        ]);
        assert_eq!(read["ranges"], ranges);

        let commit = json!({
            "snapshot": read["snapshot"],
            "commit_id": read["commit_id"],
            "reads": { "keys": ["a", "b"], "ranges": [{ "start": "job/", "end": "job/1\0" }] },
            "writes": [{ "key": "a", "value": "2" }, { "key": "job/1", "value": null }],
        });
        let committed = timestamp(&api.post("/commit", &commit).await.json()["commit_ts"]);
        for (at, values) in [(committed - 1, json!(["1", "1"])), (committed, json!(["2", null]))] {
            let request = json!({ "at": at.to_string(), "keys": ["a", "job/1"] });
            assert_eq!(api.post("/read", &request).await.json()["values"], values);
        }
        request["at"] = read["snapshot"].clone();
        let mut again = api.post("/read", &request).await.json();
        assert_ne!(again["commit_id"], read["commit_id"]);
        again["commit_id"] = read["commit_id"].clone();
        assert_eq!(again, read);
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_conflicts_exactly_if_what_it_read_or_writes_has_changed() {
    for version in VERSIONS {
        let server = Server::start(version).await;
        let api = &server.api;
        server.split(&["e", "m"]).await;
        api.put_all(&["b", "d"], "old").await;
        let range = json!({ "ranges": [{ "start": "c", "end": "g" }] });
        for (reads, method, changed, conflicts) in [
            (&json!({ "keys": ["b"] }), "PUT", "b", true),
            (&json!({ "keys": ["b"] }), "DELETE", "b", true),
            (&json!({ "keys": ["absent"] }), "PUT", "absent", true),
            (&json!({ "keys": ["b"] }), "PUT", "b%00", false),
            (&range, "PUT", "c", true),
            (&range, "DELETE", "d", true),
            (&range, "PUT", "f", true),
            (&range, "PUT", "g", false),
            (&json!({ "ranges": [{ "prefix": "a" }] }), "PUT", "a%FF", true),
            (&json!({ "ranges": [{ "prefix": "a" }] }), "PUT", "b", false),
            (&json!({ "ranges": [{}] }), "PUT", "%FF", true),
            (&json!({}), "PUT", "b", false),
            (&json!({}), "PUT", "z", true),
        ] {
            let case = format!("{reads} {method} {changed}");
            let commit = api.prepare(reads.clone(), &["a", "z"], &case).await;
            api.send(method, &format!("/kv/{changed}"), "").await.has_status(204);
            let before = api.values(&["a", "z"]).await;
            let response = api.post("/commit", &commit).await;
            if conflicts {
                response.fails(409, "conflict");
                assert_eq!(api.values(&["a", "z"]).await, before, "{case}");
            } else {
                response.has_status(200);
                assert_eq!(api.values(&["a", "z"]).await, json!([case, case]));
            }
        }
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_between_the_snapshot_and_a_later_id_conflicts() {
    let server = Server::start(ApiVersion::V1).await;
    let api = &server.api;
    let snapshot = api.put("k", "old").await.to_string();
    api.put("k", "new").await;
    let read = json!({ "keys": ["k"] });
    for (reads, written) in [(&json!({}), "k"), (&read, "k"), (&read, "other")] {
        let mut commit = api.prepare(reads.clone(), &[written], "lost").await;
        commit["snapshot"] = json!(snapshot);
        api.post("/commit", &commit).await.fails(409, "conflict");
        commit.as_object_mut().unwrap().remove("commit_id");
        api.post("/commit", &commit).await.fails(409, "conflict");
    }
    assert_eq!(api.values(&["k", "other"]).await, json!(["new", null]));
    let read_only = json!({ "snapshot": snapshot, "reads": read, "writes": [] });
    assert_eq!(api.post("/commit", &read_only).await.json(), json!({ "commit_ts": null }));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grpc_writer_causes_a_conflict_with_every_commit_protocol() {
    let server = Server::start(ApiVersion::V2).await;
    let Server { api, db, .. } = &server;
    let one_phase = TxnOptions::optimistic();
    let async_commit = TxnOptions { one_pc: false, ..one_phase.clone() };
    for options in [one_phase, async_commit, TxnOptions::pessimistic().two_phases()] {
        let mut txn = db.begin(options).await.unwrap();
        txn.put(b"job/1", "v").await.unwrap();
        let reads = json!({ "ranges": [{ "prefix": "job/" }] });
        let commit = api.prepare(reads, &["idle"], "yes").await;
        txn.commit().await.unwrap();
        assert!(api.post("/commit", &commit).await.fails(409, "conflict").contains("job/1"));
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_commits_cause_no_write_skew() {
    let server = Server::start(ApiVersion::V1).await;
    let api = &server.api;
    for round in 0..20 {
        // Each transaction has seen that no seat is taken, and takes its own.
        let seats = ["a", "b", "c"].map(|seat| format!("{round}/{seat}"));
        let reads = match round % 2 {
            0 => json!({ "keys": seats }),
            _ => json!({ "ranges": [{ "prefix": format!("{round}/") }] }),
        };
        let mut commits = Vec::new();
        for seat in &seats {
            commits.push(api.prepare(reads.clone(), &[seat], "taken").await);
        }
        let responses = join_all(commits.iter().map(|commit| api.post("/commit", commit))).await;
        let page = api.get(&format!("/kv?prefix={round}/")).await.json();
        let taken = keys_of(&page["items"]);
        assert!(taken.len() <= 1, "{taken:?}");
        for (seat, response) in seats.iter().zip(responses) {
            response.has_status(if taken == [seat] { 200 } else { 409 });
        }
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_node_retries_a_commit_that_only_writes() {
    let server = Server::start(ApiVersion::V1).await;
    let api = &server.api;
    server.split(&["m"]).await;
    let values = ["1", "2", "3", "4", "5", "6", "7", "8"];
    let commits = join_all(values.map(|value| api.put_all(&["a", "z"], value))).await;
    let (_, last) = commits.into_iter().zip(values).max().unwrap();
    assert_eq!(api.values(&["a", "z"]).await, json!([last, last]));
    server.stop().await;
}
