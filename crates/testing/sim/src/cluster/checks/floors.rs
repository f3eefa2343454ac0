//! A commit timestamp that a store computes is above everybody who looked before.
//!
//! The store alone is responsible: the placement driver is not asked after the keys are locked. A
//! timestamp that is too low is usually harmless: a transaction takes the largest timestamp of its
//! keys, and few reads that late would have found another value. So every computed timestamp is
//! checked against the earlier answers about its key, from any leader or replica:
//!
//! | earlier request | reason for the bound |
//! | --- | --- |
//! | a read | the read did not see the commit |
//! | an insert that found an existing value | the client was told that the value exists |
//! | a status check of a lock | the commit is above the check or never, and its record stays |
//! | a scan for locks | there is no lock up to the scan's timestamp |
//!
//! The check follows the order in which requests were answered and timestamps were computed. Also,
//! if a caller was told that a transaction commits above the caller's timestamp, the commit
//! timestamp must be higher, whether computed or not.

use std::collections::{BTreeMap, BTreeSet};

use base::{KeyRange, TimeStamp};
use bytes::Bytes;
use client::StoreReply;
use proto::kvrpcpb::{Action, KeyError};
use storage::engine::Cf;
use store::Write as Change;
use txn::mvcc::{Key, Lock, Write, WriteKind, split_versioned};
use txn::scheduler::Command;

/// The timestamp of a look at a key, and the kind of request.
type Look = (TimeStamp, &'static str);

/// Lower bounds for commit timestamps, from the answers so far.
#[derive(Debug, Default)]
pub(crate) struct Floors {
    /// The last look at each key, in region form.
    keys: BTreeMap<Bytes, Look>,
    /// Looks at all keys of a range.
    ranges: Vec<(KeyRange, Look)>,
    /// Locks, by key and transaction, whose timestamp was computed already.
    locked: BTreeSet<(Bytes, TimeStamp)>,
    /// For each pushed transaction, the timestamp above which it must commit.
    pushed: BTreeMap<TimeStamp, TimeStamp>,
}

impl Floors {
    /// Records a read of the key at `at`.
    pub(crate) fn seen(&mut self, key: &Key, at: TimeStamp) {
        self.look(key.region(), (at, "a read"));
    }

    /// Records a look at a whole range.
    pub(crate) fn seen_all(&mut self, range: KeyRange, look: Look) {
        if look.0 != TimeStamp::MAX {
            self.ranges.retain(|(known, before)| *known != range || before.0 > look.0);
            self.ranges.push((range, look));
        }
    }

    fn look(&mut self, key: Bytes, look: Look) {
        if look.0 != TimeStamp::MAX {
            let before = self.keys.entry(key).or_insert(look);
            if before.0 < look.0 {
                *before = look;
            }
        }
    }

    /// A command was answered.
    pub(crate) fn answered(&mut self, command: &Command, reply: &StoreReply) {
        match (command, reply) {
            (Command::CheckTxnStatus(check), StoreReply::KvCheckTxnStatus(reply))
                if reply.error.is_none() =>
            {
                let caller = check.caller_start_ts;
                let all = [check.lock_ts, caller, check.current_ts];
                let known = all.into_iter().filter(|ts| *ts != TimeStamp::MAX).max();
                let at = known.unwrap_or_default();
                self.look(check.primary.region(), (at, "who asked for the fate of its lock"));
                if reply.action() == Action::MinCommitTsPushed && caller != TimeStamp::MAX {
                    let above = self.pushed.entry(check.lock_ts).or_default();
                    *above = caller.max(*above);
                }
            }
            (Command::CheckSecondaryLocks(check), StoreReply::KvCheckSecondaryLocks(reply))
                if reply.error.is_none() =>
            {
                for key in &check.keys {
                    self.look(key.region(), (check.start_ts, "who asked for its secondaries"));
                }
            }
            (Command::Prewrite(prewrite), StoreReply::KvPrewrite(reply)) => {
                reply.errors.iter().for_each(|error| self.found_there(error, prewrite.start_ts));
            }
            (Command::Lock(lock), StoreReply::KvPessimisticLock(reply)) => {
                let at = lock.action.for_update_ts;
                reply.errors.iter().for_each(|error| self.found_there(error, at));
            }
            _ => {}
        }
    }

    fn found_there(&mut self, error: &KeyError, at: TimeStamp) {
        if let Some(found) = &error.already_exist {
            self.look(Key::new(found.key.clone()).region(), (at, "who found a value there"));
        }
    }

    /// Whether a proposal has timestamps that the store computed, and what is wrong with them.
    pub(crate) fn computed(&mut self, changes: &[Change<'_>]) -> (bool, Option<String>) {
        let mut is_computed = false;
        let mut wrong = None;
        for change in changes {
            let Some((key, start_ts, at)) = self.computed_by(change, changes) else { continue };
            is_computed = true;
            wrong = wrong.or_else(|| self.too_low(&key, start_ts, at));
        }
        (is_computed, wrong)
    }

    fn too_low(&self, key: &Bytes, start_ts: TimeStamp, at: TimeStamp) -> Option<String> {
        let ranges = self.ranges.iter().filter(|(range, _)| range.contains(key));
        let looks = self.keys.get(key).into_iter().chain(ranges.map(|(_, look)| look));
        let (seen, who) = looks.max_by_key(|(seen, _)| *seen).filter(|(seen, _)| *seen >= at)?;
        Some(format!("that of {start_ts} on {key:?} is {at}, and {who} was at {seen}"))
    }

    /// The key, in region form, its transaction, and the timestamp that the store chose, if it did:
    /// for a new lock of a commit without a second phase, or for a record without a lock before it.
    fn computed_by(
        &mut self,
        change: &Change<'_>,
        all: &[Change<'_>],
    ) -> Option<(Bytes, TimeStamp, TimeStamp)> {
        let Change::Put { cf, key, value } = change else { return None };
        match cf {
            Cf::Lock => {
                let lock = Lock::decode(value).expect("locks are sound");
                let key = Bytes::copy_from_slice(key);
                let is_new =
                    lock.is_async_commit() && self.locked.insert((key.clone(), lock.start_ts));
                is_new.then_some((key, lock.start_ts, lock.min_commit_ts))
            }
            Cf::Write => {
                let write = Write::decode(value).expect("records are sound");
                let (name, at) = split_versioned(key).expect("keys are sound");
                let unlocks = |other: &Change<'_>| match other {
                    Change::Delete { cf, key } => *cf == Cf::Lock && *key == name,
                    _ => false,
                };
                let is_new = write.kind != WriteKind::Rollback && !write.has_overlapped_rollback;
                let is_computed = is_new && !all.iter().any(unlocks);
                is_computed.then(|| (Bytes::copy_from_slice(name), write.start_ts, at))
            }
            _ => None,
        }
    }

    /// A transaction is committed.
    pub(crate) fn committed(&self, start_ts: TimeStamp, at: TimeStamp) {
        let above = self.pushed.get(&start_ts).copied().unwrap_or_default();
        assert!(
            at > above,
            "who is told so is committed above: {start_ts} is at {at}, and was to be above {above}"
        );
    }
}

#[cfg(test)]
mod tests {
    use txn::mvcc::LockKind;

    use super::*;

    /// Whether the timestamp of a new lock of this transaction is right.
    fn is_right(floors: &mut Floors, start_ts: u64, min_commit_ts: u64) -> bool {
        let key = Key::new("a");
        let mut lock = Lock::new(LockKind::Put, key.user().clone(), TimeStamp(start_ts), 100);
        lock.secondaries = Some(Vec::new());
        lock.min_commit_ts = TimeStamp(min_commit_ts);
        let key = key.region();
        let value = lock.encode();
        let change = Change::Put { cf: Cf::Lock, key: &key, value: &value };
        let (is_computed, wrong) = floors.computed(&[change]);
        assert!(is_computed, "it is a new lock");
        wrong.is_none()
    }

    #[test]
    fn a_computed_timestamp_is_above_all_reads_of_the_key() {
        let key = Key::new("a");
        let mut floors = Floors::default();
        floors.seen(&key, TimeStamp(50));
        floors.seen(&key, TimeStamp(40));
        floors.seen(&Key::new("b"), TimeStamp(90));
        floors.seen(&key, TimeStamp::MAX);
        assert!(is_right(&mut floors, 5, 51));
        assert!(!is_right(&mut floors, 6, 50));
        floors.seen_all(KeyRange::all(), (TimeStamp(60), "a scan"));
        assert!(!is_right(&mut floors, 7, 60));
    }

    #[test]
    #[should_panic(expected = "who is told so is committed above")]
    fn a_pushed_transaction_commits_above_the_caller() {
        let mut floors = Floors::default();
        floors.pushed.insert(TimeStamp(5), TimeStamp(50));
        floors.committed(TimeStamp(5), TimeStamp(51));
        floors.committed(TimeStamp(5), TimeStamp(50));
    }
}
