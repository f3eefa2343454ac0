//! A table of random rows, as the store has it.

use base::Prng;
use pontoon_coprocessor::collations::Collation;
use pontoon_coprocessor::tipb;

use super::pairs::Pairs;
use super::plain::{COLLATIONS, Kind, Value, field, value};

/// The columns of the table. The first one is the handle.
pub const COLUMNS: [(Kind, i32); 10] = [
    (Kind::Int, COLLATIONS[0]),
    (Kind::Int, COLLATIONS[0]),
    (Kind::Int, COLLATIONS[0]),
    (Kind::Real, COLLATIONS[0]),
    (Kind::Decimal, COLLATIONS[0]),
    (Kind::String, COLLATIONS[0]),
    (Kind::String, COLLATIONS[1]),
    (Kind::Time, COLLATIONS[0]),
    (Kind::Duration, COLLATIONS[0]),
    (Kind::Json, COLLATIONS[0]),
];

/// The columns of the index, then the handle. An index cannot have a JSON column.
const INDEX: [usize; 9] = [1, 2, 3, 4, 5, 6, 7, 8, 0];

/// The columns that a scan gives, as places in [`COLUMNS`].
pub fn scanned(by_index: bool) -> Vec<usize> {
    if by_index { INDEX.to_vec() } else { (0..COLUMNS.len()).collect() }
}

fn comparable(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

/// The key of a record.
pub fn key(handle: i64) -> Vec<u8> {
    [b"t", &comparable(7)[..], b"_r", &comparable(handle)].concat()
}

/// The key of an index entry, or its beginning: `values` follow [`INDEX`].
pub fn index_key(values: &[Value]) -> Vec<u8> {
    let mut key = [b"t", &comparable(7)[..], b"_i", &comparable(1)].concat();
    for (value, id) in values.iter().zip(INDEX) {
        match value {
            Value::Null => key.push(0),
            Value::Int(number) => key.extend([&[3], &comparable(*number)[..]].concat()),
            Value::Real(_) => key.extend([vec![5], cell(value)].concat()),
            Value::Decimal(_) => key.extend([vec![6], cell(value)].concat()),
            Value::Text(text) => {
                let collation = Collation::from_id(COLUMNS[id].1).expect("it is served");
                key.push(1);
                base::codec::encode_bytes_to(&collation.key(text), &mut key);
            }
            Value::Time(time) => key.extend([&[4], &time.packed().to_be_bytes()[..]].concat()),
            Value::Duration(nanos) => key.extend([&[7], &comparable(*nanos)[..]].concat()),
            Value::Json(_) => unreachable!("the index has no JSON column"),
        }
    }
    key
}

fn indexed(row: &[Value]) -> Vec<Value> {
    INDEX.iter().map(|id| row[*id].clone()).collect()
}

/// The value of an index entry: no tail, then the texts as restored data.
fn index_value(row: &[Value]) -> Vec<u8> {
    let text = |value: &Value| if let Value::Text(_) = value { value.clone() } else { Value::Null };
    [vec![0], encode(&row.iter().map(text).collect::<Vec<_>>())].concat()
}

/// Rows, and their pairs: the records, then the index entries.
pub struct Table {
    pub rows: Vec<Vec<Value>>,
    /// The same, as the store has them.
    pub source: Pairs,
}

impl Table {
    pub fn random(count: u64, random: &mut Prng) -> Self {
        let row = |handle| {
            let others = COLUMNS[1..].iter().map(|(kind, _)| value(*kind, random));
            std::iter::once(Value::Int(handle)).chain(others).collect::<Vec<_>>()
        };
        let rows: Vec<_> = (0..count as i64).map(row).collect();
        let records = rows.iter().enumerate().map(|(i, row)| (key(i as i64), encode(row)));
        let entry = |row: &Vec<Value>| (index_key(&indexed(row)), index_value(row));
        let mut entries: Vec<_> = rows.iter().map(entry).collect();
        entries.sort();
        Self { source: Pairs::new(records.chain(entries).collect()), rows }
    }

    /// The rows as an ascending scan gives them.
    pub fn scanned_rows(&self, by_index: bool) -> Vec<Vec<Value>> {
        if !by_index {
            return self.rows.clone();
        }
        let mut rows: Vec<_> = self.rows.iter().map(|row| indexed(row)).collect();
        rows.sort_by_cached_key(|row| index_key(row));
        rows
    }

    /// The executor that describes and scans the records or the index in a plan.
    pub fn scan(desc: bool, by_index: bool) -> tipb::Executor {
        let column = |id: usize| {
            let (kind, collation) = COLUMNS[id];
            let field = field(kind, collation);
            tipb::ColumnInfo {
                column_id: id as i64,
                tp: field.tp,
                collation,
                column_len: field.flen,
                decimal: field.decimal,
                pk_handle: id == 0,
                ..tipb::ColumnInfo::default()
            }
        };
        let columns = scanned(by_index).into_iter().map(column).collect();
        if by_index {
            let idx_scan = Some(tipb::IndexScan { columns, desc, ..tipb::IndexScan::default() });
            let tp = tipb::ExecType::TypeIndexScan.into();
            return tipb::Executor { tp, idx_scan, ..tipb::Executor::default() };
        }
        let tbl_scan = Some(tipb::TableScan { columns, desc, ..tipb::TableScan::default() });
        let tp = tipb::ExecType::TypeTableScan.into();
        tipb::Executor { tp, tbl_scan, ..tipb::Executor::default() }
    }
}

/// A value as a row of format 2 has it.
fn cell(value: &Value) -> Vec<u8> {
    match value {
        Value::Null => Vec::new(),
        Value::Int(number) | Value::Duration(number) => match i8::try_from(*number) {
            Ok(small) => vec![small as u8],
            Err(_) => number.to_le_bytes().to_vec(),
        },
        Value::Real(number) => {
            let bits = number.to_bits();
            let bits = if bits >> 63 == 0 { bits | 1 << 63 } else { !bits };
            bits.to_be_bytes().to_vec()
        }
        Value::Decimal(number) => {
            let mut bytes = Vec::new();
            number.write_datum(&mut bytes);
            bytes
        }
        Value::Text(text) => text.clone(),
        Value::Time(time) => time.packed().to_le_bytes().to_vec(),
        Value::Json(tree) => tree.to_json().0,
    }
}

/// A row of format 2. Columns are numbered from 1.
fn encode(row: &[Value]) -> Vec<u8> {
    let mut ids = Vec::new();
    let mut nulls = Vec::new();
    let mut ends = Vec::new();
    let mut values = Vec::new();
    for (id, value) in row.iter().enumerate().skip(1) {
        if *value == Value::Null {
            nulls.push(id as u8);
            continue;
        }
        values.extend(cell(value));
        ids.push(id as u8);
        ends.extend_from_slice(&(values.len() as u16).to_le_bytes());
    }
    let head = [128, 0, ids.len() as u8, 0, nulls.len() as u8, 0];
    [&head[..], &ids, &nulls, &ends, &values].concat()
}
