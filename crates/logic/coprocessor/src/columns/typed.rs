//! Values as functions take and give them.
//!
//! A function names the types of its arguments by [`Value`]: `i64`, `f64`, [`Decimal`], [`Text`],
//! [`Time`], [`Duration`], [`Json`] and [`Vector`]. The result is an [`Output`]: a value of these
//! types, a `bool`, a `String`, or an `Option` (NULL) or a `Result` of such a value.

use super::{Column, Slots, Texts};
use crate::error::Result;
use crate::types::Kind;
use crate::values::{Decimal, Duration, Json, JsonRef, Time, Vector, VectorRef};

/// The type of an argument.
pub trait Value: 'static {
    /// The kind of column that stores values of this type.
    const KIND: Kind;
    /// The form in which a function receives a value.
    type Ref<'a>: Copy;
    /// The container that stores the values of a column.
    type Slots;
    /// The values of a column of this kind.
    fn slots(slots: &Slots) -> &Self::Slots;
    /// The value of a row.
    fn get(slots: &Self::Slots, row: usize) -> Self::Ref<'_>;
}

/// Text and bytes: functions see `&[u8]` and give a `Vec<u8>` or a `String`.
#[derive(Debug)]
pub struct Text;

fn ints(slots: &Slots) -> &Vec<i64> {
    let Slots::Ints(slots) = slots else { unreachable!("the plan was checked: integers") };
    slots
}

fn texts(slots: &Slots) -> &Texts {
    let Slots::Texts(slots) = slots else { unreachable!("the plan was checked: texts") };
    slots
}

impl Value for i64 {
    const KIND: Kind = Kind::Int;
    type Ref<'a> = i64;
    type Slots = Vec<i64>;
    fn slots(slots: &Slots) -> &Vec<i64> {
        ints(slots)
    }
    fn get(slots: &Vec<i64>, row: usize) -> i64 {
        slots[row]
    }
}

impl Value for f64 {
    const KIND: Kind = Kind::Real;
    type Ref<'a> = f64;
    type Slots = Vec<f64>;
    fn slots(slots: &Slots) -> &Vec<f64> {
        let Slots::Reals(slots) = slots else { unreachable!("the plan was checked: doubles") };
        slots
    }
    fn get(slots: &Vec<f64>, row: usize) -> f64 {
        slots[row]
    }
}

impl Value for Decimal {
    const KIND: Kind = Kind::Decimal;
    type Ref<'a> = &'a Decimal;
    type Slots = Vec<Decimal>;
    fn slots(slots: &Slots) -> &Vec<Decimal> {
        let Slots::Decimals(slots) = slots else { unreachable!("the plan was checked: decimals") };
        slots
    }
    fn get(slots: &Vec<Decimal>, row: usize) -> &Decimal {
        &slots[row]
    }
}

impl Value for Text {
    const KIND: Kind = Kind::Text;
    type Ref<'a> = &'a [u8];
    type Slots = Texts;
    fn slots(slots: &Slots) -> &Texts {
        texts(slots)
    }
    fn get(slots: &Texts, row: usize) -> &[u8] {
        slots.get(row)
    }
}

impl Value for Time {
    const KIND: Kind = Kind::Time;
    type Ref<'a> = Time;
    type Slots = Vec<i64>;
    fn slots(slots: &Slots) -> &Vec<i64> {
        ints(slots)
    }
    fn get(slots: &Vec<i64>, row: usize) -> Time {
        Time::from_bits(slots[row] as u64)
    }
}

impl Value for Duration {
    const KIND: Kind = Kind::Duration;
    type Ref<'a> = Duration;
    type Slots = Vec<i64>;
    fn slots(slots: &Slots) -> &Vec<i64> {
        ints(slots)
    }
    fn get(slots: &Vec<i64>, row: usize) -> Duration {
        Duration(slots[row])
    }
}

impl Value for Json {
    const KIND: Kind = Kind::Json;
    type Ref<'a> = JsonRef<'a>;
    type Slots = Texts;
    fn slots(slots: &Slots) -> &Texts {
        texts(slots)
    }
    fn get(slots: &Texts, row: usize) -> JsonRef<'_> {
        JsonRef::new(slots.get(row))
    }
}

impl Value for Vector {
    const KIND: Kind = Kind::Vector;
    type Ref<'a> = VectorRef<'a>;
    type Slots = Texts;
    fn slots(slots: &Slots) -> &Texts {
        texts(slots)
    }
    fn get(slots: &Texts, row: usize) -> VectorRef<'_> {
        VectorRef::new(slots.get(row))
    }
}

/// The result of a function for a row.
pub trait Output {
    /// The kind of column that stores the result.
    const KIND: Kind;
    /// Appends it.
    fn put(self, column: &mut Column) -> Result<()>;
    /// How it lies in a column.
    fn kind(&self) -> Kind {
        Self::KIND
    }
}

impl Output for i64 {
    const KIND: Kind = Kind::Int;
    fn put(self, column: &mut Column) -> Result<()> {
        column.push_int(self);
        Ok(())
    }
}

impl Output for u64 {
    const KIND: Kind = Kind::Int;
    fn put(self, column: &mut Column) -> Result<()> {
        column.push_int(self as i64);
        Ok(())
    }
}

impl Output for bool {
    const KIND: Kind = Kind::Int;
    fn put(self, column: &mut Column) -> Result<()> {
        column.push_int(i64::from(self));
        Ok(())
    }
}

impl Output for f64 {
    const KIND: Kind = Kind::Real;
    fn put(self, column: &mut Column) -> Result<()> {
        column.push_real(self);
        Ok(())
    }
}

impl Output for Decimal {
    const KIND: Kind = Kind::Decimal;
    fn put(self, column: &mut Column) -> Result<()> {
        column.push_decimal(self);
        Ok(())
    }
}

impl Output for Vec<u8> {
    const KIND: Kind = Kind::Text;
    fn put(self, column: &mut Column) -> Result<()> {
        column.push_bytes(&self);
        Ok(())
    }
}

impl Output for String {
    const KIND: Kind = Kind::Text;
    fn put(self, column: &mut Column) -> Result<()> {
        column.push_bytes(self.as_bytes());
        Ok(())
    }
}

impl Output for Time {
    const KIND: Kind = Kind::Time;
    fn put(self, column: &mut Column) -> Result<()> {
        column.push_int(self.bits() as i64);
        Ok(())
    }
}

impl Output for Duration {
    const KIND: Kind = Kind::Duration;
    fn put(self, column: &mut Column) -> Result<()> {
        column.push_int(self.0);
        Ok(())
    }
}

impl Output for Json {
    const KIND: Kind = Kind::Json;
    fn put(self, column: &mut Column) -> Result<()> {
        column.push_bytes(&self.0);
        Ok(())
    }
}

impl Output for Vector {
    const KIND: Kind = Kind::Vector;
    fn put(self, column: &mut Column) -> Result<()> {
        let mut bytes = Vec::new();
        self.write(&mut bytes);
        column.push_bytes(&bytes);
        Ok(())
    }
}

impl<O: Output> Output for Option<O> {
    const KIND: Kind = O::KIND;
    fn put(self, column: &mut Column) -> Result<()> {
        match self {
            Some(value) => value.put(column)?,
            None => column.push_null(),
        }
        Ok(())
    }
}

impl<O: Output> Output for Result<O> {
    const KIND: Kind = O::KIND;
    fn put(self, column: &mut Column) -> Result<()> {
        self?.put(column)
    }
}
