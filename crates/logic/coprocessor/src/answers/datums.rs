//! The row-wise encoding: each value is preceded by a flag that gives its type.

use crate::codec::{self, datum};
use crate::columns::{Column, Text};
use crate::context::Context;
use crate::types::{FieldType, Kind, tp};
use crate::values::{Decimal, Time, TimeKind};

/// Appends the value of a row.
pub fn write_datum(
    column: &Column,
    field: &FieldType,
    row: usize,
    context: &Context,
    out: &mut Vec<u8>,
) {
    if column.is_null(row) {
        out.push(datum::NULL);
        return;
    }
    let int = || column.get::<i64>(row).unwrap_or_default();
    let text = || column.get::<Text>(row).unwrap_or_default();
    let mut put = |flag: u8, bytes: &[u8]| {
        out.push(flag);
        out.extend_from_slice(bytes);
    };
    match field.kind() {
        Kind::Int if field.tp == tp::YEAR => put(datum::INT, &codec::comparable_int(int())),
        Kind::Int if field.is_unsigned() || field.is_named() || field.tp == tp::BIT => {
            put(datum::UNSIGNED, &int().to_be_bytes());
        }
        Kind::Int => put(datum::INT, &codec::comparable_int(int())),
        Kind::Real => {
            let value = column.get::<f64>(row).unwrap_or_default();
            put(datum::REAL, &codec::comparable_real(value));
        }
        Kind::Decimal => {
            out.push(datum::DECIMAL);
            column.get::<Decimal>(row).unwrap_or(&Decimal::default()).write_datum_of(
                field.length,
                field.decimal,
                out,
            );
        }
        Kind::Text => {
            out.push(datum::BYTES);
            codec::write_varint(text().len() as i64, out);
            out.extend_from_slice(text());
        }
        Kind::Time => {
            let time = column.get::<Time>(row).unwrap_or_default();
            let is_stored = time.kind() == TimeKind::Timestamp;
            let stored = if is_stored { time.to_utc(&context.zone) } else { Some(time) };
            put(datum::UNSIGNED, &stored.unwrap_or_default().packed().to_be_bytes());
        }
        Kind::Duration => put(datum::DURATION, &codec::comparable_int(int())),
        Kind::Json => put(datum::JSON, text()),
        Kind::Vector => put(datum::VECTOR, text()),
    }
}
