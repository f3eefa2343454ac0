//! The rules of `storage`, `store`, `placement`, `txn`, `etcd` and backups by name, so that a test
//! can break a rule and see that the checks find it.
//!
//! Code that enforces a rule calls [`keep`]. The call is always true, and free, except in builds
//! with the feature `mutations`: there a thread can be told to break one rule (`break_rule`). Never
//! ship such a build. (The rules of `raft` are in that crate.)
//!
//! The product has only switches that skip a whole step. The other switches would obscure the code:
//! they are patches in `crates/testing/sim/mutations`, which `./x sim mutations` applies to a copy.

/// A rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// The state that a message acknowledges is synced before the message is sent.
    SyncBeforeAcknowledging,
    /// Nothing leaves the log before the engine was synced past it (W1).
    SyncBeforeLogShrinks,
    /// While the engine's own log is off, the raft log shrinks only behind a flush (W1).
    FlushBeforeLogShrinks,
    /// Steps of a replica's life are synced before the next one (W3).
    SyncLifeSteps,
    /// An entry's data and the applied index are in one batch.
    StateWithData,
    /// A damaged file is dropped only when all its replicas are durably lost.
    MarkBeforeDrop,
    /// A snapshot replaces what was there.
    ClearBeforeIngest,
    /// Files that arrive have the checksum that was promised.
    CheckReceivedFiles,
    /// A lease runs from the begin of its round.
    RoundBeginsOnce,
    /// A lease is shorter than an election timeout.
    LeaseEndsBeforeTimeout,
    /// Lease reads are refused while a split is in flight.
    SplitFencesReads,
    /// Writes are void when the range changed since they were proposed.
    WritesOfThisRange,
    /// A split is void when the region changed since it was proposed.
    SplitOfThisEpoch,
    /// A change of members is void when they changed since it was proposed.
    ChangeOfThisEpoch,
    /// A replica that left is remembered over a restart.
    TombstoneStays,
    /// The vote of a replica without keys is saved.
    VoteWithoutKeys,
    /// A snapshot is taken when all that is applied is written.
    SnapshotBetweenBatches,
    /// A read waits until its index is applied.
    ReadWhenApplied,
    /// A new leader reads when an entry of its term is applied.
    ReadInOwnTerm,
    /// A reader looks again after it took its data.
    SecondLook,
    /// A proposal is answered by its own entry, not by one in its place.
    AnswerOwnTerm,
    /// Writes computed in a term are never written in a different term.
    OnlyInTerm,
    /// Proposals are checked again if the range changed in the same turn.
    CheckAgainWhenProposing,
    /// A snapshot whose keys belong to another region is not taken.
    SnapshotIntoFreeKeys,
    /// A snapshot that was being installed goes on after a restart.
    ResumeInstall,
    /// Nothing is written behind a snapshot before it is installed.
    HoldWhileInstalling,
    /// A split that is applied again does not bring back what left.
    OldSplitsMakeNothing,
    /// The commit index in the log survives a restart, whether the entries were applied or not.
    CommitFromLog,
    /// The log of a region that was just split off is begun at the next start.
    BeginLogAfterSplit,
    /// A new placement driver gives out timestamps above the saved bound.
    StampsAboveBound,
    /// A new placement driver gives out ids above the saved one.
    IdsAboveSaved,
    /// A report that is older than what is known is refused.
    StaleReports,
    /// Lease reads are refused while a merge is in flight.
    MergeFencesReads,
    /// A leader may lose unsynced entries, so a merge counts its durable index like a follower's.
    MergeCountsLeader,
    /// A region that merges keeps the end of its log.
    MergeKeepsLog,
    /// A merge is void when the source changed since it was proposed.
    MergeOfThisEpoch,
    /// The source is not taken over if the target changed since the source named it.
    TakeOverOfThisEpoch,
    /// A source ends with the entry that began this merge, not an earlier one that was off.
    EndOfThisMerge,
    /// A source is taken over when its whole log is applied.
    CatchUpBeforeMerge,
    /// A merge is off when its target is known not to have done it.
    ProofBeforeRollback,
    /// No snapshot is made of a region that merges.
    NoSnapshotWhileMerging,
    /// A message to a merged region is answered with the region that absorbed it.
    MergeIsTold,
    /// A region that is closed takes no writes, whenever they were proposed.
    ClosedTakesNothing,
    /// A change of members is told when the engine is synced behind it.
    SyncBeforeMembersAreTold,
    /// A store that is silent wakes the groups that sleep with it.
    SilenceWakes,
    /// The coordinator hears which replicas own turns have touched.
    OwnTurnsAreTold,
    /// Entries that change a region are applied in a joint turn.
    ChangesAreJoint,
    /// The notice of a change waits behind the earlier inputs of all shards.
    ChangesFollowAllNotices,
    /// No shard takes an own turn while the notice of a change waits.
    ChangesHoldShards,
    /// A rollback leaves a record.
    RecordRollbacks,
    /// Rollbacks that decide a transaction's fate are protected.
    ProtectRollbacks,
    /// A rollback in the place of another one's commit is a flag there.
    FlagOverlapped,
    /// A reader that is told "it will commit above you" has raised the lock's bound.
    PushMinCommitTs,
    /// A commit is not below the bound that readers pushed.
    CommitAboveBound,
    /// A transaction commits only keys on which it holds the lock.
    CommitOwnLock,
    /// A prewrite fails if the key was written since the transaction began.
    PrewriteSeesConflicts,
    /// A prewrite fails if another transaction holds the lock.
    PrewriteSeesLocks,
    /// A prewrite that comes again finds that its transaction is over.
    PrewriteOnce,
    /// A pessimistic lock that was lost is taken again only if nobody wrote the key.
    AmendUnwritten,
    /// A pessimistic lock is as of the newest version.
    LockNewest,
    /// An async commit is not rolled back by its primary alone.
    AsyncAsksAll,
    /// A secondary that is committed says so.
    SecondaryTellsCommit,
    /// A read meets the locks that are there.
    ReadsMeetLocks,
    /// A read raises `max_ts`.
    ReadsRaiseMaxTs,
    /// A status check raises `max_ts`.
    ChecksRaiseMaxTs,
    /// A computed commit timestamp is above all reads.
    ComputedAboveReads,
    /// Locks of computed commits are shown until they are applied.
    ShowLocks,
    /// A read of a replica meets the locks that its leader shows.
    ReplicasMeetShownLocks,
    /// `max_ts` is synced before a new leader computes timestamps.
    SyncMaxTs,
    /// Latches are held until the writes are applied.
    LatchUntilApplied,
    /// A leader notes the records that it writes, for prewrites that do not look.
    NoteRecords,
    /// A prewrite skips the lookup only if it is newer than all records not noted by the leader.
    RecordsBelowFloor,
    /// The cluster remembers another collector after that collector has stopped.
    RememberCollector,
    /// An incremental backup trusts versions only where a checksum shows that they tell everything.
    CheckChanges,
    /// A backup claims its place, and never replaces a manifest.
    ClaimPlace,
    /// A read or a command that meets the fence of an import takes it down, or is sent again.
    MeetFences,
    /// A linearizable read of etcd's keys waits until the index has what the replica has applied.
    EtcdReadsWaitForIndex,
    /// When a snapshot has replaced etcd's keys, every watch looks for what it has missed.
    WatchesHearOfSnapshots,
    /// A watch whose next events were compacted is cancelled.
    WatchesMeetCompactions,
    /// A leader asks its group for a read of etcd's keys while a follower may be ahead.
    EtcdReadsFollowWrites,
    /// A request to etcd that writes nothing is answered only by a node that still leads.
    EtcdAnswersOfLeader,
    /// A renewal gives a lease of etcd its whole time again.
    RenewalsRestartLeases,
    /// A resolved timestamp stays below the locks of open transactions.
    ResolveBelowLocks,
    /// A store computes no commit timestamp at or below a resolved timestamp.
    CloseBeforeResolving,
    /// A timestamp is resolved only for regions whose leader a quorum has confirmed since.
    ResolveAsLeader,
    /// A listener reads a region anew when tables were ingested there.
    RescanAfterIngest,
    /// A listener hears of the deleted ranges since its checkpoint.
    ReportRewrites,
    /// Logins go on only when every store has the nodes' secret.
    SecretBeforeLogins,
    /// A node goes by a copy of the users only when the copy is synced.
    SyncCopyOfUsers,
    /// A data key is used only when the name of its key file is synced.
    SyncKeyFile,
    /// A serializable commit validates the ranges that it has read, not only the keys.
    ValidateRanges,
    /// The validation of a serializable commit raises `max_ts` to the commit timestamp.
    ValidationRaisesMaxTs,
}

#[cfg(feature = "mutations")]
impl Rule {
    /// The rules whose switches are in the product.
    const IN_PRODUCT: &[Self] = &[
        Self::SyncBeforeLogShrinks,
        Self::FlushBeforeLogShrinks,
        Self::SyncLifeSteps,
        Self::MarkBeforeDrop,
        Self::ClearBeforeIngest,
        Self::SnapshotBetweenBatches,
        Self::SecondLook,
        Self::StampsAboveBound,
        Self::IdsAboveSaved,
        Self::OwnTurnsAreTold,
        Self::ChangesAreJoint,
        Self::ChangesFollowAllNotices,
        Self::ChangesHoldShards,
        Self::RecordRollbacks,
        Self::PushMinCommitTs,
        Self::PrewriteOnce,
        Self::ReadsRaiseMaxTs,
        Self::RememberCollector,
        Self::CheckChanges,
        Self::ClaimPlace,
        Self::MeetFences,
        Self::EtcdReadsWaitForIndex,
        Self::WatchesHearOfSnapshots,
        Self::WatchesMeetCompactions,
        Self::EtcdReadsFollowWrites,
        Self::EtcdAnswersOfLeader,
        Self::RenewalsRestartLeases,
        Self::ResolveBelowLocks,
        Self::CloseBeforeResolving,
        Self::ResolveAsLeader,
        Self::RescanAfterIngest,
        Self::ReportRewrites,
        Self::SecretBeforeLogins,
        Self::SyncCopyOfUsers,
        Self::SyncKeyFile,
        Self::ValidateRanges,
        Self::ValidationRaisesMaxTs,
    ];

    /// Whether this build has the switch of the rule.
    pub fn can_be_broken(self) -> bool {
        cfg!(feature = "patched") || Self::IN_PRODUCT.contains(&self)
    }

    /// Those of `storage`, `store` and `placement`.
    pub const OF_STORE: &[Self] = &[
        Self::SyncBeforeAcknowledging,
        Self::SyncBeforeLogShrinks,
        Self::FlushBeforeLogShrinks,
        Self::SyncLifeSteps,
        Self::StateWithData,
        Self::MarkBeforeDrop,
        Self::ClearBeforeIngest,
        Self::CheckReceivedFiles,
        Self::RoundBeginsOnce,
        Self::LeaseEndsBeforeTimeout,
        Self::SplitFencesReads,
        Self::WritesOfThisRange,
        Self::SplitOfThisEpoch,
        Self::ChangeOfThisEpoch,
        Self::TombstoneStays,
        Self::VoteWithoutKeys,
        Self::SnapshotBetweenBatches,
        Self::ReadWhenApplied,
        Self::ReadInOwnTerm,
        Self::SecondLook,
        Self::AnswerOwnTerm,
        Self::OnlyInTerm,
        Self::CheckAgainWhenProposing,
        Self::SnapshotIntoFreeKeys,
        Self::ResumeInstall,
        Self::HoldWhileInstalling,
        Self::OldSplitsMakeNothing,
        Self::CommitFromLog,
        Self::BeginLogAfterSplit,
        Self::StampsAboveBound,
        Self::IdsAboveSaved,
        Self::StaleReports,
        Self::MergeFencesReads,
        Self::MergeCountsLeader,
        Self::MergeKeepsLog,
        Self::MergeOfThisEpoch,
        Self::TakeOverOfThisEpoch,
        Self::EndOfThisMerge,
        Self::CatchUpBeforeMerge,
        Self::ProofBeforeRollback,
        Self::NoSnapshotWhileMerging,
        Self::MergeIsTold,
        Self::ClosedTakesNothing,
        Self::SyncBeforeMembersAreTold,
        Self::SilenceWakes,
        Self::OwnTurnsAreTold,
        Self::ChangesAreJoint,
        Self::ChangesFollowAllNotices,
        Self::ChangesHoldShards,
    ];

    /// The rules of backups and of the history that a cluster keeps.
    pub const OF_BACKUP: &[Self] =
        &[Self::RememberCollector, Self::CheckChanges, Self::ClaimPlace, Self::MeetFences];

    /// The rules of etcd's API.
    pub const OF_ETCD: &[Self] = &[
        Self::EtcdReadsWaitForIndex,
        Self::WatchesHearOfSnapshots,
        Self::WatchesMeetCompactions,
        Self::EtcdReadsFollowWrites,
        Self::EtcdAnswersOfLeader,
        Self::RenewalsRestartLeases,
    ];

    /// The rules of the change feed.
    pub const OF_FEED: &[Self] = &[
        Self::ResolveBelowLocks,
        Self::CloseBeforeResolving,
        Self::ResolveAsLeader,
        Self::RescanAfterIngest,
        Self::ReportRewrites,
    ];

    /// The rules of users and of encryption at rest.
    pub const OF_SECURITY: &[Self] =
        &[Self::SecretBeforeLogins, Self::SyncCopyOfUsers, Self::SyncKeyFile];

    /// The rules of serializable transactions.
    pub const OF_SERIALIZABLE: &[Self] = &[Self::ValidateRanges, Self::ValidationRaisesMaxTs];

    /// The rules of crate `txn`.
    pub const OF_TXN: &[Self] = &[
        Self::RecordRollbacks,
        Self::ProtectRollbacks,
        Self::FlagOverlapped,
        Self::PushMinCommitTs,
        Self::CommitAboveBound,
        Self::CommitOwnLock,
        Self::PrewriteSeesConflicts,
        Self::PrewriteSeesLocks,
        Self::PrewriteOnce,
        Self::AmendUnwritten,
        Self::LockNewest,
        Self::AsyncAsksAll,
        Self::SecondaryTellsCommit,
        Self::ReadsMeetLocks,
        Self::ReadsRaiseMaxTs,
        Self::ChecksRaiseMaxTs,
        Self::ComputedAboveReads,
        Self::ShowLocks,
        Self::ReplicasMeetShownLocks,
        Self::SyncMaxTs,
        Self::LatchUntilApplied,
        Self::NoteRecords,
        Self::RecordsBelowFloor,
    ];
}

#[cfg(feature = "mutations")]
thread_local! {
    static BROKEN: std::cell::Cell<Option<Rule>> = const { std::cell::Cell::new(None) };
}

/// Whether `rule` is kept.
#[cfg(not(feature = "mutations"))]
pub const fn keep(_rule: Rule) -> bool {
    true
}

/// Whether `rule` is kept.
#[cfg(feature = "mutations")]
pub fn keep(rule: Rule) -> bool {
    BROKEN.get() != Some(rule)
}

/// Sets the rule that the current thread breaks from now on; `None` restores all rules.
#[cfg(feature = "mutations")]
pub fn break_rule(rule: Option<Rule>) {
    BROKEN.set(rule);
}
