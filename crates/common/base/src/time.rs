//! Time as a number.

use std::ops::{Add, Sub};
use std::time::Duration;

/// Units of time as people write them, in nanoseconds. A name precedes its own prefixes.
const UNITS: [(&str, u64); 7] = [
    ("ns", 1),
    ("us", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60 * 1_000_000_000),
    ("h", 3_600 * 1_000_000_000),
    ("d", 86_400 * 1_000_000_000),
];

/// A time with its unit, such as `10s`, `500ms`, `1.5h` or `1h30m`; the error says what was
/// expected.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let wrong = || format!("{text:?} is no time such as 10s");
    let mut rest = text.trim();
    let mut sum = Duration::ZERO;
    if rest.is_empty() {
        return Err(wrong());
    }
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.').ok_or_else(wrong)?;
        let (number, after) = rest.split_at(digits);
        let unit = UNITS.iter().find(|(name, _)| after.starts_with(name));
        let (name, nanos) = unit.ok_or_else(wrong)?;
        let part = times(number, *nanos).ok_or_else(wrong)?;
        sum = sum.checked_add(part).ok_or_else(wrong)?;
        rest = &after[name.len()..];
    }
    Ok(sum)
}

/// So many units, such as `1.5` of them. `None`: that is no number, or too long a time.
fn times(number: &str, unit_nanos: u64) -> Option<Duration> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    // More digits than these make no difference.
    let fraction = fraction.get(..9).unwrap_or(fraction);
    let digits = u32::try_from(fraction.len()).ok()?;
    let whole: u64 = whole.parse().ok()?;
    let part: u64 = fraction.parse().ok()?;
    let part = u128::from(unit_nanos) * u128::from(part) / 10u128.pow(digits);
    let nanos = unit_nanos.checked_mul(whole)?.checked_add(u64::try_from(part).ok()?)?;
    Some(Duration::from_nanos(nanos))
}

/// A point of monotonic time in nanoseconds since some start of the driver's choice (in production:
/// the start of the process; in the simulator: the start of the run). Code below the driver never
/// asks a clock, it is told.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(pub u64);

impl Instant {
    /// The driver's start.
    pub const ZERO: Instant = Instant(0);
    /// The latest instant, which stands for "never".
    pub const MAX: Instant = Instant(u64::MAX);

    /// How long after `earlier` this is; zero if it is not after.
    #[inline]
    pub fn since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// Saturates at [`Instant::MAX`], so `Duration::MAX` means "for ever".
impl Add<Duration> for Instant {
    type Output = Instant;

    #[inline]
    fn add(self, delta: Duration) -> Instant {
        Instant(self.0.saturating_add(nanos(delta)))
    }
}

/// Saturates at [`Instant::ZERO`].
impl Sub<Duration> for Instant {
    type Output = Instant;

    #[inline]
    fn sub(self, delta: Duration) -> Instant {
        Instant(self.0.saturating_sub(nanos(delta)))
    }
}

fn nanos(delta: Duration) -> u64 {
    u64::try_from(delta.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_units_and_may_have_fractions() {
        let ms = |ms| Ok(Duration::from_millis(ms));
        for (text, expected) in [
            ("10s", ms(10_000)),
            ("500ms", ms(500)),
            ("1h30m", ms(5_400_000)),
            ("1.5h", ms(5_400_000)),
            ("1m0.5s", ms(60_500)),
            ("2d", ms(172_800_000)),
            ("250us", Ok(Duration::from_micros(250))),
        ] {
            assert_eq!(parse_duration(text), expected, "{text}");
        }
        for text in ["", "5", "h", "1x", "-1s", "1.2.3s", "1.s", "99999999999h", "1h 5"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }
}
