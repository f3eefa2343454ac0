//! The line of contenders for a name: how a contender joins the line, waits, and leaves.

use bytes::Bytes;
use etcd_api::stopped;
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::response_op::Response as Done;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest,
    TxnResponse, WatchCreateRequest,
};
use proto::mvccpb::KeyValue;
use proto::v3electionpb::LeaderKey;
use tokio::sync::oneshot;
use tonic::Status;

use super::keys::Keys;

/// A contender that owns the name.
pub(super) struct Won {
    pub(super) place: LeaderKey,
    /// As of the contender's entry into the line.
    pub(super) entered: Option<ResponseHeader>,
    /// As of the look that found no older key.
    pub(super) owned: Option<ResponseHeader>,
}

/// A contender in the line.
struct Entry {
    place: LeaderKey,
    header: Option<ResponseHeader>,
    /// The key is the oldest already.
    is_first: bool,
    /// This call has created the key.
    is_new: bool,
}

/// Waits until the key of `lease` is the oldest below `name`. An existing key keeps its place, and
/// its value unless a `value` is given. A caller that goes away loses its key.
pub(super) async fn contend(
    keys: Keys,
    name: Bytes,
    lease: i64,
    value: Option<Bytes>,
) -> Result<Won, Status> {
    let (mut caller, answer) = oneshot::channel();
    // A task of its own learns whether the key was written, even if the caller is gone by then.
    tokio::spawn(async move {
        let entry = match enter(&keys, name, lease, value).await {
            Ok(entry) => entry,
            Err(refusal) => return drop(caller.send(Err(refusal))),
        };
        let owned = match entry.is_first {
            true => Ok(entry.header),
            false => tokio::select! {
                () = caller.closed() => Err(Status::cancelled("the caller has gone")),
                owned = await_turn(&keys, &entry.place) => owned,
            },
        };
        match owned {
            Ok(owned) => {
                let won = Won { place: entry.place.clone(), entered: entry.header, owned };
                // An owner that only asked again stays the owner.
                if caller.send(Ok(won)).is_err() && (entry.is_new || !entry.is_first) {
                    withdraw(&keys, &entry.place).await;
                }
            }
            Err(failure) => {
                // First, so that the caller's next attempt does not meet the old key.
                withdraw(&keys, &entry.place).await;
                drop(caller.send(Err(failure)));
            }
        }
    });
    answer.await.unwrap_or_else(|_| Err(stopped()))
}

async fn enter(
    keys: &Keys,
    name: Bytes,
    lease: i64,
    value: Option<Bytes>,
) -> Result<Entry, Status> {
    let lease = keys.lease(lease).await?;
    let mut place = LeaderKey { key: key_of(&name, lease), name, rev: 0, lease };
    let own = Op::RequestRange(RangeRequest { key: place.key.clone(), ..Default::default() });
    let first = Op::RequestRange(RangeRequest { keys_only: true, ..oldest(&place.name) });
    let create = put(&place, value.clone().unwrap_or_default());
    let request =
        TxnRequest { failure: ops([own, first.clone()]), ..if_held(&place, [create, first]) };
    let answer = keys.txn(&request).await?;
    let existing = found(&answer, 0);
    place.rev = existing.map_or(revision(answer.header), |own| own.create_revision);
    if let (Some(existing), Some(value)) = (existing, value)
        && existing.value != value
    {
        proclaim(keys, &place, value).await?;
    }
    let is_first = found(&answer, 1).is_some_and(|first| first.create_revision == place.rev);
    Ok(Entry { place, header: answer.header, is_first, is_new: answer.succeeded })
}

/// Watches only the next older key, so that the end of an owner wakes a single waiter.
async fn await_turn(keys: &Keys, place: &LeaderKey) -> Result<Option<ResponseHeader>, Status> {
    let next_older = RangeRequest {
        sort_order: SortOrder::Descend.into(),
        max_create_revision: place.rev - 1,
        keys_only: true,
        ..oldest(&place.name)
    };
    let look = if_held(place, [Op::RequestRange(next_older)]);
    loop {
        let answer = match keys.txn(&look).await {
            Ok(answer) if answer.succeeded => answer,
            Ok(_) => return Err(Status::unknown("mutex: session is expired")),
            Err(failure) => {
                keys.outlast(failure).await?;
                continue;
            }
        };
        let Some(older) = found(&answer, 0) else { return Ok(answer.header) };
        let deletion = WatchCreateRequest {
            key: older.key.clone(),
            start_revision: revision(answer.header) + 1,
            filters: vec![FilterType::Noput.into()],
            ..Default::default()
        };
        keys.changes(deletion).next().await?;
    }
}

/// The client of a node that stops asks another node with the same lease, and keeps its place.
async fn withdraw(keys: &Keys, place: &LeaderKey) {
    if !keys.is_closed()
        && let Err(failure) = resign(keys, place).await
    {
        let cause = failure.message();
        tracing::warn!(place.lease, cause, "a contender's key stays until its lease ends");
    }
}

/// Sets the value of a key that still has its place.
pub(super) async fn proclaim(
    keys: &Keys,
    place: &LeaderKey,
    value: Bytes,
) -> Result<Option<ResponseHeader>, Status> {
    let answer = keys.txn(&if_held(place, [put(place, value)])).await?;
    answer.succeeded.then_some(answer.header).ok_or_else(|| Status::unknown("election: not leader"))
}

/// Deletes a key if the key still has its place.
pub(super) async fn resign(
    keys: &Keys,
    place: &LeaderKey,
) -> Result<Option<ResponseHeader>, Status> {
    Ok(keys.txn(&if_held(place, [delete(place.key.clone())])).await?.header)
}

/// Deletes a key without a condition.
pub(super) async fn remove(keys: &Keys, key: Bytes) -> Result<Option<ResponseHeader>, Status> {
    Ok(keys.txn(&TxnRequest { success: ops([delete(key)]), ..Default::default() }).await?.header)
}

/// The read of the owner of `name`.
pub(super) fn oldest(name: &[u8]) -> RangeRequest {
    RangeRequest {
        key: [name, b"/"].concat().into(),
        // The byte behind the slash.
        range_end: [name, b"0"].concat().into(),
        sort_target: SortTarget::Create.into(),
        sort_order: SortOrder::Ascend.into(),
        limit: 1,
        ..Default::default()
    }
}

pub(super) fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// Go writes a negative number in hexadecimal with a sign.
fn key_of(name: &[u8], lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    [name, format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into()
}

/// Does `then` if the key was created at the place's revision; at revision 0, if there is no key.
fn if_held(place: &LeaderKey, then: impl IntoIterator<Item = Op>) -> TxnRequest {
    let compare = Compare {
        key: place.key.clone(),
        target: CompareTarget::Create.into(),
        target_union: Some(TargetUnion::CreateRevision(place.rev)),
        ..Default::default()
    };
    TxnRequest { compare: vec![compare], success: ops(then), failure: Vec::new() }
}

fn put(place: &LeaderKey, value: Bytes) -> Op {
    let (key, lease) = (place.key.clone(), place.lease);
    Op::RequestPut(PutRequest { key, value, lease, ..Default::default() })
}

fn delete(key: Bytes) -> Op {
    Op::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() })
}

fn ops(ops: impl IntoIterator<Item = Op>) -> Vec<RequestOp> {
    ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect()
}

/// The key that the operation at `index` has read, if that is a read.
fn found(answer: &TxnResponse, index: usize) -> Option<&KeyValue> {
    match &answer.responses.get(index)?.response {
        Some(Done::ResponseRange(range)) => range.kvs.first(),
        _ => None,
    }
}
