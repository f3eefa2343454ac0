//! Measures the cost of plans per row, on RocksDB. The figures are printed, not asserted:
//! `./x bench coprocessor`.
//!
//! All rows are read in one request, whose answer has the form that TiDB asks for. Times are those
//! of the processor for this thread; the engine alone is the floor of all others.

use base::{INIT_EPOCH, KeyRange, Prng, Region, RegionId, TimeStamp};
use bytes::Bytes;
use coprocessor::tipb::{self, EncodeType, ExecType, ExprType, ScalarFuncSig};
use coprocessor::types::tp;
use coprocessor::{Plans, Surroundings};
use prost::Message;
use storage::engine::{Cf, Engine, IterOptions, RocksEngine, RocksOptions, Snapshot, WriteBatch};
use txn::mvcc::{Key, ReadOptions, Reader, Write, WriteKind};

use super::limits::Thread;
use super::{Plan, run};

const ROWS: u64 = 1_000_000;
const COLUMNS: u8 = 10;

/// Processor time of this thread in seconds.
fn processor_time() -> f64 {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux");
    let nanos = text.split(' ').next().and_then(|number| number.parse::<f64>().ok());
    nanos.expect("a number") / 1e9
}

fn comparable(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

fn record_key(handle: i64) -> Vec<u8> {
    [b"t", &comparable(45)[..], b"_r", &comparable(handle)].concat()
}

fn index_key(value: i64, handle: i64) -> Vec<u8> {
    let parts: [&[u8]; 8] = [
        b"t",
        &comparable(45),
        b"_i",
        &comparable(1),
        &[3],
        &comparable(value),
        &[3],
        &comparable(handle),
    ];
    parts.concat()
}

/// A row of format 2: integers of four bytes in columns 1 to 7, texts in the others.
fn row(handle: i64, random: &mut Prng) -> Vec<u8> {
    let mut row = vec![128, 0, COLUMNS, 0, 0, 0];
    let mut ends = Vec::new();
    let mut values = Vec::new();
    for column in 1..=COLUMNS {
        row.push(column);
        match column {
            1 => values.extend_from_slice(&(1_000_000 + handle as i32 % 100).to_le_bytes()),
            2..=7 => {
                values.extend_from_slice(&(random.below(1 << 30) as i32 | 1 << 30).to_le_bytes())
            }
            _ => values.extend_from_slice(b"some text"),
        }
        ends.extend_from_slice(&(values.len() as u16).to_le_bytes());
    }
    [row, ends, values].concat()
}

pub(super) fn load(engine: &RocksEngine, rows: u64) {
    let mut batch = WriteBatch::new();
    let mut random = Prng::new(1);
    let put = |batch: &mut WriteBatch, key: Vec<u8>, value: Vec<u8>| {
        let write = Write::new(WriteKind::Put, TimeStamp(5), Some(value.into()));
        batch.put(Cf::Write, &Key::new(key).versioned_data(TimeStamp(10)), &write.encode());
        if batch.len() >= 4096 {
            engine.write(batch).expect("it is written");
            batch.clear();
        }
    };
    for handle in 0..rows as i64 {
        put(&mut batch, record_key(handle), row(handle, &mut random));
        put(&mut batch, index_key(handle / 3, handle), vec![b'0']);
    }
    engine.write(&batch).expect("it is written");
    engine.flush().expect("it is flushed");
    engine.compact_range(Cf::Write, &KeyRange::all()).expect("it is merged");
}

pub(super) fn column(column_id: i64) -> tipb::ColumnInfo {
    let column_len = -1;
    let decimal = -1;
    tipb::ColumnInfo { column_id, tp: tp::LONG, column_len, decimal, ..<_>::default() }
}

fn expr(tp: ExprType, val: Vec<u8>, children: Vec<tipb::Expr>, field: i32) -> tipb::Expr {
    let field_type = tipb::FieldType { tp: field, flen: -1, decimal: 0, ..<_>::default() };
    let children = children.iter().map(|child| child.encode_to_vec().into()).collect();
    tipb::Expr {
        tp: tp.into(),
        val: val.into(),
        children,
        field_type: Some(field_type),
        ..<_>::default()
    }
}

fn number(tp: ExprType, value: i64) -> tipb::Expr {
    expr(tp, comparable(value).to_vec(), Vec::new(), tp::LONG_LONG)
}

fn column_ref(index: i64) -> tipb::Expr {
    expr(ExprType::ColumnRef, comparable(index).to_vec(), Vec::new(), tp::LONG)
}

fn step(tp: ExecType) -> tipb::Executor {
    tipb::Executor { tp: tp.into(), ..<_>::default() }
}

pub(super) fn table(columns: &[i64]) -> tipb::Executor {
    let columns = columns.iter().copied().map(column).collect();
    let tbl_scan = Some(tipb::TableScan { table_id: 45, columns, ..<_>::default() });
    tipb::Executor { tbl_scan, ..step(ExecType::TypeTableScan) }
}

fn aggregation(agg_func: tipb::Expr, group_by: Vec<tipb::Expr>) -> tipb::Executor {
    let aggregation = tipb::Aggregation { agg_func: vec![agg_func], group_by, ..<_>::default() };
    tipb::Executor { aggregation: Some(aggregation), ..step(ExecType::TypeAggregation) }
}

/// The name of each plan, its steps, how many columns come out, and whether it reads the index.
fn plans() -> Vec<(&'static str, Vec<tipb::Executor>, u32, bool)> {
    let above = tipb::Expr {
        sig: ScalarFuncSig::GtInt.into(),
        ..expr(
            ExprType::ScalarFunc,
            Vec::new(),
            vec![column_ref(1), number(ExprType::Int64, 3 << 29)],
            tp::LONG_LONG,
        )
    };
    let selection = Some(tipb::Selection { conditions: vec![above] });
    let filter = tipb::Executor { selection, ..step(ExecType::TypeSelection) };
    let count = expr(ExprType::Count, Vec::new(), vec![number(ExprType::Int64, 1)], tp::LONG_LONG);
    let as_decimal = tipb::Expr {
        sig: ScalarFuncSig::CastIntAsDecimal.into(),
        ..expr(ExprType::ScalarFunc, Vec::new(), vec![column_ref(1)], tp::DECIMAL)
    };
    let sum = expr(ExprType::Sum, Vec::new(), vec![as_decimal], tp::DECIMAL);
    let columns = vec![column(1), tipb::ColumnInfo { pk_handle: true, ..column(2) }];
    let idx_scan = Some(tipb::IndexScan { table_id: 45, index_id: 1, columns, ..<_>::default() });
    let index = tipb::Executor { idx_scan, ..step(ExecType::TypeIndexScan) };
    vec![
        ("two columns of ten", vec![table(&[2, 5])], 2, false),
        ("the same, half of the rows", vec![table(&[2, 5]), filter], 2, false),
        ("COUNT(*)", vec![table(&[]), aggregation(count, Vec::new())], 1, false),
        (
            "SUM of 100 groups",
            vec![table(&[1, 5]), aggregation(sum, vec![column_ref(0)])],
            2,
            false,
        ),
        ("an index and its handles", vec![index], 2, true),
    ]
}

pub(super) fn request(executors: Vec<tipb::Executor>, outputs: u32, of_index: bool) -> Plan {
    let dag = tipb::DagRequest {
        executors,
        output_offsets: (0..outputs).collect(),
        encode_type: EncodeType::TypeChunk.into(),
        flags: 482,
        ..<_>::default()
    };
    let mark: &[u8] = if of_index { b"_i" } else { b"_r" };
    let end: &[u8] = if of_index { b"_j" } else { b"_s" };
    let place = |mark: &[u8]| [b"t", &comparable(45)[..], mark].concat();
    let request = coprocessor::Request {
        data: dag.encode_to_vec().into(),
        ranges: vec![KeyRange::new(place(mark), place(end))],
        ..<_>::default()
    };
    Plan {
        tp: coprocessor::requests::SELECT,
        start_ts: 20,
        request,
        kept_version: None,
        prefix: Bytes::new(),
        is_little: false,
        surroundings: Surroundings { clock: || 0, zone: jiff::tz::TimeZone::UTC, seed: 0 },
    }
}

pub(super) fn region() -> Region {
    let range = KeyRange::all();
    Region { id: RegionId(2), range, epoch: INIT_EPOCH, peers: Vec::new(), flashback: None }
}

/// Prints and returns the rows a second of the best of a few rounds.
fn measure(name: &str, rows: u64, mut round: impl FnMut()) -> f64 {
    round();
    let times = (0..5).map(|_| {
        let start = processor_time();
        round();
        processor_time() - start
    });
    let best = times.fold(f64::MAX, f64::min);
    println!("{name:<40} {:>6.2} million rows a second", rows as f64 / best / 1e6);
    rows as f64 / best
}

fn engine_alone(snapshot: &dyn Snapshot, range: &KeyRange) -> u64 {
    let start = Key::new(range.start.clone()).data().to_vec();
    let end = Key::new(range.end.clone()).data().to_vec();
    let options = IterOptions::within(KeyRange::new(start, end));
    let mut cursor = snapshot.iter(Cf::Write, options).expect("a cursor");
    let mut rows = 0;
    let mut bytes = 0;
    let mut is_valid = cursor.seek_to_first().expect("it is read");
    while is_valid {
        rows += 1;
        bytes += cursor.key().len() + cursor.value().len();
        is_valid = cursor.next().expect("it is read");
    }
    std::hint::black_box(bytes);
    rows
}

#[test]
#[ignore = "it measures: ./x bench coprocessor"]
fn measure_what_a_row_costs() {
    let dir = tempfile::tempdir().expect("a folder");
    let options = RocksOptions { block_cache_bytes: 1 << 30, ..RocksOptions::default() };
    let engine = RocksEngine::open(dir.path(), &options).expect("the folder can be opened");
    load(&engine, ROWS);
    let snapshot = engine.snapshot();
    let region = region();
    let read = ReadOptions::at(TimeStamp(20));
    let alone = [("the engine alone: records", false), ("the engine alone: index", true)];
    let floors = alone.map(|(name, is_index)| {
        let range = request(Vec::new(), 0, is_index).request.ranges.remove(0);
        measure(name, ROWS, || assert_eq!(engine_alone(&*snapshot, &range), ROWS))
    });
    let range = request(Vec::new(), 0, false).request.ranges.remove(0);
    measure("with versions and locks: records", ROWS, || {
        let mut reader = Reader::new(&*snapshot, &region);
        let mut rows = reader.rows(&read, false);
        rows.begin(&range, false).expect("a range");
        let mut count = 0;
        let take = &mut |pair: txn::mvcc::Pair<'_>| {
            count += 1;
            std::hint::black_box(pair);
            false
        };
        assert!(!rows.each_near(take).expect("it is read"));
        assert_eq!(count, ROWS);
    });
    let wanted = std::env::var("PLAN").unwrap_or_default();
    for (name, executors, outputs, is_index) in plans() {
        if !name.contains(&wanted) {
            continue;
        }
        let plan = request(executors, outputs, is_index);
        let speed = measure(name, ROWS, || {
            let mut reader = Reader::new(&*snapshot, &region);
            let outcome =
                run(&mut reader, &read, &plan, &Thread::Pool(None), &mut Plans::default(), None);
            let outcome = outcome.expect("it is read");
            let answer = outcome.answer.expect("a plan");
            let response = tipb::SelectResponse::decode(&answer.data[..]).expect("an answer");
            assert!(response.error.is_none() && answer.pairs == ROWS, "{:?}", response.error);
        });
        println!("{:<40} {:>6.2} of the engine alone", "", speed / floors[usize::from(is_index)]);
    }
}
