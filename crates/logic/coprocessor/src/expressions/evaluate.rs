//! From a batch of rows to a column. Every step works on all rows that it is given: where a branch
//! is for some of them only, these are picked out first.

use std::borrow::Cow;
use std::cell::OnceCell;

use super::slices::run_in_slices;
use super::{CallNode, Expression, List, Node};
use crate::columns::{Batch, Column, Slots};
use crate::context::Context;
use crate::error::Result;
use crate::functions::{Branches, Call, Items, Operand, Rows, Run, check_size};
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
                if let Some(value) = node.value.as_ref().and_then(OnceCell::get) {
                    return Ok(Operand { column: Cow::Borrowed(value), is_constant: true });
                }
                let warnings = context.warning_count();
                let column = context.allowance.scope(|| node.evaluate(self, context, batch))?;
                node.account_for(column, context, warnings)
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
    /// Counts the values of the call, before which there were so many `warnings`. A constant is
    /// kept, unless later batches owe the same warning.
    fn account_for(&self, column: Column, context: &Context, warnings: u64) -> Result<Operand<'_>> {
        context.allowance.spend(column.memory())?;
        let column = match &self.value {
            Some(value) if context.warning_count() == warnings => {
                context.allowance.keep(column.memory())?;
                Cow::Borrowed(value.get_or_init(|| column))
            }
            _ => {
                context.allowance.hold(column.memory())?;
                Cow::Owned(column)
            }
        };
        Ok(Operand { column, is_constant: self.is_constant })
    }

    fn evaluate(
        &self,
        expression: &Expression,
        context: &Context,
        batch: &Batch,
    ) -> Result<Column> {
        let rows = if self.is_constant { 1 } else { batch.rows };
        let call = Call {
            context,
            name: self.name,
            result: &expression.field,
            arguments: &self.fields,
            metadata: &self.metadata,
        };
        // This frame is on the stack once for each level, so all other work has frames of its own.
        let (run, places) = match &self.function.run {
            Run::Rows(run) => (run, None),
            Run::List(take_items) => {
                let list = self.list(*take_items, &call, batch)?;
                (&list.run, Some(&list.arguments[..]))
            }
            Run::Branches(run) => return self.branch(*run, &call, batch),
        };
        let count = places.map_or(self.arguments.len(), <[usize]>::len);
        let mut operands = Vec::with_capacity(count);
        for at in 0..count {
            let place = places.map_or(at, |places| places[at]);
            operands.push(self.arguments[place].evaluate(context, batch)?);
        }
        run_in_slices(run, &call, &operands, rows)
    }

    #[inline(never)]
    fn branch(
        &self,
        run: fn(&Call<'_>, &Branches<'_>) -> Result<Column>,
        call: &Call<'_>,
        batch: &Batch,
    ) -> Result<Column> {
        let context = call.context;
        let evaluate = &|argument: usize, rows: &[u32]| {
            let branch = &self.arguments[argument];
            let values = context.allowance.scope(|| branch.column_of_rows(context, batch, rows))?;
            // Conditions are dropped at once, and chosen values are kept and copied.
            if let Slots::Texts(texts) = &values.slots {
                context.allowance.hold(2 * texts.memory())?;
            }
            Ok(values)
        };
        run(call, &Branches { arguments: self.arguments.len(), rows: batch.rows, evaluate })
    }

    /// The function of a list, which takes its constants at the first batch.
    #[inline(never)]
    fn list(
        &self,
        take_items: fn(&Call<'_>, Items) -> Result<Rows>,
        call: &Call<'_>,
        batch: &Batch,
    ) -> Result<&List> {
        if let Some(list) = self.list.get() {
            return Ok(list);
        }
        let items = self.items(call.context, batch)?;
        let arguments = [&[0], &items.varying_places[..]].concat();
        let run = take_items(call, items)?;
        Ok(self.list.get_or_init(|| List { run, arguments }))
    }

    /// Evaluates the constants behind the first argument.
    fn items(&self, context: &Context, batch: &Batch) -> Result<Items> {
        let (constant_places, varying_places): (Vec<_>, Vec<_>) =
            (1..self.arguments.len()).partition(|place| self.arguments[*place].is_constant());
        let mut constants: Option<Column> = None;
        for place in &constant_places {
            let value =
                context.allowance.scope(|| self.arguments[*place].evaluate(context, batch))?;
            context.allowance.keep(value.column.memory())?;
            constants.get_or_insert_with(|| value.column.emptied()).push_from(&value.column, 0);
        }
        let constants = constants.unwrap_or_else(|| Column::new(Kind::Int, 0));
        Ok(Items { constants, constant_places, varying_places })
    }
}
