//! Answers that cannot be cut into pages are charged to the node's memory.

use std::sync::Arc;

use coprocessor::tipb;
use node::errors::txn_refusal;
use node::memory::MemoryBudget;
use prost::Message;
use storage::engine::{Engine, RocksEngine, RocksOptions};

use super::figures::{column, load, region, request, table};
use super::*;

/// Seven columns of so many rows make an answer of more than a mebibyte.
const ROWS: u64 = 20_000;
const COLUMNS: [i64; 7] = [1, 2, 3, 4, 5, 6, 7];

/// The response's error if the node has so much memory, or `None` for an answer.
fn refusal(engine: &RocksEngine, plan: &Plan, limit: u64, headroom: u64) -> Option<wire::Response> {
    let memory = MemoryBudget::default();
    memory.set(limit, headroom);
    // The oldest read always has room.
    let (older, meter) = (memory.answer(), memory.answer());
    if headroom < limit {
        older.reach(LARGE_BYTES).expect("room");
    }
    let room = |bytes| meter.reach(bytes);
    let snapshot = engine.snapshot();
    let region = Arc::new(region());
    let mut reader = Reader::new(&*snapshot, &region).within(&room);
    match run(
        &mut reader,
        &ReadOptions::at(TimeStamp(20)),
        plan,
        &Thread::Pool(None),
        &mut Plans::default(),
        None,
    ) {
        Ok(outcome) => {
            assert!(outcome.answer.expect("the plan is a right one").pairs > 0);
            None
        }
        Err(error) => Some(response(Err(txn_refusal(error, &region))).expect("a response")),
    }
}

fn samples_of_all_rows() -> Plan {
    let columns_info = COLUMNS.map(column).to_vec();
    let columns = tipb::AnalyzeColumnsReq { columns_info, sample_rate: 1.0, ..<_>::default() };
    let tp = tipb::AnalyzeType::TypeFullSampling.into();
    let analyze = tipb::AnalyzeReq { tp, col_req: Some(columns), ..<_>::default() };
    let mut plan = request(Vec::new(), 0, false);
    plan.tp = coprocessor::requests::ANALYZE;
    plan.request.data = analyze.encode_to_vec().into();
    plan
}

#[test]
fn an_answer_without_room_is_refused_and_a_page_is_served() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = RocksEngine::open(folder.path(), &RocksOptions::default()).expect("an engine");
    load(&engine, ROWS);
    let mut rows = request(vec![table(&COLUMNS)], 7, false);
    for plan in [&rows, &samples_of_all_rows()] {
        assert_eq!(refusal(&engine, plan, 1 << 30, 1 << 29), None);
        let busy = refusal(&engine, plan, 1 << 30, 1 << 20).expect("no room");
        assert!(busy.region_error.is_some_and(|error| error.server_is_busy.is_some()));
        let large = refusal(&engine, plan, 4 << 20, 4 << 20).expect("never enough room");
        assert!(large.other_error.contains("memory-limit"), "{large:?}");
    }
    rows.request.page = 128;
    assert_eq!(refusal(&engine, &rows, 1 << 30, 1), None);
}
