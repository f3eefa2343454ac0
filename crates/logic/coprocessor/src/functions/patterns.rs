//! The functions of regular expressions.

use std::cell::Cell;

use regex::bytes::{Captures, Match};

use super::memo::Memo;
use super::regexp::{Regexp, bad};
use super::shape::{Call, Function, Row, Takes, check_size, each_row};
use crate::columns::Text;
use crate::error::Result;
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::Kind;
use crate::values::characters;

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    use Kind::{Int, Text as T};
    let pattern = || Takes::these([T, T]);
    Some(match sig {
        Sig::RegexpLikeSig => expression(pattern().and_maybe([T]), 2, |_, row, regex| {
            Ok(Some(regex.compiled.is_match(row.get::<Text>(0).unwrap_or_default())))
        }),
        Sig::RegexpSubstrSig => {
            expression(pattern().and_maybe([Int, Int, T]), 4, |call, row, regex| {
                let found = find_in(call, row, regex, 2)?;
                Ok(found.map(|found| found.text[found.start..found.end].to_vec()))
            })
        }
        Sig::RegexpInStrSig => {
            expression(pattern().and_maybe([Int, Int, Int, T]), 5, |call, row, regex| {
                let wants_end = row.len() > 4 && row.get::<i64>(4) == Some(1);
                if row.len() > 4 && !matches!(row.get::<i64>(4), Some(0 | 1)) {
                    return Err(bad("Incorrect arguments to regexp_instr: return_option"));
                }
                let Some(found) = find_in(call, row, regex, 2)? else { return Ok(Some(0)) };
                let end = if wants_end { found.end } else { found.start };
                Ok(Some(characters::count(&found.text[..end]) as i64 + 1))
            })
        }
        Sig::RegexpReplaceSig => {
            expression(Takes::these([T, T, T]).and_maybe([Int, Int, T]), 5, |call, row, regex| {
                replace(call, row, regex).map(Some)
            })
        }
        _ => return None,
    })
}

/// A function of a text and a regular expression, which are its first arguments. Any NULL gives
/// NULL. The argument `kind_at` has letters that say how to match.
fn expression<O: crate::columns::Output>(
    takes: Takes,
    kind_at: usize,
    f: impl Fn(&Call<'_>, Row<'_>, &Regexp) -> Result<Option<O>> + 'static,
) -> Function {
    let memo = Memo::default();
    let kept = Cell::new(0);
    each_row(takes, move |call, row| {
        if (0..row.len()).any(|argument| row.is_null(argument)) {
            return Ok(None);
        }
        let pattern = row.get::<Text>(1).unwrap_or_default();
        let letters = if row.len() > kind_at { row.get::<Text>(kind_at) } else { None };
        let letters = letters.unwrap_or_default();
        let ignores_case = call.collation()?.ignores_case();
        let allowance = &call.context.allowance;
        let make = || {
            let regex = Regexp::new(pattern, letters, ignores_case, allowance)?;
            // The memo keeps one expression at a time.
            let more = regex.memory.saturating_sub(kept.get());
            kept.set(kept.get() + more);
            allowance.keep(more).map(|()| regex)
        };
        let regex = memo.of(row, &[1, kind_at], make)?;
        regex.search(row.get::<Text>(0).unwrap_or_default(), allowance)?;
        f(call, row, &regex)
    })
}

/// A match.
struct Found<'a> {
    /// All of it, from the first character on.
    text: &'a [u8],
    start: usize,
    end: usize,
}

/// The number at `argument`, 1 if there is none.
fn number(row: Row<'_>, argument: usize) -> i64 {
    if row.len() > argument { row.get::<i64>(argument).unwrap_or(1) } else { 1 }
}

/// The byte at which the search begins; places count characters from 1.
fn start(row: Row<'_>, argument: usize) -> Result<usize> {
    let text = row.get::<Text>(0).unwrap_or_default();
    let place = match number(row, argument) {
        ..1 => None,
        1 => Some(0),
        place => characters::place(text, place as usize - 1),
    };
    place.ok_or_else(|| bad("Index out of bounds in regular expression search"))
}

/// A search in bytes also finds empty matches inside of characters.
fn is_whole(text: &[u8], found: &Match<'_>) -> bool {
    !found.is_empty() || text.get(found.start()).is_none_or(|byte| characters::is_start(*byte))
}

/// The match that arguments ask for: a place to begin at, then which one it is.
fn find_in<'a>(
    call: &Call<'_>,
    row: Row<'a>,
    regex: &Regexp,
    argument: usize,
) -> Result<Option<Found<'a>>> {
    let text = row.get::<Text>(0).unwrap_or_default();
    let start = start(row, argument)?;
    let skipped = number(row, argument + 1).max(1) as usize - 1;
    let rest = &text[start..];
    let mut matches = regex.compiled.find_iter(rest).filter(|found| is_whole(rest, found));
    for _ in matches.by_ref().take(skipped) {
        call.context.allowance.spend(regex.steps(text))?;
    }
    let found = matches.next();
    Ok(found.map(|found| Found { text, start: start + found.start(), end: start + found.end() }))
}

/// `\1` stands for a group. Occurrence 0 replaces every match.
fn replace(call: &Call<'_>, row: Row<'_>, regex: &Regexp) -> Result<Vec<u8>> {
    let text = row.get::<Text>(0).unwrap_or_default();
    let by = row.get::<Text>(2).unwrap_or_default();
    let start = start(row, 3)?;
    let occurrence = if row.len() > 4 { row.get::<i64>(4).unwrap_or(0).max(0) } else { 0 } as usize;
    let mut out = text[..start].to_vec();
    let mut end = start;
    let rest = &text[start..];
    let all = regex.compiled.captures_iter(rest);
    for (i, groups) in all.filter(|groups| is_whole(rest, &groups.get_match())).enumerate() {
        call.context.allowance.spend(regex.steps(text))?;
        if occurrence > 0 && i + 1 != occurrence {
            continue;
        }
        let whole = groups.get_match();
        out.extend_from_slice(&text[end..start + whole.start()]);
        write_groups(call, by, &groups, &mut out)?;
        check_size(call.context, out.len())?;
        call.context.allowance.spend(by.len())?;
        end = start + whole.end();
        if occurrence > 0 {
            break;
        }
    }
    out.extend_from_slice(&text[end..]);
    Ok(out)
}

fn write_groups(
    call: &Call<'_>,
    by: &[u8],
    groups: &Captures<'_>,
    out: &mut Vec<u8>,
) -> Result<()> {
    let mut rest = by.iter().copied().peekable();
    while let Some(byte) = rest.next() {
        match (byte, rest.peek().copied()) {
            (b'\\', Some(digit)) if digit.is_ascii_digit() => {
                rest.next();
                let index = usize::from(digit - b'0');
                if index >= groups.len() {
                    return Err(bad(format!("there is no group {index}")));
                }
                let group = groups.get(index).map_or(&[][..], |group| group.as_bytes());
                check_size(call.context, out.len() + group.len())?;
                out.extend_from_slice(group);
            }
            (b'\\', Some(other)) => {
                rest.next();
                out.push(other);
            }
            // A backslash at the end escapes nothing.
            (b'\\', None) => {}
            _ => out.push(byte),
        }
    }
    Ok(())
}
