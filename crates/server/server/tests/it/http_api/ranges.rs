//! Pages and cursors, across regions.

use client::ApiVersion;
use serde_json::{Value, json};

use super::{Api, Server, VERSIONS, keys_of};

/// Follows the cursors from `page` to the end, and returns all items.
async fn follow(api: &Api, target: &str, mut page: Value) -> Value {
    let (snapshot, mut items) = (page["snapshot"].clone(), Vec::new());
    for _ in 0..20 {
        assert_eq!(page["snapshot"], snapshot);
        items.append(page["items"].as_array_mut().unwrap());
        let Some(cursor) = page["cursor"].as_str() else { return items.into() };
        page = api.get(&format!("{target}&cursor={cursor}")).await.json();
    }
    panic!("{target} does not end");
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_cover_a_range_in_both_directions() {
    const KEYS: [&str; 7] = ["a", "b", "b\0", "b/1", "b/2", "c", "z"];
    for version in VERSIONS {
        let server = Server::start(version).await;
        let api = &server.api;
        api.put_all(&KEYS, "v").await;
        server.split(&["b/2", "d", "e"]).await;
        for (range, expected) in [
            ("start=&end=", &KEYS[..]),
            ("prefix=", &KEYS[..]),
            ("prefix=b", &KEYS[1..5]),
            ("start=b&end=b/2", &KEYS[1..4]),
            ("start=b/2", &KEYS[4..]),
            ("end=z", &KEYS[..6]),
            ("prefix=d", &[][..]),
            ("start=b&end=b", &[][..]),
        ] {
            for (limit, reverse) in [(1, false), (1, true), (3, false), (3, true)] {
                let target = format!("/kv?{range}&limit={limit}&reverse={reverse}");
                let page = api.get(&target).await.json();
                assert!(keys_of(&page["items"]).len() <= limit);
                let items = follow(api, &target, page).await;
                let mut keys = keys_of(&items);
                if reverse {
                    keys.reverse();
                }
                assert_eq!(keys, expected, "{target}");
            }
        }
        let page = api.get("/kv?prefix=c&keys_only=true").await.json();
        assert_eq!(page["items"], json!([{ "key": "c" }]));
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_continues_in_its_snapshot() {
    let server = Server::start(ApiVersion::V1).await;
    let api = &server.api;
    let keys: Vec<_> = (100..250).map(|number| format!("k{number}")).collect();
    let written = api.put_all(&keys, "v").await;
    let page = api.get("/kv?prefix=k").await.json();
    assert_eq!(keys_of(&page["items"]), keys[..100], "the default limit");
    api.delete("k240").await;
    api.put("k999", "v").await;
    assert_eq!(keys_of(&follow(api, "/kv?prefix=k", page).await), keys);
    let past = format!("/kv?at={written}");
    assert_eq!(keys_of(&follow(api, &past, api.get(&past).await.json()).await), keys);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_values_end_a_page_early_and_a_read_is_bounded() {
    let server = Server::start(ApiVersion::V1).await;
    let (api, value) = (&server.api, "v".repeat(2 << 20));
    let keys = ["a", "b", "c", "d", "e"];
    for key in keys {
        api.put(key, &value).await;
    }
    let page = api.get("/kv").await.json();
    assert!((1..=3).contains(&keys_of(&page["items"]).len()));
    assert_eq!(keys_of(&follow(api, "/kv?prefix=", page).await), keys);
    assert_eq!(
        api.post("/read", &json!({ "ranges": [{}] })).await.json()["ranges"][0]["more"],
        true
    );
    for read in [json!({ "keys": vec!["a"; 17] }), json!({ "ranges": vec![json!({}); 17] })] {
        api.post("/read", &read).await.fails(413, "too_large");
    }
    server.stop().await;
}
