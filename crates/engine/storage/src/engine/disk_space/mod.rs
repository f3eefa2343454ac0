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
//! A large value lies in a blob file, and its table holds a pointer. Rewrites and merges drop the
//! pointers of dead values, and a *collection* then moves the live values out of the blob files.
//!
//! `background` admits and counts RocksDB's compactions, `tables` lists files, `blobs` measures
//! large values, `survey` estimates the dead records of a file, `plan` chooses merges, `rewrite`
//! runs both kinds, `collect` chooses and empties blob files, `inline` moves large values out of
//! tables, and `pace` holds writes back meanwhile. The caller looks at the disk and decides when.

mod background;
mod blobs;
mod collect;
mod inline;
mod pace;
mod plan;
mod rewrite;
mod survey;
mod tables;
#[cfg(test)]
mod tests;

pub(super) use background::{Background, folder_bytes};
pub(super) use blobs::{BlobNotes, blob_files_in};
pub use collect::{Blobs, Collection};
pub use inline::InlineValues;
pub(super) use pace::Pace;
pub use plan::{Merge, next_merge, next_merge_of_blobs};
pub use rewrite::{Compacted, Witness};
pub(super) use rewrite::{Visible, own_compaction};
pub use survey::Survey;
pub use tables::{Tables, Walk};
