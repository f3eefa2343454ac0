//! Requests that write, many at once: each is planned on top of those before it, and the rows of
//! all of them are one proposal.

use std::sync::Arc;

use base::{ClusterId, Instant};
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse,
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseRevokeRequest, LeaseRevokeResponse, PutRequest, PutResponse, ResponseHeader, TxnRequest,
    TxnResponse,
};

use crate::Change;
use crate::draft::Draft;
use crate::lease::Terms;
use crate::{
    BATCH_BYTES_MAX, DELETION_BYTES, EVENT_BYTES, EtcdError, EtcdKeys, LEASE_TTL_MAX,
    LEASE_TTL_MIN, WRITE_BYTES_MAX, txn,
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
    /// Leases that begin their time anew once the batch is committed: see
    /// [`EtcdKeys::settle`].
    pub renewed: Vec<i64>,
    /// The last lease id that was made up.
    last_lease: i64,
}

impl EtcdKeys {
    /// Plans requests that write, in their order. `wall_ms` gives ids to leases that ask for one.
    pub fn plan(&self, writes: &[EtcdWrite], now: Instant, wall_ms: u64) -> Change<EtcdBatch> {
        let mut planner = Planner {
            draft: Draft::new(&self.store),
            cluster_id: self.cluster_id,
            now,
            wall_ms,
            renewed: Vec::new(),
        };
        let mut replies = Vec::with_capacity(writes.len());
        for write in writes {
            if planner.draft.bytes() >= BATCH_BYTES_MAX {
                break;
            }
            replies.push(planner.plan(write));
        }
        assert!(replies.len() == writes.len() || !replies.is_empty(), "no progress");
        let renewed = planner.renewed;
        let last_lease = planner.draft.last_lease;
        let reply = EtcdBatch { replies, renewed, last_lease };
        Change { rows: planner.draft.into_client_rows(self.note), reply }
    }

    /// To be called once a batch is committed, or found to need no commit: leases that were
    /// renewed, granted or read from rows begin their time.
    pub fn settle(&mut self, batch: &EtcdBatch, now: Instant) {
        let store = Arc::make_mut(&mut self.store);
        store.last_lease = store.last_lease.max(batch.last_lease);
        for id in &batch.renewed {
            store.leases.update(id, |lease| lease.renew(now));
        }
        store.start_leases(now);
        store.mark(now);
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
    cluster_id: ClusterId,
    now: Instant,
    wall_ms: u64,
    renewed: Vec<i64>,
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
        let header = Some(header(self.cluster_id, self.draft.end_write()));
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
        self.draft.check_room(EVENT_BYTES)?;
        let ttl = request.ttl.max(LEASE_TTL_MIN);
        self.draft.put_lease(id, Terms::new(ttl));
        Ok(LeaseGrantResponse { id, ttl, ..Default::default() })
    }

    /// A lease id that is not in use and that this leader has never issued. Ids derive from the
    /// clock, so other leaders issued different ids.
    fn new_id(&mut self) -> i64 {
        let from_clock = i64::try_from(self.wall_ms % (1 << 42)).expect("42 bits") << 20;
        let mut id = from_clock.max(self.draft.last_lease + 1);
        while id <= 0 || self.draft.lease(id).is_some() {
            id = id.wrapping_add(1);
        }
        self.draft.last_lease = id;
        id
    }

    fn revoke(&mut self, request: &LeaseRevokeRequest) -> Result<LeaseRevokeResponse, EtcdError> {
        self.draft.lease(request.id).ok_or(EtcdError::LeaseNotFound)?;
        let keys = self.draft.keys_of(request.id);
        let bytes: usize = keys.iter().map(|key| key.len() + DELETION_BYTES).sum();
        if bytes > WRITE_BYTES_MAX {
            return Err(EtcdError::TooLarge);
        }
        keys.iter().for_each(|key| self.draft.delete(key));
        self.draft.delete_lease(request.id);
        Ok(LeaseRevokeResponse::default())
    }

    /// An expired lease cannot be renewed, even before its removal: clients may already have been
    /// told that the lease ended.
    fn keep_alive(&mut self, request: &LeaseKeepAliveRequest) -> LeaseKeepAliveResponse {
        let id = request.id;
        let ended = self.draft.store.leases.get(&id).is_some_and(|l| l.has_ended(self.now));
        let Some(terms) = self.draft.lease(id).filter(|_| !ended) else {
            return LeaseKeepAliveResponse { id, ..Default::default() };
        };
        if terms.left < terms.ttl {
            self.draft.put_lease(id, Terms::new(terms.ttl));
        }
        self.renewed.push(id);
        LeaseKeepAliveResponse { id, ttl: terms.ttl, ..Default::default() }
    }
}
