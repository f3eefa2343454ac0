//! `DATE_ADD` and `DATE_SUB`: a signature for each pair of types.

use super::interval::{Interval, Unit};
use super::today_plus;
use crate::columns::{Output, Text, Value};
use crate::error::Result;
use crate::functions::memo::Memo;
use crate::functions::shape::{Call, Function, Takes, each_row};
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::Kind;
use crate::values::{Decimal, Duration, Parts, Time, TimeKind};

/// The functions of this file. Their names tell the operation, the type of the time, that of the
/// number, and `Datetime` where a TIME becomes one.
pub(super) fn find(sig: Sig) -> Option<Function> {
    let name = sig.as_str_name();
    let (types, adds) = match (name.strip_prefix("AddDate"), name.strip_prefix("SubDate")) {
        (Some(types), _) => (types, true),
        (_, Some(types)) => (types, false),
        _ => return None,
    };
    Some(match types.strip_prefix("Duration") {
        Some(number) => match number.strip_suffix("Datetime") {
            Some(number) => by_number::<Duration, Time>(number, adds, today_later)?,
            None => by_number::<Duration, Duration>(number, adds, duration_later)?,
        },
        None if types.starts_with("Datetime") => {
            by_number::<Time, Time>(&types["Datetime".len()..], adds, time_later)?
        }
        None if types.starts_with("String") => {
            by_number::<Text, String>(&types["String".len()..], adds, text_later)?
        }
        None if types.starts_with("Int") => {
            by_number::<i64, String>(&types["Int".len()..], adds, |call, value, unit, interval| {
                number_later(call, &value.to_string(), unit, interval)
            })?
        }
        None if types.starts_with("Real") => by_number::<f64, String>(
            &types["Real".len()..],
            adds,
            |call, value, unit, interval| {
                number_later(call, &Time::digits_of(value), unit, interval)
            },
        )?,
        None if types.starts_with("Decimal") => {
            let later: Later<Decimal, String> = |call, value, unit, interval| {
                number_later(call, &value.to_string(), unit, interval)
            };
            by_number::<Decimal, String>(&types["Decimal".len()..], adds, later)?
        }
        None => return None,
    })
}

/// A function that adds an interval to a value. `None` is NULL.
type Later<A, O> =
    for<'a> fn(&Call<'_>, <A as Value>::Ref<'a>, &Unit, Interval) -> Result<Option<O>>;

fn by_number<A: Value, O: Output + 'static>(
    number: &str,
    adds: bool,
    later: Later<A, O>,
) -> Option<Function> {
    Some(match number {
        "String" => with::<A, Text, O>(adds, later, |text| text.to_vec()),
        "Int" => with::<A, i64, O>(adds, later, |value| value.to_string().into_bytes()),
        "Real" => with::<A, f64, O>(adds, later, |value| value.to_string().into_bytes()),
        "Decimal" => with::<A, Decimal, O>(adds, later, |v| v.to_string().into_bytes()),
        _ => return None,
    })
}

fn with<A: Value, N: Value, O: Output + 'static>(
    adds: bool,
    later: Later<A, O>,
    text: for<'a> fn(N::Ref<'a>) -> Vec<u8>,
) -> Function {
    let memo = Memo::default();
    each_row(Takes::these([A::KIND, N::KIND, Kind::Text]), move |call, row| {
        let arguments = (row.get::<A>(0), row.get::<N>(1), row.get::<Text>(2));
        let (Some(time), Some(number), Some(unit)) = arguments else { return Ok(None) };
        let amount = memo.of(row, &[1, 2], || {
            let (unit, number) = (Unit::new(unit)?, text(number));
            let cut = match N::KIND {
                // TiDB rounds DECIMALs without a word, doubles with one.
                Kind::Real if !unit.has_decimals() && number.contains(&b'.') => Some("datetime"),
                Kind::Text if !unit.takes_all(&number) => Some("DECIMAL"),
                _ => None,
            };
            let interval = unit.interval(&number, N::KIND != Kind::Text);
            let interval = interval.map(|own| if adds { own } else { own.negated() });
            Ok(Amount { unit, interval, cut: cut.map(|kind| (kind, number)) })
        })?;
        if let Some((kind, number)) = &amount.cut {
            call.context.cut_value(kind, number)?;
        }
        match amount.interval {
            Some(interval) => later(call, time, &amount.unit, interval),
            None => overflow(call),
        }
    })
}

/// A number and a unit, as they were read.
struct Amount {
    unit: Unit,
    interval: Option<Interval>,
    /// The type and the number that a warning names, if a part of the number does not count.
    cut: Option<(&'static str, Vec<u8>)>,
}

/// NULL: the years end (1441).
fn overflow<T>(call: &Call<'_>) -> Result<Option<T>> {
    call.context.date_overflow().map(|()| None)
}

/// Dates without a month or a day cannot be counted on.
fn added(call: &Call<'_>, time: Time, interval: Interval) -> Result<Option<Time>> {
    if !time.has_whole_date() {
        call.context.bad_time("datetime", time.to_string().as_bytes())?;
        return Ok(None);
    }
    match interval.add_to(time) {
        // There is no year 0 but in the date that is all zeros; the time of day stays.
        Some(later) if later.parts().year == 0 => {
            let parts = Parts { month: 0, day: 0, ..later.parts() };
            Ok(Some(Time::new(parts, later.kind(), later.decimals())))
        }
        Some(later) => Ok(Some(later)),
        None => overflow(call),
    }
}

fn time_later(call: &Call<'_>, time: Time, _: &Unit, interval: Interval) -> Result<Option<Time>> {
    let later = added(call, time, interval)?;
    let kind = call.result.time_kind();
    let decimals = call.result.second_decimals();
    Ok(later.map(|later| match kind {
        TimeKind::Date => later.cast(kind, 0, &call.context.time_rules()).unwrap_or(later),
        _ => later.with(kind, decimals),
    }))
}

fn duration_later(
    call: &Call<'_>,
    time: Duration,
    _: &Unit,
    interval: Interval,
) -> Result<Option<Duration>> {
    let sum = interval.micros.checked_mul(1000).and_then(|nanos| time.0.checked_add(nanos));
    match sum.filter(|sum| interval.months == 0 && sum.abs() <= Duration::MAX.0) {
        Some(sum) => Ok(Some(Duration(sum))),
        None => overflow(call),
    }
}

/// A TIME and a unit of the calendar: today's date is put before it.
fn today_later(
    call: &Call<'_>,
    time: Duration,
    unit: &Unit,
    interval: Interval,
) -> Result<Option<Time>> {
    match today_plus(call.context, time) {
        Some(time) => time_later(call, time, unit, interval),
        None => overflow(call),
    }
}

fn text_later(
    call: &Call<'_>,
    text: &[u8],
    unit: &Unit,
    interval: Interval,
) -> Result<Option<String>> {
    let rules = call.context.time_rules();
    let Some(time) = Time::parse(text, TimeKind::DateTime, 6, &rules) else {
        call.context.bad_time("datetime", text)?;
        return Ok(None);
    };
    shown(call, time, !is_date(text.trim_ascii()) || unit.has_clock(), interval)
}

fn number_later(
    call: &Call<'_>,
    number: &str,
    unit: &Unit,
    interval: Interval,
) -> Result<Option<String>> {
    match Time::from_decimal(number, &call.context.time_rules()) {
        Some((time, has_clock)) => shown(call, time, has_clock || unit.has_clock(), interval),
        None => {
            call.context.bad_time("datetime", number.as_bytes())?;
            Ok(None)
        }
    }
}

/// A text has the time of day only where its source or the unit has one.
fn shown(
    call: &Call<'_>,
    time: Time,
    has_clock: bool,
    interval: Interval,
) -> Result<Option<String>> {
    let later = added(call, time, interval)?;
    Ok(later.map(|later| {
        let decimals = if later.parts().micro == 0 { 0 } else { 6 };
        let kind = if has_clock { TimeKind::DateTime } else { TimeKind::Date };
        later.with(kind, decimals).to_string()
    }))
}

/// Whether a text has a date alone.
fn is_date(text: &[u8]) -> bool {
    let numbers = text.split(|byte| !byte.is_ascii_digit()).filter(|digits| !digits.is_empty());
    match numbers.count() {
        1 => matches!(text.len(), 5 | 6 | 8),
        count => count == 3,
    }
}
