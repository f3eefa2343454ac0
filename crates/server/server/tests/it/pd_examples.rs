//! The thirty calls of PD's HTTP API that tools need most, as tools send them, and what comes back:
//! `pd_examples.txt`. `UPDATE_GOLDENFILES=1` writes the answers anew: read the diff before you
//! believe it.

use std::fmt::Write;
use std::net::TcpListener;
use std::path::Path;

use pontoon_server::ApiVersionName;
use proto::pdpb::pd_client::PdClient;
use proto::{metapb, pdpb};
use serde_json::{Value, json};

use crate::http::{Running, open, start};

/// Fields that differ from run to run; only their form is compared.
const VARIES: [&str; 29] = [
    "id",
    "cluster_id",
    "start_timestamp",
    "raft_bootstrap_time",
    "address",
    "status_address",
    "peer_address",
    "deploy_path",
    "peer_urls",
    "client_urls",
    "advertise-client-urls",
    "last_heartbeat",
    "capacity",
    "available",
    "used_size",
    "start_ts",
    "last_heartbeat_ts",
    "uptime",
    "written_bytes",
    "written_keys",
    "approximate_size",
    "approximate_kv_size",
    "leader_size",
    "region_size",
    "region_score",
    "slow_score",
    "start_at",
    "version",
    "conf_ver",
];

fn with_forms(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let field = |(name, value): (String, Value)| {
                let varies = VARIES.contains(&&name[..]);
                let value = match &name[..] {
                    "git_hash" => json!("<hash>"),
                    _ if varies => form(&value),
                    _ => with_forms(value),
                };
                (name, value)
            };
            Value::Object(fields.into_iter().map(field).collect())
        }
        Value::Array(values) => Value::Array(values.into_iter().map(with_forms).collect()),
        other => other,
    }
}

/// Digits are all the same, and so are numbers.
fn form(value: &Value) -> Value {
    match value {
        Value::Number(_) => json!("<number>"),
        Value::String(text) if text.starts_with('/') => json!("<path>"),
        Value::String(text) if text.chars().any(|letter| letter.is_ascii_digit()) => {
            let mut form = String::new();
            for letter in text.chars() {
                match letter.is_ascii_digit() {
                    true if form.ends_with('9') => {}
                    true => form.push('9'),
                    false => form.push(letter),
                }
            }
            // Sizes and times have units of all kinds.
            let is_amount = form.starts_with('9') && !form.contains(['-', ':']);
            json!(if is_amount { "<amount>".to_owned() } else { form })
        }
        Value::Array(values) => values.iter().map(form).collect(),
        other => other.clone(),
    }
}

/// Registers stores that never report. No server answers at their addresses.
async fn put_stores(running: &Running, ids: &[u64]) -> Vec<TcpListener> {
    let url = format!("http://{}", running.node.address());
    let mut pd = PdClient::connect(url).await.unwrap();
    let mut listeners = Vec::new();
    for id in ids {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let version = "8.5.0".to_owned();
        let store = metapb::Store { id: *id, address, version, ..Default::default() };
        let header = running.header();
        let request = pdpb::PutStoreRequest { header, store: Some(store) };
        let answer = pd.put_store(request).await.unwrap().into_inner();
        assert_eq!(answer.header.unwrap().error, None);
        listeners.push(listener);
    }
    listeners
}

#[tokio::test(flavor = "multi_thread")]
async fn the_thirty_most_needed_calls_are_answered_like_this() {
    let running = start("examples", ApiVersionName::V1).await;
    // A store tells how it is as soon as it finds a cluster, which the first start founds.
    running.node.stop().await;
    let running = open(running.folder, ApiVersionName::V1).await;
    running.knows_all().await;
    let _listeners = put_stores(&running, &[4, 5, 6]).await;
    let file = Path::new("tests/it/pd_examples.txt");
    let golden = std::fs::read_to_string(file).unwrap();
    let mut now = String::new();
    let requests = golden.lines().filter_map(|line| line.strip_prefix("> "));
    for request in requests {
        let mut parts = request.splitn(3, ' ');
        let method = parts.next().unwrap();
        let path = parts.next().unwrap();
        let path = format!("/pd/api/{path}");
        let answer = running.ask(method, &path, parts.next().unwrap_or("")).await;
        let body = serde_json::from_str(&answer.body).map(with_forms);
        let body = body.map_or(answer.body, |body| serde_json::to_string_pretty(&body).unwrap());
        writeln!(now, "> {request}\n{} {body}\n", answer.status).unwrap();
    }
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(file, &now).unwrap();
    }
    let golden = std::fs::read_to_string(file).unwrap();
    let differs = golden.lines().zip(now.lines()).find(|(before, now)| before != now);
    assert!(golden == now, "the answers have changed, first here: {differs:?}");
    running.stop().await;
}
