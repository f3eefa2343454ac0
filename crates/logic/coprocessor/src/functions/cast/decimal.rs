//! Casts to DECIMAL.

use super::{is_in_union, number_prefix};
use crate::columns::Text;
use crate::error::{Result, codes};
use crate::functions::shape::{Call, Function, unary};
use crate::tipb::ScalarFuncSig as Sig;
use crate::values::decimal::PRECISION_MAX;
use crate::values::{Decimal, Duration, Json, JsonRef, Time, View};

/// The functions of this file.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::CastIntAsDecimal => unary::<i64, _>(|call, value| {
            let number = match call.is_unsigned(0) {
                true => Decimal::from(value as u64),
                false => Decimal::from(value),
            };
            fit(call, number)
        }),
        Sig::CastRealAsDecimal => unary::<f64, _>(from_real),
        Sig::CastDecimalAsDecimal => unary::<Decimal, _>(|call, value| fit(call, *value)),
        Sig::CastStringAsDecimal => unary::<Text, _>(from_text),
        Sig::CastTimeAsDecimal => unary::<Time, _>(|call, time| {
            let (number, micros) = time.to_number();
            fit(call, joined(number, micros.into(), time.decimals()))
        }),
        Sig::CastDurationAsDecimal => unary::<Duration, _>(|call, time| {
            let (number, micros) = time.to_number();
            fit(call, joined(number, micros, call.arguments[0].second_decimals()))
        }),
        Sig::CastJsonAsDecimal => unary::<Json, _>(from_json),
        _ => return None,
    })
}

/// A number within the type of the result: rounded (1292 if digits are lost), and its largest
/// number where it is beyond (1690).
pub(super) fn fit(call: &Call<'_>, number: Decimal) -> Result<Decimal> {
    if number.is_negative() && call.result.is_unsigned() && is_in_union(call) {
        return Ok(Decimal::default());
    }
    let length = call.result.length;
    let decimal = call.result.decimal;
    let (Ok(precision), Ok(scale)) = (u8::try_from(length), u8::try_from(decimal)) else {
        return Ok(number);
    };
    match number.fit(precision, scale) {
        Ok(fitted) => {
            if number.scale() > scale && fitted != number {
                let text = format!("Truncated incorrect DECIMAL value: '{number}'");
                call.context.warn(codes::TRUNCATED_WRONG_VALUE, text);
            }
            Ok(fitted)
        }
        Err(limit) => {
            call.context.cast_out_of_range("DECIMAL", number)?;
            Ok(limit)
        }
    }
}

fn joined(number: i64, micros: i64, decimals: u8) -> Decimal {
    let sign = if number < 0 || micros < 0 { "-" } else { "" };
    let text = format!("{sign}{}.{:06}", number.unsigned_abs(), micros.unsigned_abs());
    let end = text.len() - usize::from(6 - decimals);
    Decimal::parse(&text.as_bytes()[..end]).0
}

fn from_real(call: &Call<'_>, value: f64) -> Result<Decimal> {
    match Decimal::from_real(value) {
        Some(number) if value.abs() < 1e81 => fit(call, number),
        _ => fit(call, Decimal::largest(PRECISION_MAX + 1, 0, value < 0.0)),
    }
}

/// The number that a text begins with; the rest is cut (1292), and so is a number too small.
fn from_text(call: &Call<'_>, text: &[u8]) -> Result<Decimal> {
    let trimmed = text.trim_ascii();
    let digits = number_prefix(trimmed, false);
    let number = Decimal::parse(digits).0;
    let mut before_exponent = digits.iter().take_while(|byte| !matches!(byte, b'e' | b'E'));
    let is_lost = number.is_zero() && before_exponent.any(|byte| matches!(byte, b'1'..=b'9'));
    if digits.len() < trimmed.len() || digits.is_empty() || is_lost {
        call.context.cut_value("DECIMAL", text)?;
    }
    fit(call, number)
}

fn from_json(call: &Call<'_>, json: JsonRef<'_>) -> Result<Decimal> {
    match json.view()? {
        View::Int(value) => fit(call, value.into()),
        View::Unsigned(value) => fit(call, value.into()),
        View::Real(value) => from_real(call, value),
        View::Bool(value) => fit(call, i64::from(value).into()),
        View::Text(text) => from_text(call, text),
        _ => {
            call.context.cut_value("DECIMAL", json.excerpt()?.as_bytes())?;
            fit(call, Decimal::default())
        }
    }
}
