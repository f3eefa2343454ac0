//! `etcdserverpb.KV`: reads and writes.

use base::RegionId;
use placement::etcd::{EtcdError, EtcdKeys, EtcdReply, EtcdWrite, only_reads};
use prost::Message;
use proto::etcdserverpb::kv_server::Kv;
use proto::etcdserverpb::request_op;
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use tonic::{Request, Response, Status};

use super::Etcd;
use super::status::{of_host, of_queue, refused};

/// A range of more keys is read on a thread of its own.
const KEYS_AT_ONCE: usize = 1_000;

/// Keys with this prefix are taken on a full disk: TiDB writes them to drop a table and to collect
/// old versions.
const TIDB_PREFIX: &[u8] = b"/tidb/";

impl Etcd {
    /// Writes. The answer is of the kind of the request.
    pub(super) async fn write(&self, write: EtcdWrite) -> Result<EtcdReply, Status> {
        let views = self.queue.host().store().views();
        if views.full_disk_of(RegionId::SYSTEM).is_some() && needs_room(&write) {
            return Err(refused(EtcdError::NoSpace));
        }
        self.queue.write(write).await.map_err(of_queue)
    }

    /// The keys that a read is answered from.
    async fn keys(&self, serializable: bool) -> Result<EtcdKeys, Status> {
        let keys = match serializable {
            // Where nobody is known to lead, what this node has will do.
            true => self.queue.keys_soon().or_else(|_| self.replica()),
            false => self.queue.keys().await,
        };
        keys.map_err(|error| of_host(&error))
    }

    /// Reads a range.
    pub(super) async fn read_range(
        &self,
        keys: EtcdKeys,
        request: RangeRequest,
    ) -> Result<RangeResponse, EtcdError> {
        self.read(keys.looked_at(&request), move || keys.range(&request)).await
    }

    /// Runs a read that looks at so many keys. A long read holds up no thread of the network, and a
    /// large answer waits for its turn in the node's memory.
    async fn read<T: Message + 'static>(
        &self,
        looked_at: usize,
        read: impl FnOnce() -> Result<T, EtcdError> + Send + 'static,
    ) -> Result<T, EtcdError> {
        let (answer, _permit) = if looked_at <= KEYS_AT_ONCE {
            (read()?, None)
        } else {
            let permit = self.long_reads.acquire().await.ok();
            let answer = self.runtime().block(read).await;
            (answer.expect("a read does not panic, and is not cancelled")?, permit)
        };
        self.queue.host().store().memory().await_turn(answer.encoded_len()).await;
        Ok(answer)
    }
}

#[tonic::async_trait]
impl Kv for Etcd {
    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        let request = request.into_inner();
        let keys = self.keys(request.serializable).await?;
        let mut response = self.read_range(keys, request).await.map_err(refused)?;
        self.complete(&mut response.header);
        Ok(Response::new(response))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let write = EtcdWrite::Put(request.into_inner());
        let EtcdReply::Put(mut response) = self.write(write).await? else {
            return Err(another_kind());
        };
        self.complete(&mut response.header);
        Ok(Response::new(response))
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let write = EtcdWrite::DeleteRange(request.into_inner());
        let EtcdReply::DeleteRange(mut response) = self.write(write).await? else {
            return Err(another_kind());
        };
        self.complete(&mut response.header);
        Ok(Response::new(response))
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let request = request.into_inner();
        let mut response = if only_reads(&request) {
            let keys = self.keys(false).await?;
            let looked_at = keys.looked_at_by_txn(&request);
            self.read(looked_at, move || keys.read_txn(&request)).await.map_err(refused)?
        } else {
            let EtcdReply::Txn(response) = self.write(EtcdWrite::Txn(request)).await? else {
                return Err(another_kind());
            };
            response
        };
        self.complete(&mut response.header);
        Ok(Response::new(response))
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

/// The planner answers each request in kind, so nobody sees this.
pub(super) fn another_kind() -> Status {
    Status::internal("an answer to another kind of request")
}
