//! The service `tikvpb.Tikv`: what clients call on a store.
//!
//! Each method is one line: the work is in `raw` and `txn`. Raft messages and snapshots of other
//! stores go to the host, which hands them to the store's actors. Calls that are not here answer
//! UNIMPLEMENTED.
//!
//! | module | subject |
//! | --- | --- |
//! | `raw`, `txn` | raw calls; transactions and coprocessor requests |
//! | `batch` | `BatchCommands`: many calls in one message |
//! | `request`, `read_pool` | shared by all calls: target, deadline, mutations; threads for reads |
//! | `authorization` | users that may not use all keys |
//! | `split` | `SplitRegion` |
//! | `deadlock`, `safe_ts` | calls between stores: cycles of waits; timestamps for stale reads |
//! | `node_link`, `old_locks` | the node as a client; locks that hold resolved timestamps back |
//! | `old_rust_client` | raw scans of clients that read no error in the reply |
//!
//! Layer `services`: may use `common`, `client`, `engine`, `logic`, `backup` and other services,
//! but nothing of `server`. Of the services it uses `node` alone; the change feed comes in through
//! [`FeedCalls`]. Crate `txn` has the rules of transactions.
//!
//! Where to start: [`KvService`], then `raw` for the shortest way of a request.

mod authorization;
mod batch;
pub mod deadlock;
pub mod node_link;
pub mod old_locks;
mod old_rust_client;
pub mod raw;
mod read_pool;
mod request;
pub mod safe_ts;
mod split;
pub mod txn;

use std::pin::Pin;
use std::sync::Arc;

use base::{CHANGES_PLUGIN, HOLD_PLUGIN, RESOLVED_PLUGIN, VALIDATE_PLUGIN, WATCH_PLUGIN};
use futures_util::Stream;
use futures_util::future::BoxFuture;
use node::memory::AdmissionSlot;
use node::network::check_cluster;
use node::users::AuthInfo;
use node::{PlacementLink, StoreHandle};
use proto::calls::ByValue;
use proto::kvrpcpb;
use proto::raft_serverpb::{Done, RaftMessage, SnapshotChunk};
use proto::tikvpb::tikv_server::Tikv;
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse, BatchRaftMessage};
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

pub use self::authorization::JavaClient;
pub use self::old_rust_client::OldRustClient;
use crate::authorization::LockAuthorizer;
use crate::batch::{Batch, Health, Inbound};
use crate::raw::RawService;
use crate::txn::TxnService;

/// The calls of `tikvpb.Tikv` that the change feed answers. Crate `feed` implements them.
pub trait FeedCalls: Send + Sync {
    /// `RawCoprocessor` with a plug-in of watches.
    fn poll(
        &self,
        request: kvrpcpb::RawCoprocessorRequest,
    ) -> BoxFuture<'_, Result<kvrpcpb::RawCoprocessorResponse, Status>>;

    /// `CheckLeader`: the answer to another store's claims.
    fn check_leaders(&self, request: &kvrpcpb::CheckLeaderRequest) -> kvrpcpb::CheckLeaderResponse;
}

/// The service. Cheap to clone.
#[derive(Clone)]
pub struct KvService {
    raw: RawService,
    txn: TxnService,
    link: PlacementLink,
    /// Takes raft messages and snapshots.
    replication: Arc<dyn Tikv>,
    health: Health,
    feed: Arc<dyn FeedCalls>,
    closed: watch::Receiver<bool>,
}

impl KvService {
    /// The calls of a store. `replication` serves those that bring raft messages and snapshots.
    /// Streams end when `closed` turns true.
    pub fn new(
        store: StoreHandle,
        link: PlacementLink,
        txn: TxnService,
        feed: Arc<dyn FeedCalls>,
        replication: Arc<dyn Tikv>,
        closed: watch::Receiver<bool>,
    ) -> Self {
        let health = Health::new(store.clone());
        Self { raw: RawService::new(store), txn, link, replication, health, feed, closed }
    }

    /// The store's change feed.
    pub fn feed(&self) -> &dyn FeedCalls {
        &*self.feed
    }

    /// The single calls that go to a region, for an [`AuthInfo`] that may not use all keys.
    pub fn for_restricted_callers(&self) -> ByValue {
        authorization::service(Arc::new(self.clone()), self.doubter())
    }

    fn doubter(&self) -> LockAuthorizer {
        LockAuthorizer { link: self.link.clone(), txn: self.txn.clone() }
    }

    /// The answers to messages with many commands each, as those are ready.
    pub fn answer_commands<S: Inbound>(
        &self,
        inbound: S,
        admitted: AdmissionSlot,
        caller: Option<AuthInfo>,
    ) -> impl Stream<Item = Result<BatchCommandsResponse, Status>> + Send + use<S> {
        let batch = Batch::new(
            self.raw.clone(),
            self.doubter(),
            Arc::new(self.clone()),
            self.health.clone(),
            admitted,
            caller,
        );
        batch.serve(inbound, self.closed.clone())
    }
}

#[tonic::async_trait]
impl Tikv for KvService {
    async fn kv_get(
        &self,
        request: Request<kvrpcpb::GetRequest>,
    ) -> Result<Response<kvrpcpb::GetResponse>, Status> {
        self.txn.get(request.into_inner()).await.map(Response::new)
    }

    async fn kv_batch_get(
        &self,
        request: Request<kvrpcpb::BatchGetRequest>,
    ) -> Result<Response<kvrpcpb::BatchGetResponse>, Status> {
        self.txn.batch_get(request.into_inner()).await.map(Response::new)
    }

    async fn kv_scan(
        &self,
        request: Request<kvrpcpb::ScanRequest>,
    ) -> Result<Response<kvrpcpb::ScanResponse>, Status> {
        self.txn.scan(request.into_inner()).await.map(Response::new)
    }

    async fn kv_buffer_batch_get(
        &self,
        request: Request<kvrpcpb::BufferBatchGetRequest>,
    ) -> Result<Response<kvrpcpb::BufferBatchGetResponse>, Status> {
        self.txn.buffer_batch_get(request.into_inner()).await.map(Response::new)
    }

    async fn kv_scan_lock(
        &self,
        request: Request<kvrpcpb::ScanLockRequest>,
    ) -> Result<Response<kvrpcpb::ScanLockResponse>, Status> {
        self.txn.scan_lock(request.into_inner()).await.map(Response::new)
    }

    async fn kv_prewrite(
        &self,
        request: Request<kvrpcpb::PrewriteRequest>,
    ) -> Result<Response<kvrpcpb::PrewriteResponse>, Status> {
        self.txn.answer(self.txn.prewrite(request.into_inner())).await.map(Response::new)
    }

    async fn kv_commit(
        &self,
        request: Request<kvrpcpb::CommitRequest>,
    ) -> Result<Response<kvrpcpb::CommitResponse>, Status> {
        self.txn.answer(self.txn.commit(request.into_inner())).await.map(Response::new)
    }

    async fn kv_pessimistic_lock(
        &self,
        request: Request<kvrpcpb::PessimisticLockRequest>,
    ) -> Result<Response<kvrpcpb::PessimisticLockResponse>, Status> {
        self.txn.answer(self.txn.pessimistic_lock(request.into_inner())).await.map(Response::new)
    }

    async fn kv_pessimistic_rollback(
        &self,
        request: Request<kvrpcpb::PessimisticRollbackRequest>,
    ) -> Result<Response<kvrpcpb::PessimisticRollbackResponse>, Status> {
        self.txn.pessimistic_rollback(request.into_inner()).await.map(Response::new)
    }

    async fn kv_txn_heart_beat(
        &self,
        request: Request<kvrpcpb::TxnHeartBeatRequest>,
    ) -> Result<Response<kvrpcpb::TxnHeartBeatResponse>, Status> {
        self.txn.answer(self.txn.heart_beat(request.into_inner())).await.map(Response::new)
    }

    async fn kv_flush(
        &self,
        request: Request<kvrpcpb::FlushRequest>,
    ) -> Result<Response<kvrpcpb::FlushResponse>, Status> {
        self.txn.answer(self.txn.flush(request.into_inner())).await.map(Response::new)
    }

    async fn kv_check_txn_status(
        &self,
        request: Request<kvrpcpb::CheckTxnStatusRequest>,
    ) -> Result<Response<kvrpcpb::CheckTxnStatusResponse>, Status> {
        self.txn.answer(self.txn.check_txn_status(request.into_inner())).await.map(Response::new)
    }

    async fn kv_check_secondary_locks(
        &self,
        request: Request<kvrpcpb::CheckSecondaryLocksRequest>,
    ) -> Result<Response<kvrpcpb::CheckSecondaryLocksResponse>, Status> {
        self.txn
            .answer(self.txn.check_secondary_locks(request.into_inner()))
            .await
            .map(Response::new)
    }

    async fn kv_resolve_lock(
        &self,
        request: Request<kvrpcpb::ResolveLockRequest>,
    ) -> Result<Response<kvrpcpb::ResolveLockResponse>, Status> {
        self.txn.resolve_lock(request.into_inner()).await.map(Response::new)
    }

    async fn kv_cleanup(
        &self,
        request: Request<kvrpcpb::CleanupRequest>,
    ) -> Result<Response<kvrpcpb::CleanupResponse>, Status> {
        self.txn.answer(self.txn.cleanup(request.into_inner())).await.map(Response::new)
    }

    async fn kv_batch_rollback(
        &self,
        request: Request<kvrpcpb::BatchRollbackRequest>,
    ) -> Result<Response<kvrpcpb::BatchRollbackResponse>, Status> {
        self.txn.answer(self.txn.batch_rollback(request.into_inner())).await.map(Response::new)
    }

    async fn kv_delete_range(
        &self,
        request: Request<kvrpcpb::DeleteRangeRequest>,
    ) -> Result<Response<kvrpcpb::DeleteRangeResponse>, Status> {
        self.txn.delete_range(request.into_inner()).await.map(Response::new)
    }

    async fn unsafe_destroy_range(
        &self,
        request: Request<kvrpcpb::UnsafeDestroyRangeRequest>,
    ) -> Result<Response<kvrpcpb::UnsafeDestroyRangeResponse>, Status> {
        self.txn.unsafe_destroy_range(request.into_inner()).await.map(Response::new)
    }

    async fn kv_prepare_flashback_to_version(
        &self,
        request: Request<kvrpcpb::PrepareFlashbackToVersionRequest>,
    ) -> Result<Response<kvrpcpb::PrepareFlashbackToVersionResponse>, Status> {
        self.txn.prepare_flashback(request.into_inner()).await.map(Response::new)
    }

    async fn kv_flashback_to_version(
        &self,
        request: Request<kvrpcpb::FlashbackToVersionRequest>,
    ) -> Result<Response<kvrpcpb::FlashbackToVersionResponse>, Status> {
        self.txn.flashback(request.into_inner()).await.map(Response::new)
    }

    async fn mvcc_get_by_key(
        &self,
        request: Request<kvrpcpb::MvccGetByKeyRequest>,
    ) -> Result<Response<kvrpcpb::MvccGetByKeyResponse>, Status> {
        self.txn.mvcc_get_by_key(request.into_inner()).await.map(Response::new)
    }

    async fn mvcc_get_by_start_ts(
        &self,
        request: Request<kvrpcpb::MvccGetByStartTsRequest>,
    ) -> Result<Response<kvrpcpb::MvccGetByStartTsResponse>, Status> {
        self.txn.mvcc_get_by_start_ts(request.into_inner()).await.map(Response::new)
    }

    async fn get_lock_wait_info(
        &self,
        _request: Request<kvrpcpb::GetLockWaitInfoRequest>,
    ) -> Result<Response<kvrpcpb::GetLockWaitInfoResponse>, Status> {
        Ok(Response::new(self.txn.lock_wait_info()))
    }

    async fn raw_get(
        &self,
        request: Request<kvrpcpb::RawGetRequest>,
    ) -> Result<Response<kvrpcpb::RawGetResponse>, Status> {
        self.raw.get(request.into_inner()).await.map(Response::new)
    }

    async fn raw_batch_get(
        &self,
        request: Request<kvrpcpb::RawBatchGetRequest>,
    ) -> Result<Response<kvrpcpb::RawBatchGetResponse>, Status> {
        self.raw.batch_get(request.into_inner()).await.map(Response::new)
    }

    async fn raw_put(
        &self,
        request: Request<kvrpcpb::RawPutRequest>,
    ) -> Result<Response<kvrpcpb::RawPutResponse>, Status> {
        self.raw.put(request.into_inner()).await.map(Response::new)
    }

    async fn raw_batch_put(
        &self,
        request: Request<kvrpcpb::RawBatchPutRequest>,
    ) -> Result<Response<kvrpcpb::RawBatchPutResponse>, Status> {
        self.raw.batch_put(request.into_inner()).await.map(Response::new)
    }

    async fn raw_delete(
        &self,
        request: Request<kvrpcpb::RawDeleteRequest>,
    ) -> Result<Response<kvrpcpb::RawDeleteResponse>, Status> {
        self.raw.delete(request.into_inner()).await.map(Response::new)
    }

    async fn raw_batch_delete(
        &self,
        request: Request<kvrpcpb::RawBatchDeleteRequest>,
    ) -> Result<Response<kvrpcpb::RawBatchDeleteResponse>, Status> {
        self.raw.batch_delete(request.into_inner()).await.map(Response::new)
    }

    async fn raw_delete_range(
        &self,
        request: Request<kvrpcpb::RawDeleteRangeRequest>,
    ) -> Result<Response<kvrpcpb::RawDeleteRangeResponse>, Status> {
        self.raw.delete_range(request.into_inner()).await.map(Response::new)
    }

    async fn raw_scan(
        &self,
        request: Request<kvrpcpb::RawScanRequest>,
    ) -> Result<Response<kvrpcpb::RawScanResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        old_rust_client::scan_reply(&extensions, self.raw.scan(request).await?).map(Response::new)
    }

    async fn raw_batch_scan(
        &self,
        request: Request<kvrpcpb::RawBatchScanRequest>,
    ) -> Result<Response<kvrpcpb::RawBatchScanResponse>, Status> {
        self.raw.batch_scan(request.into_inner()).await.map(Response::new)
    }

    async fn raw_get_key_ttl(
        &self,
        request: Request<kvrpcpb::RawGetKeyTtlRequest>,
    ) -> Result<Response<kvrpcpb::RawGetKeyTtlResponse>, Status> {
        self.raw.key_ttl(request.into_inner()).await.map(Response::new)
    }

    async fn raw_compare_and_swap(
        &self,
        request: Request<kvrpcpb::RawCasRequest>,
    ) -> Result<Response<kvrpcpb::RawCasResponse>, Status> {
        self.raw.compare_and_swap(request.into_inner()).await.map(Response::new)
    }

    async fn raw_checksum(
        &self,
        request: Request<kvrpcpb::RawChecksumRequest>,
    ) -> Result<Response<kvrpcpb::RawChecksumResponse>, Status> {
        self.raw.checksum(request.into_inner()).await.map(Response::new)
    }

    async fn coprocessor(
        &self,
        request: Request<proto::coprocessor::Request>,
    ) -> Result<Response<proto::coprocessor::Response>, Status> {
        self.txn.coprocessor(request.into_inner()).await.map(Response::new)
    }

    async fn raw_coprocessor(
        &self,
        request: Request<kvrpcpb::RawCoprocessorRequest>,
    ) -> Result<Response<kvrpcpb::RawCoprocessorResponse>, Status> {
        let request = request.into_inner();
        let answer = match &request.copr_name[..] {
            VALIDATE_PLUGIN => self.txn.validate(request).await,
            CHANGES_PLUGIN => self.txn.changes(request).await,
            WATCH_PLUGIN | HOLD_PLUGIN => self.feed.poll(request).await,
            RESOLVED_PLUGIN => Ok(Box::pin(safe_ts::answer(&self.link, &self.txn)).await),
            _ => self.raw.plugin(request).await,
        };
        answer.map(Response::new)
    }

    async fn get_health_feedback(
        &self,
        _request: Request<kvrpcpb::GetHealthFeedbackRequest>,
    ) -> Result<Response<kvrpcpb::GetHealthFeedbackResponse>, Status> {
        Ok(Response::new(self.health.answer()))
    }

    async fn broadcast_txn_status(
        &self,
        _request: Request<kvrpcpb::BroadcastTxnStatusRequest>,
    ) -> Result<Response<kvrpcpb::BroadcastTxnStatusResponse>, Status> {
        Ok(Response::new(kvrpcpb::BroadcastTxnStatusResponse {}))
    }

    async fn batch_commands(
        &self,
        request: Request<Streaming<BatchCommandsRequest>>,
    ) -> Result<
        Response<Pin<Box<dyn Stream<Item = Result<BatchCommandsResponse, Status>> + Send>>>,
        Status,
    > {
        let admitted = request.extensions().get().cloned().unwrap_or_default();
        let caller = AuthInfo::of(request.extensions()).cloned();
        Ok(Response::new(Box::pin(self.answer_commands(request.into_inner(), admitted, caller))))
    }

    async fn read_index(
        &self,
        request: Request<kvrpcpb::ReadIndexRequest>,
    ) -> Result<Response<kvrpcpb::ReadIndexResponse>, Status> {
        self.txn.read_index(request.into_inner()).await.map(Response::new)
    }

    async fn check_leader(
        &self,
        request: Request<kvrpcpb::CheckLeaderRequest>,
    ) -> Result<Response<kvrpcpb::CheckLeaderResponse>, Status> {
        check_cluster(self.link.cluster_id(), request.metadata())?;
        Ok(Response::new(self.feed.check_leaders(request.get_ref())))
    }

    async fn get_store_safe_ts(
        &self,
        request: Request<kvrpcpb::StoreSafeTsRequest>,
    ) -> Result<Response<kvrpcpb::StoreSafeTsResponse>, Status> {
        let range = request.into_inner().key_range.unwrap_or_default();
        let range = base::KeyRange::new(range.start_key, range.end_key);
        let safe_ts = self.raw.store().views().least_safe_ts(&range).0;
        Ok(Response::new(kvrpcpb::StoreSafeTsResponse { safe_ts }))
    }

    async fn split_region(
        &self,
        request: Request<kvrpcpb::SplitRegionRequest>,
    ) -> Result<Response<kvrpcpb::SplitRegionResponse>, Status> {
        split::split(&self.raw, &self.link, request.into_inner()).await.map(Response::new)
    }

    async fn raft(
        &self,
        request: Request<Streaming<RaftMessage>>,
    ) -> Result<Response<Done>, Status> {
        self.replication.raft(request).await
    }

    async fn batch_raft(
        &self,
        request: Request<Streaming<BatchRaftMessage>>,
    ) -> Result<Response<Done>, Status> {
        self.replication.batch_raft(request).await
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<Done>, Status> {
        self.replication.snapshot(request).await
    }
}
