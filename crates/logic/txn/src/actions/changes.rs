//! The changes that an action asks the scheduler to make.

use base::TimeStamp;
use bytes::Bytes;
use storage::engine::Cf;

use crate::mvcc::{Key, Lock, LockKind, Write};
use crate::{Mutation, TxnError};

/// The result of an action: a reply and the changes to apply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome<R> {
    /// For the client, once the writes are applied. May already say that the request is refused;
    /// then there are no changes.
    pub reply: R,
    /// For the scheduler.
    pub changes: Changes,
}

impl<R> Outcome<R> {
    /// An answer without changes.
    pub fn unchanged(reply: R) -> Self {
        Self { reply, changes: Changes::default() }
    }
}

/// A lock that will be gone when the writes are applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Released {
    /// The key of the lock.
    pub key: Key,
    /// The start of the lock's transaction.
    pub start_ts: TimeStamp,
    /// The commit timestamp of the lock's transaction; 0 if this action does not commit it.
    pub commit_ts: TimeStamp,
}

/// The changes of an action. The scheduler carries them out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// To be proposed, in this order, together.
    pub writes: Vec<Mutation>,
    /// Locks that the writes remove, as far as somebody may get the key now. Their waiters may be
    /// woken, and a copy in the memory of the leader goes, when they are applied.
    pub released: Vec<Released>,
    /// Pessimistic locks to be held: in memory if there is room, else by [`Self::persist`].
    pub pessimistic: Vec<(Key, Lock)>,
    /// Locks that are shown to readers by the concurrency manager, until the writes are applied.
    pub published: Vec<Key>,
    /// Keys whose lock the writes put or delete. The leader's memory marks its copies when they are
    /// proposed and forgets them when they are applied.
    pub lock_keys: Vec<Key>,
}

impl Changes {
    /// Whether nothing is to be done.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.pessimistic.is_empty()
    }

    /// Bytes of keys and values to be proposed.
    pub fn byte_size(&self) -> usize {
        self.writes.iter().map(Mutation::byte_size).sum()
    }

    /// Turns the pessimistic locks into writes: memory has no room, or may not be used.
    pub fn persist(&mut self) {
        for (key, lock) in std::mem::take(&mut self.pessimistic) {
            self.put_lock(&key, &lock);
        }
    }

    /// Writes a lock. The other parts of a shared one stay as they are.
    pub(super) fn put_lock(&mut self, key: &Key, lock: &Lock) {
        let value = match lock.is_shared() {
            true => lock.clone().beside(self.other_parts(key, lock)).encode().into(),
            false => lock.encode().into(),
        };
        self.writes.push(Mutation::Put { cf: Cf::Lock, key: key.region(), value });
        self.lock_keys.push(key.clone());
    }

    /// The parts of a shared lock that other transactions hold. A command may change several parts
    /// of the same lock in turn; the command's latest write then takes precedence over `lock`.
    fn other_parts(&self, key: &Key, lock: &Lock) -> Option<Lock> {
        let whole = match self.lock_keys.last() == Some(key) {
            true => self.writes.iter().rev().find_map(|write| match write {
                Mutation::Put { cf: Cf::Lock, value, .. } => {
                    Some(Some(Lock::decode(value).expect("it was encoded just now")))
                }
                Mutation::Delete { cf: Cf::Lock, .. } => Some(None),
                _ => None,
            })?,
            false => Some(lock.clone()),
        };
        whole?.without(lock.start_ts)
    }

    /// Removes `lock`, which is `key`'s. The deletion is written even if the lock is in memory
    /// alone: it may be on its way into the engine, handed over to the next leader.
    ///
    /// The other parts of a shared lock stay. Waiters are woken when a single holder is left: that
    /// holder may itself be waiting for an exclusive lock.
    pub(super) fn remove_lock(&mut self, key: &Key, lock: &Lock, commit_ts: TimeStamp) {
        let rest = if lock.is_shared() { self.other_parts(key, lock) } else { None };
        let left = rest.as_ref().map_or(0, |rest| rest.holders().len());
        self.writes.push(match rest {
            Some(rest) => {
                let value = rest.encode().into();
                Mutation::Put { cf: Cf::Lock, key: key.region(), value }
            }
            None => Mutation::Delete { cf: Cf::Lock, key: key.region() },
        });
        self.lock_keys.push(key.clone());
        if left > 1 {
            return;
        }
        let key = key.clone();
        let start_ts = lock.start_ts;
        self.released.push(Released { key, start_ts, commit_ts });
    }

    /// A shared lock is written: to lose one part in memory would be to lose those of others.
    pub(super) fn hold_pessimistic(&mut self, key: Key, lock: Lock) {
        assert!(lock.kind == LockKind::Pessimistic, "other locks go through the log");
        match lock.is_shared() {
            true => self.put_lock(&key, &lock),
            false => self.pessimistic.push((key, lock)),
        }
    }

    pub(super) fn put_value(&mut self, key: &Key, start_ts: TimeStamp, value: Bytes) {
        let key = key.versioned_region(start_ts);
        self.writes.push(Mutation::Put { cf: Cf::Default, key, value });
    }

    pub(super) fn delete_value(&mut self, key: &Key, start_ts: TimeStamp) {
        let key = key.versioned_region(start_ts);
        self.writes.push(Mutation::Delete { cf: Cf::Default, key });
    }

    pub(super) fn put_write(&mut self, key: &Key, commit_ts: TimeStamp, write: &Write) {
        assert!(write.start_ts <= commit_ts, "a record lies below its transaction's start");
        let value = write.encode().into();
        let key = key.versioned_region(commit_ts);
        self.writes.push(Mutation::Put { cf: Cf::Write, key, value });
    }

    pub(super) fn delete_write(&mut self, key: &Key, commit_ts: TimeStamp) {
        let key = key.versioned_region(commit_ts);
        self.writes.push(Mutation::Delete { cf: Cf::Write, key });
    }
}

/// Keys of a request that all lie in the region.
pub(super) fn check_keys<'a>(
    reader: &crate::mvcc::Reader<'_>,
    keys: impl IntoIterator<Item = &'a Key>,
) -> Result<(), TxnError> {
    keys.into_iter().try_for_each(|key| reader.check_key(key))
}

/// The same keys in order, each once.
pub(super) fn distinct_keys<'a>(
    reader: &crate::mvcc::Reader<'_>,
    keys: &'a [Key],
) -> Result<Vec<&'a Key>, TxnError> {
    check_keys(reader, keys)?;
    let mut keys: Vec<&Key> = keys.iter().collect();
    keys.sort();
    keys.dedup();
    Ok(keys)
}
