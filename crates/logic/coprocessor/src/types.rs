//! Types of columns and expressions, as requests describe them.

use std::sync::Arc;

use crate::collations::Collation;
use crate::error::Result;
use crate::tipb;
use crate::values::TimeKind;

/// MySQL's numbers of types.
pub mod tp {
    /// TINYINT.
    pub const TINY: i32 = 1;
    /// SMALLINT.
    pub const SHORT: i32 = 2;
    /// INT.
    pub const LONG: i32 = 3;
    /// FLOAT.
    pub const FLOAT: i32 = 4;
    /// DOUBLE.
    pub const DOUBLE: i32 = 5;
    /// The type of a bare NULL.
    pub const NULL: i32 = 6;
    /// TIMESTAMP.
    pub const TIMESTAMP: i32 = 7;
    /// BIGINT.
    pub const LONG_LONG: i32 = 8;
    /// MEDIUMINT.
    pub const INT24: i32 = 9;
    /// DATE.
    pub const DATE: i32 = 10;
    /// TIME.
    pub const DURATION: i32 = 11;
    /// DATETIME.
    pub const DATETIME: i32 = 12;
    /// YEAR.
    pub const YEAR: i32 = 13;
    /// An alternative code for DATE, used by some requests.
    pub const NEW_DATE: i32 = 14;
    /// VARCHAR.
    pub const VARCHAR: i32 = 15;
    /// BIT.
    pub const BIT: i32 = 16;
    /// VECTOR.
    pub const VECTOR: i32 = 225;
    /// JSON.
    pub const JSON: i32 = 245;
    /// DECIMAL.
    pub const DECIMAL: i32 = 246;
    /// ENUM.
    pub const ENUM: i32 = 247;
    /// SET.
    pub const SET: i32 = 248;
    /// TINYBLOB, TINYTEXT.
    pub const TINY_BLOB: i32 = 249;
    /// MEDIUMBLOB, MEDIUMTEXT.
    pub const MEDIUM_BLOB: i32 = 250;
    /// LONGBLOB, LONGTEXT.
    pub const LONG_BLOB: i32 = 251;
    /// BLOB, TEXT.
    pub const BLOB: i32 = 252;
    /// VARCHAR, VARBINARY.
    pub const VAR_STRING: i32 = 253;
    /// CHAR, BINARY.
    pub const STRING: i32 = 254;
    /// GEOMETRY.
    pub const GEOMETRY: i32 = 255;
}

/// Bits of a type's flag.
pub mod flag {
    /// It is never NULL.
    pub const NOT_NULL: u32 = 1;
    /// An integer without a sign.
    pub const UNSIGNED: u32 = 32;
    /// Bytes and not text.
    pub const BINARY: u32 = 128;
    /// Text that becomes JSON is parsed.
    pub const PARSE_TO_JSON: u32 = 1 << 18;
    /// An integer that stands for true or false.
    pub const IS_BOOLEAN: u32 = 1 << 19;
    /// An ENUM or a SET that counts as its number.
    pub const ENUM_AS_INT: u32 = 1 << 21;
}

/// How values lie in a column, and which functions take them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Integers of 64 bits; signed or not is in the type. YEAR, BIT, ENUM and SET too.
    Int,
    /// FLOAT and DOUBLE.
    Real,
    /// DECIMAL.
    Decimal,
    /// Text and bytes.
    Text,
    /// DATE, DATETIME and TIMESTAMP.
    Time,
    /// TIME.
    Duration,
    /// JSON.
    Json,
    /// VECTOR.
    Vector,
}

/// The type of a column or an expression.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldType {
    /// A type code from [`tp`].
    pub tp: i32,
    /// Bits of [`flag`].
    pub flag: u32,
    /// Characters, digits or bits; -1: not said.
    pub length: i32,
    /// Digits after the point, also of seconds; -1: not said.
    pub decimal: i32,
    /// MySQL's number of the collation, as the request has it.
    pub collation: i32,
    /// The name of the charset; columns do not say it.
    pub charset: String,
    /// The names of an ENUM or a SET.
    pub names: Arc<[String]>,
}

impl FieldType {
    /// A type without any more to it.
    pub fn new(tp: i32) -> Self {
        Self { tp, length: -1, decimal: -1, ..Self::default() }
    }

    /// How its values lie in a column.
    pub fn kind(&self) -> Kind {
        match self.tp {
            tp::FLOAT | tp::DOUBLE => Kind::Real,
            tp::DECIMAL => Kind::Decimal,
            tp::TIMESTAMP | tp::DATE | tp::DATETIME | tp::NEW_DATE => Kind::Time,
            tp::DURATION => Kind::Duration,
            tp::JSON => Kind::Json,
            tp::VECTOR => Kind::Vector,
            tp::TINY | tp::SHORT | tp::LONG | tp::LONG_LONG | tp::INT24 => Kind::Int,
            tp::YEAR | tp::BIT | tp::ENUM | tp::SET => Kind::Int,
            _ => Kind::Text,
        }
    }

    /// Whether a flag is set.
    pub fn has(&self, flag: u32) -> bool {
        self.flag & flag != 0
    }

    /// Whether integers of this type are unsigned. BIT is always unsigned.
    pub fn is_unsigned(&self) -> bool {
        self.has(flag::UNSIGNED) || self.tp == tp::BIT
    }

    /// ENUM and SET: numbers that have names.
    pub fn is_named(&self) -> bool {
        matches!(self.tp, tp::ENUM | tp::SET)
    }

    /// Decimals of seconds that a text shows.
    pub fn second_decimals(&self) -> u8 {
        self.decimal.clamp(0, 6) as u8
    }

    /// Which of the types with a date it is.
    pub fn time_kind(&self) -> TimeKind {
        match self.tp {
            tp::DATE | tp::NEW_DATE => TimeKind::Date,
            tp::TIMESTAMP => TimeKind::Timestamp,
            _ => TimeKind::DateTime,
        }
    }

    /// How its texts compare.
    pub fn collate(&self) -> Result<Collation> {
        Collation::from_id(self.collation)
    }

    /// A number as text functions see it: the names of an ENUM or a SET, the bytes of a BIT.
    pub fn bytes_of(&self, number: u64) -> Vec<u8> {
        if self.tp != tp::BIT {
            return self.name_of(number).into_bytes();
        }
        let length = usize::try_from(self.length).unwrap_or(64).div_ceil(8).clamp(1, 8);
        number.to_be_bytes()[8 - length..].to_vec()
    }

    /// The name of a number of an ENUM or a SET.
    pub fn name_of(&self, number: u64) -> String {
        if self.tp == tp::ENUM {
            let index = usize::try_from(number).ok().and_then(|number| number.checked_sub(1));
            return index.and_then(|i| self.names.get(i)).cloned().unwrap_or_default();
        }
        let chosen = self.names.iter().enumerate().filter(|(i, _)| *i < 64 && number >> i & 1 == 1);
        chosen.map(|(_, name)| name.as_str()).collect::<Vec<_>>().join(",")
    }
}

impl From<&tipb::FieldType> for FieldType {
    fn from(field: &tipb::FieldType) -> Self {
        Self {
            tp: field.tp,
            flag: field.flag,
            length: field.flen,
            decimal: field.decimal,
            collation: field.collate,
            charset: field.charset.clone(),
            names: field.elems.clone().into(),
        }
    }
}

impl From<&tipb::ColumnInfo> for FieldType {
    fn from(column: &tipb::ColumnInfo) -> Self {
        Self {
            tp: column.tp,
            flag: column.flag as u32,
            length: column.column_len,
            decimal: column.decimal,
            collation: column.collation,
            charset: String::new(),
            names: column.elems.clone().into(),
        }
    }
}
