//! A storage whose passing failures are waited out.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use external::{Answer, Page, Part, Storage, StorageError};
use proto::pontoonpb;
use runtime::Runtime;
use runtime::backoff::Backoff;

const FIRST_WAIT: Duration = Duration::from_millis(100);
const LONGEST_WAIT: Duration = Duration::from_secs(4);

/// A try is not given up while its bytes could still be on their way at this speed.
const SLOWEST_BYTES_A_SECOND: u64 = 256 << 10;

/// Keeps the sums of times within their type.
const WAIT_MAX: Duration = Duration::from_hours(24);

/// Told why a call waits.
pub type OnWait = Arc<dyn Fn(&str) + Send + Sync>;

/// How long a caller waits for a storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    failures: Duration,
    wait_max: Option<Duration>,
}

impl RetryPolicy {
    /// Failures are waited out for so long, and a try gets further time for its bytes.
    pub const fn of(failures: Duration) -> Self {
        Self { failures, wait_max: None }
    }

    /// A user's time-out, which also ends a try that may still be sending.
    pub const fn strict(timeout: Duration) -> Self {
        Self { failures: timeout, wait_max: Some(timeout) }
    }

    /// The same, but failures are waited out for no longer than this.
    pub(crate) fn at_most(self, failures: Duration) -> Self {
        Self { failures: self.failures.min(failures), ..self }
    }

    /// How long a single call may take.
    pub fn for_bytes(self, bytes: u64) -> Duration {
        let limit =
            self.failures.saturating_add(Duration::from_secs(bytes / SLOWEST_BYTES_A_SECOND));
        limit.min(self.wait_max())
    }

    /// How long any wait may take.
    pub fn wait_max(self) -> Duration {
        self.wait_max.unwrap_or(WAIT_MAX).min(WAIT_MAX)
    }

    pub(crate) fn to_wire(self) -> pontoonpb::Patience {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        pontoonpb::Patience { failures_ms: ms(self.failures), wait_ms: self.wait_max.map_or(0, ms) }
    }

    /// The policy that a command has sent along with a task.
    pub fn from_wire(pontoonpb::Patience { failures_ms, wait_ms }: pontoonpb::Patience) -> Self {
        let wait_max = (wait_ms > 0).then(|| Duration::from_millis(wait_ms));
        Self { failures: Duration::from_millis(failures_ms), wait_max }
    }
}

/// Tries each call again until `patience` is over. Never fails with [`StorageError::Passing`].
///
/// Each page of a listing has its own patience.
/// [`Storage::put_new`] may find the object that an earlier try wrote.
pub struct Retrying {
    /// The storage that is tried.
    pub storage: Arc<dyn Storage>,
    /// The clock.
    pub runtime: Runtime,
    /// How long a call may fail.
    pub patience: RetryPolicy,
    /// Told of each failed try.
    pub on_wait: OnWait,
}

impl Retrying {
    /// Repeats `call` while it fails transiently. `bytes` is how much one try transfers.
    pub fn again<'a, T: Send + 'a>(
        &'a self,
        bytes: u64,
        call: impl Fn() -> Answer<'a, T> + Send + 'a,
    ) -> Answer<'a, T> {
        Box::pin(async move {
            let began = self.runtime.now();
            let (limit, patience) = (self.patience.for_bytes(bytes), self.patience.failures);
            let mut backoff = Backoff::new(FIRST_WAIT, LONGEST_WAIT, bytes);
            loop {
                let why = match self.runtime.timeout(limit, call()).await {
                    Some(Err(StorageError::Passing(why))) => why,
                    Some(outcome) => return outcome,
                    None => "the storage gives no answer".to_owned(),
                };
                let waited = self.runtime.now().since(began);
                (self.on_wait)(&why);
                if waited >= patience {
                    let text = format!("{why} (tried for {} s)", waited.as_secs());
                    return Err(StorageError::Refused(text));
                }
                self.runtime.sleep(backoff.pause().min(patience - waited)).await;
            }
        })
    }
}

impl Storage for Retrying {
    fn get<'a>(&'a self, name: &'a str, range: Range<u64>) -> Answer<'a, Part> {
        self.again(range.end - range.start, move || self.storage.get(name, range.clone()))
    }

    fn put<'a>(&'a self, name: &'a str, chunks: Vec<Bytes>) -> Answer<'a, ()> {
        let bytes = chunks.iter().map(|chunk| chunk.len() as u64).sum();
        self.again(bytes, move || self.storage.put(name, chunks.clone()))
    }

    fn put_new<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        self.again(bytes.len() as u64, move || self.storage.put_new(name, bytes.clone()))
    }

    fn page<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        token: Option<&'a str>,
    ) -> Answer<'a, Page> {
        self.again(0, move || self.storage.page(folder, after, token))
    }

    fn delete<'a>(&'a self, name: &'a str) -> Answer<'a, ()> {
        self.again(0, || self.storage.delete(name))
    }
}
