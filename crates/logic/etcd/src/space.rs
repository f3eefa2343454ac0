//! Space: how much the keys may take, and which writes pass when they have taken it.
//!
//! | what | may take | counts |
//! | --- | --- | --- |
//! | live keys | the quota | keys, values, and an overhead for each key and lease |
//! | keys and history | twice the quota | deletions too, until they are compacted |
//! | the index of live keys | 2/5 of the node's memory | the same, without the values on the disk |
//! | the index with history | half of the memory | |
//!
//! A put is refused once a bound is reached, and not before. So any replica can tell from its index
//! whether puts are refused, and the last batch may pass a bound by its own size.
//!
//! The log's warning of a nearly full quota is in `pd/etcd_replica/indexer.rs` of crate `node`.

use std::fmt;

use crate::store::EtcdStore;
use crate::{EVENT_BYTES, EtcdSize};

/// The quota unless another is set, as in etcd.
pub const QUOTA_DEFAULT: usize = 2 << 30;

/// The largest quota: the most that etcd advises, and so the most that could move back to an etcd.
pub const QUOTA_MAX: usize = 8 << 30;

/// The owner's keys and their history may take so much, however full the space is.
pub(crate) const OWN_BYTES_MAX: usize = 64 << 20;

/// So many leases may exist, however full the space is: the owner's keys need leases.
pub(crate) const LEASES_ALWAYS: usize = 32_768;

/// The bounds of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of live keys.
    pub quota: usize,
    /// Bytes of memory that the whole node may use.
    pub memory: usize,
    /// A request whose deletions have more bytes of rows than this writes their ranges instead.
    pub deletion_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { quota: QUOTA_DEFAULT, memory: usize::MAX, deletion_bytes: 1 << 20 }
    }
}

/// A row of the module's table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bound {
    Keys,
    History,
    Index,
    IndexOfHistory,
}

/// How much of a bound is used. Displays as a sentence with the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    bound: Bound,
    used: usize,
    limit: usize,
}

impl Space {
    /// Whether puts are refused.
    pub fn is_full(&self) -> bool {
        self.used >= self.limit
    }

    /// Whether the bound counts history, which a deletion only makes longer.
    pub fn counts_history(&self) -> bool {
        matches!(self.bound, Bound::History | Bound::IndexOfHistory)
    }

    /// The part that is used; 1 or more when puts are refused.
    pub fn share(&self) -> f64 {
        self.used as f64 / self.limit.max(1) as f64
    }
}

impl fmt::Display for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, remedy) = match self.bound {
            Bound::Keys => ("etcd's keys take", "delete keys and compact, or raise etcd.quota"),
            Bound::History => ("etcd's keys and history take", "compact, or raise etcd.quota"),
            Bound::Index => {
                ("the index of etcd's keys takes", "delete keys and compact, or raise memory-limit")
            }
            Bound::IndexOfHistory => {
                ("the index of etcd's keys and history takes", "compact, or raise memory-limit")
            }
        };
        let [used, limit] = [self.used, self.limit].map(|bytes| bytes as f64 / f64::from(1 << 20));
        write!(f, "{what} {used:.1} of {limit:.1} MiB: {remedy}")
    }
}

impl Limits {
    fn bounds(&self, store: &EtcdStore) -> [Space; 4] {
        let EtcdSize { live_bytes, bytes, live_memory, memory, .. } = store.size();
        let leases = store.leases.weight() * EVENT_BYTES;
        [
            (Bound::Keys, live_bytes, self.quota),
            (Bound::History, bytes, self.quota.saturating_mul(2)),
            (Bound::Index, live_memory, self.memory / 5 * 2),
            (Bound::IndexOfHistory, memory, self.memory / 2),
        ]
        .map(|(bound, used, limit)| Space { bound, used: used + leases, limit })
    }

    /// The bound that is nearest.
    pub(crate) fn nearest(&self, store: &EtcdStore) -> Space {
        let bounds = self.bounds(store).into_iter();
        bounds.max_by(|a, b| a.share().total_cmp(&b.share())).expect("there are bounds")
    }

    /// The bytes that live keys may still take: of the quota, and of the index's memory.
    pub(crate) fn room_for_keys(&self, store: &EtcdStore) -> [usize; 2] {
        let [keys, _, index, _] = self.bounds(store);
        [keys, index].map(|space| space.limit.saturating_sub(space.used))
    }

    pub(crate) fn are_reached(&self, store: &EtcdStore) -> bool {
        self.bounds(store).iter().any(Space::is_full)
    }
}
