//! TODO

pub mod directory;
pub mod retry;
pub mod space;

pub use self::directory::{Directory, meant_name};
pub use self::retry::{OnWait, RetryPolicy, Retrying};
pub use self::space::{NO_ROOM, Reserve};
