//! Random plans, and what they come to when every row is looked at by itself.

use std::cmp::Ordering;

use base::Prng;
use pontoon_coprocessor::tipb::{self, ExecType, ExprType};
use pontoon_coprocessor::values::Decimal;
use prost::Message;

use super::plain::{COLLATIONS, Expr, Failed, Kind, Value, expression, field};
use super::table::{COLUMNS, Table, scanned};

/// An executor that follows the scan.
#[derive(Clone, Debug)]
pub enum Step {
    Where(Vec<Expr>),
    Select(Vec<Expr>),
    Limit(usize),
    /// The first rows of an order in each run of rows that are equal here.
    Top {
        partition_by: Vec<Expr>,
        order_by: Vec<(Expr, bool)>,
        limit: usize,
    },
    /// Aggregates, and what they are grouped by. Of sorted rows only neighbours are compared.
    Group {
        items: Vec<(ExprType, Expr)>,
        by: Vec<Expr>,
        is_sorted: bool,
    },
}

/// A plan.
#[derive(Clone, Debug)]
pub struct Plan {
    pub desc: bool,
    /// The plan scans the index, not the records.
    pub by_index: bool,
    pub steps: Vec<Step>,
    /// The kinds of its columns.
    pub schema: Vec<(Kind, i32)>,
}

fn some(
    kinds: std::ops::Range<u64>,
    schema: &[(Kind, i32)],
    random: &mut Prng,
    only: Option<Kind>,
) -> Vec<Expr> {
    let count = kinds.start + random.below(kinds.end - kinds.start);
    let mut one = || {
        let kind = only.unwrap_or_else(|| Kind::random(random));
        expression(kind, 3, schema, random)
    };
    (0..count).map(|_| one()).collect()
}

impl Plan {
    pub fn random(random: &mut Prng) -> Self {
        let desc = random.one_in(4);
        let by_index = random.one_in(3);
        let mut schema: Vec<_> = scanned(by_index).into_iter().map(|id| COLUMNS[id]).collect();
        let mut steps = Vec::new();
        if !random.one_in(3) {
            steps.push(Step::Where(some(1..3, &schema, random, Some(Kind::Int))));
        }
        if random.one_in(3) {
            let columns = some(1..5, &schema, random, None);
            schema = columns.iter().map(|column| (column.kind(), column.collation())).collect();
            steps.push(Step::Select(columns));
        }
        match random.below(5) {
            0 => steps.push(Step::Limit(random.below(100) as usize)),
            1 => {
                let by = some(1..3, &schema, random, None);
                let order_by = by.into_iter().map(|item| (item, random.one_in(2))).collect();
                let partitions = if random.one_in(2) { 0..1 } else { 1..2 };
                let partition_by = some(partitions, &schema, random, None);
                let limit = 1 + random.below(40) as usize;
                steps.push(Step::Top { partition_by, order_by, limit });
            }
            2 | 3 => {
                let by = some(0..3, &schema, random, None);
                let mut items = Vec::new();
                for _ in 0..1 + random.below(3) {
                    let tps = [ExprType::Count, ExprType::Min, ExprType::Max, ExprType::Sum];
                    let tp = tps[random.below(4) as usize];
                    let only = (tp == ExprType::Sum).then_some(Kind::Decimal);
                    items.push((tp, some(1..2, &schema, random, only).remove(0)));
                }
                let kind = |(tp, of): &(ExprType, Expr)| match tp {
                    ExprType::Count => (Kind::Int, COLLATIONS[0]),
                    _ => (of.kind(), of.collation()),
                };
                schema = items.iter().map(kind).collect();
                schema.extend(by.iter().map(|value| (value.kind(), value.collation())));
                steps.push(Step::Group { items, by, is_sorted: random.one_in(3) });
            }
            _ => {}
        }
        Self { desc, by_index, steps, schema }
    }

    /// The rows that it gives.
    pub fn rows(&self, table: &Table) -> Result<Vec<Vec<Value>>, Failed> {
        let mut rows = table.scanned_rows(self.by_index);
        if self.desc {
            rows.reverse();
        }
        for step in &self.steps {
            rows = step.rows(rows)?;
        }
        Ok(rows)
    }

    pub fn message(&self, encode_type: tipb::EncodeType) -> tipb::DagRequest {
        let steps = self.steps.iter().map(Step::message);
        tipb::DagRequest {
            executors: std::iter::once(Table::scan(self.desc, self.by_index))
                .chain(steps)
                .collect(),
            output_offsets: (0..self.schema.len() as u32).collect(),
            encode_type: encode_type.into(),
            flags: 482,
            ..tipb::DagRequest::default()
        }
    }
}

impl Step {
    fn rows(&self, rows: Vec<Vec<Value>>) -> Result<Vec<Vec<Value>>, Failed> {
        let all = |items: &[Expr], row: &[Value]| {
            items.iter().map(|item| item.evaluate(row)).collect::<Result<Vec<_>, _>>()
        };
        let mut out = Vec::new();
        match self {
            Self::Where(conditions) => {
                'rows: for row in rows {
                    for condition in conditions {
                        if !matches!(condition.evaluate(&row)?, Value::Int(value) if value != 0) {
                            continue 'rows;
                        }
                    }
                    out.push(row);
                }
            }
            Self::Select(columns) => {
                for row in &rows {
                    out.push(all(columns, row)?);
                }
            }
            Self::Limit(limit) => out.extend(rows.into_iter().take(*limit)),
            Self::Top { partition_by, order_by, limit } => {
                let mut runs: Vec<(Vec<Value>, Vec<Vec<Value>>)> = Vec::new();
                for row in rows {
                    let key = all(partition_by, &row)?;
                    match runs.last_mut().filter(|(last, _)| is_same(partition_by, last, &key)) {
                        Some((_, rows)) => rows.push(row),
                        None => runs.push((key, vec![row])),
                    }
                }
                for (_, rows) in runs {
                    out.extend(first(rows, order_by, *limit)?);
                }
            }
            Self::Group { items, by, is_sorted } => {
                let mut groups: Vec<(Vec<Value>, Vec<Value>)> = Vec::new();
                for row in &rows {
                    let key = all(by, row)?;
                    let from = if *is_sorted { groups.len().saturating_sub(1) } else { 0 };
                    let place =
                        groups[from..].iter().position(|(other, _)| is_same(by, other, &key));
                    let place = place.map(|place| place + from).unwrap_or_else(|| {
                        groups.push((key, items.iter().map(|(tp, _)| nothing(*tp)).collect()));
                        groups.len() - 1
                    });
                    for ((tp, item), sum) in items.iter().zip(&mut groups[place].1) {
                        add(*tp, sum, item.evaluate(row)?, item.collation())?;
                    }
                }
                out.extend(groups.into_iter().map(|(key, sums)| [sums, key].concat()));
            }
        }
        Ok(out)
    }

    fn message(&self) -> tipb::Executor {
        let messages = |items: &[Expr]| items.iter().map(Expr::message).collect::<Vec<_>>();
        let step = |tp: ExecType| tipb::Executor { tp: tp.into(), ..tipb::Executor::default() };
        match self {
            Self::Where(conditions) => {
                let selection = tipb::Selection { conditions: messages(conditions) };
                tipb::Executor { selection: Some(selection), ..step(ExecType::TypeSelection) }
            }
            Self::Select(columns) => {
                let projection = tipb::Projection { exprs: messages(columns) };
                tipb::Executor { projection: Some(projection), ..step(ExecType::TypeProjection) }
            }
            Self::Limit(limit) => {
                let limit = tipb::Limit { limit: *limit as u64, ..<_>::default() };
                tipb::Executor { limit: Some(limit), ..step(ExecType::TypeLimit) }
            }
            Self::Top { partition_by, order_by, limit } => {
                let item = |(item, desc): &(Expr, bool)| tipb::ByItem {
                    expr: Some(item.message()),
                    desc: *desc,
                };
                let order_by = order_by.iter().map(item).collect();
                let plain = |expr: &Expr| item(&(expr.clone(), false));
                let partition_by = partition_by.iter().map(plain).collect();
                let limit = *limit as u64;
                let top_n = tipb::TopN { order_by, partition_by, limit };
                tipb::Executor { top_n: Some(top_n), ..step(ExecType::TypeTopN) }
            }
            Self::Group { items, by, is_sorted } => {
                let aggregate = |(tp, item): &(ExprType, Expr)| {
                    let kind = if *tp == ExprType::Count { Kind::Int } else { item.kind() };
                    tipb::Expr {
                        tp: (*tp).into(),
                        children: vec![item.message().encode_to_vec().into()],
                        field_type: Some(field(kind, item.collation())),
                        ..tipb::Expr::default()
                    }
                };
                let agg_func = items.iter().map(aggregate).collect();
                let aggregation =
                    tipb::Aggregation { agg_func, group_by: messages(by), ..<_>::default() };
                let aggregation = Some(aggregation);
                let tps = [ExecType::TypeAggregation, ExecType::TypeStreamAgg];
                tipb::Executor { aggregation, ..step(tps[usize::from(*is_sorted)]) }
            }
        }
    }
}

fn is_same(by: &[Expr], a: &[Value], b: &[Value]) -> bool {
    let mut pairs = by.iter().zip(a.iter().zip(b));
    pairs.all(|(item, (a, b))| a.order(b, item.collation()).is_eq())
}

/// The first rows of an order.
fn first(
    rows: Vec<Vec<Value>>,
    by: &[(Expr, bool)],
    limit: usize,
) -> Result<impl Iterator<Item = Vec<Value>>, Failed> {
    let mut keyed = Vec::new();
    for row in rows {
        let key = by.iter().map(|(item, _)| item.evaluate(&row));
        keyed.push((key.collect::<Result<Vec<_>, _>>()?, row));
    }
    keyed.sort_by(|(a, _), (b, _)| {
        let orders = by.iter().zip(a.iter().zip(b)).map(|((item, desc), (a, b))| {
            let order = a.order(b, item.collation());
            if *desc { order.reverse() } else { order }
        });
        orders.fold(Ordering::Equal, Ordering::then)
    });
    Ok(keyed.into_iter().take(limit).map(|(_, row)| row))
}

/// An aggregate of no value.
fn nothing(tp: ExprType) -> Value {
    if tp == ExprType::Count { Value::Int(0) } else { Value::Null }
}

/// Adds a value to an aggregate.
fn add(tp: ExprType, sum: &mut Value, value: Value, collation: i32) -> Result<(), Failed> {
    if value == Value::Null {
        return Ok(());
    }
    *sum = match (tp, &*sum, value) {
        (ExprType::Count, Value::Int(count), _) => Value::Int(count + 1),
        (_, Value::Null, value) => value,
        (ExprType::Sum, Value::Decimal(sum), Value::Decimal(value)) => {
            Value::Decimal(Decimal::add(sum, &value).map_err(|_| Failed)?)
        }
        (ExprType::Min, least, value) if value.order(least, collation).is_lt() => value,
        (ExprType::Max, most, value) if value.order(most, collation).is_gt() => value,
        (_, same, _) => same.clone(),
    };
    Ok(())
}
