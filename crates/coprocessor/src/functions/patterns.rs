//! LIKE and regular expressions.

use regex::bytes::{Captures, Regex, RegexBuilder};

use super::shape::{Call, Function, Memo, Row, Takes, check_size, each_row, ternary};
use super::text::{characters, slice};
use crate::collations::Collation;
use crate::columns::Text;
use crate::error::{Error, Result, codes};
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
            Ok(Some(regex.is_match(row.get::<Text>(0).unwrap_or_default())))
        }),
        Sig::RegexpSubstrSig => {
            expression(pattern().and_maybe([Int, Int, T]), 4, |_, row, regex| {
                let found = find_in(row, regex, 2)?;
                Ok(found.map(|found| found.text[found.start..found.end].to_vec()))
            })
        }
        Sig::RegexpInStrSig => {
            expression(pattern().and_maybe([Int, Int, Int, T]), 5, |_, row, regex| {
                let wants_end = row.len() > 4 && row.get::<i64>(4) == Some(1);
                if row.len() > 4 && !matches!(row.get::<i64>(4), Some(0 | 1)) {
                    return Err(bad("Incorrect arguments to regexp_instr: return_option"));
                }
                let Some(found) = find_in(row, regex, 2)? else { return Ok(Some(0)) };
                let end = if wants_end { found.end } else { found.start };
                Ok(Some(characters(&found.text[..end]).count() as i64 + 1))
            })
        }
        Sig::RegexpReplaceSig => {
            expression(Takes::these([T, T, T]).and_maybe([Int, Int, T]), 5, |_, row, regex| {
                replace(row, regex).map(Some)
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
    let make = || Ok(parts(&characters(pattern), escape));
    let same = |a, b| collation.same_character(a, b);
    memo.with(pattern, make, |pattern| matches(&characters(text), pattern, same))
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
fn matches(text: &[char], pattern: &[Part], same: impl Fn(char, char) -> bool) -> bool {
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
        let Some((after, from)) = last_many else { return false };
        (at, part) = (from + 1, after);
        last_many = Some((after, from + 1));
    }
    pattern[part..].iter().all(|part| *part == Part::Many)
}

fn bad(why: impl std::fmt::Display) -> Error {
    Error::data(codes::REGEXP, format!("Got error '{why}' from regexp"))
}

/// A function of a text and a regular expression, which are its first arguments. Any NULL gives
/// NULL. The argument `kind_at` has letters that say how to match.
fn expression<O: crate::columns::Output>(
    takes: Takes,
    kind_at: usize,
    f: impl Fn(&Call<'_>, Row<'_>, &Regex) -> Result<Option<O>> + 'static,
) -> Function {
    let memo = Memo::default();
    each_row(takes, move |call, row| {
        if (0..row.len()).any(|argument| row.is_null(argument)) {
            return Ok(None);
        }
        let pattern = row.get::<Text>(1).unwrap_or_default();
        let letters = if row.len() > kind_at { row.get::<Text>(kind_at) } else { None };
        let letters = letters.unwrap_or_default();
        let key = [letters, b"/", pattern].concat();
        let ignores_case = call.collation()?.ignores_case();
        memo.with(&key, || regex(pattern, letters, ignores_case), |regex| f(call, row, regex))?
    })
}

fn regex(pattern: &[u8], letters: &[u8], mut ignores_case: bool) -> Result<Regex> {
    if pattern.is_empty() {
        return Err(bad("empty pattern"));
    }
    let pattern = std::str::from_utf8(pattern).map_err(bad)?;
    let mut builder = RegexBuilder::new(pattern);
    for letter in letters {
        match letter {
            b'c' => ignores_case = false,
            b'i' => ignores_case = true,
            b'm' => {
                builder.multi_line(true);
            }
            b's' => {
                builder.dot_matches_new_line(true);
            }
            _ => return Err(bad("invalid match type")),
        }
    }
    builder.case_insensitive(ignores_case).build().map_err(bad)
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
fn find_in<'a>(row: Row<'a>, regex: &Regex, argument: usize) -> Result<Option<Found<'a>>> {
    let text = row.get::<Text>(0).unwrap_or_default();
    let start = start(row, argument)?;
    let skipped = number(row, argument + 1).max(1) as usize - 1;
    let found = regex.find_iter(&text[start..]).nth(skipped);
    Ok(found.map(|found| Found { text, start: start + found.start(), end: start + found.end() }))
}

/// `\1` stands for a group. Occurrence 0 replaces every match.
fn replace(row: Row<'_>, regex: &Regex) -> Result<Vec<u8>> {
    let text = row.get::<Text>(0).unwrap_or_default();
    let by = row.get::<Text>(2).unwrap_or_default();
    let start = start(row, 3)?;
    let occurrence = if row.len() > 4 { row.get::<i64>(4).unwrap_or(0).max(0) } else { 0 } as usize;
    let mut out = text[..start].to_vec();
    let mut end = start;
    for (i, groups) in regex.captures_iter(&text[start..]).enumerate() {
        if occurrence > 0 && i + 1 != occurrence {
            continue;
        }
        let whole = groups.get(0).expect("a match has a text");
        out.extend_from_slice(&text[end..start + whole.start()]);
        write_groups(by, &groups, &mut out)?;
        check_size(out.len())?;
        end = start + whole.end();
    }
    out.extend_from_slice(&text[end..]);
    Ok(out)
}

fn write_groups(by: &[u8], groups: &Captures<'_>, out: &mut Vec<u8>) -> Result<()> {
    let mut rest = by.iter().copied().peekable();
    while let Some(byte) = rest.next() {
        match (byte, rest.peek().copied()) {
            (b'\\', Some(digit)) if digit.is_ascii_digit() => {
                rest.next();
                let index = usize::from(digit - b'0');
                if index >= groups.len() {
                    return Err(bad(format!("there is no group {index}")));
                }
                let group = groups.get(index);
                out.extend_from_slice(group.map_or(&[], |group| group.as_bytes()));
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
