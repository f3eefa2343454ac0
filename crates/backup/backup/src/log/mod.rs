//! TODO

pub mod backupmeta;
pub mod files;
pub mod full_backups;
pub mod history;
pub mod index;
pub mod keys;
mod missing;
pub mod reader;
pub mod segment;

pub use self::full_backups::time_of;
pub use self::history::History;
