//! The files of the continuous backup, in the formats of BR's log backup, and how they are read.
//! The module `log` of crate `backup-api` writes them, and states the invariants.
//!
//! | module | subject |
//! | --- | --- |
//! | `segment`, `index`, `files` | the files of a span of time; their names; where they lie |
//! | `reader` | from segments to changes |
//! | `history`, `missing` | the backups and the log at a destination, and the times they restore |
//! | `full_backups`, `backupmeta` | the directories of full backups; the file naming the cluster |
//! | `keys` | encryption and seals |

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
