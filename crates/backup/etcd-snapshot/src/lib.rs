//! etcd's snapshot file: written for `Maintenance.Snapshot`, read by `pontoon ctl etcd-restore`.
//!
//! The file is a database of bbolt, followed by its SHA-256. The buckets in use:
//!
//! ```text
//!   auth    authEnabled, authRevision                                     0 or 1; 8 bytes
//!   authRoles, authUsers    the name                                      authpb.Role, User
//!   key     main (8 bytes), `_`, sub (8 bytes), and `t` for a deletion    mvccpb.KeyValue
//!   lease   id (8 bytes)                                                  leasepb.Lease
//!   meta    finishedCompactRev, scheduledCompactRev                       a revision, as in `key`
//! ```
//!
//! These numbers are big endian. Crate `etcd-api` streams the file to a client.
//!
//! Layer `backup`: may use `common`, `client`, `engine` and `logic`, but no service. So `tools` and
//! the nodes share it.
//!
//! Where to start: [`SnapshotFile`] reads, [`write`](mod@write) writes; `bolt` has the pages.

mod bolt;
mod read;
#[cfg(test)]
mod tests;
pub mod write;

use bytes::BufMut;
pub use placement::backup::{fill_of_mark, is_local, row_of_users};
pub use placement::etcd::{LEASE_TTL_MIN, RESIDENT_BYTES_MAX};

pub use self::read::{Contents, Entry, SnapshotFile};

const AUTH: &[u8] = b"auth";
const ROLES: &[u8] = b"authRoles";
const USERS: &[u8] = b"authUsers";
const KEYS: &[u8] = b"key";
const LEASES: &[u8] = b"lease";
const META: &[u8] = b"meta";

/// The rows of `meta` that tell the compacted revision, in key order.
const COMPACTIONS: [&[u8]; 2] = [b"finishedCompactRev", b"scheduledCompactRev"];

const AUTH_ENABLED: &[u8] = b"authEnabled";

const REVISION_BYTES: usize = 17;
const HASH_BYTES: usize = 32;

/// Why a file cannot be restored. The text goes behind the file's name.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The file is of another kind.
    #[error("not a snapshot of etcd: {0}")]
    Foreign(&'static str),
    /// The end is missing.
    #[error("the file is cut off: it has {has} of {needs} bytes")]
    CutOff {
        /// The file's length.
        has: u64,
        /// The length that the file's first page implies.
        needs: u64,
    },
    /// The contents are inconsistent.
    #[error("the file is damaged: {0}")]
    Damaged(String),
    /// The file may be sound, but is beyond a limit.
    #[error("{0}")]
    TooLarge(String),
    /// The system's error.
    #[error("cannot read the file: {0}")]
    Unreadable(#[from] std::io::Error),
}

fn damaged<T>(why: impl Into<String>) -> Result<T, FileError> {
    Err(FileError::Damaged(why.into()))
}

/// `leasepb.Lease`, without the remaining time: a restored lease begins anew.
#[derive(Clone, Copy, prost::Message)]
struct Lease {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl: i64,
}

fn revision_key(main: i64, sub: u32, deleted: bool) -> Vec<u8> {
    let mut key = Vec::with_capacity(REVISION_BYTES + 1);
    key.put_i64(main);
    key.put_u8(b'_');
    key.put_u64(sub.into());
    key.extend(deleted.then_some(b't'));
    key
}

/// The main revision, and whether the key marks a deletion.
fn parse_revision(key: &[u8]) -> Option<(i64, bool)> {
    let (revision, mark) = key.split_at_checked(REVISION_BYTES)?;
    let main = i64::from_be_bytes(*revision.first_chunk()?);
    let is_sound = (0..i64::MAX / 2).contains(&main) && revision[8] == b'_';
    (is_sound && matches!(mark, b"" | b"t")).then_some((main, !mark.is_empty()))
}
