//! Single values: how the type of a column says what the bytes mean.

use crate::codec::{self, datum};
use crate::columns::Column;
use crate::context::Context;
use crate::error::{Error, Result};
use crate::types::{FieldType, Kind, tp};
use crate::values::{Decimal, JsonRef, Time, TimeKind, VectorRef};

/// How to read the values of a column.
#[derive(Clone, Copy, Debug)]
pub struct Cell {
    kind: Kind,
    /// Integers without a sign, ENUM, SET and BIT.
    is_unsigned: bool,
    time: TimeKind,
    decimals: u8,
}

impl Cell {
    /// For columns of a type.
    pub fn new(field: &FieldType) -> Self {
        let is_unsigned = field.is_unsigned() || field.is_named() || field.tp == tp::BIT;
        Self {
            kind: field.kind(),
            is_unsigned,
            time: field.time_kind(),
            decimals: field.second_decimals(),
        }
    }

    /// Appends a value as rows of format 2 have it: without a flag.
    #[inline]
    pub fn read_value(&self, data: &[u8], context: &Context, to: &mut Column) -> Result<()> {
        self.value(data, context, to).ok_or_else(|| self.corrupt())
    }

    #[cold]
    fn corrupt(&self) -> Error {
        Error::corrupt(format!("a value of kind {:?}", self.kind))
    }

    fn value(&self, data: &[u8], context: &Context, to: &mut Column) -> Option<()> {
        match self.kind {
            Kind::Int if self.is_unsigned => to.push_int(unsigned(data)? as i64),
            Kind::Int | Kind::Duration => to.push_int(signed(data)?),
            Kind::Time => self.push_time(unsigned(data)?, context, to)?,
            Kind::Real => to.push_real(codec::read_comparable_real(data)?),
            Kind::Decimal => match Decimal::read_short_datum(data) {
                Some(number) => to.push_decimal(number),
                None => to.push_decimal(Decimal::read_datum(data)?.0),
            },
            Kind::Text => to.push_bytes(data),
            Kind::Json => to.push_bytes(data.get(..JsonRef::length(data)?)?),
            Kind::Vector => to.push_bytes(VectorRef::read(data)?.bytes()),
        }
        Some(())
    }

    fn push_time(&self, packed: u64, context: &Context, to: &mut Column) -> Option<()> {
        let time = Time::from_packed(packed, self.time, self.decimals)?;
        let is_stored = self.time == TimeKind::Timestamp;
        let time = if is_stored { time.in_zone(&context.zone) } else { time };
        to.push_int(time.bits() as i64);
        Some(())
    }

    /// Appends a value with a flag, as keys, old rows and defaults have it.
    pub fn read_datum(&self, data: &[u8], context: &Context, to: &mut Column) -> Result<()> {
        self.datum(data, context, to)
            .ok_or_else(|| Error::corrupt(format!("a datum of kind {:?}: {data:02x?}", self.kind)))
    }

    fn datum(&self, data: &[u8], context: &Context, to: &mut Column) -> Option<()> {
        let (flag, rest) = data.split_first()?;
        let number = match *flag {
            datum::NULL => {
                to.push_null();
                return Some(());
            }
            datum::INT | datum::DURATION => codec::read_comparable_int(rest)?,
            datum::UNSIGNED => u64::from_be_bytes(*rest.first_chunk()?) as i64,
            datum::VAR_INT => codec::read_varint(rest)?.0,
            datum::VAR_UNSIGNED => codec::read_uvarint(rest)?.0 as i64,
            datum::KEY_BYTES if self.kind == Kind::Text => {
                to.push_bytes(&base::codec::decode_bytes(rest)?.0);
                return Some(());
            }
            datum::BYTES if self.kind == Kind::Text => {
                let (length, head) = codec::read_varint(rest)?;
                to.push_bytes(rest.get(head..)?.get(..usize::try_from(length).ok()?)?);
                return Some(());
            }
            datum::REAL if self.kind == Kind::Real => return self.value(rest, context, to),
            datum::DECIMAL if self.kind == Kind::Decimal => return self.value(rest, context, to),
            datum::JSON if self.kind == Kind::Json => return self.value(rest, context, to),
            datum::VECTOR if self.kind == Kind::Vector => return self.value(rest, context, to),
            _ => return None,
        };
        match self.kind {
            Kind::Int | Kind::Duration => to.push_int(number),
            Kind::Time => self.push_time(number as u64, context, to)?,
            _ => return None,
        }
        Some(())
    }
}

/// An integer in 1, 2, 4 or 8 bytes.
fn unsigned(data: &[u8]) -> Option<u64> {
    Some(match data.len() {
        1 => data[0].into(),
        2 => u16::from_le_bytes(*data.first_chunk()?).into(),
        4 => u32::from_le_bytes(*data.first_chunk()?).into(),
        8 => u64::from_le_bytes(*data.first_chunk()?),
        _ => return None,
    })
}

fn signed(data: &[u8]) -> Option<i64> {
    Some(match data.len() {
        1 => i64::from(data[0] as i8),
        2 => i16::from_le_bytes(*data.first_chunk()?).into(),
        4 => i32::from_le_bytes(*data.first_chunk()?).into(),
        8 => i64::from_le_bytes(*data.first_chunk()?),
        _ => return None,
    })
}
