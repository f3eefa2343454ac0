//! LIKE: `_` matches a single character, `%` any number of characters.
//!
//! A pattern is cut at its `%` into pieces of a fixed length. The first piece must stand at the
//! text's start and the last one at its end. Each piece between them takes its first place: a later
//! place would only leave less to the others.

use memchr::memmem::Finder;

use super::memo::Memo;
use super::shape::{Call, Function, Takes, each_row};
use crate::allowance::Allowance;
use crate::collations::Collation;
use crate::columns::Text;
use crate::error::Result;
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::Kind;
use crate::values::characters;

/// The functions of this family. The escape character is passed as an integer.
pub(super) fn find(sig: Sig) -> Option<Function> {
    (sig == Sig::LikeSig).then(|| {
        let memo = Memo::default();
        each_row(Takes::these([Kind::Text, Kind::Text, Kind::Int]), move |call, row| {
            let arguments = (row.get::<Text>(0), row.get::<Text>(1), row.get::<i64>(2));
            let (Some(text), Some(pattern), Some(escape)) = arguments else { return Ok(None) };
            let pattern = memo.of(row, &[1, 2], || Pattern::new(call, pattern, escape))?;
            pattern.matches(text, &call.context.allowance).map(Some)
        })
    })
}

/// A character that a text must have; `None` for any.
type Wanted = Option<char>;

struct Pattern {
    collation: Collation,
    /// Before the first `%`.
    first: Vec<Wanted>,
    between: Vec<Piece>,
    /// Behind the last `%`, if there is a `%`.
    last: Option<Vec<Wanted>>,
}

/// The characters between two `%`.
enum Piece {
    /// Only the same bytes match.
    Bytes(Box<Finder<'static>>),
    Characters(Vec<Wanted>),
}

impl Pattern {
    fn new(call: &Call<'_>, mut pattern: &[u8], escape: i64) -> Result<Self> {
        let collation = call.collation()?;
        let pieces = memchr::memchr_iter(b'%', pattern).count() * size_of::<Finder<'_>>();
        call.context.allowance.need(2 * size_of::<Wanted>() * pattern.len() + pieces)?;
        let escape = u32::try_from(escape).ok().and_then(char::from_u32);
        let mut done = Vec::new();
        let mut piece = Vec::new();
        while let Some(c) = take_character(collation, &mut pattern) {
            match c {
                // An escape at the end stands for itself.
                _ if Some(c) == escape => {
                    piece.push(take_character(collation, &mut pattern).or(Some(c)));
                }
                '%' => done.push(std::mem::take(&mut piece)),
                '_' => piece.push(None),
                _ => piece.push(Some(c)),
            }
        }
        let mut done = done.into_iter();
        let Some(first) = done.next() else {
            return Ok(Self { collation, first: piece, between: Vec::new(), last: None });
        };
        let between = done.filter(|piece| !piece.is_empty());
        let between = between.map(|piece| Piece::new(collation, piece)).collect();
        Ok(Self { collation, first, between, last: Some(piece) })
    }

    fn matches(&self, text: &[u8], allowance: &Allowance<'_>) -> Result<bool> {
        let Ok(rest) = self.strip(&self.first, text) else { return Ok(false) };
        let Some(last) = &self.last else { return Ok(rest.is_empty()) };
        let end = match self.collation {
            Collation::Binary => rest.len().checked_sub(last.len()),
            _ => characters::place_of_last(rest, last.len()),
        };
        let end = end.filter(|end| self.strip(last, &rest[*end..]).is_ok_and(<[u8]>::is_empty));
        let Some(mut rest) = end.map(|end| &rest[..end]) else { return Ok(false) };
        for piece in &self.between {
            let Some(behind) = self.behind(piece, rest, allowance)? else { return Ok(false) };
            rest = behind;
        }
        Ok(true)
    }

    /// The text behind the characters that it begins with. An error says how many it has of them.
    fn strip<'a>(&self, wanted: &[Wanted], mut text: &'a [u8]) -> Result<&'a [u8], usize> {
        for (count, wanted) in wanted.iter().enumerate() {
            let c = take_character(self.collation, &mut text).ok_or(count)?;
            if wanted.is_some_and(|wanted| !self.collation.same_character(wanted, c)) {
                return Err(count);
            }
        }
        Ok(text)
    }

    /// The text behind the first place of a piece.
    fn behind<'a>(
        &self,
        piece: &Piece,
        mut text: &'a [u8],
        allowance: &Allowance<'_>,
    ) -> Result<Option<&'a [u8]>> {
        let wanted = match piece {
            Piece::Bytes(bytes) => {
                return Ok(bytes.find(text).map(|at| &text[at + bytes.needle().len()..]));
            }
            Piece::Characters(wanted) => wanted,
        };
        while text.len() >= wanted.len() {
            match self.strip(wanted, text) {
                Ok(rest) => return Ok(Some(rest)),
                Err(0) => {}
                Err(count) => allowance.spend(count)?,
            }
            take_character(self.collation, &mut text);
        }
        Ok(None)
    }
}

impl Piece {
    fn new(collation: Collation, wanted: Vec<Wanted>) -> Self {
        // In `general_ci` no other character has the weight of a digit.
        let is_itself = |c: char| {
            collation.keeps_bytes() || collation == Collation::General && c.is_ascii_digit()
        };
        let exact: Option<String> = wanted.iter().map(|c| c.filter(|c| is_itself(*c))).collect();
        let bytes = match exact {
            Some(text) if collation == Collation::Binary => text.chars().map(|c| c as u8).collect(),
            Some(text) => text.into_bytes(),
            None => return Self::Characters(wanted),
        };
        Self::Bytes(Box::new(Finder::new(&bytes).into_owned()))
    }
}

/// Cuts the first character off. A byte that begins none is U+FFFD.
#[inline]
fn take_character(collation: Collation, text: &mut &[u8]) -> Option<char> {
    let first = *text.first()?;
    let (c, length) = match collation {
        Collation::Binary => (char::from(first), 1),
        _ => characters::first_character(text)
            .map_or((char::REPLACEMENT_CHARACTER, 1), |c| (c, c.len_utf8())),
    };
    *text = &text[length..];
    Some(c)
}
