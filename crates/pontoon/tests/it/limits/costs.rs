//! Measures what whole plans cost a real node: `./x bench coprocessor [PROGRAM]`. With another
//! build in `PONTOON_OLD`, both builds take turns over the same rows and must give the same
//! answers.

use bytes::Bytes;
use coprocessor::tipb::{
    self, EncodeType, ExecType, Executor, Expr, ExprType, ScalarFuncSig as Sig,
};
use coprocessor::types::{flag, tp};
use coprocessor::values::{Decimal, Json, Parts, Time, TimeKind};
use prost::Message;
use proto::coprocessor as wire;

use crate::limits::node::{Node, READ_TS};

const ROWS: i64 = 300_000;
const WIDE_ROWS: i64 = 5_000;
const ROUNDS: usize = 15;

/// The tables: of short values, of texts of 8 kB, and of documents of 500 members.
const SHORT: i64 = 1;
const TEXTS: i64 = 2;
const DOCUMENTS: i64 = 3;

const BIN: i32 = -46;
const GENERAL: i32 = -45;
const UNICODE: i32 = -224;

/// A column: its id, its type and its collation.
type Column = (i64, i32, i32);

const NUMBER: Column = (1, tp::LONG_LONG, -63);
const PRICE: Column = (2, tp::DECIMAL, -63);
const DATE: Column = (3, tp::DATE, -63);
const NAME: Column = (4, tp::VARCHAR, GENERAL);
const NOTE: Column = (5, tp::VARCHAR, BIN);

fn comparable(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

fn key(table: i64, handle: i64) -> Bytes {
    [b"t", &comparable(table)[..], b"_r", &comparable(handle)].concat().into()
}

/// A record of format 2, with the columns from 1 on.
fn record(values: &[&[u8]]) -> Bytes {
    let mut record = vec![128, 0, values.len() as u8, 0, 0, 0];
    record.extend(1..=values.len() as u8);
    let mut end = 0;
    for value in values {
        end += value.len() as u16;
        record.extend(end.to_le_bytes());
    }
    [record, values.concat()].concat().into()
}

fn price(number: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    let text = format!("{}.{:02}", number / 100, number % 100);
    Decimal::parse(text.as_bytes()).0.write_datum_of(12, 2, &mut bytes);
    bytes
}

fn day(number: i64) -> u64 {
    let number = number as u32;
    let (year, month, day) = (2000 + number / 336, 1 + number / 28 % 12, 1 + number % 28);
    Time::new(Parts { year, month, day, ..Parts::default() }, TimeKind::Date, 0).packed()
}

fn short_row(handle: i64) -> Bytes {
    let mixed = handle * 7_919 % 1_000_003;
    let (name, note) = (format!("Name {:04}", mixed % 5_000), format!("order {mixed} of the day"));
    let (number, day) = ([(handle % 100) as u8], day(mixed % 2_000).to_le_bytes());
    record(&[&number, &price(mixed), &day, name.as_bytes(), note.as_bytes()])
}

async fn load(node: &Node) {
    let members: Vec<_> = (0..499).map(|i| format!(r#""m{i}": {i}"#)).collect();
    let document = Json::parse(format!(r#"{{"id": 7, {}}}"#, members.join(",")).as_bytes());
    let text = record(&["Some wörds. ".repeat(630).as_bytes()]);
    let wide = [(TEXTS, text), (DOCUMENTS, record(&[&document.expect("it is JSON").0]))];
    for first in (0..WIDE_ROWS).step_by(250) {
        for (table, row) in &wide {
            node.commit((first..first + 250).map(|at| (key(*table, at), row.clone())).collect())
                .await;
        }
    }
    for first in (0..ROWS).step_by(5_000) {
        node.commit((first..first + 5_000).map(|at| (key(SHORT, at), short_row(at))).collect())
            .await;
    }
}

fn expr(kind: ExprType, (_, tp, collate): Column, val: &[u8], arguments: &[Expr]) -> Expr {
    let flag = if tp == tp::JSON { flag::PARSE_TO_JSON } else { 0 };
    let field = tipb::FieldType { tp, flag, flen: -1, decimal: -1, collate, ..<_>::default() };
    let children = arguments.iter().map(|argument| argument.encode_to_vec().into()).collect();
    let val = Bytes::copy_from_slice(val);
    Expr { tp: kind.into(), val, children, field_type: Some(field), ..<_>::default() }
}

fn at(offset: i64, column: Column) -> Expr {
    expr(ExprType::ColumnRef, column, &comparable(offset), &[])
}

fn call(sig: Sig, gives: Column, arguments: &[Expr]) -> Expr {
    Expr { sig: sig.into(), ..expr(ExprType::ScalarFunc, gives, &[], arguments) }
}

fn test(sig: Sig, collation: i32, arguments: &[Expr]) -> Expr {
    call(sig, (0, tp::LONG_LONG, collation), arguments)
}

fn int(value: i64) -> Expr {
    expr(ExprType::Int64, NUMBER, &comparable(value), &[])
}

fn text(value: &str) -> Expr {
    expr(ExprType::String, NOTE, value.as_bytes(), &[])
}

fn date(number: i64) -> Expr {
    expr(ExprType::MysqlTime, DATE, &day(number).to_be_bytes(), &[])
}

fn json(sig: Sig, arguments: &[Expr]) -> Expr {
    call(sig, (0, tp::JSON, BIN), arguments)
}

#[derive(Clone)]
struct Plan {
    table: i64,
    executors: Vec<Executor>,
}

impl Plan {
    fn scan(table: i64, columns: &[Column]) -> Self {
        let column = |&(column_id, tp, collation): &Column| tipb::ColumnInfo {
            column_id,
            tp,
            collation,
            ..<_>::default()
        };
        let columns = columns.iter().map(column).collect();
        let tbl_scan = Some(tipb::TableScan { columns, ..<_>::default() });
        Self { table, executors: vec![Executor { tbl_scan, ..<_>::default() }] }
    }

    fn then(mut self, tp: ExecType, step: Executor) -> Self {
        self.executors.push(Executor { tp: tp.into(), ..step });
        self
    }

    fn filter(self, conditions: Vec<Expr>) -> Self {
        let selection = Some(tipb::Selection { conditions });
        self.then(ExecType::TypeSelection, Executor { selection, ..<_>::default() })
    }

    fn aggregate(self, function: Expr, group_by: Vec<Expr>) -> Self {
        let aggregation =
            Some(tipb::Aggregation { agg_func: vec![function], group_by, ..<_>::default() });
        self.then(ExecType::TypeAggregation, Executor { aggregation, ..<_>::default() })
    }

    fn count(self, group_by: Vec<Expr>) -> Self {
        self.aggregate(expr(ExprType::Count, NUMBER, &[], &[int(1)]), group_by)
    }

    fn sum_of_prices(self, group_by: Vec<Expr>) -> Self {
        self.aggregate(expr(ExprType::Sum, PRICE, &[], &[at(0, PRICE)]), group_by)
    }

    /// `COUNT(*) … WHERE` a condition on one column.
    fn counting(table: i64, column: Column, condition: impl Fn(Expr) -> Expr) -> Self {
        Self::scan(table, &[column]).filter(vec![condition(at(0, column))]).count(Vec::new())
    }

    /// The node's processor milliseconds, and the rows of the answer.
    async fn run(&self, node: &Node) -> (f64, Vec<tipb::Chunk>) {
        let executors = self.executors.clone();
        let encode_type = EncodeType::TypeChunk.into();
        let plan = tipb::DagRequest {
            executors,
            output_offsets: vec![0],
            encode_type,
            flags: 482,
            ..<_>::default()
        };
        let request = wire::Request {
            context: Some(node.store.context()),
            tp: coprocessor::requests::SELECT,
            data: plan.encode_to_vec().into(),
            start_ts: READ_TS,
            ranges: vec![wire::KeyRange { start: key(self.table, 0), end: key(self.table, ROWS) }],
            ..<_>::default()
        };
        let before = node.server.processor_seconds();
        let answer = node.store.client.clone().coprocessor(request).await.expect("an answer");
        let cost = (node.server.processor_seconds() - before) * 1e3;
        let answer = answer.into_inner();
        assert_eq!((&answer.other_error[..], &answer.region_error), ("", &None));
        let rows = tipb::SelectResponse::decode(answer.data).expect("rows");
        assert_eq!(rows.error, None);
        (cost, rows.chunks)
    }
}

/// The least cost of each plan on its node, all in turns.
async fn least_costs(runs: &[(&Plan, &Node)]) -> Vec<(f64, Vec<tipb::Chunk>)> {
    let mut least = vec![(f64::MAX, Vec::new()); runs.len()];
    for _ in 0..ROUNDS {
        for ((plan, node), least) in runs.iter().zip(&mut least) {
            let (cost, rows) = plan.run(node).await;
            *least = (cost.min(least.0), rows);
        }
    }
    least
}

fn list(sig: Sig, column: Column, count: i64, item: impl Fn(i64) -> Expr) -> Plan {
    Plan::counting(SHORT, column, |value| {
        let value = if sig == Sig::InJson { json(Sig::CastIntAsJson, &[value]) } else { value };
        let value = match sig {
            Sig::InReal => call(Sig::CastIntAsReal, (0, tp::DOUBLE, -63), &[value]),
            Sig::InDuration => call(Sig::CastTimeAsDuration, (0, tp::DURATION, -63), &[value]),
            _ => value,
        };
        test(sig, column.2, &[value].into_iter().chain((0..count).map(&item)).collect::<Vec<_>>())
    })
}

fn name(number: i64) -> Expr {
    text(&format!("name {:04}", 2 * number))
}

fn usual_plans() -> Vec<(&'static str, Plan)> {
    let days = [(Sig::GeTime, 500), (Sig::LtTime, 1_500)];
    let days = days.map(|(sig, day)| test(sig, -63, &[at(1, DATE), date(day)])).to_vec();
    let order_by = vec![tipb::ByItem { expr: Some(at(0, PRICE)), desc: true }];
    let top = Executor {
        top_n: Some(tipb::TopN { order_by, limit: 10, ..<_>::default() }),
        ..<_>::default()
    };
    let like = |note| test(Sig::LikeSig, BIN, &[note, text("%777%"), int(92)]);
    let body = (1, tp::BLOB, UNICODE);
    let id = |document| {
        let id = json(Sig::JsonExtractSig, &[document, text("$.id")]);
        test(Sig::EqJson, -63, &[id, json(Sig::CastIntAsJson, &[int(7)])])
    };
    let scan = |columns| Plan::scan(SHORT, columns);
    vec![
        ("COUNT(*)", scan(&[]).count(Vec::new())),
        (
            "SUM of a decimal over a date range",
            scan(&[PRICE, DATE]).filter(days).sum_of_prices(Vec::new()),
        ),
        ("SUM by 100 groups", scan(&[PRICE, NUMBER]).sum_of_prices(vec![at(1, NUMBER)])),
        ("COUNT by 5,000 texts in general_ci", scan(&[NAME]).count(vec![at(0, NAME)])),
        ("ORDER BY a decimal LIMIT 10", scan(&[PRICE]).then(ExecType::TypeTopN, top)),
        ("LIKE '%777%'", Plan::counting(SHORT, NOTE, like)),
        ("integer IN 1,000 constants", list(Sig::InInt, NUMBER, 1_000, |i| int(90 + i))),
        ("general_ci IN 50 constants", list(Sig::InString, NAME, 50, name)),
        ("texts of 8 kB: the scan", Plan::scan(TEXTS, &[body]).count(Vec::new())),
        (
            "  body <> '' in unicode_ci",
            Plan::counting(TEXTS, body, |body| test(Sig::NeString, UNICODE, &[body, text("")])),
        ),
        (
            "documents of 500 members: the scan",
            Plan::scan(DOCUMENTS, &[(1, tp::JSON, -63)]).count(Vec::new()),
        ),
        ("  j->'$.id' = 7", Plan::counting(DOCUMENTS, (1, tp::JSON, -63), id)),
    ]
}

/// Makes a list's constant from its number.
type Item<'a> = &'a dyn Fn(i64) -> Expr;

async fn print_lists(node: &Node) {
    let real = |i| call(Sig::CastIntAsReal, (0, tp::DOUBLE, -63), &[int(i)]);
    let time = |i| {
        expr(ExprType::MysqlDuration, (0, tp::DURATION, -63), &comparable(i * 1_000_000_000), &[])
    };
    let decimal = |i| expr(ExprType::MysqlDecimal, PRICE, &price(i), &[]);
    let document = |i| json(Sig::CastIntAsJson, &[int(i)]);
    let mut lists: Vec<(Sig, Column, Item)> = vec![
        (Sig::InInt, NUMBER, &int),
        (Sig::InReal, NUMBER, &real),
        (Sig::InDecimal, PRICE, &decimal),
        (Sig::InTime, DATE, &date),
        (Sig::InDuration, DATE, &time),
        (Sig::InJson, NUMBER, &document),
    ];
    for collation in [-63, -309, BIN, GENERAL, UNICODE, -255, -87, -28, -249] {
        lists.push((Sig::InString, (NAME.0, NAME.1, collation), &name));
    }
    println!(
        "{:<28} {:>8} {:>8} {:>8}  10,000 beside 2; the scan",
        "IN, ms", "the scan", "2", "10,000"
    );
    for (sig, column, item) in lists {
        let scan = Plan::scan(SHORT, &[column]).count(Vec::new());
        let [two, many] = [2, 10_000].map(|count| list(sig, column, count, item));
        let costs = least_costs(&[(&scan, node), (&two, node), (&many, node)]).await;
        let [scan, two, many] = [0, 1, 2].map(|at| costs[at].0);
        let name = format!("{}, collation {}", sig.as_str_name(), -column.2);
        println!(
            "{name:<28} {scan:>8.1} {two:>8.1} {many:>8.1}  {:.2}; {:.2}",
            many / two,
            many / scan
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "it measures: ./x bench coprocessor"]
async fn measure_what_whole_plans_cost() {
    let mut nodes = vec![Node::start(4096).await];
    if let Ok(old) = std::env::var("PONTOON_OLD") {
        nodes.push(Node::start_program(&old, 4096).await);
    }
    for node in &nodes {
        load(node).await;
    }
    println!("{:<38} {:>8} {:>8} {:>6}", "the node's processor, ms", "this", "other", "share");
    for (name, plan) in usual_plans() {
        let runs: Vec<_> = nodes.iter().map(|node| (&plan, node)).collect();
        match &least_costs(&runs).await[..] {
            [(own, rows), (other, others)] => {
                assert_eq!(rows, others, "{name}");
                println!("{name:<38} {own:>8.1} {other:>8.1} {:>6.2}", own / other);
            }
            costs => println!("{name:<38} {:>8.1}", costs[0].0),
        }
    }
    print_lists(&nodes[0]).await;
}
