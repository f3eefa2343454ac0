//! Parts of a time, and differences.

use super::week::{day_of_week, days, week};
use super::{unix_time, whole_date};
use crate::columns::Text;
use crate::error::Result;
use crate::functions::shape::{Call, Function, binary, ternary, unary};
use crate::tipb::ScalarFuncSig as Sig;
use crate::values::time::{DAY, MICROS, days_from_civil};
use crate::values::time_text::days_between;
use crate::values::{Decimal, Duration, Time, TimeKind};

pub(super) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

/// The functions of this file.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::Hour => unary::<Duration, _>(|_, time| time.0.abs() / 3_600_000_000_000),
        Sig::Minute => unary::<Duration, _>(|_, time| time.0.abs() / 60_000_000_000 % 60),
        Sig::Second => unary::<Duration, _>(|_, time| time.0.abs() / 1_000_000_000 % 60),
        Sig::MicroSecond => unary::<Duration, _>(|_, time| time.0.abs() / 1000 % MICROS),
        Sig::TimeToSec => unary::<Duration, _>(|_, time| time.0 / 1_000_000_000),
        Sig::Date => unary::<Time, _>(|call, time| {
            whole_date(call, time, |time| time.cast(TimeKind::Date, 0, &call.context.time_rules()))
                .map(Option::flatten)
        }),
        Sig::Year => unary::<Time, _>(|_, time| i64::from(time.parts().year)),
        Sig::Month => unary::<Time, _>(|_, time| i64::from(time.parts().month)),
        Sig::MonthName => unary::<Time, _>(|_, time| {
            let index = (time.parts().month as usize).checked_sub(1);
            index.map(|index| MONTHS[index].to_owned())
        }),
        Sig::DayOfMonth => unary::<Time, _>(|_, time| i64::from(time.parts().day)),
        Sig::DayOfWeek => unary::<Time, _>(|call, time| {
            whole_date(call, time, |time| i64::from(day_of_week(time)) + 1)
        }),
        Sig::DayOfYear => unary::<Time, _>(|call, time| whole_date(call, time, day_of_year)),
        Sig::WeekWithoutMode => {
            unary::<Time, _>(|call, time| whole_date(call, time, |time| week(time, 0).1))
        }
        Sig::WeekOfYear => {
            unary::<Time, _>(|call, time| whole_date(call, time, |time| week(time, 3).1))
        }
        Sig::WeekWithMode => binary::<Time, i64, _>(|call, time, mode| {
            whole_date(call, time, |time| week(time, mode).1)
        }),
        Sig::DateDiff => binary::<Time, Time, _>(|call, a, b| {
            let days = whole_date(call, a, |a| whole_date(call, b, |b| days_between(a, b)));
            days?.transpose().map(Option::flatten)
        }),
        Sig::UnixTimestampInt => unary::<Time, _>(|call, time| {
            unix_time(call.context, time).map_or(0, |(seconds, _)| seconds)
        }),
        Sig::UnixTimestampDec => unary::<Time, _>(|call, time| {
            let (seconds, micros) = unix_time(call.context, time).unwrap_or_default();
            let text = format!("{seconds}.{micros:06}");
            let end = text.len() - usize::from(6 - call.result.second_decimals());
            Decimal::parse(&text.as_bytes()[..end]).0
        }),
        Sig::TimestampDiff => ternary::<Text, Time, Time, _>(difference),
        _ => return None,
    })
}

/// From 1 on.
pub(super) fn day_of_year(time: Time) -> i64 {
    let first = days_from_civil(time.parts().year.into(), 1, 1);
    time.civil_micros().div_euclid(DAY * MICROS) - first + 1
}

/// Whole units from `a` to `b`, toward 0.
fn difference(call: &Call<'_>, unit: &[u8], a: Time, b: Time) -> Result<Option<i64>> {
    let both = whole_date(call, a, |a| whole_date(call, b, |b| (a, b)));
    let Some((a, b)) = both?.transpose()?.flatten() else { return Ok(None) };
    let counted = |time: Time| days(time) * DAY * MICROS + time.time_of_day().0 / 1000;
    let micros = counted(b) - counted(a);
    let mut name = [0; "MICROSECOND".len()];
    let Some(name) = name.get_mut(..unit.len()) else { return Ok(None) };
    name.copy_from_slice(unit);
    name.make_ascii_uppercase();
    Ok(match &*name {
        b"MICROSECOND" => Some(micros),
        b"SECOND" => Some(micros / MICROS),
        b"MINUTE" => Some(micros / (60 * MICROS)),
        b"HOUR" => Some(micros / (3600 * MICROS)),
        b"DAY" => Some(micros / (DAY * MICROS)),
        b"WEEK" => Some(micros / (7 * DAY * MICROS)),
        b"MONTH" => Some(months_between(a, b)),
        b"QUARTER" => Some(months_between(a, b) / 3),
        b"YEAR" => Some(months_between(a, b) / 12),
        _ => None,
    })
}

/// Whole months from `a` to `b`: the last one counts when its day and time are reached.
fn months_between(a: Time, b: Time) -> i64 {
    if b < a {
        return -months_between(b, a);
    }
    let month = |time: Time| i64::from(time.parts().year * 12 + time.parts().month);
    let of_month = |time: Time| (time.parts().day, time.time_of_day());
    month(b) - month(a) - i64::from(of_month(b) < of_month(a))
}
