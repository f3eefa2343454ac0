//! Concurrent gets share one timestamp, and one request to each region. The timestamp is taken
//! after all of them have arrived, so each sees every commit that had returned before it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::TimeStamp;
use bytes::Bytes;
use client::{ClientError, Link};
use tokio::sync::oneshot;

use super::Db;

/// A value and its commit timestamp.
type Found = Result<Option<(Bytes, TimeStamp)>, ClientError>;

/// By keyspace. A connection or stream has one get at a time, which bounds them.
type Waiting = BTreeMap<u32, Vec<(Bytes, oneshot::Sender<Found>)>>;

#[derive(Clone, Default)]
pub(crate) struct Gets(Arc<Mutex<Waiting>>);

impl Gets {
    /// The newest value of `key`. `db` is the client of `keyspace`.
    pub(crate) async fn newest(&self, db: &Db, keyspace: u32, key: &Bytes) -> Found {
        match self.join(db, keyspace, key).await {
            Ok(found) => found,
            Err(_) => Box::pin(async { db.snapshot().await?.get_with_commit_ts(key).await }).await,
        }
    }

    fn join(&self, db: &Db, keyspace: u32, key: &Bytes) -> oneshot::Receiver<Found> {
        let (sender, found) = oneshot::channel();
        let mut waiting = self.waiting();
        let batch = waiting.entry(keyspace).or_default();
        batch.push((key.clone(), sender));
        if batch.len() == 1 {
            drop(waiting);
            db.link().spawn(Box::pin(self.clone().serve(db.clone(), keyspace)));
        }
        found
    }

    async fn serve(self, db: Db, keyspace: u32) {
        // Connections that are ready run first. An idle thread comes back at once.
        tokio::task::yield_now().await;
        let gets = self.waiting().remove(&keyspace).expect("each batch has one task");
        match db.snapshot().await {
            Ok(snapshot) => snapshot.try_gets(gets, |get, found| drop(get.send(Ok(found)))).await,
            Err(error) => gets.into_iter().for_each(|(_, get)| drop(get.send(Err(error.clone())))),
        }
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
