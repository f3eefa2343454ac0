//! Storage outside of the cluster, where backups lie: a folder that all stores see, or a bucket.

use std::fmt;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proto::backup::storage_backend::Backend;
use proto::backup::{S3, StorageBackend};

use crate::runtime::Runtime;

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
        check_name(name)?;
        Ok(folder.join(name))
    }

    /// A part of a file.
    pub(crate) async fn read(
        &self,
        runtime: &Runtime,
        name: &str,
        part: Range<u64>,
    ) -> Result<Bytes, String> {
        check_name(name)?;
        if let Self::Bucket(bucket) = self {
            return bucket.read(name.to_owned(), part).await;
        }
        let path = self.path(name)?;
        let read = move || -> io::Result<Bytes> {
            let mut file = File::open(path)?;
            let mut bytes = Vec::new();
            file.seek(SeekFrom::Start(part.start))?;
            file.take(part.end - part.start).read_to_end(&mut bytes)?;
            Ok(bytes.into())
        };
        let read = runtime.block(read).await;
        read.ok_or("the request was not finished")?.map_err(|error| error.to_string())
    }
}

fn check_name(name: &str) -> Result<(), String> {
    let is_inside = |part| matches!(part, Component::Normal(_));
    if name.is_empty() || !Path::new(name).components().all(is_inside) {
        return Err(format!("{name:?} is no name of a file in a storage"));
    }
    Ok(())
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
