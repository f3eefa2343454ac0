//! GROUP BY and the aggregates. A request sees a part of its table, and clients merge the groups of
//! all answers: a group may come several times.

mod extremes;
mod functions;
mod groups;

use functions::Aggregate;
use groups::Groups;

use super::{Executor, HELD_BYTES_MAX, Run, too_much_held};
use crate::columns::Batch;
use crate::context::Context;
use crate::error::Result;
use crate::expressions::Expression;
use crate::tipb;
use crate::types::FieldType;

/// Groups that are held at a time.
const GROUPS_MAX: usize = 64 * 1024;

/// An aggregate and its argument.
struct Item {
    aggregate: Box<dyn Aggregate>,
    argument: Expression,
}

/// Counts, sums and the like for each group of rows.
pub struct Aggregation {
    child: Box<dyn Executor>,
    group_by: Vec<Expression>,
    items: Vec<Item>,
    groups: Groups,
    schema: Vec<FieldType>,
    is_whole: bool,
    is_done: bool,
}

impl Aggregation {
    /// For a message of a plan. Rows of a group are neighbours if `is_sorted`.
    pub fn new(
        child: Box<dyn Executor>,
        plan: &tipb::Aggregation,
        is_sorted: bool,
        context: &Context,
    ) -> Result<Self> {
        let group_by = Expression::plan_all(&plan.group_by, child.schema(), context)?;
        let mut items = Vec::new();
        let mut schema = Vec::new();
        for expr in &plan.agg_func {
            let argument = functions::argument(expr, child.schema(), context)?;
            let (aggregate, fields) = functions::plan(expr, &argument.field)?;
            items.push(Item { aggregate, argument });
            schema.extend(fields);
        }
        schema.extend(group_by.iter().map(|expression| expression.field.clone()));
        let groups = Groups::new(group_by.len(), is_sorted);
        Ok(Self { child, group_by, items, groups, schema, is_whole: false, is_done: false })
    }

    /// Fails rather than giving groups out early.
    #[must_use]
    pub fn whole(self, is_whole: bool) -> Self {
        Self { is_whole, ..self }
    }

    fn add(&mut self, context: &Context, batch: &Batch) -> Result<()> {
        let by = self.group_by.iter().map(|e| e.column_of(context, batch));
        let by = by.collect::<Result<Vec<_>>>()?;
        let fields = self.group_by.iter().map(|expression| &expression.field);
        let places = self.groups.place(&by, &fields.collect::<Vec<_>>(), batch.rows)?;
        context.allowance.hold(self.groups.memory())?;
        for item in &mut self.items {
            let values = context.allowance.scope(|| item.argument.evaluate(context, batch))?;
            item.aggregate.add(&values, &places, self.groups.len())?;
            context.allowance.hold(item.aggregate.memory())?;
            context.allowance.spend(batch.rows + values.column().memory())?;
        }
        Ok(())
    }

    /// Takes the first groups out.
    fn take(&mut self, groups: usize) -> Result<Batch> {
        let mut columns = Vec::with_capacity(self.schema.len());
        for item in &mut self.items {
            columns.extend(item.aggregate.take(groups)?);
        }
        columns.extend(self.groups.take(groups));
        Ok(Batch { columns, rows: groups })
    }

    /// Bytes of groups and sums, about.
    fn memory(&self) -> usize {
        let of_items = self.items.iter().map(|item| item.aggregate.memory()).sum::<usize>();
        of_items + self.groups.memory()
    }
}

impl Executor for Aggregation {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn is_done(&self) -> bool {
        self.is_done
    }

    fn next(&mut self, run: &mut Run<'_>) -> Result<Option<Batch>> {
        if self.is_done {
            return Ok(None);
        }
        while let Some(batch) = self.child.next(run)? {
            if batch.rows > 0 {
                self.add(run.context, &batch)?;
            }
            let complete = self.groups.complete();
            let is_full = self.groups.len() >= GROUPS_MAX || self.memory() > HELD_BYTES_MAX;
            if is_full && self.is_whole {
                return Err(too_much_held("the groups of an aggregation"));
            }
            // A page may end here, and groups that are held back would be lost with it.
            let is_page = run.page > 0 && (complete > 0 || self.groups.len() >= run.page);
            if is_full || is_page && !self.group_by.is_empty() || run.scanner.is_exhausted() {
                return self.take(self.groups.len()).map(Some);
            }
            if complete > 0 {
                return self.take(complete).map(Some);
            }
        }
        self.is_done = true;
        self.take(self.groups.len()).map(Some)
    }
}
