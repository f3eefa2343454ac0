//! Storage for backups: a `directory` as an [`external::Storage`], the disk `space` that it leaves
//! free, and `retry` for any storage. Crate `cloud` has the buckets.

pub mod directory;
pub mod retry;
pub mod space;

pub use self::directory::{Directory, meant_name};
pub use self::retry::{OnWait, RetryPolicy, Retrying};
pub use self::space::{NO_ROOM, Reserve};
