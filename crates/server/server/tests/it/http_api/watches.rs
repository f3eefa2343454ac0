//! Server-sent events: their order, resuming, and watchers that share a node.

use client::ApiVersion;
use futures_util::future::join_all;
use proto::kvrpcpb;
use proto::tikvpb::tikv_client::TikvClient;
use serde_json::json;

use super::api::Event;
use super::{Server, VERSIONS, keys_of, timestamp};
use crate::patience::{PATIENCE, until};

async fn open_watches(server: &Server) -> f64 {
    let head = "GET /metrics HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n";
    let address = server.node.address().to_string();
    let page = net::http::exchange(&net::Dialer::default(), &address, head, b"", PATIENCE).await;
    let page = String::from_utf8(page.unwrap().body).unwrap();
    page.lines().find_map(|line| line.strip_prefix("pontoon_http_watches ")?.parse().ok()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_has_a_transactions_changes_under_the_prefix() {
    for version in VERSIONS {
        let server = Server::start(version).await;
        let api = &server.api;
        server.split(&["job/2"]).await;
        api.put("job/1", "before the watch").await;
        let mut watch = api.watch("prefix=job/").await;
        api.put("job0", "outside").await;
        let writes = [
            json!({ "key": "job", "value": "outside" }),
            json!({ "key": "job/1", "value": null }),
            json!({ "key": "job/2", "value": "" }),
            json!({ "key": "job/3\n\nid: 1", "value": { "base64": "/w==" } }),
        ];
        let mut data = api.post("/commit", &json!({ "writes": writes })).await.json();
        data["changes"] = json!(writes[1..]);
        let id = Some(timestamp(&data["commit_ts"]));
        assert_eq!(watch.change().await, Some(Event { kind: "commit".into(), id, data }));
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_with_overlapping_prefixes_and_different_starts_get_each_commit_once() {
    let server = Server::start(ApiVersion::V1).await;
    let api = &server.api;
    let (mut commits, mut watches) = (vec![("ab", api.put("ab", "v").await)], Vec::new());
    for prefix in ["ab", "a", "", "ab", "b"] {
        let (past, now) = (commits[commits.len() / 2].1, commits[commits.len() - 1].1);
        let resuming = api.with("last-event-id", &past.to_string());
        watches.extend([
            (prefix, now, api.watch(&format!("prefix={prefix}")).await),
            (prefix, past, api.watch(&format!("prefix={prefix}&from={past}")).await),
            (prefix, past, resuming.watch(&format!("prefix={prefix}&from=1")).await),
        ]);
        drop(api.watch(&format!("prefix={prefix}")).await);
        for key in ["a", "ab", "abc", "b"] {
            commits.push((key, api.put(key, "v").await));
        }
    }
    for (prefix, from, watch) in &mut watches {
        let expected = commits.iter().filter(|(key, ts)| key.starts_with(*prefix) && *ts > *from);
        let expected: Vec<_> = expected.map(|(_, ts)| *ts).collect();
        assert_eq!(watch.commits(expected.len()).await, expected, "{prefix:?} from {from}");
    }
    let last = api.put_all(&["ab", "b"], "v").await;
    for (prefix, from, watch) in &mut watches {
        assert_eq!(watch.commits(1).await, [last], "{prefix:?} from {from}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_last_event_of_a_timestamp_has_the_id() {
    let server = Server::start(ApiVersion::V1).await;
    let api = &server.api;
    let from = api.put("start", "v").await;
    let live = api.watch("").await;
    // Concurrent one-phase commits often share a timestamp.
    let keys: Vec<_> = (0..64).map(|number| number.to_string()).collect();
    let mut commits = join_all(keys.iter().map(|key| api.put(key, "v"))).await;
    commits.sort_unstable();
    for mut watch in [live, api.watch(&format!("from={from}")).await] {
        for (index, ts) in commits.iter().enumerate() {
            let event = watch.change().await.unwrap();
            assert_eq!(timestamp(&event.data["commit_ts"]), *ts);
            assert_eq!(keys_of(&event.data["changes"]).len(), 1);
            assert_eq!(event.id, (commits.get(index + 1) != Some(ts)).then_some(*ts));
        }
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_range_resets_the_watches_that_it_overlaps() {
    let server = Server::start(ApiVersion::V1).await;
    let api = &server.api;
    let (mut inside, mut outside) = (api.watch("prefix=b").await, api.watch("prefix=z").await);
    let mut store = TikvClient::connect(format!("http://{}", server.node.address())).await.unwrap();
    let (start_key, end_key) = ("a".into(), "b5".into());
    let request = kvrpcpb::UnsafeDestroyRangeRequest { context: None, start_key, end_key };
    assert_eq!(store.unsafe_destroy_range(request).await.unwrap().into_inner().error, "");
    let Event { kind, data, .. } = inside.change().await.unwrap();
    assert_eq!((&*kind, &data["start"], &data["end"]), ("reset", &json!("b"), &json!("b5")));
    let after = api.put_all(&["b1", "z"], "v").await;
    assert_eq!(inside.commits(1).await, [after]);
    assert_eq!(outside.commits(1).await, [after]);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watcher_that_does_not_read_delays_nobody_and_can_resume() {
    let server = Server::start(ApiVersion::V1).await;
    let api = &server.api;
    let (mut stalled, mut reading) = (api.watch("").await, api.watch("").await);
    let mut commits = vec![api.put("small", "v").await];
    assert_eq!(reading.commits(1).await, commits);
    // More than the buffers of the sockets and of the node hold.
    let value = "v".repeat(1 << 20);
    for _ in 0..8 {
        commits.push(api.put_all(&["a", "b", "c", "d"], &value).await);
        assert_eq!(reading.commits(1).await, commits[commits.len() - 1..]);
    }
    // This takes 10 s of silence, in which the stalled watcher times out.
    let checkpoint = reading.event().await.unwrap();
    assert_eq!(checkpoint.kind, "checkpoint");
    assert_eq!(checkpoint.id, Some(timestamp(&checkpoint.data["ts"])));
    assert!(checkpoint.id >= commits.last().copied());
    until("one watch is left", async || open_watches(&server).await == 1.0).await;

    let mut seen = Vec::new();
    while let Some(event) = stalled.change().await {
        seen.extend(event.id);
        assert!(seen.len() < commits.len(), "the stream was kept");
    }
    let mut resumed = api.with("last-event-id", &seen.last().unwrap().to_string()).watch("").await;
    seen.extend(resumed.commits(commits.len() - seen.len()).await);
    assert_eq!(seen, commits);
    drop((reading, resumed));
    until("closed watches are freed", async || open_watches(&server).await == 0.0).await;
    server.stop().await;
}
