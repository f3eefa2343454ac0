//! Buckets that clients name for backups.
//!
//! Their calls have threads of their own. A call hashes and encrypts megabytes, reads a role's
//! token from a file, and asks a name server that may be away.

use std::ops::Range;
use std::sync::{Arc, LazyLock, Mutex, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use cloud::bucket::Bucket;
use external::{Answer, Page, Part, Storage, StorageError};
use proto::backup::storage_backend::Backend;
use runtime::Cores;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

/// A bucket's connections and credentials are kept so long for the next requests of a job.
const KEPT: Duration = Duration::from_secs(60);

/// A store has about so many files on their way.
const THREADS_MAX: usize = 4;

/// Started for the first bucket. The end of the process waits for none of them.
static THREADS: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    let count = Cores::of_machine().count().min(THREADS_MAX);
    Builder::new_multi_thread().worker_threads(count).thread_name("bucket").enable_all().build()
});

/// The buckets that were opened lately. Opening one reads the machine's certificate authorities.
#[derive(Default)]
pub(super) struct Buckets(Mutex<Vec<(Backend, Weak<Bucket>)>>);

impl Buckets {
    /// The way to a bucket. May wait for the disk. An error is a text for the client.
    pub(super) fn open(&self, backend: &Backend) -> Result<Arc<dyn Storage>, String> {
        let threads = THREADS.as_ref().map_err(|why| format!("no thread can be started: {why}"))?;
        let mut open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|(_, bucket)| bucket.strong_count() > 0);
        let known = open.iter().find(|(known, _)| known == backend);
        if let Some(bucket) = known.and_then(|(_, bucket)| bucket.upgrade()) {
            return Ok(Arc::new(Apart { bucket, threads }));
        }
        let bucket = Arc::new(Bucket::of(backend)?);
        open.push((backend.clone(), Arc::downgrade(&bucket)));
        let kept = bucket.clone();
        threads.spawn(async move {
            tokio::time::sleep(KEPT).await;
            drop(kept);
        });
        Ok(Arc::new(Apart { bucket, threads }))
    }
}

/// A bucket whose calls run on the threads for buckets.
struct Apart {
    bucket: Arc<Bucket>,
    threads: &'static Runtime,
}

impl Apart {
    /// The call ends when its caller gives up.
    fn run<T: Send + 'static>(
        &self,
        name: &str,
        call: impl for<'a> FnOnce(&'a Bucket, &'a str) -> Answer<'a, T> + Send + 'static,
    ) -> Answer<'_, T> {
        let (bucket, name) = (self.bucket.clone(), name.to_owned());
        Box::pin(async move {
            let mut task = JoinSet::new();
            task.spawn_on(async move { call(&bucket, &name).await }, self.threads.handle());
            let outcome = task.join_next().await.expect("a task was begun");
            outcome.map_err(|why| StorageError::Refused(why.to_string()))?
        })
    }
}

impl Storage for Apart {
    fn get<'a>(&'a self, name: &'a str, range: Range<u64>) -> Answer<'a, Part> {
        self.run(name, |bucket, name| bucket.get(name, range))
    }

    fn put<'a>(&'a self, name: &'a str, chunks: Vec<Bytes>) -> Answer<'a, ()> {
        self.run(name, |bucket, name| bucket.put(name, chunks))
    }

    fn put_new<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        self.run(name, |bucket, name| bucket.put_new(name, bytes))
    }

    fn page<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        token: Option<&'a str>,
    ) -> Answer<'a, Page> {
        let (after, token) = (after.to_owned(), token.map(str::to_owned));
        self.run(folder, |bucket, folder| {
            Box::pin(async move { bucket.page(folder, &after, token.as_deref()).await })
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> Answer<'a, ()> {
        self.run(name, |bucket, name| bucket.delete(name))
    }
}
