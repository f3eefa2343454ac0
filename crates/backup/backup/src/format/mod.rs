//! The files of Pontoon's own backups. Every released format stays readable.
//!
//! ```text
//!   manifest.jsonl           the source, the files, the sums of key ranges      manifest
//!   raw-000001-ID.rows       a line of JSON, then rows in key order             file, rows
//!   cluster-000001-ID.state  the same, with the rows of `placement::backup`
//! ```
//!
//! | format | adds |
//! | --- | --- |
//! | 1 | whole backups of raw and transactional rows |
//! | 2 | `since`: a backup holds the changes since another |
//! | 3 | sums, the cluster's state, key ranges, raw families, encryption (`cipher`) |
//!
//! `archive` reads and writes the files in a storage; the other modules touch bytes alone.

mod archive;
mod cipher;
pub mod ctr;
mod file;
mod hex;
mod manifest;
mod rows;
mod span;

pub use self::archive::{Archive, Layer, Layers, Page, Unread};
pub use self::cipher::{Cipher, GivenKeys, MasterKey};
pub use self::file::Listed;
pub use self::hex::{from_hex, to_hex};
pub(crate) use self::manifest::{BadManifest, FORMAT, Piece, Since};
pub use self::manifest::{Head, MANIFEST, Manifest, version_name};
pub use self::rows::{ROW_HEAD, Row, Rows, Sum, Tally};
pub use self::span::{Kind, Scope, Span, keyspace_prefix};
