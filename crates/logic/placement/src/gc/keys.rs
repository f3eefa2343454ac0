//! The etcd keys that garbage collection reads and writes, at the paths that TiDB and older clients
//! use.
//!
//! ```text
//!    /tidb/server/minstartts/<server>        TiDB: start of its oldest transaction ──> a barrier
//!    /tidb/store/gcworker/saved_safe_point   for older clients <── transaction safe point
//! ```
//!
//! For a keyspace with a state of its own they begin with `/keyspaces/tidb/<id>`. Values are
//! decimal numbers. The second key follows the calls that move the transaction safe point alone, as
//! in PD. Clients that collect garbage by themselves write it as well, and a call does not set it
//! back.

use super::Gc;
use super::signs::SAVED_SAFE_POINT;
use super::states::Blocker;
use crate::keyspaces::NULL_KEYSPACE;
use crate::{PlacementError, RowChanges};

impl Gc<'_> {
    /// The lowest of all that hold a keyspace's transaction safe point back.
    pub(super) fn blocker(
        &self,
        keyspace: u32,
        time_ms: u64,
    ) -> Result<Option<Blocker<'_>>, PlacementError> {
        let barrier = self.states.blocker(keyspace, time_ms);
        let barrier = barrier.map(|(id, barrier)| Blocker::Barrier(id, barrier));
        let transaction = self.oldest_transaction(keyspace)?;
        Ok(barrier.into_iter().chain(transaction).min_by_key(Blocker::ts))
    }

    /// The oldest transaction reported by the TiDB servers of a keyspace. A start of zero means
    /// that the server has not checked yet.
    fn oldest_transaction(&self, keyspace: u32) -> Result<Option<Blocker<'_>>, PlacementError> {
        let prefix = tidb_servers(keyspace);
        let mut oldest = None;
        for kv in self.etcd.with_prefix(&prefix) {
            let start_ts = number(&kv.value).ok_or_else(|| {
                let key = kv.key.escape_ascii();
                let value = kv.value.escape_ascii();
                let text = format!("etcd's key {key} holds \"{value}\", which is no timestamp");
                PlacementError::refused(format!("[PD:strconv:ErrStrconvParseUint]{text}"))
            })?;
            let is_older = oldest.as_ref().is_none_or(|(_, oldest)| start_ts < *oldest);
            if start_ts > 0 && is_older {
                oldest = Some((&kv.key[prefix.len()..], start_ts));
            }
        }
        Ok(oldest.map(|(server, start_ts)| {
            Blocker::Transaction(String::from_utf8_lossy(server).into_owned(), start_ts)
        }))
    }

    /// Plans the write of the transaction safe point to the key that older clients read.
    pub(super) fn plan_saved_safe_point(&self, keyspace: u32, txn: u64, rows: &mut RowChanges) {
        if txn > self.saved_safe_point(keyspace).unwrap_or(0) {
            rows.extend(self.etcd.plan_put(saved_key(keyspace), txn.to_string()));
        }
    }

    /// The transaction safe point in the key that older clients read.
    pub(super) fn saved_safe_point(&self, keyspace: u32) -> Option<u64> {
        self.etcd.get(saved_key(keyspace).as_bytes()).and_then(|kv| number(&kv.value))
    }
}

/// The key prefix of the TiDB servers of a keyspace.
fn tidb_servers(keyspace: u32) -> String {
    format!("{}/tidb/server/minstartts/", key_space(keyspace))
}

fn saved_key(keyspace: u32) -> String {
    format!("{}{SAVED_SAFE_POINT}", key_space(keyspace))
}

/// The key prefix of a keyspace.
fn key_space(keyspace: u32) -> String {
    match keyspace {
        NULL_KEYSPACE => String::new(),
        id => format!("/keyspaces/tidb/{id}"),
    }
}

fn number(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(value).ok()?.parse().ok()
}
