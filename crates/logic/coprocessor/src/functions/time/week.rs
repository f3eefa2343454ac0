//! Weeks, in the eight ways in which MySQL counts them.

use crate::values::Time;
use crate::values::time::{DAY, MICROS, day_number};

/// The [`day_number`] of a date.
pub(super) fn days(time: Time) -> i64 {
    let parts = time.parts();
    day_number(parts.year.into(), parts.month, parts.day)
}

/// Sunday is 0.
pub(super) fn day_of_week(time: Time) -> u32 {
    // 1970 began with a Thursday.
    (time.civil_micros().div_euclid(DAY * MICROS) + 4).rem_euclid(7) as u32
}

/// The year and the week of a date. Even modes begin weeks with Sunday, odd ones with Monday. In
/// modes 2, 3, 6 and 7 the days before week 1 belong to the last week of the year before, else to
/// week 0. Week 1 has four days or more of the year in modes 1, 3, 4 and 6, else it is the first
/// one that begins in the year.
pub(super) fn week(time: Time, mode: i64) -> (i64, i64) {
    let mode = mode & 7;
    let first_day = if mode & 1 == 1 { 1 } else { 0 };
    let needs_four_days = matches!(mode, 1 | 3 | 4 | 6);
    // The day on which week 1 of a year begins.
    let begin = |year: i64| {
        let new_year = day_number(year, 1, 1);
        let back = (new_year + 4 - first_day).rem_euclid(7);
        let is_in_last_year = if needs_four_days { back > 3 } else { back > 0 };
        new_year - back + if is_in_last_year { 7 } else { 0 }
    };
    let day = days(time);
    let year = i64::from(time.parts().year);
    let has_zero = mode & 2 == 0;
    let year = match () {
        () if day < begin(year) && has_zero => return (year, 0),
        () if day < begin(year) => year - 1,
        () if !has_zero && day >= begin(year + 1) => year + 1,
        () => year,
    };
    (year, (day - begin(year)) / 7 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::values::{Parts, TimeKind};

    #[test]
    fn weeks() {
        let time = |year, month, day| {
            let parts = Parts { year, month, day, ..Parts::default() };
            Time::new(parts, TimeKind::Date, 0)
        };
        let weeks = |time| [0, 1, 2, 3, 4, 5, 6, 7].map(|mode| week(time, mode).1);
        assert_eq!(weeks(time(2000, 1, 1)), [0, 0, 52, 52, 0, 0, 52, 52]);
        assert_eq!(weeks(time(2008, 2, 20)), [7, 8, 7, 8, 8, 7, 8, 7]);
        assert_eq!(weeks(time(2024, 12, 31)), [52, 53, 52, 1, 53, 53, 1, 53]);
        assert_eq!(week(time(2024, 12, 31), 3).0, 2025);
        assert_eq!(day_of_week(time(2024, 2, 29)), 4);
    }
}
