//! DATE, DATETIME, TIMESTAMP and TIME.
//!
//! A date with a time is one number, in the form of chunks: year, month, day, hour, minute, second,
//! microsecond, and in the low four bits the kind and how many decimals a text shows. So earlier
//! times are smaller numbers. A TIMESTAMP is in the zone of the request while it is here, in UTC
//! where it is stored.

use std::cmp::Ordering;
use std::fmt;

use jiff::Timestamp;
use jiff::tz::{AmbiguousOffset, TimeZone};

/// Which type a [`Time`] has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeKind {
    /// Without hours.
    Date,
    /// With hours; no zone.
    DateTime,
    /// A moment, shown in a zone.
    Timestamp,
}

/// A DATE, DATETIME or TIMESTAMP. Equality and order leave out kind and decimals.
#[derive(Clone, Copy, Debug, Default)]
pub struct Time(u64);

/// The parts of a [`Time`]. Month and day may be 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Parts {
    /// 0 to 9999.
    pub year: u32,
    /// 0 to 12.
    pub month: u32,
    /// 0 to 31.
    pub day: u32,
    /// 0 to 23.
    pub hour: u32,
    /// 0 to 59.
    pub minute: u32,
    /// 0 to 59.
    pub second: u32,
    /// 0 to 999999.
    pub micro: u32,
}

/// The low bits of a DATE.
const DATE: u64 = 0b1110;

/// Microseconds of a second.
pub const MICROS: i64 = 1_000_000;

/// Seconds of a day.
pub const DAY: i64 = 86_400;

impl Time {
    /// A time of its parts.
    pub fn new(parts: Parts, kind: TimeKind, decimals: u8) -> Self {
        let Parts { year, month, day, hour, minute, second, micro } = parts;
        assert!(year <= 9999 && month <= 12 && day <= 31 && micro < MICROS as u32, "{parts:?}");
        let time = [(50, year), (46, month), (41, day), (36, hour), (30, minute), (24, second)];
        let bits =
            time.iter().fold(u64::from(micro) << 4, |sum, (at, n)| sum | u64::from(*n) << at);
        Self(bits).with(kind, decimals)
    }

    /// Changes the kind and the decimals. A DATE keeps the time of day here: clear that through the
    /// parts.
    #[must_use]
    pub fn with(self, kind: TimeKind, decimals: u8) -> Self {
        let low = match kind {
            TimeKind::Date => DATE,
            TimeKind::DateTime => u64::from(decimals.min(6)) << 1,
            TimeKind::Timestamp => u64::from(decimals.min(6)) << 1 | 1,
        };
        Self(self.0 & !0xf | low)
    }

    /// The number of a chunk.
    pub fn bits(self) -> u64 {
        self.0
    }

    /// From the number of a chunk.
    pub fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// The SQL type of the value.
    pub fn kind(self) -> TimeKind {
        match self.0 & 0xf {
            DATE => TimeKind::Date,
            low if low & 1 == 1 => TimeKind::Timestamp,
            _ => TimeKind::DateTime,
        }
    }

    /// Digits after the seconds that a text shows.
    pub fn decimals(self) -> u8 {
        if self.0 & 0xf == DATE { 0 } else { (self.0 >> 1 & 7) as u8 }
    }

    /// Its parts.
    pub fn parts(self) -> Parts {
        let part = |at: u32, width: u32| (self.0 >> at) as u32 & ((1 << width) - 1);
        Parts {
            year: part(50, 14),
            month: part(46, 4),
            day: part(41, 5),
            hour: part(36, 5),
            minute: part(30, 6),
            second: part(24, 6),
            micro: part(4, 20),
        }
    }

    /// Whether all parts are 0.
    pub fn is_zero(self) -> bool {
        self.0 >> 4 == 0
    }

    /// The form of keys and rows. TIMESTAMPs are in UTC there: see [`Time::to_utc`].
    pub fn packed(self) -> u64 {
        let p = self.parts();
        let day = u64::from((p.year * 13 + p.month) << 5 | p.day);
        let second = u64::from(p.hour << 12 | p.minute << 6 | p.second);
        (day << 17 | second) << 24 | u64::from(p.micro)
    }

    /// Reads the form of keys and rows. `None`: not a time.
    pub fn from_packed(packed: u64, kind: TimeKind, decimals: u8) -> Option<Self> {
        let part = |at: u32, width: u32| (packed >> at) as u32 & ((1 << width) - 1);
        let months = part(46, 18);
        let parts = Parts {
            year: months / 13,
            month: months % 13,
            day: part(41, 5),
            hour: part(36, 5),
            minute: part(30, 6),
            second: part(24, 6),
            micro: part(0, 24),
        };
        let is_time = parts.year <= 9999
            && parts.hour < 24
            && parts.minute < 60
            && parts.second < 60
            && parts.micro < MICROS as u32;
        is_time.then(|| Self::new(parts, kind, decimals))
    }

    /// Microseconds since 1970 if it were UTC. Wrong for dates with a month or a day 0.
    pub fn civil_micros(self) -> i64 {
        let p = self.parts();
        let seconds = i64::from(p.hour * 3600 + p.minute * 60 + p.second);
        (days_from_civil(p.year.into(), p.month, p.day) * DAY + seconds) * MICROS
            + i64::from(p.micro)
    }

    /// The other way round. `None` outside the years 0 to 9999.
    pub fn from_civil_micros(micros: i64, kind: TimeKind, decimals: u8) -> Option<Self> {
        let days = micros.div_euclid(DAY * MICROS);
        let rest = micros.rem_euclid(DAY * MICROS);
        let (year, month, day) = civil_from_days(days);
        let second = (rest / MICROS) as u32;
        let parts = Parts {
            year: u32::try_from(year).ok().filter(|year| *year <= 9999)?,
            month,
            day,
            hour: second / 3600,
            minute: second / 60 % 60,
            second: second % 60,
            micro: (rest % MICROS) as u32,
        };
        Some(Self::new(parts, kind, decimals))
    }

    /// A moment, in microseconds since 1970, as a clock in `zone` shows it.
    pub fn from_moment(micros: i64, zone: &TimeZone, kind: TimeKind, decimals: u8) -> Option<Self> {
        let moment = Timestamp::from_microsecond(micros).ok()?;
        let offset = i64::from(zone.to_offset(moment).seconds());
        Self::from_civil_micros(micros + offset * MICROS, kind, decimals)
    }

    /// The moment, in microseconds since 1970, at which a clock in `zone` shows this. `None`: a
    /// change of the zone skips it, or there is no such day.
    pub fn to_moment(self, zone: &TimeZone) -> Option<i64> {
        let moment = zone.to_ambiguous_timestamp(self.to_civil()?);
        if matches!(moment.offset(), AmbiguousOffset::Gap { .. }) {
            return None;
        }
        moment.compatible().ok().map(Timestamp::as_microsecond)
    }

    /// The same; for a time that a change of the zone skips, the moment of that change.
    pub fn to_nearest_moment(self, zone: &TimeZone) -> Option<i64> {
        self.to_moment(zone).or_else(|| {
            let before = zone.to_ambiguous_timestamp(self.to_civil()?).earlier().ok()?;
            Some(zone.following(before).next()?.timestamp().as_microsecond())
        })
    }

    fn to_civil(self) -> Option<jiff::civil::DateTime> {
        let p = self.parts();
        let small = |part: u32| part as i8;
        let civil = jiff::civil::DateTime::new(
            p.year as i16,
            small(p.month),
            small(p.day),
            small(p.hour),
            small(p.minute),
            small(p.second),
            p.micro as i32 * 1000,
        );
        civil.ok()
    }

    /// Whether the date has a month and a day.
    pub fn has_whole_date(self) -> bool {
        let parts = self.parts();
        parts.month > 0 && parts.day > 0
    }

    /// The beginning of the next second. `None`: that lies on the day after a date that is not
    /// whole, or after the last day.
    pub fn next_second(self) -> Option<Self> {
        let parts = Parts { micro: 0, ..self.parts() };
        let next = parts.hour * 3600 + parts.minute * 60 + parts.second + 1;
        if i64::from(next) < DAY {
            let (hour, minute, second) = (next / 3600, next / 60 % 60, next % 60);
            let parts = Parts { hour, minute, second, ..parts };
            return Some(Self::new(parts, self.kind(), self.decimals()));
        }
        let midnight = (self.civil_micros().div_euclid(MICROS) + 1) * MICROS;
        Self::from_civil_micros(midnight, self.kind(), self.decimals())
            .filter(|_| self.has_whole_date())
    }

    /// A TIMESTAMP as it is stored, shown in `zone`. 0 stays 0.
    #[must_use]
    pub fn in_zone(self, zone: &TimeZone) -> Self {
        if self.is_zero() || *zone == TimeZone::UTC {
            return self;
        }
        let shown = Self::from_moment(self.civil_micros(), zone, self.kind(), self.decimals());
        shown.unwrap_or(self)
    }

    /// A TIMESTAMP in `zone` as it is stored. `None`: there is no such moment.
    pub fn to_utc(self, zone: &TimeZone) -> Option<Self> {
        if self.is_zero() || *zone == TimeZone::UTC {
            return Some(self);
        }
        let micros = self.to_moment(zone)?;
        Self::from_civil_micros(micros, self.kind(), self.decimals())
    }
}

impl PartialEq for Time {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Time {}

impl PartialOrd for Time {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Time {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.0 >> 4).cmp(&(other.0 >> 4))
    }
}

impl fmt::Display for Time {
    /// `2024-02-29`, `2024-02-29 13:14:15.120`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let p = self.parts();
        write!(f, "{:04}-{:02}-{:02}", p.year, p.month, p.day)?;
        if self.kind() == TimeKind::Date {
            return Ok(());
        }
        write!(f, " {:02}:{:02}:{:02}", p.hour, p.minute, p.second)?;
        write_decimals(f, p.micro, self.decimals())
    }
}

fn write_decimals(f: &mut fmt::Formatter<'_>, micros: u32, decimals: u8) -> fmt::Result {
    if decimals == 0 {
        return Ok(());
    }
    let digits = format!("{micros:06}");
    write!(f, ".{}", &digits[..usize::from(decimals.min(6))])
}

/// Days since 1970 of a date in the calendar of today, which is carried on into all years.
pub fn days_from_civil(year: i64, month: u32, day: u32) -> i64 {
    // Years begin in March here, so that a leap day is a year's last.
    let year = if month <= 2 { year - 1 } else { year };
    let era = year.div_euclid(400);
    let of_era = year.rem_euclid(400);
    let of_year = (153 * ((i64::from(month) + 9) % 12) + 2) / 5 + i64::from(day) - 1;
    era * 146_097 + of_era * 365 + of_era / 4 - of_era / 100 + of_year - 719_468
}

/// The same as MySQL counts for weeks and `TIMESTAMPDIFF`, where the year 0 has no leap day.
pub fn day_number(year: i64, month: u32, day: u32) -> i64 {
    days_from_civil(year, month, day) + i64::from((year, month) < (0, 3))
}

/// Year, month and day of a day since 1970.
pub fn civil_from_days(days: i64) -> (i64, u32, u32) {
    let days = days + 719_468;
    let era = days.div_euclid(146_097);
    let day = days.rem_euclid(146_097);
    let of_era = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let of_year = day - (365 * of_era + of_era / 4 - of_era / 100);
    let month = (5 * of_year + 2) / 153;
    let date = (of_year - (153 * month + 2) / 5 + 1) as u32;
    let month = (if month < 10 { month + 3 } else { month - 9 }) as u32;
    (era * 400 + of_era + i64::from(month <= 2), month, date)
}

/// A TIME: nanoseconds, negative ones too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Duration(pub i64);

impl Duration {
    /// 838:59:59, beyond which no TIME is.
    pub const MAX: Self = Self((838 * 3600 + 59 * 60 + 59) * 1_000_000_000);

    /// `-11:12:13.50` with two decimals.
    pub fn to_text(self, decimals: u8) -> String {
        Shown(self, decimals).to_string()
    }
}

/// A TIME and how many decimals its text shows.
struct Shown(Duration, u8);

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nanos = self.0.0.unsigned_abs();
        let seconds = nanos / 1_000_000_000;
        let sign = if self.0.0 < 0 { "-" } else { "" };
        write!(f, "{sign}{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60)?;
        write_decimals(f, (nanos % 1_000_000_000 / 1000) as u32, self.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_and_shown() {
        let time = Time::from_packed(0x19b2_bad3_8f01_e240, TimeKind::DateTime, 6).unwrap();
        assert_eq!(time.to_string(), "2024-02-29 13:14:15.123456");
        assert_eq!(time.bits(), 0x1fa0_bad3_8f1e_240c);
        assert_eq!(time.packed(), 0x19b2_bad3_8f01_e240);
        assert!(Time::from_packed(u64::MAX, TimeKind::Date, 0).is_none());
        let date = Time::from_packed(0x19b2_ba00_0000_0000, TimeKind::Date, 0).unwrap();
        assert_eq!((date.to_string(), date < time), ("2024-02-29".to_owned(), true));
    }

    #[test]
    fn zones() {
        let zone = TimeZone::get("Asia/Shanghai").unwrap();
        let stored = Time::from_packed(0x19b2_ba53_8f00_0000, TimeKind::Timestamp, 0).unwrap();
        let shown = stored.in_zone(&zone);
        assert_eq!(shown.to_string(), "2024-02-29 13:14:15");
        assert_eq!(shown.to_utc(&zone), Some(stored));
        let berlin = TimeZone::get("Europe/Berlin").unwrap();
        let parts =
            Parts { year: 2024, month: 3, day: 31, hour: 2, minute: 30, ..Parts::default() };
        assert_eq!(Time::new(parts, TimeKind::Timestamp, 0).to_utc(&berlin), None);
    }

    #[test]
    fn days() {
        for (days, date) in [
            (0, (1970, 1, 1)),
            (-1, (1969, 12, 31)),
            (19_782, (2024, 2, 29)),
            (-719_528, (0, 1, 1)),
            (2_932_896, (9999, 12, 31)),
        ] {
            assert_eq!(civil_from_days(days), date);
            assert_eq!(days_from_civil(date.0, date.1, date.2), days);
        }
    }

    #[test]
    fn durations() {
        assert_eq!(Duration(40_333_500_000_000).to_text(1), "11:12:13.5");
        assert_eq!(Duration(-1_000_000_000).to_text(0), "-00:00:01");
        assert_eq!(Duration::MAX.to_text(0), "838:59:59");
    }
}
