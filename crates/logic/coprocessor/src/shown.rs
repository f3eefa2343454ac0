//! TiDB's keys and rows for people who look at them by hand.
//!
//! ```text
//!   t ‹table› _r ‹handle›                record of table 45, handle 7
//!   t ‹table› _i ‹index› ‹datums›        entry of table 45, index 2: 7, "abc"
//!   m ‹name› h ‹field›                   meta data "DB:1", field "Table:45"
//! ```

use base::codec::decode_bytes;
use jiff::tz::TimeZone;

use crate::codec::{self, datum, read_comparable_int};
use crate::columns::{Column, Text};
use crate::context::{Context, Surroundings};
use crate::error::Result;
use crate::rows::{Columns, Record, TableRows, check_columns, split_key, take_datum};
use crate::source::Pair;
use crate::tipb;
use crate::types::{FieldType, Kind};
use crate::values::{Decimal, Duration, Json, JsonRef, Time, Vector, VectorRef};

/// How bytes are to be written.
pub type Quote<'a> = &'a dyn Fn(&[u8]) -> String;

/// Bytes before the first datum of an entry: `t`, the table, `_i`, the index.
const INDEX_PREFIX: usize = 19;

/// Describes a key; none if TiDB has no such keys.
pub fn key(key: &[u8], quote: Quote<'_>) -> Option<String> {
    if let Some((table, handle)) = split_key(key, b"_r") {
        return Some(format!("record of table {table}, handle {}", self::handle(handle, quote)?));
    }
    if let Some((table, rest)) = split_key(key, b"_i") {
        let index = read_comparable_int(rest)?;
        return Some(format!(
            "entry of table {table}, index {index}: {}",
            datums(key.get(INDEX_PREFIX..)?, quote)?
        ));
    }
    let (name, taken) = decode_bytes(key.strip_prefix(b"m")?)?;
    let (kind, field) = key[1 + taken..].split_first_chunk::<8>()?;
    let name = quote(&name);
    Some(match kind[7] {
        b'h' => format!("meta data {name}, field {}", quote(&decode_bytes(field)?.0)),
        _ => format!("meta data {name}"),
    })
}

/// The handle of a record: an integer, or the columns of a clustered key.
pub fn handle(handle: &[u8], quote: Quote<'_>) -> Option<String> {
    if handle.len() == 8 {
        return read_comparable_int(handle).map(|handle| handle.to_string());
    }
    datums(handle, quote).map(|columns| format!("({columns})"))
}

fn datums(mut data: &[u8], quote: Quote<'_>) -> Option<String> {
    let mut shown = Vec::new();
    while !data.is_empty() {
        shown.push(one_datum(take_datum(&mut data).ok()?, quote)?);
    }
    Some(shown.join(", "))
}

fn one_datum(data: &[u8], quote: Quote<'_>) -> Option<String> {
    let (flag, rest) = data.split_first()?;
    Some(match *flag {
        datum::NULL => "NULL".to_owned(),
        datum::KEY_BYTES => quote(&decode_bytes(rest)?.0),
        datum::BYTES => quote(&rest[codec::read_varint(rest)?.1..]),
        datum::INT => read_comparable_int(rest)?.to_string(),
        datum::UNSIGNED => u64::from_be_bytes(*rest.first_chunk()?).to_string(),
        datum::REAL => codec::read_comparable_real(rest)?.to_string(),
        datum::DECIMAL => Decimal::read_datum(rest)?.0.to_string(),
        datum::DURATION => Duration(read_comparable_int(rest)?).to_text(6),
        datum::VAR_INT => codec::read_varint(rest)?.0.to_string(),
        datum::VAR_UNSIGNED => codec::read_uvarint(rest)?.0.to_string(),
        datum::JSON => JsonRef::new(rest).to_text().ok()?,
        _ => quote(data),
    })
}

/// The columns of a record, as their types say. `primary` are those of a clustered key. Times of
/// type TIMESTAMP are shown in UTC.
pub fn columns(
    columns: &[tipb::ColumnInfo],
    primary: &[i64],
    key: &[u8],
    value: &[u8],
    quote: Quote<'_>,
) -> Result<Vec<String>> {
    check_columns(columns)?;
    let surroundings = Surroundings { clock: || 0, zone: TimeZone::UTC, seed: 0 };
    let context = Context::new(&tipb::DagRequest::default(), &surroundings)?;
    let types: Vec<_> = columns.iter().map(FieldType::from).collect();
    let mut found: Vec<_> = types.iter().map(|field| Column::new(field.kind(), 1)).collect();
    let pair = Pair { key, value, commit_ts: 0 };
    TableRows::new(columns, primary, &[]).read(&pair, &context, &mut found)?;
    types.iter().zip(&found).map(|(field, column)| cell(field, column, quote)).collect()
}

fn cell(field: &FieldType, column: &Column, quote: Quote<'_>) -> Result<String> {
    let shown = match field.kind() {
        Kind::Int => column.get::<i64>(0).map(|number| match number as u64 {
            bits if field.is_named() => quote(field.name_of(bits).as_bytes()),
            bits if field.is_unsigned() => bits.to_string(),
            _ => number.to_string(),
        }),
        Kind::Real => column.get::<f64>(0).map(|real| real.to_string()),
        Kind::Decimal => column.get::<Decimal>(0).map(ToString::to_string),
        Kind::Text => column.get::<Text>(0).map(quote),
        Kind::Time => column.get::<Time>(0).map(|time| time.to_string()),
        Kind::Duration => {
            column.get::<Duration>(0).map(|time| time.to_text(field.second_decimals()))
        }
        Kind::Json => column.get::<Json>(0).map(JsonRef::to_text).transpose()?,
        Kind::Vector => column.get::<Vector>(0).map(vector),
    };
    Ok(shown.unwrap_or_else(|| "NULL".to_owned()))
}

fn vector(vector: VectorRef<'_>) -> String {
    let floats: Vec<_> = vector.floats().map(|float| float.to_string()).collect();
    format!("[{}]", floats.join(","))
}

/// The columns of a record with unknown types: the id and the displayed value of each column.
/// Numbers in rows of format 2 cannot be told from text, and are shown as bytes.
pub fn untyped(value: &[u8], quote: Quote<'_>) -> Result<Vec<(i64, String)>> {
    let columns = match Record::read(value)? {
        Record::New(columns) => columns,
        Record::Old(mut data) => {
            let mut shown = Vec::new();
            while !data.is_empty() {
                let id = take_datum(&mut data)?;
                let value = take_datum(&mut data)?;
                let id = codec::read_varint(&id[1..]).map_or(0, |(id, _)| id);
                shown.push((id, one_datum(value, quote).unwrap_or_else(|| quote(value))));
            }
            return Ok(shown);
        }
    };
    Ok(all(&columns, quote))
}

fn all(columns: &Columns<'_>, quote: Quote<'_>) -> Vec<(i64, String)> {
    let shown =
        |(id, value): (i64, Option<&[u8]>)| (id, value.map_or_else(|| "NULL".to_owned(), quote));
    columns.all().map(shown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::tp;

    fn quote(bytes: &[u8]) -> String {
        format!("{:?}", String::from_utf8_lossy(bytes))
    }

    fn bytes(hex: &str) -> Vec<u8> {
        let digits = hex.as_bytes().as_chunks::<2>().0;
        let byte = |pair: &[u8; 2]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16);
        digits.iter().map(|pair| byte(pair).unwrap()).collect()
    }

    #[test]
    fn keys_are_shown_with_their_decoded_parts() {
        let shown = |hex: &str| key(&bytes(hex), &quote);
        let record = "74800000000000002d5f72";
        let cases = [
            (format!("{record}8000000000000001"), "record of table 45, handle 1"),
            (
                format!("{record}038000000000000007016162630000000000fa"),
                "record of table 45, handle (7, \"abc\")",
            ),
            (
                "74800000000000002d5f698000000000000002016162630000000000fa00".to_owned(),
                "entry of table 45, index 2: \"abc\", NULL",
            ),
            (
                "6d4e657874476c6f62ff616c494400000000fb0000000000000073".to_owned(),
                "meta data \"NextGlobalID\"",
            ),
            (
                "6d44423a3100000000fb00000000000000685461626c653a3435ff0000000000000000f7"
                    .to_owned(),
                "meta data \"DB:1\", field \"Table:45\"",
            ),
        ];
        for (hex, expected) in cases {
            assert_eq!(shown(&hex).as_deref(), Some(expected), "{hex}");
        }
        for other in ["", "6d", "74", "61", "74800000000000002d", "74800000000000002d5f69"] {
            assert_eq!(shown(other), None, "{other}");
        }
    }

    #[test]
    fn rows_are_shown_with_and_without_their_types() {
        let row =
            bytes("8000040001000102040503020005000c0014002c016162630a028000000c2240e2018fd3bab219");
        let column = |column_id, tp, decimal| tipb::ColumnInfo {
            column_id,
            tp,
            decimal,
            column_len: -1,
            ..Default::default()
        };
        let types = [
            column(1, tp::LONG, 0),
            column(2, tp::VARCHAR, 0),
            column(3, tp::LONG, 0),
            column(4, tp::DECIMAL, 2),
            column(5, tp::DATETIME, 6),
        ];
        let key = bytes("74800000000000002d5f728000000000000001");
        let shown = columns(&types, &[], &key, &row, &quote).unwrap();
        assert_eq!(shown, ["300", "\"abc\"", "NULL", "12.34", "2024-02-29 13:14:15.123456"]);
        let untyped = untyped(&row, &quote).unwrap();
        assert_eq!(untyped.len(), 5);
        assert_eq!(untyped[1], (2, "\"abc\"".to_owned()));
        assert_eq!(untyped[2], (3, "NULL".to_owned()));
        let old =
            super::untyped(&[8, 2, 8, 0xd8, 4, 8, 4, 2, 6, 0x61, 0x62, 0x63, 8, 6, 0], &quote);
        let expected = [(1, "300"), (2, "\"abc\""), (3, "NULL")];
        assert_eq!(old.unwrap(), expected.map(|(id, text)| (id, text.to_owned())));
    }
}
