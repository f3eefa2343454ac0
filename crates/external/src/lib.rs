//! Storage outside of the cluster, where backups lie.
//!
//! ```text
//!   service::backup ──▶ dyn Storage ─┬─ a folder    service::backup, on a `Disk`
//!                                    ├─ a bucket    net::bucket: S3, GCS, Azure
//!                                    └─ memory      here, with faults by seed
//! ```
//!
//! Callers may rely on these guarantees only:
//! 1. An object is durable and whole once its write has returned `Ok`.
//! 2. A write that failed with [`StorageError::Passing`] may have been carried out.
//! 3. Of two calls of [`Storage::put_new`] for one name, at most one returns `Ok`.
//!
//! A call is tried once: how long to go on is the caller's decision.
//!
//! Where to start: [`Storage`].

mod memory;

use std::ops::Range;

use bytes::Bytes;
use futures_util::future::BoxFuture;

pub use memory::MemoryStorage;

/// The outcome of a call.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, StorageError>>;

/// Objects by name, below a folder or a prefix. A slash in a name leads into a folder.
pub trait Storage: Send + Sync {
    /// The bytes of an object in `range`, which is not empty; fewer if the object ends before.
    fn get<'a>(&'a self, name: &'a str, range: Range<u64>) -> Answer<'a, Part>;

    /// Writes the chunks as one object, in the place of an object of that name.
    fn put<'a>(&'a self, name: &'a str, chunks: Vec<Bytes>) -> Answer<'a, ()>;

    /// Writes an object, unless the name is taken.
    fn put_new<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()>;

    /// The objects and folders at the top, by name. A storage that is not made yet has none.
    fn list(&self) -> Answer<'_, Vec<Entry>>;

    /// Deletes an object. A missing object is no error.
    fn delete<'a>(&'a self, name: &'a str) -> Answer<'a, ()>;
}

/// Bytes of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// The bytes that were asked for.
    pub bytes: Bytes,
    /// The length of the whole object.
    pub size: u64,
}

/// An object or a folder in a listing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The name, without a slash.
    pub name: String,
    /// The length of an object; `None` for a folder.
    pub size: Option<u64>,
}

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StorageError {
    /// There is no such object.
    #[error("it is missing")]
    Missing,
    /// The name of a new object is taken.
    #[error("it exists already")]
    Exists,
    /// Another try may succeed.
    #[error("{0}")]
    Passing(String),
    /// Another try would fail in the same way.
    #[error("{0}")]
    Refused(String),
}

/// Refuses a name that leads out of a storage.
pub fn check_name(name: &str) -> Result<(), StorageError> {
    if name.split('/').any(|part| ["", ".", ".."].contains(&part)) {
        return Err(StorageError::Refused(format!("{name:?} is no name of a file in a storage")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_do_not_lead_out() {
        assert_eq!(check_name("1/a.sst"), Ok(()));
        for name in ["", "/etc/passwd", "../a", "1/../../a", "./a"] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }
}
