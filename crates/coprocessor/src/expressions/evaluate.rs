//! From a batch of rows to a column. Every step works on all rows that it is given: where a branch
//! is for some of them only, these are picked out first.

use std::borrow::Cow;

use super::{CallNode, Expression, Node};
use crate::columns::{Batch, Column, Value};
use crate::context::Context;
use crate::error::Result;
use crate::functions::{Call, Run};
use crate::types::Kind;

/// The values of an expression: a value per row, or a single constant.
#[derive(Clone, Debug)]
pub struct Operand<'a> {
    column: Cow<'a, Column>,
    is_constant: bool,
}

impl<'a> Operand<'a> {
    /// Whether all rows have the same value.
    pub fn is_constant(&self) -> bool {
        self.is_constant
    }

    /// Where the value of a row lies in the column.
    pub fn at(&self, row: usize) -> usize {
        if self.is_constant { 0 } else { row }
    }

    /// The column.
    pub fn column(&self) -> &Column {
        &self.column
    }

    /// Whether a row is NULL.
    pub fn is_null(&self, row: usize) -> bool {
        self.column.is_null(self.at(row))
    }

    /// The value of a row, `None` for NULL.
    pub fn get<V: Value>(&self, row: usize) -> Option<V::Ref<'_>> {
        self.column.get::<V>(self.at(row))
    }

    /// A column with a value for each row.
    pub fn into_column(self, rows: usize) -> Cow<'a, Column> {
        if self.is_constant { Cow::Owned(self.column.pick(&vec![0; rows])) } else { self.column }
    }
}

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
                    match numbers.column.get::<i64>(row) {
                        Some(number) => {
                            names.push_bytes(&inner.field.bytes_of(number as u64));
                        }
                        None => names.push_null(),
                    }
                }
                Ok(Operand { column: Cow::Owned(names), is_constant: numbers.is_constant })
            }
            Node::Call(node) => node.evaluate(self, context, batch),
        }
    }

    /// Evaluates the expression over a batch into a column with a value per row.
    pub fn column_of(&self, context: &Context, batch: &Batch) -> Result<Column> {
        let values = self.evaluate(context, batch)?;
        Ok(values.into_column(batch.rows).into_owned())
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
                let column = Cow::Owned(run(&call, &arguments, rows)?);
                Ok(Operand { column, is_constant })
            }
            Run::Branches(run) => {
                let branches = Branches { context, batch, arguments: &self.arguments };
                let column = Cow::Owned(run(&call, &branches)?);
                Ok(Operand { column, is_constant: false })
            }
        }
    }
}

/// The arguments of a function that evaluates some of them for some rows only.
#[derive(Debug)]
pub struct Branches<'a> {
    context: &'a Context,
    batch: &'a Batch,
    arguments: &'a [Expression],
}

impl Branches<'_> {
    /// How many arguments there are.
    pub fn len(&self) -> usize {
        self.arguments.len()
    }

    /// Whether there is no argument.
    pub fn is_empty(&self) -> bool {
        self.arguments.is_empty()
    }

    /// How many rows there are.
    pub fn rows(&self) -> usize {
        self.batch.rows
    }

    /// The values of an argument in these rows, in their order. There must be a row.
    pub fn evaluate(&self, argument: usize, rows: &[u32]) -> Result<Column> {
        assert!(!rows.is_empty(), "a branch without rows is not evaluated");
        let argument = &self.arguments[argument];
        if rows.len() == self.batch.rows {
            return argument.column_of(self.context, self.batch);
        }
        let mut reads = Vec::new();
        argument.add_reads(&mut reads);
        let pick = |(index, column): (usize, &Column)| {
            if reads.contains(&index) { column.pick(rows) } else { Column::new(Kind::Int, 0) }
        };
        let columns = self.batch.columns.iter().enumerate().map(pick).collect();
        argument.column_of(self.context, &Batch { columns, rows: rows.len() })
    }
}
