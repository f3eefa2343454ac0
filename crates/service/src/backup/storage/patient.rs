//! A storage whose passing failures are waited out.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use external::{Answer, Entry, Part, Storage, StorageError};

use crate::runtime::Runtime;
use crate::runtime::backoff::Backoff;

const FIRST_WAIT: Duration = Duration::from_millis(100);
const LONGEST_WAIT: Duration = Duration::from_secs(4);

/// A try is not given up while its bytes could still be on their way at this speed.
const SLOWEST_BYTES_A_SECOND: u64 = 1 << 20;

/// Told why a call waits.
pub type OnWait = Arc<dyn Fn(&str) + Send + Sync>;

/// Tries each call again until `patience` is over. Never fails with [`StorageError::Passing`].
///
/// [`Storage::put_new`] may find the object that an earlier try wrote.
pub struct Patient {
    /// The storage that is tried.
    pub storage: Arc<dyn Storage>,
    /// The clock.
    pub runtime: Runtime,
    /// How long a call may fail.
    pub patience: Duration,
    /// Told of each failed try.
    pub on_wait: OnWait,
}

impl Patient {
    fn again<'a, T: Send + 'a>(
        &'a self,
        bytes: u64,
        call: impl Fn() -> Answer<'a, T> + Send + 'a,
    ) -> Answer<'a, T> {
        Box::pin(async move {
            let began = self.runtime.now();
            let limit = self.patience + Duration::from_secs(bytes / SLOWEST_BYTES_A_SECOND);
            let mut backoff = Backoff::new(FIRST_WAIT, LONGEST_WAIT, bytes);
            loop {
                let why = match self.runtime.timeout(limit, call()).await {
                    Some(Err(StorageError::Passing(why))) => why,
                    Some(outcome) => return outcome,
                    None => "the storage gives no answer".to_owned(),
                };
                let waited = self.runtime.now().since(began);
                if waited >= self.patience {
                    let text = format!("{why} (tried for {} s)", waited.as_secs());
                    return Err(StorageError::Refused(text));
                }
                (self.on_wait)(&why);
                self.runtime.sleep(backoff.pause().min(self.patience - waited)).await;
            }
        })
    }
}

impl Storage for Patient {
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

    fn list(&self) -> Answer<'_, Vec<Entry>> {
        self.again(0, || self.storage.list())
    }

    fn delete<'a>(&'a self, name: &'a str) -> Answer<'a, ()> {
        self.again(0, || self.storage.delete(name))
    }
}
