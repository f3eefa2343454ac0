//! Times made of numbers, and their texts.

use super::{format::format, now, whole_date};
use crate::columns::Text;
use crate::functions::shape::{Call, Function, binary, nullary, ternary, unary};
use crate::tipb::ScalarFuncSig as Sig;
use crate::values::time::{DAY, MICROS, days_from_civil};
use crate::values::{Decimal, Duration, Rounding, Time, TimeKind};

/// The functions of this file.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::DateFormatSig => binary::<Time, Text, _>(|call, time, text| {
            whole_date(call, time, |time| format(time, text))
        }),
        Sig::FromUnixTime1Arg => unary::<Decimal, _>(|call, seconds| {
            from_unix_time(call, seconds, call.result.second_decimals())
        }),
        Sig::FromUnixTime2Arg => binary::<Decimal, Text, _>(|call, seconds, text| {
            from_unix_time(call, seconds, 6).map(|time| format(time, text))
        }),
        Sig::SysDateWithoutFsp => nullary(|call| now(call.context, 0)),
        Sig::SysDateWithFsp => {
            unary::<i64, _>(|call, decimals| now(call.context, decimals.clamp(0, 6) as u8))
        }
        Sig::MakeDate => binary::<i64, i64, _>(|_, year, day| {
            let year = match year {
                0..70 => year + 2000,
                70..100 => year + 1900,
                _ => year,
            };
            let is_fine = (0..=9999).contains(&year) && (1..=9999 * 366).contains(&day);
            let days = if is_fine { days_from_civil(year, 1, 1) + day - 1 } else { return None };
            Time::from_civil_micros(days * DAY * MICROS, TimeKind::Date, 0)
        }),
        Sig::MakeTime => ternary::<i64, i64, f64, _>(make_time),
        Sig::FromDays => unary::<i64, _>(|_, days| {
            /// The number of the first day of 1970.
            const FIRST: i64 = 719_528;
            let is_date = (366..=3_652_424).contains(&days);
            let micros = (days - FIRST).saturating_mul(DAY * MICROS);
            let time =
                if is_date { Time::from_civil_micros(micros, TimeKind::Date, 0) } else { None };
            time.unwrap_or_default().with(TimeKind::Date, 0)
        }),
        _ => return None,
    })
}

fn from_unix_time(call: &Call<'_>, seconds: &Decimal, decimals: u8) -> Option<Time> {
    /// The last second that there is.
    const LAST: i64 = 32_536_771_199;
    let scaled = seconds.round(decimals.into(), Rounding::HalfAway).ok()?;
    let micros = scaled.multiply(&Decimal::from(MICROS)).ok()?.to_int()?;
    if seconds.is_negative() || seconds.to_int()? > LAST {
        return None;
    }
    let kind = if call.result.kind() == crate::types::Kind::Time {
        call.result.time_kind()
    } else {
        TimeKind::DateTime
    };
    Time::from_moment(micros, &call.context.zone, kind, decimals)
}

/// NULL for minutes and seconds above 59. The result is clamped to the range of TIME.
fn make_time(call: &Call<'_>, hour: i64, minute: i64, second: f64) -> Option<Duration> {
    if !(0..60).contains(&minute) || !(0.0..60.0).contains(&second) {
        return None;
    }
    let is_negative = hour < 0 && !call.is_unsigned(0);
    let hours = if is_negative { hour.unsigned_abs() } else { hour as u64 };
    let micros = (second * MICROS as f64).round_ties_even() as i64;
    let seconds = i64::try_from(hours).ok().and_then(|hours| hours.checked_mul(3600));
    let seconds = seconds.and_then(|seconds| seconds.checked_add(minute * 60 + micros / MICROS));
    let time = seconds.and_then(|seconds| Duration::new(is_negative, seconds, micros % MICROS));
    let limit = if is_negative { Duration(-Duration::MAX.0) } else { Duration::MAX };
    Some(time.map_or(limit, |time| time.round(call.result.second_decimals())))
}
