//! Reads a document where it lies. Offsets count from the start of a value, after its type byte.
//!
//! Damage is found where it is looked at. A part lies behind the entries of its container, and the
//! parts of a walk lie one behind the other: so no walk visits more than the document's bytes.

use std::cmp::Ordering;

use super::{DEPTH_MAX, Json, Tree, types};
use crate::codec;
use crate::error::{Error, Result};
use crate::values::{Duration, Time, TimeKind};

/// Bytes of count and size, with which arrays and objects begin.
const HEAD: usize = 8;

/// Bytes of a place in a document: a type byte, and an offset or a literal.
const ENTRY: usize = 5;

/// Bytes of a name's place.
const NAME: usize = 6;

/// A value of a document, or the whole of it.
#[derive(Clone, Copy, Debug)]
pub struct Part<'a> {
    kind: u8,
    /// Exactly the bytes of the value.
    data: &'a [u8],
    /// The containers around the value.
    depth: usize,
}

/// The outermost level of a [`Part`].
#[derive(Clone, Copy, Debug)]
pub enum View<'a> {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A signed integer.
    Int(i64),
    /// An unsigned integer.
    Unsigned(u64),
    /// A double.
    Real(f64),
    /// A string.
    Text(&'a [u8]),
    /// An array.
    Array(Container<'a>),
    /// An object; names are in the order of their bytes.
    Object(Container<'a>),
    /// Bytes of another type, and MySQL's number of that type.
    Opaque(u8, &'a [u8]),
    /// A DATE, DATETIME or TIMESTAMP.
    Time(Time),
    /// A TIME, and how many decimals it has.
    Duration(Duration, u32),
}

/// The items of an array, or the members of an object.
#[derive(Clone, Copy, Debug)]
pub struct Container<'a> {
    data: &'a [u8],
    count: usize,
    /// Where the entries of the values begin.
    entries: usize,
    /// The depth of the values.
    depth: usize,
}

#[cold]
fn damaged() -> Error {
    Error::corrupt(format!("a JSON document that is damaged or has over {DEPTH_MAX} levels"))
}

fn number(data: &[u8], at: usize) -> Option<usize> {
    let bytes = data.get(at..)?.first_chunk()?;
    usize::try_from(u32::from_le_bytes(*bytes)).ok()
}

/// The length of a value.
pub(super) fn length(kind: u8, data: &[u8]) -> Option<usize> {
    let text = |data: &[u8]| {
        let (length, head) = codec::read_uvarint(data)?;
        head.checked_add(usize::try_from(length).ok()?)
    };
    match kind {
        types::OBJECT | types::ARRAY => number(data, 4),
        types::LITERAL => Some(1),
        types::INT | types::UNSIGNED | types::REAL => Some(8),
        types::TEXT => text(data),
        types::OPAQUE => text(data.get(1..)?)?.checked_add(1),
        types::DATE | types::DATETIME | types::TIMESTAMP => Some(8),
        types::DURATION => Some(12),
        _ => None,
    }
}

impl<'a> Part<'a> {
    /// The document that `bytes` begin with.
    pub(super) fn root(bytes: &'a [u8]) -> Result<Self> {
        bytes.split_first().and_then(|(kind, data)| Self::new(*kind, data, 0)).ok_or_else(damaged)
    }

    fn new(kind: u8, data: &'a [u8], depth: usize) -> Option<Self> {
        Some(Self { kind, data: data.get(..length(kind, data)?)?, depth })
    }

    /// The bytes that the value takes.
    pub fn size(self) -> usize {
        self.data.len()
    }

    /// A number that no other value of the document has.
    pub fn address(self) -> usize {
        self.data.as_ptr().addr()
    }

    /// The value as a document.
    pub fn to_json(self) -> Json {
        Json([&[self.kind][..], self.data].concat())
    }

    /// Appends the value, and returns its type byte.
    pub(super) fn write(&self, out: &mut Vec<u8>) -> u8 {
        out.extend_from_slice(self.data);
        self.kind
    }

    /// The value's type, and its content as far as that takes no walk.
    pub fn view(self) -> Result<View<'a>> {
        self.try_view().ok_or_else(damaged)
    }

    fn try_view(self) -> Option<View<'a>> {
        let data = self.data;
        let eight = || data.first_chunk().map(|bytes| u64::from_le_bytes(*bytes));
        let text = |data: &'a [u8]| codec::read_uvarint(data).map(|(_, head)| &data[head..]);
        let time = |kind| eight().map(|bits| View::Time(Time::from_bits(bits).with(kind, 6)));
        match self.kind {
            types::OBJECT => self.container(NAME).map(View::Object),
            types::ARRAY => self.container(0).map(View::Array),
            types::LITERAL => {
                [View::Null, View::Bool(true), View::Bool(false)].get(usize::from(data[0])).copied()
            }
            types::INT => eight().map(|bits| View::Int(bits as i64)),
            types::UNSIGNED => eight().map(View::Unsigned),
            types::REAL => eight().map(|bits| View::Real(f64::from_bits(bits))),
            types::TEXT => text(data).map(View::Text),
            types::OPAQUE => text(&data[1..]).map(|bytes| View::Opaque(data[0], bytes)),
            types::DATE => time(TimeKind::Date),
            types::DATETIME => time(TimeKind::DateTime),
            types::TIMESTAMP => time(TimeKind::Timestamp),
            types::DURATION => {
                Some(View::Duration(Duration(eight()? as i64), number(data, 8)? as u32))
            }
            _ => None,
        }
    }

    fn container(self, name_bytes: usize) -> Option<Container<'a>> {
        let count = number(self.data, 0)?;
        let entries = count.checked_mul(name_bytes)?.checked_add(HEAD)?;
        let end = count.checked_mul(ENTRY)?.checked_add(entries)?;
        let is_whole = end <= self.data.len() && self.depth < DEPTH_MAX;
        is_whole.then_some(Container { data: self.data, count, entries, depth: self.depth + 1 })
    }

    /// A copy that can be changed.
    pub fn tree(self) -> Result<Tree> {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        Ok(match self.view()? {
            View::Null => Tree::Null,
            View::Bool(value) => Tree::Bool(value),
            View::Int(number) => Tree::Int(number),
            View::Unsigned(number) => Tree::Unsigned(number),
            View::Real(number) => Tree::Real(number),
            View::Text(bytes) => Tree::Text(text(bytes)),
            View::Array(items) => {
                Tree::Array(items.values().map(|item| item?.tree()).collect::<Result<_>>()?)
            }
            View::Object(members) => {
                let mut trees = std::collections::BTreeMap::new();
                for member in members.members() {
                    let (name, value) = member?;
                    trees.insert(text(name), value.tree()?);
                }
                Tree::Object(trees)
            }
            View::Opaque(code, bytes) => Tree::Opaque { code, bytes: bytes.to_vec() },
            View::Time(time) => Tree::Time(time),
            View::Duration(time, decimals) => Tree::Duration(time, decimals),
        })
    }
}

impl<'a> Container<'a> {
    /// How many items or members there are.
    pub fn count(self) -> usize {
        self.count
    }

    /// The value with this index, which is below the count.
    pub fn value(self, index: usize) -> Result<Part<'a>> {
        self.value_from(index, &mut self.content()).ok_or_else(damaged)
    }

    /// The values with these indexes, as far as there are any.
    pub fn values_in(self, start: usize, end: usize) -> impl Iterator<Item = Result<Part<'a>>> {
        let mut from = self.content();
        let value = move |index| self.value_from(index, &mut from).ok_or_else(damaged);
        (start..end.min(self.count)).map(value)
    }

    /// The values from the first to the last.
    pub fn values(self) -> impl Iterator<Item = Result<Part<'a>>> {
        self.values_in(0, self.count)
    }

    /// The names and values of an object.
    pub fn members(self) -> impl Iterator<Item = Result<(&'a [u8], Part<'a>)>> {
        let mut from = self.content();
        self.values().enumerate().map(move |(index, value)| {
            Ok((self.name_from(index, &mut from).ok_or_else(damaged)?, value?))
        })
    }

    /// The member of an object that has this name, by binary search.
    pub fn member(self, name: &[u8]) -> Result<Option<Part<'a>>> {
        let (mut low, mut high) = (0, self.count);
        while low < high {
            let middle = low.midpoint(high);
            match self.name_from(middle, &mut self.content()).ok_or_else(damaged)?.cmp(name) {
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
                Ordering::Equal => return self.value(middle).map(Some),
            }
        }
        Ok(None)
    }

    /// Where names and values begin.
    fn content(self) -> usize {
        self.entries + self.count * ENTRY
    }

    /// A value that lies at or behind `from`, which is moved to the value's end.
    fn value_from(self, index: usize, from: &mut usize) -> Option<Part<'a>> {
        let at = self.entries + index * ENTRY;
        let kind = *self.data.get(at)?;
        if kind == types::LITERAL {
            return Part::new(kind, &self.data[at + 1..], self.depth);
        }
        let start = number(self.data, at + 1).filter(|start| *start >= *from)?;
        let part = Part::new(kind, self.data.get(start..)?, self.depth)?;
        *from = start + part.size();
        Some(part)
    }

    /// The same for a name.
    fn name_from(self, index: usize, from: &mut usize) -> Option<&'a [u8]> {
        let at = HEAD + index * NAME;
        let start = number(self.data, at).filter(|start| *start >= *from)?;
        let length = u16::from_le_bytes(*self.data.get(at + 4..)?.first_chunk()?);
        *from = start + usize::from(length);
        self.data.get(start..*from)
    }
}
