//! From a batch of rows to a column. Every step works on all rows that it is given: where a branch
//! is for some of them only, these are picked out first.

use std::borrow::Cow;

use super::slices::run_in_slices;
use super::{CallNode, Expression, Node};
use crate::columns::{Batch, Column, Slots};
use crate::context::Context;
use crate::error::Result;
use crate::functions::{Branches, Call, Operand, Run, check_size};
use crate::types::Kind;

impl Expression {
    /// Its values in a batch that has rows.
    pub fn evaluate<'a>(&'a self, context: &Context, batch: &'a Batch) -> Result<Operand<'a>> {
        match &self.node {
            Node::Constant(value) => {
                Ok(Operand { column: Cow::Borrowed(value), is_constant: true })
            }
            Node::Column(index) => {
                let column = Cow::Borrowed(&batch.columns[*index]);
                Ok(Operand { column, is_constant: false })
            }
            Node::Names(inner) => {
                let numbers = inner.evaluate(context, batch)?;
                let mut names = Column::new(Kind::Text, numbers.column.len());
                for row in 0..numbers.column.len() {
                    context.allowance.need(names.memory())?;
                    match numbers.column.get::<i64>(row) {
                        Some(number) => {
                            names.push_bytes(&inner.field.bytes_of(number as u64));
                        }
                        None => names.push_null(),
                    }
                }
                context.allowance.hold(names.memory())?;
                Ok(Operand { column: Cow::Owned(names), is_constant: numbers.is_constant })
            }
            Node::Call(node) => {
                let values = context.allowance.scope(|| node.evaluate(self, context, batch))?;
                context.allowance.hold(values.column.memory())?;
                context.allowance.spend(values.column.memory())?;
                Ok(values)
            }
        }
    }

    /// Evaluates the expression over a batch into a column with a value per row.
    pub fn column_of(&self, context: &Context, batch: &Batch) -> Result<Column> {
        let values = self.evaluate(context, batch)?;
        let copies = match values.column {
            _ if values.is_constant => batch.rows,
            Cow::Borrowed(_) => 1,
            Cow::Owned(_) => 0,
        };
        let bytes = values.column.memory().saturating_mul(copies);
        check_size(context, bytes)?;
        context.allowance.hold(bytes)?;
        context.allowance.spend(bytes)?;
        Ok(values.into_column(batch.rows).into_owned())
    }

    /// Evaluates the expression for the listed rows of a batch only.
    fn column_of_rows(&self, context: &Context, batch: &Batch, rows: &[u32]) -> Result<Column> {
        if rows.len() == batch.rows {
            return self.column_of(context, batch);
        }
        let mut reads = Vec::new();
        self.add_reads(&mut reads);
        let pick = |(index, column): (usize, &Column)| {
            if reads.contains(&index) { column.pick(rows) } else { Column::new(Kind::Int, 0) }
        };
        let columns = batch.columns.iter().enumerate().map(pick).collect();
        let picked = Batch { columns, rows: rows.len() };
        context.allowance.hold(picked.memory())?;
        context.allowance.spend(picked.memory() + batch.columns.len())?;
        self.column_of(context, &picked)
    }
}

impl CallNode {
    fn evaluate<'a>(
        &'a self,
        expression: &'a Expression,
        context: &Context,
        batch: &'a Batch,
    ) -> Result<Operand<'a>> {
        let call = Call {
            context,
            name: self.name,
            result: &expression.field,
            arguments: &self.fields,
            metadata: &self.metadata,
        };
        match &self.function.run {
            Run::Rows(run) => {
                let arguments = self.arguments.iter().map(|a| a.evaluate(context, batch));
                let arguments = arguments.collect::<Result<Vec<_>>>()?;
                let is_constant = !arguments.is_empty() && arguments.iter().all(|a| a.is_constant);
                let rows = if is_constant { 1 } else { batch.rows };
                let column = Cow::Owned(run_in_slices(run, &call, &arguments, rows)?);
                Ok(Operand { column, is_constant })
            }
            Run::Branches(run) => {
                let evaluate = &|argument: usize, rows: &[u32]| {
                    let branch = &self.arguments[argument];
                    let values =
                        context.allowance.scope(|| branch.column_of_rows(context, batch, rows))?;
                    // Conditions are dropped at once, and chosen values are kept and copied.
                    if let Slots::Texts(texts) = &values.slots {
                        context.allowance.hold(2 * texts.memory())?;
                    }
                    Ok(values)
                };
                let arguments = self.arguments.len();
                let branches = Branches { arguments, rows: batch.rows, evaluate };
                let column = Cow::Owned(run(&call, &branches)?);
                Ok(Operand { column, is_constant: false })
            }
        }
    }
}
