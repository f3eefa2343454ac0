//! Plans and rows beyond a limit, or with unknown numbers: an error that names the part.

use base::Prng;
use bytes::Bytes;
use pontoon_coprocessor::tipb::{self, ExecType, ExprType, ScalarFuncSig};
use pontoon_coprocessor::values::{Json, JsonRef, Tree};
use pontoon_coprocessor::{Error, Request, Result, codes, requests, serve};
use prost::Message;

use super::plain::{COLLATIONS, Expr, Kind, Value, field};
use super::table::{Table, key};
use super::{everything, surroundings};

fn table() -> Table {
    Table::random(20, &mut Prng::new(1))
}

fn answer(tp: i64, plan: &impl Message, table: &mut Table) -> Result<Vec<u8>> {
    let data = plan.encode_to_vec().into();
    let request = Request { data, ranges: everything(false), ..Request::default() };
    serve(tp, &request, &mut table.source, &surroundings()).map(|answer| answer.data)
}

/// Runs a plan. An error of the data is taken out of the answer.
fn select_from(plan: &tipb::DagRequest, table: &mut Table) -> Result<()> {
    let data = answer(requests::SELECT, plan, table)?;
    let error = tipb::SelectResponse::decode(&data[..]).expect("an answer").error;
    error.map_or(Ok(()), |error| Err(Error::data(error.code as u32, error.msg)))
}

fn select(plan: &tipb::DagRequest) -> Result<()> {
    select_from(plan, &mut table())
}

fn scan_and(steps: Vec<tipb::Executor>) -> tipb::DagRequest {
    let executors = [vec![Table::scan(false, false)], steps].concat();
    tipb::DagRequest { executors, output_offsets: vec![0], ..tipb::DagRequest::default() }
}

fn projection(expr: tipb::Expr) -> tipb::DagRequest {
    let projection = Some(tipb::Projection { exprs: vec![expr] });
    let tp = ExecType::TypeProjection.into();
    scan_and(vec![tipb::Executor { tp, projection, ..<_>::default() }])
}

fn call(sig: ScalarFuncSig, gives: Kind, arguments: &[tipb::Expr]) -> tipb::Expr {
    tipb::Expr {
        tp: ExprType::ScalarFunc.into(),
        sig: sig.into(),
        children: arguments.iter().map(|argument| argument.encode_to_vec().into()).collect(),
        field_type: Some(field(gives, COLLATIONS[0])),
        ..tipb::Expr::default()
    }
}

fn column(offset: usize) -> tipb::Expr {
    Expr::Column(offset, Kind::Int, COLLATIONS[0]).message()
}

fn text(text: &str) -> tipb::Expr {
    Expr::Constant(Value::Text(text.into()), Kind::String).message()
}

/// A server's threads have two mebibytes each, of which a plan may find some taken.
fn with_stack_of_a_server(test: impl FnOnce() + Send + 'static) {
    let thread = std::thread::Builder::new().stack_size(3 << 19).spawn(test);
    thread.expect("a thread").join().expect("no panic");
}

/// A function of itself of itself of itself … Beside the last argument stands `leaf`.
fn deep(levels: u32, sig: ScalarFuncSig, arguments: usize, leaf: &tipb::Expr) -> tipb::DagRequest {
    let mut condition = leaf.clone();
    for _ in 0..levels {
        let mut children = vec![leaf.clone(); arguments];
        children[arguments - 1] = condition;
        condition = call(sig, Kind::Int, &children);
    }
    let selection = Some(tipb::Selection { conditions: vec![condition] });
    let tp = ExecType::TypeSelection.into();
    scan_and(vec![tipb::Executor { tp, selection, ..<_>::default() }])
}

#[test]
fn deep_expressions_have_a_limit() {
    let constant = call(ScalarFuncSig::Length, Kind::Int, &[text("a")]);
    let functions = [
        (ScalarFuncSig::UnaryNotInt, 1, column(1), 1000),
        (ScalarFuncSig::LogicalAnd, 2, column(1), 1000),
        (ScalarFuncSig::LogicalOr, 2, column(1), 1000),
        (ScalarFuncSig::PlusInt, 2, column(1), 1000),
        (ScalarFuncSig::PlusInt, 2, constant.clone(), 999),
        (ScalarFuncSig::InInt, 2, column(1), 1000),
        (ScalarFuncSig::InInt, 2, constant, 333),
        (ScalarFuncSig::CaseWhenInt, 3, column(1), 333),
        (ScalarFuncSig::CoalesceInt, 2, column(1), 333),
    ];
    with_stack_of_a_server(move || {
        for (sig, arguments, leaf, most) in functions {
            let plan = |levels| deep(levels, sig, arguments, &leaf);
            let run = |levels| answer(requests::SELECT, &plan(levels), &mut table());
            assert!(run(most).is_ok(), "{sig:?}");
            let refused = Error::plan("an expression of more than 1000 levels");
            assert_eq!(run(most + 1), Err(refused), "{sig:?}");
        }
    });
}

#[test]
fn the_executors_of_a_plan_have_a_limit() {
    with_stack_of_a_server(|| {
        let limit = Some(tipb::Limit { limit: 5, ..<_>::default() });
        let limit = tipb::Executor { tp: ExecType::TypeLimit.into(), limit, ..<_>::default() };
        assert_eq!(select(&scan_and(vec![limit.clone(); 63])), Ok(()));
        let refused = Error::plan("a plan of 20001 executors, more than 64");
        assert_eq!(select(&scan_and(vec![limit; 20_000])), Err(refused));
    });
}

/// `[[[…1…]]]`.
fn nested_arrays(levels: usize) -> tipb::Expr {
    let one = call(ScalarFuncSig::CastIntAsJson, Kind::Json, &[column(0)]);
    (0..levels).fold(one, |inner, _| call(ScalarFuncSig::JsonArraySig, Kind::Json, &[inner]))
}

#[test]
fn json_paths_and_changed_documents_have_a_limit() {
    with_stack_of_a_server(|| {
        let path = |legs: usize| text(&format!("${}", "[0]".repeat(legs)));
        let set = |arguments: &[tipb::Expr]| {
            select(&projection(call(ScalarFuncSig::JsonSetSig, Kind::Json, arguments)))
        };
        assert_eq!(set(&[nested_arrays(0), path(256), nested_arrays(0)]), Ok(()));
        let long = Error::data(codes::INVALID_JSON_PATH, "a JSON path of more than 256 legs");
        assert_eq!(set(&[nested_arrays(0), path(100_000), nested_arrays(0)]), Err(long));
        assert_eq!(set(&[nested_arrays(128), path(128), nested_arrays(128)]), Ok(()));
        let deep = set(&[nested_arrays(128), path(128), nested_arrays(129)]);
        assert!(matches!(deep, Err(Error::Data { code: codes::JSON_TOO_DEEP, .. })), "{deep:?}");
    });
}

#[test]
fn a_json_document_does_not_grow_by_offsets_that_point_to_the_same_text() {
    let mut items = vec![Tree::Text(String::new()); 100];
    items[0] = Tree::Text("x".repeat(10_000));
    let Json(mut document) = Tree::Array(items).to_json();
    assert!(JsonRef::new(&document).tree().is_ok());
    // Entries of five bytes follow the type byte and a head of eight bytes.
    (1..100).for_each(|item| document.copy_within(9..14, 9 + item * 5));
    assert!(JsonRef::new(&document).tree().is_err());
}

#[test]
fn a_long_constant_is_not_copied_beyond_the_limit_of_a_batch() {
    let count = Expr::Constant(Value::Int(16 << 20), Kind::Int).message();
    let spaces = call(ScalarFuncSig::Space, Kind::String, &[count]);
    let refused = Error::data(codes::UNKNOWN, "a function gives more than 256 MiB for a few rows");
    assert_eq!(select(&projection(spaces)), Err(refused));
}

#[test]
fn unknown_numbers_are_named() {
    let unknown = |what: &str| Err(Error::plan(format!("unknown {what} 99")));
    let mut first = scan_and(Vec::new());
    first.executors[0].tp = 99;
    assert_eq!(select(&first), unknown("executor"));
    let later = scan_and(vec![tipb::Executor { tp: 99, ..<_>::default() }]);
    assert_eq!(select(&later), unknown("executor"));

    let strange = tipb::Expr { tp: 99, ..column(1) };
    assert_eq!(select(&projection(strange.clone())), unknown("type of expression"));
    let inner = call(ScalarFuncSig::UnaryNotInt, Kind::Int, &[strange]);
    assert_eq!(select(&projection(inner.clone())), unknown("type of expression"));
    let agg_func = vec![tipb::Expr { tp: 99, ..inner }];
    let aggregation = Some(tipb::Aggregation { agg_func, ..<_>::default() });
    let tp = ExecType::TypeAggregation.into();
    let aggregate = scan_and(vec![tipb::Executor { tp, aggregation, ..<_>::default() }]);
    assert_eq!(select(&aggregate), unknown("aggregate"));

    let encoding = tipb::DagRequest { encode_type: 99, ..scan_and(Vec::new()) };
    assert_eq!(select(&encoding), unknown("encoding"));
    let chunk_memory_layout = Some(tipb::ChunkMemoryLayout { endian: 99 });
    let order = tipb::DagRequest { chunk_memory_layout, ..scan_and(Vec::new()) };
    assert_eq!(select(&order), unknown("byte order"));
    let statistics = tipb::AnalyzeReq { tp: 99, ..<_>::default() };
    let statistics = answer(requests::ANALYZE, &statistics, &mut table());
    assert_eq!(statistics.map(drop), unknown("type of statistics"));
}

#[test]
fn a_sketch_has_a_limit() {
    let sketch =
        tipb::AnalyzeIndexReq { cmsketch_depth: 1 << 24, cmsketch_width: 1, ..<_>::default() };
    let plan = tipb::AnalyzeReq { idx_req: Some(sketch), ..<_>::default() };
    let refused = Error::plan("a sketch of 16777216 by 1 counters, more than 8 MiB");
    assert_eq!(answer(requests::ANALYZE, &plan, &mut table()), Err(refused));
}

#[test]
fn a_wrong_column_reference_is_named() {
    let beyond = Error::plan("an expression reads column 70, but its input has 10");
    assert_eq!(select(&projection(column(70))), Err(beyond));
    let empty = tipb::Expr { val: Bytes::new(), ..column(1) };
    let refused = Error::plan("a column reference without an offset");
    assert_eq!(select(&projection(empty)), Err(refused));
}

#[test]
fn a_corrupt_row_is_named_by_its_key() {
    let mut table = table();
    table.source.pairs[3].1.truncate(4);
    let text = format!("corrupt data: a row that is cut off, at key {}", key(3).escape_ascii());
    let corrupt = Error::data(codes::UNKNOWN, text);
    assert_eq!(select_from(&scan_and(Vec::new()), &mut table), Err(corrupt));
}

#[test]
fn handles_and_counts_must_have_an_integer_type() {
    let text_type = field(Kind::String, COLLATIONS[0]);
    let mut handle = scan_and(Vec::new());
    handle.executors[0].tbl_scan.as_mut().expect("a table scan").columns[0].tp = text_type.tp;
    assert_eq!(select(&handle), Err(Error::plan("column 0 holds integers, but has type 15")));

    let count = tipb::Expr {
        tp: ExprType::Count.into(),
        children: vec![column(1).encode_to_vec().into()],
        field_type: Some(text_type),
        ..tipb::Expr::default()
    };
    let aggregation = Some(tipb::Aggregation { agg_func: vec![count], ..<_>::default() });
    let tp = ExecType::TypeAggregation.into();
    let plan = scan_and(vec![tipb::Executor { tp, aggregation, ..<_>::default() }]);
    assert_eq!(select(&plan), Err(Error::plan("aggregate Count that gives Text is not served")));
}
