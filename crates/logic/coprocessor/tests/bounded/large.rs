//! Plans over tables that are larger than the bound. The rows are made as they are read.

use base::KeyRange;
use pontoon_coprocessor::tipb::{self, EncodeType, ExecType, ExprType};
use pontoon_coprocessor::types::tp;
use pontoon_coprocessor::{Error, Pair, Request, Result, Source, requests, serve};
use prost::Message;

use super::{MIB_MAX, Meter, surroundings};

/// The largest page that TiDB asks for.
const PAGE: u64 = 50_000;

fn comparable(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

fn key(handle: i64) -> Vec<u8> {
    [b"t", &comparable(7)[..], b"_r", &comparable(handle)].concat()
}

/// Rows whose column 1 is a text that differs from row to row.
struct Generated {
    rows: i64,
    handle: i64,
    key: Vec<u8>,
    value: Vec<u8>,
}

impl Generated {
    fn new(rows: i64, text_bytes: u16) -> Self {
        let mut value = [&[128, 0, 1, 0, 0, 0, 1][..], &text_bytes.to_le_bytes()].concat();
        value.resize(value.len() + usize::from(text_bytes), b'x');
        Self { rows, handle: 0, key: key(0), value }
    }
}

impl Source for Generated {
    fn begin(&mut self, _: &KeyRange, _: bool) -> Result<()> {
        Ok(())
    }

    fn next(&mut self) -> Result<Option<Pair<'_>>> {
        if self.handle == self.rows {
            return Ok(None);
        }
        for bytes in [&mut self.key, &mut self.value] {
            *bytes.last_chunk_mut().expect("eight bytes") = comparable(self.handle);
        }
        self.handle += 1;
        Ok(Some(Pair { key: &self.key, value: &self.value, commit_ts: 1 }))
    }
}

fn column(column_id: i64, tp: i32) -> tipb::ColumnInfo {
    tipb::ColumnInfo { column_id, tp, collation: 63, decimal: -1, ..<_>::default() }
}

/// The handle, the text, and so many DECIMAL columns that the rows do not have.
fn scan(decimals: i64) -> tipb::Executor {
    let mut columns = vec![column(-1, tp::LONG_LONG), column(1, tp::VARCHAR)];
    columns.extend((0..decimals).map(|number| column(2 + number, tp::DECIMAL)));
    let tbl_scan = Some(tipb::TableScan { columns, ..<_>::default() });
    tipb::Executor { tbl_scan, ..<_>::default() }
}

fn reference(offset: i64) -> tipb::Expr {
    let val = comparable(offset).to_vec().into();
    tipb::Expr { tp: ExprType::ColumnRef.into(), val, ..<_>::default() }
}

fn top(offset: i64, limit: u64) -> tipb::Executor {
    let order_by = vec![tipb::ByItem { expr: Some(reference(offset)), desc: true }];
    let top_n = Some(tipb::TopN { order_by, limit, ..<_>::default() });
    tipb::Executor { tp: ExecType::TypeTopN.into(), top_n, ..<_>::default() }
}

fn groups(offset: i64) -> tipb::Executor {
    let aggregation = tipb::Aggregation { group_by: vec![reference(offset)], ..<_>::default() };
    let tp = ExecType::TypeAggregation.into();
    tipb::Executor { tp, aggregation: Some(aggregation), ..<_>::default() }
}

fn request(executors: Vec<tipb::Executor>, outputs: u32, page: u64) -> Request {
    let plan = tipb::DagRequest {
        executors,
        output_offsets: (0..outputs).collect(),
        encode_type: EncodeType::TypeChunk.into(),
        ..<_>::default()
    };
    let ranges = vec![KeyRange::new(key(0), key(i64::MAX))];
    Request { data: plan.encode_to_vec().into(), ranges, page, ..Request::default() }
}

#[test]
fn a_request_takes_less_than_32_mib_whatever_the_size_of_the_table() {
    let meter = Meter::take_turn();
    let wide = || Generated::new(16_000, 16_000);
    let narrow = |rows| Generated::new(rows, 8);
    let plans = [
        ("no pages: the handles of 256 MB of rows", wide(), request(vec![scan(0)], 1, 0)),
        ("no pages: the first 10 of an order", wide(), request(vec![scan(0), top(0, 10)], 2, 0)),
        ("a page of 1,000 columns", narrow(50_000), request(vec![scan(998)], 1_000, PAGE)),
        ("a page of rows of 16 kB", wide(), request(vec![scan(0)], 2, PAGE)),
        ("a page of groups of 16 kB", wide(), request(vec![scan(0), groups(1)], 1, PAGE)),
        ("a page of ordered rows of 16 kB", wide(), request(vec![scan(0), top(1, PAGE)], 2, PAGE)),
        ("no pages: 400,000 groups", narrow(400_000), request(vec![scan(0), groups(0)], 1, 0)),
        (
            "no pages: 400,000 ordered rows",
            narrow(400_000),
            request(vec![scan(0), top(0, u64::MAX)], 1, 0),
        ),
    ];
    for (name, mut table, request) in plans {
        let peak = meter.peak_mib(|| {
            let answer = serve(requests::SELECT, &request, &mut table, &surroundings());
            let answer = answer.expect("the plan is a right one");
            assert_eq!(answer.covered.is_some(), request.page > 0, "{name}");
            // Decoding copies the rows, as the connection does when it sends the answer.
            let response = tipb::SelectResponse::decode(&answer.data[..]).expect("an answer");
            assert!(response.error.is_none() && !response.chunks.is_empty(), "{name}");
        });
        println!("{name:<44} at most {peak:>5.1} MiB");
        assert!(peak < MIB_MAX, "{name}: {peak:.1} MiB");
    }
}

#[test]
fn wide_rows_that_an_order_has_dropped_do_not_go_out() {
    let _turn = Meter::take_turn();
    let request = request(vec![scan(0), top(0, 10)], 2, 0);
    let mut table = Generated::new(2_000, 16_000);
    let answer = serve(requests::SELECT, &request, &mut table, &surroundings());
    assert_eq!(answer.expect("the plan is a right one").data.len() / 16_000, 10);
}

#[test]
fn an_executor_behind_an_order_or_groups_gets_all_rows_or_the_plan_fails() {
    let _turn = Meter::take_turn();
    let limit = Some(tipb::Limit { limit: 3, ..<_>::default() });
    let limit = tipb::Executor { tp: ExecType::TypeLimit.into(), limit, ..<_>::default() };
    let serve = |step: &tipb::Executor, text_bytes| {
        // The page is smaller than the order, which would let its rows pass unsorted.
        let request = request(vec![scan(0), step.clone(), limit.clone()], 1, 100);
        serve(requests::SELECT, &request, &mut Generated::new(4_000, text_bytes), &surroundings())
    };
    let first = serve(&top(1, 500), 8).expect("the rows are few");
    let chunks = tipb::SelectResponse::decode(&first.data[..]).expect("an answer").chunks;
    let handles = [3_999i64, 3_998, 3_997].map(i64::to_le_bytes);
    assert!(first.covered.is_none() && chunks[0].rows_data.ends_with(handles.as_flattened()));
    for (step, rows) in
        [(top(1, 500), "the rows of an order"), (groups(1), "the groups of an aggregation")]
    {
        let text = format!("{rows} are too many for another executor to follow");
        assert_eq!(serve(&step, 16_000).map(drop), Err(Error::Plan(text)));
    }
}

#[test]
fn an_aggregate_that_merges_or_stands_in_an_expression_is_refused_by_name() {
    let count = tipb::Expr {
        tp: ExprType::Count.into(),
        children: vec![reference(0).encode_to_vec().into()],
        ..<_>::default()
    };
    let mut merging = groups(0);
    let agg_func_mode = tipb::AggFunctionMode::FinalMode.into();
    merging.aggregation.as_mut().expect("it has groups").agg_func =
        vec![tipb::Expr { agg_func_mode, ..count.clone() }];
    let selection = Some(tipb::Selection { conditions: vec![count] });
    let filter = tipb::Executor { tp: ExecType::TypeSelection.into(), selection, ..<_>::default() };
    for (step, text) in [
        (merging, "Count in FinalMode is not served"),
        (filter, "Count is not served within an expression"),
    ] {
        let request = request(vec![scan(0), step], 1, 0);
        let answer = serve(requests::SELECT, &request, &mut Generated::new(1, 8), &surroundings());
        assert_eq!(answer.map(drop), Err(Error::plan(text)));
    }
}
