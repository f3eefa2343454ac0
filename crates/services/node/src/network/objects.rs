//! The forms in which programs that embed a node name outside storage. The node itself works with
//! the trait of crate `external`.

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use external::{Answer, Page, Part, StorageError, check_name};
use futures_util::future::{BoxFuture, ready};
use proto::backup::storage_backend::Backend;
use proto::backup::{S3, StorageBackend};

/// Files that are reached over the network. Errors are texts for clients.
pub trait Objects: Send + Sync {
    /// A part of an object.
    fn read(&self, name: String, part: Range<u64>) -> BoxFuture<'_, Result<Bytes, String>>;

    /// Writes an object.
    fn write(&self, name: String, bytes: Bytes) -> BoxFuture<'_, Result<(), String>>;
}

/// The way to a bucket.
pub type OpenBucket<'a> = &'a dyn Fn(&S3) -> Result<Arc<dyn Objects>, String>;

/// Where files go to and come from.
#[derive(Clone)]
pub enum Storage {
    /// Everything is read and thrown away, to see how fast that is.
    Nowhere,
    /// Files lie below a folder.
    Folder(PathBuf),
    /// Files lie on a server.
    Bucket(Arc<dyn Objects>),
}

impl Storage {
    /// The storage that a request names. An error is a text for the client, which looks in it for
    /// "io" with "notfound": no word of ours is written so.
    pub fn open(backend: Option<&StorageBackend>, bucket: OpenBucket<'_>) -> Result<Self, String> {
        match backend.and_then(|backend| backend.backend.as_ref()) {
            Some(Backend::Noop(_)) => Ok(Self::Nowhere),
            Some(Backend::Local(local)) => {
                let path = PathBuf::from(&local.path);
                if !path.is_absolute() || !path.is_dir() {
                    return Err(format!("{:?} is no folder that this store sees", local.path));
                }
                Ok(Self::Folder(path))
            }
            Some(Backend::S3(s3)) => bucket(s3).map(Self::Bucket),
            Some(_) => Err("bad storage backend: stores know s3://, local:// and noop://".into()),
            None => Err("bad storage backend: none is named".to_owned()),
        }
    }

    /// Where the file of this name lies in a folder, which it must not lead out of.
    pub fn path(&self, name: &str) -> Result<PathBuf, String> {
        let Self::Folder(folder) = self else { return Err("there is no folder".to_owned()) };
        check_name(name).map_err(|error| error.to_string())?;
        Ok(folder.join(name))
    }
}

/// [`Objects`] as a storage that can only get and put.
pub(crate) struct GetAndPut(pub(crate) Arc<dyn Objects>);

impl external::Storage for GetAndPut {
    fn get<'a>(&'a self, name: &'a str, range: Range<u64>) -> Answer<'a, Part> {
        Box::pin(async move {
            // An object tells its length only by ending.
            let whole = self.0.read(name.to_owned(), 0..i64::MAX.unsigned_abs()).await;
            let whole = whole.map_err(StorageError::Refused)?;
            let size = whole.len() as u64;
            let bytes = whole.slice(range.start.min(size) as usize..range.end.min(size) as usize);
            Ok(Part { bytes, size })
        })
    }

    fn put<'a>(&'a self, name: &'a str, chunks: Vec<Bytes>) -> Answer<'a, ()> {
        let written = self.0.write(name.to_owned(), chunks.concat().into());
        Box::pin(async move { written.await.map_err(StorageError::Refused) })
    }

    fn put_new<'a>(&'a self, _: &'a str, _: Bytes) -> Answer<'a, ()> {
        not_offered()
    }

    fn page<'a>(&'a self, _: &'a str, _: &'a str, _: Option<&'a str>) -> Answer<'a, Page> {
        not_offered()
    }

    fn delete<'a>(&'a self, _: &'a str) -> Answer<'a, ()> {
        not_offered()
    }
}

fn not_offered<T: Send + 'static>() -> Answer<'static, T> {
    Box::pin(ready(Err(StorageError::Refused("the storage can only read and write".to_owned()))))
}

impl fmt::Debug for Storage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nowhere => f.write_str("Nowhere"),
            Self::Folder(folder) => write!(f, "Folder({folder:?})"),
            Self::Bucket(_) => f.write_str("Bucket"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use proto::backup::{Gcs, Local, Noop};

    use super::*;

    fn open(backend: Backend) -> Result<Storage, String> {
        let bucket = |s3: &S3| Err(format!("no bucket {}", s3.bucket));
        Storage::open(Some(&StorageBackend { backend: Some(backend) }), &bucket)
    }

    #[test]
    fn folders_buckets_and_nowhere_are_known() {
        let folder = std::env::temp_dir();
        let local = |path: &Path| Backend::Local(Local { path: path.display().to_string() });
        assert!(matches!(open(local(&folder)), Ok(Storage::Folder(found)) if found == folder));
        assert!(matches!(open(Backend::Noop(Noop {})), Ok(Storage::Nowhere)));
        let s3 = S3 { bucket: "b".to_owned(), ..S3::default() };
        assert!(open(Backend::S3(s3)).is_err_and(|why| why == "no bucket b"));
        assert!(open(local(Path::new("/none/there"))).is_err_and(|why| why.contains("/none")));
        assert!(open(local(Path::new("."))).is_err(), "of whose process?");
        assert!(open(Backend::Gcs(Gcs::default())).is_err_and(|why| why.contains("bad storage")));
    }

    #[test]
    fn names_do_not_lead_out() {
        let storage = Storage::Folder("/backup".into());
        assert_eq!(storage.path("1/a.sst"), Ok("/backup/1/a.sst".into()));
        for name in ["", "/etc/passwd", "../a", "1/../../a", "./a"] {
            assert!(storage.path(name).is_err(), "{name}");
        }
    }
}
