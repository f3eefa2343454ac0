//! LIMIT.

use super::top::{OrderBy, evaluate, write_key};
use super::{Executor, Run};
use crate::columns::Batch;
use crate::context::Context;
use crate::error::Result;
use crate::types::FieldType;

/// The first rows, or the first of each partition. Rows of a partition are neighbours.
pub struct Limit {
    child: Box<dyn Executor>,
    limit: usize,
    left: usize,
    partition_by: Vec<OrderBy>,
    /// The partition at hand.
    partition: Vec<u8>,
    /// Rows that are equal here to the last one come too.
    ties_by: Vec<OrderBy>,
    last: Vec<u8>,
    is_done: bool,
}

impl Limit {
    /// So many rows of `child`.
    pub fn new(
        child: Box<dyn Executor>,
        rows: u64,
        partition_by: Vec<OrderBy>,
        ties_by: Vec<OrderBy>,
    ) -> Self {
        let limit = usize::try_from(rows).unwrap_or(usize::MAX);
        let partition = Vec::new();
        let last = Vec::new();
        let is_done = limit == 0;
        Self { child, limit, left: limit, partition_by, partition, ties_by, last, is_done }
    }

    /// The rows of a batch that pass, looked at one by one.
    fn pick(&mut self, context: &Context, batch: &Batch) -> Result<Vec<u32>> {
        let partitions = evaluate(&self.partition_by, context, batch)?;
        let ties = evaluate(&self.ties_by, context, batch)?;
        let mut picked = Vec::new();
        let mut key = Vec::new();
        for row in 0..batch.rows {
            key.clear();
            write_key(&partitions, row, &mut key)?;
            if key != self.partition {
                self.partition.clone_from(&key);
                self.left = self.limit;
            }
            key.clear();
            write_key(&ties, row, &mut key)?;
            let is_tie = self.left == 0 && !ties.is_empty() && key == self.last;
            if self.left > 0 {
                self.left -= 1;
                self.last.clone_from(&key);
            } else if !is_tie {
                self.is_done = partitions.is_empty();
                if self.is_done {
                    break;
                }
                continue;
            }
            picked.push(row as u32);
        }
        Ok(picked)
    }
}

impl Executor for Limit {
    fn schema(&self) -> &[FieldType] {
        self.child.schema()
    }

    fn is_done(&self) -> bool {
        self.is_done || self.child.is_done()
    }

    fn rewind(&mut self) -> bool {
        (self.left, self.is_done) = (self.limit, self.limit == 0);
        self.partition.clear();
        self.child.rewind()
    }

    fn next(&mut self, run: &mut Run<'_>) -> Result<Option<Batch>> {
        if self.is_done {
            return Ok(None);
        }
        let Some(mut batch) = self.child.next(run)? else { return Ok(None) };
        if self.partition_by.is_empty() && self.ties_by.is_empty() {
            batch.truncate(self.left);
            self.left -= batch.rows;
            self.is_done = self.left == 0;
        } else if batch.rows > 0 {
            batch = batch.pick(&self.pick(run.context, &batch)?);
        }
        Ok(Some(batch))
    }
}
