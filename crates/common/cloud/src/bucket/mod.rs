//! A bucket of S3, GCS or Azure as a [`Storage`], by way of the crate `object_store`.

pub(crate) mod backends;
pub(crate) mod errors;
pub(crate) mod regions;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use external::{Answer, Entry, Page, Part, Storage, StorageError, check_name};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{
    Attributes, GetOptions, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode,
    PutMultipartOptions, PutOptions, PutPayload,
};
use proto::backup::S3;
use proto::backup::storage_backend::Backend;

pub use self::backends::Keys;
use self::errors::{explain, is_broken_off, lack_of_role, status_of};

/// Larger objects are sent in parts, so that a slow line gets through within the timeout. An
/// object with headers of its own is always one request.
const WHOLE_BYTES_MAX: usize = 24 << 20;

/// S3 takes parts from 5 MiB on, and Cloudflare R2 only parts of equal size.
const PART_BYTES: usize = 8 << 20;

/// The waits between the tries of the calls that have no patient caller.
const WAITS_MS: [u64; 4] = [200, 400, 800, 1_600];

/// Where a bucket of S3 is, and how to write to the bucket.
#[derive(Clone)]
pub struct BucketSettings {
    /// The bucket.
    pub name: String,
    /// The prefix of all object names; a slash follows.
    pub prefix: String,
    /// The server's URL. Defaults to Amazon's endpoint for the region.
    pub endpoint: Option<String>,
    /// The region, as named in signatures.
    pub region: String,
    /// Credentials for reads and writes.
    pub keys: Keys,
    /// The bucket's name stands in the path, and not before the server's.
    pub in_path: bool,
    /// Headers of uploads, such as `x-amz-storage-class`; names in small letters.
    pub headers: Vec<(&'static str, String)>,
}

/// A client of `object_store` that can list page by page.
trait Store: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> Store for T {}

/// The objects of a bucket with a prefix.
pub struct Bucket {
    store: Arc<dyn Store>,
    /// Has the headers for new objects, such as an ACL. `object_store` would send them with every
    /// request of a client, and S3 refuses them in a listing and with a part.
    creator: Option<Arc<dyn Store>>,
    /// The bucket has answered a call, so there are credentials.
    has_answered: AtomicBool,
    prefix: Path,
    /// The storage class of new objects.
    attributes: Attributes,
    /// Scheme and bucket, for messages.
    url: String,
    /// The server, for messages.
    server: String,
}

/// Why something was not done.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    /// There is no such object.
    #[error("it is missing")]
    Missing,
    /// An error of the server or the network.
    #[error("{0}")]
    Failed(String),
}

impl From<net::http::HttpFailure> for BucketError {
    fn from(failure: net::http::HttpFailure) -> Self {
        Self::Failed(failure.to_string())
    }
}

impl Bucket {
    /// The way to the bucket that a request names. Nothing is sent yet. An error is a text for the
    /// client.
    pub fn of(backend: &Backend) -> Result<Self, String> {
        backends::open(backend, Vec::new())
    }

    fn path(&self, name: &str) -> Result<Path, StorageError> {
        check_name(name)?;
        let path = Path::parse(format!("{}/{name}", self.prefix));
        path.map_err(|error| StorageError::Refused(error.to_string()))
    }

    fn failed(&self, error: &object_store::Error) -> StorageError {
        match lack_of_role(error) {
            // Most machines have no metadata service, and waiting brings none.
            Some(why) if !self.has_answered.load(Ordering::Relaxed) => StorageError::Refused(why),
            Some(why) => StorageError::Passing(why),
            None => explain(error, &self.server),
        }
    }

    fn noting<'a, T>(
        &'a self,
        call: impl Future<Output = Result<T, StorageError>> + Send + 'a,
    ) -> Answer<'a, T> {
        Box::pin(
            async move { call.await.inspect(|_| self.has_answered.store(true, Ordering::Relaxed)) },
        )
    }

    async fn get_range(&self, name: &str, range: Range<u64>) -> Result<Part, StorageError> {
        let path = self.path(name)?;
        let options = GetOptions { range: Some(range.into()), ..GetOptions::default() };
        let found = match self.store.get_opts(&path, options).await {
            Ok(found) => found,
            // The object ends before the range begins.
            Err(error) if status_of(&error) == Some(416) => {
                let meta = self.store.head(&path).await.map_err(|error| self.failed(&error))?;
                return Ok(Part { bytes: Bytes::new(), size: meta.size });
            }
            Err(error) => return Err(self.failed(&error)),
        };
        let size = found.meta.size;
        Ok(Part { bytes: found.bytes().await.map_err(|error| self.failed(&error))?, size })
    }

    async fn put_whole(
        &self,
        path: &Path,
        payload: PutPayload,
        mode: PutMode,
    ) -> object_store::Result<()> {
        let options = PutOptions { mode, attributes: self.attributes.clone(), ..<_>::default() };
        self.creator
            .as_ref()
            .unwrap_or(&self.store)
            .put_opts(path, payload, options)
            .await
            .map(drop)
    }

    async fn begin_parts(&self, path: &Path) -> object_store::Result<Box<dyn MultipartUpload>> {
        let options = PutMultipartOptions { attributes: self.attributes.clone(), ..<_>::default() };
        self.store.put_multipart_opts(path, options).await
    }

    async fn put_parts(&self, path: &Path, chunks: Vec<Bytes>) -> object_store::Result<()> {
        let mut upload = self.begin_parts(path).await?;
        let sent = async {
            for part in parts(chunks) {
                upload.put_part(part).await?;
            }
            upload.complete().await.map(drop)
        };
        let sent = sent.await;
        if sent.is_err() {
            // Parts that stay are paid for; the first error is the one to tell.
            let _ = upload.abort().await;
        }
        sent
    }

    /// A server may refuse an upload and close before the body is sent, and the answer is lost with
    /// the connection. The request that begins an upload in parts has no body, and gets the answer.
    async fn cause_of_broken_upload(&self, path: &Path) -> Option<StorageError> {
        match self.begin_parts(path).await {
            Ok(mut upload) => {
                let _ = upload.abort().await;
                None
            }
            Err(error) => matches!(status_of(&error), Some(400 | 401 | 403 | 404))
                .then(|| self.failed(&error)),
        }
    }

    async fn put_chunks(&self, name: &str, chunks: Vec<Bytes>) -> Result<(), StorageError> {
        let path = self.path(name)?;
        let is_large = chunks.iter().map(Bytes::len).sum::<usize>() > WHOLE_BYTES_MAX;
        let sent = match is_large && self.creator.is_none() {
            true => self.put_parts(&path, chunks).await,
            false => self.put_whole(&path, chunks.into_iter().collect(), PutMode::Overwrite).await,
        };
        let Err(error) = sent else { return Ok(()) };
        if is_broken_off(&error)
            && let Some(cause) = self.cause_of_broken_upload(&path).await
        {
            return Err(cause);
        }
        Err(self.failed(&error))
    }

    async fn put_first(&self, name: &str, bytes: Bytes) -> Result<(), StorageError> {
        let path = self.path(name)?;
        match self.put_whole(&path, bytes.clone().into(), PutMode::Create).await {
            Ok(()) => Ok(()),
            // The server knows no `If-None-Match`. Callers read the object back.
            Err(error) if status_of(&error) == Some(501) => {
                match self.get_range(name, 0..1).await {
                    Ok(_) => Err(StorageError::Exists),
                    Err(StorageError::Missing) => self.put_chunks(name, vec![bytes]).await,
                    Err(other) => Err(other),
                }
            }
            Err(error) => Err(self.failed(&error)),
        }
    }

    async fn entries(
        &self,
        folder: &str,
        after: &str,
        token: Option<&str>,
    ) -> Result<Page, StorageError> {
        let folder = if folder.is_empty() { self.prefix.clone() } else { self.path(folder)? };
        let prefix = (!folder.is_root()).then(|| format!("{folder}/"));
        let offset = format!("{}{after}", prefix.as_deref().unwrap_or_default());
        let options = PaginatedListOptions {
            offset: (!after.is_empty() && token.is_none()).then_some(offset),
            delimiter: Some("/".into()),
            page_token: token.map(str::to_owned),
            ..PaginatedListOptions::default()
        };
        let listed = self.store.list_paginated(prefix.as_deref(), options).await;
        let listed = listed.map_err(|error| match self.failed(&error) {
            // An empty prefix is an empty list.
            StorageError::Missing => {
                StorageError::Refused("no bucket is there: is the endpoint's path right?".into())
            }
            other => other,
        })?;
        let (token, listed) = (listed.page_token.filter(|it| !it.is_empty()), listed.result);
        let objects = listed.objects.into_iter().map(|object| (object.location, Some(object.size)));
        let folders = listed.common_prefixes.into_iter().map(|folder| (folder, None));
        // "Create folder" of a console writes an object whose name is the prefix.
        let below = objects.chain(folders).filter(|(path, _)| *path != folder);
        let entry =
            |(path, size): (Path, _)| Some(Entry { name: path.filename()?.to_owned(), size });
        Ok(Page::new(below.filter_map(entry).collect(), token))
    }
}

impl Storage for Bucket {
    fn get<'a>(&'a self, name: &'a str, range: Range<u64>) -> Answer<'a, Part> {
        self.noting(self.get_range(name, range))
    }

    fn put<'a>(&'a self, name: &'a str, chunks: Vec<Bytes>) -> Answer<'a, ()> {
        self.noting(self.put_chunks(name, chunks))
    }

    fn put_new<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        self.noting(self.put_first(name, bytes))
    }

    fn page<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        token: Option<&'a str>,
    ) -> Answer<'a, Page> {
        self.noting(self.entries(folder, after, token))
    }

    fn delete<'a>(&'a self, name: &'a str) -> Answer<'a, ()> {
        Box::pin(async move {
            match self.store.delete(&self.path(name)?).await.map_err(|error| self.failed(&error)) {
                Err(StorageError::Missing) => Ok(()),
                outcome => outcome,
            }
        })
    }
}

/// Calls for programs that need no [`Storage`]. A passing failure is tried again for three seconds.
impl Bucket {
    /// The way to a bucket of S3. Nothing is sent yet.
    pub fn open(settings: BucketSettings) -> Result<Self, BucketError> {
        let BucketSettings { name, prefix, endpoint, region, keys, in_path, headers } = settings;
        let s3 = S3 {
            endpoint: endpoint.unwrap_or_default(),
            region,
            bucket: name,
            prefix,
            access_key: keys.id,
            secret_access_key: keys.secret,
            session_token: keys.token.unwrap_or_default(),
            force_path_style: in_path,
            ..S3::default()
        };
        backends::open(&Backend::S3(s3), headers).map_err(BucketError::Failed)
    }

    /// Whether there is an object with the prefix.
    pub async fn has_any(&self) -> Result<bool, BucketError> {
        Ok(!briefly(|| self.list()).await?.is_empty())
    }

    /// Writes an object.
    pub async fn write(&self, name: &str, bytes: &[u8]) -> Result<(), BucketError> {
        let bytes = Bytes::copy_from_slice(bytes);
        briefly(|| self.put(name, vec![bytes.clone()])).await
    }

    /// Removes an object, if that can be done.
    pub async fn remove(&self, name: &str) {
        let _ = briefly(|| self.delete(name)).await;
    }

    /// A whole object.
    pub async fn read(&self, name: &str) -> Result<Vec<u8>, BucketError> {
        self.read_part(name, 0..i64::MAX.unsigned_abs()).await
    }

    /// A part of an object; less if the object ends before.
    pub async fn read_part(&self, name: &str, part: Range<u64>) -> Result<Vec<u8>, BucketError> {
        assert!(!part.is_empty(), "{name}: a part of nothing");
        Ok(briefly(|| self.get(name, part.clone())).await?.bytes.into())
    }
}

async fn briefly<'a, T>(call: impl Fn() -> Answer<'a, T>) -> Result<T, BucketError> {
    let mut waits = WAITS_MS.into_iter();
    loop {
        match (call().await, waits.next()) {
            (Ok(answer), _) => return Ok(answer),
            (Err(StorageError::Passing(_)), Some(ms)) => {
                tokio::time::sleep(Duration::from_millis(ms)).await;
            }
            (Err(StorageError::Missing), _) => return Err(BucketError::Missing),
            (Err(error), _) => return Err(BucketError::Failed(error.to_string())),
        }
    }
}

/// The chunks, cut anew into parts of [`PART_BYTES`]. No byte is copied.
fn parts(chunks: Vec<Bytes>) -> Vec<PutPayload> {
    let mut parts: Vec<Vec<Bytes>> = Vec::new();
    let mut room = 0;
    for mut chunk in chunks {
        while !chunk.is_empty() {
            if room == 0 {
                parts.push(Vec::new());
                room = PART_BYTES;
            }
            let piece = chunk.split_to(room.min(chunk.len()));
            room -= piece.len();
            parts.last_mut().expect("a part is begun").push(piece);
        }
    }
    parts.into_iter().map(PutPayload::from_iter).collect()
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.prefix.as_ref() {
            "" => write!(f, "{}/", self.url),
            prefix => write!(f, "{}/{prefix}/", self.url),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_have_one_size_but_for_the_last() {
        let chunks = [10, 2 * PART_BYTES, 5].map(|length| Bytes::from(vec![0; length]));
        let sizes: Vec<_> = parts(chunks.into()).iter().map(PutPayload::content_length).collect();
        assert_eq!(sizes, [PART_BYTES, PART_BYTES, 15]);
    }
}
