//! Columns made of others.

use super::{Executor, Run};
use crate::columns::Batch;
use crate::error::Result;
use crate::expressions::Expression;
use crate::types::FieldType;

/// Computes an output column for each expression.
pub struct Projection {
    child: Box<dyn Executor>,
    expressions: Vec<Expression>,
    schema: Vec<FieldType>,
}

impl Projection {
    /// These expressions of the rows of `child`.
    pub fn new(child: Box<dyn Executor>, expressions: Vec<Expression>) -> Self {
        let schema = expressions.iter().map(|expression| expression.field.clone()).collect();
        Self { child, expressions, schema }
    }
}

impl Executor for Projection {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn is_done(&self) -> bool {
        self.child.is_done()
    }

    fn rewind(&mut self) -> bool {
        self.child.rewind()
    }

    fn next(&mut self, run: &mut Run<'_>) -> Result<Option<Batch>> {
        let Some(batch) = self.child.next(run)? else { return Ok(None) };
        if batch.rows == 0 {
            return Ok(Some(Batch::default()));
        }
        let columns = self.expressions.iter().map(|e| e.column_of(run.context, &batch));
        Ok(Some(Batch { columns: columns.collect::<Result<_>>()?, rows: batch.rows }))
    }
}
