//! A copy of all transactional keys that a watch keeps current, compared with the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{Prng, TimeStamp};
use bytes::Bytes;
use client::{Snapshot, Watch, WatchEvent};
use tokio::sync::Mutex;
use tokio::time::timeout;
use tools::remote::GrpcLink;

use super::{Db, insist};
use crate::journal::{Journal, Stuck};

/// A step gives up after this time, and the next step goes on.
const STEP_TIME: Duration = Duration::from_secs(10);

/// A snapshot of all transactional keys.
pub struct State {
    pub ts: TimeStamp,
    rows: BTreeMap<Bytes, Bytes>,
}

impl State {
    pub async fn now(db: &Db) -> Result<Self, Stuck> {
        insist(async || Self::of(&db.snapshot().await?).await).await
    }

    async fn of(snapshot: &Snapshot<GrpcLink>) -> Result<Self, Stuck> {
        let pairs = snapshot.scan(b"", b"", usize::MAX).await?;
        let rows = pairs.into_iter().map(|pair| (pair.key, pair.value)).collect();
        Ok(Self { ts: snapshot.timestamp(), rows })
    }

    pub fn check_equals(&self, right: &Self) -> Result<(), Stuck> {
        let mut keys = self.rows.keys().chain(right.rows.keys());
        keys.find(|key| self.rows.get(*key) != right.rows.get(*key)).map_or(Ok(()), |key| {
            let (found, wanted, ts) = (self.rows.get(key), right.rows.get(key), right.ts);
            Err(Stuck(format!("{key:?} is {found:?}, and at {ts} the cluster has {wanted:?}")))
        })
    }
}

/// The watch with its copy.
pub struct Mirror {
    db: Db,
    watched: Mutex<(Watch<GrpcLink>, State)>,
    journal: Journal,
}

impl Mirror {
    pub async fn open(db: Db, journal: Journal) -> Result<Self, Stuck> {
        let copy = State::now(&db).await?;
        let watch = db.watch(b"", b"", copy.ts).with_old_values().named("soak");
        Ok(Self { db, watched: Mutex::new((watch, copy)), journal })
    }

    /// Follows the watch up to now, and compares.
    pub async fn step(&self, _: &mut Prng) -> Result<(), Stuck> {
        let (watch, copy) = &mut *self.watched.lock().await;
        let now = self.db.timestamp().await?;
        let followed = timeout(STEP_TIME, Box::pin(self.follow(watch, copy, now))).await;
        followed.map_err(|_| Stuck(format!("the watch stands at {}", copy.ts)))??;
        let right = State::of(&self.db.snapshot_at(copy.ts)).await?;
        if let Err(Stuck(why)) = copy.check_equals(&right) {
            self.journal.find("watch", why);
        }
        Ok(())
    }

    /// Returns at a checkpoint, when the copy is that of a timestamp.
    async fn follow(
        &self,
        watch: &mut Watch<GrpcLink>,
        copy: &mut State,
        until: TimeStamp,
    ) -> Result<(), Stuck> {
        while copy.ts < until {
            match watch.next().await.inspect_err(|error| self.journal.find("watch", error))? {
                WatchEvent::Checkpoint(ts) => copy.ts = ts,
                WatchEvent::Stalled(why) => self.journal.detail(format_args!("watch: {why}")),
                WatchEvent::Commit(commit) if commit.commit_ts > copy.ts => {
                    for change in commit.changes {
                        let before = match change.value.clone() {
                            Some(value) => copy.rows.insert(change.key.clone(), value),
                            None => copy.rows.remove(&change.key),
                        };
                        if before != change.old_value {
                            self.journal.find("watch", format_args!("{change:?} after {before:?}"));
                        }
                    }
                }
                other => self.journal.find("watch", format_args!("{other:?} after {}", copy.ts)),
            }
        }
        Ok(())
    }
}
