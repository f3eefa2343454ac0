//! Columns: the values of one type in many rows, and which of them are NULL.

mod keys;
mod nulls;
mod texts;
mod typed;

pub use nulls::Nulls;
pub use texts::Texts;
pub use typed::{Output, Text, Value};

use crate::types::Kind;
use crate::values::Decimal;

/// Values of one type. A NULL has a slot too, whose content means nothing.
#[derive(Clone, Debug)]
pub struct Column {
    /// Which rows are NULL.
    pub nulls: Nulls,
    /// The values.
    pub slots: Slots,
}

/// How values lie in memory. Several types share a form.
#[derive(Clone, Debug)]
pub enum Slots {
    /// Integers, TIMEs in nanoseconds, and DATEs as in chunks.
    Ints(Vec<i64>),
    /// Doubles.
    Reals(Vec<f64>),
    /// DECIMALs.
    Decimals(Vec<Decimal>),
    /// Texts, JSON, vectors.
    Texts(Texts),
}

impl Column {
    /// An empty column with room for so many rows.
    pub fn new(kind: Kind, rows: usize) -> Self {
        let slots = match kind {
            Kind::Int | Kind::Time | Kind::Duration => Slots::Ints(Vec::with_capacity(rows)),
            Kind::Real => Slots::Reals(Vec::with_capacity(rows)),
            Kind::Decimal => Slots::Decimals(Vec::with_capacity(rows)),
            Kind::Text | Kind::Json | Kind::Vector => Slots::Texts(Texts::with_capacity(rows)),
        };
        Self { nulls: Nulls::default(), slots }
    }

    /// A column of one row.
    pub fn of(value: impl Output) -> Self {
        let mut column = Self::new(value.kind(), 1);
        value.put(&mut column).expect("a plain value is no error");
        column
    }

    /// How many rows it has.
    pub fn len(&self) -> usize {
        self.nulls.len()
    }

    /// Whether it has no row.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether a row is NULL.
    pub fn is_null(&self, row: usize) -> bool {
        self.nulls.get(row)
    }

    /// The value of a row, `None` for NULL.
    pub fn get<V: Value>(&self, row: usize) -> Option<V::Ref<'_>> {
        (!self.is_null(row)).then(|| V::get(V::slots(&self.slots), row))
    }

    /// Appends a NULL.
    pub fn push_null(&mut self) {
        self.nulls.push(true);
        match &mut self.slots {
            Slots::Ints(slots) => slots.push(0),
            Slots::Reals(slots) => slots.push(0.0),
            Slots::Decimals(slots) => slots.push(Decimal::default()),
            Slots::Texts(slots) => slots.push(&[]),
        }
    }

    /// Appends an integer, a TIME in nanoseconds, or a DATE as in chunks.
    pub fn push_int(&mut self, value: i64) {
        let Slots::Ints(slots) = &mut self.slots else { unreachable!("not a column of integers") };
        slots.push(value);
        self.nulls.push(false);
    }

    /// Appends a double.
    pub fn push_real(&mut self, value: f64) {
        let Slots::Reals(slots) = &mut self.slots else { unreachable!("not a column of doubles") };
        slots.push(value);
        self.nulls.push(false);
    }

    /// Appends a DECIMAL.
    pub fn push_decimal(&mut self, value: Decimal) {
        let Slots::Decimals(slots) = &mut self.slots else { unreachable!("not of DECIMALs") };
        slots.push(value);
        self.nulls.push(false);
    }

    /// Appends a text, or the bytes of a document or a vector.
    pub fn push_bytes(&mut self, value: &[u8]) {
        let Slots::Texts(slots) = &mut self.slots else { unreachable!("not a column of texts") };
        slots.push(value);
        self.nulls.push(false);
    }

    /// Appends a row of another column of the same kind.
    pub fn push_from(&mut self, other: &Self, row: usize) {
        match (&mut self.slots, &other.slots) {
            (Slots::Ints(to), Slots::Ints(from)) => to.push(from[row]),
            (Slots::Reals(to), Slots::Reals(from)) => to.push(from[row]),
            (Slots::Decimals(to), Slots::Decimals(from)) => to.push(from[row]),
            (Slots::Texts(to), Slots::Texts(from)) => to.push(from.get(row)),
            _ => unreachable!("columns of different kinds"),
        }
        self.nulls.push(other.is_null(row));
    }

    /// Whether a row is a copy of a row of another column.
    pub fn is_copy(&self, row: usize, other: &Self, of: usize) -> bool {
        self.is_null(row) == other.is_null(of)
            && match (&self.slots, &other.slots) {
                (Slots::Ints(a), Slots::Ints(b)) => a[row] == b[of],
                (Slots::Reals(a), Slots::Reals(b)) => a[row].to_bits() == b[of].to_bits(),
                (Slots::Decimals(a), Slots::Decimals(b)) => {
                    a[row] == b[of] && a[row].shown() == b[of].shown()
                }
                (Slots::Texts(a), Slots::Texts(b)) => a.get(row) == b.get(of),
                _ => false,
            }
    }

    /// The rows with these numbers.
    #[must_use]
    pub fn pick(&self, rows: &[u32]) -> Self {
        let at = |row: &u32| *row as usize;
        let slots = match &self.slots {
            Slots::Ints(slots) => Slots::Ints(rows.iter().map(|r| slots[at(r)]).collect()),
            Slots::Reals(slots) => Slots::Reals(rows.iter().map(|r| slots[at(r)]).collect()),
            Slots::Decimals(slots) => Slots::Decimals(rows.iter().map(|r| slots[at(r)]).collect()),
            Slots::Texts(slots) => Slots::Texts(slots.pick(rows)),
        };
        Self { nulls: self.nulls.pick(rows), slots }
    }

    /// Keeps the first rows.
    pub fn truncate(&mut self, rows: usize) {
        self.nulls.truncate(rows);
        match &mut self.slots {
            Slots::Ints(slots) => slots.truncate(rows),
            Slots::Reals(slots) => slots.truncate(rows),
            Slots::Decimals(slots) => slots.truncate(rows),
            Slots::Texts(slots) => slots.truncate(rows),
        }
    }

    /// A column of the same form without rows.
    #[must_use]
    pub fn emptied(&self) -> Self {
        let slots = match &self.slots {
            Slots::Ints(_) => Slots::Ints(Vec::new()),
            Slots::Reals(_) => Slots::Reals(Vec::new()),
            Slots::Decimals(_) => Slots::Decimals(Vec::new()),
            Slots::Texts(_) => Slots::Texts(Texts::default()),
        };
        Self { nulls: Nulls::default(), slots }
    }

    /// The memory size of the column's values, in bytes.
    pub fn memory(&self) -> usize {
        match &self.slots {
            Slots::Ints(slots) => slots.len() * 8,
            Slots::Reals(slots) => slots.len() * 8,
            Slots::Decimals(slots) => slots.len() * size_of::<Decimal>(),
            Slots::Texts(slots) => slots.memory(),
        }
    }
}

/// Rows as columns of the same length.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// One for each column of the schema.
    pub columns: Vec<Column>,
    /// How many rows there are, also without any column.
    pub rows: usize,
}

impl Batch {
    /// The rows with these numbers.
    #[must_use]
    pub fn pick(&self, rows: &[u32]) -> Self {
        let columns = self.columns.iter().map(|column| column.pick(rows)).collect();
        Self { columns, rows: rows.len() }
    }

    /// Appends a row of another batch with the same columns. An empty batch takes its columns over.
    pub fn push_from(&mut self, other: &Self, row: usize) {
        if self.columns.is_empty() {
            self.columns = other.columns.iter().map(Column::emptied).collect();
        }
        self.columns.iter_mut().zip(&other.columns).for_each(|(to, from)| to.push_from(from, row));
        self.rows += 1;
    }

    /// Keeps the first rows.
    pub fn truncate(&mut self, rows: usize) {
        if rows < self.rows {
            self.rows = rows;
            self.columns.iter_mut().for_each(|column| column.truncate(rows));
        }
    }

    /// The memory size of the batch's values, in bytes.
    pub fn memory(&self) -> usize {
        self.columns.iter().map(Column::memory).sum()
    }
}
