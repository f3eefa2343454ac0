//! Functions of times: their parts, sums and texts.

mod add;
mod format;
mod interval;
mod make;
mod parts;
mod week;

use super::shape::{Call, Function};
use crate::context::Context;
use crate::error::Result;
use crate::tipb::ScalarFuncSig as Sig;
use crate::values::time::MICROS;
use crate::values::{Duration, Time, TimeKind};

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    parts::find(sig).or_else(|| make::find(sig)).or_else(|| add::find(sig))
}

/// The request's moment, as a clock of its zone shows it.
fn now(context: &Context, decimals: u8) -> Option<Time> {
    let moment = context.now / 1000;
    Time::from_moment(moment, &context.zone, TimeKind::DateTime, decimals)
}

/// A TIME counted from the midnight before the request.
pub(super) fn today_plus(context: &Context, time: Duration) -> Option<Time> {
    let day = now(context, 6)?.cast(TimeKind::Date, 0, &context.time_rules())?;
    Time::from_civil_micros(day.civil_micros() + time.0 / 1000, TimeKind::DateTime, 6)
}

/// NULL for a date without a month or a day (1292).
fn whole_date<T>(call: &Call<'_>, time: Time, f: impl FnOnce(Time) -> T) -> Result<Option<T>> {
    if !time.has_whole_date() {
        call.context.bad_time("datetime", time.to_string().as_bytes())?;
        return Ok(None);
    }
    Ok(Some(f(time)))
}

/// Whole seconds since 1970 of a time in the zone of the request, and its microseconds.
/// MySQL's moments begin with the second 1.
fn unix_time(context: &Context, time: Time) -> Option<(i64, i64)> {
    /// The first second of 3001-01-19.
    const END: i64 = 32_536_771_200;
    let moment = time.to_nearest_moment(&context.zone);
    let moment = moment.filter(|moment| (MICROS..END * MICROS).contains(moment))?;
    Some((moment / MICROS, moment % MICROS))
}
