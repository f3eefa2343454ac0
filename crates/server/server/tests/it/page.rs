//! The page for people: who gets it, and what it is made of.

use pontoon_server::ApiVersionName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::http::{Running, start};
use crate::txn::bench::{Client, WakeUpMode, lock, prewrite, wait_for_lock};

/// The head and the body of the answer to somebody who accepts this.
async fn ask(running: &Running, path: &str, accept: &str) -> (String, String) {
    let mut connection = TcpStream::connect(running.node.address()).await.unwrap();
    let request =
        format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\naccept: {accept}\r\n\r\n");
    connection.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    connection.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.to_ascii_lowercase(), body.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_browser_gets_a_page_and_all_that_it_names() {
    let running = start("page", ApiVersionName::V1).await;
    let index = running.ask("GET", "/", "").await.body;
    assert_eq!(ask(&running, "/", "*/*").await.1, index, "curl gets what it always got");
    let (head, page) = ask(&running, "/", "text/html,application/xml;q=0.9,*/*;q=0.8").await;
    assert!(head.contains("content-type: text/html") && page.contains("<h1>Pontoon</h1>"));
    assert!(head.contains("content-security-policy: default-src 'none'"), "{head}");
    for (file, kind) in [("page/style.css", "text/css"), ("page/script.js", "text/javascript")] {
        assert!(page.contains(file));
        let (head, _) = ask(&running, &format!("/{file}"), "*/*").await;
        assert!(head.starts_with("http/1.1 200") && head.contains(kind), "{head}");
    }
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_is_told_of_stores_and_versions() {
    let running = start("page-data", ApiVersionName::V1).await;
    let data = running.get("/page/cluster?heat").await;
    let store = &data["stores"][0];
    assert_eq!(store["address"], running.node.address().to_string());
    assert_eq!((&store["state"], &store["regions"]), (&"Up".into(), &1.into()));
    assert_eq!((&data["region_count"], &data["led_by"]), (&1.into(), &store["address"]));
    assert_eq!(data["gc"]["life_time_s"], 3_600);
    assert_eq!(data["heat"]["borders"], serde_json::json!([""]));
    assert!(running.get("/page/cluster").await["heat"].is_null());
    assert!(running.get("/page/slow").await.as_array().is_some());
    assert_eq!(store["release"], env!("CARGO_PKG_VERSION"));
    let regions = running.get("/page/regions").await;
    assert_eq!((&regions[0][0], &regions[1][5]), (&u64::MAX.into(), &serde_json::json!([1])));
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_browser_is_served_with_its_files() {
    let running = start("page-keys", ApiVersionName::V1).await;
    let (head, page) = ask(&running, "/keys", "text/html").await;
    assert!(head.contains("content-security-policy: default-src 'none'"), "{head}");
    for file in ["keys/style.css", "keys/browser.js"] {
        assert!(page.contains(file));
        assert_eq!(running.ask("GET", &format!("/{file}"), "").await.status, 200);
    }
    // Every user may ask below `/keys`, so the data of `/page` must not be there.
    running.refused("/keys/cluster", 404, "no such file").await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_write_conflict_is_counted_once() {
    let running = start("page-conflicts", ApiVersionName::V1).await;
    let counted = async |count: u64| {
        let page = running.ask("GET", "/metrics", "").await.body;
        page.contains(&format!("\npontoon_txn_conflicts_total {count}\n"))
    };
    let mut client = Client::of(&running.node, &running.node, b"").await;
    let early = client.ts().await;
    client.put("k", "1").await;
    assert!(counted(0).await);
    client.prewrite(prewrite(early, &[("k", "2")])).await;
    assert!(counted(1).await, "a prewrite");
    client.lock(lock(early, early, &["k"])).await;
    assert!(counted(2).await, "a pessimistic lock");
    let wait = wait_for_lock(&mut client, "k", WakeUpMode::WakeUpModeNormal).await;
    let mut request = prewrite(wait.holder, &[("k", "3")]);
    (request.for_update_ts, request.pessimistic_actions) = (wait.holder, vec![1]);
    client.prewrite(request).await;
    let commit_ts = client.ts().await;
    client.commit(&["k"], wait.holder, commit_ts).await;
    assert!(wait.told.await.unwrap().errors[0].conflict.is_some());
    assert!(counted(3).await, "a lock that waited");
    running.stop().await;
}
