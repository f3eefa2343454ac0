//! Errors that end a request without rows.

/// The result of everything here.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a request has no rows.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A part of the request is not understood, or not served. The statement fails with this text.
    #[error("{0}")]
    Plan(String),
    /// The data do not allow the answer. The client of the database gets a number of MySQL.
    #[error("{text} ({code})")]
    Data {
        /// A number of [`codes`].
        code: u32,
        /// The message shown to the user.
        text: String,
    },
    /// The source of rows gave up; it keeps the reason.
    #[error("the source of rows gave up")]
    Stopped,
}

impl Error {
    /// A part of the plan that is not understood.
    pub fn plan(text: impl Into<String>) -> Self {
        Self::Plan(text.into())
    }

    /// An error with a number of MySQL.
    pub fn data(code: u32, text: impl Into<String>) -> Self {
        Self::Data { code, text: text.into() }
    }

    /// 1690: a result beyond its type, as in `BIGINT value is out of range in '(a + b)'`.
    pub fn out_of_range(kind: &str, expression: impl std::fmt::Display) -> Self {
        let text = format!("{kind} value is out of range in '{expression}'");
        Self::data(codes::OUT_OF_RANGE, text)
    }

    /// A row or an index entry that cannot be read.
    pub fn corrupt(what: impl std::fmt::Display) -> Self {
        Self::data(codes::UNKNOWN, format!("corrupt data: {what}"))
    }

    /// Adds the key of the pair that caused an error of the data.
    #[cold]
    pub(crate) fn at_key(self, key: &[u8]) -> Self {
        let Self::Data { code, text } = self else { return self };
        Self::data(code, format!("{text}, at key {}", key.escape_ascii()))
    }
}

/// A message quotes so much of a value, as MySQL's messages do.
pub(crate) const QUOTED_BYTES: usize = 128;

/// The beginning of a value, for a message.
pub(crate) fn quote(value: &[u8]) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(&value[..value.len().min(QUOTED_BYTES)])
}

/// Reads the number of a protobuf enum. The generated accessors return the first variant for an
/// unknown number, so each number passes this check before its accessor is used.
pub(crate) fn known<E: TryFrom<i32>>(what: &str, number: i32) -> Result<E> {
    E::try_from(number).map_err(|_| Error::plan(format!("unknown {what} {number}")))
}

/// Numbers of errors and warnings, as MySQL has them.
pub mod codes {
    /// The fallback when no specific code applies.
    pub const UNKNOWN: u32 = 1105;
    /// A pattern that is no regular expression.
    pub const REGEXP: u32 = 1139;
    /// Data were cut.
    pub const TRUNCATED: u32 = 1265;
    /// A wrong or cut value.
    pub const TRUNCATED_WRONG_VALUE: u32 = 1292;
    /// Bytes that are no text in their charset.
    pub const INVALID_TEXT: u32 = 1300;
    /// Division by 0.
    pub const DIVISION_BY_ZERO: u32 = 1365;
    /// Text longer than its type.
    pub const TOO_LONG: u32 = 1406;
    /// A wrong value for a function, as a UUID that is none.
    pub const WRONG_VALUE_FOR_FUNCTION: u32 = 1411;
    /// Arithmetic of dates leaves the years 0 to 9999.
    pub const DATETIME_OVERFLOW: u32 = 1441;
    /// A number beyond its type.
    pub const OUT_OF_RANGE: u32 = 1690;
    /// The logarithm of a number that is not positive.
    pub const INVALID_LOGARITHM: u32 = 3020;
    /// Text that is no JSON.
    pub const INVALID_JSON: u32 = 3140;
    /// A path of JSON that is none.
    pub const INVALID_JSON_PATH: u32 = 3143;
    /// The path `$` where it has no meaning.
    pub const JSON_PATH_IS_ROOT: u32 = 3153;
    /// A document with too many levels.
    pub const JSON_TOO_DEEP: u32 = 3157;
    /// NULL as a name in an object.
    pub const JSON_NULL_NAME: u32 = 3158;
    /// A search for a regular expression would take too long.
    pub const REGEXP_TIME_OUT: u32 = 3699;
    /// Bytes that have no place in the charset.
    pub const CANNOT_CONVERT_TEXT: u32 = 3854;
    /// Text above the largest signed integer became a negative one.
    pub const WRAPPED_TO_SIGNED: u32 = 8030;
    /// Negative text became an unsigned integer.
    pub const WRAPPED_TO_UNSIGNED: u32 = 8031;
}
