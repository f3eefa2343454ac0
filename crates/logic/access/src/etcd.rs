//! The permissions that etcd's requests need.

use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, TxnRequest};

use crate::error::Denied;
use crate::grant::{Grant, Need, Use};
use crate::ranges::of_etcd;

/// Every user may read this key: transactional clients in Go refuse all reads without it.
const SAFE_POINT: &[u8] = b"/tidb/store/gcworker/saved_safe_point";

/// Every user may read these keys through `MetaStorage`: the placement driver's clients in Go wait
/// at their start until they have read them.
const OF_ALL_CLIENTS: [(&[u8], &[u8]); 2] =
    [(b"/ms/", b"/ms0"), (b"resource_group/", b"resource_group0")];

/// The keys that are attached to a lease.
pub trait Leases {
    /// The keys of the lease with this id; none for an unknown lease.
    fn keys_of(&self, lease: i64) -> Box<dyn Iterator<Item = &Bytes> + '_>;
}

/// A range, a comparison or a watch.
pub fn judge_read(grant: &Grant, key: &Bytes, range_end: &Bytes) -> Result<(), Denied> {
    if key == SAFE_POINT && range_end.is_empty() {
        return grant.meets(Need::User);
    }
    judge(grant, Use::Read, key, range_end)
}

/// A read or a watch through `MetaStorage`.
pub fn judge_meta_read(grant: &Grant, key: &Bytes, range_end: &Bytes) -> Result<(), Denied> {
    let range = of_etcd(key, range_end);
    let holds = |(start, end): &(&[u8], &[u8])| {
        *start <= &range.start[..] && !range.end.is_empty() && &range.end[..] <= *end
    };
    match OF_ALL_CLIENTS.iter().any(holds) {
        true => grant.meets(Need::User),
        false => judge_read(grant, key, range_end),
    }
}

/// A put. A key on a lease ends with the lease's other keys, so a put joins only own keys.
pub fn judge_put(grant: &Grant, put: &PutRequest, leases: &dyn Leases) -> Result<(), Denied> {
    grant.keys(Use::Write, [&put.key])?;
    if put.lease != 0 {
        judge_lease(grant, Use::Write, put.lease, leases)?;
    }
    grant.keys(Use::Read, put.prev_kv.then_some(&put.key))
}

/// A deletion.
pub fn judge_delete(grant: &Grant, delete: &DeleteRangeRequest) -> Result<(), Denied> {
    judge(grant, Use::Write, &delete.key, &delete.range_end)?;
    match delete.prev_kv {
        true => judge(grant, Use::Read, &delete.key, &delete.range_end),
        false => Ok(()),
    }
}

/// A transaction, with both branches and all nested transactions.
pub fn judge_txn(grant: &Grant, txn: &TxnRequest, leases: &dyn Leases) -> Result<(), Denied> {
    for compare in &txn.compare {
        judge_read(grant, &compare.key, &compare.range_end)?;
    }
    for op in txn.success.iter().chain(&txn.failure).filter_map(|op| op.request.as_ref()) {
        match op {
            Request::RequestRange(range) => judge_read(grant, &range.key, &range.range_end)?,
            Request::RequestPut(put) => judge_put(grant, put, leases)?,
            Request::RequestDeleteRange(delete) => judge_delete(grant, delete)?,
            Request::RequestTxn(nested) => judge_txn(grant, nested, leases)?,
        }
    }
    Ok(())
}

/// A use of all keys of a lease.
pub fn judge_lease(grant: &Grant, to: Use, lease: i64, leases: &dyn Leases) -> Result<(), Denied> {
    match grant.ranges(to).has_all() {
        true => Ok(()),
        false => grant.keys(to, leases.keys_of(lease)),
    }
}

fn judge(grant: &Grant, to: Use, key: &Bytes, range_end: &Bytes) -> Result<(), Denied> {
    if range_end.is_empty() {
        return grant.keys(to, [key]);
    }
    let range = of_etcd(key, range_end);
    grant.range(to, &range.start, &range.end)
}
