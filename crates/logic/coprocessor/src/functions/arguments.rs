//! The arguments that a function receives: evaluated columns, or branches to evaluate.

use std::borrow::Cow;

use crate::columns::{Column, Value};
use crate::error::Result;

/// The values of an expression: a value per row, or a single constant.
#[derive(Clone, Debug)]
pub struct Operand<'a> {
    pub(crate) column: Cow<'a, Column>,
    pub(crate) is_constant: bool,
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

/// The arguments of a function that evaluates some of them for some rows only.
pub struct Branches<'a> {
    pub(crate) arguments: usize,
    pub(crate) rows: usize,
    pub(crate) evaluate: EvaluateBranch<'a>,
}

/// Gives the values of an argument in the listed rows.
type EvaluateBranch<'a> = &'a dyn Fn(usize, &[u32]) -> Result<Column>;

impl Branches<'_> {
    /// How many arguments there are.
    pub fn len(&self) -> usize {
        self.arguments
    }

    /// Whether there is no argument.
    pub fn is_empty(&self) -> bool {
        self.arguments == 0
    }

    /// How many rows there are.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// The values of an argument in these rows, in their order. There must be a row.
    pub fn evaluate(&self, argument: usize, rows: &[u32]) -> Result<Column> {
        assert!(!rows.is_empty(), "a branch without rows is not evaluated");
        (self.evaluate)(argument, rows)
    }
}

/// The arguments of a call behind the first one, sorted into constants and others.
#[derive(Debug)]
pub struct Items {
    /// The values of the constants.
    pub(crate) constants: Column,
    /// The places of the constants among the arguments, in ascending order.
    pub(crate) constant_places: Vec<usize>,
    /// The other arguments, in ascending order. A row has their values behind the first argument.
    pub(crate) varying_places: Vec<usize>,
}
