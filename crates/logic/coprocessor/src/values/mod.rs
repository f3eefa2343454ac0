//! Values of MySQL's types that Rust does not have.

pub(crate) mod characters;
pub mod decimal;
mod digits;
pub mod json;
pub mod time;
pub mod time_text;
pub mod vector;

pub use decimal::{Decimal, Overflow, Rounding};
pub use json::{Json, JsonRef, Part, Tree, View};
pub use time::{Duration, Parts, Time, TimeKind};
pub use time_text::{ParsedDuration, TimeRules};
pub use vector::{Vector, VectorRef};
