//! A transaction has one fate, whichever store is asked, and whenever.
//!
//! A client that is told that a transaction is committed, or rolled back for good, acts as if this
//! held everywhere: the client clears the locks, reads past them and informs other clients. So the
//! stores' answers about a transaction must never differ, and neither must their final records. The
//! removal of a pessimistic lock is ignored, since it says nothing about the rest of the
//! transaction.
//!
//! If a request found no trace of a transaction and recorded its rollback, the record must last as
//! long as old versions do, by itself or as a flag, regardless of later writes to the key.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use base::TimeStamp;
use client::StoreReply;
use proto::kvrpcpb::Action;
use storage::engine::{Cf, Engine, IterOptions};
use storage::keys;
use store::RegionView;
use txn::mvcc::{Key, Write, WriteKind, split_versioned};
use txn::scheduler::Command;

use super::floors::Floors;
use crate::cluster::platform::machine::Machine;

/// The outcome of a transaction, as far as stores reported it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// With the commit timestamp, if reported.
    Committed(Option<TimeStamp>),
    RolledBack,
}

impl Fate {
    /// Combines two reports; `None` if the reports conflict.
    fn and(self, other: Self) -> Option<Self> {
        match (self, other) {
            (Self::RolledBack, Self::RolledBack) => Some(Self::RolledBack),
            (Self::Committed(one), Self::Committed(other)) => {
                let agree = one.is_none() || other.is_none() || one == other;
                agree.then_some(Self::Committed(one.or(other)))
            }
            _ => None,
        }
    }
}

impl fmt::Display for Fate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Committed(None) => write!(f, "committed"),
            Self::Committed(Some(at)) => write!(f, "committed at {at}"),
            Self::RolledBack => write!(f, "rolled back"),
        }
    }
}

/// The reported fates of transactions.
#[derive(Debug, Default)]
pub(crate) struct Fates {
    told: BTreeMap<TimeStamp, (Fate, &'static str)>,
    /// Transactions whose rollback is recorded for good on one of these keys.
    recorded: Vec<(TimeStamp, Vec<Key>)>,
    /// The latest safe point that any store received, even if the store has forgotten it.
    safe_point: TimeStamp,
}

impl Fates {
    /// A store answers a command, whose writes are applied.
    pub(crate) fn answered(&mut self, command: &Command, reply: &StoreReply) {
        if let Some((start_ts, fate, by)) = told(command, reply) {
            self.learn(start_ts, fate, by);
        }
        self.recorded.extend(recorded_by(command, reply));
    }

    /// A store hears that what lies below may be collected.
    pub(crate) fn may_be_collected(&mut self, below: TimeStamp) {
        self.safe_point = self.safe_point.max(below);
    }

    /// Versions below this timestamp may already be collected on some store.
    pub(crate) fn safe_point(&self) -> TimeStamp {
        self.safe_point
    }

    fn learn(&mut self, start_ts: TimeStamp, fate: Fate, by: &'static str) {
        let (before, first) = self.told.entry(start_ts).or_insert((fate, by));
        match before.and(fate) {
            Some(both) => *before = both,
            None => panic!(
                "a transaction has one fate: that of {start_ts} is {before} by {first}, and {fate} \
                 by {by}"
            ),
        }
    }

    /// Learns fates from the write record at `at`.
    fn read(&mut self, at: TimeStamp, write: &Write) {
        let fate = match write.kind {
            WriteKind::Rollback => Fate::RolledBack,
            _ => Fate::Committed(Some(at)),
        };
        self.learn(write.start_ts, fate, "a record");
        if write.has_overlapped_rollback {
            self.learn(at, Fate::RolledBack, "a flag");
        }
    }
}

/// The transaction and the fate that a reply reports. The commit timestamp of a commit request is
/// ignored: if the transaction was already committed in one phase, that timestamp is only the
/// client's assumption.
fn told(command: &Command, reply: &StoreReply) -> Option<(TimeStamp, Fate, &'static str)> {
    let at = |ts: u64| Fate::Committed(Some(TimeStamp(ts)));
    let (start_ts, fate) = match (command, reply) {
        (Command::Prewrite(prewrite), StoreReply::KvPrewrite(reply)) => {
            let ts = Some(reply.one_pc_commit_ts).filter(|ts| *ts != 0)?;
            (prewrite.start_ts, at(ts))
        }
        (Command::CheckTxnStatus(check), StoreReply::KvCheckTxnStatus(reply)) => {
            let removed_only = matches!(
                reply.action(),
                Action::TtlExpirePessimisticRollback | Action::LockNotExistDoNothing
            );
            let fate = match reply.commit_version {
                _ if reply.error.is_some() || reply.lock_ttl > 0 => return None,
                0 if removed_only => return None,
                0 => Fate::RolledBack,
                ts => at(ts),
            };
            (check.lock_ts, fate)
        }
        (Command::CheckSecondaryLocks(check), StoreReply::KvCheckSecondaryLocks(reply)) => {
            let fate = match reply.commit_ts {
                _ if reply.error.is_some() || !reply.locks.is_empty() => return None,
                0 => Fate::RolledBack,
                ts => at(ts),
            };
            (check.start_ts, fate)
        }
        (Command::Commit(commit), StoreReply::KvCommit(reply)) if reply.error.is_none() => {
            (commit.start_ts, Fate::Committed(None))
        }
        (Command::Rollback(rollback), StoreReply::KvBatchRollback(reply))
            if reply.error.is_none() =>
        {
            (rollback.start_ts, Fate::RolledBack)
        }
        (Command::Resolve(resolve), StoreReply::KvResolveLock(reply))
            if resolve.is_lite && reply.error.is_none() =>
        {
            let (start_ts, commit_ts) = resolve.outcomes.first_key_value()?;
            let is_committed = commit_ts.0 != 0;
            (*start_ts, if is_committed { Fate::Committed(None) } else { Fate::RolledBack })
        }
        _ => return None,
    };
    Some((start_ts, fate, name(command)))
}

/// The transaction that an answer says has a record of its rollback, and where: on one of these
/// keys. Of other rollbacks the record may give way to a newer one.
fn recorded_by(command: &Command, reply: &StoreReply) -> Option<(TimeStamp, Vec<Key>)> {
    match (command, reply) {
        (Command::CheckTxnStatus(check), StoreReply::KvCheckTxnStatus(reply)) => {
            let is_recorded = reply.action() == Action::LockNotExistRollback;
            let is_told = is_recorded && reply.error.is_none();
            is_told.then(|| (check.lock_ts, vec![check.primary.clone()]))
        }
        (Command::CheckSecondaryLocks(check), StoreReply::KvCheckSecondaryLocks(reply)) => {
            let is_rolled_back = reply.commit_ts == 0 && reply.locks.is_empty();
            let is_told = is_rolled_back && reply.error.is_none();
            is_told.then(|| (check.start_ts, check.keys.clone()))
        }
        _ => None,
    }
}

fn name(command: &Command) -> &'static str {
    match command {
        Command::Prewrite(_) => "a commit of one phase",
        Command::CheckTxnStatus(_) => "its primary",
        Command::CheckSecondaryLocks(_) => "a secondary",
        Command::Commit(_) => "a commit",
        Command::Rollback(_) => "a rollback",
        _ => "who resolved its locks",
    }
}

impl Fates {
    /// Checks that the records on the region leaders agree with the reported fates.
    pub(crate) fn check(&mut self, floors: &mut Floors, leaders: &[(&Machine, &RegionView)]) {
        let mut rollbacks = BTreeSet::new();
        for (key, at, write) in leaders.iter().flat_map(|(machine, view)| records_of(machine, view))
        {
            if write.rolls_back(at, at) {
                rollbacks.insert((key, at));
            }
            self.read(at, &write);
            if write.kind != WriteKind::Rollback {
                floors.committed(write.start_ts, at);
            }
        }
        for (start_ts, keys) in self.recorded.iter().filter(|(ts, _)| *ts > self.safe_point) {
            let is_there = keys.iter().any(|key| rollbacks.contains(&(key.clone(), *start_ts)));
            assert!(is_there, "a rollback stays: that of {start_ts} is on none of {keys:?}");
        }
    }
}

/// All records of a region, those of a key together and the newest of them first.
pub(super) fn records_of(machine: &Machine, view: &RegionView) -> Vec<(Key, TimeStamp, Write)> {
    let snapshot = machine.engine.snapshot();
    let (start, end) = keys::data_range(view.region.id, &view.region.range);
    let options = IterOptions::within(base::KeyRange::new(start, end));
    let mut cursor = snapshot.iter(Cf::Write, options).expect("readable");
    let mut valid = cursor.seek_to_first().expect("readable");
    let mut found = Vec::new();
    while valid {
        let (key, at) = split_versioned(cursor.key()).expect("keys are sound");
        let key = Key::from_data(key).expect("keys are sound");
        let write = Write::decode(cursor.value()).expect("records are sound");
        found.push((key, at, write));
        valid = cursor.next().expect("readable");
    }
    found
}
