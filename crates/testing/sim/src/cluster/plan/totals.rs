//! How often what happened.

use std::collections::BTreeMap;
use std::fmt;

use store::ShardInput;

use super::kinds::{AdminKind, Fault};
use crate::check::serializable::{Op, Transaction};

/// Counts of one run, or of many.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Things that happened at a time of their own.
    pub events: u64,
    /// Turns of actors.
    pub turns: u64,
    /// Effects of turns: a process may end between any two.
    pub effects: u64,
    /// Raft messages sent.
    pub messages: u64,
    /// ... of which came twice.
    pub duplicates: u64,
    /// Snapshots received.
    pub snapshots: u64,
    /// Snapshots installed.
    pub installed: u64,
    /// Replicas whose data was removed.
    pub destroyed: u64,
    /// Damaged files that were removed.
    pub files_removed: u64,
    /// Times that a sync of an engine was put off until a flush.
    pub syncs_put_off: u64,
    /// Times that the placement driver began somewhere.
    pub placement_terms: u64,
    /// Orders of the placement driver.
    pub orders: u64,
    /// Operations of clients that were answered.
    pub operations: u64,
    /// Operations of clients that were abandoned with an unknown outcome.
    pub unknown: u64,
    /// Ranges of keys that were deleted.
    pub ranges_deleted: u64,
    /// Raw reads.
    pub raw_reads: u64,
    /// Raw reads that asked the group, and swaps.
    pub read_indexes: u64,
    /// Raw calls that came in a message with others.
    pub joined: u64,
    /// Reads allowed at any replica.
    pub replica_reads: u64,
    /// Signs of life between stores with groups that sleep.
    pub alive: u64,
    /// Splits that a store wanted.
    pub split_wishes: u64,
    /// Completed merges.
    pub merges: u64,
    /// Process starts.
    pub starts: u64,
    /// States of replicas that were compared.
    pub states_compared: u64,
    /// Leases that were compared.
    pub leases_compared: u64,
    /// Keys whose history was searched.
    pub keys: u64,
    /// ... and was too tangled.
    pub tangled: u64,
    /// Regions at the end.
    pub regions: u64,
    /// Transactional commands and reads that stores answered.
    pub txn_commands: u64,
    /// See there.
    pub txn_reads: u64,
    /// Transactional reads at replicas that asked their leader.
    pub txn_replica_reads: u64,
    /// Transactional reads of the past, served from a replica's safe timestamp.
    pub txn_past_reads: u64,
    /// Calls and sleeps that transactional clients waited for.
    pub txn_asks: u64,
    /// Transactions that were told "committed".
    pub txns_committed: u64,
    /// ... or failed.
    pub txns_failed: u64,
    /// ... or had no answer.
    pub txns_unknown: u64,
    /// Reads of transactions that came too late for what is collected.
    pub txns_late: u64,
    /// Records that were collected.
    pub collected: u64,
    /// Snapshots of all accounts that were added up.
    pub sums: u64,
    /// Requests of transactional clients that came a second time.
    pub encores: u64,
    /// Transactional clients that ended in the middle of something.
    pub clients_killed: u64,
    /// Circles of waits that were found for another store.
    pub deadlocks: u64,
    /// Pessimistic locks that were in memory when their leader or their keys moved.
    pub hand_overs: u64,
    /// Virtual time, in milliseconds.
    pub virtual_ms: u64,
    /// Virtual time from the last fault until all was well.
    pub heal_ms: u64,
    /// Admin requests by kind: the number accepted and the number made.
    pub admin: BTreeMap<&'static str, (u64, u64)>,
    /// Faults by kind.
    pub faults: BTreeMap<Fault, u64>,
    /// The work of the clients of backups.
    pub backups: BackupCounts,
    /// The work of etcd's clients.
    pub etcd: EtcdCounts,
    /// The work of serializable clients.
    pub serializable: SerializableCounts,
}

/// Counts of the acknowledged commits in runs with serializable clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SerializableCounts {
    /// Commits that had read single keys.
    pub with_keys: u64,
    /// Commits that had read ranges.
    pub with_ranges: u64,
    /// Commits whose id is above their snapshot.
    pub with_later_id: u64,
    /// Commits that were acknowledged more than once.
    pub repeated: u64,
}

impl SerializableCounts {
    pub(crate) fn count(&mut self, txn: &Transaction) {
        self.with_keys += u64::from(txn.ops.iter().any(|op| matches!(op, Op::Get(..))));
        self.with_ranges += u64::from(txn.ops.iter().any(|op| matches!(op, Op::Scan(..))));
        self.with_later_id += u64::from(txn.id > txn.snapshot);
        self.repeated += u64::from(txn.answers.len() > 1);
    }

    fn add(&mut self, other: &Self) {
        self.with_keys += other.with_keys;
        self.with_ranges += other.with_ranges;
        self.with_later_id += other.with_later_id;
        self.repeated += other.repeated;
    }
}

impl fmt::Display for SerializableCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { with_keys, with_ranges, with_later_id, repeated } = self;
        write!(
            f,
            "serializable commits: with keys read {with_keys}, with ranges read {with_ranges}, \
             with an id above the snapshot {with_later_id}, acknowledged again {repeated}"
        )
    }
}

/// Counts of runs with backups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackupCounts {
    /// Backups that were reported done.
    pub taken: u64,
    /// The incremental backups among these.
    pub incremental: u64,
    /// Runs that failed, were killed or lost their place.
    pub failed: u64,
    /// Ranges that were deleted without a record.
    pub ranges_deleted: u64,
    /// Keys that were imported with an old timestamp.
    pub imports: u64,
    /// Runs of `pontoon import` that were reported done.
    pub files: u64,
    /// Reads of the history of a TiDB that is away.
    pub old_reads: u64,
    /// Restores that were compared with the model.
    pub restored: u64,
    /// Those that went on from an earlier run.
    pub resumed: u64,
    /// Keys that were compared.
    pub keys_compared: u64,
    /// Compared keys for which the model allowed a single value.
    pub keys_certain: u64,
    /// Changes that watches have heard.
    pub changes_heard: u64,
    /// Checkpoints at which a watch's events were compared with a snapshot.
    pub checkpoints_compared: u64,
    /// Watches that went on from a checkpoint.
    pub watches_resumed: u64,
}

impl BackupCounts {
    fn add(&mut self, other: &Self) {
        self.taken += other.taken;
        self.incremental += other.incremental;
        self.failed += other.failed;
        self.ranges_deleted += other.ranges_deleted;
        self.imports += other.imports;
        self.files += other.files;
        self.old_reads += other.old_reads;
        self.restored += other.restored;
        self.resumed += other.resumed;
        self.keys_compared += other.keys_compared;
        self.keys_certain += other.keys_certain;
        self.changes_heard += other.changes_heard;
        self.checkpoints_compared += other.checkpoints_compared;
        self.watches_resumed += other.watches_resumed;
    }
}

impl fmt::Display for BackupCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { taken, incremental, failed, ranges_deleted, imports, old_reads, .. } = self;
        let Self { restored, resumed, keys_compared, keys_certain, files, .. } = self;
        let Self { changes_heard, checkpoints_compared, watches_resumed, .. } = self;
        if *changes_heard > 0 {
            return write!(
                f,
                "changes: heard {changes_heard}, checkpoints compared {checkpoints_compared}, \
                 watches resumed {watches_resumed}, ranges deleted {ranges_deleted}; points \
                 restored {restored} ({resumed} further runs), keys compared {keys_compared}"
            );
        }
        write!(
            f,
            "backups: taken {taken} ({incremental} incremental), failed {failed}; ranges deleted \
             {ranges_deleted}, imports {imports}, reads of history {old_reads}; restored \
             {restored} ({resumed} resumed), keys compared {keys_compared} ({keys_certain} \
             certain); files imported {files}"
        )
    }
}

impl Totals {
    pub(crate) fn admin(&mut self, kind: AdminKind, done: bool) {
        let (dones, all) = self.admin.entry(kind.name()).or_default();
        *dones += u64::from(done);
        *all += 1;
    }

    pub(crate) fn job(&mut self, result: &ShardInput) {
        match result {
            ShardInput::SnapshotInstalled { .. } => self.installed += 1,
            ShardInput::DataDestroyed(_) => self.destroyed += 1,
            ShardInput::SyncPutOff(_) => self.syncs_put_off += 1,
            _ => {}
        }
    }

    pub(crate) fn fault(&mut self, fault: Fault) {
        *self.faults.entry(fault).or_default() += 1;
    }

    /// Adds the totals of a run.
    pub fn add(&mut self, other: &Self) {
        self.events += other.events;
        self.turns += other.turns;
        self.effects += other.effects;
        self.messages += other.messages;
        self.duplicates += other.duplicates;
        self.snapshots += other.snapshots;
        self.installed += other.installed;
        self.syncs_put_off += other.syncs_put_off;
        self.destroyed += other.destroyed;
        self.files_removed += other.files_removed;
        self.placement_terms += other.placement_terms;
        self.orders += other.orders;
        self.operations += other.operations;
        self.unknown += other.unknown;
        self.ranges_deleted += other.ranges_deleted;
        self.raw_reads += other.raw_reads;
        self.read_indexes += other.read_indexes;
        self.joined += other.joined;
        self.replica_reads += other.replica_reads;
        self.alive += other.alive;
        self.split_wishes += other.split_wishes;
        self.merges += other.merges;
        self.starts += other.starts;
        self.states_compared += other.states_compared;
        self.leases_compared += other.leases_compared;
        self.keys += other.keys;
        self.tangled += other.tangled;
        self.regions += other.regions;
        self.txn_commands += other.txn_commands;
        self.txn_reads += other.txn_reads;
        self.txn_replica_reads += other.txn_replica_reads;
        self.txn_past_reads += other.txn_past_reads;
        self.txn_asks += other.txn_asks;
        self.txns_committed += other.txns_committed;
        self.txns_failed += other.txns_failed;
        self.txns_unknown += other.txns_unknown;
        self.txns_late += other.txns_late;
        self.collected += other.collected;
        self.sums += other.sums;
        self.encores += other.encores;
        self.clients_killed += other.clients_killed;
        self.deadlocks += other.deadlocks;
        self.hand_overs += other.hand_overs;
        self.virtual_ms += other.virtual_ms;
        self.backups.add(&other.backups);
        self.etcd.add(&other.etcd);
        self.serializable.add(&other.serializable);
        self.heal_ms = self.heal_ms.max(other.heal_ms);
        for (kind, (dones, all)) in &other.admin {
            let sum = self.admin.entry(kind).or_default();
            (sum.0, sum.1) = (sum.0 + dones, sum.1 + all);
        }
        for (fault, count) in &other.faults {
            *self.faults.entry(*fault).or_default() += count;
        }
    }

    fn fmt_transactions(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "transactions: committed {}, failed {}, unknown {}; commands {}, reads {} ({} of any \
             replica, {} of the past), sums {}; requests twice {}, clients killed {}, deadlocks \
             {}, locks handed over {}, records collected {}, reads too late {}",
            self.txns_committed,
            self.txns_failed,
            self.txns_unknown,
            self.txn_commands,
            self.txn_reads,
            self.txn_replica_reads,
            self.txn_past_reads,
            self.sums,
            self.encores,
            self.clients_killed,
            self.deadlocks,
            self.hand_overs,
            self.collected,
            self.txns_late
        )
    }

    /// Kinds of faults that never happened.
    pub fn missing(&self) -> Vec<Fault> {
        Fault::ALL.into_iter().filter(|fault| !self.faults.contains_key(fault)).collect()
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "operations {}, unknown {}; ranges deleted {}; raw reads {}, questions to the group \
             {}, reads of any replica {}, calls joined {}; keys checked {}, tangled {}",
            self.operations,
            self.unknown,
            self.ranges_deleted,
            self.raw_reads,
            self.read_indexes,
            self.replica_reads,
            self.joined,
            self.keys,
            self.tangled
        )?;
        writeln!(
            f,
            "events {}, turns {}, messages {}; snapshots {} arrived, {} installed; replicas \
             removed {}; splits wanted {}, merges {}, signs of life {}; regions at the end {}",
            self.events,
            self.turns,
            self.messages,
            self.snapshots,
            self.installed,
            self.destroyed,
            self.split_wishes,
            self.merges,
            self.alive,
            self.regions
        )?;
        writeln!(
            f,
            "starts {}, placement terms {}, orders {}; states compared {}, leases compared {}; \
             damaged files removed {}; longest healing {:.1} s",
            self.starts,
            self.placement_terms,
            self.orders,
            self.states_compared,
            self.leases_compared,
            self.files_removed,
            self.heal_ms as f64 / 1e3
        )?;
        self.fmt_transactions(f)?;
        if self.serializable != SerializableCounts::default() {
            writeln!(f, "{}", self.serializable)?;
        }
        if self.backups.restored > 0 {
            writeln!(f, "{}", self.backups)?;
        }
        if self.etcd.revisions > 0 {
            writeln!(f, "{}", self.etcd)?;
        }
        let admin = self.admin.iter().map(|(kind, (done, all))| format!("{kind} {done}/{all}"));
        writeln!(f, "admin: {}", admin.collect::<Vec<_>>().join(", "))?;
        let faults = self.faults.iter().map(|(fault, count)| format!("{} {count}", fault.name()));
        write!(f, "faults: {}", faults.collect::<Vec<_>>().join(", "))
    }
}

/// Counts of runs with etcd's clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EtcdCounts {
    /// Revisions that the model computed.
    pub revisions: u64,
    /// Those that were written by a call without an answer.
    pub unanswered: u64,
    /// Answers that were compared with the model.
    pub answers: u64,
    /// Reads that a node answered while it did not lead.
    pub follower_reads: u64,
    /// Events of watches that were compared with the model.
    pub events: u64,
    /// Watches that ended for a compaction.
    pub cancelled: u64,
    /// Idle watches that outlived a compaction.
    pub outlived: u64,
    /// Renewals of leases.
    pub renewals: u64,
    /// Leases that ran out with keys.
    pub expired: u64,
    /// Reads of a user that were judged, and compared with the model of permissions.
    pub judged: u64,
    /// Times that logins were switched on.
    pub enabled: u64,
}

impl EtcdCounts {
    pub(crate) fn add(&mut self, other: &Self) {
        self.revisions += other.revisions;
        self.unanswered += other.unanswered;
        self.answers += other.answers;
        self.follower_reads += other.follower_reads;
        self.events += other.events;
        self.cancelled += other.cancelled;
        self.outlived += other.outlived;
        self.renewals += other.renewals;
        self.expired += other.expired;
        self.judged += other.judged;
        self.enabled += other.enabled;
    }
}

impl fmt::Display for EtcdCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { revisions, unanswered, answers, follower_reads, events, .. } = self;
        let Self { cancelled, outlived, renewals, expired, judged, enabled, .. } = self;
        write!(
            f,
            "etcd: revisions {revisions} ({unanswered} without an answer), answers {answers} \
             ({follower_reads} of followers); watch events {events}, watches compacted \
             {cancelled}, idle across a compaction {outlived}; leases renewed {renewals}, \
             expired {expired}; logins switched on {enabled}, reads judged {judged}"
        )
    }
}
