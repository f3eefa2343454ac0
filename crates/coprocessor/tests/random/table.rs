//! A table of random rows, as the store has it.

use base::Prng;
use pontoon_coprocessor::tipb;

use super::pairs::Pairs;
use super::plain::{COLLATIONS, Kind, Value, field, value};

/// The columns of the table. The first one is the handle.
pub const COLUMNS: [(Kind, i32); 7] = [
    (Kind::Int, COLLATIONS[0]),
    (Kind::Int, COLLATIONS[0]),
    (Kind::Int, COLLATIONS[0]),
    (Kind::Real, COLLATIONS[0]),
    (Kind::Decimal, COLLATIONS[0]),
    (Kind::String, COLLATIONS[0]),
    (Kind::String, COLLATIONS[1]),
];

fn comparable(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

/// The key of a record.
pub fn key(handle: i64) -> Vec<u8> {
    [b"t", &comparable(7)[..], b"_r", &comparable(handle)].concat()
}

/// Rows, and their pairs.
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
        let pairs = rows.iter().enumerate().map(|(i, row)| (key(i as i64), encode(row)));
        Self { source: Pairs::new(pairs.collect()), rows }
    }

    /// The executor that describes and scans the table in a plan.
    pub fn scan(desc: bool) -> tipb::Executor {
        let column = |(i, (kind, collation)): (usize, &(Kind, i32))| {
            let field = field(*kind, *collation);
            tipb::ColumnInfo {
                column_id: i as i64,
                tp: field.tp,
                collation: *collation,
                column_len: field.flen,
                decimal: field.decimal,
                pk_handle: i == 0,
                ..tipb::ColumnInfo::default()
            }
        };
        let columns = COLUMNS.iter().enumerate().map(column).collect();
        let tbl_scan = Some(tipb::TableScan { columns, desc, ..tipb::TableScan::default() });
        let tp = tipb::ExecType::TypeTableScan.into();
        tipb::Executor { tp, tbl_scan, ..tipb::Executor::default() }
    }
}

/// A row of format 2. Columns are numbered from 1.
fn encode(row: &[Value]) -> Vec<u8> {
    let mut ids = Vec::new();
    let mut nulls = Vec::new();
    let mut ends = Vec::new();
    let mut values = Vec::new();
    for (id, value) in row.iter().enumerate().skip(1) {
        match value {
            Value::Null => {
                nulls.push(id as u8);
                continue;
            }
            Value::Int(number) => match i8::try_from(*number) {
                Ok(small) => values.push(small as u8),
                Err(_) => values.extend_from_slice(&number.to_le_bytes()),
            },
            Value::Real(number) => {
                let bits = number.to_bits();
                let bits = if bits >> 63 == 0 { bits | 1 << 63 } else { !bits };
                values.extend_from_slice(&bits.to_be_bytes());
            }
            Value::Decimal(number) => number.write_datum(&mut values),
            Value::Text(text) => values.extend_from_slice(text),
        }
        ids.push(id as u8);
        ends.extend_from_slice(&(values.len() as u16).to_le_bytes());
    }
    let head = [128, 0, ids.len() as u8, 0, nulls.len() as u8, 0];
    [&head[..], &ids, &nulls, &ends, &values].concat()
}
