//! The permissions that a store's requests need. The keys decide, never the keyspace that a
//! request's context names: the client chooses that freely.

use base::{HOLD_PLUGIN, RESOLVED_PLUGIN};
use bytes::Bytes;
use prost::Message;
use proto::calls::StoreRequest;
use proto::coprocessor;
use proto::kvrpcpb::{ApiVersion, Context, KeyRange, Mutation, RawCoprocessorRequest};
use proto::pontoonpb::WatchHold;
use proto::tikvpb::batch_commands_request::request::Cmd as Command;

use crate::error::Denied;
use crate::grant::Use::{Read, Write};
use crate::grant::{Grant, Need, Use};
use crate::roles::Right;
use crate::{holds, keyspaces};

type R = StoreRequest;

/// How a request that is not refused goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The store gets the request as it came.
    Allowed,
    /// The request ends locks on keys that the caller may not write, as every reader must now and
    /// then. The store must not take the caller's word for a transaction's outcome, or the time.
    Doubted,
}

/// Judges a request. A scan without an end gets the end of the permission in which it begins:
/// clients in Java send no end, and drop the rows behind theirs. A hold gets its owner.
pub fn judge(grant: &Grant, request: &mut StoreRequest) -> Result<Verdict, Denied> {
    match request {
        R::KvGet(r) => grant.keys(Read, [&r.key]),
        R::KvBatchGet(r) => grant.keys(Read, &r.keys),
        R::KvBufferBatchGet(r) => grant.keys(Read, &r.keys),
        R::KvScan(r) => scan(grant, &r.context, &r.start_key, &mut r.end_key, r.reverse),
        R::KvScanLock(r) => grant.range(Read, &r.start_key, &r.end_key),
        R::MvccGetByKey(r) => grant.keys(Read, [&r.key]),
        R::ReadIndex(r) => ranges(grant, &r.ranges),
        R::Coprocessor(r) => plan(grant, r),
        // Others follow a lock to its primary and its secondaries, so these count as written.
        R::KvPrewrite(r) => {
            grant.keys(Write, keys_of(&r.mutations).chain([&r.primary_lock]).chain(&r.secondaries))
        }
        R::KvPessimisticLock(r) => {
            grant.keys(Write, keys_of(&r.mutations).chain([&r.primary_lock]))?;
            // The mode ForceLock answers with the value too.
            let reads = r.return_values || r.check_existence || r.wake_up_mode != 0;
            grant.keys(Read, keys_of(&r.mutations).filter(|_| reads))
        }
        R::KvFlush(r) => grant.keys(Write, keys_of(&r.mutations).chain([&r.primary_key])),
        R::KvCommit(r) => grant.keys(Write, &r.keys),
        R::KvBatchRollback(r) => grant.keys(Write, &r.keys),
        R::KvTxnHeartBeat(r) => grant.keys(Write, [&r.primary_lock]),
        R::KvDeleteRange(r) => grant.range(Write, &r.start_key, &r.end_key),
        R::KvCheckTxnStatus(r) => return ends_locks(grant, std::slice::from_ref(&r.primary_key)),
        R::KvCleanup(r) => return ends_locks(grant, std::slice::from_ref(&r.key)),
        R::KvCheckSecondaryLocks(r) => return ends_locks(grant, &r.keys),
        R::KvResolveLock(r) => return ends_locks(grant, &r.keys),
        R::KvPessimisticRollback(r) => return ends_locks(grant, &r.keys),
        R::RawGet(r) => grant.keys(Read, [&r.key]),
        R::RawGetKeyTtl(r) => grant.keys(Read, [&r.key]),
        R::RawBatchGet(r) => grant.keys(Read, &r.keys),
        R::RawScan(r) => scan(grant, &r.context, &r.start_key, &mut r.end_key, r.reverse),
        R::RawBatchScan(r) if r.reverse => {
            r.ranges.iter().try_for_each(|it| grant.range(Read, &it.end_key, &it.start_key))
        }
        R::RawBatchScan(r) => ranges(grant, &r.ranges),
        R::RawChecksum(r) => ranges(grant, &r.ranges),
        R::RawCoprocessor(r) => plugin(grant, r),
        R::RawPut(r) => grant.keys(Write, [&r.key]),
        R::RawBatchPut(r) => grant.keys(Write, r.pairs.iter().map(|pair| &pair.key)),
        R::RawDelete(r) => grant.keys(Write, [&r.key]),
        R::RawBatchDelete(r) => grant.keys(Write, &r.keys),
        R::RawDeleteRange(r) => grant.range(Write, &r.start_key, &r.end_key),
        R::RawCompareAndSwap(r) => grant.keys(Write, [&r.key]).and(grant.keys(Read, [&r.key])),
        R::GetHealthFeedback(_) => grant.meets(Need::User),
        R::MvccGetByStartTs(_)
        | R::GetLockWaitInfo(_)
        | R::GetLockWaitHistory(_)
        | R::DelegateCoprocessor(_) => grant.meets(Need::AllKeys(Read)),
        R::SplitRegion(_) | R::KvGc(_) => grant.meets(Need::Right(Right::Operate)),
        // A flashback stops a whole region, and the other call passes the regions by.
        R::KvPrepareFlashbackToVersion(_) | R::KvFlashbackToVersion(_) => {
            grant.meets(Need::AllKeys(Write))
        }
        R::UnsafeDestroyRange(_) => grant.meets(Need::Right(Right::Restore)),
    }
    .map(|()| Verdict::Allowed)
}

/// A short cut for the cheapest commands of a stream, which would feel the cost of becoming a
/// [`StoreRequest`]. `false` leaves the command to [`judge`].
pub fn is_plainly_allowed(grant: &Grant, command: &Command) -> bool {
    match command {
        Command::RawGet(get) => grant.may(Read, &get.key),
        Command::Get(get) => grant.may(Read, &get.key),
        Command::RawPut(put) => grant.may(Write, &put.key),
        _ => false,
    }
}

/// The ranges that the user may use so, in key order.
pub fn permitted(grant: &Grant, to: Use) -> &[base::KeyRange] {
    grant.ranges(to).all()
}

fn keys_of(mutations: &[Mutation]) -> impl Iterator<Item = &Bytes> {
    mutations.iter().map(|mutation| &mutation.key)
}

fn plugin(grant: &Grant, request: &mut RawCoprocessorRequest) -> Result<(), Denied> {
    match request.copr_name.as_str() {
        HOLD_PLUGIN => {
            // The store refuses the empty name of a malformed hold.
            let mut hold = WatchHold::decode(&request.data[..]).unwrap_or_default();
            hold.name = holds::qualified_name(grant, &hold.name)?;
            request.data = hold.encode_to_vec().into();
            ranges(grant, &request.ranges)
        }
        RESOLVED_PLUGIN => grant.meets(Need::AllKeys(Read)),
        _ => ranges(grant, &request.ranges),
    }
}

fn ranges(grant: &Grant, ranges: &[KeyRange]) -> Result<(), Denied> {
    ranges.iter().try_for_each(|range| grant.range(Read, &range.start_key, &range.end_key))
}

/// A reverse scan runs from below `start` down to `end`.
fn scan(
    grant: &Grant,
    context: &Option<Context>,
    start: &Bytes,
    end: &mut Bytes,
    is_reverse: bool,
) -> Result<(), Denied> {
    let check = |end: &Bytes| match is_reverse {
        true => grant.range(Read, end, start),
        false => grant.range(Read, start, end),
    };
    let Err(denied) = check(end) else { return Ok(()) };
    let has_keyspaces = context.as_ref().is_some_and(|it| it.api_version() == ApiVersion::V2);
    // In a keyspace, clients send its border for "no end".
    let is_open = end.is_empty() || has_keyspaces && end.len() == keyspaces::PREFIX_BYTES;
    let far_end = match is_reverse {
        true => grant.ranges(Read).below(start).map(|range| &range.start),
        false => grant.ranges(Read).around(start).map(|range| &range.end),
    };
    *end = far_end.filter(|_| is_open).ok_or(denied)?.clone();
    check(end)
}

/// A plan may look up rows of any table in its keyspace, beside its ranges.
fn plan(grant: &Grant, plan: &coprocessor::Request) -> Result<(), Denied> {
    let of_tasks = plan.tasks.iter().flat_map(|task| &task.ranges);
    for coprocessor::KeyRange { start, end } in plan.ranges.iter().chain(of_tasks) {
        grant.range(Read, start, end)?;
        let keyspace = start.get(..keyspaces::PREFIX_BYTES).filter(|prefix| prefix[0] == b'x');
        let table = |letter: &[u8]| [keyspace.unwrap_or_default(), letter].concat().into();
        grant.range(Read, &table(b"t"), &table(b"u"))?;
    }
    grant.meets(Need::User)
}

/// No keys stand for all locks of a region.
fn ends_locks(grant: &Grant, keys: &[Bytes]) -> Result<Verdict, Denied> {
    grant.meets(Need::User)?;
    let is_writer = !keys.is_empty() && keys.iter().all(|key| grant.may(Use::Write, key));
    Ok(if is_writer { Verdict::Allowed } else { Verdict::Doubted })
}
