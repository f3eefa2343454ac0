//! Storage outside of the cluster, where backups lie.
//!
//! ```text
//!   backup_api ──▶ dyn Storage ─┬─ a folder    backup_api, on a `Disk`
//!                                    ├─ a bucket    cloud::bucket: S3, GCS, Azure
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

pub use self::memory::MemoryStorage;

/// The words of a refusal to read an object that a lifecycle rule has put into an archive.
pub const ARCHIVED: &str = "it is archived: restore it in the bucket first";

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

    /// One request's part of the objects and folders in `folder` (empty for the top) whose names
    /// sort after `after`. `token` is that of the page before. A missing folder has no entries.
    fn page<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        token: Option<&'a str>,
    ) -> Answer<'a, Page>;

    /// The entries after `after`, by name. The listing ends with the page that reaches `until`, so
    /// it has the first entry from there on, and perhaps more.
    fn list_between<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        until: Option<&'a str>,
    ) -> Answer<'a, Vec<Entry>> {
        Box::pin(async move {
            let (mut entries, mut token) = (Vec::new(), None);
            loop {
                let page = self.page(folder, after, token.as_deref()).await?;
                let reaches = |until: &str| page.entries.iter().any(|it| it.name[..] >= *until);
                let is_last = page.token.is_none() || until.is_some_and(reaches);
                // Some servers ignore where a listing is to begin.
                entries.extend(page.entries.into_iter().filter(|it| it.name[..] > *after));
                if is_last {
                    entries.sort();
                    return Ok(entries);
                }
                if page.token == token {
                    return Err(StorageError::Refused("the server repeats a page".to_owned()));
                }
                token = page.token;
            }
        })
    }

    /// The objects and folders at the top, by name. A storage that is not made yet has none.
    fn list(&self) -> Answer<'_, Vec<Entry>> {
        self.list_between("", "", None)
    }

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

/// A part of a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// All of these sort after the entries of the pages before.
    pub entries: Vec<Entry>,
    /// Asks for the next page; `None` on the last page.
    pub token: Option<String>,
}

impl Page {
    /// A page with these entries.
    pub fn new(entries: Vec<Entry>, token: Option<String>) -> Self {
        Self { entries, token }
    }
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
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_listing_begins_after_a_name_and_ends_with_the_page_that_reaches_another() {
        let storage = MemoryStorage::with_pages_of(2);
        for name in ["d/a", "d/b/1", "d/b/2", "d/b.c", "d/c", "d/d", "d/e", "e"] {
            storage.put(name, Vec::new()).now_or_never();
        }
        let list = |folder, after, until| {
            let entries = storage.list_between(folder, after, until).now_or_never();
            let entries = entries.expect("memory does not wait").expect("nor fail");
            entries.into_iter().map(|entry| entry.name).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(list("", "", None), "d e");
        assert_eq!(list("d", "", None), "a b b.c c d e");
        assert_eq!(list("d", "a", Some("c")), "b b.c c d");
        assert_eq!(list("x", "", None), "");
    }

    #[test]
    fn names_do_not_lead_out() {
        assert_eq!(check_name("1/a.sst"), Ok(()));
        for name in ["", "/etc/passwd", "../a", "1/../../a", "./a"] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }
}
