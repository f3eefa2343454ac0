//! The order of documents: first by type, then by value. A comparison ends at the first difference.

use std::cmp::Ordering;

use super::{Part, View};
use crate::error::Result;
use crate::values::TimeKind;

impl View<'_> {
    /// Types from the lowest; all numbers are one.
    pub fn rank(self) -> u8 {
        match self {
            Self::Null => 0,
            Self::Int(_) | Self::Unsigned(_) | Self::Real(_) => 1,
            Self::Text(_) => 2,
            Self::Object(_) => 3,
            Self::Array(_) => 4,
            Self::Bool(_) => 5,
            Self::Time(time) if time.kind() == TimeKind::Date => 6,
            Self::Duration(..) => 7,
            Self::Time(_) => 8,
            Self::Opaque(..) => 9,
        }
    }

    /// The nearest double, if the value is a number.
    pub fn as_real(self) -> Option<f64> {
        match self {
            Self::Int(number) => Some(number as f64),
            Self::Unsigned(number) => Some(number as f64),
            Self::Real(number) => Some(number),
            _ => None,
        }
    }

    /// Whether the value is a number that equals 0: only such a document is false.
    pub fn is_zero(self) -> bool {
        self.as_real() == Some(0.0)
    }
}

impl Part<'_> {
    /// The order of two values.
    pub fn compare(self, other: Part<'_>) -> Result<Ordering> {
        use View::{Array, Bool, Duration, Int, Object, Opaque, Text, Time, Unsigned};
        let (a, b) = (self.view()?, other.view()?);
        if a.rank() != b.rank() {
            return Ok(a.rank().cmp(&b.rank()));
        }
        Ok(match (a, b) {
            (Int(a), Int(b)) => a.cmp(&b),
            (Unsigned(a), Unsigned(b)) => a.cmp(&b),
            (Int(a), Unsigned(b)) => i128::from(a).cmp(&i128::from(b)),
            (Unsigned(a), Int(b)) => i128::from(a).cmp(&i128::from(b)),
            (Text(a), Text(b)) | (Opaque(_, a), Opaque(_, b)) => a.cmp(b),
            (Array(a), Array(b)) => {
                let items = a.values().zip(b.values()).map(|(a, b)| a?.compare(b?));
                first_difference(items)?.then(a.count().cmp(&b.count()))
            }
            (Object(a), Object(b)) if a.count() != b.count() => a.count().cmp(&b.count()),
            (Object(a), Object(b)) => {
                first_difference(a.members().zip(b.members()).map(|(a, b)| {
                    let (a, b) = (a?, b?);
                    if a.0 == b.0 { a.1.compare(b.1) } else { Ok(a.0.cmp(b.0)) }
                }))?
            }
            (Bool(a), Bool(b)) => a.cmp(&b),
            (Time(a), Time(b)) => a.cmp(&b),
            (Duration(a, _), Duration(b, _)) => a.cmp(&b),
            (a, b) => a.as_real().partial_cmp(&b.as_real()).unwrap_or(Ordering::Equal),
        })
    }
}

fn first_difference(mut orders: impl Iterator<Item = Result<Ordering>>) -> Result<Ordering> {
    orders.find(|order| !matches!(order, Ok(Ordering::Equal))).unwrap_or(Ok(Ordering::Equal))
}
