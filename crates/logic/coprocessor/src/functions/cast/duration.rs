//! Casts to TIME.

use crate::columns::Text;
use crate::error::Result;
use crate::functions::shape::{Call, Function, unary};
use crate::tipb::ScalarFuncSig as Sig;
use crate::values::{Decimal, Duration, Json, JsonRef, ParsedDuration, Time, TimeKind, View};

/// The functions of this file.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::CastIntAsDuration => unary::<i64, _>(from_int),
        Sig::CastRealAsDuration => {
            unary::<f64, _>(|call, value| from_number(call, &value.to_string()))
        }
        Sig::CastDecimalAsDuration => {
            unary::<Decimal, _>(|call, value| from_number(call, &value.to_string()))
        }
        Sig::CastStringAsDuration => unary::<Text, _>(from_text),
        Sig::CastTimeAsDuration => {
            unary::<Time, _>(|call, time| time.time_of_day().round(call.result.second_decimals()))
        }
        Sig::CastDurationAsDuration => {
            unary::<Duration, _>(|call, time| time.round(call.result.second_decimals()))
        }
        Sig::CastJsonAsDuration => unary::<Json, _>(from_json),
        _ => return None,
    })
}

/// Shorter numbers have no date and time.
const WITH_DATE: i64 = 10_000_000_000;

/// `hhmmss`, or the time of day of a number that has a date too. Beyond the largest TIME: NULL
/// (1690); no such time: NULL (1292).
fn from_int(call: &Call<'_>, value: i64) -> Result<Option<Duration>> {
    if value >= WITH_DATE
        && let Some(time) =
            Time::from_number(value, TimeKind::DateTime, 0, &call.context.time_rules())
    {
        return Ok(Some(time.time_of_day()));
    }
    match Duration::from_number(value) {
        Some(Ok(time)) => Ok(Some(time)),
        Some(Err(_)) => {
            call.context.cast_out_of_range("TIME", value)?;
            Ok(None)
        }
        None => {
            call.context.bad_time("time", value.to_string().as_bytes())?;
            Ok(None)
        }
    }
}

/// The same with decimals. A number beyond the largest TIME is NULL (1292).
fn from_number(call: &Call<'_>, number: &str) -> Result<Option<Duration>> {
    let decimals = call.result.second_decimals();
    let rules = call.context.time_rules();
    if let ParsedDuration::Whole(time) = Duration::parse(number.as_bytes(), decimals, &rules) {
        return Ok(Some(time));
    }
    let whole = number.split('.').next().and_then(|whole| whole.parse::<i64>().ok());
    let time = Time::from_decimal(number, &rules).filter(|_| whole >= Some(WITH_DATE));
    if time.is_none() {
        call.context.bad_time("time", number.as_bytes())?;
    }
    Ok(time.map(|(time, _)| time.time_of_day().round(decimals)))
}

/// The nearest TIME where something is cut (1292).
pub(in crate::functions) fn from_text(call: &Call<'_>, text: &[u8]) -> Result<Option<Duration>> {
    let decimals = call.result.second_decimals();
    match Duration::parse(text, decimals, &call.context.time_rules()) {
        ParsedDuration::Whole(time) => Ok(Some(time)),
        ParsedDuration::Cut(time) => {
            call.context.cut_value("time", text)?;
            Ok(Some(time))
        }
        ParsedDuration::Bad => {
            call.context.bad_time("time", text)?;
            Ok(None)
        }
    }
}

fn from_json(call: &Call<'_>, json: JsonRef<'_>) -> Result<Option<Duration>> {
    let decimals = call.result.second_decimals();
    match json.view()? {
        View::Duration(time, _) => Ok(Some(time.round(decimals))),
        View::Time(time) => Ok(Some(time.time_of_day().round(decimals))),
        View::Text(text) => from_text(call, text),
        _ => {
            call.context.bad_time("time", json.excerpt()?.as_bytes())?;
            Ok(None)
        }
    }
}
