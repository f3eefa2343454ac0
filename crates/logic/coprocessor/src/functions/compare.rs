//! Comparisons and IS NULL.

use std::cmp::Ordering;

use super::shape::{Call, Function, Rows, Run, Takes, binary, each_row};
use crate::columns::{Column, Nulls, Slots, Text, Value};
use crate::error::Result;
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::Kind;
use crate::values::{Decimal, Duration, Json, Time, Vector};

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    comparison(sig).or_else(|| {
        Some(match sig {
            Sig::IntIsNull => is_null(Kind::Int),
            Sig::RealIsNull => is_null(Kind::Real),
            Sig::DecimalIsNull => is_null(Kind::Decimal),
            Sig::StringIsNull => is_null(Kind::Text),
            Sig::TimeIsNull => is_null(Kind::Time),
            Sig::DurationIsNull => is_null(Kind::Duration),
            Sig::JsonIsNull => is_null(Kind::Json),
            Sig::VectorFloat32IsNull => is_null(Kind::Vector),
            _ => return None,
        })
    })
}

/// The protocol numbers comparisons in tens: 100 is `<` of integers, 101 of doubles, 110 is `<=` of
/// integers. Those of vectors came later and have names only.
fn comparison(sig: Sig) -> Option<Function> {
    let vector = |test| Some(compared::<Vector>(test));
    match sig {
        Sig::LtVectorFloat32 => return vector(Ordering::is_lt),
        Sig::LeVectorFloat32 => return vector(Ordering::is_le),
        Sig::GtVectorFloat32 => return vector(Ordering::is_gt),
        Sig::GeVectorFloat32 => return vector(Ordering::is_ge),
        Sig::EqVectorFloat32 => return vector(Ordering::is_eq),
        Sig::NeVectorFloat32 => return vector(Ordering::is_ne),
        Sig::NullEqVectorFloat32 => return Some(null_equals::<Vector>()),
        _ => {}
    }
    let test = match sig as i32 / 10 {
        10 => Ordering::is_lt,
        11 => Ordering::is_le,
        12 => Ordering::is_gt,
        13 => Ordering::is_ge,
        14 => Ordering::is_eq,
        15 => Ordering::is_ne,
        16 => {
            return Some(match sig as i32 % 10 {
                0 => null_equals::<i64>(),
                1 => null_equals::<f64>(),
                2 => null_equals::<Decimal>(),
                3 => null_equals::<Text>(),
                4 => null_equals::<Time>(),
                5 => null_equals::<Duration>(),
                _ => null_equals::<Json>(),
            });
        }
        _ => return None,
    };
    Some(match sig as i32 % 10 {
        0 => match sig as i32 / 10 {
            10 => integers(test, |a, b| a < b),
            11 => integers(test, |a, b| a <= b),
            12 => integers(test, |a, b| a > b),
            13 => integers(test, |a, b| a >= b),
            14 => integers(test, |a, b| a == b),
            _ => integers(test, |a, b| a != b),
        },
        1 => compared::<f64>(test),
        2 => compared::<Decimal>(test),
        3 => compared::<Text>(test),
        4 => compared::<Time>(test),
        5 => compared::<Duration>(test),
        _ => compared::<Json>(test),
    })
}

/// Types with an order. `a` and `b` say which arguments they are.
pub(super) trait Comparable: Value {
    fn order(
        call: &Call<'_>,
        a: (Self::Ref<'_>, usize),
        b: (Self::Ref<'_>, usize),
    ) -> Result<Ordering>;
}

impl Comparable for i64 {
    /// Each side says for itself whether it has a sign: a negative number is below every one
    /// without.
    fn order(call: &Call<'_>, a: (i64, usize), b: (i64, usize)) -> Result<Ordering> {
        let is_above = |(value, argument): (i64, usize)| value < 0 && call.is_unsigned(argument);
        let is_below = |(value, argument): (i64, usize)| value < 0 && !call.is_unsigned(argument);
        Ok(match (is_above(a), is_above(b)) {
            (true, false) => Ordering::Greater,
            (false, true) => Ordering::Less,
            _ if is_below(a) != is_below(b) => is_below(b).cmp(&is_below(a)),
            _ => a.0.cmp(&b.0),
        })
    }
}

impl Comparable for f64 {
    fn order(_: &Call<'_>, a: (f64, usize), b: (f64, usize)) -> Result<Ordering> {
        Ok(a.0.partial_cmp(&b.0).unwrap_or(Ordering::Equal))
    }
}

impl Comparable for Decimal {
    fn order(_: &Call<'_>, a: (&Decimal, usize), b: (&Decimal, usize)) -> Result<Ordering> {
        Ok(a.0.cmp(b.0))
    }
}

impl Comparable for Text {
    fn order(call: &Call<'_>, a: (&[u8], usize), b: (&[u8], usize)) -> Result<Ordering> {
        Ok(call.collation()?.compare(a.0, b.0))
    }
}

impl Comparable for Time {
    fn order(_: &Call<'_>, a: (Time, usize), b: (Time, usize)) -> Result<Ordering> {
        Ok(a.0.cmp(&b.0))
    }
}

impl Comparable for Duration {
    fn order(_: &Call<'_>, a: (Duration, usize), b: (Duration, usize)) -> Result<Ordering> {
        Ok(a.0.cmp(&b.0))
    }
}

impl Comparable for Json {
    fn order(
        _: &Call<'_>,
        a: (Self::Ref<'_>, usize),
        b: (Self::Ref<'_>, usize),
    ) -> Result<Ordering> {
        a.0.root()?.compare(b.0.root()?)
    }
}

impl Comparable for Vector {
    /// Float by float; a vector is above its own beginning.
    fn order(
        _: &Call<'_>,
        a: (Self::Ref<'_>, usize),
        b: (Self::Ref<'_>, usize),
    ) -> Result<Ordering> {
        Ok(a.0.floats().partial_cmp(b.0.floats()).unwrap_or(Ordering::Equal))
    }
}

fn compared<V: Comparable>(test: fn(Ordering) -> bool) -> Function {
    binary::<V, V, _>(move |call, a, b| V::order(call, (a, 0), (b, 1)).map(test))
}

/// Comparisons of integers are in most filters. Where both sides have a sign, whole columns are
/// compared, NULLs included.
fn integers(test: fn(Ordering) -> bool, quick: impl Fn(i64, i64) -> bool + 'static) -> Function {
    let function = compared::<i64>(test);
    let Run::Rows(by_rows) = function.run else { unreachable!("a comparison takes all rows") };
    let run: Rows = Box::new(move |call, arguments, rows| {
        let [a, b] = arguments else { unreachable!("the plan was checked: two arguments") };
        if call.is_unsigned(0) || call.is_unsigned(1) || a.is_constant() {
            return by_rows(call, arguments, rows);
        }
        let left = i64::slots(&a.column().slots);
        let right = i64::slots(&b.column().slots);
        let (values, nulls): (Vec<i64>, Nulls) = match b.is_constant() {
            true if b.is_null(0) => return by_rows(call, arguments, rows),
            true => {
                let right = right[0];
                let values = left.iter().map(|a| i64::from(quick(*a, right)));
                (values.collect(), a.column().nulls.clone())
            }
            false => {
                let values = left.iter().zip(right).map(|(a, b)| i64::from(quick(*a, *b)));
                (values.collect(), a.column().nulls.either(&b.column().nulls))
            }
        };
        Ok(Column { nulls, slots: Slots::Ints(values) })
    });
    Function { run: Run::Rows(run), ..function }
}

/// `<=>`: never NULL.
fn null_equals<V: Comparable>() -> Function {
    each_row(Takes::these([V::KIND, V::KIND]), |call, row| {
        Ok(match (row.get::<V>(0), row.get::<V>(1)) {
            (Some(a), Some(b)) => V::order(call, (a, 0), (b, 1))?.is_eq(),
            (a, b) => a.is_none() && b.is_none(),
        })
    })
}

fn is_null(kind: Kind) -> Function {
    each_row(Takes::these([kind]), |_, row| row.is_null(0))
}
