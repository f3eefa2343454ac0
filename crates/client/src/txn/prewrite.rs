//! The first phase: every key gets a lock with its new value, or the commit fails. Has the limits
//! on the keys of an async commit.

use std::ops::Range;
use std::sync::Arc;

use base::{KeyRange, TimeStamp};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proto::kvrpcpb::prewrite_request::{ForUpdateTsConstraint, PessimisticAction};
use proto::kvrpcpb::{self, KeyError, LockInfo, Mutation, Op};

use super::buffer::{Buffer, Held};
use super::heartbeat::Life;
use super::read_set::ReadSet;
use crate::backoff::Backoff;
use crate::calls::{StoreReply, StoreRequest};
use crate::core::{Core, fitting, other_kind};
use crate::error::ClientError;
use crate::key_error;
use crate::keys::Keys;
use crate::link::Link;
use crate::resolver::Reader;

/// Keys in one request.
const PART_KEYS_MAX: usize = 1024;

/// Requests under way at a time.
const PARTS_AT_ONCE: usize = 16;

/// An async commit lists all its keys in one lock: not more than these, nor bytes of them.
const ASYNC_KEYS_MAX: usize = 256;
const ASYNC_BYTES_MAX: usize = 4096;

const CALL: &str = "KvPrewrite";

/// The mutations to commit, and the settings of the commit.
pub(super) struct Plan {
    pub(super) keys: Keys,
    pub(super) life: Life,
    /// In key order, each with its pessimistic lock.
    pub(super) mutations: Vec<(Mutation, Held)>,
    /// Their keys.
    pub(super) sorted: Vec<Bytes>,
    pub(super) for_update_ts: TimeStamp,
    pub(super) pessimistic: bool,
    pub(super) async_commit: bool,
    pub(super) one_pc: bool,
    /// The commit will not be below this.
    pub(super) min_commit_ts: TimeStamp,
    /// Set if the commit is serializable.
    pub(super) validation: Option<Validation>,
    /// Others may run the same commit at the same time: see `attempt`.
    pub(super) has_copies: bool,
}

/// Ranges of data keys that must not change between a snapshot and the commit timestamp.
pub(super) struct Validation {
    pub(super) ranges: Vec<KeyRange>,
    pub(super) snapshot: TimeStamp,
}

/// All keys are locked, or more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Prewritten {
    /// Committed by one phase.
    pub(super) one_pc: Option<TimeStamp>,
    /// Committed at this timestamp, as an async commit.
    pub(super) async_at: Option<TimeStamp>,
    /// An answer was lost on the way, so a part may have been served more than once.
    pub(super) lost: bool,
}

/// The commit fails.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) error: ClientError,
    /// A key of it can never be locked any more, not even by a request that is still under way.
    pub(super) is_final: bool,
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        // A newer version and a rollback record stay.
        let is_final =
            matches!(error, ClientError::Conflict { .. } | ClientError::RolledBack { .. });
        Failure { error, is_final }
    }
}

impl Plan {
    /// The plan of a serializable commit; `None` without writes. If it allows one phase, the caller
    /// sets `min_commit_ts`. Otherwise that stays 0, so readers cannot push the commit: each push
    /// would need a new validation.
    pub(super) fn serializable(
        life: Life,
        buffer: &Buffer,
        reads: &ReadSet,
        snapshot: TimeStamp,
    ) -> Option<Self> {
        let mutations = buffer.mutations(false);
        let sorted: Vec<_> = mutations.iter().map(|(mutation, _)| mutation.key.clone()).collect();
        let primary = sorted.first()?.clone();
        let ranges = reads.to_validate(life.keys, &sorted);
        Some(Self {
            keys: life.keys,
            life: Life { primary, ..life },
            mutations,
            sorted,
            for_update_ts: TimeStamp(0),
            pessimistic: false,
            async_commit: false,
            one_pc: ranges.is_empty(),
            min_commit_ts: TimeStamp(0),
            validation: Some(Validation { ranges, snapshot }),
            has_copies: false,
        })
    }

    /// Whether few enough keys are written for one lock to list them.
    pub(super) fn fits_async(mutations: &[(Mutation, Held)]) -> bool {
        let bytes: usize = mutations.iter().map(|(mutation, _)| mutation.key.len()).sum();
        mutations.len() <= ASYNC_KEYS_MAX && bytes <= ASYNC_BYTES_MAX
    }

    /// The keys that get locks.
    pub(super) fn locked_keys(&self) -> Vec<Bytes> {
        let locked = self.mutations.iter().filter(|(mutation, _)| writes_lock(mutation));
        locked.map(|(mutation, _)| mutation.key.clone()).collect()
    }

    /// How many mutations from `from` on fit into one request.
    fn fits(&self, from: usize) -> usize {
        let sizes = self.mutations[from..].iter().map(|(m, _)| m.key.len() + m.value.len());
        fitting(sizes.take(PART_KEYS_MAX))
    }

    fn request(&self, part: Range<usize>, is_all: bool, now: base::Instant) -> StoreRequest {
        let part = &self.mutations[part];
        let has_primary = part.iter().any(|(mutation, _)| mutation.key == self.life.primary);
        let action = |(_, held): &(Mutation, Held)| match held {
            Held::No | Held::Maybe => PessimisticAction::SkipPessimisticCheck.into(),
            Held::Yes | Held::AsOf(_) => PessimisticAction::DoPessimisticCheck.into(),
        };
        let actions = part.iter().map(action).collect();
        let constraint = |(index, (_, held)): (usize, &(Mutation, Held))| match held {
            Held::AsOf(at) => {
                Some(ForUpdateTsConstraint { index: index as u32, expected_for_update_ts: at.0 })
            }
            Held::No | Held::Maybe | Held::Yes => None,
        };
        let secondaries = match self.async_commit && has_primary {
            true => {
                self.locked_keys().into_iter().filter(|key| *key != self.life.primary).collect()
            }
            false => Vec::new(),
        };
        StoreRequest::KvPrewrite(kvrpcpb::PrewriteRequest {
            mutations: part.iter().map(|(mutation, _)| mutation.clone()).collect(),
            primary_lock: self.life.primary.clone(),
            start_version: self.life.start_ts.0,
            lock_ttl: self.life.ttl_ms(now),
            pessimistic_actions: if self.pessimistic { actions } else { Vec::new() },
            txn_size: self.mutations.len() as u64,
            for_update_ts: if self.pessimistic { self.for_update_ts.0 } else { 0 },
            for_update_ts_constraints: part.iter().enumerate().filter_map(constraint).collect(),
            min_commit_ts: self.min_commit_ts.0,
            use_async_commit: self.async_commit,
            secondaries,
            try_one_pc: self.one_pc && is_all,
            ..Default::default()
        })
    }
}

/// Whether a mutation leaves a lock.
pub(super) fn writes_lock(mutation: &Mutation) -> bool {
    mutation.op() != Op::CheckNotExists
}

/// Prewrites everything, region beside region.
pub(super) async fn prewrite<L: Link>(
    core: &Arc<Core<L>>,
    plan: &Plan,
) -> Result<Prewritten, Failure> {
    let mut at = 0;
    let mut parts = Vec::new();
    while at < plan.sorted.len() {
        let group = core.first_group(plan.keys, &plan.sorted[at..], plan.fits(at)).await?;
        parts.push(at..at + group.count);
        at += group.count;
    }
    let mut parts = parts.into_iter();
    // Boxed: the set would copy each of these large futures several times.
    let begin = |part| Box::pin(prewrite_part(core, plan, part));
    let mut running: FuturesUnordered<_> = parts.by_ref().take(PARTS_AT_ONCE).map(begin).collect();
    let mut sum = Done::default();
    let mut is_async = plan.async_commit;
    while let Some(done) = running.next().await {
        let done = done?;
        is_async &= done.min_commit_ts != 0;
        sum.min_commit_ts = sum.min_commit_ts.max(done.min_commit_ts);
        sum.one_pc_commit_ts = sum.one_pc_commit_ts.max(done.one_pc_commit_ts);
        sum.lost |= done.lost;
        running.extend(parts.next().map(begin));
    }
    Ok(Prewritten {
        one_pc: (sum.one_pc_commit_ts != 0).then_some(TimeStamp(sum.one_pc_commit_ts)),
        async_at: is_async.then_some(TimeStamp(sum.min_commit_ts)),
        lost: sum.lost,
    })
}

/// The combined replies to the prewrites of a part.
#[derive(Default)]
struct Done {
    /// 0 if any reply is not for an async commit.
    min_commit_ts: u64,
    one_pc_commit_ts: u64,
    lost: bool,
}

/// Prewrites a part, which lay in one region when it was cut off.
async fn prewrite_part<L: Link>(
    core: &Arc<Core<L>>,
    plan: &Plan,
    part: Range<usize>,
) -> Result<Done, Failure> {
    let mut at = part.start;
    let mut done = Done::default();
    let mut is_async = true;
    let mut backoff = core.backoff();
    let mut is_retry = false;
    while at < part.end {
        let group = core.first_group(plan.keys, &plan.sorted[at..part.end], plan.fits(at)).await?;
        let these = at..at + group.count;
        let is_all = these.len() == plan.mutations.len();
        let mut request = plan.request(these.clone(), is_all, core.link.now());
        request.context_mut().is_retry_request = is_retry;
        let reply = match core.send(&group.region, request).await? {
            Ok(StoreReply::KvPrewrite(reply)) => reply,
            Ok(_) => return Err(other_kind(CALL).into()),
            Err(passing) => {
                is_retry = true;
                done.lost |= passing.lost;
                core.pause(&mut backoff, CALL, passing.why).await?;
                continue;
            }
        };
        if !reply.errors.is_empty() {
            if let Err(error) = clear_way(core, plan, reply.errors, &mut backoff).await {
                let mut failure = Failure::from(error);
                // The lost try may have committed in one phase, before the write that is now in the
                // way. A key that is only checked has no record that would show the commit.
                failure.is_final &= !(done.lost && plan.one_pc);
                return Err(failure);
            }
            continue;
        }
        is_async &= reply.min_commit_ts != 0;
        done.min_commit_ts = done.min_commit_ts.max(reply.min_commit_ts);
        done.one_pc_commit_ts = done.one_pc_commit_ts.max(reply.one_pc_commit_ts);
        at = these.end;
        (backoff, is_retry) = (core.backoff(), false);
    }
    if !is_async {
        done.min_commit_ts = 0;
    }
    Ok(done)
}

/// Resolves the locks in the way, or waits for them; other errors end the commit.
async fn clear_way<L: Link>(
    core: &Arc<Core<L>>,
    plan: &Plan,
    errors: Vec<KeyError>,
    backoff: &mut Backoff,
) -> Result<(), ClientError> {
    let (locked, others): (Vec<_>, Vec<_>) =
        errors.into_iter().partition(|error| error.locked.is_some());
    if let Some(error) = others.into_iter().next() {
        return Err(key_error::typed(plan.keys, CALL, error));
    }
    let locks: Vec<LockInfo> = locked.into_iter().filter_map(|error| error.locked).collect();
    let met = Box::pin(core.meet(plan.keys, locks, Reader::None)).await?;
    let Some(lock) = met.alive else { return Ok(()) };
    let holder = TimeStamp(lock.lock_version);
    let locked = ClientError::Locked { key: plan.keys.user_key(&lock.key), holder };
    // Heartbeats keep the locks of serializable commits alive, so these must never wait in a cycle.
    if plan.validation.is_some() && holder > plan.life.start_ts {
        return Err(locked);
    }
    core.pause(backoff, CALL, String::new()).await.map_err(|_| locked)
}
