//! Constants of a plan.

use crate::codec;
use crate::columns::Column;
use crate::context::Context;
use crate::error::{Error, Result};
use crate::tipb::{self, ExprType};
use crate::types::{FieldType, Kind, flag, tp};
use crate::values::{Decimal, Duration, JsonRef, Time, TimeKind, VectorRef};

/// A column of one row. The type is corrected where it does not tell how the value lies there.
pub(super) fn constant(
    expr: &tipb::Expr,
    field: &mut FieldType,
    context: &Context,
) -> Result<Column> {
    if expr.tp() != ExprType::Null && value_kind(expr.tp()).is_none() {
        let name = expr.tp().as_str_name();
        return Err(Error::plan(format!("{name} is not served within an expression")));
    }
    let value = read(expr, field, context)
        .ok_or_else(|| Error::plan(format!("a bad constant of type {:?}", expr.tp())))??;
    let is_right = value.is_null(0) || value_kind(expr.tp()) == Some(field.kind());
    if !is_right {
        field.tp = match value_kind(expr.tp()) {
            Some(Kind::Int) => tp::LONG_LONG,
            Some(Kind::Real) => tp::DOUBLE,
            Some(Kind::Decimal) => tp::DECIMAL,
            Some(Kind::Time) => tp::DATETIME,
            Some(Kind::Duration) => tp::DURATION,
            Some(Kind::Json) => tp::JSON,
            Some(Kind::Vector) => tp::VECTOR,
            _ => tp::VAR_STRING,
        };
        if expr.tp() == ExprType::Uint64 {
            field.flag |= flag::UNSIGNED;
        }
    }
    Ok(value)
}

fn value_kind(tp: ExprType) -> Option<Kind> {
    Some(match tp {
        ExprType::Int64 | ExprType::Uint64 | ExprType::MysqlEnum | ExprType::MysqlBit => Kind::Int,
        ExprType::Float32 | ExprType::Float64 => Kind::Real,
        ExprType::String | ExprType::Bytes => Kind::Text,
        ExprType::MysqlDecimal => Kind::Decimal,
        ExprType::MysqlDuration => Kind::Duration,
        ExprType::MysqlTime => Kind::Time,
        ExprType::MysqlJson => Kind::Json,
        ExprType::TiDbVectorFloat32 => Kind::Vector,
        _ => return None,
    })
}

/// `None`: the bytes are too short.
fn read(expr: &tipb::Expr, field: &FieldType, context: &Context) -> Option<Result<Column>> {
    let value = &expr.val;
    let unsigned = || value.first_chunk().map(|bytes| u64::from_be_bytes(*bytes));
    Some(Ok(match expr.tp() {
        ExprType::Null => {
            let mut column = Column::new(field.kind(), 1);
            column.push_null();
            column
        }
        ExprType::Int64 => Column::of(codec::read_comparable_int(value)?),
        ExprType::Uint64 | ExprType::MysqlEnum => Column::of(unsigned()?),
        ExprType::Float32 | ExprType::Float64 => Column::of(codec::read_comparable_real(value)?),
        ExprType::String | ExprType::Bytes => Column::of(value.to_vec()),
        ExprType::MysqlBit if value.len() <= 8 => {
            Column::of(value.iter().fold(0u64, |sum, byte| sum << 8 | u64::from(*byte)))
        }
        ExprType::MysqlDecimal => Column::of(Decimal::read_datum(value)?.0),
        ExprType::MysqlDuration => Column::of(Duration(codec::read_comparable_int(value)?)),
        ExprType::MysqlTime => {
            let kind = field.time_kind();
            let time = Time::from_packed(unsigned()?, kind, field.second_decimals())?;
            let is_stored = kind == TimeKind::Timestamp;
            Column::of(if is_stored { time.in_zone(&context.zone) } else { time })
        }
        ExprType::MysqlJson => {
            let mut column = Column::new(Kind::Json, 1);
            column.push_bytes(value.get(..JsonRef::length(value)?)?);
            column
        }
        ExprType::TiDbVectorFloat32 => {
            let mut column = Column::new(Kind::Vector, 1);
            column.push_bytes(VectorRef::read(value)?.bytes());
            column
        }
        _ => return None,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Surroundings;
    use crate::columns::Text;

    #[test]
    fn a_document_is_read_in_its_stored_form_unless_it_is_cut_off() {
        let surroundings = Surroundings { clock: || 0, zone: jiff::tz::TimeZone::UTC, seed: 0 };
        let context = Context::new(&tipb::DagRequest::default(), &surroundings).unwrap();
        let mut field = FieldType::from(&tipb::ColumnInfo::default());
        let mut read = |val: &'static [u8]| {
            let mut expr = tipb::Expr { val: val.into(), ..tipb::Expr::default() };
            expr.set_tp(ExprType::MysqlJson);
            constant(&expr, &mut field, &context)
        };
        let seven = b"\x09\x07\0\0\0\0\0\0\0";
        assert_eq!(read(seven).unwrap().get::<Text>(0), Some(&seven[..]));
        assert!(read(&seven[..5]).is_err());
        assert_eq!(field.kind(), Kind::Json);
    }
}
