//! From the messages of a plan to executors.

use super::Executor;
use super::aggregation::Aggregation;
use super::limit::Limit;
use super::look_up::LookUp;
use super::projection::Projection;
use super::scan::{Points, Rows, Scan};
use super::selection::Selection;
use super::summary::Measured;
use super::top::{OrderBy, Top};
use crate::context::Context;
use crate::error::{Error, Result};
use crate::expressions::Expression;
use crate::rows::IndexRows;
use crate::tipb::{self, ExecType};
use crate::types::FieldType;

/// The executors of a plan.
pub struct Planned {
    /// The executor whose rows are the answer.
    pub last: Box<dyn Executor>,
    /// Whether the scan goes from the end.
    pub reverse: bool,
    /// The ranges that are single keys.
    pub points: Points,
    /// The types of the entries that an index look-up leaves to the client.
    pub entries: Option<Vec<FieldType>>,
    /// Whether the answer may end after any batch.
    pub has_pages: bool,
}

/// Builds the executors of a plan, each over the one before.
///
/// A look-up lists the steps of its index, those of its table, itself, and the steps behind it. The
/// look-up takes the place of the table's scan here.
pub fn plan(plan: &tipb::DagRequest, context: &Context) -> Result<Planned> {
    let steps = &plan.executors;
    let (first, rest) =
        steps.split_first().ok_or_else(|| Error::plan("a plan without executors"))?;
    let (scan, reverse, points) = scan(first)?;
    let measured = |executor, index| match plan.collect_execution_summaries {
        true => Box::new(Measured::new(executor, index)) as Box<dyn Executor>,
        false => executor,
    };
    let mut last = measured(Box::new(scan.for_all_rows(rest.iter().any(takes_all))), 0);
    let look_up = steps.iter().position(|step| step.tp() == ExecType::TypeIndexLookUp);
    let mut entries = None;
    for (index, executor) in steps.iter().enumerate().skip(1) {
        let own = match (look_up, &executor.tbl_scan) {
            (Some(at), Some(table)) if index < at && entries.is_none() => {
                entries = Some(last.schema().to_vec());
                let look_up = steps[at].index_lookup.clone().unwrap_or_default();
                Box::new(LookUp::new(last, &look_up, table)?)
            }
            (Some(at), _) if index == at && entries.is_some() => last,
            _ => step(executor, last, needs_all(&steps[index + 1..]), context)?,
        };
        last = measured(own, index);
    }
    let is_whole = steps.iter().position(takes_all).is_some_and(|at| needs_all(&steps[at + 1..]));
    // A look-up may stop between the rows of a batch of entries.
    let has_pages = entries.is_none() && !is_whole;
    Ok(Planned { last, reverse, points, entries, has_pages })
}

fn takes_all(step: &tipb::Executor) -> bool {
    use ExecType::{TypeAggregation, TypeStreamAgg, TypeTopN};
    matches!(step.tp(), TypeAggregation | TypeStreamAgg | TypeTopN)
}

/// Whether these steps would go wrong with the parts of a result, which only a client can merge.
fn needs_all(steps: &[tipb::Executor]) -> bool {
    use ExecType::{TypeIndexLookUp, TypeProjection, TypeTableScan};
    steps.iter().any(|step| !matches!(step.tp(), TypeProjection | TypeTableScan | TypeIndexLookUp))
}

/// The first executor, whether it goes from the end, and which of its ranges are single keys.
fn scan(executor: &tipb::Executor) -> Result<(Scan, bool, Points)> {
    match (executor.tp(), &executor.tbl_scan, &executor.idx_scan) {
        (ExecType::TypeTableScan, Some(scan), _) => {
            let primary = &scan.primary_column_ids;
            let changed = &scan.primary_prefix_column_ids;
            let points = if primary.is_empty() { Points::Handles } else { Points::None };
            Ok((Scan::table(&scan.columns, primary, changed)?, scan.desc, points))
        }
        (ExecType::TypeIndexScan, _, Some(scan)) => {
            let rows = IndexRows::new(&scan.columns, &scan.primary_column_ids);
            let points = if scan.unique { Points::All } else { Points::None };
            Ok((Scan::new(Rows::Index(rows), &scan.columns)?, scan.desc, points))
        }
        (other, ..) => Err(Error::plan(format!("a plan begins with {}", other.as_str_name()))),
    }
}

/// An executor over the one before. With `is_whole` it gives no row out early.
fn step(
    executor: &tipb::Executor,
    child: Box<dyn Executor>,
    is_whole: bool,
    context: &Context,
) -> Result<Box<dyn Executor>> {
    let name = executor.tp().as_str_name();
    let empty = || Error::plan(format!("{name} without its message"));
    Ok(match executor.tp() {
        ExecType::TypeSelection => {
            let selection = executor.selection.as_ref().ok_or_else(empty)?;
            let conditions = &selection.conditions;
            let conditions = Expression::plan_all(conditions, child.schema(), context)?;
            Box::new(Selection::new(child, conditions))
        }
        ExecType::TypeProjection => {
            let projection = executor.projection.as_ref().ok_or_else(empty)?;
            let expressions = &projection.exprs;
            let expressions = Expression::plan_all(expressions, child.schema(), context)?;
            Box::new(Projection::new(child, expressions))
        }
        ExecType::TypeLimit => {
            let limit = executor.limit.as_ref().ok_or_else(empty)?;
            let partition_by = order_by(&limit.partition_by, child.schema(), context)?;
            let ties_by = Expression::plan_all(&limit.truncate_key_expr, child.schema(), context)?;
            let ties_by = ties_by.into_iter().map(|e| OrderBy { expression: e, descending: false });
            Box::new(Limit::new(child, limit.limit, partition_by, ties_by.collect()))
        }
        ExecType::TypeAggregation | ExecType::TypeStreamAgg => {
            let aggregation = executor.aggregation.as_ref().ok_or_else(empty)?;
            let is_sorted = executor.tp() == ExecType::TypeStreamAgg || aggregation.streamed;
            Box::new(Aggregation::new(child, aggregation, is_sorted, context)?.whole(is_whole))
        }
        ExecType::TypeTopN => {
            let top = executor.top_n.as_ref().ok_or_else(empty)?;
            let partition_by = order_by(&top.partition_by, child.schema(), context)?;
            let order_by = order_by(&top.order_by, child.schema(), context)?;
            Box::new(Top::new(child, partition_by, order_by, top.limit).whole(is_whole))
        }
        _ => return Err(Error::plan(format!("executor {name} is not served"))),
    })
}

fn order_by(
    items: &[tipb::ByItem],
    schema: &[FieldType],
    context: &Context,
) -> Result<Vec<OrderBy>> {
    let item = |item: &tipb::ByItem| {
        let expr = item.expr.as_ref().ok_or_else(|| Error::plan("an order by nothing"))?;
        let expression = Expression::plan(expr, schema, context)?;
        Ok(OrderBy { expression, descending: item.desc })
    };
    items.iter().map(item).collect()
}
