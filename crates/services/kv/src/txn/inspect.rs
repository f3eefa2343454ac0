//! Calls that inspect a region: locks, for clients that resolve them, and all versions, for people.

use base::TimeStamp;
use node::errors::{Refusal, to_response};
use proto::kvrpcpb::{self, ScanDetailV2};
use tonic::Status;
use txn::actions::{mvcc_by_key, mvcc_by_start_ts, scan_lock};
use txn::mvcc::{ReadOptions, Reader};
use txn::wire::{self, replies};

use super::{TxnService, context_of, details};

impl TxnService {
    /// `KvScanLock`.
    pub(crate) async fn scan_lock(
        &self,
        request: kvrpcpb::ScanLockRequest,
    ) -> Result<kvrpcpb::ScanLockResponse, Status> {
        to_response(self.try_scan_lock(request).await)
    }

    async fn try_scan_lock(
        &self,
        mut request: kvrpcpb::ScanLockRequest,
    ) -> Result<kvrpcpb::ScanLockResponse, Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        self.requests().check_api(&context)?;
        let start = request.start_key;
        let end = request.end_key;
        let max_version = TimeStamp(request.max_version);
        self.begin_range_read(target.header.region_id, &ReadOptions::at(max_version), &start, &end)
            .await?;
        let limit = request.limit as usize;
        let scan =
            move |reader: &mut Reader<'_>| scan_lock(reader, &start, &end, max_version, limit);
        let started = self.now();
        let locks = replies::lock_infos(&self.find(&target, scan).await?);
        let found = locks.len() as u64;
        let seen =
            ScanDetailV2 { processed_versions: found, total_versions: found, ..Default::default() };
        let details = details::of_read(target.began, started, self.now(), seen);
        let exec_details_v2 = Some(details);
        Ok(kvrpcpb::ScanLockResponse { locks, exec_details_v2, ..Default::default() })
    }

    /// `MvccGetByKey`.
    pub(crate) async fn mvcc_get_by_key(
        &self,
        request: kvrpcpb::MvccGetByKeyRequest,
    ) -> Result<kvrpcpb::MvccGetByKeyResponse, Status> {
        to_response(self.try_mvcc_get_by_key(request).await)
    }

    async fn try_mvcc_get_by_key(
        &self,
        mut request: kvrpcpb::MvccGetByKeyRequest,
    ) -> Result<kvrpcpb::MvccGetByKeyResponse, Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        let key = self.requests().any_key(&context, request.key)?;
        let look = move |reader: &mut Reader<'_>| mvcc_by_key(reader, &key);
        let info = self.find(&target, look).await?;
        let info = Some(wire::mvcc_info(&info));
        Ok(kvrpcpb::MvccGetByKeyResponse { info, ..Default::default() })
    }

    /// `MvccGetByStartTs`.
    pub(crate) async fn mvcc_get_by_start_ts(
        &self,
        request: kvrpcpb::MvccGetByStartTsRequest,
    ) -> Result<kvrpcpb::MvccGetByStartTsResponse, Status> {
        to_response(self.try_mvcc_get_by_start_ts(request).await)
    }

    async fn try_mvcc_get_by_start_ts(
        &self,
        mut request: kvrpcpb::MvccGetByStartTsRequest,
    ) -> Result<kvrpcpb::MvccGetByStartTsResponse, Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        self.requests().check_api(&context)?;
        let start_ts = TimeStamp(request.start_ts);
        let look = move |reader: &mut Reader<'_>| mvcc_by_start_ts(reader, start_ts);
        let found = self.find(&target, look).await?;
        let mut response = kvrpcpb::MvccGetByStartTsResponse::default();
        match found {
            Some((key, info)) => {
                response.key = key.user().clone();
                response.info = Some(wire::mvcc_info(&info));
            }
            None => response.info = Some(kvrpcpb::MvccInfo::default()),
        }
        Ok(response)
    }

    /// `GetLockWaitInfo`.
    pub(crate) fn lock_wait_info(&self) -> kvrpcpb::GetLockWaitInfoResponse {
        let now = self.now();
        let waits = self.states().flat_map(|state| state.scheduler.waits(now));
        let entries = waits.map(|wait| wire::wait_for_entry(&wait)).collect();
        kvrpcpb::GetLockWaitInfoResponse { entries, ..Default::default() }
    }
}
