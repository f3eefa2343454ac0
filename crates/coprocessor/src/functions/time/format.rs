//! `DATE_FORMAT`.

use std::fmt::Write;

use super::parts::{MONTHS, day_of_year};
use super::week::{day_of_week, week};
use crate::values::Time;

const DAYS: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

/// A time in a format of `%` and letters.
pub(super) fn format(time: Time, format: &[u8]) -> Option<String> {
    let format = String::from_utf8_lossy(format);
    let mut out = String::new();
    let mut letters = format.chars();
    while let Some(c) = letters.next() {
        match c {
            // A `%` at the end has no letter.
            '%' => letters.next().map_or(Some(()), |letter| write_part(time, letter, &mut out))?,
            other => out.push(other),
        }
    }
    Some(out)
}

/// `None`: a name of a month that is 0.
fn write_part(time: Time, letter: char, out: &mut String) -> Option<()> {
    let p = time.parts();
    let is_whole = p.month > 0 && p.day > 0;
    let month = || (p.month as usize).checked_sub(1).map(|index| MONTHS[index]);
    let day = || if is_whole { DAYS[day_of_week(time) as usize] } else { "" };
    let hour = (p.hour + 11) % 12 + 1;
    let half = if p.hour < 12 { "AM" } else { "PM" };
    let clock = |hour| format!("{hour:02}:{:02}:{:02}", p.minute, p.second);
    let week = |mode| if is_whole { week(time, mode) } else { (p.year.into(), 0) };
    let _ = match letter {
        'a' => write!(out, "{:.3}", day()),
        'b' => write!(out, "{:.3}", month()?),
        'c' => write!(out, "{}", p.month),
        'D' => write!(out, "{}{}", p.day, ordinal(p.day)),
        'd' => write!(out, "{:02}", p.day),
        'e' => write!(out, "{}", p.day),
        'f' => write!(out, "{:06}", p.micro),
        'H' => write!(out, "{:02}", p.hour),
        'h' | 'I' => write!(out, "{hour:02}"),
        'i' => write!(out, "{:02}", p.minute),
        'j' => write!(out, "{:03}", if is_whole { day_of_year(time) } else { 0 }),
        'k' => write!(out, "{}", p.hour),
        'l' => write!(out, "{hour}"),
        'M' => write!(out, "{}", month()?),
        'm' => write!(out, "{:02}", p.month),
        'p' => write!(out, "{half}"),
        'r' => write!(out, "{} {half}", clock(hour)),
        'S' | 's' => write!(out, "{:02}", p.second),
        'T' => write!(out, "{}", clock(p.hour)),
        'U' => write!(out, "{:02}", week(0).1),
        'u' => write!(out, "{:02}", week(1).1),
        'V' => write!(out, "{:02}", week(2).1),
        'v' => write!(out, "{:02}", week(3).1),
        'W' => write!(out, "{}", day()),
        'w' => write!(out, "{}", if is_whole { day_of_week(time) } else { 0 }),
        'X' => write!(out, "{:04}", week(2).0),
        'x' => write!(out, "{:04}", week(3).0),
        'Y' => write!(out, "{:04}", p.year),
        'y' => write!(out, "{:02}", p.year % 100),
        other => write!(out, "{other}"),
    };
    Some(())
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
