//! The locks in a range that may still become changes.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use base::TimeStamp;
use xxhash_rust::xxh3::xxh3_128;

use crate::mvcc::commit_bound;

/// The memory of a lock, beside its key.
const LOCK_BYTES: usize = 40;

/// Keys are kept up to so many bytes. Only a range deletion needs them.
const KEYS_BYTES_MAX: usize = 256 << 10;

/// A copy of family `lock`, kept current from the family's writes. A key counts once, however often
/// its lock is written, and goes with any deletion of the lock.
#[derive(Debug, Default)]
pub struct OpenLocks {
    /// By the hashes of the keys.
    by_key: BTreeMap<u128, TimeStamp>,
    /// The number of locks of each transaction.
    counts: BTreeMap<TimeStamp, usize>,
    keys: BTreeSet<Box<[u8]>>,
    keys_bytes: usize,
}

impl OpenLocks {
    /// The key (region form) has this lock from now on.
    pub fn put(&mut self, key: &[u8], record: &[u8]) {
        self.delete(key);
        let start_ts = commit_bound(record);
        // A key that is not encoded was written by a raw call.
        if start_ts != TimeStamp::MAX && base::is_border(key) {
            self.by_key.insert(xxh3_128(key), start_ts);
            *self.counts.entry(start_ts).or_default() += 1;
            if self.keys_bytes < KEYS_BYTES_MAX {
                self.keys.insert(key.into());
                self.keys_bytes += LOCK_BYTES + key.len();
            }
        }
    }

    /// The key has no lock any more.
    pub fn delete(&mut self, key: &[u8]) {
        let Some(start_ts) = self.by_key.remove(&xxh3_128(key)) else { return };
        let Entry::Occupied(mut count) = self.counts.entry(start_ts) else {
            unreachable!("each lock is counted");
        };
        *count.get_mut() -= 1;
        if *count.get() == 0 {
            count.remove();
        }
        if self.keys.remove(key) {
            self.keys_bytes -= LOCK_BYTES + key.len();
        }
        assert_eq!(self.counts.is_empty(), self.by_key.is_empty(), "only locks are counted");
    }

    /// The keys of `[start, end)` have no locks any more. An empty `end` is unbounded. Returns
    /// false if locks may stay here because their keys were not kept.
    pub fn delete_range(&mut self, start: &[u8], end: &[u8]) -> bool {
        let from = self.keys.range(Box::from(start)..).cloned();
        let keys: Vec<_> = from.take_while(|key| end.is_empty() || &key[..] < end).collect();
        keys.iter().for_each(|key| self.delete(key));
        self.keys.len() == self.by_key.len()
    }

    /// Whether there is no lock.
    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// None of the locks commits at or below this timestamp. `pushed` gives such a timestamp for a
    /// transaction's start: the start itself, unless more is known.
    pub fn bound(&self, pushed: impl Fn(TimeStamp) -> TimeStamp) -> Option<TimeStamp> {
        let mut least = None;
        for start_ts in self.counts.keys().copied() {
            if least.is_some_and(|least| least <= start_ts) {
                break;
            }
            least = Some(pushed(start_ts).min(least.unwrap_or(TimeStamp::MAX)));
        }
        least
    }

    /// About the memory that the locks take.
    pub fn bytes(&self) -> usize {
        self.by_key.len() * LOCK_BYTES + self.keys_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mvcc::{Key, Lock, LockKind};

    #[test]
    fn a_lock_counts_once_and_only_if_it_may_become_a_change() {
        let mut locks = OpenLocks::default();
        let mut put = |key: &'static str, kind, start_ts| {
            let lock = Lock::new(kind, "a".into(), TimeStamp(start_ts), 3_000);
            locks.put(Key::new(key).region_slice(), &lock.encode());
        };
        put("a", LockKind::Put, 5);
        put("a", LockKind::Put, 5);
        put("b", LockKind::Pessimistic, 3);
        put("c", LockKind::Delete, 7);
        assert_eq!(locks.bound(|start| start), Some(TimeStamp(5)));
        for (pushed, bound) in [(6, 6), (9, 7)] {
            let pushed = |start: TimeStamp| if start.0 == 5 { TimeStamp(pushed) } else { start };
            assert_eq!(locks.bound(pushed), Some(TimeStamp(bound)));
        }
        locks.delete(Key::new("a").region_slice());
        assert_eq!(locks.bound(|start| start), Some(TimeStamp(7)));
        locks.delete(Key::new("c").region_slice());
        assert_eq!((locks.bound(|start| start), locks.bytes()), (None, 0));
    }

    #[test]
    fn a_range_deletion_is_followed_while_the_keys_are_few() {
        let (mut locks, key) = (OpenLocks::default(), |at: u64| Key::new(format!("{at:0100}")));
        let put = |locks: &mut OpenLocks, at| {
            let lock = Lock::new(LockKind::Put, "p".into(), TimeStamp(at), 0);
            locks.put(key(at).region_slice(), &lock.encode());
        };
        (1..=3).for_each(|at| put(&mut locks, at));
        assert!(locks.delete_range(b"", key(3).region_slice()));
        assert_eq!(locks.bound(|start| start), Some(TimeStamp(3)));
        (4..5_000).for_each(|at| put(&mut locks, at));
        assert!(locks.bytes() < 5_000 * 100 && !locks.delete_range(b"", b""));
    }
}
