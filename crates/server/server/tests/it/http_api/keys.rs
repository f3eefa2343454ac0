//! Single keys, their versions, and keyspaces.

use base::TimeStamp;
use client::{ApiVersion, TxnOptions};
use futures_util::future::join_all;
use serde_json::json;

use super::{Server, VERSIONS, timestamp};

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_written_read_and_deleted_and_keeps_its_past() {
    for version in VERSIONS {
        let server = Server::start(version).await;
        let api = &server.api;
        api.get("/kv/k").await.fails(404, "not_found");
        api.delete("absent").await;
        let (first, second) = (api.put("k", "one").await, api.put("k", "").await);
        let empty = api.get("/kv/k").await;
        assert_eq!((empty.status, empty.etag(), empty.body.len()), (200, second, 0));
        assert_eq!(api.values(&["k", "absent", "k"]).await, json!(["", null, ""]));
        assert_eq!(api.get("/kv").await.json()["items"], json!([{ "key": "k", "value": "" }]));
        assert_eq!(api.send("HEAD", "/kv/k", "").await.has_status(200).etag(), second);
        api.delete("k").await;
        api.get("/kv/k").await.fails(404, "not_found");

        for at in [first, second - 1] {
            let past = api.get(&format!("/kv/k?at={at}")).await;
            assert_eq!((past.has_status(200).etag(), &past.body[..]), (first, &b"one"[..]));
        }
        api.get(&format!("/kv/k?at={}", first - 1)).await.fails(404, "not_found");
        let listed = api.get("/versions?key=k").await.json();
        let versions = json!([
            { "commit_ts": listed["versions"][0]["commit_ts"], "deleted": true },
            { "commit_ts": second.to_string(), "deleted": false },
            { "commit_ts": first.to_string(), "deleted": false },
        ]);
        assert_eq!(listed, json!({ "versions": versions, "more": false }));
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn any_bytes_are_the_same_key_in_a_path_in_json_and_over_grpc() {
    for version in VERSIONS {
        let server = Server::start(version).await;
        let Server { api, db, .. } = &server;
        for (path, key, in_json) in [
            ("/a//b/", &b"/a//b/"[..], json!("/a//b/")),
            ("../c/.", b"../c/.", json!("../c/.")),
            ("d%2Fe%3f%2541", b"d/e?%41", json!("d/e?%41")),
            ("f+g%20%00%0A%22", b"f+g \0\n\"", json!("f+g \0\n\"")),
            ("%C3%A9", "é".as_bytes(), json!("é")),
            ("%FF", b"\xff", json!({ "base64": "/w==" })),
        ] {
            let written = TimeStamp(api.put(path, "path").await);
            assert_eq!(db.snapshot_at(written).get(key).await.unwrap().unwrap(), "path");

            let mut txn = db.begin(TxnOptions::optimistic()).await.unwrap();
            txn.put(key, key).await.unwrap();
            let written = txn.commit().await.unwrap().unwrap();
            let got = api.get(&format!("/kv/{path}")).await;
            assert_eq!((got.etag(), &got.body[..]), (written.0, key));
            let prefix = path.replace('+', "%2B").replace("%20", "+");
            let page = api.get(&format!("/kv?prefix={prefix}")).await.json();
            assert_eq!(page["items"], json!([{ "key": in_json, "value": in_json }]));

            let writes = json!([{ "key": in_json, "value": { "base64": "/gA=" } }]);
            api.post("/commit", &json!({ "writes": writes })).await.has_status(200);
            assert_eq!(api.value(path).await, b"\xfe\0"[..]);
        }
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conditional_request_compares_the_etag() {
    let server = Server::start(ApiVersion::V1).await;
    let api = &server.api;
    let with = |name, etag: u64| api.with(name, &format!("\"{etag}\""));
    let if_absent = api.with("if-none-match", "*");
    with("if-match", 1).send("PUT", "/kv/k", "no").await.fails(412, "precondition_failed");
    let old = if_absent.send("PUT", "/kv/k", "").await.has_status(204).etag();
    if_absent.send("PUT", "/kv/k", "no").await.fails(412, "precondition_failed");
    let new = with("if-match", old).send("PUT", "/kv/k", "new").await.has_status(204).etag();
    for method in ["PUT", "DELETE"] {
        with("if-match", old).send(method, "/kv/k", "").await.fails(412, "precondition_failed");
    }
    assert_eq!(with("if-none-match", old).value("k").await, "new");
    assert_eq!(with("if-none-match", new).get("/kv/k").await.has_status(304).etag(), new);
    with("if-match", new).delete("k").await;
    if_absent.put("k", "again").await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_concurrent_conditional_puts_wins() {
    let server = Server::start(ApiVersion::V1).await;
    let mut api = server.api.with("if-none-match", "*");
    for _ in 0..3 {
        let mut puts = join_all((0..8).map(|_| api.send("PUT", "/kv/k", "v"))).await;
        puts.sort_by_key(|put| put.status);
        for loser in &puts[1..] {
            loser.fails(412, "precondition_failed");
        }
        api = server.api.with("if-match", &format!("\"{}\"", puts[0].has_status(204).etag()));
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_puts_of_one_key_all_succeed_and_the_newest_100_are_listed() {
    let server = Server::start(ApiVersion::V1).await;
    let api = &server.api;
    let mut etags = Vec::new();
    for _ in 0..4 {
        etags.extend(join_all((0..32).map(|_| api.put("k", "v"))).await);
    }
    etags.sort_by(|a, b| b.cmp(a));
    let listed = api.get("/versions?key=k").await.json();
    let versions = listed["versions"].as_array().unwrap();
    let versions: Vec<_> = versions.iter().map(|it| timestamp(&it["commit_ts"])).collect();
    assert_eq!((&versions[..], &listed["more"]), (&etags[..100], &json!(true)));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keyspaces_lie_apart_on_every_route() {
    let server = Server::start(ApiVersion::V2).await;
    let Server { api, db, .. } = &server;
    assert!(api.get("/kv?keyspace=blue").await.fails(400, "invalid").contains("blue"));
    server.administer("POST", "/pd/api/v2/keyspaces", json!({ "name": "blue" })).await;
    let (mut blue, mut default) = (api.watch("keyspace=blue").await, api.watch("").await);
    let commit = api.prepare(json!({ "ranges": [{}] }), &["k"], "blue").await;
    let first = api.put("k", "DEFAULT").await;
    let committed = api.post("/commit?keyspace=blue", &commit).await.json();
    let in_blue = timestamp(&committed["commit_ts"]);

    for (name, id, written) in [("DEFAULT", 0, first), ("blue", 1, in_blue)] {
        assert_eq!(api.value(&format!("k?keyspace={name}")).await, name);
        let scans = json!({ "ranges": [{}, { "reverse": true }] });
        let read = api.post(&format!("/read?keyspace={name}"), &scans).await.json();
        let range = json!({ "items": [{ "key": "k", "value": name }], "more": false });
        assert_eq!(read["ranges"], json!([range, range]));
        assert_eq!(api.get(&format!("/kv?keyspace={name}")).await.json()["items"], range["items"]);
        let listed = api.get(&format!("/versions?key=k&keyspace={name}")).await.json();
        assert_eq!(timestamp(&listed["versions"][0]["commit_ts"]), written);
        let snapshot = db.in_keyspace(id).snapshot().await.unwrap();
        assert_eq!(snapshot.get(b"k").await.unwrap().unwrap(), name);
    }
    let question = json!({ "commit_id": commit["commit_id"], "key": "k" });
    assert_eq!(api.post("/outcome?keyspace=blue", &question).await.json()["committed"], true);
    let last = api.put("k", "last").await;
    assert_eq!(blue.commits(1).await, [in_blue]);
    assert_eq!(default.commits(2).await, [first, last]);
    server.stop().await;
}
