//! An index look-up: from the entries of an index to their rows.
//!
//! The source reads the rows that lie on this store. All other entries go back to the client, which
//! asks the stores of their rows; so do entries whose row is missing, which the client reports.

use bytes::Bytes;

use super::scan::BATCH_BYTES_MAX;
use super::{Executor, Run};
use crate::answers::write_datum;
use crate::codec::{comparable_int, datum};
use crate::columns::{Batch, Column, Text};
use crate::context::Context;
use crate::error::{Error, Result};
use crate::rows::{TableRows, check_columns};
use crate::source::Pair;
use crate::tipb;
use crate::types::{FieldType, Kind};

/// Reads the rows of the handles that an index gives.
pub struct LookUp {
    index: Box<dyn Executor>,
    /// The columns of the index that make the handle.
    handle: Vec<usize>,
    is_clustered: bool,
    /// The client wants the order of the index, which rows and entries in two lists do not have.
    keeps_order: bool,
    table_id: i64,
    rows: TableRows,
    schema: Vec<FieldType>,
    /// Entries that a full batch of rows has left over.
    entries: Batch,
}

impl LookUp {
    /// Over the entries of `index`, which name rows of the table of `scan`.
    pub fn new(
        index: Box<dyn Executor>,
        plan: &tipb::IndexLookUp,
        scan: &tipb::TableScan,
    ) -> Result<Self> {
        check_columns(&scan.columns)?;
        let handle: Vec<usize> =
            plan.index_handle_offsets.iter().map(|offset| *offset as usize).collect();
        let kinds: Option<Vec<Kind>> =
            handle.iter().map(|offset| index.schema().get(*offset).map(FieldType::kind)).collect();
        let is_clustered = !scan.primary_column_ids.is_empty();
        if !kinds.is_some_and(|kinds| is_clustered || kinds == [Kind::Int]) {
            return Err(Error::plan(format!("columns {handle:?} of an index make no handle")));
        }
        let changed = &scan.primary_prefix_column_ids;
        Ok(Self {
            index,
            handle,
            is_clustered,
            keeps_order: plan.keep_order,
            table_id: scan.table_id,
            rows: TableRows::new(&scan.columns, &scan.primary_column_ids, changed),
            schema: scan.columns.iter().map(FieldType::from).collect(),
            entries: Batch::default(),
        })
    }

    /// The key of an entry's record.
    fn key(&self, entries: &Batch, row: usize, context: &Context) -> Result<Bytes> {
        let mut key = [&b"t"[..], &comparable_int(self.table_id), b"_r"].concat();
        for offset in &self.handle {
            let (column, field) = (&entries.columns[*offset], &self.index.schema()[*offset]);
            if !self.is_clustered {
                key.extend(column.get::<i64>(row).into_iter().flat_map(comparable_int));
            } else if field.kind() == Kind::Text {
                let text = column.get::<Text>(row).unwrap_or_default();
                key.push(datum::KEY_BYTES);
                base::codec::encode_bytes_to(&field.collate()?.key(text), &mut key);
            } else {
                write_datum(column, field, row, context, &mut key);
            }
        }
        Ok(key.into())
    }
}

impl Executor for LookUp {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn is_done(&self) -> bool {
        self.entries.rows == 0 && self.index.is_done()
    }

    fn next(&mut self, run: &mut Run<'_>) -> Result<Option<Batch>> {
        let entries = match std::mem::take(&mut self.entries) {
            rest if rest.rows > 0 => rest,
            _ => match self.index.next(run)? {
                Some(entries) if entries.rows > 0 => entries,
                other => return Ok(other),
            },
        };
        if self.keeps_order {
            run.left_to_client.push(entries);
            return Ok(Some(Batch::default()));
        }
        let context = run.context;
        let keys = (0..entries.rows).map(|row| self.key(&entries, row, context));
        let keys = keys.collect::<Result<Vec<_>>>()?;
        let columns = self.schema.iter().map(|field| Column::new(field.kind(), 0)).collect();
        let mut found = Batch { columns, rows: 0 };
        let mut left = Vec::new();
        run.scanner.source().look_up(&keys, &mut |pair: Option<Pair<'_>>| {
            let Some(pair) = pair else {
                left.push((found.rows + left.len()) as u32);
                return Ok(false);
            };
            let read = self.rows.read(&pair, context, &mut found.columns);
            read.map_err(|error| error.at_key(pair.key))?;
            found.rows += 1;
            Ok(found.memory() >= BATCH_BYTES_MAX)
        })?;
        let rest: Vec<u32> = ((found.rows + left.len()) as u32..entries.rows as u32).collect();
        self.entries = entries.pick(&rest);
        run.left_to_client.push(entries.pick(&left));
        context.allowance.begin_batch(entries.memory() + found.memory())?;
        Ok(Some(found))
    }
}
