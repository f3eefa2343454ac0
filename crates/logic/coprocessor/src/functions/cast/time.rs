//! Casts to DATE, DATETIME and TIMESTAMP. An invalid time gives NULL (1292).

use crate::columns::Text;
use crate::context::sql_modes;
use crate::error::Result;
use crate::functions::shape::{Call, Function, unary};
use crate::functions::time::today_plus;
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::tp;
use crate::values::{Decimal, Duration, Json, JsonRef, Parts, Time, View};

/// The functions of this file.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::CastIntAsTime => unary::<i64, _>(|call, value| {
            let kind = call.result.time_kind();
            let decimals = call.result.second_decimals();
            let time = match call.arguments[0].tp {
                tp::YEAR => from_year(value).map(|parts| Time::new(parts, kind, decimals)),
                _ => Time::from_number(value, kind, decimals, &call.context.time_rules()),
            };
            or_null(call, time, value.to_string().as_bytes())
        }),
        Sig::CastRealAsTime => {
            unary::<f64, _>(|call, value| from_number(call, &Time::digits_of(value)))
        }
        Sig::CastDecimalAsTime => {
            unary::<Decimal, _>(|call, value| from_number(call, &value.to_string()))
        }
        Sig::CastStringAsTime => unary::<Text, _>(from_text),
        Sig::CastTimeAsTime => unary::<Time, _>(|call, time| {
            let kind = call.result.time_kind();
            let decimals = call.result.second_decimals();
            let cast = time.cast(kind, decimals, &call.context.time_rules());
            or_null(call, cast, time.to_string().as_bytes())
        }),
        Sig::CastDurationAsTime => unary::<Duration, _>(|call, time| {
            let sum = today_plus(call.context, time);
            let kind = call.result.time_kind();
            let decimals = call.result.second_decimals();
            let sum = sum.and_then(|sum| sum.cast(kind, decimals, &call.context.time_rules()));
            or_null(call, sum, time.to_text(6).as_bytes())
        }),
        Sig::CastJsonAsTime => unary::<Json, _>(from_json),
        _ => return None,
    })
}

fn or_null(call: &Call<'_>, time: Option<Time>, value: &[u8]) -> Result<Option<Time>> {
    if time.is_none() {
        call.context.bad_time("datetime", value)?;
    }
    Ok(time)
}

/// A YEAR is a date without a month and a day.
fn from_year(year: i64) -> Option<Parts> {
    matches!(year, 0 | 1901..=2155).then(|| Parts { year: year as u32, ..Parts::default() })
}

fn from_number(call: &Call<'_>, number: &str) -> Result<Option<Time>> {
    let kind = call.result.time_kind();
    let decimals = call.result.second_decimals();
    let rules = call.context.time_rules();
    let time = Time::from_decimal(number, &rules);
    let time = time.and_then(|(time, _)| time.cast(kind, decimals, &rules));
    or_null(call, time, number.as_bytes())
}

fn from_text(call: &Call<'_>, text: &[u8]) -> Result<Option<Time>> {
    let kind = call.result.time_kind();
    let decimals = call.result.second_decimals();
    let time = Time::parse(text, kind, decimals, &call.context.time_rules());
    let has_zero_date = call.context.sql_mode & sql_modes::NO_ZERO_DATE == 0;
    or_null(call, time.filter(|time| has_zero_date || !time.is_zero()), text)
}

fn from_json(call: &Call<'_>, json: JsonRef<'_>) -> Result<Option<Time>> {
    let kind = call.result.time_kind();
    let decimals = call.result.second_decimals();
    match json.view()? {
        View::Time(time) => {
            let cast = time.cast(kind, decimals, &call.context.time_rules());
            or_null(call, cast, time.to_string().as_bytes())
        }
        View::Duration(time, _) => {
            let sum = today_plus(call.context, time);
            let sum = sum.and_then(|sum| sum.cast(kind, decimals, &call.context.time_rules()));
            or_null(call, sum, time.to_text(6).as_bytes())
        }
        View::Text(text) => from_text(call, text),
        _ => or_null(call, None, json.excerpt()?.as_bytes()),
    }
}
