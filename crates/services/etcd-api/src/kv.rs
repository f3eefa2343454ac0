//! `etcdserverpb.KV`: reads and writes.

use access::etcd::{judge_delete, judge_put, judge_read, judge_txn};
use base::RegionId;
use node::users::AuthInfo;
use placement::etcd::{EtcdError, EtcdKeys, EtcdReply, EtcdWrite, only_reads};
use proto::etcdserverpb::kv_server::Kv;
use proto::etcdserverpb::{
    AlarmType, CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse,
    PutRequest, PutResponse, RangeRequest, RangeResponse, RangeStreamResponse, TxnRequest,
    TxnResponse, request_op,
};
use tonic::codegen::BoxStream;
use tonic::codegen::http::HeaderMap;
use tonic::{Request, Response, Status};

use crate::authorization::judge;
use crate::status::{of_queue, refused};
use crate::{Etcd, range_stream};

/// Keys with this prefix are taken on a full disk: TiDB writes them to drop a table and to collect
/// old versions.
const TIDB_PREFIX: &[u8] = b"/tidb/";

impl Etcd {
    /// Writes. The answer is of the kind of the request.
    pub(crate) async fn write(&self, write: EtcdWrite) -> Result<EtcdReply, Status> {
        let views = self.queue.host().store().views();
        self.check_alarms(&write)?;
        if views.full_disk_of(RegionId::SYSTEM).is_some() && needs_room(&write) {
            return Err(refused(EtcdError::NoSpace));
        }
        self.queue.write(write).await.map_err(of_queue)
    }

    /// Refuses a write for an alarm that a client has raised.
    pub(crate) fn check_alarms(&self, write: &EtcdWrite) -> Result<(), Status> {
        match self.queue.host().read(placement::Placement::raised_alarm).ok().flatten() {
            Some(AlarmType::Corrupt) if !matches!(write, EtcdWrite::KeepAlive(_)) => {
                Err(Status::data_loss("etcdserver: corrupt cluster"))
            }
            Some(_) if needs_room(write) || matches!(write, EtcdWrite::Grant(_)) => {
                Err(refused(EtcdError::NoSpace))
            }
            _ => Ok(()),
        }
    }

    pub(crate) async fn put_for(
        &self,
        caller: Option<&AuthInfo>,
        request: PutRequest,
    ) -> Result<PutResponse, Status> {
        self.judge_with_leases(caller, "KV/Put", |grant, leases| {
            judge_put(grant, &request, leases)
        })?;
        let EtcdReply::Put(mut response) = self.write(EtcdWrite::Put(request)).await? else {
            return Err(another_kind());
        };
        self.complete(&mut response.header);
        Ok(response)
    }

    pub(crate) async fn delete_for(
        &self,
        caller: Option<&AuthInfo>,
        request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Status> {
        judge(caller, "KV/DeleteRange", |grant| judge_delete(grant, &request))?;
        let write = EtcdWrite::DeleteRange(request);
        let EtcdReply::DeleteRange(mut response) = self.write(write).await? else {
            return Err(another_kind());
        };
        self.complete(&mut response.header);
        Ok(response)
    }

    pub(crate) async fn txn_for(
        &self,
        caller: Option<&AuthInfo>,
        headers: &HeaderMap,
        request: TxnRequest,
    ) -> Result<TxnResponse, Status> {
        self.judge_with_leases(caller, "KV/Txn", |grant, leases| {
            judge_txn(grant, &request, leases)
        })?;
        let mut response = if only_reads(&request) {
            // A box, so that writes do not have the size of a read.
            Box::pin(self.read_txn(headers, request)).await?
        } else {
            let EtcdReply::Txn(response) = self.write(EtcdWrite::Txn(request)).await? else {
                return Err(another_kind());
            };
            response
        };
        self.complete(&mut response.header);
        Ok(response)
    }

    /// The keys from which a range is read, if the caller may read it.
    async fn keys_for(
        &self,
        caller: Option<&AuthInfo>,
        headers: &HeaderMap,
        RangeRequest { key, range_end, serializable, .. }: &RangeRequest,
    ) -> Result<EtcdKeys, Status> {
        judge(caller, "KV/Range", |grant| judge_read(grant, key, range_end))?;
        match serializable {
            true => self.local_keys().await,
            false => self.newest_keys(headers).await,
        }
    }

    async fn read_txn(
        &self,
        headers: &HeaderMap,
        request: TxnRequest,
    ) -> Result<TxnResponse, Status> {
        let keys = match is_serializable(&request) {
            true => self.local_keys().await?,
            false => self.newest_keys(headers).await?,
        };
        let looked_at = keys.looked_at_by_txn(&request);
        self.read(keys, looked_at, move |keys| keys.read_txn(&request)).await.map_err(refused)
    }
}

#[tonic::async_trait]
impl Kv for Etcd {
    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        let (metadata, extensions, request) = request.into_parts();
        let keys = self.keys_for(AuthInfo::of(&extensions), metadata.as_ref(), &request).await?;
        let mut response = self.read_range(keys, request).await.map_err(refused)?;
        self.complete(&mut response.header);
        Ok(Response::new(response))
    }

    async fn range_stream(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<BoxStream<RangeStreamResponse>>, Status> {
        let (metadata, extensions, request) = request.into_parts();
        range_stream::check(&request)?;
        let keys = self.keys_for(AuthInfo::of(&extensions), metadata.as_ref(), &request).await?;
        self.range_in_parts(keys, request).await.map(Response::new)
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        self.put_for(AuthInfo::of(&extensions), request).await.map(Response::new)
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        self.delete_for(AuthInfo::of(&extensions), request).await.map(Response::new)
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let (metadata, extensions, request) = request.into_parts();
        self.txn_for(AuthInfo::of(&extensions), metadata.as_ref(), request).await.map(Response::new)
    }

    async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        let write = EtcdWrite::Compact(request.into_inner());
        let EtcdReply::Compact(mut response) = self.write(write).await? else {
            return Err(another_kind());
        };
        self.complete(&mut response.header);
        Ok(Response::new(response))
    }
}

/// Whether a full disk refuses the write. As in etcd, a transaction counts with both branches.
fn needs_room(write: &EtcdWrite) -> bool {
    fn has_put(txn: &TxnRequest) -> bool {
        txn.success.iter().chain(&txn.failure).any(|op| match &op.request {
            Some(request_op::Request::RequestPut(put)) => !put.key.starts_with(TIDB_PREFIX),
            Some(request_op::Request::RequestTxn(nested)) => has_put(nested),
            _ => false,
        })
    }
    match write {
        EtcdWrite::Put(put) => !put.key.starts_with(TIDB_PREFIX),
        EtcdWrite::Txn(txn) => has_put(txn),
        _ => false,
    }
}

/// Whether a transaction has reads, and all of them may lag.
fn is_serializable(txn: &TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure).map(|op| &op.request).peekable();
    ops.peek().is_some()
        && ops
            .all(|op| matches!(op, Some(request_op::Request::RequestRange(it)) if it.serializable))
}

/// The planner answers each request in kind, so nobody sees this.
pub(crate) fn another_kind() -> Status {
    Status::internal("an answer to another kind of request")
}
