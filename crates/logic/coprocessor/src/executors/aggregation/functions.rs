//! The aggregates: each holds a value for every group.

use super::extremes::{Extreme, First};
use crate::columns::{Column, Value};
use crate::context::Context;
use crate::error::{Error, Result, known};
use crate::expressions::{Expression, Operand};
use crate::tipb::{self, AggFunctionMode, ExprType};
use crate::types::{FieldType, Kind, tp};
use crate::values::{Decimal, Overflow};

/// An aggregate over many groups.
pub(super) trait Aggregate {
    /// Adds a batch: the group of each row is at its place. There are `groups` by now.
    fn add(&mut self, values: &Operand<'_>, places: &[u32], groups: usize) -> Result<()>;

    /// Takes the results of the first groups out.
    fn take(&mut self, groups: usize) -> Result<Vec<Column>>;

    /// Bytes of texts and the like that it holds; numbers are not worth counting.
    fn memory(&self) -> usize {
        0
    }
}

/// Plans the argument of an aggregate. The argument of COUNT(*) is a constant.
pub(super) fn argument(
    expr: &tipb::Expr,
    schema: &[FieldType],
    context: &Context,
) -> Result<Expression> {
    let name = known::<ExprType>("aggregate", expr.tp)?.as_str_name();
    if expr.has_distinct {
        return Err(Error::plan(format!("{name} of distinct values is not served")));
    }
    // The other modes merge results, which is the client's part.
    let mode = known::<AggFunctionMode>("mode of an aggregate", expr.agg_func_mode)?;
    if !matches!(mode, AggFunctionMode::CompleteMode | AggFunctionMode::Partial1Mode) {
        return Err(Error::plan(format!("{name} in {} is not served", mode.as_str_name())));
    }
    let [argument] = &expr.children[..] else {
        let count = expr.children.len();
        return Err(Error::plan(format!("aggregate {name} with {count} arguments")));
    };
    let argument = Expression::plan_bytes(argument, schema, context)?;
    match (expr.tp(), &expr.field_type) {
        (ExprType::Sum | ExprType::Avg, Some(field)) => argument.into_number(&field.into()),
        _ => Ok(argument),
    }
}

/// The aggregate of an expression over values of a type, and the types of its results.
pub(super) fn plan(
    expr: &tipb::Expr,
    argument: &FieldType,
) -> Result<(Box<dyn Aggregate>, Vec<FieldType>)> {
    let own = FieldType::from(&expr.field_type.clone().unwrap_or_default());
    let same = FieldType { names: argument.names.clone(), ..own.clone() };
    let unserved = || {
        let name = expr.tp().as_str_name();
        let kind = argument.kind();
        Err(Error::plan(format!("aggregate {name} of {kind:?} is not served")))
    };
    let is_kept = matches!(expr.tp(), ExprType::Min | ExprType::Max | ExprType::First);
    if is_kept && same.kind() != argument.kind() {
        return unserved();
    }
    let is_sum = matches!(expr.tp(), ExprType::Sum | ExprType::Avg);
    if !is_kept && !is_sum && own.kind() != Kind::Int {
        let name = expr.tp().as_str_name();
        let kind = own.kind();
        return Err(Error::plan(format!("aggregate {name} that gives {kind:?} is not served")));
    }
    Ok(match expr.tp() {
        ExprType::Count => (Box::new(Count::default()), vec![own]),
        ExprType::Sum | ExprType::Avg => {
            let sum: Box<dyn Aggregate> = match (argument.kind(), own.kind()) {
                (Kind::Decimal, Kind::Decimal) => Box::new(DecimalSum::default()),
                (Kind::Real, Kind::Real) => Box::new(RealSum::default()),
                _ => return unserved(),
            };
            if expr.tp() == ExprType::Sum {
                return Ok((sum, vec![own]));
            }
            (Box::new(Both(Count::default(), sum)), vec![FieldType::new(tp::LONG_LONG), own])
        }
        ExprType::SumInt if argument.kind() == Kind::Int => {
            let is_unsigned = argument.is_unsigned();
            (Box::new(IntSum { is_unsigned, sums: Vec::new() }), vec![own])
        }
        ExprType::Min => (Box::new(Extreme::new(argument, false)), vec![same]),
        ExprType::Max => (Box::new(Extreme::new(argument, true)), vec![same]),
        ExprType::First => (Box::new(First::default()), vec![same]),
        ExprType::AggBitAnd | ExprType::AggBitOr | ExprType::AggBitXor
            if argument.kind() == Kind::Int =>
        {
            (Box::new(Bits { operation: expr.tp(), sums: Vec::new() }), vec![own])
        }
        _ => return unserved(),
    })
}

/// Calls `add` for each value that is not NULL, with the place of its group.
fn each<V: Value>(
    values: &Operand<'_>,
    places: &[u32],
    mut add: impl FnMut(usize, V::Ref<'_>) -> Result<()>,
) -> Result<()> {
    for (row, place) in places.iter().enumerate() {
        if let Some(value) = values.get::<V>(row) {
            add(*place as usize, value)?;
        }
    }
    Ok(())
}

/// A column of these values.
fn column<T>(
    kind: Kind,
    values: impl Iterator<Item = Option<T>>,
    push: fn(&mut Column, T),
) -> Vec<Column> {
    let mut column = Column::new(kind, 0);
    values.for_each(|value| match value {
        Some(value) => push(&mut column, value),
        None => column.push_null(),
    });
    vec![column]
}

/// COUNT: values that are not NULL.
#[derive(Default)]
struct Count {
    counts: Vec<i64>,
}

impl Aggregate for Count {
    fn add(&mut self, values: &Operand<'_>, places: &[u32], groups: usize) -> Result<()> {
        self.counts.resize(groups, 0);
        if values.column().nulls.count() == 0 {
            places.iter().for_each(|place| self.counts[*place as usize] += 1);
            return Ok(());
        }
        for (row, place) in places.iter().enumerate() {
            self.counts[*place as usize] += i64::from(!values.is_null(row));
        }
        Ok(())
    }

    fn take(&mut self, groups: usize) -> Result<Vec<Column>> {
        Ok(column(Kind::Int, self.counts.drain(..groups).map(Some), Column::push_int))
    }
}

/// SUM of DECIMALs.
#[derive(Default)]
struct DecimalSum {
    sums: Vec<Option<Sum>>,
}

/// A sum in two parts: small numbers are added as billionths, long ones as decimals.
#[derive(Clone, Copy)]
struct Sum {
    billionths: i128,
    /// Long numbers. Their decimals are those of the whole sum.
    rest: Decimal,
}

impl Sum {
    fn add(&mut self, value: &Decimal) -> Result<(), Overflow> {
        let has_decimals = value.scale() <= self.rest.scale() && value.shown() <= self.rest.shown();
        let own = if has_decimals { value.to_billionths() } else { None };
        match own.and_then(|own| self.billionths.checked_add(own)) {
            Some(billionths) => self.billionths = billionths,
            None => self.rest = self.rest.add(value)?,
        }
        Ok(())
    }

    fn total(&self) -> Result<Decimal, Overflow> {
        self.rest.add(&Decimal::from_billionths(self.billionths, &self.rest))
    }
}

impl Aggregate for DecimalSum {
    fn add(&mut self, values: &Operand<'_>, places: &[u32], groups: usize) -> Result<()> {
        self.sums.resize(groups, None);
        each::<Decimal>(values, places, |place, value| {
            let sum = match &mut self.sums[place] {
                Some(sum) => sum.add(value),
                none => {
                    *none = Some(Sum { billionths: 0, rest: *value });
                    Ok(())
                }
            };
            sum.map_err(|_| Error::out_of_range("DECIMAL", "sum"))
        })
    }

    fn take(&mut self, groups: usize) -> Result<Vec<Column>> {
        let totals = self.sums.drain(..groups).map(|sum| sum.map(|sum| sum.total()).transpose());
        let totals = totals.collect::<Result<Vec<_>, Overflow>>();
        let totals = totals.map_err(|_| Error::out_of_range("DECIMAL", "sum"))?;
        Ok(column(Kind::Decimal, totals.into_iter(), Column::push_decimal))
    }
}

/// SUM of doubles.
#[derive(Default)]
struct RealSum {
    sums: Vec<Option<f64>>,
}

impl Aggregate for RealSum {
    fn add(&mut self, values: &Operand<'_>, places: &[u32], groups: usize) -> Result<()> {
        self.sums.resize(groups, None);
        each::<f64>(values, places, |place, value| {
            *self.sums[place].get_or_insert(0.0) += value;
            Ok(())
        })
    }

    fn take(&mut self, groups: usize) -> Result<Vec<Column>> {
        Ok(column(Kind::Real, self.sums.drain(..groups), Column::push_real))
    }
}

/// SUM_INT: an integer like its argument.
struct IntSum {
    is_unsigned: bool,
    sums: Vec<Option<i64>>,
}

impl Aggregate for IntSum {
    fn add(&mut self, values: &Operand<'_>, places: &[u32], groups: usize) -> Result<()> {
        self.sums.resize(groups, None);
        each::<i64>(values, places, |place, value| {
            let sum = self.sums[place].unwrap_or(0);
            let (next, kind) = match self.is_unsigned {
                true => {
                    ((sum as u64).checked_add(value as u64).map(|s| s as i64), "BIGINT UNSIGNED")
                }
                false => (sum.checked_add(value), "BIGINT"),
            };
            self.sums[place] = Some(next.ok_or_else(|| Error::out_of_range(kind, "sum"))?);
            Ok(())
        })
    }

    fn take(&mut self, groups: usize) -> Result<Vec<Column>> {
        Ok(column(Kind::Int, self.sums.drain(..groups), Column::push_int))
    }
}

/// AVG: a count and a sum, which the client divides.
struct Both(Count, Box<dyn Aggregate>);

impl Aggregate for Both {
    fn add(&mut self, values: &Operand<'_>, places: &[u32], groups: usize) -> Result<()> {
        self.0.add(values, places, groups)?;
        self.1.add(values, places, groups)
    }

    fn take(&mut self, groups: usize) -> Result<Vec<Column>> {
        let mut columns = self.0.take(groups)?;
        columns.extend(self.1.take(groups)?);
        Ok(columns)
    }
}

/// BIT_AND, BIT_OR and BIT_XOR.
struct Bits {
    operation: ExprType,
    sums: Vec<i64>,
}

impl Aggregate for Bits {
    fn add(&mut self, values: &Operand<'_>, places: &[u32], groups: usize) -> Result<()> {
        let nothing = if self.operation == ExprType::AggBitAnd { -1 } else { 0 };
        self.sums.resize(groups, nothing);
        each::<i64>(values, places, |place, value| {
            match self.operation {
                ExprType::AggBitAnd => self.sums[place] &= value,
                ExprType::AggBitOr => self.sums[place] |= value,
                _ => self.sums[place] ^= value,
            }
            Ok(())
        })
    }

    fn take(&mut self, groups: usize) -> Result<Vec<Column>> {
        Ok(column(Kind::Int, self.sums.drain(..groups).map(Some), Column::push_int))
    }
}
