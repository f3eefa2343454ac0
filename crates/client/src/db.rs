//! The way in: one value for one cluster. `DbOptions` has the default timeout for a call's retries.

use std::sync::Arc;
use std::time::Duration;

use base::{KeyRange, TimeStamp};

use crate::core::{Core, Side};
use crate::error::ClientError;
use crate::keys::{ApiVersion, Keys};
use crate::link::Link;
use crate::raw::Raw;
use crate::snapshot::Snapshot;
use crate::txn::{Attempt, SerializableTxn, Txn, TxnOptions};

/// How a client deals with its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DbOptions {
    /// The API version with which the cluster was started.
    pub api_version: ApiVersion,
    /// How long a call goes on trying while regions move, leaders are elected and locks of others
    /// live.
    pub patience: Duration,
}

impl Default for DbOptions {
    fn default() -> Self {
        Self { api_version: ApiVersion::V1, patience: Duration::from_secs(20) }
    }
}

/// A client of one cluster. Clones share the map of regions.
pub struct Db<L> {
    core: Arc<Core<L>>,
    keyspace: u32,
}

impl<L> Clone for Db<L> {
    fn clone(&self) -> Self {
        Self { core: self.core.clone(), keyspace: self.keyspace }
    }
}

impl<L: Link> Db<L> {
    /// A client that speaks over `link`.
    pub fn new(link: L, options: DbOptions) -> Self {
        Self { core: Arc::new(Core::new(link, options.api_version, options.patience)), keyspace: 0 }
    }

    /// A client of the keyspace with this id, in place of `DEFAULT`. Before API V2 there are no
    /// keyspaces, and nothing changes.
    #[must_use]
    pub fn in_keyspace(&self, id: u32) -> Self {
        Self { core: self.core.clone(), keyspace: id }
    }

    /// The link to the cluster.
    pub fn link(&self) -> &L {
        &self.core.link
    }

    /// The raw calls: single keys without versions and without transactions.
    pub fn raw(&self) -> Raw<L> {
        Raw::new(self.core.clone(), Keys::raw(self.core.version).in_keyspace(self.keyspace))
    }

    /// Begins a transaction with snapshot isolation, which reads as of now.
    pub async fn begin(&self, options: TxnOptions) -> Result<Txn<L>, ClientError> {
        let begun = self.core.link.now();
        let start_ts = self.core.timestamp().await?;
        Ok(Txn::new(self.core.clone(), self.txn_keys(), options, start_ts, begun))
    }

    /// Begins a serializable transaction, which reads as of now.
    pub async fn begin_serializable(&self) -> Result<SerializableTxn<L>, ClientError> {
        self.begin(TxnOptions::optimistic()).await.map(SerializableTxn::new)
    }

    /// Runs `work` in a serializable transaction, and commits it. After a conflict it runs `work`
    /// again, for up to [`DbOptions::patience`], so `work` should have no other effects. If `work`
    /// fails, nothing is written. A commit with an unknown outcome is never run again.
    ///
    /// ```
    /// # use pontoon_client::{ClientError, Db, Link};
    /// async fn book(db: &Db<impl Link>, guest: &str) -> Result<bool, ClientError> {
    ///     db.transact(async |txn| {
    ///         let has_room = txn.scan(b"guest/", b"guest0", 10).await?.len() < 10;
    ///         if has_room {
    ///             txn.put(format!("guest/{guest}").as_bytes(), "booked");
    ///         }
    ///         Ok(has_room)
    ///     })
    ///     .await
    /// }
    /// ```
    pub async fn transact<T, E: From<ClientError>>(
        &self,
        // With `AsyncFnMut`, the future of a closure that borrows would not be `Send`.
        work: impl AsyncFnOnce(&mut SerializableTxn<L>) -> Result<T, E> + Clone,
    ) -> Result<T, E> {
        let mut backoff = self.core.backoff();
        loop {
            let mut txn = self.begin_serializable().await?;
            let (may_run_again, error) = match work.clone()(&mut txn).await {
                Err(error) => (txn.has_failed_for_now(), error),
                Ok(value) => match txn.commit().await {
                    Ok(_) => return Ok(value),
                    Err(error) => (error.may_be_run_again(), error.into()),
                },
            };
            if !may_run_again || self.core.pause(&mut backoff, "", String::new()).await.is_err() {
                return Err(error);
            }
        }
    }

    /// Commits `attempt` if no key that it reads or writes has changed since its snapshot, and
    /// returns the commit timestamp; `None` without writes. Any number of clients may commit the
    /// same attempt, also at once: it is applied at most once, and all learn the same outcome.
    /// Once its id is below the GC safe point, the outcome may be undetermined.
    pub async fn commit_attempt(
        &self,
        attempt: &Attempt,
    ) -> Result<Option<TimeStamp>, ClientError> {
        Box::pin(attempt.commit(&self.core, self.txn_keys())).await
    }

    /// The commit timestamp of the [`Attempt`] with this `id`, which writes `key`. `None`: it is
    /// not committed, and never will be. An undecided attempt is rolled back.
    pub async fn outcome(
        &self,
        id: TimeStamp,
        key: &[u8],
    ) -> Result<Option<TimeStamp>, ClientError> {
        let keys = self.txn_keys();
        Box::pin(Attempt::outcome(&self.core, keys, id, keys.data_key(key))).await
    }

    /// The transactional keys of this keyspace that share a region with `key`, as far as is known.
    pub async fn region_around(&self, key: &[u8]) -> Result<KeyRange, ClientError> {
        let keys = self.txn_keys();
        let region = self.core.locate(keys, &keys.data_key(key), Side::Holding).await?;
        let all = keys.data_range(b"", b"");
        let KeyRange { start, end } = keys.within(&region.range, &all);
        let end = if end == all.end { <_>::default() } else { keys.user_key(&end) };
        Ok(KeyRange { start: keys.user_key(&start), end })
    }

    /// Everything as of now, to be read only.
    pub async fn snapshot(&self) -> Result<Snapshot<L>, ClientError> {
        Ok(self.snapshot_at(self.core.timestamp().await?))
    }

    /// Everything as of `ts`, which must have been given out already and must not be older than
    /// what garbage collection has left.
    pub fn snapshot_at(&self, ts: TimeStamp) -> Snapshot<L> {
        Snapshot::new(self.core.clone(), self.txn_keys(), ts)
    }

    /// A timestamp above all that were given out before.
    pub async fn timestamp(&self) -> Result<TimeStamp, ClientError> {
        self.core.timestamp().await
    }

    pub(crate) fn txn_keys(&self) -> Keys {
        Keys::of_transactions(self.core.version).in_keyspace(self.keyspace)
    }

    pub(crate) fn core(&self) -> &Arc<Core<L>> {
        &self.core
    }
}
