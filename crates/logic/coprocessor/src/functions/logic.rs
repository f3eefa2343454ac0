//! AND, OR, NOT, IS TRUE, and operations on bits.

use super::shape::{Function, Takes, binary, branches, each_row, unary};
use crate::columns::{Column, Value};
use crate::error::Result;
use crate::functions::Branches;
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::Kind;
use crate::values::{Decimal, Json};

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::LogicalAnd => branches(sides(), Kind::Int, |_, sides| decide(sides, false)),
        Sig::LogicalOr => branches(sides(), Kind::Int, |_, sides| decide(sides, true)),
        Sig::LogicalXor => binary::<i64, i64, _>(|_, a, b| (a != 0) != (b != 0)),
        Sig::UnaryNotInt => unary::<i64, _>(|_, a| a == 0),
        Sig::UnaryNotReal => unary::<f64, _>(|_, a| a == 0.0),
        Sig::UnaryNotDecimal => unary::<Decimal, _>(|_, a| a.is_zero()),
        Sig::UnaryNotJson => unary::<Json, _>(|_, a| a.view().map(|view| view.is_zero())),
        Sig::IntIsTrue => truth::<i64>(true, false, |a| a != 0),
        Sig::IntIsTrueWithNull => truth::<i64>(true, true, |a| a != 0),
        Sig::IntIsFalse => truth::<i64>(false, false, |a| a != 0),
        Sig::IntIsFalseWithNull => truth::<i64>(false, true, |a| a != 0),
        Sig::RealIsTrue => truth::<f64>(true, false, |a| a != 0.0),
        Sig::RealIsTrueWithNull => truth::<f64>(true, true, |a| a != 0.0),
        Sig::RealIsFalse => truth::<f64>(false, false, |a| a != 0.0),
        Sig::RealIsFalseWithNull => truth::<f64>(false, true, |a| a != 0.0),
        Sig::DecimalIsTrue => truth::<Decimal>(true, false, |a| !a.is_zero()),
        Sig::DecimalIsTrueWithNull => truth::<Decimal>(true, true, |a| !a.is_zero()),
        Sig::DecimalIsFalse => truth::<Decimal>(false, false, |a| !a.is_zero()),
        Sig::DecimalIsFalseWithNull => truth::<Decimal>(false, true, |a| !a.is_zero()),
        Sig::BitAndSig => binary::<i64, i64, _>(|_, a, b| a & b),
        Sig::BitOrSig => binary::<i64, i64, _>(|_, a, b| a | b),
        Sig::BitXorSig => binary::<i64, i64, _>(|_, a, b| a ^ b),
        Sig::BitNegSig => unary::<i64, _>(|_, a| !a),
        Sig::LeftShift => binary::<i64, i64, _>(|_, a, b| shift(a, b, u64::checked_shl)),
        Sig::RightShift => binary::<i64, i64, _>(|_, a, b| shift(a, b, u64::checked_shr)),
        _ => return None,
    })
}

/// Two sides in a plan; a chain becomes one call with all of its sides.
fn sides() -> Takes {
    Takes::these([Kind::Int, Kind::Int])
}

/// Without a sign. By 64 or more, or by a negative number: 0.
fn shift(value: i64, by: i64, shift: fn(u64, u32) -> Option<u64>) -> u64 {
    u32::try_from(by).ok().and_then(|by| shift(value as u64, by)).unwrap_or(0)
}

/// IS TRUE, IS FALSE if not `wanted`. NULL is neither, unless it stays NULL.
fn truth<V: Value>(wanted: bool, keeps_null: bool, is_true: fn(V::Ref<'_>) -> bool) -> Function {
    each_row(Takes::these([V::KIND]), move |_, row| match row.get::<V>(0) {
        Some(value) => Some(is_true(value) == wanted),
        None if keeps_null => None,
        None => Some(false),
    })
}

/// A side that is `decisive` decides, even beside a NULL. A side is evaluated only where none of
/// those before it decides.
fn decide(sides: &Branches<'_>, decisive: bool) -> Result<Column> {
    let mut values = vec![Some(!decisive); sides.rows()];
    let mut open: Vec<u32> = (0..sides.rows() as u32).collect();
    for side in 0..sides.len() {
        if open.is_empty() {
            break;
        }
        let column = sides.evaluate(side, &open)?;
        let mut left = Vec::with_capacity(open.len());
        for (i, row) in open.into_iter().enumerate() {
            let truth = column.get::<i64>(i).map(|value| value != 0);
            let value = &mut values[row as usize];
            if truth == Some(decisive) {
                *value = truth;
                continue;
            }
            *value = value.and(truth);
            left.push(row);
        }
        open = left;
    }
    let mut result = Column::new(Kind::Int, values.len());
    for value in values {
        match value {
            Some(value) => result.push_int(i64::from(value)),
            None => result.push_null(),
        }
    }
    Ok(result)
}
