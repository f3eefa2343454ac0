//! From keys and values of the store to columns.

mod cell;
mod datums;
mod index;
mod record;
mod table;

pub use cell::Cell;
pub use datums::take_datum;
pub use index::IndexRows;
pub use record::{Columns, Record};
pub use table::TableRows;

use crate::codec::read_comparable_int;
use crate::error::{Error, Result};
use crate::tipb;
use crate::types::{FieldType, Kind};

/// The first byte of every table key.
const TABLE: u8 = b't';

/// Bytes before the handle of a record, or before the id of an index: `t`, table id, `_r` or `_i`.
pub(crate) const PREFIX: usize = 11;

/// Refuses a handle, or another column that the store fills in, whose type is not an integer.
pub(crate) fn check_columns(columns: &[tipb::ColumnInfo]) -> Result<()> {
    use table::special::{COMMIT_TS, HANDLE, PHYSICAL_TABLE};
    for column in columns {
        let id = column.column_id;
        let is_special = matches!(id, HANDLE | PHYSICAL_TABLE | COMMIT_TS | index::PARTITION);
        if (column.pk_handle || is_special) && FieldType::from(column).kind() != Kind::Int {
            let text = format!("column {id} holds integers, but has type {}", column.tp);
            return Err(Error::plan(text));
        }
    }
    Ok(())
}

/// The table of a key, and what follows `t`, the id and `mark`.
pub(crate) fn split_key<'a>(key: &'a [u8], mark: &[u8; 2]) -> Option<(i64, &'a [u8])> {
    let (prefix, rest) = key.split_at_checked(PREFIX)?;
    let is_right = prefix[0] == TABLE && prefix.ends_with(mark);
    is_right.then(|| read_comparable_int(&prefix[1..]).map(|table| (table, rest)))?
}
