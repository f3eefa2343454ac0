//! Expressions as text:
//!
//! ```text
//! call      PlusInt(1, 2)
//! type      CastStringAsDecimal:decimal(10,2)('1.2')     of the result, where it is not plain
//! collation EQString:int/45('a', 'A')                    by MySQL's number
//! constant  12  12u  true  1.50  1e0  'text'  vector'[1,2]'  null
//! ```
//!
//! Texts may have `\'`, `\\` and bytes as `\x05`.

use bytes::Bytes;
use pontoon_coprocessor::tipb::{Expr, ExprType, FieldType, ScalarFuncSig};
use pontoon_coprocessor::types::{Kind, flag, tp};
use pontoon_coprocessor::values::{Decimal, Vector};
use pontoon_coprocessor::{functions, values};
use prost::Message;

/// The bytes of a text in quotes, and how long it is.
pub fn quoted(text: &str) -> (Vec<u8>, usize) {
    let source = text.as_bytes();
    let mut bytes = Vec::new();
    let mut at = 1;
    while source[at] != b'\'' {
        let (byte, length) = match &source[at..] {
            [b'\\', b'x', ..] => {
                (u8::from_str_radix(&text[at + 2..at + 4], 16).expect("two digits"), 4)
            }
            [b'\\', byte, ..] => (*byte, 2),
            rest => (rest[0], 1),
        };
        bytes.push(byte);
        at += length;
    }
    (bytes, at + 1)
}

/// Reads an expression from the beginning of a text.
pub fn read(text: &mut &str) -> Expr {
    let word = |c: char| c.is_ascii_alphanumeric() || "_.+-".contains(c);
    let first = text.chars().next().expect("an expression");
    if first == '\'' {
        let (value, length) = quoted(text);
        *text = &text[length..];
        return constant(ExprType::String, value, field(tp::VAR_STRING, 0));
    }
    let length = text.find(|c| !word(c)).unwrap_or(text.len());
    let (name, rest) = text.split_at(length);
    *text = rest;
    if first.is_ascii_digit() || first == '-' {
        return number(name);
    }
    match name {
        "null" => constant(ExprType::Null, Vec::new(), field(tp::NULL, 0)),
        "true" | "false" => {
            let value = comparable(i64::from(name == "true"));
            constant(ExprType::Int64, value, field(tp::LONG_LONG, flag::IS_BOOLEAN))
        }
        "vector" => {
            let (value, length) = quoted(text);
            *text = &text[length..];
            constant(ExprType::TiDbVectorFloat32, vector(&value), field(tp::VECTOR, 0))
        }
        _ => call(name, text),
    }
}

fn call(name: &str, text: &mut &str) -> Expr {
    let sig = ScalarFuncSig::from_str_name(name).unwrap_or_else(|| panic!("no function {name}"));
    let function = functions::find(sig).unwrap_or_else(|| panic!("{name} is not served"));
    let mut field_type = field(plain_type(function.gives), 0);
    if let Some(rest) = text.strip_prefix(':') {
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric()).expect("arguments follow");
        let (kind, mut rest) = rest.split_at(end);
        // Sizes have digits and commas only, and something else than the end of the call follows.
        let close = rest.find(')').expect("brackets are closed");
        let is_size = rest[1..close].chars().all(|c| c.is_ascii_digit() || c == ',')
            && rest[close + 1..].starts_with(['(', '/']);
        let mut sizes = "";
        if rest.starts_with('(') && is_size {
            (sizes, rest) = (&rest[1..close], &rest[close + 1..]);
        }
        field_type = typed(kind, sizes, function.gives);
        if let Some(collation) = rest.strip_prefix('/') {
            let end = collation.find('(').expect("arguments follow");
            field_type.collate = -collation[..end].parse::<i32>().expect("a number");
            rest = &collation[end..];
        }
        *text = rest;
    }
    let mut children = Vec::new();
    *text = text.strip_prefix('(').expect("a call has arguments");
    while !text.starts_with(')') {
        children.push(Bytes::from(read(text).encode_to_vec()));
        *text = text.trim_start_matches([',', ' ']);
    }
    *text = &text[1..];
    let field_type = Some(field_type);
    Expr {
        tp: ExprType::ScalarFunc.into(),
        sig: sig.into(),
        children,
        field_type,
        ..<_>::default()
    }
}

fn typed(kind: &str, sizes: &str, gives: Kind) -> FieldType {
    let sizes: Vec<i32> = sizes.split(',').filter_map(|size| size.parse().ok()).collect();
    let size = |i: usize| sizes.get(i).copied();
    let with = |tp, flag| FieldType { flen: size(0).unwrap_or(-1), ..field(tp, flag) };
    let seconds = |tp| FieldType { decimal: size(0).unwrap_or(0), ..field(tp, 0) };
    match kind {
        "int" => field(tp::LONG_LONG, 0),
        "uint" => field(tp::LONG_LONG, flag::UNSIGNED),
        "year" => field(tp::YEAR, flag::UNSIGNED),
        "float" => field(tp::FLOAT, 0),
        "decimal" => FieldType { decimal: size(1).unwrap_or(0), ..with(tp::DECIMAL, 0) },
        "text" => with(tp::VAR_STRING, 0),
        "fixed" => with(tp::STRING, 0),
        "date" => seconds(tp::DATE),
        "datetime" => seconds(tp::DATETIME),
        "time" => seconds(tp::DURATION),
        "parsed" => field(tp::JSON, flag::PARSE_TO_JSON),
        other => panic!("type {other} of {gives:?}"),
    }
}

pub fn plain_type(kind: Kind) -> i32 {
    match kind {
        Kind::Int => tp::LONG_LONG,
        Kind::Real => tp::DOUBLE,
        Kind::Decimal => tp::DECIMAL,
        Kind::Text => tp::VAR_STRING,
        Kind::Time => tp::DATETIME,
        Kind::Duration => tp::DURATION,
        Kind::Json => tp::JSON,
        Kind::Vector => tp::VECTOR,
    }
}

/// A type as TiDB writes it: texts compare by `utf8mb4_bin`.
pub fn field(tp: i32, flag: u32) -> FieldType {
    FieldType { tp, flag, flen: -1, decimal: -1, collate: -46, ..FieldType::default() }
}

fn constant(tp: ExprType, val: Vec<u8>, field_type: FieldType) -> Expr {
    Expr { tp: tp.into(), val: val.into(), field_type: Some(field_type), ..Expr::default() }
}

fn number(text: &str) -> Expr {
    if let Some(digits) = text.strip_suffix('u') {
        let value = digits.parse::<u64>().expect("digits").to_be_bytes().to_vec();
        return constant(ExprType::Uint64, value, field(tp::LONG_LONG, flag::UNSIGNED));
    }
    if text.contains('e') {
        let bits = text.parse::<f64>().expect("a double").to_bits();
        let bits = if bits >> 63 == 0 { bits | 1 << 63 } else { !bits };
        return constant(ExprType::Float64, bits.to_be_bytes().to_vec(), field(tp::DOUBLE, 0));
    }
    if text.contains('.') {
        let value = Decimal::parse(text.as_bytes()).0;
        let mut bytes = Vec::new();
        value.write_datum(&mut bytes);
        let decimal = value.scale().into();
        return constant(
            ExprType::MysqlDecimal,
            bytes,
            FieldType { decimal, ..field(tp::DECIMAL, 0) },
        );
    }
    let value = text.parse().unwrap_or_else(|_| panic!("no number: {text}"));
    constant(ExprType::Int64, comparable(value), field(tp::LONG_LONG, 0))
}

fn comparable(value: i64) -> Vec<u8> {
    (value ^ i64::MIN).to_be_bytes().to_vec()
}

fn vector(text: &[u8]) -> Vec<u8> {
    let Some(values::Tree::Array(items)) = values::Tree::parse(text) else { panic!("no list") };
    let float = |item: &values::Tree| match item {
        values::Tree::Int(value) => *value as f32,
        values::Tree::Real(value) => *value as f32,
        other => panic!("{other:?} in a vector"),
    };
    let mut bytes = Vec::new();
    Vector(items.iter().map(float).collect()).write(&mut bytes);
    bytes
}
