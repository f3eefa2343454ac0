//! Entries of indexes: where each column of a scan lies.
//!
//! A key has the columns of the index, and behind them the handle where many rows may share an
//! entry. Else the handle is in the value. A key has the collation's keys in the place of texts;
//! what they lost is in the value too, the *restored* data.

use super::record::{Found, Record};
use super::table::special;
use super::{Cell, split_key, take_datum};
use crate::codec::{datum, read_comparable_int};
use crate::collations::Collation;
use crate::columns::{Column, Text};
use crate::context::Context;
use crate::error::{Error, Result};
use crate::source::Pair;
use crate::tipb;
use crate::types::{FieldType, Kind};

/// The partition whose row an entry of a global index means.
pub(super) const PARTITION: i64 = -2;

/// Turns index entries into columns.
#[derive(Debug)]
pub struct IndexRows {
    /// Columns of the index, then those of a clustered key.
    columns: Vec<IndexColumn>,
    /// How many of them are the index's.
    indexed: usize,
    /// The next column is the integer handle.
    reads_handle: bool,
    /// The last column is the table.
    reads_table: bool,
}

#[derive(Debug)]
struct IndexColumn {
    id: i64,
    cell: Cell,
    /// A key has the text without the spaces at its end; restored data have their number.
    is_padded: bool,
}

/// The value of an entry.
#[derive(Clone, Copy, Debug, Default)]
struct Entry<'a> {
    handle: Option<i64>,
    clustered: &'a [u8],
    partition: Option<i64>,
    restored: Option<Record<'a>>,
    /// Restored data have only what the key lost.
    is_brief: bool,
}

impl IndexRows {
    /// For these columns: those of the index, then what is asked of the handle. `primary` are the
    /// columns of a clustered key.
    pub fn new(columns: &[tipb::ColumnInfo], primary: &[i64]) -> Self {
        let is_table = |id| matches!(id, PARTITION | special::PHYSICAL_TABLE);
        let reads_table = columns.last().is_some_and(|column| is_table(column.column_id));
        let columns = &columns[..columns.len() - usize::from(reads_table)];
        let is_handle = |c: &tipb::ColumnInfo| c.pk_handle || c.column_id == special::HANDLE;
        let reads_handle = columns.last().is_some_and(is_handle);
        let columns = &columns[..columns.len() - usize::from(reads_handle)];
        let clustered = if reads_handle { 0 } else { primary.len().min(columns.len()) };
        let column = |column: &tipb::ColumnInfo| {
            let field = FieldType::from(column);
            let is_padded = field.collate().is_ok_and(|own| own == Collation::Padded);
            let is_padded = is_padded && field.kind() == Kind::Text;
            IndexColumn { id: column.column_id, cell: Cell::new(&field), is_padded }
        };
        let indexed = columns.len() - clustered;
        Self { columns: columns.iter().map(column).collect(), indexed, reads_handle, reads_table }
    }

    /// Appends an entry to the columns.
    pub fn read(&self, pair: &Pair<'_>, context: &Context, to: &mut [Column]) -> Result<()> {
        let broken = || Error::corrupt("a key that is no index entry");
        let (table, rest) = split_key(pair.key, b"_i").ok_or_else(broken)?;
        let mut rest = rest.get(8..).ok_or_else(broken)?;
        let entry = Entry::read(pair.value).ok_or_else(|| Error::corrupt("an index value"))?;
        let (indexed, clustered) = self.columns.split_at(self.indexed);
        for (column, to) in indexed.iter().zip(&mut *to) {
            column.read(take_datum(&mut rest)?, &entry, context, to)?;
        }
        let mut partition = entry.partition;
        if rest.first() == Some(&datum::PARTITION) {
            partition = read_comparable_int(&rest[1..]);
            rest = rest.get(9..).ok_or_else(broken)?;
        }
        let mut to = to[self.indexed..].iter_mut();
        if self.reads_handle {
            // The last column of the index may be the handle itself, without a sign then.
            let in_key = || match rest {
                [datum::UNSIGNED, number @ ..] => {
                    number.first_chunk().map(|bytes| u64::from_be_bytes(*bytes) as i64)
                }
                _ => rest.get(1..).and_then(read_comparable_int),
            };
            let handle = if rest.is_empty() { entry.handle } else { in_key() };
            let to = to.next().expect("the schema has a column for the handle");
            to.push_int(handle.ok_or_else(|| Error::corrupt("an index entry without a handle"))?);
        }
        let mut handle = if rest.is_empty() { entry.clustered } else { rest };
        for column in clustered {
            let to = to.next().expect("the schema has a column for each part of the key");
            column.read(take_datum(&mut handle)?, &entry, context, to)?;
        }
        if self.reads_table {
            let to = to.next().expect("the schema has a column for the table");
            to.push_int(partition.unwrap_or(table));
        }
        Ok(())
    }
}

impl IndexColumn {
    fn read(
        &self,
        in_key: &[u8],
        entry: &Entry<'_>,
        context: &Context,
        to: &mut Column,
    ) -> Result<()> {
        if in_key == [datum::NULL] {
            to.push_null();
            return Ok(());
        }
        let restored = match &entry.restored {
            Some(record) => record.find(self.id)?,
            None => Found::Nothing,
        };
        let Found::Value(value) = restored else {
            return self.cell.read_datum(in_key, context, to);
        };
        if !entry.is_brief || !self.is_padded {
            return self.cell.read_value(value, context, to);
        }
        let mut cut = Column::new(Kind::Text, 1);
        self.cell.read_datum(in_key, context, &mut cut)?;
        let mut text = cut.get::<Text>(0).unwrap_or_default().to_vec();
        let spaces = value.iter().rev().fold(0usize, |sum, byte| sum << 8 | usize::from(*byte));
        /// More than TiDB's largest `max-index-length`, 12,288.
        const SPACES_MAX: usize = 16 << 10;
        if spaces > SPACES_MAX {
            return Err(Error::corrupt(format!("an index value with {spaces} trailing spaces")));
        }
        text.resize(text.len() + spaces, b' ');
        to.push_bytes(&text);
        Ok(())
    }
}

impl<'a> Entry<'a> {
    /// Parts of the newer layout, in their order.
    const VERSION: u8 = 125;
    const CLUSTERED: u8 = 127;
    const RESTORED: u8 = 128;

    fn read(value: &'a [u8]) -> Option<Self> {
        /// Longer values have the newer layout, and so do two short ones with a version.
        const OLD_MAX: usize = 9;
        let is_short = matches!(value, [_, Self::VERSION, _] | [_, Self::VERSION, _, _]);
        if value.len() <= OLD_MAX && !is_short {
            let handle = value.first_chunk().map(|bytes| i64::from_be_bytes(*bytes));
            return Some(Self { handle, ..Self::default() });
        }
        let (tail, rest) = value.split_first()?;
        let (mut parts, tail) = rest.split_at_checked(rest.len().checked_sub((*tail).into())?)?;
        let handle = tail.first_chunk().map(|bytes| i64::from_be_bytes(*bytes));
        let mut entry = Self { handle, ..Self::default() };
        if let [Self::VERSION, version, rest @ ..] = parts {
            (entry.is_brief, parts) = (*version > 0, rest);
        }
        if let [Self::CLUSTERED, high, low, rest @ ..] = parts {
            let length = usize::from(u16::from_be_bytes([*high, *low]));
            (entry.clustered, parts) = rest.split_at_checked(length)?;
        }
        if let [datum::PARTITION, rest @ ..] = parts {
            entry.partition = Some(read_comparable_int(rest)?);
            parts = &rest[8..];
        }
        if parts.first() == Some(&Self::RESTORED) {
            entry.restored = Some(Record::read(parts).ok()?);
        }
        Some(entry)
    }
}
