//! The same store for programs that do not use async: every call returns when it is done. Also sets
//! how long `transaction` retries after conflicts.
//!
//! ```
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let folder = tempfile::tempdir()?;
//! # let dir = folder.path().join("db");
//! use pontoon::blocking;
//!
//! let store = blocking::open(&dir)?;
//! store.transaction(|txn| {
//!     let visits = txn.get(b"visits")?.map_or(0, |text| text.len());
//!     txn.put(b"visits", "x".repeat(visits + 1))
//! })?;
//! assert_eq!(store.get(b"visits")?, Some("x".into()));
//! store.close();
//! # Ok(())
//! # }
//! ```

use std::cell::RefCell;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use base::TimeStamp;
use bytes::Bytes;
use client::{ClientError, Db, Pair, SerializableTxn, Txn, TxnOptions};
use tokio::runtime::Runtime;

use super::{Embedded, LocalLink, OpenOptions, StartError};

/// For so long [`Store::transaction`] begins anew when others are in its way. A try may itself wait
/// as long for a lock.
const RETRY_TIME: Duration = Duration::from_secs(10);

/// Threads that serve the store besides its own: callers wait in theirs.
const THREADS: usize = 2;

/// An open store with threads of its own.
pub struct Store {
    runtime: Runtime,
    /// `None` only while the store is being closed.
    store: Option<Embedded>,
    db: Db<LocalLink>,
}

/// Opens the store in a folder, and creates it if it is not there.
pub fn open(dir: impl AsRef<Path>) -> Result<Store, StartError> {
    Store::open(OpenOptions::new(dir))
}

/// An empty store that lives in memory, for tests.
pub fn memory() -> Result<Store, StartError> {
    Store::open(OpenOptions { dir: None, ..OpenOptions::new("") })
}

impl Store {
    /// Opens a store with options. Must not be called from async code.
    pub fn open(options: OpenOptions) -> Result<Store, StartError> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(THREADS)
            .enable_all()
            .thread_name("pontoon")
            .build()
            .map_err(StartError::Threads)?;
        let store = runtime.block_on(Box::pin(options.open()))?;
        let db = store.db();
        Ok(Store { runtime, store: Some(store), db })
    }

    /// The newest value of a key of transactions.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ClientError> {
        self.wait(async { self.db.snapshot().await?.get(key).await })
    }

    /// The first `limit` pairs of `[start, end)` as they are now; an empty end is the end of all
    /// keys.
    pub fn scan(&self, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<Pair>, ClientError> {
        self.wait(async { self.db.snapshot().await?.scan(start, end, limit).await })
    }

    /// Runs `work` as one transaction: its writes take effect atomically. After a conflict with
    /// another transaction `work` is run again, for up to ten seconds. If `work` returns an error,
    /// the transaction is rolled back. Returns the commit timestamp, or `None` if there were no
    /// writes.
    ///
    /// A transaction begun within `work` is independent: it waits in vain for keys that the outer
    /// transaction has locked, and fails with [`ClientError::Locked`].
    pub fn transaction(
        &self,
        mut work: impl FnMut(&mut Transaction<'_>) -> Result<(), ClientError>,
    ) -> Result<Option<TimeStamp>, ClientError> {
        let began = Instant::now();
        loop {
            let txn = self.wait(self.db.begin(TxnOptions::pessimistic()))?;
            let mut txn = Transaction { store: self, txn };
            let outcome = match work(&mut txn) {
                Ok(()) => self.wait(txn.txn.commit()),
                Err(error) => {
                    self.wait(txn.txn.rollback())?;
                    Err(error)
                }
            };
            match outcome {
                Err(error) if error.may_be_run_again() && began.elapsed() < RETRY_TIME => {}
                outcome => return outcome,
            }
        }
    }

    /// Runs `work` as one serializable transaction, as [`Db::transact`] does. Unlike in
    /// [`transaction`](Self::transaction), scans still hold at the commit, and nothing is locked
    /// before it.
    pub fn serializable<T, E: From<ClientError>>(
        &self,
        work: impl FnMut(&mut Serializable<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        let (work, _timers) = (RefCell::new(work), self.runtime.enter());
        park_until(
            self.db.transact(async |txn| work.borrow_mut()(&mut Serializable { store: self, txn })),
        )
    }

    /// Waits for anything async about the store, such as a call of [`Db::raw`].
    ///
    /// ```
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use pontoon::WatchEvent;
    ///
    /// let store = pontoon::blocking::memory()?;
    /// let mut watch = store.db().watch(b"user:", b"user;", store.wait(store.db().timestamp())?);
    /// store.transaction(|txn| txn.put(b"user:ann", "here"))?;
    /// let commit = loop {
    ///     if let WatchEvent::Commit(commit) = store.wait(watch.next())? {
    ///         break commit;
    ///     }
    /// };
    /// assert_eq!(commit.changes[0].key, "user:ann");
    /// # Ok(())
    /// # }
    /// ```
    pub fn wait<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    /// The async client of the same store.
    pub fn db(&self) -> Db<LocalLink> {
        self.db.clone()
    }

    /// Ends in order, as [`Embedded::close`]; dropping the store does the same.
    pub fn close(self) {
        drop(self);
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if let Some(store) = self.store.take() {
            self.runtime.block_on(Box::pin(store.close()));
        }
    }
}

/// A transaction in progress. Reads lock what they read, so that it still holds when the
/// transaction commits.
pub struct Transaction<'a> {
    store: &'a Store,
    txn: Txn<LocalLink>,
}

impl Transaction<'_> {
    /// The value of `key`, which nobody else changes from now on.
    pub fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, ClientError> {
        self.store.wait(self.txn.get_for_update(key))
    }

    /// The first `limit` pairs of `[start, end)` as they were when the transaction began, not
    /// locked.
    pub fn scan(&self, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<Pair>, ClientError> {
        self.store.wait(self.txn.scan(start, end, limit))
    }

    /// Writes `value`.
    pub fn put(&mut self, key: &[u8], value: impl Into<Bytes>) -> Result<(), ClientError> {
        self.store.wait(self.txn.put(key, value))
    }

    /// Deletes a key; that it is not there is no error.
    pub fn delete(&mut self, key: &[u8]) -> Result<(), ClientError> {
        self.store.wait(self.txn.delete(key))
    }
}

/// A [serializable](SerializableTxn) transaction in progress.
pub struct Serializable<'a> {
    store: &'a Store,
    txn: &'a mut SerializableTxn<LocalLink>,
}

impl Serializable<'_> {
    /// The value of `key`.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ClientError> {
        self.store.wait(self.txn.get(key))
    }

    /// The first `limit` pairs of `[start, end)`; an empty end is the end of all keys.
    pub fn scan(&self, start: &[u8], end: &[u8], limit: usize) -> Result<Vec<Pair>, ClientError> {
        self.store.wait(self.txn.scan(start, end, limit))
    }

    /// The last `limit` pairs of `[start, end)`, the last one first.
    pub fn scan_reverse(
        &self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<Vec<Pair>, ClientError> {
        self.store.wait(self.txn.scan_reverse(start, end, limit))
    }

    /// Writes `value`.
    pub fn put(&mut self, key: &[u8], value: impl Into<Bytes>) {
        self.txn.put(key, value);
    }

    /// Deletes a key; that it is not there is no error.
    pub fn delete(&mut self, key: &[u8]) {
        self.txn.delete(key);
    }
}

/// Waits for a future that calls [`Store::wait`] itself, which tokio's `block_on` does not allow.
fn park_until<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let (mut future, waker) = (pin!(future), Waker::from(Arc::new(Unpark(thread::current()))));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}
