//! A table of TiDB with a unique index, and plans that read them. The messages have the few fields
//! of `tipb` that these plans need, since the server does not depend on crate `coprocessor`.

use std::ops::Range;

use prost::Message;
use proto::{coprocessor as cop, kvrpcpb};

use super::bench::{Client, TTL_MS};

/// The number of requests for rows.
const SELECT: i64 = 103;

/// Numbers of executors.
const TABLE_SCAN: i32 = 0;
const INDEX_SCAN: i32 = 1;
const LOOK_UP: i32 = 20;

/// MySQL's number of BIGINT.
const BIGINT: i32 = 8;

/// The flag of a signed integer in keys and in answers.
const INT: u8 = 3;

#[derive(Clone, PartialEq, Message)]
pub struct Plan {
    #[prost(message, repeated, tag = "2")]
    pub executors: Vec<Executor>,
    #[prost(uint32, repeated, tag = "5")]
    pub output_offsets: Vec<u32>,
    #[prost(message, repeated, tag = "20")]
    channels: Vec<Channel>,
}

#[derive(Clone, PartialEq, Message)]
struct Channel {
    #[prost(uint32, repeated, tag = "2")]
    output_offsets: Vec<u32>,
}

#[derive(Clone, PartialEq, Message)]
struct LookUp {
    #[prost(uint32, repeated, tag = "1")]
    handle_offsets: Vec<u32>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Executor {
    #[prost(int32, tag = "1")]
    pub tp: i32,
    #[prost(message, optional, tag = "2")]
    table: Option<TableScan>,
    #[prost(message, optional, tag = "3")]
    index: Option<IndexScan>,
    #[prost(message, optional, tag = "24")]
    look_up: Option<LookUp>,
}

#[derive(Clone, PartialEq, Message)]
struct TableScan {
    #[prost(int64, tag = "1")]
    table_id: i64,
    #[prost(message, repeated, tag = "2")]
    columns: Vec<Column>,
}

#[derive(Clone, PartialEq, Message)]
struct IndexScan {
    #[prost(message, repeated, tag = "3")]
    columns: Vec<Column>,
    #[prost(bool, tag = "5")]
    unique: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Column {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int32, tag = "2")]
    tp: i32,
}

#[derive(Clone, PartialEq, Message)]
struct Rows {
    #[prost(bytes = "vec", optional, tag = "1")]
    error: Option<Vec<u8>>,
    #[prost(message, repeated, tag = "3")]
    chunks: Vec<Chunk>,
    #[prost(message, repeated, tag = "11")]
    left: Vec<Left>,
}

/// The entries that a look-up leaves to the client.
#[derive(Clone, PartialEq, Message)]
struct Left {
    #[prost(message, repeated, tag = "2")]
    chunks: Vec<Chunk>,
}

#[derive(Clone, PartialEq, Message)]
struct Chunk {
    #[prost(bytes = "vec", tag = "3")]
    datums: Vec<u8>,
}

fn number(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

/// Table 5, and a row of it: `t`, the table, `_r`, the handle.
pub fn row(handle: i64) -> Vec<u8> {
    [&b"t"[..], &number(5), b"_r", &number(handle)].concat()
}

/// The key of the unique index on column 1, whose value in each row is the handle.
pub fn entry(value: i64) -> Vec<u8> {
    [&b"t"[..], &number(5), b"_i", &number(1), &[INT], &number(value)].concat()
}

/// The range of these rows.
pub fn rows(handles: Range<i64>) -> cop::KeyRange {
    cop::KeyRange { start: row(handles.start).into(), end: row(handles.end).into() }
}

/// Commits rows and their index entries.
pub async fn insert(client: &mut Client, handles: Range<i64>) {
    let put = |key: Vec<u8>, value: Vec<u8>| kvrpcpb::Mutation {
        op: kvrpcpb::Op::Put.into(),
        key: key.into(),
        value: value.into(),
        ..Default::default()
    };
    for first in handles.clone().step_by(2_000) {
        let pairs = (first..handles.end.min(first + 2_000)).flat_map(|handle| {
            let record = [&[128, 0, 1, 0, 0, 0, 1, 8, 0][..], &handle.to_le_bytes()].concat();
            [put(row(handle), record), put(entry(handle), handle.to_be_bytes().to_vec())]
        });
        let request = kvrpcpb::PrewriteRequest {
            mutations: pairs.collect(),
            primary_lock: row(first).into(),
            start_version: client.ts().await,
            try_one_pc: true,
            lock_ttl: TTL_MS,
            ..Default::default()
        };
        let done = client.prewrite(request).await;
        assert!(done.one_pc_commit_ts > 0, "{done:?}");
    }
}

/// A plan that gives the handles, from the index or from the records.
pub fn scan(by_index: bool) -> Plan {
    let columns = [1, -1].map(|id| Column { id, tp: BIGINT }).to_vec();
    let scan = match by_index {
        true => {
            let index = Some(IndexScan { columns, unique: true });
            Executor { tp: INDEX_SCAN, index, ..Executor::default() }
        }
        false => {
            let table = Some(TableScan { table_id: 5, columns });
            Executor { tp: TABLE_SCAN, table, ..Executor::default() }
        }
    };
    Plan { executors: vec![scan], output_offsets: vec![1], channels: Vec::new() }
}

/// A plan that gives the handles of the rows that the index names.
pub fn look_up() -> Plan {
    let look_up = Some(LookUp { handle_offsets: vec![1] });
    let last = Executor { tp: LOOK_UP, look_up, ..Executor::default() };
    let executors = [scan(true).executors, scan(false).executors, vec![last]].concat();
    Plan { executors, output_offsets: vec![1], channels: vec![Channel { output_offsets: vec![1] }] }
}

pub fn request(client: &Client, plan: &Plan, range: cop::KeyRange, start_ts: u64) -> cop::Request {
    cop::Request {
        context: client.context(),
        tp: SELECT,
        data: plan.encode_to_vec().into(),
        ranges: vec![range],
        start_ts,
        ..Default::default()
    }
}

pub async fn send(client: &Client, request: cop::Request) -> cop::Response {
    let mut kv = client.kv.clone().max_decoding_message_size(usize::MAX);
    kv.coprocessor(request).await.unwrap().into_inner()
}

/// The handles in the answer to a [`scan`].
pub fn handles(answer: &[u8]) -> Vec<i64> {
    let rows = Rows::decode(answer).unwrap();
    assert_eq!(rows.error.as_deref().map(String::from_utf8_lossy), None);
    numbers(&rows.chunks)
}

/// The handles that a [`look_up`] leaves to the client.
pub fn left_handles(answer: &[u8]) -> Vec<i64> {
    numbers(&Rows::decode(answer).unwrap().left[0].chunks)
}

fn numbers(chunks: &[Chunk]) -> Vec<i64> {
    let datums = chunks.iter().flat_map(|chunk| chunk.datums.as_chunks::<9>().0);
    datums.map(|[_, handle @ ..]| i64::from_be_bytes(*handle) ^ i64::MIN).collect()
}
