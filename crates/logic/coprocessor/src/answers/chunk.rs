//! Columns one behind the other, little endian.

use crate::columns::{Column, Slots, Texts};
use crate::types::{FieldType, Kind, tp};
use crate::values::Time;

/// Appends a column: rows, NULLs, their map, offsets, values.
pub(super) fn write_column(column: &Column, field: &FieldType, out: &mut Vec<u8>) {
    out.extend_from_slice(&(column.len() as u32).to_le_bytes());
    out.extend_from_slice(&(column.nulls.count() as u32).to_le_bytes());
    if column.nulls.count() > 0 {
        column.nulls.write_chunk(out);
    }
    match &column.slots {
        Slots::Ints(values) if field.tp == tp::ENUM => {
            write_texts(&names(column, values, field), out)
        }
        Slots::Ints(values) if field.tp == tp::BIT => {
            write_texts(&bits(column, values, field), out)
        }
        Slots::Ints(values) if field.kind() == Kind::Time => {
            // A value may come from an argument with other decimals than the column.
            let shown = |value: &i64| match field.decimal {
                -1 => *value as u64,
                _ => {
                    let time = Time::from_bits(*value as u64);
                    time.with(field.time_kind(), field.second_decimals()).bits()
                }
            };
            write_slots(values, |value| shown(value).to_le_bytes(), out);
        }
        Slots::Ints(values) => write_slots(values, |value| value.to_le_bytes(), out),
        Slots::Reals(values) if field.tp == tp::FLOAT => {
            write_slots(values, |value| (*value as f32).to_le_bytes(), out);
        }
        Slots::Reals(values) => write_slots(values, |value| value.to_le_bytes(), out),
        Slots::Decimals(values) => values.iter().for_each(|value| value.write_chunk(out)),
        Slots::Texts(texts) => write_texts(texts, out),
    }
}

/// Appends fixed-width values of `N` bytes.
fn write_slots<T, const N: usize>(values: &[T], bytes: impl Fn(&T) -> [u8; N], out: &mut Vec<u8>) {
    let start = out.len();
    out.resize(start + values.len() * N, 0);
    let (slots, _) = out[start..].as_chunks_mut();
    slots.iter_mut().zip(values).for_each(|(slot, value)| *slot = bytes(value));
}

fn write_texts(texts: &Texts, out: &mut Vec<u8>) {
    out.extend_from_slice(&0u64.to_le_bytes());
    write_slots(texts.ends(), |end| (*end as u64).to_le_bytes(), out);
    out.extend_from_slice(texts.bytes());
}

/// An ENUM: its number and its name.
fn names(column: &Column, values: &[i64], field: &FieldType) -> Texts {
    texts(column, values, |value| {
        [&value.to_le_bytes()[..], field.name_of(value).as_bytes()].concat()
    })
}

/// A BIT: as many bytes as its length needs, big endian.
fn bits(column: &Column, values: &[i64], field: &FieldType) -> Texts {
    texts(column, values, |value| field.bytes_of(value))
}

fn texts(column: &Column, values: &[i64], text: impl Fn(u64) -> Vec<u8>) -> Texts {
    let mut texts = Texts::with_capacity(values.len());
    for (row, value) in values.iter().enumerate() {
        let text = if column.is_null(row) { Vec::new() } else { text(*value as u64) };
        texts.push(&text);
    }
    texts
}
