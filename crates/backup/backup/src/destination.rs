//! Where a backup lies, and how one place names another.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use external::{Entry, Storage, StorageError};
use proto::backup::StorageBackend;
use runtime::Runtime;

use crate::BackupError;
use crate::format::{Archive, Cipher, Head, Listed, MANIFEST};
use crate::storage::{OnWait, RetryPolicy, Retrying};

/// The first line of a manifest lies within so many bytes.
const HEAD_BYTES: u64 = 1 << 20;

/// A manifest is read into memory. This is enough for 30 TB of rows.
const MANIFEST_BYTES_MAX: u64 = 1 << 30;

/// Opens the places that people and manifests name.
pub trait Destinations: Send + Sync {
    /// Nothing is read yet.
    fn open(&self, name: &str) -> Result<Destination, BackupError>;
}

/// A folder, or a prefix in a bucket.
#[derive(Clone)]
pub struct Destination {
    /// For people.
    pub name: String,
    /// A whole path without links, or a URL whose settings follow a `?`. No secret is in it.
    pub address: String,
    /// Tries each call once.
    pub storage: Arc<dyn Storage>,
    /// The place as a store is told of it.
    pub backend: StorageBackend,
    /// The clock.
    pub runtime: Runtime,
    /// How long the storage may fail.
    pub patience: RetryPolicy,
    /// Told while the storage fails.
    pub on_wait: OnWait,
}

impl Destination {
    /// The storage, waiting out failures for so long.
    pub(crate) fn within(&self, patience: RetryPolicy) -> Retrying {
        let (storage, runtime) = (self.storage.clone(), self.runtime.clone());
        Retrying { storage, runtime, patience, on_wait: self.on_wait.clone() }
    }

    pub(crate) fn patient(&self) -> Retrying {
        self.within(self.patience)
    }

    pub(crate) fn archive(&self, cipher: Option<Cipher>) -> Archive {
        Archive {
            storage: Arc::new(self.patient()),
            backend: self.backend.clone(),
            cipher,
            runtime: self.runtime.clone(),
            label: format!("{self}: "),
        }
    }

    /// An error that names this destination.
    pub fn failed(&self, why: impl fmt::Display) -> BackupError {
        BackupError(format!("{self}: {why}"))
    }

    /// The beginning of a small object; `None` if there is no such object.
    pub(crate) async fn peek(&self, name: &str) -> Result<Option<external::Part>, BackupError> {
        match self.patient().get(name, 0..HEAD_BYTES).await {
            Ok(part) => Ok(Some(part)),
            Err(StorageError::Missing) => Ok(None),
            Err(why) => Err(self.failed(format_args!("{name}: {why}"))),
        }
    }

    /// An object of at most `bytes_max` bytes.
    pub(crate) async fn whole(&self, name: &str, bytes_max: u64) -> Result<Bytes, StorageError> {
        let first = self.patient().get(name, 0..HEAD_BYTES).await?;
        match first.size <= HEAD_BYTES {
            true => Ok(first.bytes),
            false => Ok(self.patient().get(name, 0..first.size.min(bytes_max)).await?.bytes),
        }
    }

    /// As [`Storage::list`], with retries.
    pub async fn entries(&self) -> Result<Vec<Entry>, BackupError> {
        self.patient().list().await.map_err(|why| self.failed(why))
    }

    /// As [`Storage::list_between`].
    pub async fn entries_between(
        &self,
        folder: &str,
        after: &str,
        until: Option<&str>,
    ) -> Result<Vec<Entry>, BackupError> {
        self.patient().list_between(folder, after, until).await.map_err(|why| match folder {
            "" => self.failed(why),
            _ => self.failed(format_args!("{folder}: {why}")),
        })
    }

    /// Writes an object, with retries.
    pub async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BackupError> {
        let put = self.patient().put(name, vec![bytes]).await;
        put.map_err(|why| self.failed(format_args!("{name}: {why}")))
    }

    /// Deletes an object, with retries.
    pub async fn delete(&self, name: &str) -> Result<(), BackupError> {
        let deleted = self.patient().delete(name).await;
        deleted.map_err(|why| self.failed(format_args!("{name}: {why}")))
    }

    /// The first of the files that is not there with its length. `entries` are the place's.
    pub(crate) async fn lacking<'a>(
        &self,
        entries: &[Entry],
        files: &'a [Listed],
        is_encrypted: bool,
    ) -> Result<Option<&'a Listed>, BackupError> {
        for file in files {
            let size = file.size(is_encrypted);
            let entry = Entry { name: file.name.clone(), size: Some(size) };
            // A network file system lists late what other machines wrote.
            if entries.binary_search(&entry).is_err()
                && self.peek(&file.name).await?.is_none_or(|part| part.size != size)
            {
                return Ok(Some(file));
            }
        }
        Ok(None)
    }

    /// The text of the manifest, if there is one. A large file that does not begin as a manifest is
    /// not read to its end.
    pub(crate) async fn manifest(&self) -> Result<Option<Bytes>, BackupError> {
        let Some(first) = self.peek(MANIFEST).await? else { return Ok(None) };
        if first.size <= HEAD_BYTES
            || first.size > MANIFEST_BYTES_MAX
            || Head::decode(&first.bytes).is_err()
        {
            return Ok(Some(first.bytes));
        }
        let whole = self.patient().get(MANIFEST, 0..first.size).await;
        whole
            .map(|part| Some(part.bytes))
            .map_err(|why| self.failed(format_args!("{MANIFEST}: {why}")))
    }

    /// How a backup at `other` names this place: by a relative path if both lie in one file system
    /// or bucket, so that they can be moved together.
    pub(crate) fn seen_from(&self, other: &Self) -> String {
        relative(&self.address, &other.address)
    }

    /// The addresses that a backup here may mean by `name`, the likeliest first.
    pub(crate) fn candidates(&self, name: &str) -> Vec<String> {
        let Address { root, path, .. } = Address::of(name);
        match path.last() {
            // Earlier releases wrote the whole URL, which a copy of the chain has left behind.
            Some(last) if !root.is_empty() && self.address.contains("://") => {
                vec![resolve(&self.address, &format!("../{last}")), name.to_owned()]
            }
            _ if !root.is_empty() || name.starts_with('/') => vec![name.to_owned()],
            _ => vec![resolve(&self.address, name)],
        }
    }

    /// The address of a folder in this place.
    pub(crate) fn child(&self, name: &str) -> String {
        resolve(&self.address, name)
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// An address in its parts.
struct Address<'a> {
    /// Scheme and bucket; empty for a folder.
    root: &'a str,
    path: Vec<&'a str>,
    /// The query, with the question mark.
    settings: &'a str,
}

impl<'a> Address<'a> {
    fn of(address: &'a str) -> Self {
        let (mut root, mut path, mut settings) = ("", address, "");
        if let Some(scheme) = address.find("://") {
            (path, settings) = address.split_at(address.find('?').unwrap_or(address.len()));
            let bucket = path.get(scheme + 3..).and_then(|rest| rest.find('/'));
            (root, path) = path.split_at(bucket.map_or(path.len(), |length| scheme + 3 + length));
        }
        Self { root, path: path.split('/').filter(|part| !part.is_empty()).collect(), settings }
    }
}

fn relative(to: &str, from: &str) -> String {
    let (there, here) = (Address::of(to), Address::of(from));
    if (there.root, there.settings) != (here.root, here.settings) {
        return to.to_owned();
    }
    let common = there.path.iter().zip(&here.path).take_while(|(a, b)| a == b).count();
    let up = here.path[common..].iter().map(|_| "..");
    up.chain(there.path[common..].iter().copied()).collect::<Vec<_>>().join("/")
}

fn resolve(from: &str, relative: &str) -> String {
    let Address { root, mut path, settings } = Address::of(from);
    for part in relative.split('/').filter(|part| !["", "."].contains(part)) {
        match part {
            ".." => drop(path.pop()),
            _ => path.push(part),
        }
    }
    format!("{root}/{}{settings}", path.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_in_one_file_system_or_bucket_name_each_other_by_relative_paths() {
        for (to, from, name) in [
            ("/b/monday", "/b/tuesday", "../monday"),
            ("/b/what?/monday", "/c/d/e", "../../../b/what?/monday"),
            ("s3://b/x/monday?region=r", "s3://b/x/tuesday?region=r", "../monday"),
            ("s3://b/", "s3://b/tuesday", ".."),
        ] {
            assert_eq!(relative(to, from), name);
            assert_eq!(resolve(from, name), to);
        }
        for (to, from) in [("s3://b/a", "s3://c/b"), ("s3://b/a", "/b"), ("/a", "s3://b/c")] {
            assert_eq!(relative(to, from), to);
        }
    }
}
