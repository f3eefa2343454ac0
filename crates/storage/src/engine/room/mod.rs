//! The disk space of RocksDB's files: how much compactions may take, and how space comes back when
//! there is too little for an ordinary compaction.
//!
//! A compaction writes its output before it frees its input, and RocksDB's own compactions read
//! hundreds of megabytes. On a full disk they cannot run, so deletions would never reach the
//! records that they delete. Two kinds of small compactions need the room of about one file:
//!
//! ```text
//!   rewrite   level n  [ a b c d ] ──► [ a d ]      drops the records that no reader sees,
//!                                                   wherever their deletions lie
//!   merge     level n      [ b c ]
//!             level m  [ a b c d ] ──► [ a d ]      drops the deletions too
//! ```
//!
//! `background` admits and counts RocksDB's compactions, `tables` lists files, `survey` estimates
//! the dead records of a file, `plan` chooses merges, and `rewrite` runs both kinds. The caller
//! looks at the disk and decides when.

mod background;
mod plan;
mod rewrite;
mod survey;
mod tables;
#[cfg(test)]
mod tests;

pub(super) use background::{Background, table_bytes};
pub use plan::{Merge, next_merge};
pub use rewrite::{Compacted, Witness};
pub(super) use rewrite::{Visible, own_compaction};
pub use survey::Survey;
pub use tables::Tables;
