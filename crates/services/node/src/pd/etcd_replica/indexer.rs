//! The task that keeps the index of etcd's keys in step with the replica's rows.
//!
//! It also logs the warning that etcd's space quota is nearly used up.

use std::future::poll_fn;
use std::sync::Arc;

use base::{KeyRange, RegionId};
use bytes::Bytes;
use placement::etcd::{EtcdKeys, rows};
use placement::no_etcd_keys;
use storage::engine::{Cf, EngineError, IterOptions, Snapshot};
use storage::keys;
use store::SystemChange;

use super::{EtcdReplica, NoKeys};

/// More rows are applied on a thread of their own. So many take some milliseconds.
const ROWS_AT_ONCE: usize = 1_024;

/// So many rows are applied while readers wait, for a fraction of a millisecond.
const ROWS_IN_PLACE: usize = 128;

/// The log warns when this part of a bound is used, and again after the use fell below ...
const WARNING_SHARE: f64 = 0.8;

/// ... this part.
const CALM_SHARE: f64 = 0.7;

type Row = (Bytes, Option<Bytes>);

/// The log's last word about the space.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Warned {
    Not,
    Short,
    Full,
    /// Deleting keys was not enough.
    FullOfHistory,
}

/// When the task ends, nobody is left waiting for it.
struct Indexer {
    replica: EtcdReplica,
    warned: Warned,
}

impl Drop for Indexer {
    fn drop(&mut self) {
        self.replica.publish(Err(NoKeys::Absent), true);
        self.replica.0.taken.send_replace(u64::MAX);
    }
}

impl EtcdReplica {
    /// Keeps the index, for as long as the future is polled.
    pub fn index(&self) -> impl Future<Output = ()> + use<> {
        let mut indexer = Indexer { replica: self.clone(), warned: Warned::Not };
        async move {
            let feed = indexer.replica.0.store.views().system_feed().clone();
            loop {
                let changes = poll_fn(|context| feed.poll_take(context)).await;
                let count = changes.len() as u64;
                indexer.take(changes).await;
                indexer.replica.0.taken.send_modify(|taken| *taken += count);
            }
        }
    }
}

impl Indexer {
    async fn take(&mut self, changes: Vec<SystemChange>) {
        let mut rows = Vec::new();
        for change in changes {
            let keys = match change {
                SystemChange::Row(key, value) => {
                    rows.extend(key.starts_with(rows::PREFIX).then_some((key, value)));
                    continue;
                }
                SystemChange::Whole(snapshot) => self.load(snapshot).await,
                SystemChange::Replacing => Err(NoKeys::Loading),
                SystemChange::Gone => Err(NoKeys::Absent),
            };
            rows.clear();
            self.publish(keys, true);
        }
        if !rows.is_empty() {
            self.apply(rows).await;
        }
    }

    async fn load(&mut self, snapshot: Arc<dyn Snapshot>) -> Result<EtcdKeys, NoKeys> {
        self.publish(Err(NoKeys::Loading), true);
        let store = &self.replica.0.store;
        let keys = self.replica.quick(no_etcd_keys(store.cluster_id()));
        store.runtime().block(move || load(keys, &*snapshot)).await.ok_or(NoKeys::Absent)?
    }

    async fn apply(&mut self, rows: Vec<Row>) {
        let is_long = rows.len() > ROWS_AT_ONCE || rows.iter().any(|row| rows::is_removal(&row.0));
        let is_short = !is_long && rows.len() <= ROWS_IN_PLACE;
        let apply_all = move |keys: &mut EtcdKeys| {
            rows.iter().try_for_each(|(key, value)| apply(keys, key, value.as_ref()))
        };
        if is_short && self.replica.change_in_place(&apply_all) {
            return self.report(self.replica.keys());
        }
        let Ok(mut keys) = self.replica.keys() else { return };
        let replica = self.replica.clone();
        // Also the watchers and the drop of the old keys take time for each event.
        let work = move || {
            let keys = apply_all(&mut keys).map(|()| keys);
            replica.publish(keys.clone(), false);
            keys
        };
        let keys = match is_long {
            true => self.replica.0.store.runtime().block(work).await,
            false => Some(work()),
        };
        match keys {
            Some(keys) => self.report(keys),
            None => self.publish(Err(NoKeys::Absent), true),
        }
    }

    fn publish(&mut self, keys: Result<EtcdKeys, NoKeys>, is_anew: bool) {
        self.replica.publish(keys.clone(), is_anew);
        self.report(keys);
    }

    fn report(&mut self, keys: Result<EtcdKeys, NoKeys>) {
        let mut keys = match keys {
            Ok(keys) => keys,
            Err(NoKeys::Broken(reason)) => {
                return tracing::error!(reason, "this node cannot serve etcd's keys");
            }
            Err(NoKeys::Absent | NoKeys::Loading) => return,
        };
        keys.limits = self.replica.limits();
        let space = keys.space();
        let full = if space.counts_history() { Warned::FullOfHistory } else { Warned::Full };
        if space.is_full() && self.warned < full {
            tracing::error!("puts are refused, since {space}");
            self.warned = full;
        } else if space.share() >= WARNING_SHARE && self.warned < Warned::Short {
            tracing::warn!("{space}");
            self.warned = Warned::Short;
        } else if space.share() < CALM_SHARE && self.warned > Warned::Not {
            tracing::info!("etcd's keys have room again");
            self.warned = Warned::Not;
        }
    }
}

fn apply(keys: &mut EtcdKeys, key: &[u8], value: Option<&Bytes>) -> Result<(), NoKeys> {
    let named = |reason| NoKeys::Broken(format!("row {}: {reason}", key.escape_ascii()));
    keys.apply(key, value).map_err(named)
}

/// The index of all rows of a snapshot.
fn load(mut keys: EtcdKeys, snapshot: &dyn Snapshot) -> Result<EtcdKeys, NoKeys> {
    let broken = |error: EngineError| NoKeys::Broken(error.to_string());
    let (start, end) = keys::data_range(RegionId::SYSTEM, &KeyRange::new(rows::PREFIX, rows::END));
    let options = IterOptions::sweep(KeyRange::new(start, end));
    let mut cursor = snapshot.iter(Cf::Default, options).map_err(broken)?;
    let mut is_valid = cursor.seek_to_first().map_err(broken)?;
    while is_valid {
        let key = keys::origin_key(cursor.key()).expect("the range has the prefix");
        apply(&mut keys, key, Some(&Bytes::copy_from_slice(cursor.value())))?;
        is_valid = cursor.next().map_err(broken)?;
    }
    Ok(keys)
}
