//! Text and numbers that stand for times.

use jiff::tz::TimeZone;

use super::time::{DAY, Duration, MICROS, Parts, Time, TimeKind};

/// The rules for parsing and validating a time.
#[derive(Clone, Copy, Debug)]
pub struct TimeRules<'a> {
    /// Where a TIMESTAMP, and a text with an offset, is shown.
    pub zone: &'a TimeZone,
    /// The month or the day may be 0.
    pub zero_in_date: bool,
}

/// Days of a month; February has 29 in leap years.
pub fn days_in_month(year: u32, month: u32) -> u32 {
    match month {
        4 | 6 | 9 | 11 => 30,
        2 if year.is_multiple_of(4) && !year.is_multiple_of(100) || year.is_multiple_of(400) => 29,
        2 => 28,
        _ => 31,
    }
}

/// Two digits of a year: 00 to 69 are after 2000.
fn whole_year(year: u32) -> u32 {
    match year {
        0..70 => year + 2000,
        70..100 => year + 1900,
        _ => year,
    }
}

impl Parts {
    /// Whether the parts form a valid time. The all-zero time is valid.
    fn is_valid(self, rules: &TimeRules<'_>) -> bool {
        let Self { year, month, day, hour, minute, second, .. } = self;
        let in_clock = hour < 24 && minute < 60 && second < 60;
        let is_zero = self == Self::default();
        let in_calendar = month <= 12 && day <= days_in_month(year, month) && year <= 9999;
        let has_zero = month == 0 || day == 0;
        in_clock && in_calendar && (is_zero || !has_zero || rules.zero_in_date)
    }
}

/// Digits of a text after its point, rounded to so many: microseconds, 1000000 for a carry.
fn micros(fraction: &[u8], decimals: u8) -> u32 {
    let digit = |i: usize| fraction.get(i).map_or(0, |digit| u32::from(digit - b'0'));
    let kept = usize::from(decimals.min(6));
    let value = (0..kept).fold(0, |sum, i| sum * 10 + digit(i)) + u32::from(digit(kept) >= 5);
    value * 10u32.pow(6 - kept as u32)
}

impl Time {
    /// A time with these parts, if there is one. `micro` may be a whole second. A DATE has no
    /// hours.
    pub fn checked(
        parts: Parts,
        kind: TimeKind,
        decimals: u8,
        rules: &TimeRules<'_>,
    ) -> Option<Self> {
        let carry = parts.micro >= MICROS as u32;
        let parts = Parts { micro: if carry { 0 } else { parts.micro }, ..parts };
        if !parts.is_valid(rules) {
            return None;
        }
        let time = Self::new(parts, TimeKind::DateTime, decimals);
        let time = if carry { time.next_second()? } else { time };
        time.cast(kind, decimals, rules)
    }

    /// The same time as another kind: a DATE loses its hours, seconds are rounded. `None` for a
    /// TIMESTAMP out of its range.
    pub fn cast(self, kind: TimeKind, decimals: u8, rules: &TimeRules<'_>) -> Option<Self> {
        if kind == TimeKind::Date {
            let Parts { year, month, day, .. } = self.parts();
            return Some(Self::new(Parts { year, month, day, ..Parts::default() }, kind, 0));
        }
        let unit = 10i64.pow(6 - u32::from(decimals.min(6)));
        let micro = i64::from(self.parts().micro);
        let over = micro % unit;
        let mut time = self.with(kind, decimals);
        if over != 0 {
            let up = if over * 2 >= unit { unit - over } else { -over };
            if micro + up < MICROS {
                let parts = Parts { micro: (micro + up) as u32, ..self.parts() };
                time = Self::new(parts, kind, decimals);
            } else {
                time = time.next_second()?;
            }
        }
        /// The last second of a TIMESTAMP.
        const LAST: i64 = i32::MAX as i64;
        if kind == TimeKind::Timestamp && !time.is_zero() {
            let seconds = time.to_moment(rules.zone)?.div_euclid(MICROS);
            return (1..=LAST).contains(&seconds).then_some(time);
        }
        Some(time)
    }

    /// Reads a text. `None`: it is no time.
    pub fn parse(text: &[u8], kind: TimeKind, decimals: u8, rules: &TimeRules<'_>) -> Option<Self> {
        let (text, offset) = split_offset(text.trim_ascii())?;
        let parts = match text.iter().position(|byte| !byte.is_ascii_digit()) {
            None => compact(text, b"", decimals)?,
            Some(end) if text[end] == b'.' && text[end + 1..].iter().all(u8::is_ascii_digit) => {
                compact(&text[..end], &text[end + 1..], decimals)?
            }
            Some(_) => separated(text, decimals)?,
        };
        let Some(offset) = offset else { return Self::checked(parts, kind, decimals, rules) };
        let time = Self::checked(parts, TimeKind::DateTime, 6, rules)?;
        let moment = time.civil_micros() - i64::from(offset) * MICROS;
        Self::from_moment(moment, rules.zone, TimeKind::DateTime, 6)?.cast(kind, decimals, rules)
    }

    /// Reads `[YY]YYMMDD[hhmmss]`. 0 is the zero date.
    pub fn from_number(
        number: i64,
        kind: TimeKind,
        decimals: u8,
        rules: &TimeRules<'_>,
    ) -> Option<Self> {
        const TIME: i64 = 1_000_000;
        let number = match number {
            0 => 0,
            101..=691_231 => (number + 20_000_000) * TIME,
            700_101..=991_231 => (number + 19_000_000) * TIME,
            991_232..=99_991_231 => number * TIME,
            101_000_000..=691_231_235_959 => number + 20_000_000 * TIME,
            700_101_000_000..=991_231_235_959 => number + 19_000_000 * TIME,
            1_000_000_000_000..=99_991_231_235_959 => number,
            _ => return None,
        };
        let part = |unit: i64, size: i64| (number / unit % size) as u32;
        let parts = Parts {
            year: part(10_000_000_000, 10_000),
            month: part(100_000_000, 100),
            day: part(TIME, 100),
            hour: part(10_000, 100),
            minute: part(100, 100),
            second: part(1, 100),
            micro: 0,
        };
        Self::checked(parts, kind, decimals, rules)
    }

    /// The same for the text of a number with decimals, which are those of the seconds. The flag
    /// says whether the number has a time of day.
    pub fn from_decimal(number: &str, rules: &TimeRules<'_>) -> Option<(Self, bool)> {
        /// Larger numbers have a time of day.
        const DATE_MAX: i64 = 99_991_231;
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if whole.starts_with('-') && fraction.bytes().any(|digit| digit != b'0') {
            return None;
        }
        let whole = whole.parse().ok()?;
        let time = Self::from_number(whole, TimeKind::DateTime, 6, rules)?;
        if whole <= DATE_MAX {
            return Some((time, false));
        }
        let parts = Parts { micro: micros(fraction.as_bytes(), 6), ..time.parts() };
        Some((Self::checked(parts, TimeKind::DateTime, 6, rules)?, true))
    }

    /// The digits of a double for [`Time::from_decimal`]. MySQL takes the exact value, and not the
    /// shortest digits that read back as it.
    pub fn digits_of(real: f64) -> String {
        if real.abs() < 1.0 { real.to_string() } else { format!("{real:.9}") }
    }

    /// `20240229` or `20240229131415`, and the microseconds.
    pub fn to_number(self) -> (i64, u32) {
        let p = self.parts();
        let day = i64::from(p.year * 10_000 + p.month * 100 + p.day);
        if self.kind() == TimeKind::Date {
            return (day, 0);
        }
        (day * 1_000_000 + i64::from(p.hour * 10_000 + p.minute * 100 + p.second), p.micro)
    }
}

/// Cuts `Z`, `+08`, `+0800` or `+08:00` off, in seconds. That follows a whole time: elsewhere a
/// sign stands between two numbers. `None`: there is no such zone.
fn split_offset(text: &[u8]) -> Option<(&[u8], Option<i32>)> {
    if let Some(rest) = text.strip_suffix(b"Z") {
        return Some((rest, Some(0)));
    }
    let is_sign = |at: &usize| matches!(text[*at], b'+' | b'-');
    let at = (0..text.len()).rev().take("+08:00".len()).find(is_sign).unwrap_or(text.len());
    let (time, offset) = text.split_at(at);
    let (hours, minutes) = match offset {
        [_, a, b] => ([*a, *b], *b"00"),
        [_, a, b, c, d] | [_, a, b, b':', c, d] => ([*a, *b], [*c, *d]),
        _ => return Some((text, None)),
    };
    let is_number = [hours, minutes].as_flattened().iter().all(u8::is_ascii_digit);
    if !is_number || !is_whole(time) {
        return Some((text, None));
    }
    let number = |digits: [u8; 2]| i32::from(digits[0] - b'0') * 10 + i32::from(digits[1] - b'0');
    let seconds = number(hours) * 3600 + number(minutes) * 60;
    let is_zone = seconds <= 14 * 3600 && minutes < *b"60" && (seconds > 0 || offset[0] == b'+');
    let end = time.iter().rposition(u8::is_ascii_digit).map_or(0, |last| last + 1);
    is_zone.then_some((&time[..end], Some(if offset[0] == b'-' { -seconds } else { seconds })))
}

/// Whether a text has all numbers of a time, or a date at least without anything between them.
fn is_whole(text: &[u8]) -> bool {
    let mut numbers = text.split(|byte| !byte.is_ascii_digit()).filter(|digits| !digits.is_empty());
    let first = numbers.next().map_or(0, <[u8]>::len);
    let count = 1 + numbers.count();
    count > 5 || first > 4 && (count == 1 || count == 2 && text.get(first) == Some(&b'.'))
}

/// Parses digits without separators: the number of digits determines the layout.
fn compact(digits: &[u8], fraction: &[u8], decimals: u8) -> Option<Parts> {
    let (year, rest) = match digits.len() {
        8 | 14 => digits.split_at(4),
        5..=7 | 9..=12 => digits.split_at(2),
        _ => return None,
    };
    let number = |digits: &[u8]| digits.iter().fold(0, |sum, d| sum * 10 + u32::from(d - b'0'));
    let mut numbers = rest.chunks(2).map(number);
    let mut next = || numbers.next().unwrap_or(0);
    let month = next();
    let day = next();
    let hour = next();
    let minute = next();
    let second = next();
    let year = if year.len() == 2 { whole_year(number(year)) } else { number(year) };
    let parts = Parts { year, month, day, hour, minute, second, micro: 0 };
    if digits.len() <= 8 && !fraction.is_empty() {
        // A date with a point: what follows is the time of day.
        let mut numbers = fraction.chunks(2).map(number);
        let mut next = || numbers.next().unwrap_or(0);
        return Some(Parts { hour: next(), minute: next(), second: next(), ..parts });
    }
    Some(Parts { micro: micros(fraction, decimals), ..parts })
}

/// Three to six numbers with any punctuation between them, then a point and a fraction.
fn separated(text: &[u8], decimals: u8) -> Option<Parts> {
    let mut numbers = Vec::new();
    let mut rest = text;
    let mut fraction = &[][..];
    loop {
        let length = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (digits, behind) = rest.split_at(length);
        if digits.is_empty() {
            return None;
        }
        if numbers.len() == 6 {
            let has_point = text[text.len() - rest.len() - 1] == b'.';
            fraction = digits;
            if !has_point || !behind.is_empty() {
                return None;
            }
            break;
        }
        /// Longer numbers are none of a time.
        const DIGITS_MAX: usize = 8;
        if length > DIGITS_MAX {
            return None;
        }
        numbers.push((digits.iter().fold(0, |sum, d| sum * 10 + u32::from(d - b'0')), length));
        if behind.is_empty() {
            break;
        }
        let is_date = numbers.len() == 3;
        let is_between = |byte: &&u8| {
            byte.is_ascii_punctuation() || is_date && (**byte == b'T' || byte.is_ascii_whitespace())
        };
        rest = &behind[behind.iter().take_while(is_between).count()..];
        if rest.len() == behind.len() {
            return None;
        }
        // No other separator may stand at the end.
        if behind == b"T" {
            break;
        }
    }
    if numbers.len() < 3 {
        return None;
    }
    let part = |i: usize| numbers.get(i).map_or(0, |(number, _)| *number);
    // All zeros are the zero date, not the year 2000.
    let is_zero = numbers.iter().all(|(number, _)| *number == 0) && fraction.is_empty();
    let year = if numbers[0].1 <= 2 && !is_zero { whole_year(part(0)) } else { part(0) };
    Some(Parts {
        year,
        month: part(1),
        day: part(2),
        hour: part(3),
        minute: part(4),
        second: part(5),
        micro: micros(fraction, decimals),
    })
}

/// The result of parsing a text as a TIME.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParsedDuration {
    /// The whole text was parsed.
    Whole(Duration),
    /// A part of the text was ignored, or the value was beyond the largest TIME.
    Cut(Duration),
    /// Nothing.
    Bad,
}

impl Duration {
    /// Whole seconds and microseconds; `None` beyond 838:59:59.
    pub fn new(negative: bool, seconds: i64, micros: i64) -> Option<Self> {
        let nanos = seconds.checked_mul(1_000_000_000)?.checked_add(micros * 1000)?;
        (nanos <= Self::MAX.0).then_some(Self(if negative { -nanos } else { nanos }))
    }

    /// The nearest one with so many digits after the seconds.
    #[must_use]
    pub fn round(self, decimals: u8) -> Self {
        let unit = 10i64.pow(9 - u32::from(decimals.min(6)));
        let size = (self.0.abs() + unit / 2) / unit * unit;
        Self(if self.0 < 0 { -size } else { size })
    }

    /// `hhmmss` and the microseconds; both have the sign.
    pub fn to_number(self) -> (i64, i64) {
        let seconds = self.0 / 1_000_000_000;
        let number = seconds / 3600 * 10_000 + seconds / 60 % 60 * 100 + seconds % 60;
        (number, self.0 % 1_000_000_000 / 1000)
    }

    /// Reads `hhmmss`. `None`: minutes or seconds above 59. Beyond the largest TIME it is that one,
    /// as an error.
    pub fn from_number(number: i64) -> Option<Result<Self, Self>> {
        /// 838:59:59
        const LAST: u64 = 8_385_959;
        let size = number.unsigned_abs();
        if size > LAST {
            return Some(Err(if number < 0 { Self(-Self::MAX.0) } else { Self::MAX }));
        }
        let hours = size / 10_000;
        let minutes = size / 100 % 100;
        let seconds = size % 100;
        let is_fine = minutes <= 59 && seconds <= 59;
        let seconds = (hours * 3600 + minutes * 60 + seconds) as i64;
        Self::new(number < 0, seconds, 0).filter(|_| is_fine).map(Ok)
    }

    /// Reads a text: a time, else the time of day of a date with a time.
    pub fn parse(text: &[u8], decimals: u8, rules: &TimeRules<'_>) -> ParsedDuration {
        let text = text.trim_ascii();
        let own = Self::parse_clock(text, decimals);
        if matches!(own, ParsedDuration::Whole(_)) || !is_date_with_time(text) {
            return own;
        }
        match Time::parse(text, TimeKind::DateTime, 6, rules) {
            Some(time) => ParsedDuration::Whole(time.time_of_day().round(decimals)),
            None => ParsedDuration::Bad,
        }
    }

    fn parse_clock(text: &[u8], decimals: u8) -> ParsedDuration {
        let negative = text.first() == Some(&b'-');
        let text = text[usize::from(negative)..].trim_ascii_start();
        let Some((parts, rest)) =
            days(text).or_else(|| clock(text, true)).or_else(|| compact_clock(text))
        else {
            return ParsedDuration::Bad;
        };
        let rest = rest.trim_ascii_start();
        let fraction = rest.strip_prefix(b".").unwrap_or_default();
        let digits = fraction.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let left = if rest.first() == Some(&b'.') { &fraction[digits..] } else { rest };
        /// Longer texts with something behind the time are nothing.
        const CUT_MAX: usize = 12;
        let [hours, minutes, seconds] = parts;
        let is_nothing = !left.is_empty() && text.len() >= CUT_MAX;
        if is_nothing || minutes > 59 || seconds > 59 {
            return ParsedDuration::Bad;
        }
        let seconds = hours * 3600 + minutes * 60 + seconds;
        match Self::new(negative, seconds, micros(&fraction[..digits], decimals).into()) {
            Some(duration) if left.is_empty() => ParsedDuration::Whole(duration),
            Some(duration) => ParsedDuration::Cut(duration),
            None if negative => ParsedDuration::Cut(Self(-Self::MAX.0)),
            None => ParsedDuration::Cut(Self::MAX),
        }
    }
}

impl Time {
    /// Since midnight.
    pub fn time_of_day(self) -> Duration {
        let p = self.parts();
        let seconds = i64::from(p.hour * 3600 + p.minute * 60 + p.second);
        Duration((seconds * MICROS + i64::from(p.micro)) * 1000)
    }
}

/// Whether a text begins with three numbers and then a space or a `T`, or with the digits of a date
/// and a time.
fn is_date_with_time(text: &[u8]) -> bool {
    let digits = |text: &[u8]| text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    if matches!(digits(text), 12 | 14) {
        return true;
    }
    let mut rest = text;
    for number in 0..3 {
        let count = digits(rest);
        let separator = rest.get(count).copied().unwrap_or_default();
        if count == 0 || number < 2 && !separator.is_ascii_punctuation() {
            return false;
        }
        if number == 2 {
            return matches!(separator, b' ' | b'T');
        }
        rest = &rest[count + 1..];
    }
    false
}

/// Hours, minutes and seconds, and what follows them.
type Clock<'a> = ([i64; 3], &'a [u8]);

/// The number that a text begins with, and what follows. Beyond 32 bits it is no part of a TIME.
fn number(text: &[u8]) -> Option<(i64, &[u8])> {
    let length = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (digits, rest) = text.split_at(length);
    let value: u32 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    Some((value.into(), rest))
}

/// `D h[:m[:s]]`
fn days(text: &[u8]) -> Option<Clock<'_>> {
    let (days, rest) = number(text)?;
    let hours = rest.trim_ascii_start();
    if hours.len() == rest.len() {
        return None;
    }
    let ([hours, minutes, seconds], rest) = clock(hours, false)?;
    Some(([days * 24 + hours, minutes, seconds], rest))
}

/// `h[:m[:s]]`, with blanks around the colons.
fn clock(text: &[u8], needs_minutes: bool) -> Option<Clock<'_>> {
    let (hours, mut rest) = number(text)?;
    let mut parts = [hours, 0, 0];
    for part in 1..3 {
        let Some(next) = rest.trim_ascii_start().strip_prefix(b":") else {
            return (part > 1 || !needs_minutes).then_some((parts, rest));
        };
        (parts[part], rest) = number(next.trim_ascii_start())?;
    }
    Some((parts, rest))
}

/// `hhmmss`
fn compact_clock(text: &[u8]) -> Option<Clock<'_>> {
    let (value, rest) = number(text)?;
    Some(([value / 10_000, value / 100 % 100, value % 100], rest))
}

/// Whole days between two dates; times are left out.
pub fn days_between(a: Time, b: Time) -> i64 {
    let days = |time: Time| time.civil_micros().div_euclid(DAY * MICROS);
    days(a) - days(b)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules() -> TimeRules<'static> {
        const UTC: &TimeZone = &TimeZone::UTC;
        TimeRules { zone: UTC, zero_in_date: true }
    }

    fn parse(text: &str) -> Option<String> {
        let time = Time::parse(text.as_bytes(), TimeKind::DateTime, 3, &rules());
        time.map(|time| time.to_string())
    }

    #[test]
    fn texts_of_times() {
        for (text, time) in [
            ("20170118131415", "2017-01-18 13:14:15.000"),
            ("17011813141", "2017-01-18 13:14:01.000"),
            ("20170118.123423", "2017-01-18 12:34:23.000"),
            ("1701181", "2017-01-18 01:00:00.000"),
            ("2017-1-18T5:6", "2017-01-18 05:06:00.000"),
            ("10:11:12", "2010-11-12 00:00:00.000"),
            ("2017/01/18 23:59:59.9996", "2017-01-19 00:00:00.000"),
            ("2017-01-18 13:14:15+08:00", "2017-01-18 05:14:15.000"),
            ("2024-00-10", "2024-00-10 00:00:00.000"),
            ("00:00:00", "0000-00-00 00:00:00.000"),
            ("2020--12+-23 15:^59:-10", "2020-12-23 15:59:10.000"),
            ("2019.12.31 \t  23.59-59.25", "2019-12-31 23:59:59.250"),
            ("2024-01-01 10:11.5", "2024-01-01 10:11:05.000"),
            ("2020-12-23 15:59-08", "2020-12-23 15:59:08.000"),
            ("2020-12-23 15:59:23-08", "2020-12-23 23:59:23.000"),
            ("2020-12-23 15:59:23.5+0800", "2020-12-23 07:59:23.500"),
            ("20201223155923Z", "2020-12-23 15:59:23.000"),
        ] {
            assert_eq!(parse(text).as_deref(), Some(time), "{text}");
        }
        let no_dates = ["", "abc", "2017-13-01", "2017-02-29", "12", "1-2", "2017-01-01 25:00:00"];
        let clock =
            ["+", "+14:01", "-00:00", "+08:60", " 11"].map(|end| format!("20-1-1 1:2:3{end}"));
        for text in no_dates.into_iter().chain(clock.iter().map(String::as_str)) {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn texts_of_durations() {
        let whole = |seconds: i64| ParsedDuration::Whole(Duration(seconds * 1_000_000_000));
        let cut = |seconds: i64| ParsedDuration::Cut(Duration(seconds * 1_000_000_000));
        for (text, expected) in [
            ("1011", whole(611)),
            ("-1:2:3", whole(-3723)),
            ("1 2:3", whole(26 * 3600 + 180)),
            ("2024-01-01 01:02:03", whole(3723)),
            ("1:60", ParsedDuration::Bad),
            ("900:00:00", ParsedDuration::Cut(Duration::MAX)),
            ("12x", cut(12)),
            ("x", ParsedDuration::Bad),
            ("- 1 : 2 :  3 .123 ", whole(-3723)),
            ("2011-11-11", cut(20 * 60 + 11)),
            ("201112110102", whole(11 * 3600 + 62)),
            ("20100-02-12", cut(2 * 3600 + 60)),
            ("20100000-02-12", ParsedDuration::Bad),
            ("1::2:3", cut(1)),
            ("1.23 3", cut(1)),
            ("1-----", cut(1)),
            ("99999-99-99", ParsedDuration::Bad),
            ("2010-02-12t12:23:34", ParsedDuration::Bad),
            ("10-02-12 12:23:34.12", whole(12 * 3600 + 23 * 60 + 34)),
            ("18446744073709551615:59:59", ParsedDuration::Bad),
            ("1234xxxxxxx", cut(12 * 60 + 34)),
            ("1234xxxxxxxx", ParsedDuration::Bad),
            ("- .1", ParsedDuration::Bad),
        ] {
            assert_eq!(Duration::parse(text.as_bytes(), 0, &rules()), expected, "{text}");
        }
    }
}
