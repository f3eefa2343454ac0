//! Expressions with the results that TiDB has for them.
//!
//! A line of `results.tsv` is an expression ([`notation`]), its result in a SELECT, the warnings
//! there, and what it comes to in a strict INSERT where that differs. Each runs twice: with its
//! constants, and with columns that hold them. The results in `rules.tsv` were not recorded, but
//! follow from the rules of TiKV and MySQL for edge values.
//!
//! ```text
//! LINE=CastStringAsInt ./x test -p pontoon-coprocessor --test expressions
//! ```

mod costs;
mod lists;
mod notation;
mod patterns;

use std::fmt::Write;

use bytes::Bytes;
use jiff::tz::TimeZone;
use pontoon_coprocessor::columns::{Batch, Column, Text};
use pontoon_coprocessor::context::sql_modes::NO_ZERO_DATE;
use pontoon_coprocessor::context::{Context, flags};
use pontoon_coprocessor::expressions::Expression;
use pontoon_coprocessor::tipb::{DagRequest, Expr, ExprType, ScalarFuncSig};
use pontoon_coprocessor::types::{FieldType, Kind};
use pontoon_coprocessor::values::{Decimal, Duration, Json, Rounding, Time, Vector};
use pontoon_coprocessor::{Error, Surroundings, functions};
use prost::Message;

/// The flags that a SELECT sends.
const SELECT: u64 = flags::TRUNCATE_AS_WARNING
    | flags::IN_SELECT
    | flags::OVERFLOW_AS_WARNING
    | flags::IGNORE_ZERO_IN_DATE
    | flags::DIVIDED_BY_ZERO_AS_WARNING;

/// Rows of the columns that take the place of constants.
const ROWS: usize = 3;

fn context(flags: u64) -> Context<'static> {
    let plan = DagRequest { flags, sql_mode: NO_ZERO_DATE, ..DagRequest::default() };
    // 2024-01-02 03:04:05.
    let clock = || 1_704_164_645_000_000_000;
    Context::new(&plan, &Surroundings { clock, zone: TimeZone::UTC, seed: 1 }).expect("a plan")
}

/// The text of a value.
fn text(column: &Column, field: &FieldType, row: usize) -> String {
    let found = match field.kind() {
        Kind::Int if field.is_unsigned() => column.get::<i64>(row).map(|v| (v as u64).to_string()),
        Kind::Int => column.get::<i64>(row).map(|value| value.to_string()),
        Kind::Real => column.get::<f64>(row).map(|value| value.to_string()),
        Kind::Decimal => column.get::<Decimal>(row).map(|value| {
            let rounded = value.round(field.decimal.max(0), Rounding::HalfAway);
            rounded.expect("it has room").to_string()
        }),
        Kind::Text => column.get::<Text>(row).map(|text| format!("'{}'", text.escape_ascii())),
        Kind::Time => column.get::<Time>(row).map(|time| time.to_string()),
        Kind::Duration => column.get::<Duration>(row).map(|t| t.to_text(field.decimal as u8)),
        Kind::Json => column.get::<Json>(row).map(|json| json.to_text().expect("it is whole")),
        Kind::Vector => column.get::<Vector>(row).map(|v| format!("{:?}", v.bytes())),
    };
    found.unwrap_or_else(|| "NULL".to_owned())
}

/// Whether a text is what a line says.
fn is_same(expected: &str, found: &str, kind: Kind) -> bool {
    if expected.starts_with('\'') {
        return format!("'{}'", notation::quoted(expected).0.escape_ascii()) == found;
    }
    let number = |text: &str| text.parse::<f64>().ok().filter(|_| kind == Kind::Real);
    if let (Some(a), Some(b)) = (number(expected), number(found)) {
        return (a - b).abs() <= 1e-13 * a.abs();
    }
    expected == found
}

/// The same expression over columns, and what these hold.
fn with_columns(expr: &Expr, schema: &mut Vec<FieldType>, columns: &mut Vec<Column>) -> Expr {
    if expr.tp() == ExprType::ScalarFunc {
        let children = expr.children.iter().map(|child| {
            let child = Expr::decode(&child[..]).expect("it was just written");
            Bytes::from(with_columns(&child, schema, columns).encode_to_vec())
        });
        return Expr { children: children.collect(), ..expr.clone() };
    }
    let constant = Expression::plan(expr, &[], &context(SELECT)).expect("a constant");
    let value = constant.as_constant().expect("it is one");
    // A column has the type of its values, a bare NULL has none.
    if constant.field.tp == pontoon_coprocessor::types::tp::NULL {
        return expr.clone();
    }
    columns.push(value.pick(&[0; ROWS]));
    schema.push(constant.field.clone());
    let index = (columns.len() - 1) as i64 ^ i64::MIN;
    let val = index.to_be_bytes().to_vec().into();
    Expr { tp: ExprType::ColumnRef.into(), val, ..expr.clone() }
}

/// The result of an expression and the numbers of its warnings.
fn evaluate(
    expr: &Expr,
    schema: &[FieldType],
    columns: Vec<Column>,
    flags: u64,
) -> (String, Kind, Vec<u32>) {
    let context = context(flags);
    let rows = if columns.is_empty() { 1 } else { ROWS };
    let expression = match Expression::plan(expr, schema, &context) {
        Ok(expression) => expression,
        Err(error) => return (format!("refused: {error}"), Kind::Int, Vec::new()),
    };
    let kind = expression.field.kind();
    let column = expression.column_of(&context, &Batch { columns, rows });
    let found = match column {
        Ok(column) => {
            let texts: Vec<_> =
                (0..rows).map(|row| text(&column, &expression.field, row)).collect();
            assert!(texts.iter().all(|text| *text == texts[0]), "{texts:?}");
            texts[0].clone()
        }
        Err(Error::Data { code: 1105, .. }) => "error without a code".to_owned(),
        Err(Error::Data { code, .. }) => format!("error {code}"),
        Err(other) => format!("refused: {other}"),
    };
    let warnings = context.take_warnings().first.iter().map(|(code, _)| *code).collect();
    (found, kind, warnings)
}

/// The result of an expression, which is the same with constants and with columns.
fn both_ways(source: &str) -> String {
    let expr = notation::read(&mut &*source);
    let (mut schema, mut columns) = (Vec::new(), Vec::new());
    let same = with_columns(&expr, &mut schema, &mut columns);
    let found = evaluate(&expr, &[], Vec::new(), SELECT).0;
    assert_eq!(found, evaluate(&same, &schema, columns, SELECT).0, "{source}");
    found
}

#[test]
fn expressions_have_the_results_of_tidb() {
    let wanted = std::env::var("LINE").unwrap_or_default();
    let mut report = String::new();
    let mut lines = 0;
    let mut bad = 0;
    let all = include_str!("results.tsv").lines().chain(include_str!("rules.tsv").lines());
    for line in all.filter(|line| line.contains(&wanted)) {
        lines += 1;
        let mut cells = line.split('\t');
        let mut cell = || cells.next().unwrap_or_default();
        let source = cell();
        let result = cell();
        let warnings = cell();
        let strict = cell();
        let expr = notation::read(&mut &*source);
        let warnings: Vec<u32> = warnings.split(',').filter_map(|code| code.parse().ok()).collect();
        let (found, kind, codes) = evaluate(&expr, &[], Vec::new(), SELECT);
        let mut schema = Vec::new();
        let mut columns = Vec::new();
        let same = with_columns(&expr, &mut schema, &mut columns);
        let of_columns = evaluate(&same, &schema, columns, SELECT).0;
        let insert = evaluate(&expr, &[], Vec::new(), flags::IN_INSERT).0;
        let is_right = is_same(result, &found, kind)
            && is_same(result, &of_columns, kind)
            && codes == warnings
            && (strict.is_empty() || strict == insert);
        if !is_right {
            bad += 1;
            let _ = writeln!(report, "{line}\n    {found} {codes:?}, {of_columns}, {insert}");
        }
    }
    assert!(lines > 0 && bad == 0, "{bad} of {lines} differ:\n{report}");
}

/// All functions that TiDB sends.
#[test]
fn every_function_is_served() {
    let names = include_str!("functions.txt").split_whitespace();
    let is_served = |name: &&str| {
        ScalarFuncSig::from_str_name(name).is_some_and(|sig| functions::find(sig).is_some())
    };
    let (served, missing): (Vec<_>, Vec<_>) = names.partition(is_served);
    assert!(missing.is_empty(), "{} are served, these are not: {missing:?}", served.len());
}
