//! Expressions over one row at a time, as plainly as can be.

use std::cmp::Ordering;

use base::Prng;
use bytes::Bytes;
use pontoon_coprocessor::collations::Collation;
use pontoon_coprocessor::tipb::{self, ExprType, ScalarFuncSig};
use pontoon_coprocessor::types::tp;
use pontoon_coprocessor::values::{
    Decimal, Duration, JsonRef, Parts, Rounding, Time, TimeKind, Tree,
};
use prost::Message;

/// Collations by MySQL's number: one that tells letters by their case, and one that does not.
pub const COLLATIONS: [i32; 2] = [-46, -45];

/// The decimals of all DECIMALs here.
pub const SCALE: i32 = 2;

/// A value of a row.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Null,
    Int(i64),
    Real(f64),
    Decimal(Decimal),
    Text(Vec<u8>),
    Time(Time),
    /// In nanoseconds.
    Duration(i64),
    Json(Tree),
}

/// The kinds of values, named as in the names of functions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Int,
    Real,
    Decimal,
    String,
    Time,
    Duration,
    Json,
}

impl Kind {
    pub fn random(random: &mut Prng) -> Self {
        use Kind::{Decimal, Duration, Int, Json, Real, String, Time};
        [Int, Real, Decimal, String, Time, Duration, Json][random.below(7) as usize]
    }
}

/// The documents of the rows, in their order.
const DOCUMENTS: [&str; 9] =
    ["null", "-2", "1", "1.5", r#""a""#, r#"{"a": 1}"#, "[]", "[1, [2]]", "true"];

/// A key in whose order documents are: numbers lie between `null` and all others.
fn json_place(tree: &Tree) -> (Option<usize>, i128) {
    let listed =
        DOCUMENTS.iter().position(|text| Tree::parse(text.as_bytes()).as_ref() == Some(tree));
    match tree {
        Tree::Int(number) => (Some(1), 2 * i128::from(*number)),
        Tree::Real(number) => (Some(1), (2.0 * number) as i128),
        _ => (listed, 0),
    }
}

/// The data have no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failed;

impl Value {
    /// As answers have it when they are read.
    pub fn text(&self) -> Option<Vec<u8>> {
        Some(match self {
            Self::Null => return None,
            Self::Int(value) => value.to_string().into_bytes(),
            Self::Real(value) => value.to_string().into_bytes(),
            Self::Decimal(value) => {
                let rounded = value.round(SCALE, Rounding::HalfAway).expect("it has room");
                rounded.to_string().into_bytes()
            }
            Self::Text(text) => text.clone(),
            Self::Time(time) => time.to_string().into_bytes(),
            Self::Duration(nanos) => Duration(*nanos).to_text(0).into_bytes(),
            Self::Json(tree) => {
                JsonRef::new(&tree.to_json().0).to_text().expect("it is whole").into_bytes()
            }
        })
    }

    /// NULL comes first.
    pub fn order(&self, other: &Self, collation: i32) -> Ordering {
        match (self, other) {
            (Self::Null, Self::Null) => Ordering::Equal,
            (Self::Null, _) => Ordering::Less,
            (_, Self::Null) => Ordering::Greater,
            (Self::Int(a), Self::Int(b)) => a.cmp(b),
            (Self::Real(a), Self::Real(b)) => a.partial_cmp(b).expect("no double is NaN"),
            (Self::Decimal(a), Self::Decimal(b)) => a.cmp(b),
            (Self::Text(a), Self::Text(b)) => {
                Collation::from_id(collation).expect("it is served").compare(a, b)
            }
            (Self::Time(a), Self::Time(b)) => a.packed().cmp(&b.packed()),
            (Self::Duration(a), Self::Duration(b)) => a.cmp(b),
            (Self::Json(a), Self::Json(b)) => json_place(a).cmp(&json_place(b)),
            _ => panic!("{self:?} beside {other:?}"),
        }
    }

    fn is_true(&self) -> Option<bool> {
        if let Self::Int(value) = self { Some(*value != 0) } else { None }
    }
}

/// An expression.
#[derive(Clone, Debug)]
pub enum Expr {
    Column(usize, Kind, i32),
    Constant(Value, Kind),
    /// The first part of the name says what it does, the whole name is the function's.
    Call {
        does: &'static str,
        name: String,
        gives: Kind,
        collation: i32,
        arguments: Vec<Expr>,
    },
}

impl Expr {
    pub fn kind(&self) -> Kind {
        match self {
            Self::Column(_, kind, _) | Self::Constant(_, kind) => *kind,
            Self::Call { gives, .. } => *gives,
        }
    }

    pub fn collation(&self) -> i32 {
        match self {
            Self::Column(.., collation) | Self::Call { collation, .. } => *collation,
            Self::Constant(..) => COLLATIONS[0],
        }
    }

    /// Its value in a row. Branches that are not taken are not looked at.
    pub fn evaluate(&self, row: &[Value]) -> Result<Value, Failed> {
        let (does, arguments, collation) = match self {
            Self::Column(index, ..) => return Ok(row[*index].clone()),
            Self::Constant(value, _) => return Ok(value.clone()),
            Self::Call { does, arguments, collation, .. } => (*does, arguments, *collation),
        };
        let argument = |index: usize| arguments[index].evaluate(row);
        match does {
            "And" | "Or" => {
                let decisive = does == "Or";
                let left = argument(0)?.is_true();
                let right = if left == Some(decisive) { left } else { argument(1)?.is_true() };
                return Ok(match (left, right) {
                    _ if left == Some(decisive) || right == Some(decisive) => truth(decisive),
                    (Some(_), Some(_)) => truth(!decisive),
                    _ => Value::Null,
                });
            }
            "If" | "CaseWhen" => {
                for pair in 0..arguments.len() / 2 {
                    if argument(pair * 2)?.is_true() == Some(true) {
                        return argument(pair * 2 + 1);
                    }
                }
                let has_else = arguments.len() % 2 == 1;
                return if has_else { argument(arguments.len() - 1) } else { Ok(Value::Null) };
            }
            "Coalesce" => {
                for index in 0..arguments.len() {
                    let value = argument(index)?;
                    if value != Value::Null {
                        return Ok(value);
                    }
                }
                return Ok(Value::Null);
            }
            _ => {}
        }
        let values = (0..arguments.len()).map(argument).collect::<Result<Vec<_>, _>>()?;
        if does == "IsNull" {
            return Ok(truth(values[0] == Value::Null));
        }
        if does == "In" {
            let is_found = |item: &Value| values[0].order(item, collation).is_eq();
            return Ok(match () {
                () if values[0] == Value::Null => Value::Null,
                () if values[1..].iter().any(is_found) => truth(true),
                () if values.contains(&Value::Null) => Value::Null,
                () => truth(false),
            });
        }
        if values.contains(&Value::Null) {
            return Ok(Value::Null);
        }
        plain(does, &values, collation)
    }

    /// The message of a plan.
    pub fn message(&self) -> tipb::Expr {
        let comparable = |value: i64| Bytes::from((value ^ i64::MIN).to_be_bytes().to_vec());
        let field_type = Some(field(self.kind(), self.collation()));
        let with = |tp: ExprType, val: Bytes| tipb::Expr {
            tp: tp.into(),
            val,
            field_type: field_type.clone(),
            ..tipb::Expr::default()
        };
        match self {
            Self::Column(index, ..) => with(ExprType::ColumnRef, comparable(*index as i64)),
            Self::Constant(value, _) => match value {
                Value::Null => with(ExprType::Null, Bytes::new()),
                Value::Int(value) => with(ExprType::Int64, comparable(*value)),
                Value::Real(value) => {
                    let bits = value.to_bits();
                    let bits = if bits >> 63 == 0 { bits | 1 << 63 } else { !bits };
                    with(ExprType::Float64, bits.to_be_bytes().to_vec().into())
                }
                Value::Decimal(value) => {
                    let mut bytes = Vec::new();
                    value.write_datum(&mut bytes);
                    with(ExprType::MysqlDecimal, bytes.into())
                }
                Value::Text(text) => with(ExprType::String, text.clone().into()),
                Value::Time(time) => {
                    with(ExprType::MysqlTime, time.packed().to_be_bytes().to_vec().into())
                }
                Value::Duration(nanos) => with(ExprType::MysqlDuration, comparable(*nanos)),
                Value::Json(_) => unreachable!("TiDB sends no JSON constants"),
            },
            Self::Call { name, arguments, .. } => {
                let sig = ScalarFuncSig::from_str_name(name);
                let sig = sig.unwrap_or_else(|| panic!("no function {name}")).into();
                let child = |argument: &Self| Bytes::from(argument.message().encode_to_vec());
                let children = arguments.iter().map(child).collect();
                tipb::Expr { sig, children, ..with(ExprType::ScalarFunc, Bytes::new()) }
            }
        }
    }
}

/// Functions for which a NULL gives NULL.
fn plain(does: &str, values: &[Value], collation: i32) -> Result<Value, Failed> {
    let order = || values[0].order(&values[1], collation);
    Ok(match (does, values) {
        ("LT", _) => truth(order().is_lt()),
        ("LE", _) => truth(order().is_le()),
        ("GT", _) => truth(order().is_gt()),
        ("GE", _) => truth(order().is_ge()),
        ("EQ", _) => truth(order().is_eq()),
        ("NE", _) => truth(order().is_ne()),
        ("Not", [Value::Int(a)]) => truth(*a == 0),
        ("Plus", [Value::Int(a), Value::Int(b)]) => Value::Int(a.checked_add(*b).ok_or(Failed)?),
        ("Minus", [Value::Int(a), Value::Int(b)]) => Value::Int(a.checked_sub(*b).ok_or(Failed)?),
        ("Plus", [Value::Real(a), Value::Real(b)]) => Value::Real(a + b),
        ("Minus", [Value::Real(a), Value::Real(b)]) => Value::Real(a - b),
        ("Plus", [Value::Decimal(a), Value::Decimal(b)]) => {
            Value::Decimal(a.add(b).map_err(|_| Failed)?)
        }
        ("Minus", [Value::Decimal(a), Value::Decimal(b)]) => {
            Value::Decimal(a.subtract(b).map_err(|_| Failed)?)
        }
        ("AsReal", [Value::Int(a)]) => Value::Real(*a as f64),
        ("AsDecimal", [Value::Int(a)]) => Value::Decimal((*a).into()),
        ("AsString", [Value::Int(a)]) => Value::Text(a.to_string().into_bytes()),
        ("AsJson", [Value::Int(a)]) => Value::Json(Tree::Int(*a)),
        ("Length", [Value::Text(a)]) => Value::Int(a.len() as i64),
        ("Concat", [Value::Text(a), Value::Text(b)]) => Value::Text([&a[..], b].concat()),
        _ => panic!("{does} of {values:?}"),
    })
}

fn truth(value: bool) -> Value {
    Value::Int(value.into())
}

/// The type of a kind of values.
pub fn field(kind: Kind, collate: i32) -> tipb::FieldType {
    let (tp, flen, decimal) = match kind {
        Kind::Int => (tp::LONG_LONG, -1, -1),
        Kind::Real => (tp::DOUBLE, -1, -1),
        Kind::Decimal => (tp::DECIMAL, 40, SCALE),
        Kind::String => (tp::VARCHAR, -1, -1),
        Kind::Time => (tp::DATETIME, -1, 0),
        Kind::Duration => (tp::DURATION, -1, 0),
        Kind::Json => (tp::JSON, -1, -1),
    };
    tipb::FieldType { tp, flen, decimal, collate, ..tipb::FieldType::default() }
}

/// A value that comes up again and again, and now and then the largest.
pub fn value(kind: Kind, random: &mut Prng) -> Value {
    if random.one_in(6) {
        return Value::Null;
    }
    match kind {
        Kind::Int if random.one_in(200) => {
            Value::Int([i64::MIN, i64::MAX][random.below(2) as usize])
        }
        Kind::Int => Value::Int(random.below(12) as i64 - 4),
        Kind::Real => Value::Real((random.below(12) as f64 - 4.0) / 2.0),
        Kind::Decimal => {
            let text = format!("{}.{:02}", random.below(5) as i64 - 2, random.below(3) * 25);
            Value::Decimal(Decimal::parse(text.as_bytes()).0)
        }
        Kind::String => {
            let texts = ["", "a", "A", "b ", "b", "é", "E", "中文", "a longer text of words"];
            Value::Text(texts[random.below(texts.len() as u64) as usize].into())
        }
        Kind::Time => {
            let year = [1000, 1999, 2024, 9999][random.below(4) as usize];
            let hour = random.below(3) as u32 * 11;
            let parts = Parts { year, month: 2, day: 28, hour, ..Parts::default() };
            Value::Time(Time::new(parts, TimeKind::DateTime, 0))
        }
        Kind::Duration => Value::Duration((random.below(9) as i64 - 4) * 45_296_000_000_000),
        Kind::Json => {
            let text = DOCUMENTS[random.below(DOCUMENTS.len() as u64) as usize];
            Value::Json(Tree::parse(text.as_bytes()).expect("the text is JSON"))
        }
    }
}

/// An expression of so many levels over columns of these kinds and collations.
pub fn expression(gives: Kind, levels: u32, columns: &[(Kind, i32)], random: &mut Prng) -> Expr {
    let fitting = (0..columns.len()).filter(|index| columns[*index].0 == gives);
    let fitting: Vec<usize> = fitting.collect();
    if levels == 0 || random.one_in(5) {
        if fitting.is_empty() || random.one_in(4) {
            let value = if gives == Kind::Json { Value::Null } else { value(gives, random) };
            return Expr::Constant(value, gives);
        }
        let index = fitting[random.below(fitting.len() as u64) as usize];
        return Expr::Column(index, gives, columns[index].1);
    }
    let other = Kind::random(random);
    let (does, takes) = pick(gives, other, random);
    let name = match does {
        "And" | "Or" => format!("Logical{does}"),
        "Not" => "UnaryNotInt".to_owned(),
        "IsNull" => format!("{:?}IsNull", takes[0]),
        "AsReal" | "AsDecimal" | "AsString" | "AsJson" => format!("CastInt{does}"),
        "Length" | "Concat" => does.to_owned(),
        // The kind that all but conditions have.
        _ => format!("{does}{:?}", takes[1.min(takes.len() - 1)]),
    };
    let arguments = takes.iter().map(|kind| expression(*kind, levels - 1, columns, random));
    let arguments = arguments.collect();
    let collation = COLLATIONS[random.below(2) as usize];
    Expr::Call { does, name, gives, collation, arguments }
}

/// A function that gives this kind, and what it takes. Comparisons are of `other`.
fn pick(gives: Kind, other: Kind, random: &mut Prng) -> (&'static str, Vec<Kind>) {
    const COMPARISONS: [&str; 6] = ["LT", "LE", "GT", "GE", "EQ", "NE"];
    match (random.below(if gives == Kind::Int { 12 } else { 6 }), gives) {
        (0, _) => ("If", vec![Kind::Int, gives, gives]),
        (1, _) => ("Coalesce", vec![gives; 3]),
        (2, _) => ("CaseWhen", vec![Kind::Int, gives, Kind::Int, gives]),
        (_, Kind::Time | Kind::Duration) => ("Coalesce", vec![gives; 2]),
        (_, Kind::Json) => ("AsJson", vec![Kind::Int]),
        (3, Kind::String) => ("AsString", vec![Kind::Int]),
        (_, Kind::String) => ("Concat", vec![Kind::String; 2]),
        (3, Kind::Real) => ("AsReal", vec![Kind::Int]),
        (3, Kind::Decimal) => ("AsDecimal", vec![Kind::Int]),
        (3 | 4, _) => ("Plus", vec![gives; 2]),
        (5, _) => ("Minus", vec![gives; 2]),
        (6, _) => ("And", vec![Kind::Int; 2]),
        (7, _) => ("Or", vec![Kind::Int; 2]),
        // TiDB sends no `JsonIsNull`.
        (8, _) if other != Kind::Json => ("IsNull", vec![other]),
        (9, _) => ("In", vec![other; 3]),
        (10, _) if other == Kind::String => ("Length", vec![Kind::String]),
        (10, _) => ("Not", vec![Kind::Int]),
        _ => (COMPARISONS[random.below(6) as usize], vec![other; 2]),
    }
}
