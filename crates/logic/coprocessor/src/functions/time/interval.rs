//! Intervals: `INTERVAL 1 DAY`, `INTERVAL '1:30' HOUR_MINUTE`.

use crate::error::{Error, Result, quote};
use crate::values::time::{DAY, MICROS};
use crate::values::time_text::days_in_month;
use crate::values::{Decimal, Parts, Rounding, Time, TimeKind};

/// The amount to add to a time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Interval {
    pub months: i64,
    pub micros: i64,
}

/// A unit of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Unit(String);

/// Units of a time of day, the largest first, in microseconds.
const UNITS: [(&str, i64); 5] = [
    ("DAY", DAY * MICROS),
    ("HOUR", 3600 * MICROS),
    ("MINUTE", 60 * MICROS),
    ("SECOND", MICROS),
    ("MICROSECOND", 1),
];

impl Unit {
    pub fn new(name: &[u8]) -> Result<Self> {
        let unit = Self(String::from_utf8_lossy(name).to_ascii_uppercase());
        match unit.interval(b"0", true) {
            Some(_) => Ok(unit),
            None => Err(Error::plan(format!("unknown unit '{}' of an interval", quote(name)))),
        }
    }

    /// Whether it is smaller than a day, or has such a part.
    pub fn has_clock(&self) -> bool {
        ["HOUR", "MINUTE", "SECOND"].iter().any(|part| self.0.contains(part))
    }

    /// Whether a number of it may have decimals.
    pub fn has_decimals(&self) -> bool {
        self.0 == "SECOND" || self.0.contains('_')
    }

    /// Whether a text is a number of it and nothing else. Units of several parts take any text.
    pub fn takes_all(&self, text: &[u8]) -> bool {
        let text = text.trim_ascii();
        match &self.0[..] {
            "SECOND" => !text.is_empty() && Decimal::parse(text).1 == text.len(),
            unit if unit.contains('_') => true,
            _ => {
                let digits = text.strip_prefix(b"-").or(text.strip_prefix(b"+")).unwrap_or(text);
                !digits.is_empty() && digits.iter().all(u8::is_ascii_digit)
            }
        }
    }

    /// So many of it. Numbers are rounded, of texts the first digits count; but seconds have
    /// decimals. `None`: no such number.
    pub fn interval(&self, text: &[u8], is_number: bool) -> Option<Interval> {
        let text = text.trim_ascii();
        if let Some((first, last)) = self.0.split_once('_') {
            return several(first, last, text);
        }
        let (number, _) = Decimal::parse(text);
        if self.0 == "SECOND" {
            let micros = number.multiply(&Decimal::from(MICROS)).ok()?;
            let micros = micros.round(0, Rounding::Cut).ok()?.to_int()?;
            return Some(Interval { months: 0, micros });
        }
        let number = if is_number {
            number.round(0, Rounding::HalfAway).ok()?.to_int()?
        } else {
            let start = usize::from(matches!(text.first(), Some(b'-' | b'+')));
            let digits = text[start..].iter().take_while(|byte| byte.is_ascii_digit()).count();
            Decimal::parse(&text[..start + digits]).0.to_int()?
        };
        let months = match &self.0[..] {
            "MONTH" => 1,
            "QUARTER" => 3,
            "YEAR" => 12,
            _ => 0,
        };
        if months > 0 {
            return Some(Interval { months: number.checked_mul(months)?, micros: 0 });
        }
        let unit = match &self.0[..] {
            "WEEK" => 7 * DAY * MICROS,
            name => UNITS.iter().find(|(known, _)| *known == name)?.1,
        };
        Some(Interval { months: 0, micros: number.checked_mul(unit)? })
    }
}

/// Parses numbers separated by any non-digits. The last number belongs to the smallest unit.
fn several(first: &str, last: &str, text: &[u8]) -> Option<Interval> {
    let (sign, text) = text.strip_prefix(b"-").map_or((1, text), |rest| (-1, rest));
    let parts = text.split(|byte| !byte.is_ascii_digit()).filter(|digits| !digits.is_empty());
    let digits: Vec<&str> = parts.map(std::str::from_utf8).collect::<Result<_, _>>().ok()?;
    if (first, last) == ("YEAR", "MONTH") {
        let (years, months) = match digits[..] {
            [] => (0, 0),
            [months] => (0, months.parse::<i64>().ok()?),
            [years, months] => (years.parse::<i64>().ok()?, months.parse::<i64>().ok()?),
            _ => return None,
        };
        let months = years.checked_mul(12)?.checked_add(months)?;
        return Some(Interval { months: sign * months, micros: 0 });
    }
    let place = |name| UNITS.iter().position(|(known, _)| *known == name);
    let units = UNITS.get(place(first)?..=place(last)?)?;
    let missing = units.len().checked_sub(digits.len())?;
    let mut micros = 0i64;
    for (digits, (name, unit)) in digits.iter().zip(&units[missing..]) {
        let number: i64 = if *name == "MICROSECOND" {
            // They are filled up like the decimals of the seconds, and never cut.
            format!("{digits:0<6}").parse().ok()?
        } else {
            digits.parse().ok()?
        };
        micros = micros.checked_add(number.checked_mul(*unit)?)?;
    }
    Some(Interval { months: 0, micros: sign * micros })
}

impl Interval {
    pub fn negated(self) -> Self {
        Self { months: self.months.wrapping_neg(), micros: self.micros.wrapping_neg() }
    }

    /// The time after the interval, with six decimals. A day that the month does not have becomes
    /// its last one. `None`: outside the years 0 to 9999.
    pub fn add_to(self, time: Time) -> Option<Time> {
        let later = time.civil_micros().checked_add(self.micros)?;
        let time = Time::from_civil_micros(later, TimeKind::DateTime, 6)?;
        if self.months == 0 {
            return Some(time);
        }
        let parts = time.parts();
        let months = i64::from(parts.year * 12 + parts.month - 1).checked_add(self.months)?;
        let year = u32::try_from(months.div_euclid(12)).ok().filter(|year| *year <= 9999)?;
        let month = months.rem_euclid(12) as u32 + 1;
        let day = parts.day.min(days_in_month(year, month));
        Some(Time::new(Parts { year, month, day, ..parts }, TimeKind::DateTime, 6))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_units() {
        let micros = |unit: &str, text: &str, is_number| {
            Unit::new(unit.as_bytes()).unwrap().interval(text.as_bytes(), is_number).unwrap().micros
        };
        assert_eq!(micros("DAY", "1.5", true), 2 * DAY * MICROS);
        assert_eq!(micros("DAY", "1.5", false), DAY * MICROS);
        assert_eq!(micros("SECOND", "1.5", false), 1_500_000);
        assert_eq!(micros("MINUTE_SECOND", "1:1", false), 61 * MICROS);
        assert_eq!(micros("DAY_SECOND", "1 2:3:4", false), (DAY + 7384) * MICROS);
        assert_eq!(micros("MINUTE_MICROSECOND", "-1.5", false), -1_500_000);
        for name in ["FORTNIGHT", "SECOND_DAY", "SECOND_MINUTE", "_", ""] {
            let refusal = Error::plan(format!("unknown unit '{name}' of an interval"));
            assert_eq!(Unit::new(name.as_bytes()), Err(refusal));
        }
    }
}
