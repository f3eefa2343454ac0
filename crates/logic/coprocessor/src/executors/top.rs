//! ORDER BY … LIMIT: the first rows of an order.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use super::{Executor, HELD_BYTES_MAX, Run, too_much_held};
use crate::columns::{Batch, Column};
use crate::context::Context;
use crate::error::Result;
use crate::expressions::Expression;
use crate::types::FieldType;

/// A sort key of the rows.
pub struct OrderBy {
    /// The value.
    pub expression: Expression,
    /// From the largest.
    pub descending: bool,
}

/// Appends the key of a row: rows are in the order of their keys.
pub(super) fn write_key(items: &[(Column, &OrderBy)], row: usize, out: &mut Vec<u8>) -> Result<()> {
    for (column, item) in items {
        let start = out.len();
        column.write_key(&item.expression.field, row, out)?;
        if item.descending {
            out[start..].iter_mut().for_each(|byte| *byte = !*byte);
        }
    }
    Ok(())
}

/// Whether it is known without their keys that `row` does not come before `other`.
fn is_behind(items: &[(Column, &OrderBy)], row: usize, other: usize) -> bool {
    for (column, item) in items {
        match column.order(&item.expression.field, row, other) {
            Some(Ordering::Equal) => {}
            Some(order) => return order.is_gt() != item.descending,
            None => return false,
        }
    }
    true
}

/// The values that rows of a batch are sorted by.
pub(super) fn evaluate<'a>(
    items: &'a [OrderBy],
    context: &Context,
    batch: &Batch,
) -> Result<Vec<(Column, &'a OrderBy)>> {
    let column = |item: &'a OrderBy| Ok((item.expression.column_of(context, batch)?, item));
    items.iter().map(column).collect()
}

/// The first rows of an order, or of each partition. Rows of a partition are neighbours. There may
/// be more of them: clients sort and cut again.
pub struct Top {
    child: Box<dyn Executor>,
    partition_by: Vec<OrderBy>,
    order_by: Vec<OrderBy>,
    limit: usize,
    /// Of the partition at hand.
    partition: Vec<u8>,
    kept: Kept,
    is_whole: bool,
    is_done: bool,
}

impl Top {
    /// The first `limit` rows of `child`.
    pub fn new(
        child: Box<dyn Executor>,
        partition_by: Vec<OrderBy>,
        order_by: Vec<OrderBy>,
        limit: u64,
    ) -> Self {
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let partition = Vec::new();
        let kept = Kept::default();
        let is_done = limit == 0;
        Self { child, partition_by, order_by, limit, partition, kept, is_whole: false, is_done }
    }

    /// Fails rather than giving rows out early.
    #[must_use]
    pub fn whole(self, is_whole: bool) -> Self {
        Self { is_whole, ..self }
    }

    /// A page that is smaller than what would be kept gets rows as they are: the client sorts
    /// again.
    fn passes_through(&self, run: &Run<'_>) -> bool {
        let kept =
            if self.partition_by.is_empty() { self.limit } else { self.limit.saturating_mul(2) };
        run.page > 0 && kept > run.page
    }

    /// Takes a batch; returns the rows of partitions that are complete.
    fn take(&mut self, context: &Context, batch: &Batch) -> Result<Option<Batch>> {
        let partitions = evaluate(&self.partition_by, context, batch)?;
        let items = evaluate(&self.order_by, context, batch)?;
        let mut key = Vec::new();
        let mut complete = None;
        // The best row that was refused. Most rows lie behind it, and need no key.
        let mut refused = None;
        for row in 0..batch.rows {
            if !partitions.is_empty() {
                key.clear();
                write_key(&partitions, row, &mut key)?;
                if key != self.partition {
                    self.partition.clone_from(&key);
                    append(&mut complete, self.kept.take());
                    refused = None;
                }
            }
            if refused.is_some_and(|refused| is_behind(&items, row, refused)) {
                continue;
            }
            key.clear();
            write_key(&items, row, &mut key)?;
            if !self.kept.offer(&key, batch, row, self.limit) {
                refused = Some(row);
            }
            context.allowance.need(self.kept.key_bytes + key.len())?;
        }
        Ok(complete)
    }
}

fn append(to: &mut Option<Batch>, more: Batch) {
    match to {
        _ if more.rows == 0 => {}
        None => *to = Some(more),
        Some(to) => (0..more.rows).for_each(|row| to.push_from(&more, row)),
    }
}

impl Executor for Top {
    fn schema(&self) -> &[FieldType] {
        self.child.schema()
    }

    fn is_done(&self) -> bool {
        self.is_done
    }

    fn next(&mut self, run: &mut Run<'_>) -> Result<Option<Batch>> {
        if self.is_done {
            return Ok(None);
        }
        if self.passes_through(run) {
            return self.child.next(run);
        }
        while let Some(batch) = self.child.next(run)? {
            let mut complete = None;
            if batch.rows > 0 {
                complete = self.take(run.context, &batch)?;
            }
            // A page may end here, and rows that are held back would be lost with it.
            let is_page_of_partitions = run.page > 0 && !self.partition_by.is_empty();
            let is_full = self.kept.is_full();
            if is_full && self.is_whole {
                return Err(too_much_held("the rows of an order"));
            }
            if is_page_of_partitions || is_full || run.scanner.is_exhausted() {
                append(&mut complete, self.kept.take());
            }
            if complete.is_some() || run.scanner.is_exhausted() {
                return Ok(Some(complete.unwrap_or_default()));
            }
        }
        self.is_done = true;
        Ok(Some(self.kept.take()))
    }
}

/// The best rows so far.
#[derive(Default)]
struct Kept {
    /// The worst one first: key, when it came, its place in `rows`.
    heap: BinaryHeap<(Vec<u8>, usize, usize)>,
    /// Rows that were kept once; now and then the others are dropped.
    rows: Batch,
    offered: usize,
    /// Bytes of the keys in `heap`.
    key_bytes: usize,
}

impl Kept {
    /// Returns whether the row is kept.
    fn offer(&mut self, key: &[u8], batch: &Batch, row: usize, limit: usize) -> bool {
        self.offered += 1;
        if self.heap.len() == limit {
            let is_worse = self.heap.peek().is_none_or(|(worst, ..)| worst.as_slice() <= key);
            if is_worse {
                return false;
            }
            self.key_bytes -= self.heap.pop().map_or(0, |(worst, ..)| worst.len());
        }
        self.key_bytes += key.len();
        self.heap.push((key.to_vec(), self.offered, self.rows.rows));
        self.rows.push_from(batch, row);
        /// Rows that may lie idle, beside as many as are kept.
        const IDLE: usize = 1024;
        if self.rows.rows > 2 * self.heap.len() + IDLE {
            self.drop_idle_rows();
        }
        true
    }

    fn drop_idle_rows(&mut self) {
        let mut entries = std::mem::take(&mut self.heap).into_vec();
        let places: Vec<u32> = entries.iter().map(|(.., place)| *place as u32).collect();
        self.rows = self.rows.pick(&places);
        entries.iter_mut().enumerate().for_each(|(i, entry)| entry.2 = i);
        self.heap = entries.into();
    }

    /// Whether the kept rows must go out early. Idle rows are no reason for that; half of the limit
    /// must become free, so that the rows are not copied for each batch.
    fn is_full(&mut self) -> bool {
        if self.memory() <= HELD_BYTES_MAX {
            return false;
        }
        if self.rows.rows > self.heap.len() {
            self.drop_idle_rows();
        }
        self.memory() > HELD_BYTES_MAX / 2
    }

    /// Bytes of the rows and of their heap, about.
    fn memory(&self) -> usize {
        /// An entry of the heap, and the allocator's overhead for its key.
        const ENTRY_BYTES: usize = 64;
        self.rows.memory() + self.key_bytes + self.heap.len() * ENTRY_BYTES
    }

    /// Takes the rows out, sorted.
    fn take(&mut self) -> Batch {
        self.key_bytes = 0;
        let sorted = std::mem::take(&mut self.heap).into_sorted_vec();
        let places: Vec<u32> = sorted.iter().map(|(.., place)| *place as u32).collect();
        std::mem::take(&mut self.rows).pick(&places)
    }
}
