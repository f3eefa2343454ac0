//! LIKE and regular expressions.

use std::cell::Cell;

use regex::bytes::Captures;

use super::regexp::{Regexp, bad};
use super::shape::{Call, Function, Memo, Row, Takes, check_size, each_row, ternary};
use super::text::{characters, slice};
use crate::allowance::Allowance;
use crate::collations::Collation;
use crate::columns::Text;
use crate::error::Result;
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::Kind;

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    use Kind::{Int, Text as T};
    let pattern = || Takes::these([T, T]);
    Some(match sig {
        Sig::LikeSig => {
            let memo = Memo::default();
            ternary::<Text, Text, i64, _>(move |call, text, pattern, escape| {
                like(call, text, pattern, escape, &memo)
            })
        }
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
                Ok(Some(characters(&found.text[..end]).count() as i64 + 1))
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

/// `_` matches a single character, `%` any number of characters. The escape character is passed as
/// an integer.
fn like(
    call: &Call<'_>,
    text: &[u8],
    pattern: &[u8],
    escape: i64,
    memo: &Memo<Vec<Part>>,
) -> Result<bool> {
    let collation = call.collation()?;
    let characters = |text: &[u8]| -> Vec<char> {
        match collation {
            Collation::Binary => text.iter().copied().map(char::from).collect(),
            _ => String::from_utf8_lossy(text).chars().collect(),
        }
    };
    let escape = u32::try_from(escape).ok().and_then(char::from_u32);
    let allowance = &call.context.allowance;
    allowance.need(size_of::<char>() * (text.len() + 2 * pattern.len()))?;
    let make = || Ok(parts(&characters(pattern), escape));
    let same = |a, b| collation.same_character(a, b);
    memo.with(pattern, make, |pattern| matches(&characters(text), pattern, same, allowance))?
}

/// A part of a pattern.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Part {
    Many,
    One,
    Exactly(char),
}

fn parts(pattern: &[char], escape: Option<char>) -> Vec<Part> {
    let mut parts = Vec::with_capacity(pattern.len());
    let mut rest = pattern.iter().copied();
    while let Some(c) = rest.next() {
        parts.push(match c {
            // An escape at the end stands for itself.
            c if Some(c) == escape => Part::Exactly(rest.next().unwrap_or(c)),
            '%' => Part::Many,
            '_' => Part::One,
            c => Part::Exactly(c),
        });
    }
    parts
}

/// Goes back to the last `%` alone: what an earlier one could take, the last one can take too.
fn matches(
    text: &[char],
    pattern: &[Part],
    same: impl Fn(char, char) -> bool,
    allowance: &Allowance<'_>,
) -> Result<bool> {
    let mut at = 0;
    let mut part = 0;
    let mut last_many = None;
    while at < text.len() {
        match pattern.get(part) {
            Some(Part::Many) => {
                part += 1;
                last_many = Some((part, at));
                continue;
            }
            Some(Part::One) => {
                (at, part) = (at + 1, part + 1);
                continue;
            }
            Some(Part::Exactly(c)) if same(*c, text[at]) => {
                (at, part) = (at + 1, part + 1);
                continue;
            }
            _ => {}
        }
        let Some((after, from)) = last_many else { return Ok(false) };
        allowance.spend(1 + at - from)?;
        (at, part) = (from + 1, after);
        last_many = Some((after, from + 1));
    }
    Ok(pattern[part..].iter().all(|part| *part == Part::Many))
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
        let key = [letters, b"/", pattern].concat();
        let ignores_case = call.collation()?.ignores_case();
        let allowance = &call.context.allowance;
        let make = || {
            let regex = Regexp::new(pattern, letters, ignores_case, allowance)?;
            // The memo keeps one expression at a time.
            let more = regex.memory.saturating_sub(kept.get());
            kept.set(kept.get() + more);
            allowance.keep(more).map(|()| regex)
        };
        memo.with(&key, make, |regex| {
            regex.search(row.get::<Text>(0).unwrap_or_default(), allowance)?;
            f(call, row, regex)
        })?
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
    let count = characters(text).count() as i64;
    match number(row, argument) {
        1 => Ok(0),
        place if (1..=count).contains(&place) => {
            Ok(text.len() - slice(text, place as usize - 1, usize::MAX).len())
        }
        _ => Err(bad("Index out of bounds in regular expression search")),
    }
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
    let mut matches = regex.compiled.find_iter(&text[start..]);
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
    for (i, groups) in regex.compiled.captures_iter(&text[start..]).enumerate() {
        call.context.allowance.spend(regex.steps(text))?;
        if occurrence > 0 && i + 1 != occurrence {
            continue;
        }
        let whole = groups.get(0).expect("a match has a text");
        out.extend_from_slice(&text[end..start + whole.start()]);
        write_groups(call, by, &groups, &mut out)?;
        check_size(call.context, out.len())?;
        call.context.allowance.spend(by.len())?;
        end = start + whole.end();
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
            _ => out.push(byte),
        }
    }
    Ok(())
}
