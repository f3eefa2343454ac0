//! Casts to integers.

use super::{is_in_union, number_prefix};
use crate::columns::Text;
use crate::error::{Result, codes};
use crate::functions::shape::{Call, Function, unary};
use crate::tipb::ScalarFuncSig as Sig;
use crate::values::{Decimal, Duration, Json, JsonRef, Rounding, Time, View};

/// The functions of this file.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::CastIntAsInt => unary::<i64, _>(|call, value| {
            let is_lost = value < 0 && !call.is_unsigned(0) && call.result.is_unsigned();
            if is_lost && is_in_union(call) { 0 } else { value }
        }),
        Sig::CastRealAsInt => unary::<f64, _>(from_real),
        Sig::CastDecimalAsInt => unary::<Decimal, _>(from_decimal),
        Sig::CastStringAsInt => unary::<Text, _>(from_text),
        Sig::CastTimeAsInt => unary::<Time, _>(|call, time| {
            // Seconds are rounded, not cut.
            let rounded = time.cast(time.kind(), 0, &call.context.time_rules());
            rounded.unwrap_or(time).to_number().0
        }),
        Sig::CastDurationAsInt => unary::<Duration, _>(|_, time| time.round(0).to_number().0),
        Sig::CastJsonAsInt => unary::<Json, _>(from_json),
        _ => return None,
    })
}

/// Half to even. Out of range: the nearest integer (1690).
fn from_real(call: &Call<'_>, value: f64) -> Result<i64> {
    let rounded = value.round_ties_even();
    if !call.result.is_unsigned() {
        let limit = rounded.clamp(i64::MIN as f64, i64::MAX as f64);
        // The double above the largest integer is not one itself.
        if limit != rounded || rounded >= i64::MAX as f64 {
            call.context.cast_out_of_range("BIGINT", value)?;
        }
        return Ok(rounded as i64);
    }
    if rounded < 0.0 && is_in_union(call) {
        return Ok(0);
    }
    if rounded < 0.0 {
        call.context.cast_out_of_range("BIGINT UNSIGNED", value)?;
        return Ok(rounded as i64);
    }
    if rounded >= u64::MAX as f64 {
        call.context.cast_out_of_range("BIGINT UNSIGNED", value)?;
    }
    Ok(rounded as u64 as i64)
}

/// Half away from zero. Out of range: the nearest integer (1292).
fn from_decimal(call: &Call<'_>, value: &Decimal) -> Result<i64> {
    let whole = value.round(0, Rounding::HalfAway).unwrap_or(*value);
    let (found, limit) = match (call.result.is_unsigned(), value.is_negative()) {
        (true, true) => (Some(0).filter(|_| whole.is_zero()), 0),
        (true, false) => (whole.to_unsigned().map(|value| value as i64), u64::MAX as i64),
        (false, true) => (whole.to_int(), i64::MIN),
        (false, false) => (whole.to_int(), i64::MAX),
    };
    match found {
        Some(value) => Ok(value),
        None => {
            call.context.cut_integer("DECIMAL", whole.to_string().as_bytes())?;
            Ok(limit)
        }
    }
}

/// The digits that a text begins with; the rest is cut (1292). Numbers beyond the sign of the
/// result wrap around (8030, 8031).
fn from_text(call: &Call<'_>, text: &[u8]) -> Result<i64> {
    let trimmed = text.trim_ascii();
    let digits = number_prefix(trimmed, true);
    if digits.len() < trimmed.len() || digits.is_empty() {
        call.context.cut_value("INTEGER", text)?;
    }
    if digits.is_empty() {
        return Ok(0);
    }
    let digits = std::str::from_utf8(digits).unwrap_or_default();
    if digits.starts_with('-') {
        let value = match digits.parse::<i64>() {
            Ok(value) => value,
            Err(_) => {
                call.context.cut_integer("INTEGER", text)?;
                i64::MIN
            }
        };
        if call.result.is_unsigned() && value < 0 {
            if is_in_union(call) {
                return Ok(0);
            }
            let warning = "Cast to unsigned converted negative integer to it's positive complement";
            call.context.warn(codes::WRAPPED_TO_UNSIGNED, warning);
        }
        return Ok(value);
    }
    match digits.parse::<u64>() {
        Ok(value) => {
            if value > i64::MAX as u64 && !call.result.is_unsigned() {
                let warning = "Cast to signed converted positive out-of-range integer to it's \
                               negative complement";
                call.context.warn(codes::WRAPPED_TO_SIGNED, warning);
            }
            Ok(value as i64)
        }
        Err(_) => {
            call.context.cut_integer("INTEGER", text)?;
            Ok(u64::MAX as i64)
        }
    }
}

/// Numbers are rounded, texts are parsed. A non-numeric value gives 0 (1292).
fn from_json(call: &Call<'_>, json: JsonRef<'_>) -> Result<i64> {
    match json.view()? {
        View::Int(value) => Ok(value),
        View::Unsigned(value) => Ok(value as i64),
        View::Real(value) => from_real(call, value),
        View::Bool(value) => Ok(value.into()),
        View::Text(text) => from_text(call, text),
        _ => {
            call.context.cut_value("INTEGER", json.excerpt()?.as_bytes())?;
            Ok(0)
        }
    }
}
