//! TODO

pub mod directory;
pub mod retry;
pub mod space;

pub use self::directory::{Folder, meant_name};
pub use self::retry::{OnWait, Patience, Patient};
pub use self::space::{NO_ROOM, Reserve};
