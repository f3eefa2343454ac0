//! Counts the time, rows and batches of executors.

use super::{Executor, Run};
use crate::columns::Batch;
use crate::error::Result;
use crate::types::FieldType;

/// An executor whose work is counted.
pub struct Measured {
    child: Box<dyn Executor>,
    index: usize,
}

impl Measured {
    /// Counts the work of the executor with this place in the plan.
    pub fn new(child: Box<dyn Executor>, index: usize) -> Self {
        Self { child, index }
    }
}

impl Executor for Measured {
    fn schema(&self) -> &[FieldType] {
        self.child.schema()
    }

    fn is_done(&self) -> bool {
        self.child.is_done()
    }

    fn rewind(&mut self) -> bool {
        self.child.rewind()
    }

    fn next(&mut self, run: &mut Run<'_>) -> Result<Option<Batch>> {
        let start = (run.clock)();
        let batch = self.child.next(run)?;
        let summary = &mut run.summaries[self.index];
        summary.time += u64::try_from((run.clock)() - start).unwrap_or_default();
        if let Some(batch) = &batch {
            summary.rows += batch.rows as u64;
            summary.batches += 1;
        }
        Ok(batch)
    }
}
