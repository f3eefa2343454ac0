//! Short plans of TiDB that need much memory or time.

use std::time::Instant;

use bytes::Bytes;
use coprocessor::tipb::{self, ExecType, ExprType, ScalarFuncSig as Sig};
use coprocessor::types::tp;
use prost::Message;
use proto::coprocessor as wire;

use crate::limits::node::{Node, READ_TS, refused_for};

const ROWS: i64 = 15;

/// The collation `utf8mb4_bin`, as TiDB numbers it.
const COLLATION: i32 = -46;

fn comparable(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

fn key(handle: i64) -> Bytes {
    [b"t", &comparable(45)[..], b"_r", &comparable(handle)].concat().into()
}

/// Rows that have a handle and no other column.
pub async fn load(node: &Node) {
    let row = Bytes::from_static(&[128, 0, 0, 0, 0, 0]);
    node.commit((0..ROWS).map(|handle| (key(handle), row.clone())).collect()).await;
}

fn expr(kind: ExprType, tp: i32, val: &[u8]) -> tipb::Expr {
    let field = tipb::FieldType { tp, flen: -1, collate: COLLATION, ..Default::default() };
    let val = Bytes::copy_from_slice(val);
    tipb::Expr { tp: kind.into(), val, field_type: Some(field), ..Default::default() }
}

fn number(value: i64) -> tipb::Expr {
    expr(ExprType::Int64, tp::LONG_LONG, &comparable(value))
}

fn text(value: &str) -> tipb::Expr {
    expr(ExprType::String, tp::VAR_STRING, value.as_bytes())
}

fn call(sig: Sig, tp: i32, arguments: &[tipb::Expr]) -> tipb::Expr {
    let children = arguments.iter().map(|argument| argument.encode_to_vec().into()).collect();
    tipb::Expr { sig: sig.into(), children, ..expr(ExprType::ScalarFunc, tp, &[]) }
}

/// `SPACE(id + count)`.
fn spaces(count: i64) -> tipb::Expr {
    let id = expr(ExprType::ColumnRef, tp::LONG_LONG, &comparable(0));
    call(Sig::Space, tp::VAR_STRING, &[call(Sig::PlusInt, tp::LONG_LONG, &[id, number(count)])])
}

fn filter(condition: tipb::Expr) -> Bytes {
    let id =
        tipb::ColumnInfo { column_id: 1, tp: tp::LONG_LONG, pk_handle: true, ..<_>::default() };
    let tbl_scan = Some(tipb::TableScan { table_id: 45, columns: vec![id], ..Default::default() });
    let selection = Some(tipb::Selection { conditions: vec![condition] });
    let executors = vec![
        tipb::Executor { tp: ExecType::TypeTableScan.into(), tbl_scan, ..Default::default() },
        tipb::Executor { tp: ExecType::TypeSelection.into(), selection, ..Default::default() },
    ];
    let plan = tipb::DagRequest { executors, output_offsets: vec![0], ..Default::default() };
    plan.encode_to_vec().into()
}

/// The answer to a plan over the rows below `end`, as text.
async fn run(node: &Node, data: Bytes, end: Bytes, deadline_ms: u64) -> String {
    let mut context = node.store.context();
    context.max_execution_duration_ms = deadline_ms;
    let request = wire::Request {
        context: Some(context),
        tp: coprocessor::requests::SELECT,
        data,
        start_ts: READ_TS,
        ranges: vec![wire::KeyRange { start: key(0), end }],
        ..Default::default()
    };
    let mut client = node.store.client.clone();
    let patience = std::time::Duration::from_secs(20);
    format!("{:?}", tokio::time::timeout(patience, client.coprocessor(request)).await)
}

pub async fn long_texts(node: &Node) -> Result<String, String> {
    let joined = call(Sig::Concat, tp::VAR_STRING, &vec![spaces(16_000_000); 6]);
    let plan = filter(call(Sig::Length, tp::LONG_LONG, &[joined]));
    refused_for("memory-limit", run(node, plan, key(ROWS), 0).await)
}

pub async fn large_pattern(node: &Node) -> Result<String, String> {
    let pattern = text(&r"\pL".repeat(200_000));
    let plan = filter(call(Sig::RegexpLikeSig, tp::LONG_LONG, &[spaces(1), pattern]));
    refused_for("character classes", run(node, plan, key(ROWS), 0).await)
}

/// As a look-up of one key, which begins on a thread of the network, and as a scan.
pub async fn slow_like(node: &Node) -> Result<String, String> {
    let blanks = call(Sig::Space, tp::VAR_STRING, &[number(1_000_000)]);
    let pattern = call(Sig::Concat, tp::VAR_STRING, &[text("%"), blanks, text("_x%")]);
    let plan = filter(call(Sig::LikeSig, tp::LONG_LONG, &[spaces(2_000_000), pattern, number(92)]));
    let began = Instant::now();
    for end in [[&key(0)[..], &[0]].concat().into(), key(1)] {
        refused_for("eadline", run(node, plan.clone(), end, 500).await)?;
    }
    Ok(format!("two deadlines of 500 ms ended the plans after {:.1?}", began.elapsed()))
}

pub async fn many_executors(node: &Node) -> Result<String, String> {
    let step = tipb::DagRequest { executors: vec![Default::default()], ..Default::default() };
    let plan = step.encode_to_vec().repeat(1_000_000);
    refused_for("memory-limit", run(node, plan.into(), key(ROWS), 0).await)
}
