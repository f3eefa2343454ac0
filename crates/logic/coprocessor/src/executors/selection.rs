//! WHERE: rows for which all conditions are true.

use super::{Executor, Run};
use crate::columns::{Batch, Slots, Text};
use crate::context::Context;
use crate::error::Result;
use crate::expressions::{Expression, Operand};
use crate::functions::real_of_text;
use crate::types::{FieldType, Kind};
use crate::values::{Decimal, Json};

/// Filters rows.
pub struct Selection {
    child: Box<dyn Executor>,
    conditions: Vec<Expression>,
}

impl Selection {
    /// Rows of `child` for which all conditions are true.
    pub fn new(child: Box<dyn Executor>, conditions: Vec<Expression>) -> Self {
        Self { child, conditions }
    }
}

impl Executor for Selection {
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
        let Some(mut batch) = self.child.next(run)? else { return Ok(None) };
        // A condition is evaluated on what passed those before it: errors and warnings depend on
        // that.
        for condition in &self.conditions {
            if batch.rows == 0 {
                break;
            }
            let values = run.context.allowance.scope(|| condition.evaluate(run.context, &batch))?;
            let passed = passed(run.context, &values, condition.field.kind(), batch.rows as u32)?;
            if passed.len() < batch.rows {
                run.context.allowance.spend(batch.memory())?;
                batch = batch.pick(&passed);
            }
        }
        Ok(Some(batch))
    }
}

/// The rows for which a condition is true.
fn passed(context: &Context, values: &Operand<'_>, kind: Kind, rows: u32) -> Result<Vec<u32>> {
    let column = values.column();
    if let (Kind::Int, Slots::Ints(numbers)) = (kind, &column.slots)
        && !values.is_constant()
        && column.nulls.count() == 0
    {
        return Ok((0..rows).zip(numbers).filter(|(_, v)| **v != 0).map(|(row, _)| row).collect());
    }
    let mut passed = Vec::new();
    for row in 0..rows {
        if truth(context, values, kind, row as usize)? == Some(true) {
            passed.push(row);
        }
    }
    Ok(passed)
}

/// Whether a value is not 0; `None` for NULL. A text is cast to a double, with all that this says.
fn truth(context: &Context, values: &Operand<'_>, kind: Kind, row: usize) -> Result<Option<bool>> {
    Ok(match kind {
        Kind::Int | Kind::Duration => values.get::<i64>(row).map(|value| value != 0),
        Kind::Time => values.get::<i64>(row).map(|value| value >> 4 != 0),
        Kind::Real => values.get::<f64>(row).map(|value| value != 0.0),
        Kind::Decimal => values.get::<Decimal>(row).map(|value| !value.is_zero()),
        Kind::Text => {
            let number = values.get::<Text>(row).map(|text| real_of_text(context, text));
            number.transpose()?.map(|number| number != 0.0)
        }
        Kind::Json => {
            values.get::<Json>(row).map(|json| json.view()).transpose()?.map(|view| !view.is_zero())
        }
        Kind::Vector => values.column().get::<Text>(values.at(row)).map(|vector| vector.len() > 4),
    })
}
