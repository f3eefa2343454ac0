//! Measures each served signature over short and long values: `./x bench coprocessor`.
//!
//! Each text, document and vector among the arguments is in turn a column of short and of long
//! values; the other arguments are short constants. A call may cost more by as much as its result
//! grows, or its argument if the result depends on all of that. The forms that cost more are
//! listed.

use std::time::{Duration, Instant};

use pontoon_coprocessor::columns::{Batch, Column};
use pontoon_coprocessor::expressions::Expression;
use pontoon_coprocessor::functions;
use pontoon_coprocessor::tipb::{self, Expr, ExprType, ScalarFuncSig};
use pontoon_coprocessor::types::{FieldType, Kind};
use pontoon_coprocessor::values::{Json, Vector};
use prost::Message;

use super::{SELECT, context, notation};

/// Words of a text, members of a document, and floats of a vector.
const SIZES: [usize; 2] = [32, 1024];

const ROWS: usize = 32;

/// Caches and the allocator alone make long values up to so many times dearer.
const TOLERANCE: f64 = 4.0;

/// The beginnings of the names of signatures whose result depends on a whole argument.
const READ_ALL: &str =
    "CharLengthUTF8 CRC32 MD5 SHA Like Regexp Replace VecL VecN VecCos FromBinary";

fn constant(sig: &str, kind: Kind, place: usize) -> &'static str {
    match kind {
        Kind::Int if sig == "LikeSig" => "92",
        Kind::Int if sig == "SHA2" => "256",
        Kind::Int => "2",
        Kind::Real => "15e-1",
        Kind::Decimal => "1.50",
        Kind::Text if sig.starts_with("Json") && place > 0 => "'$.m7'",
        Kind::Text if sig.contains("Date") && place == 2 || sig == "TimestampDiff" => "'DAY'",
        Kind::Text if sig == "LikeSig" => "'%x_z%'",
        Kind::Text => "'20240229'",
        Kind::Time => "CastIntAsTime:datetime(20240229131415)",
        Kind::Duration => "CastIntAsDuration:time(131415)",
        Kind::Json => r#"CastStringAsJson:parsed('{"m7": 7}')"#,
        Kind::Vector => "vector'[1,2]'",
    }
}

fn column(kind: Kind, size: usize) -> Column {
    let one = match kind {
        Kind::Json => {
            let members: Vec<_> = (0..size).map(|i| format!(r#""m{i}": {i}"#)).collect();
            Column::of(Json::parse(format!("{{{}}}", members.join(",")).as_bytes()))
        }
        Kind::Vector => Column::of(Vector(vec![1.5; size])),
        _ => Column::of("wörds ".repeat(size) + "end"),
    };
    one.pick(&[0; ROWS])
}

/// The call whose argument `long` is the column, and whose result is not cut.
fn call(name: &str, kinds: &[Kind], long: usize, collate: i32) -> Expr {
    let sig = ScalarFuncSig::from_str_name(name).expect("a signature");
    let field =
        |kind| Some(tipb::FieldType { collate, ..notation::field(notation::plain_type(kind), 0) });
    let argument = |(place, kind): (usize, &Kind)| {
        let is_column = place == long || *kind == Kind::Vector && name.contains("Sig");
        let val = i64::MIN.to_be_bytes().to_vec().into();
        let column = Expr {
            tp: ExprType::ColumnRef.into(),
            val,
            field_type: field(*kind),
            ..Expr::default()
        };
        let own =
            if is_column { column } else { notation::read(&mut constant(name, *kind, place)) };
        own.encode_to_vec().into()
    };
    Expr {
        tp: ExprType::ScalarFunc.into(),
        sig: sig.into(),
        children: kinds.iter().enumerate().map(argument).collect(),
        field_type: field(functions::find(sig).expect("it is served").gives),
        ..Expr::default()
    }
}

/// The least nanoseconds of a row, and the bytes of the results. `None`: the values are an error.
fn cost(call: &Expr, kind: Kind, size: usize) -> Option<(f64, f64)> {
    let context = context(SELECT);
    let schema = [FieldType::new(notation::plain_type(kind))];
    let expression = Expression::plan(call, &schema, &context).expect("the call is a right one");
    let batch = Batch { columns: vec![column(kind, size)], rows: ROWS };
    let bytes = expression.column_of(&context, &batch).ok()?.memory();
    let began = Instant::now();
    let mut least = Duration::MAX;
    for round in 0.. {
        let start = Instant::now();
        std::hint::black_box(
            context.allowance.scope(|| expression.column_of(&context, &batch)).ok()?,
        );
        least = least.min(start.elapsed());
        if round >= 2 && began.elapsed() > Duration::from_millis(3) {
            break;
        }
    }
    Some((least.as_secs_f64() * 1e9 / ROWS as f64, bytes as f64))
}

#[test]
#[ignore = "it measures: ./x bench coprocessor"]
fn measure_functions_over_short_and_long_values() {
    let mut forms = 0;
    let mut listed = Vec::new();
    let names = || include_str!("functions.txt").split_whitespace();
    for name in names() {
        let function = ScalarFuncSig::from_str_name(name).and_then(functions::find);
        let takes = function.expect("it is served").takes;
        let kinds = [2, 3, 1, 0].into_iter().find_map(|count| takes.kinds(count)).expect("a count");
        let kinds: Vec<Kind> = kinds.into_iter().map(|kind| kind.unwrap_or(Kind::Text)).collect();
        for (place, kind) in kinds.iter().enumerate() {
            let collations: &[i32] = match kind {
                Kind::Text => &[-46, -45, -224],
                Kind::Json | Kind::Vector => &[-63],
                _ => &[],
            };
            for collate in collations {
                let call = call(name, &kinds, place, *collate);
                let [Some(short), Some(long)] = SIZES.map(|size| cost(&call, *kind, size)) else {
                    continue;
                };
                // A text is read as JSON, and an interval may have its numbers anywhere.
                let reads_all = READ_ALL.split(' ').any(|start| name.starts_with(start))
                    || *kind == Kind::Text
                        && (name.contains("Json") || place > 0 && name.contains("Date"))
                    || *kind == Kind::Json && name == "JsonMergePatchSig";
                let needed =
                    if reads_all { (SIZES[1] / SIZES[0]) as f64 } else { long.1 / short.1 };
                forms += 1;
                if long.0 > short.0 * needed.max(1.0) * TOLERANCE {
                    let costs = format!("{:.0} ns, then {:.0} ns", short.0, long.0);
                    listed.push(format!("{name}, argument {place}, collation {collate}: {costs}"));
                }
            }
        }
    }
    let count = names().count();
    println!(
        "{count} signatures, {forms} forms with a long argument, {} grow too fast",
        listed.len()
    );
    listed.iter().for_each(|line| println!("  {line}"));
}
