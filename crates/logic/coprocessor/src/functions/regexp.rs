//! Regular expressions whose memory and time are known beforehand: crate `regex` can be stopped
//! neither while it compiles nor while it searches.

use regex::bytes::{Regex, RegexBuilder};

use crate::allowance::Allowance;
use crate::error::{Error, Result, codes};

/// The parser's trees take so much for a byte of a pattern, and for a class such as `\pL`, whose
/// ranges it writes out before the limit of the compiled size is looked at.
const PARSED_BYTE: usize = 256;
const PARSED_CLASS: usize = 16 << 10;

/// Folding the case of a wide class takes milliseconds.
const CLASSES_MAX: usize = 2_000;

/// Limits of the compiled size, tried in turn. The last limit is the crate's default.
const SIZES: [usize; 2] = [256 << 10, 10 << 20];

/// The tables that searches fill; the crate lets them grow to 2 MiB, which few patterns do.
const CACHE_BYTES: usize = 768 << 10;

/// A state of the automaton has at least so many bytes.
const STATE_BYTES: usize = 24;

/// A search may visit every state at every byte of the text, at a few nanoseconds each. A search
/// that could take more steps is rehearsed in pieces of the text, between which the request can be
/// ended. Most searches take one step for a byte.
const SEARCH_STEPS_MAX: usize = 1 << 28;
const PIECE_BYTES: usize = 16 << 10;

/// For a wider pattern a piece says little about the whole text.
const REHEARSED_WIDTH_MAX: usize = PIECE_BYTES / 4;

pub(super) struct Regexp {
    pub(super) compiled: Regex,
    /// The bytes of the compiled form and of its searches, about.
    pub(super) memory: usize,
    /// The most states that a search is in at a time.
    width: usize,
}

impl Regexp {
    /// `letters` say how to match.
    pub(super) fn new(
        pattern: &[u8],
        letters: &[u8],
        ignores_case: bool,
        allowance: &Allowance<'_>,
    ) -> Result<Self> {
        let mut builder = builder(pattern, letters, ignores_case)?;
        let classes = classes(pattern);
        if classes > CLASSES_MAX {
            return Err(bad(format!("a pattern of more than {CLASSES_MAX} character classes")));
        }
        let parsed = pattern.len() * PARSED_BYTE + classes * PARSED_CLASS;
        let mut refusal = None;
        for size in SIZES {
            let memory = size + CACHE_BYTES;
            allowance.need(parsed + memory)?;
            allowance.spend(parsed + memory)?;
            match builder.size_limit(size).build() {
                Ok(compiled) => {
                    let width = width(pattern).min(size / STATE_BYTES);
                    return Ok(Self { compiled, memory, width });
                }
                Err(error @ regex::Error::CompiledTooBig(_)) => refusal = Some(error),
                Err(error) => return Err(bad(error)),
            }
        }
        Err(bad(refusal.expect("each size was too small")))
    }

    /// Checks that a search in `text` may begin.
    pub(super) fn search(&self, text: &[u8], allowance: &Allowance<'_>) -> Result<()> {
        if self.steps(text) <= SEARCH_STEPS_MAX {
            return allowance.spend(self.steps(text));
        }
        if self.width > REHEARSED_WIDTH_MAX {
            let text = format!(
                "Timeout exceeded in regular expression match: a pattern of {} states is too \
                 large for a text of {} bytes",
                self.width,
                text.len()
            );
            return Err(Error::data(codes::REGEXP_TIME_OUT, text));
        }
        text.chunks(PIECE_BYTES).try_for_each(|piece| {
            std::hint::black_box(self.compiled.is_match(piece));
            allowance.spend(self.steps(piece))
        })
    }

    /// The most steps of a search in `text`.
    pub(super) fn steps(&self, text: &[u8]) -> usize {
        text.len().saturating_mul(self.width)
    }
}

pub(super) fn bad(why: impl std::fmt::Display) -> Error {
    Error::data(codes::REGEXP, format!("Got error '{why}' from regexp"))
}

fn builder(pattern: &[u8], letters: &[u8], ignores_case: bool) -> Result<RegexBuilder> {
    if pattern.is_empty() {
        return Err(bad("empty pattern"));
    }
    let mut builder = RegexBuilder::new(std::str::from_utf8(pattern).map_err(bad)?);
    builder.case_insensitive(ignores_case);
    for letter in letters {
        match letter {
            b'c' => builder.case_insensitive(false),
            b'i' => builder.case_insensitive(true),
            b'm' => builder.multi_line(true),
            b's' => builder.dot_matches_new_line(true),
            _ => return Err(bad("invalid match type")),
        };
    }
    Ok(builder)
}

/// At least the number of classes in a pattern.
fn classes(pattern: &[u8]) -> usize {
    let is_class = |pair: &&[u8]| match pair {
        [b'\\', letter] => b"pPwWdDsS".contains(letter),
        [first, _] => *first == b'[',
        _ => false,
    };
    pattern.windows(2).filter(is_class).count()
}

/// At least the number of characters and classes in a pattern whose counted repetitions, such as
/// `{2,5}`, are written out. Only the repetition of a group multiplies what was counted before.
fn width(pattern: &[u8]) -> usize {
    let mut width = pattern.len();
    for open in memchr::memchr_iter(b'{', pattern) {
        let is_part = |byte: &&u8| byte.is_ascii_digit() || b", ".contains(byte);
        let counts = pattern[open + 1..].iter().take_while(is_part);
        let last = counts.fold((0usize, 0usize), |(most, number), byte| match byte {
            b'0'..=b'9' => {
                let number = number.saturating_mul(10).saturating_add(usize::from(byte - b'0'));
                (most.max(number), number)
            }
            _ => (most, 0),
        });
        width = match pattern[..open].trim_ascii_end().last() {
            Some(b')' | b'}' | b'*' | b'+' | b'?') => width.saturating_mul(last.0.max(1)),
            _ => width.saturating_add(last.0),
        };
    }
    width
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_width_counts_repetitions_and_multiplies_those_of_groups() {
        assert_eq!(width(br"\d{4}-\d{2,3}"), 13 + 4 + 3);
        assert_eq!(width(b"(a{100}){50,}"), (13 + 100) * 50);
        assert_eq!(width(br"\p{L}"), 5);
        assert_eq!(classes(br"[a-z]\w\.\pL"), 3);
    }
}
