//! Requests that write, many at once: each is planned on top of those before it, and the rows of
//! all of them are one proposal.

use std::sync::Arc;

use base::rule::{Rule, keep};
use base::{ClusterId, Instant};
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse,
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseRevokeRequest, LeaseRevokeResponse, PutRequest, PutResponse, ResponseHeader, TxnRequest,
    TxnResponse,
};

use crate::draft::Draft;
use crate::store::removal::Removal;
use crate::store::terms::Terms;
use crate::{
    BATCH_BYTES_MAX, Change, EtcdError, EtcdKeys, LEASE_TTL_MAX, LEASE_TTL_MIN, RowChanges,
    WRITE_BYTES_MAX, txn,
};

/// A request that may write.
#[derive(Clone, Debug, PartialEq)]
pub enum EtcdWrite {
    /// KV.Put.
    Put(PutRequest),
    /// KV.DeleteRange.
    DeleteRange(DeleteRangeRequest),
    /// KV.Txn.
    Txn(TxnRequest),
    /// KV.Compact.
    Compact(CompactionRequest),
    /// Lease.LeaseGrant.
    Grant(LeaseGrantRequest),
    /// Lease.LeaseRevoke.
    Revoke(LeaseRevokeRequest),
    /// One message of Lease.LeaseKeepAlive.
    KeepAlive(LeaseKeepAliveRequest),
}

/// The answer to an [`EtcdWrite`] of the same name.
#[derive(Clone, Debug, PartialEq)]
pub enum EtcdReply {
    /// To a put.
    Put(PutResponse),
    /// To a deletion.
    DeleteRange(DeleteRangeResponse),
    /// To a transaction.
    Txn(TxnResponse),
    /// To a compaction. The rows are swept later.
    Compact(CompactionResponse),
    /// To a grant.
    Grant(LeaseGrantResponse),
    /// To a revocation.
    Revoke(LeaseRevokeResponse),
    /// To a renewal. A lease that is not there has a time to live of 0.
    KeepAlive(LeaseKeepAliveResponse),
}

/// The answers of a batch.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct EtcdBatch {
    /// In the order of the requests. There may be fewer than requests: the last ones did not fit,
    /// and have to be planned again. There is at least one.
    pub replies: Vec<Result<EtcdReply, EtcdError>>,
    /// Leases that were granted, renewed or revoked: see [`EtcdKeys::settle`].
    leases: Vec<i64>,
    /// The last lease id that was made up.
    last_lease: i64,
}

impl EtcdKeys {
    /// Plans requests that write, in their order. `wall_ms` gives ids to leases that ask for one.
    /// A request that is deferred, or whose values cannot be read, makes a batch of its own.
    pub fn plan(&self, writes: &[EtcdWrite], now: Instant, wall_ms: u64) -> Change<EtcdBatch> {
        let mut planner = Planner { draft: Draft::new(self), now, wall_ms, leases: Vec::new() };
        let mut replies = Vec::with_capacity(writes.len());
        for (at, write) in writes.iter().enumerate() {
            if planner.draft.bytes() >= BATCH_BYTES_MAX {
                break;
            }
            let reply = planner.plan(write);
            match planner.draft.values.check().and(reply) {
                Err(error) if error.voids_draft() && at == 0 => {
                    let reply = EtcdBatch { replies: vec![Err(error)], ..EtcdBatch::default() };
                    return Change { rows: RowChanges::default(), reply };
                }
                Err(error) if error.voids_draft() => return self.plan(&writes[..at], now, wall_ms),
                reply => replies.push(reply),
            }
        }
        assert!(replies.len() == writes.len() || !replies.is_empty(), "no progress");
        let Planner { draft, leases, .. } = planner;
        let reply = EtcdBatch { replies, leases, last_lease: draft.last_lease };
        Change { rows: draft.into_client_rows(), reply }
    }

    /// To be called once a batch is committed, or found to need no commit: leases that were
    /// granted or renewed begin their time.
    pub fn settle(&mut self, batch: &EtcdBatch, now: Instant) {
        let leader = Arc::make_mut(&mut self.leader);
        leader.last_lease = leader.last_lease.max(batch.last_lease);
        leader.settle(&self.store, &batch.leases, now);
    }

    /// The revision of the last write.
    pub fn revision(&self) -> i64 {
        self.store.revision
    }

    /// The header of a response. The host adds the member id and the term.
    pub(crate) fn header(&self) -> ResponseHeader {
        header(self.cluster_id, self.store.revision)
    }
}

fn header(cluster_id: ClusterId, revision: i64) -> ResponseHeader {
    assert!(revision > 0, "the first revision is 1");
    ResponseHeader { cluster_id: cluster_id.0, revision, ..Default::default() }
}

struct Planner<'a> {
    draft: Draft<'a>,
    now: Instant,
    wall_ms: u64,
    leases: Vec<i64>,
}

impl Planner<'_> {
    fn plan(&mut self, write: &EtcdWrite) -> Result<EtcdReply, EtcdError> {
        let mut reply = match write {
            EtcdWrite::Put(request) => EtcdReply::Put(txn::put(&mut self.draft, request)?),
            EtcdWrite::DeleteRange(request) => {
                EtcdReply::DeleteRange(txn::delete(&mut self.draft, request)?)
            }
            EtcdWrite::Txn(request) => EtcdReply::Txn(txn::txn(&mut self.draft, request)?),
            EtcdWrite::Compact(request) => EtcdReply::Compact(self.compact(request)?),
            EtcdWrite::Grant(request) => EtcdReply::Grant(self.grant(request)?),
            EtcdWrite::Revoke(request) => EtcdReply::Revoke(self.revoke(request)?),
            EtcdWrite::KeepAlive(request) => EtcdReply::KeepAlive(self.keep_alive(request)),
        };
        let header = Some(header(self.draft.keys.cluster_id, self.draft.end_write()));
        match &mut reply {
            EtcdReply::Put(response) => response.header = header,
            EtcdReply::DeleteRange(response) => response.header = header,
            EtcdReply::Txn(response) => response.header = header,
            EtcdReply::Compact(response) => response.header = header,
            EtcdReply::Grant(response) => response.header = header,
            EtcdReply::Revoke(response) => response.header = header,
            EtcdReply::KeepAlive(response) => response.header = header,
        }
        Ok(reply)
    }

    fn compact(&mut self, request: &CompactionRequest) -> Result<CompactionResponse, EtcdError> {
        if request.revision <= self.draft.compacted() {
            return Err(EtcdError::Compacted);
        }
        if request.revision > self.draft.revision() {
            return Err(EtcdError::FutureRevision);
        }
        self.draft.compact(request.revision);
        Ok(CompactionResponse::default())
    }

    fn grant(&mut self, request: &LeaseGrantRequest) -> Result<LeaseGrantResponse, EtcdError> {
        if request.ttl > LEASE_TTL_MAX {
            return Err(EtcdError::LeaseTtlTooLarge);
        }
        let id = match request.id {
            0 => self.new_id(),
            id if self.draft.lease(id).is_some() => return Err(EtcdError::LeaseExists),
            id => id,
        };
        self.draft.check_room_for_lease()?;
        let ttl = request.ttl.max(LEASE_TTL_MIN);
        self.draft.put_lease(id, Terms::new(ttl));
        self.leases.push(id);
        Ok(LeaseGrantResponse { id, ttl, ..Default::default() })
    }

    /// A lease id that is not in use and that this leader has never issued. Ids derive from the
    /// clock, so other leaders issued different ids. The low bits set them apart from those of a
    /// cluster that this one replaces, whose clock may have been ahead.
    fn new_id(&mut self) -> i64 {
        let from_clock = i64::try_from(self.wall_ms % (1 << 42)).expect("42 bits") << 20;
        let low_bits = i64::try_from(self.now.0 % 499_979).expect("19 bits");
        let mut id = (from_clock + low_bits).max(self.draft.last_lease + 1);
        while id <= 0 || self.draft.lease(id).is_some() {
            id = id.wrapping_add(1);
        }
        self.draft.last_lease = id;
        id
    }

    fn revoke(&mut self, request: &LeaseRevokeRequest) -> Result<LeaseRevokeResponse, EtcdError> {
        self.draft.lease(request.id).ok_or(EtcdError::LeaseNotFound)?;
        let keys = self.draft.keys_of(request.id);
        if self.draft.admit_deletions(self.draft.deletion_bytes(keys.iter()))? > WRITE_BYTES_MAX {
            return Err(EtcdError::TooLarge);
        }
        match self.draft.removes {
            true => self.draft.remove(&Removal::Lease(request.id)),
            false => keys.iter().for_each(|key| self.draft.delete(key)),
        }
        self.leases.push(request.id);
        self.draft.delete_lease(request.id);
        Ok(LeaseRevokeResponse::default())
    }

    /// An expired lease cannot be renewed, even before its removal: clients may already have been
    /// told that the lease ended.
    fn keep_alive(&mut self, request: &LeaseKeepAliveRequest) -> LeaseKeepAliveResponse {
        let id = request.id;
        let ended = self.draft.keys.has_ended(id, self.now);
        let Some(terms) = self.draft.lease(id).filter(|_| !ended) else {
            return LeaseKeepAliveResponse { id, ..Default::default() };
        };
        if terms.left < terms.ttl {
            self.draft.put_lease(id, Terms::new(terms.ttl));
        }
        if keep(Rule::RenewalsRestartLeases) {
            self.leases.push(id);
        }
        LeaseKeepAliveResponse { id, ttl: terms.ttl, ..Default::default() }
    }
}
