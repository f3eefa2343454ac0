//! A transaction's writes, locks and the values read under its locks, by data key.

use std::collections::BTreeMap;

use base::{KeyRange, TimeStamp};
use bytes::Bytes;
use proto::kvrpcpb::{self, Op};

/// A buffered write of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Write {
    Put(Bytes),
    Delete,
}

/// The pessimistic lock of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Held {
    #[default]
    No,
    /// It was asked for, and no answer came: perhaps the call was dropped.
    Maybe,
    Yes,
    /// Taken with force: at the commit it must still be the lock as of this `for_update_ts`.
    /// Another one is that of a late copy of the request, above versions that the transaction has
    /// not seen.
    AsOf(TimeStamp),
}

/// A transaction's state for a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) write: Option<Write>,
    /// The key must have had no value before.
    pub(super) is_insert: bool,
    pub(super) held: Held,
    /// The commit must lock the key even without a write.
    pub(super) is_guarded: bool,
    /// The value read when the key was locked.
    pub(super) seen: Option<Option<Bytes>>,
}

impl Entry {
    fn is_locked(&self) -> bool {
        matches!(self.held, Held::Yes | Held::AsOf(_))
    }

    /// The value that the transaction reads from its buffer; `None` if a store must be asked.
    fn value(&self) -> Option<Option<Bytes>> {
        match &self.write {
            Some(Write::Put(value)) => Some(Some(value.clone())),
            Some(Write::Delete) => Some(None),
            None => self.seen.clone(),
        }
    }
}

/// All keys that the transaction has touched.
#[derive(Clone, Debug, Default)]
pub(super) struct Buffer {
    entries: BTreeMap<Bytes, Entry>,
}

impl Buffer {
    pub(super) fn entry(&mut self, key: &Bytes) -> &mut Entry {
        self.entries.entry(key.clone()).or_default()
    }

    pub(super) fn value(&self, key: &Bytes) -> Option<Option<Bytes>> {
        self.entries.get(key)?.value()
    }

    pub(super) fn is_locked(&self, key: &Bytes) -> bool {
        self.entries.get(key).is_some_and(Entry::is_locked)
    }

    /// The keys that have a pessimistic lock, or may have one.
    pub(super) fn locked(&self) -> Vec<Bytes> {
        let locked = self.entries.iter().filter(|(_, entry)| entry.held != Held::No);
        locked.map(|(key, _)| key.clone()).collect()
    }

    /// The keys that may have a pessimistic lock and that the commit does not touch.
    pub(super) fn stray(&self) -> Vec<Bytes> {
        let is_stray = |entry: &Entry| entry.held == Held::Maybe && entry.write.is_none();
        let stray = self.entries.iter().filter(|(_, entry)| is_stray(entry));
        stray.map(|(key, _)| key.clone()).collect()
    }

    /// Marks locks on `keys` as requested, some of them again. Until the reply comes, it is unknown
    /// whether the locks are held, and as of which timestamp.
    pub(super) fn ask(&mut self, keys: &[Bytes]) {
        for key in keys {
            let entry = self.entry(key);
            entry.held = if entry.is_locked() { Held::Yes } else { Held::Maybe };
        }
    }

    /// Marks a pessimistic lock as released. The value read under the lock may change from now on.
    pub(super) fn unlock(&mut self, key: &Bytes) {
        let entry = self.entry(key);
        (entry.held, entry.seen) = (Held::No, None);
    }

    /// The buffered values within `range`, in key order.
    pub(super) fn values_in(&self, range: &KeyRange) -> Vec<(Bytes, Option<Bytes>)> {
        let entries = self.entries.range(range.start.clone()..);
        let inside = entries.take_while(|(key, _)| range.is_before_end(key));
        inside.filter_map(|(key, entry)| Some((key.clone(), entry.value()?))).collect()
    }

    /// The commit's mutations in key order, each with the state of its pessimistic lock.
    pub(super) fn mutations(&self, pessimistic: bool) -> Vec<(kvrpcpb::Mutation, Held)> {
        let mutation = |(key, entry): (&Bytes, &Entry)| {
            let (op, value) = match (&entry.write, entry.is_insert) {
                (Some(Write::Put(value)), true) => (Op::Insert, value.clone()),
                (Some(Write::Put(value)), false) => (Op::Put, value.clone()),
                // The key had no value when it was locked, and has no value now.
                (Some(Write::Delete), true) if pessimistic => (Op::Lock, Bytes::new()),
                (Some(Write::Delete), true) => (Op::CheckNotExists, Bytes::new()),
                (Some(Write::Delete), false) => (Op::Del, Bytes::new()),
                (None, _) if entry.is_locked() || entry.is_guarded => (Op::Lock, Bytes::new()),
                (None, _) => return None,
            };
            let key = key.clone();
            let op = op.into();
            let mutation = kvrpcpb::Mutation { op, key, value, ..Default::default() };
            Some((mutation, entry.held))
        };
        self.entries.iter().filter_map(mutation).collect()
    }

    /// Whether anything is left of it after a commit.
    pub(super) fn has_writes(&self) -> bool {
        self.entries.values().any(|entry| entry.write.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ops(buffer: &Buffer, pessimistic: bool) -> Vec<Op> {
        let mutations = buffer.mutations(pessimistic).into_iter();
        mutations.map(|(mutation, _)| mutation.op()).collect()
    }

    #[test]
    fn entries_become_mutations() {
        let mut buffer = Buffer::default();
        buffer.entry(&"a".into()).write = Some(Write::Put("1".into()));
        let insert = Entry { is_insert: true, ..Entry::default() };
        *buffer.entry(&"b".into()) =
            Entry { write: Some(Write::Put("2".into())), ..insert.clone() };
        *buffer.entry(&"c".into()) = Entry { write: Some(Write::Delete), ..insert };
        buffer.entry(&"d".into()).write = Some(Write::Delete);
        buffer.entry(&"e".into()).seen = Some(None);
        buffer.entry(&"f".into()).is_guarded = true;
        assert_eq!(
            ops(&buffer, false),
            [Op::Put, Op::Insert, Op::CheckNotExists, Op::Del, Op::Lock]
        );
        assert_eq!(ops(&buffer, true)[2], Op::Lock);
    }

    #[test]
    fn a_transaction_reads_its_own_writes_then_its_locked_values() {
        let mut buffer = Buffer::default();
        let key = Bytes::from("k");
        assert_eq!(buffer.value(&key), None);
        let entry = buffer.entry(&key);
        (entry.held, entry.seen) = (Held::Yes, Some(Some("old".into())));
        assert_eq!(buffer.value(&key), Some(Some("old".into())));
        buffer.entry(&key).write = Some(Write::Delete);
        assert_eq!(buffer.values_in(&KeyRange::new("a", "l")), [(key.clone(), None)]);
        assert_eq!(buffer.values_in(&KeyRange::new("l", "")), []);
        buffer.unlock(&key);
        assert!(!buffer.is_locked(&key) && buffer.has_writes());
    }
}
