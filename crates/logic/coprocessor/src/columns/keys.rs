//! Values as bytes whose order is that of the values: for sorting, and for finding equal ones.
//!
//! No key is the beginning of another one, so keys of several columns can be joined.

use std::cmp::Ordering;

use super::{Column, Slots, Text, Value};
use crate::codec::{comparable_int, comparable_real};
use crate::error::Result;
use crate::types::{FieldType, Kind};
use crate::values::{Decimal, Json, Part, Time, Vector, View};

/// The flag byte of a NULL, which sorts before all values.
const NULL: u8 = 0;
const VALUE: u8 = 1;

impl Column {
    /// Appends the sort key of a row. A text gets the sort key of its collation.
    pub fn write_key(&self, field: &FieldType, row: usize, out: &mut Vec<u8>) -> Result<()> {
        if self.is_null(row) {
            out.push(NULL);
            return Ok(());
        }
        out.push(VALUE);
        let int = |slots| i64::get(slots, row);
        match field.kind() {
            Kind::Int if field.is_unsigned() || field.is_named() => {
                out.extend_from_slice(&int(i64::slots(&self.slots)).to_be_bytes());
            }
            Kind::Int | Kind::Duration => {
                out.extend_from_slice(&comparable_int(int(i64::slots(&self.slots))));
            }
            Kind::Real => {
                let value = f64::get(f64::slots(&self.slots), row);
                out.extend_from_slice(&comparable_real(value));
            }
            Kind::Decimal => Decimal::get(Decimal::slots(&self.slots), row).write_key(out),
            Kind::Text => {
                let text = Text::get(Text::slots(&self.slots), row);
                base::codec::encode_bytes_to(&field.collate()?.key(text), out);
            }
            Kind::Time => {
                let time = Time::get(Time::slots(&self.slots), row);
                out.extend_from_slice(&(time.bits() >> 4).to_be_bytes());
            }
            Kind::Json => write_document(Json::get(Json::slots(&self.slots), row).root()?, out)?,
            Kind::Vector => {
                for float in Vector::get(Vector::slots(&self.slots), row).floats() {
                    out.push(VALUE);
                    out.extend_from_slice(&comparable_real(float.into()));
                }
                out.push(NULL);
            }
        }
        Ok(())
    }

    /// The order of the keys of two rows, where it is known sooner than the keys.
    #[inline]
    pub fn order(&self, field: &FieldType, a: usize, b: usize) -> Option<Ordering> {
        if self.is_null(a) || self.is_null(b) {
            return Some(self.is_null(b).cmp(&self.is_null(a)));
        }
        Some(match (&self.slots, field.kind()) {
            (Slots::Ints(ints), Kind::Time) => (ints[a] as u64 >> 4).cmp(&(ints[b] as u64 >> 4)),
            (Slots::Ints(ints), Kind::Int) if field.is_unsigned() || field.is_named() => {
                (ints[a] as u64).cmp(&(ints[b] as u64))
            }
            (Slots::Ints(ints), _) => ints[a].cmp(&ints[b]),
            (Slots::Reals(reals), _) => reals[a].partial_cmp(&reals[b])?,
            (Slots::Decimals(decimals), _) => decimals[a].cmp(&decimals[b]),
            (Slots::Texts(texts), Kind::Text) => {
                field.collate().ok()?.compare(texts.get(a), texts.get(b))
            }
            (Slots::Texts(_), _) => return None,
        })
    }

    /// Appends a key that tells equal values from others, and has no order. That spares a text the
    /// second copy.
    #[inline]
    pub fn write_identity(&self, field: &FieldType, row: usize, out: &mut Vec<u8>) -> Result<()> {
        if field.kind() != Kind::Text || self.is_null(row) {
            return self.write_key(field, row, out);
        }
        out.extend_from_slice(&[VALUE, 0, 0, 0, 0]);
        let start = out.len();
        field.collate()?.write_key(Text::get(Text::slots(&self.slots), row), usize::MAX, out);
        let length = (out.len() - start) as u32;
        out[start - 4..start].copy_from_slice(&length.to_le_bytes());
        Ok(())
    }
}

/// The order of documents is that of [`Part::compare`].
fn write_document(part: Part<'_>, out: &mut Vec<u8>) -> Result<()> {
    let view = part.view()?;
    out.push(view.rank());
    match view {
        View::Null => {}
        View::Int(number) => write_number(number as f64, number.into(), out),
        View::Unsigned(number) => write_number(number as f64, number.into(), out),
        View::Real(number) => write_number(number, number as i128, out),
        View::Text(bytes) | View::Opaque(_, bytes) => base::codec::encode_bytes_to(bytes, out),
        View::Bool(value) => out.push(u8::from(value)),
        View::Time(time) => out.extend_from_slice(&(time.bits() >> 4).to_be_bytes()),
        View::Duration(time, _) => out.extend_from_slice(&comparable_int(time.0)),
        View::Array(items) => {
            for item in items.values() {
                out.push(VALUE);
                write_document(item?, out)?;
            }
            out.push(NULL);
        }
        View::Object(members) => {
            out.extend_from_slice(&(members.count() as u32).to_be_bytes());
            for member in members.members() {
                let (name, value) = member?;
                base::codec::encode_bytes_to(name, out);
                write_document(value, out)?;
            }
        }
    }
    Ok(())
}

/// A double has no room for all integers: the whole part decides between those that it takes for
/// equal.
fn write_number(number: f64, whole: i128, out: &mut Vec<u8>) {
    out.extend_from_slice(&comparable_real(number));
    out.extend_from_slice(&(whole as u128 ^ 1 << 127).to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::columns::Output;
    use crate::types::{flag, tp};
    use crate::values::{Parts, TimeKind};

    fn sorted<O: Output>(tp: i32, values: impl IntoIterator<Item = O>) -> bool {
        let field = FieldType { collation: -45, ..FieldType::new(tp) };
        sorted_as(&field, values)
    }

    /// Behind a NULL, by their keys and by the order of rows.
    fn sorted_as<O: Output>(field: &FieldType, values: impl IntoIterator<Item = O>) -> bool {
        let mut column = Column::new(field.kind(), 0);
        column.push_null();
        values.into_iter().for_each(|value| column.push_from(&Column::of(value), 0));
        let key = |row| {
            let mut key = Vec::new();
            column.write_key(field, row, &mut key).unwrap();
            key
        };
        let mut pairs = (0..column.len()).flat_map(|a| (0..column.len()).map(move |b| (a, b)));
        pairs.all(|(a, b)| {
            let known = column.order(field, a, b);
            key(a).cmp(&key(b)) == a.cmp(&b)
                && (known == Some(a.cmp(&b)) || known.is_none() && field.kind() == Kind::Json)
        })
    }

    #[test]
    fn keys_have_the_order_of_the_values() {
        assert!(sorted(tp::LONG_LONG, [i64::MIN, -1, 0, 1]));
        let unsigned = FieldType { flag: flag::UNSIGNED, ..FieldType::new(tp::LONG_LONG) };
        assert!(sorted_as(&unsigned, [0, 1, i64::MIN, -1]));
        let year = |year| Time::new(Parts { year, ..Parts::default() }, TimeKind::DateTime, 0);
        assert!(sorted(tp::DATETIME, [0, 2024, 9999].map(year)));
        assert!(sorted(tp::DOUBLE, [f64::MIN, -0.5, 0.0, 0.5]));
        let decimals = ["-10000000000", "-1.5", "-0.000000000001", "0", "0.5", "1", "9999999999.1"];
        assert!(sorted(tp::DECIMAL, decimals.map(|text| Decimal::parse(text.as_bytes()).0)));
        assert!(sorted(tp::VARCHAR, ["", "A", "ab", "AC"].map(str::to_owned)));
        let documents = ["null", "1", "1.5", "9007199254740992", "9007199254740993", r#""a""#];
        assert!(sorted(tp::JSON, documents.map(|text| Json::parse(text.as_bytes()).unwrap())));
    }
}
