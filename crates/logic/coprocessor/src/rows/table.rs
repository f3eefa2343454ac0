//! Records of tables: where each column of a scan lies.

use std::collections::BTreeSet;

use base::codec::same_bytes;

use super::record::{Found, Record, Spot, Values};
use super::{Cell, split_key, take_datum};
use crate::codec::read_comparable_int;
use crate::columns::Column;
use crate::context::Context;
use crate::error::{Error, Result};
use crate::source::Pair;
use crate::tipb;
use crate::types::{FieldType, flag};

/// Ids of columns that no table has.
pub(super) mod special {
    /// The integer handle.
    pub const HANDLE: i64 = -1;
    /// The table whose keys these are: a partition has its own.
    pub const PHYSICAL_TABLE: i64 = -3;
    /// When the version was committed.
    pub const COMMIT_TS: i64 = -5;
}

/// Turns records into columns.
#[derive(Debug)]
pub struct TableRows {
    columns: Vec<TableColumn>,
    /// Whether a column may lie in a clustered key.
    reads_key: bool,
    /// Whether a column may lie in the value.
    reads_value: bool,
    known: Known,
}

/// The last record of format 2: most records of a table begin with the same bytes, and then have
/// their columns in the same places.
#[derive(Debug, Default)]
struct Known {
    head: Vec<u8>,
    /// See [`Values::form`].
    form: (usize, bool),
    /// Where each column lies.
    spots: Vec<Spot>,
}

#[derive(Debug)]
struct TableColumn {
    id: i64,
    place: Place,
    cell: Cell,
    /// Which datum of a clustered key it is.
    key_part: Option<usize>,
    /// The datum of rows older than the column.
    default: Option<bytes::Bytes>,
    not_null: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Handle,
    PhysicalTable,
    CommitTs,
    Value,
}

impl TableRows {
    /// Creates a reader for `columns`. `primary` lists the columns of a clustered key, and
    /// `changed` lists the columns whose original value the key does not preserve.
    pub fn new(columns: &[tipb::ColumnInfo], primary: &[i64], changed: &[i64]) -> Self {
        let changed: BTreeSet<i64> = changed.iter().copied().collect();
        let column = |column: &tipb::ColumnInfo| {
            let field = FieldType::from(column);
            let id = column.column_id;
            let place = match id {
                _ if column.pk_handle => Place::Handle,
                special::HANDLE => Place::Handle,
                special::PHYSICAL_TABLE => Place::PhysicalTable,
                special::COMMIT_TS => Place::CommitTs,
                _ => Place::Value,
            };
            let key_part = primary.iter().position(|part| *part == id);
            TableColumn {
                id,
                place,
                cell: Cell::new(&field),
                key_part: key_part.filter(|_| !changed.contains(&id)),
                default: column.default_val.clone().filter(|datum| !datum.is_empty()),
                not_null: field.has(flag::NOT_NULL),
            }
        };
        let columns: Vec<_> = columns.iter().map(column).collect();
        let reads_key = columns.iter().any(|column| column.key_part.is_some());
        let reads_value = columns.iter().any(|column| column.place == Place::Value);
        Self { columns, reads_key, reads_value, known: Known::default() }
    }

    /// Returns the values of a record of format 2 and caches the positions of the columns. `None`
    /// for a record of the older format.
    #[inline]
    fn look_at<'a>(&mut self, record: &'a [u8]) -> Result<Option<Values<'a>>> {
        let Known { head, form, spots } = &self.known;
        if !spots.is_empty()
            && let Some((own, rest)) = record.split_at_checked(head.len())
            && same_bytes(own, head)
        {
            return Values::read(rest, form.0, form.1).map(Some).ok_or_else(cut);
        }
        self.look_at_other(record)
    }

    /// The same for a record that does not begin as the last one did.
    #[inline(never)]
    fn look_at_other<'a>(&mut self, record: &'a [u8]) -> Result<Option<Values<'a>>> {
        let Known { head, form, spots } = &mut self.known;
        let Record::New(columns) = Record::read(record)? else { return Ok(None) };
        columns.head().clone_into(head);
        *form = columns.values().form();
        spots.clear();
        spots.extend(self.columns.iter().map(|column| columns.place_of(column.id)));
        Ok(Some(columns.values()))
    }

    /// Appends a record to the columns.
    pub fn read(&mut self, pair: &Pair<'_>, context: &Context, to: &mut [Column]) -> Result<()> {
        let (table, handle) = split_key(pair.key, b"_r")
            .ok_or_else(|| Error::corrupt("a key that is not a record"))?;
        let record = if self.reads_value { pair.value } else { &[] };
        let values = self.look_at(record)?;
        let key_parts = if self.reads_key { datums(handle)? } else { Vec::new() };
        for (i, (column, to)) in self.columns.iter().zip(to).enumerate() {
            let found = match column.place {
                Place::Value => match (&values, self.known.spots.get(i)) {
                    (Some(values), Some(Spot::Value(place))) => {
                        let value = values.get(*place).ok_or_else(cut)?;
                        column.cell.read_value(value, context, to)?;
                        continue;
                    }
                    (Some(_), Some(Spot::Null)) => Found::Null,
                    (Some(_), _) => Found::Nothing,
                    (None, _) => Record::read(record)?.find(column.id)?,
                },
                Place::Handle => {
                    let handle = read_comparable_int(handle);
                    to.push_int(handle.ok_or_else(|| Error::corrupt("an integer handle"))?);
                    continue;
                }
                Place::PhysicalTable => {
                    to.push_int(table);
                    continue;
                }
                Place::CommitTs => {
                    to.push_int(pair.commit_ts as i64);
                    continue;
                }
            };
            column.read(found, &key_parts, context, to)?;
        }
        Ok(())
    }
}

impl TableColumn {
    fn read(
        &self,
        found: Found<'_>,
        key_parts: &[&[u8]],
        context: &Context,
        to: &mut Column,
    ) -> Result<()> {
        match found {
            Found::Value(value) => return self.cell.read_value(value, context, to),
            Found::Datum(datum) => return self.cell.read_datum(datum, context, to),
            Found::Null => {
                to.push_null();
                return Ok(());
            }
            Found::Nothing => {}
        }
        let in_key = self.key_part.and_then(|part| key_parts.get(part)).copied();
        if let Some(datum) = in_key.or(self.default.as_deref()) {
            return self.cell.read_datum(datum, context, to);
        }
        if self.not_null {
            let text = format!("missing data for NOT NULL column (column id {})", self.id);
            return Err(Error::corrupt(text));
        }
        to.push_null();
        Ok(())
    }
}

#[cold]
fn cut() -> Error {
    Error::corrupt("a row whose offsets are wrong")
}

/// The datums of a key.
pub(super) fn datums(mut key: &[u8]) -> Result<Vec<&[u8]>> {
    let mut datums = Vec::new();
    while !key.is_empty() {
        datums.push(take_datum(&mut key)?);
    }
    Ok(datums)
}
