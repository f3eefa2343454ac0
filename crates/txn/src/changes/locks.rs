//! The locks in a range that may still become changes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use base::TimeStamp;

use crate::mvcc::commit_bound;

/// The memory of a lock, beside its key.
const LOCK_BYTES: usize = 48;

/// A copy of family `lock`, kept current from the family's writes. A key counts once, however often
/// its lock is written, and goes with any deletion of the lock.
#[derive(Debug, Default)]
pub struct OpenLocks {
    by_key: BTreeMap<Box<[u8]>, TimeStamp>,
    /// The number of locks of each transaction.
    counts: BTreeMap<TimeStamp, usize>,
    bytes: usize,
}

impl OpenLocks {
    /// The key (region form) has this lock from now on.
    pub fn put(&mut self, key: &[u8], record: &[u8]) {
        self.delete(key);
        let start_ts = commit_bound(record);
        // A key that is not encoded was written by a raw call.
        if start_ts != TimeStamp::MAX && base::is_border(key) {
            self.by_key.insert(key.into(), start_ts);
            *self.counts.entry(start_ts).or_default() += 1;
            self.bytes += LOCK_BYTES + key.len();
        }
    }

    /// The key has no lock any more.
    pub fn delete(&mut self, key: &[u8]) {
        let Some(start_ts) = self.by_key.remove(key) else { return };
        let Entry::Occupied(mut count) = self.counts.entry(start_ts) else {
            unreachable!("each lock is counted");
        };
        *count.get_mut() -= 1;
        if *count.get() == 0 {
            count.remove();
        }
        self.bytes -= LOCK_BYTES + key.len();
        assert_eq!(self.counts.is_empty(), self.by_key.is_empty(), "only locks are counted");
    }

    /// The keys of `[start, end)` have no locks any more. An empty `end` is unbounded.
    pub fn delete_range(&mut self, start: &[u8], end: &[u8]) {
        let from = self.by_key.range(Box::from(start)..).map(|(key, _)| key.clone());
        let keys: Vec<Box<[u8]>> =
            from.take_while(|key| end.is_empty() || &key[..] < end).collect();
        keys.iter().for_each(|key| self.delete(key));
    }

    /// The start of the oldest transaction. None of the locks commits at or below that timestamp.
    pub fn oldest(&self) -> Option<TimeStamp> {
        self.counts.keys().next().copied()
    }

    /// About the memory that the locks take.
    pub fn bytes(&self) -> usize {
        self.bytes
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
        assert_eq!(locks.oldest(), Some(TimeStamp(5)));
        locks.delete(Key::new("a").region_slice());
        assert_eq!(locks.oldest(), Some(TimeStamp(7)));
        locks.delete(Key::new("c").region_slice());
        assert_eq!((locks.oldest(), locks.bytes()), (None, 0));
    }
}
