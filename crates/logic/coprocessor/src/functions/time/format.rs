//! `DATE_FORMAT`.

use std::fmt::Write;

use super::parts::{MONTHS, day_of_year};
use super::week::{day_of_week, week};
use crate::values::Time;

const DAYS: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

/// A time with a whole date, in a format of `%` and letters.
pub(super) fn format(time: Time, format: &[u8]) -> String {
    let format = String::from_utf8_lossy(format);
    let mut out = String::new();
    let mut letters = format.chars();
    while let Some(c) = letters.next() {
        match c {
            // A `%` at the end has no letter.
            '%' => letters.next().into_iter().for_each(|letter| write_part(time, letter, &mut out)),
            other => out.push(other),
        }
    }
    out
}

fn write_part(time: Time, letter: char, out: &mut String) {
    let p = time.parts();
    let month = || MONTHS[p.month as usize - 1];
    let day = || DAYS[day_of_week(time) as usize];
    let hour = (p.hour + 11) % 12 + 1;
    let half = if p.hour < 12 { "AM" } else { "PM" };
    let clock = |hour| format!("{hour:02}:{:02}:{:02}", p.minute, p.second);
    // MySQL shows the year before the year 0 as an unsigned number.
    let year_of_week = |mode| week(time, mode).0 as u32;
    let week = |mode| week(time, mode).1;
    let _ = match letter {
        'a' => write!(out, "{:.3}", day()),
        'b' => write!(out, "{:.3}", month()),
        'c' => write!(out, "{}", p.month),
        'D' => write!(out, "{}{}", p.day, ordinal(p.day)),
        'd' => write!(out, "{:02}", p.day),
        'e' => write!(out, "{}", p.day),
        'f' => write!(out, "{:06}", p.micro),
        'H' => write!(out, "{:02}", p.hour),
        'h' | 'I' => write!(out, "{hour:02}"),
        'i' => write!(out, "{:02}", p.minute),
        'j' => write!(out, "{:03}", day_of_year(time)),
        'k' => write!(out, "{}", p.hour),
        'l' => write!(out, "{hour}"),
        'M' => write!(out, "{}", month()),
        'm' => write!(out, "{:02}", p.month),
        'p' => write!(out, "{half}"),
        'r' => write!(out, "{} {half}", clock(hour)),
        'S' | 's' => write!(out, "{:02}", p.second),
        'T' => write!(out, "{}", clock(p.hour)),
        'U' => write!(out, "{:02}", week(0)),
        'u' => write!(out, "{:02}", week(1)),
        'V' => write!(out, "{:02}", week(2)),
        'v' => write!(out, "{:02}", week(3)),
        'W' => write!(out, "{}", day()),
        'w' => write!(out, "{}", day_of_week(time)),
        'X' => write!(out, "{:04}", year_of_week(2)),
        'x' => write!(out, "{:04}", year_of_week(3)),
        'Y' => write!(out, "{:04}", p.year),
        'y' => write!(out, "{:02}", p.year % 100),
        other => write!(out, "{other}"),
    };
}

fn ordinal(day: u32) -> &'static str {
    match day {
        11..=13 => "th",
        _ if day % 10 == 1 => "st",
        _ if day % 10 == 2 => "nd",
        _ if day % 10 == 3 => "rd",
        _ => "th",
    }
}
