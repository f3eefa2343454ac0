//! Casts to doubles.

use super::{is_in_union, number_prefix};
use crate::columns::Text;
use crate::context::Context;
use crate::error::Result;
use crate::functions::shape::{Call, Function, unary};
use crate::tipb::ScalarFuncSig as Sig;
use crate::values::{Decimal, Duration, Json, JsonRef, Time, View};

/// The functions of this file.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::CastIntAsReal => unary::<i64, _>(|call, value| match call.is_unsigned(0) {
            true => value as u64 as f64,
            false => signed(call, value as f64),
        }),
        Sig::CastRealAsReal => unary::<f64, _>(signed),
        Sig::CastDecimalAsReal => unary::<Decimal, _>(|call, value| signed(call, value.to_real())),
        Sig::CastStringAsReal => unary::<Text, _>(from_text),
        Sig::CastTimeAsReal => unary::<Time, _>(|_, time| {
            let (number, micros) = time.to_number();
            joined(number, micros.into())
        }),
        Sig::CastDurationAsReal => unary::<Duration, _>(|_, time| {
            let (number, micros) = time.to_number();
            joined(number, micros)
        }),
        Sig::CastJsonAsReal => unary::<Json, _>(from_json),
        _ => return None,
    })
}

fn signed(call: &Call<'_>, value: f64) -> f64 {
    if value < 0.0 && call.result.is_unsigned() && is_in_union(call) { 0.0 } else { value }
}

fn joined(number: i64, micros: i64) -> f64 {
    let sign = if number < 0 || micros < 0 { "-" } else { "" };
    let text = format!("{sign}{}.{:06}", number.unsigned_abs(), micros.unsigned_abs());
    text.parse().expect("digits are a number")
}

fn from_text(call: &Call<'_>, text: &[u8]) -> Result<f64> {
    real_of_text(call.context, text).map(|value| signed(call, value))
}

/// The number that a text begins with; the rest is cut (1292), but not if there is no text at all.
pub(crate) fn real_of_text(context: &Context, text: &[u8]) -> Result<f64> {
    let trimmed = text.trim_ascii();
    let digits = number_prefix(trimmed, false);
    let rest = &trimmed[digits.len()..];
    // The exponent that an `e` at the end announces is 0.
    let is_exponent = matches!(rest, [b'e' | b'E']) && !digits.is_empty();
    if !rest.is_empty() && !is_exponent {
        context.cut_value("DOUBLE", text)?;
    }
    let value: f64 = std::str::from_utf8(digits).unwrap_or_default().parse().unwrap_or(0.0);
    if value.is_infinite() {
        context.cut_value("DOUBLE", text)?;
        return Ok(f64::MAX.copysign(value));
    }
    Ok(value)
}

fn from_json(call: &Call<'_>, json: JsonRef<'_>) -> Result<f64> {
    match json.view()? {
        View::Int(value) => Ok(value as f64),
        View::Unsigned(value) => Ok(value as f64),
        View::Real(value) => Ok(value),
        View::Bool(value) => Ok(f64::from(u8::from(value))),
        View::Null => Ok(0.0),
        View::Text(text) => from_text(call, text),
        _ => {
            call.context.cut_value("DOUBLE", json.excerpt()?.as_bytes())?;
            Ok(0.0)
        }
    }
}
