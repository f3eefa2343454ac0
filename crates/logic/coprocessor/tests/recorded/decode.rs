//! Answers as text: what the cases have.

use pontoon_coprocessor::collations::Collation;
use pontoon_coprocessor::tipb::{Chunk, DagRequest, EncodeType};
use pontoon_coprocessor::values::time::{Duration, Time, TimeKind};
use pontoon_coprocessor::values::{Decimal, JsonRef, Rounding, VectorRef};
use serde_json::Value;

/// The text of each value, `None` for NULL.
pub type Row = Vec<Option<Vec<u8>>>;

/// Bytes that are written as hexadecimal text.
pub fn hex(text: &Value) -> Vec<u8> {
    let digits = text.as_str().expect("bytes are hexadecimal text");
    let byte = |i| u8::from_str_radix(&digits[i..i + 2], 16).expect("a pair of digits");
    (0..digits.len()).step_by(2).map(byte).collect()
}

/// The type of an output column, as in `DECIMAL(15,2)` and `VARCHAR utf8mb4_general_ci`.
#[derive(Debug)]
pub struct Column {
    kind: String,
    is_unsigned: bool,
    scale: u8,
    collation: String,
}

/// The columns of a case.
pub fn columns(case: &Value) -> Vec<Column> {
    let texts = case["columns"].as_array().expect("a case has columns");
    texts.iter().map(|text| Column::read(text.as_str().expect("a type is text"))).collect()
}

impl Column {
    /// Reads a type.
    pub fn read(text: &str) -> Self {
        let mut words = text.split(' ');
        let first = words.next().unwrap_or_default();
        let (name, size) = first.split_once('(').unwrap_or((first, ""));
        let rest: Vec<&str> = words.collect();
        let kind = match name {
            "TINYINT" | "SMALLINT" | "MEDIUMINT" | "INT" | "BIGINT" | "YEAR" => "INT",
            "CHAR" | "VARCHAR" | "BLOB" | "TINYBLOB" | "MEDIUMBLOB" | "LONGBLOB" => "TEXT",
            other => other,
        };
        let scale = size.trim_end_matches(')').rsplit(',').next().unwrap_or_default();
        let collation = rest.iter().find(|word| **word != "UNSIGNED");
        Self {
            kind: kind.to_owned(),
            is_unsigned: rest.contains(&"UNSIGNED"),
            scale: scale.parse().unwrap_or(0),
            collation: collation.map_or("utf8mb4_bin", |name| name).to_owned(),
        }
    }

    /// Whether two values are the same, however they are written.
    pub fn same(&self, a: &Option<Vec<u8>>, b: &Option<Vec<u8>>, aggregates: bool) -> bool {
        let (Some(a), Some(b)) = (a, b) else { return a == b };
        let number = |text: &[u8]| -> f64 { String::from_utf8_lossy(text).parse().unwrap_or(0.0) };
        a == b
            || match self.kind.as_str() {
                "FLOAT" => number(a) as f32 == number(b) as f32,
                "DOUBLE" => {
                    let a = number(a);
                    let b = number(b);
                    (a - b).abs() <= 1e-13 * a.abs().min(b.abs())
                }
                "BIT" => {
                    a.trim_ascii_start() == b.trim_ascii_start() || zeros_cut(a) == zeros_cut(b)
                }
                "ENUM" | "SET" => {
                    let has_number = |long: &[u8], short: &[u8]| {
                        long.strip_prefix(short).is_some_and(|rest| rest.starts_with(b":"))
                    };
                    has_number(a, b) || has_number(b, a)
                }
                "VECTOR" => {
                    let floats = |text: &[u8]| serde_json::from_slice::<Vec<f32>>(text).ok();
                    floats(a) == floats(b)
                }
                "JSON" => {
                    let value = |text: &[u8]| serde_json::from_slice::<Value>(text).ok();
                    value(a) == value(b)
                }
                // An aggregate may return any of the texts that are equal.
                "TEXT" if aggregates => self.collate().compare(a, b).is_eq(),
                _ => false,
            }
    }

    fn collate(&self) -> Collation {
        let id = match self.collation.as_str() {
            "binary" => 63,
            "utf8mb4_0900_bin" => 309,
            name if name.ends_with("_bin") => 46,
            "utf8mb4_unicode_ci" => 224,
            "utf8mb4_0900_ai_ci" => 255,
            _ => 45,
        };
        Collation::from_id(-id).unwrap_or(Collation::General)
    }
}

fn zeros_cut(text: &[u8]) -> &[u8] {
    &text[text.iter().take_while(|byte| **byte == 0).count()..]
}

/// The rows of a case.
pub fn expected(answer: &Value, columns: &[Column]) -> Vec<Row> {
    let text = |value: &Value, column: &Column| match value {
        Value::Null => None,
        Value::Object(_) => Some(hex(&value["hex"])),
        Value::String(text) if column.kind == "DECIMAL" => {
            Some(decimal(text.as_bytes(), column.scale))
        }
        Value::String(text) => Some(text.clone().into_bytes()),
        other => Some(other.to_string().into_bytes()),
    };
    let row = |row: &Value| {
        let values = row.as_array().expect("a row is a list");
        values.iter().zip(columns).map(|(value, column)| text(value, column)).collect()
    };
    answer.as_array().into_iter().flatten().map(row).collect()
}

fn decimal(text: &[u8], scale: u8) -> Vec<u8> {
    let rounded = Decimal::parse(text).0.round(scale.into(), Rounding::HalfAway);
    rounded.expect("it fits").to_string().into_bytes()
}

/// A row for a report.
pub fn show(row: &Row) -> String {
    let value = |value: &Option<Vec<u8>>| {
        value.as_ref().map_or("NULL".to_owned(), |text| String::from_utf8_lossy(text).into_owned())
    };
    format!("[{}]", row.iter().map(value).collect::<Vec<_>>().join(" | "))
}

/// The rows of an answer.
pub fn rows(encode: i32, chunks: &[Chunk], columns: &[Column], plan: &DagRequest) -> Vec<Row> {
    let mut rows = Vec::new();
    for chunk in chunks {
        let mut data = &chunk.rows_data[..];
        if encode == EncodeType::TypeChunk as i32 {
            rows.extend(chunk_rows(&mut data, columns));
            assert!(data.is_empty(), "bytes behind the last column");
            continue;
        }
        while !data.is_empty() {
            rows.push(columns.iter().map(|column| column.datum(&mut data, plan)).collect());
        }
    }
    rows
}

fn take<'a>(data: &mut &'a [u8], count: usize) -> &'a [u8] {
    let (first, rest) = data.split_at(count);
    *data = rest;
    first
}

fn number<const N: usize>(data: &mut &[u8]) -> [u8; N] {
    take(data, N).try_into().expect("so many bytes were taken")
}

fn chunk_rows(data: &mut &[u8], columns: &[Column]) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for column in columns {
        let count = u32::from_le_bytes(number(data)) as usize;
        let nulls = u32::from_le_bytes(number(data));
        let map = if nulls > 0 { take(data, count.div_ceil(8)) } else { &[] };
        let width = match column.kind.as_str() {
            "INT" | "DOUBLE" | "TIME" | "DATE" | "DATETIME" | "TIMESTAMP" => Some(8),
            "FLOAT" => Some(4),
            "DECIMAL" => Some(40),
            _ => None,
        };
        let offsets = if width.is_none() { take(data, (count + 1) * 8) } else { &[] };
        let offset = |i: usize| {
            u64::from_le_bytes(offsets[i * 8..i * 8 + 8].try_into().expect("eight bytes")) as usize
        };
        rows.resize(count, Vec::new());
        for (i, row) in rows.iter_mut().enumerate() {
            let slot = take(data, width.unwrap_or_else(|| offset(i + 1) - offset(i)));
            let is_null = nulls > 0 && map[i / 8] >> (i % 8) & 1 == 0;
            row.push((!is_null).then(|| column.slot(slot)));
        }
    }
    rows
}

impl Column {
    fn slot(&self, mut slot: &[u8]) -> Vec<u8> {
        let text = match self.kind.as_str() {
            "INT" if self.is_unsigned => u64::from_le_bytes(number(&mut slot)).to_string(),
            "INT" => i64::from_le_bytes(number(&mut slot)).to_string(),
            "DOUBLE" => f64::from_le_bytes(number(&mut slot)).to_string(),
            "FLOAT" => f32::from_le_bytes(number(&mut slot)).to_string(),
            "TIME" => Duration(i64::from_le_bytes(number(&mut slot))).to_text(self.scale),
            "DATE" | "DATETIME" | "TIMESTAMP" => {
                Time::from_bits(u64::from_le_bytes(number(&mut slot))).to_string()
            }
            "DECIMAL" => {
                let [whole, fraction, _, sign] = number(&mut slot);
                let word = |_| format!("{:09}", u32::from_le_bytes(number(&mut slot)));
                let digits: String = (0..9).map(word).collect();
                let point = usize::from(whole).div_ceil(9) * 9;
                let end = point + usize::from(fraction);
                let minus = if sign == 1 { "-" } else { "" };
                let text = format!("{minus}{}.{}", &digits[..point], &digits[point..end]);
                return decimal(text.as_bytes(), self.scale);
            }
            "ENUM" | "SET" => {
                let value = u64::from_le_bytes(number(&mut slot));
                return [value.to_string().as_bytes(), b":", slot].concat();
            }
            "JSON" => JsonRef::new(slot).to_text().expect("it was just written"),
            "VECTOR" => vector(VectorRef::read(slot).expect("it was just written")),
            _ => return slot.to_vec(),
        };
        text.into_bytes()
    }

    fn datum(&self, data: &mut &[u8], plan: &DagRequest) -> Option<Vec<u8>> {
        let flag = take(data, 1)[0];
        let bits = |data: &mut &[u8]| u64::from_be_bytes(number(data));
        Some(match flag {
            0 => return None,
            2 => {
                let mut length = 0usize;
                let mut shift = 0;
                loop {
                    let byte = take(data, 1)[0];
                    length |= usize::from(byte & 0x7f) << shift;
                    shift += 7;
                    if byte < 0x80 {
                        break take(data, length >> 1).to_vec();
                    }
                }
            }
            3 | 7 => self.integer(bits(data) ^ 1 << 63, plan),
            4 => self.integer(bits(data), plan),
            5 => {
                let bits = bits(data);
                let bits = if bits >> 63 == 1 { bits ^ 1 << 63 } else { !bits };
                f64::from_bits(bits).to_string().into_bytes()
            }
            6 => {
                let (value, length) = Decimal::read_datum(data).expect("it was just written");
                take(data, length);
                let rounded = value.round(self.scale.into(), Rounding::HalfAway);
                rounded.expect("it fits").to_string().into_bytes()
            }
            10 => {
                let length = JsonRef::length(data).expect("it was just written");
                JsonRef::new(take(data, length)).to_text().expect("it is whole").into_bytes()
            }
            20 => {
                let value = VectorRef::read(data).expect("it was just written");
                take(data, value.bytes().len());
                vector(value).into_bytes()
            }
            other => panic!("datum flag {other}"),
        })
    }

    fn integer(&self, bits: u64, plan: &DagRequest) -> Vec<u8> {
        let time = |kind| {
            let time = Time::from_packed(bits, kind, self.scale).expect("it was just written");
            let zone = jiff::tz::TimeZone::get(&plan.time_zone_name).unwrap_or_else(|_| {
                let offset = jiff::tz::Offset::from_seconds(plan.time_zone_offset as i32);
                offset.expect("a small number").to_time_zone()
            });
            if kind == TimeKind::Timestamp { time.in_zone(&zone) } else { time }
        };
        match self.kind.as_str() {
            "INT" if !self.is_unsigned => (bits as i64).to_string(),
            "BIT" => return bits.to_be_bytes().to_vec(),
            "TIME" => Duration(bits as i64).to_text(self.scale),
            "DATE" => time(TimeKind::Date).to_string(),
            "DATETIME" => time(TimeKind::DateTime).to_string(),
            "TIMESTAMP" => time(TimeKind::Timestamp).to_string(),
            _ => bits.to_string(),
        }
        .into_bytes()
    }
}

fn vector(vector: VectorRef<'_>) -> String {
    format!("[{}]", vector.floats().map(|float| float.to_string()).collect::<Vec<_>>().join(","))
}
