//! The JSON gateway as bytes on a socket. `interop/beside-etcd` compares its answers with etcd's.

use std::net::SocketAddr;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Cluster;
use crate::patience::{PATIENCE, until};

/// A request whose body is sent chunk by chunk.
struct Exchange(BufReader<TcpStream>);

impl Exchange {
    /// `line` is a method and a path, and `headers` are whole lines.
    async fn begin(address: SocketAddr, line: &str, headers: &str) -> Self {
        let mut socket = TcpStream::connect(address).await.unwrap();
        let usual = "host: x\r\nconnection: close\r\ntransfer-encoding: chunked";
        let head = format!("{line} HTTP/1.1\r\n{usual}\r\n{headers}\r\n");
        socket.write_all(head.as_bytes()).await.unwrap();
        Self(BufReader::new(socket))
    }

    /// An empty chunk ends the body. A node that has refused the request may read no further.
    async fn send(&mut self, chunk: &str) {
        let _ = self.0.write_all(format!("{:x}\r\n{chunk}\r\n", chunk.len()).as_bytes()).await;
    }

    async fn line(&mut self) -> String {
        let mut line = String::new();
        timeout(PATIENCE, self.0.read_line(&mut line)).await.unwrap().unwrap();
        line.trim_end().to_owned()
    }

    async fn status(&mut self) -> u16 {
        let status = self.line().await[9..12].parse().unwrap();
        while !self.line().await.is_empty() {}
        status
    }

    /// The next chunk, which must be one object and a line feed; null behind the last.
    async fn chunk(&mut self) -> Value {
        let length = usize::from_str_radix(&self.line().await, 16).unwrap();
        let mut chunk = vec![0; length + 2];
        self.0.read_exact(&mut chunk).await.unwrap();
        assert!(length == 0 || chunk.ends_with(b"}\n\r\n"));
        if length == 0 { Value::Null } else { serde_json::from_slice(&chunk).unwrap() }
    }
}

/// The status and the body of an answer that is no stream. Other text than JSON is a string.
async fn ask(address: SocketAddr, line: &str, body: &str) -> (u16, Value) {
    let mut exchange = Exchange::begin(address, line, "").await;
    if !body.is_empty() {
        exchange.send(body).await;
    }
    exchange.send("").await;
    let (status, text) = (exchange.status().await, exchange.line().await);
    (status, serde_json::from_str(&text).unwrap_or(text.into()))
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_takes_json_and_tells_when_the_majority_is_gone() {
    let mut cluster = Cluster::start("gateway", 3).await;
    let left = (cluster.leader(3).await + 1) % 3;
    let at = cluster.addresses[left];
    let mut watch = Exchange::begin(at, "POST /v3/watch", "").await;
    watch.send(r#"{"create_request": {"key": "YQ=="}} {"create_req"#).await;
    assert_eq!(
        (watch.status().await, &watch.chunk().await["result"]["created"]),
        (200, &json!(true))
    );
    watch.send(r#"uest": {"key": "Yg==", "watch_id": 5}}"#).await;
    watch.send("").await;
    assert_eq!(watch.chunk().await["result"]["watch_id"], "5");

    // Many frames of HTTP/2 long, and converted on another thread.
    let value = "/+/+".repeat(300_000);
    let in_lines = value.replacen("/+/+", "/+\r\n/+\n", 3);
    let put = json!({ "key": "Yg", "value": in_lines }).to_string();
    assert_eq!(ask(at, "POST /v3beta/kv/put", &put).await.1["header"]["revision"], "2");
    let kv = json!({
        "key": "Yg==", "create_revision": "2", "mod_revision": "2", "version": "1", "value": value,
    });
    assert!(watch.chunk().await["result"]["events"] == json!([{ "kv": kv }]));
    assert!(ask(at, "POST /v3/kv/range", r#"{"key": "Yg=="}"#).await.1["kvs"] == json!([kv]));

    let version = json!({ "etcdserver": "3.5.24", "etcdcluster": "3.5.0" });
    assert_eq!(ask(at, "GET /version", "").await, (200, version));
    assert_eq!(ask(at, "GET /health", "").await, (200, json!({ "health": "true", "reason": "" })));
    assert_eq!(ask(at, "GET /readyz", "").await, (200, json!("ok")));
    for number in (0..3).filter(|number| *number != left) {
        cluster.nodes[number].take().unwrap().stop().await;
    }
    let unled = (503, json!({ "health": "false", "reason": "RAFT NO LEADER" }));
    until("no leader", async || ask(at, "GET /health", "").await == unled).await;
    let probes = [
        "GET /readyz",
        "GET /livez",
        "GET /health?serializable=true",
        "GET /readyz/linearizable_read",
        "GET /readyz/serializable_read",
    ];
    let answers = futures_util::future::join_all(probes.map(|line| ask(at, line, ""))).await;
    assert_eq!(
        answers.iter().map(|answer| answer.0).collect::<Vec<_>>(),
        [503, 200, 200, 503, 200]
    );

    cluster.stop().await;
    assert_eq!(watch.chunk().await["error"]["code"], 14);
    assert_eq!(watch.chunk().await, Value::Null);
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_requests_are_refused_and_change_nothing() {
    let cluster = Cluster::start("bad-json", 1).await;
    let at = cluster.addresses[0];
    let endless = format!(r#"{{"key": "YQ==", "value": "{}"#, "A".repeat(12 << 20));
    let crowded = format!(r#"{{"key": "YQ==", "other": [{}0]}}"#, "0,".repeat(1 << 16));
    for (body, words) in [
        (r#"{"key": "YQ==""#, "malformed JSON: the body ends within an object"),
        (r#"{"key": "YQ=="} {}"#, "malformed JSON: there is text behind the object"),
        (r#"{"key": "YQ==", "lease": "x"}"#, "malformed JSON: field lease: invalid digit"),
        ("key=YQ==", "malformed JSON: an object must begin with {"),
        ("\u{feff}{}\r\n", "etcdserver: key is not provided"),
        ("null", "etcdserver: key is not provided"),
        (&endless, "etcdserver: request is too large"),
        (&crowded, "etcdserver: request is too large"),
    ] {
        let (status, refusal) = ask(at, "POST /v3/kv/put", body).await;
        assert_eq!((status, &refusal["code"]), (400, &json!(3)), "{body:.50}");
        assert!(refusal["message"].as_str().unwrap().starts_with(words), "{refusal}");
    }
    let guarded = |result| {
        let compare = json!({ "key": "YQ==", "result": result, "target": "VERSION", "other": 1 });
        json!({ "compare": [compare], "success": [{ "request_put": { "key": "YQ==" } }] })
    };
    let (status, refusal) = ask(at, "POST /v3/kv/txn", &guarded("NOTEQUAL").to_string()).await;
    assert!(status == 400 && refusal["message"].to_string().contains("NOTEQUAL"), "{refusal}");
    assert_eq!(ask(at, "POST /v3/kv/txn", &guarded("NOT_EQUAL").to_string()).await.0, 200);
    let nested = format!("{}{}", r#"{"success":[{"request_txn":"#.repeat(999), "}]}".repeat(999));
    assert_eq!(ask(at, "POST /v3/kv/txn", &nested).await.0, 400);
    let (status, refusal) = ask(at, "POST /v3/watch", r#"{"create_request": 1}"#).await;
    assert_eq!((status, &refusal["error"]["code"]), (400, &json!(3)));

    let mut foreign = Exchange::begin(at, "POST /v3/kv/put", "origin: http://a.example\r\n").await;
    foreign.send(r#"{"key": "YQ=="}"#).await;
    foreign.send("").await;
    assert_eq!(foreign.status().await, 403);
    assert_eq!(cluster.client(0).await.get("a").await.unwrap(), None);

    let mut renewals = Exchange::begin(at, "POST /v3/lease/keepalive", "").await;
    renewals.send(r#"{"ID": 1}"#).await;
    assert_eq!(
        (renewals.status().await, &renewals.chunk().await["result"]["ID"]),
        (200, &json!("1"))
    );
    renewals.send("?").await;
    assert_eq!(renewals.chunk().await["error"]["code"], 3);
    cluster.stop().await;
}
