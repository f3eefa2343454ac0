//! TODO

pub mod chain;
pub mod destination;
mod error;
pub mod format;
pub mod job;
pub mod log;
pub mod rate_limit;
pub mod storage;

pub use self::chain::Chain;
pub use self::destination::{Destination, Destinations};
pub(crate) use self::error::fail;
pub use self::error::{BackupError, for_all};
