//! Large answers: more of them at once than the memory holds.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::stream;
use proto::kvrpcpb;
use proto::tikvpb::BatchCommandsRequest;
use proto::tikvpb::batch_commands_request::Request;
use proto::tikvpb::batch_commands_request::request::Cmd;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;

use crate::limits::node::{Node, READ_TS, refused_for};
use crate::patience::until;

const VALUE_BYTES: usize = 240_000;
const TOGETHER: usize = 10;
const CLIENTS: usize = 16;

fn key(row: usize) -> Bytes {
    format!("k{row:05}").into()
}

/// More rows than the cache holds.
fn rows(node: &Node) -> usize {
    node.limit_bytes / 3 * 2 / VALUE_BYTES
}

pub async fn load(node: &Node) {
    let mut prng = base::Prng::new(1);
    let letters: Bytes = (0..VALUE_BYTES).map(|_| prng.next_u64() as u8).collect();
    for first in (0..rows(node)).step_by(TOGETHER) {
        node.commit((first..first + TOGETHER).map(|row| (key(row), letters.clone())).collect())
            .await;
    }
}

pub fn scan(node: &Node, first: usize, rows: usize) -> kvrpcpb::ScanRequest {
    let context = Some(node.store.context());
    let (start_key, limit) = (key(first), rows as u32);
    kvrpcpb::ScanRequest { context, start_key, limit, version: READ_TS, ..Default::default() }
}

pub async fn fill_cache(node: &Node) {
    let mut client = node.store.client.clone();
    for first in (0..rows(node)).step_by(TOGETHER) {
        until("the rows are read", async || {
            let answer = client.kv_scan(scan(node, first, TOGETHER)).await.expect("an answer");
            answer.get_ref().pairs.len() == TOGETHER
        })
        .await;
    }
}

pub fn message(commands: impl IntoIterator<Item = Cmd>) -> BatchCommandsRequest {
    let requests: Vec<_> = commands.into_iter().map(|cmd| Request { cmd: Some(cmd) }).collect();
    let request_ids = (0..requests.len() as u64).collect();
    BatchCommandsRequest { requests, request_ids, ..Default::default() }
}

/// Scans nearly as much as an answer may have, at most 60 MB, through a stream as TiKV's Go client
/// does. Returns whether the scan was served.
async fn large_scan(node: &Node) -> bool {
    let rows = (node.limit_bytes / 9 / VALUE_BYTES).min(250);
    let requests = stream::iter([message([Cmd::Scan(scan(node, 0, rows))])]);
    let mut client = node.server.connect().await.client;
    let answers = client.batch_commands(requests).await;
    let mut answers = answers.expect("a stream").into_inner();
    let mut message = answers.message().await.expect("no error").expect("an answer");
    let Some(Answer::Scan(answer)) = message.responses.remove(0).cmd else { panic!("not a scan") };
    if answer.pairs.len() != rows {
        eprintln!("{} rows: {:?} {:?}", answer.pairs.len(), answer.region_error, answer.error);
    }
    answer.pairs.len() == rows
}

/// No scan is refused: the scans take turns.
pub async fn take_turns(node: &Node) -> Result<String, String> {
    let began = Instant::now();
    let mut served = 0;
    for _ in 0..CLIENTS {
        served += usize::from(large_scan(node).await);
    }
    let (in_turn, began) = (began.elapsed(), Instant::now());
    served +=
        join_all((0..CLIENTS).map(|_| large_scan(node))).await.iter().filter(|it| **it).count();
    let ratio = began.elapsed().div_duration_f64(in_turn);
    let text =
        format!("{served} of {} served, at once in {ratio:.2} of {in_turn:.1?}", 2 * CLIENTS);
    if served == 2 * CLIENTS { Ok(text) } else { Err(text) }
}

/// A client asks for four times the limit in one message, and reads only later.
pub async fn unread_gets(node: &Node) -> Result<String, String> {
    let count = (4 * node.limit_bytes / VALUE_BYTES).min(12_000);
    let get = |number| {
        let (context, key) = (Some(node.store.context()), key(number % rows(node)));
        Cmd::Get(kvrpcpb::GetRequest { context, key, version: READ_TS, ..Default::default() })
    };
    let mut client = node.server.connect().await.client;
    let answers = client.batch_commands(stream::iter([message((0..count).map(get))])).await;
    let mut answers = answers.expect("a stream").into_inner();
    let mut looks = tokio::time::interval(Duration::from_millis(200));
    let mut before = 0;
    until("the node's memory stops growing", async || {
        looks.tick().await;
        let now = node.server.memory_mib();
        std::mem::replace(&mut before, now) >= now
    })
    .await;
    let mut served = 0;
    while let Some(message) = answers.message().await.expect("no error") {
        let has_value =
            |cmd: &Answer| matches!(cmd, Answer::Get(get) if get.value.len() == VALUE_BYTES);
        served += message
            .responses
            .iter()
            .filter_map(|it| it.cmd.as_ref())
            .filter(|cmd| has_value(cmd))
            .count();
    }
    let text = format!("{served} of {count} served");
    // On a busy machine the last gets reach their deadline, and are refused as busy.
    if served > count / 2 { Ok(text) } else { Err(text) }
}

/// The first values of a batch tell nothing of the size of the next.
pub async fn huge_values(node: &Node) -> Result<String, String> {
    let mut client = node.store.client.clone();
    let context = Some(node.store.context());
    let value = Bytes::from(vec![7; 7 << 20]);
    let put = kvrpcpb::RawPutRequest { context, key: "huge".into(), value, ..Default::default() };
    until("the value is written", async || {
        client.raw_put(put.clone()).await.expect("an answer").get_ref().region_error.is_none()
    })
    .await;
    let keys = [vec![Bytes::from("none"); 2], vec![put.key; node.limit_bytes >> 20]].concat();
    let request = kvrpcpb::RawBatchGetRequest { context: put.context, keys, ..Default::default() };
    refused_for("ask for fewer", format!("{:?}", client.raw_batch_get(request).await))
}
