//! JSON as rows have it: a type byte, then the value; documents hold offsets of what is in them.
//!
//! Functions read a document where it lies, [`Part`] by part. Only those that change a document
//! make a [`Tree`] of it, and write that back.

mod order;
mod stored;
mod text;
mod write;

use std::collections::BTreeMap;

pub use stored::{Container, Part, View};

use super::{Duration, Time};
use crate::error::Result;

/// Type bytes.
pub mod types {
    /// An object.
    pub const OBJECT: u8 = 0x01;
    /// An array.
    pub const ARRAY: u8 = 0x03;
    /// `null`, `true` or `false`.
    pub const LITERAL: u8 = 0x04;
    /// A signed integer.
    pub const INT: u8 = 0x09;
    /// An unsigned integer.
    pub const UNSIGNED: u8 = 0x0a;
    /// A double.
    pub const REAL: u8 = 0x0b;
    /// A string.
    pub const TEXT: u8 = 0x0c;
    /// Bytes of a type that JSON does not know.
    pub const OPAQUE: u8 = 0x0d;
    /// A DATE.
    pub const DATE: u8 = 0x0e;
    /// A DATETIME.
    pub const DATETIME: u8 = 0x0f;
    /// A TIMESTAMP.
    pub const TIMESTAMP: u8 = 0x10;
    /// A TIME.
    pub const DURATION: u8 = 0x11;
}

/// Levels of a document, and legs of a path. Trees are walked by recursion, possibly at the bottom
/// of a deep expression. TiDB accepts documents of 100 levels.
pub(crate) const DEPTH_MAX: usize = 256;

/// A document of one's own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Json(pub Vec<u8>);

/// A document in a column.
#[derive(Clone, Copy, Debug)]
pub struct JsonRef<'a>(&'a [u8]);

/// A document that can be changed.
#[derive(Clone, Debug, PartialEq)]
pub enum Tree {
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
    Text(String),
    /// An array.
    Array(Vec<Tree>),
    /// An object; names are in the order of their bytes.
    Object(BTreeMap<String, Tree>),
    /// Bytes of another type.
    Opaque {
        /// MySQL's number of the type.
        code: u8,
        /// The value.
        bytes: Vec<u8>,
    },
    /// A DATE, DATETIME or TIMESTAMP.
    Time(Time),
    /// A TIME, and how many decimals it has.
    Duration(Duration, u32),
}

impl Json {
    /// Parses a text. `None`: it is no JSON.
    pub fn parse(text: &[u8]) -> Option<Self> {
        Tree::parse(text).map(|tree| tree.to_json())
    }
}

impl Tree {
    /// The levels of arrays and objects; 0 for any other value.
    pub(crate) fn depth(&self) -> usize {
        match self {
            Self::Array(items) => 1 + items.iter().map(Self::depth).max().unwrap_or(0),
            Self::Object(members) => 1 + members.values().map(Self::depth).max().unwrap_or(0),
            _ => 0,
        }
    }
}

impl<'a> JsonRef<'a> {
    /// A document in a column.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// The complete encoded document.
    pub fn bytes(self) -> &'a [u8] {
        self.0
    }

    /// The outermost value.
    pub fn root(self) -> Result<Part<'a>> {
        Part::root(self.0)
    }

    /// The outermost level of the document.
    pub fn view(self) -> Result<View<'a>> {
        self.root()?.view()
    }

    /// A copy that can be changed.
    pub fn tree(self) -> Result<Tree> {
        self.root()?.tree()
    }

    /// The length of the document that some data begin with. `None`: they do not.
    pub fn length(data: &[u8]) -> Option<usize> {
        let (kind, value) = data.split_first()?;
        let length = stored::length(*kind, value)? + 1;
        (length <= data.len()).then_some(length)
    }
}

#[cfg(test)]
mod tests;
