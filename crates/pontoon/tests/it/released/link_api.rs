//! A program's own `Link`, and the calls that a link carries.

use std::error::Error;
use std::fmt::Debug;
use std::future::ready;
use std::pin::Pin;
use std::time::Duration;

use client::{Link, LinkError, PlacementReply, PlacementRequest, StoreReply, StoreRequest, Task};
use proto::{coprocessor, kvrpcpb, pdpb};

use crate::released::is;

/// Implements the released methods, and no others.
pub(crate) struct Own;

impl Link for Own {
    fn cluster_id(&self) -> u64 {
        1
    }

    fn store(
        &self,
        _: u64,
        _: StoreRequest,
    ) -> impl Future<Output = Result<StoreReply, LinkError>> + Send {
        ready(Err(LinkError::from(&tonic::Status::unavailable("no store"))))
    }

    async fn placement(&self, request: PlacementRequest) -> Result<PlacementReply, LinkError> {
        Err(LinkError::Refused(format!("no {}", request.name())))
    }

    fn now(&self) -> base::Instant {
        base::Instant::ZERO
    }

    async fn wait(&self, _: Duration) {}

    fn seed(&self) -> u64 {
        1
    }

    fn spawn(&self, task: Task) {
        is::<Pin<Box<dyn Future<Output = ()> + Send>>>(task);
    }
}

fn traits()
where
    LinkError: Clone + Eq + Error + Send + Sync,
    PlacementRequest: Clone + Debug + PartialEq + Send + Sync,
    PlacementReply: Clone + Debug + PartialEq + Send + Sync,
    StoreRequest: Clone + Debug + PartialEq + Send + Sync,
    StoreReply: Clone + Debug + PartialEq + Send + Sync,
{
}

fn link_error_variants(it: LinkError) {
    match it {
        LinkError::Unsent(it) => is::<String>(it),
        LinkError::Lost(it) => is::<String>(it),
        LinkError::Refused(it) => is::<String>(it),
    }
}

fn placement_request_variants(it: PlacementRequest) {
    match it {
        PlacementRequest::Tso(it) => is::<pdpb::TsoRequest>(it),
        PlacementRequest::GetRegion(it) => is::<pdpb::GetRegionRequest>(it),
        PlacementRequest::GetPrevRegion(it) => is::<pdpb::GetRegionRequest>(it),
        PlacementRequest::ScanRegions(it) => is::<pdpb::ScanRegionsRequest>(it),
    }
}

fn placement_reply_variants(it: PlacementReply) {
    match it {
        PlacementReply::Tso(it) => is::<pdpb::TsoResponse>(it),
        PlacementReply::GetRegion(it) => is::<pdpb::GetRegionResponse>(it),
        PlacementReply::GetPrevRegion(it) => is::<pdpb::GetRegionResponse>(it),
        PlacementReply::ScanRegions(it) => is::<pdpb::ScanRegionsResponse>(it),
    }
}

fn store_request_variants(it: StoreRequest) {
    match it {
        StoreRequest::KvGet(it) => is::<kvrpcpb::GetRequest>(it),
        StoreRequest::KvBatchGet(it) => is::<kvrpcpb::BatchGetRequest>(it),
        StoreRequest::KvScan(it) => is::<kvrpcpb::ScanRequest>(it),
        StoreRequest::KvBufferBatchGet(it) => is::<kvrpcpb::BufferBatchGetRequest>(it),
        StoreRequest::KvScanLock(it) => is::<kvrpcpb::ScanLockRequest>(it),
        StoreRequest::KvPrewrite(it) => is::<kvrpcpb::PrewriteRequest>(it),
        StoreRequest::KvCommit(it) => is::<kvrpcpb::CommitRequest>(it),
        StoreRequest::KvPessimisticLock(it) => is::<kvrpcpb::PessimisticLockRequest>(it),
        StoreRequest::KvPessimisticRollback(it) => is::<kvrpcpb::PessimisticRollbackRequest>(it),
        StoreRequest::KvTxnHeartBeat(it) => is::<kvrpcpb::TxnHeartBeatRequest>(it),
        StoreRequest::KvFlush(it) => is::<kvrpcpb::FlushRequest>(it),
        StoreRequest::KvCheckTxnStatus(it) => is::<kvrpcpb::CheckTxnStatusRequest>(it),
        StoreRequest::KvCheckSecondaryLocks(it) => is::<kvrpcpb::CheckSecondaryLocksRequest>(it),
        StoreRequest::KvResolveLock(it) => is::<kvrpcpb::ResolveLockRequest>(it),
        StoreRequest::KvCleanup(it) => is::<kvrpcpb::CleanupRequest>(it),
        StoreRequest::KvBatchRollback(it) => is::<kvrpcpb::BatchRollbackRequest>(it),
        StoreRequest::RawGet(it) => is::<kvrpcpb::RawGetRequest>(it),
        StoreRequest::RawBatchGet(it) => is::<kvrpcpb::RawBatchGetRequest>(it),
        StoreRequest::RawPut(it) => is::<kvrpcpb::RawPutRequest>(it),
        StoreRequest::RawBatchPut(it) => is::<kvrpcpb::RawBatchPutRequest>(it),
        StoreRequest::RawDelete(it) => is::<kvrpcpb::RawDeleteRequest>(it),
        StoreRequest::RawBatchDelete(it) => is::<kvrpcpb::RawBatchDeleteRequest>(it),
        StoreRequest::RawDeleteRange(it) => is::<kvrpcpb::RawDeleteRangeRequest>(it),
        StoreRequest::RawScan(it) => is::<kvrpcpb::RawScanRequest>(it),
        StoreRequest::RawBatchScan(it) => is::<kvrpcpb::RawBatchScanRequest>(it),
        StoreRequest::RawGetKeyTtl(it) => is::<kvrpcpb::RawGetKeyTtlRequest>(it),
        StoreRequest::RawCompareAndSwap(it) => is::<kvrpcpb::RawCasRequest>(it),
        StoreRequest::RawChecksum(it) => is::<kvrpcpb::RawChecksumRequest>(it),
        StoreRequest::RawCoprocessor(it) => is::<kvrpcpb::RawCoprocessorRequest>(it),
        StoreRequest::KvDeleteRange(it) => is::<kvrpcpb::DeleteRangeRequest>(it),
        StoreRequest::UnsafeDestroyRange(it) => is::<kvrpcpb::UnsafeDestroyRangeRequest>(it),
        StoreRequest::SplitRegion(it) => is::<kvrpcpb::SplitRegionRequest>(it),
        StoreRequest::KvPrepareFlashbackToVersion(it) => {
            is::<kvrpcpb::PrepareFlashbackToVersionRequest>(it)
        }
        StoreRequest::KvFlashbackToVersion(it) => is::<kvrpcpb::FlashbackToVersionRequest>(it),
        StoreRequest::KvGc(it) => is::<kvrpcpb::GcRequest>(it),
        StoreRequest::ReadIndex(it) => is::<kvrpcpb::ReadIndexRequest>(it),
        StoreRequest::GetHealthFeedback(it) => is::<kvrpcpb::GetHealthFeedbackRequest>(it),
        StoreRequest::GetLockWaitInfo(it) => is::<kvrpcpb::GetLockWaitInfoRequest>(it),
        StoreRequest::GetLockWaitHistory(it) => is::<kvrpcpb::GetLockWaitHistoryRequest>(it),
        StoreRequest::MvccGetByKey(it) => is::<kvrpcpb::MvccGetByKeyRequest>(it),
        StoreRequest::MvccGetByStartTs(it) => is::<kvrpcpb::MvccGetByStartTsRequest>(it),
        StoreRequest::Coprocessor(it) => is::<coprocessor::Request>(it),
        StoreRequest::DelegateCoprocessor(it) => is::<coprocessor::DelegateRequest>(it),
    }
}

fn store_reply_variants(it: StoreReply) {
    match it {
        StoreReply::KvGet(it) => is::<kvrpcpb::GetResponse>(it),
        StoreReply::KvBatchGet(it) => is::<kvrpcpb::BatchGetResponse>(it),
        StoreReply::KvScan(it) => is::<kvrpcpb::ScanResponse>(it),
        StoreReply::KvBufferBatchGet(it) => is::<kvrpcpb::BufferBatchGetResponse>(it),
        StoreReply::KvScanLock(it) => is::<kvrpcpb::ScanLockResponse>(it),
        StoreReply::KvPrewrite(it) => is::<kvrpcpb::PrewriteResponse>(it),
        StoreReply::KvCommit(it) => is::<kvrpcpb::CommitResponse>(it),
        StoreReply::KvPessimisticLock(it) => is::<kvrpcpb::PessimisticLockResponse>(it),
        StoreReply::KvPessimisticRollback(it) => is::<kvrpcpb::PessimisticRollbackResponse>(it),
        StoreReply::KvTxnHeartBeat(it) => is::<kvrpcpb::TxnHeartBeatResponse>(it),
        StoreReply::KvFlush(it) => is::<kvrpcpb::FlushResponse>(it),
        StoreReply::KvCheckTxnStatus(it) => is::<kvrpcpb::CheckTxnStatusResponse>(it),
        StoreReply::KvCheckSecondaryLocks(it) => is::<kvrpcpb::CheckSecondaryLocksResponse>(it),
        StoreReply::KvResolveLock(it) => is::<kvrpcpb::ResolveLockResponse>(it),
        StoreReply::KvCleanup(it) => is::<kvrpcpb::CleanupResponse>(it),
        StoreReply::KvBatchRollback(it) => is::<kvrpcpb::BatchRollbackResponse>(it),
        StoreReply::RawGet(it) => is::<kvrpcpb::RawGetResponse>(it),
        StoreReply::RawBatchGet(it) => is::<kvrpcpb::RawBatchGetResponse>(it),
        StoreReply::RawPut(it) => is::<kvrpcpb::RawPutResponse>(it),
        StoreReply::RawBatchPut(it) => is::<kvrpcpb::RawBatchPutResponse>(it),
        StoreReply::RawDelete(it) => is::<kvrpcpb::RawDeleteResponse>(it),
        StoreReply::RawBatchDelete(it) => is::<kvrpcpb::RawBatchDeleteResponse>(it),
        StoreReply::RawDeleteRange(it) => is::<kvrpcpb::RawDeleteRangeResponse>(it),
        StoreReply::RawScan(it) => is::<kvrpcpb::RawScanResponse>(it),
        StoreReply::RawBatchScan(it) => is::<kvrpcpb::RawBatchScanResponse>(it),
        StoreReply::RawGetKeyTtl(it) => is::<kvrpcpb::RawGetKeyTtlResponse>(it),
        StoreReply::RawCompareAndSwap(it) => is::<kvrpcpb::RawCasResponse>(it),
        StoreReply::RawChecksum(it) => is::<kvrpcpb::RawChecksumResponse>(it),
        StoreReply::RawCoprocessor(it) => is::<kvrpcpb::RawCoprocessorResponse>(it),
        StoreReply::KvDeleteRange(it) => is::<kvrpcpb::DeleteRangeResponse>(it),
        StoreReply::UnsafeDestroyRange(it) => is::<kvrpcpb::UnsafeDestroyRangeResponse>(it),
        StoreReply::SplitRegion(it) => is::<kvrpcpb::SplitRegionResponse>(it),
        StoreReply::KvPrepareFlashbackToVersion(it) => {
            is::<kvrpcpb::PrepareFlashbackToVersionResponse>(it)
        }
        StoreReply::KvFlashbackToVersion(it) => is::<kvrpcpb::FlashbackToVersionResponse>(it),
        StoreReply::KvGc(it) => is::<kvrpcpb::GcResponse>(it),
        StoreReply::ReadIndex(it) => is::<kvrpcpb::ReadIndexResponse>(it),
        StoreReply::GetHealthFeedback(it) => is::<kvrpcpb::GetHealthFeedbackResponse>(it),
        StoreReply::GetLockWaitInfo(it) => is::<kvrpcpb::GetLockWaitInfoResponse>(it),
        StoreReply::GetLockWaitHistory(it) => is::<kvrpcpb::GetLockWaitHistoryResponse>(it),
        StoreReply::MvccGetByKey(it) => is::<kvrpcpb::MvccGetByKeyResponse>(it),
        StoreReply::MvccGetByStartTs(it) => is::<kvrpcpb::MvccGetByStartTsResponse>(it),
        StoreReply::Coprocessor(it) => is::<coprocessor::Response>(it),
        StoreReply::DelegateCoprocessor(it) => is::<coprocessor::DelegateResponse>(it),
    }
}

fn placement_request_calls() {
    let _ = |it: &PlacementRequest| is::<&'static str>(it.name());
}
