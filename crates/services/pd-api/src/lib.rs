//! The service `pdpb.PD`: what clients and stores ask the placement driver.
//!
//! ```text
//!   call ──> read   ──> Placement, in memory ───────────────────────┐
//!        ──> write  ──> plan, rows through the system region ───────┤
//!        ──> stream ──> one of the two for each message ────────────┤
//!                                                                   v
//!   answer <── reply, or an empty one with an error in its header, or a gRPC status
//! ```
//!
//! Each method is one call of [`Placement`]; what is not here answers UNIMPLEMENTED. GetMembers and
//! GetClusterInfo answer anyone, whether the placement driver runs here or not; all others answer
//! UNAVAILABLE with the words `not leader` where it does not, as PD's followers do. Only calls that
//! ask for it (`pd-forwarded-host`) are passed on, which their host does: every client knows
//! these words, asks the members who leads, and goes there at once, while a call that was passed on
//! unasked would only hide a detour that each later call makes again.
//! Streams end with the same words when the placement driver leaves.
//!
//! `calls` and `streams` answer, `answer` says how errors travel, `local` serves a client in this
//! process. `keyspace` and `resource_manager` are further services on the same address.
//!
//! Layer `services`: may use `common`, `client`, `engine`, `logic`, `backup` and other services,
//! but nothing of `server`. Of the services it uses `node`, which hosts the placement driver, and
//! `etcd-api`. Crate `placement` makes the decisions.
//!
//! Where to start: [`PdService`], then `calls`.

mod answer;
mod calls;
mod config;
pub mod keyspace;
mod local;
pub mod resource_manager;
mod streams;
#[cfg(test)]
mod tests;
mod tso;

use std::sync::Arc;

use access::Right;
use base::{KeyRange, RegionId};
use etcd_api::Etcd;
use futures_util::Stream;
use node::PlacementHost;
use node::network::{Inbound, caller_in, with_age};
use node::pd::members::Membership;
use node::pd::split;
use node::pd::status::status;
use node::users::AuthInfo;
use placement::{Placement, RecoveryMark, header};
use proto::pdpb;
use proto::pdpb::pd_server::{Pd, PdServer};
use tokio::sync::watch;
use tonic::codec::CompressionEncoding;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use self::answer::answer;
pub(crate) use self::streams::{answers, changes};

/// The largest request: no call of this service needs more.
pub(crate) const REQUEST_BYTES_MAX: usize = 64 << 20;

/// The service.
pub struct PdService {
    pub(crate) host: PlacementHost,
    members: Arc<dyn Membership>,
    /// Where the global config is.
    etcd: Etcd,
    closed: watch::Receiver<bool>,
}

/// The service. Its streams end when `closed` turns true.
pub fn service(host: PlacementHost, etcd: Etcd, closed: watch::Receiver<bool>) -> PdService {
    PdService { host, members: etcd.members().clone(), etcd, closed }
}

/// The orders for the leaders on another store, which sends these heartbeats of its regions.
pub fn region_heartbeats(
    host: &PlacementHost,
    heartbeats: Inbound<pdpb::RegionHeartbeatRequest>,
    closed: &watch::Receiver<bool>,
) -> impl Stream<Item = Result<pdpb::RegionHeartbeatResponse, Status>> + Send + use<> {
    let heartbeats = streams::Inbound::of(heartbeats, host, closed);
    streams::region_heartbeat(host.clone(), heartbeats)
}

/// The service on a port.
pub fn server(service: Arc<PdService>) -> PdServer<PdService> {
    PdServer::from_arc(service)
        .accept_compressed(CompressionEncoding::Gzip)
        .max_decoding_message_size(REQUEST_BYTES_MAX)
}

#[tonic::async_trait]
impl Pd for PdService {
    async fn get_members(
        &self,
        request: Request<pdpb::GetMembersRequest>,
    ) -> Result<Response<pdpb::GetMembersResponse>, Status> {
        // This node would show its proof at the address.
        if let Some((_, address)) = caller_in(request.metadata())
            && AuthInfo::may(request.extensions(), Right::Node)
        {
            self.members.greeted(address);
        }
        let members = self.members.led().await;
        let unknown = || Status::unavailable("no leader: no member of the cluster answers");
        let (members, age) = members.ok_or_else(unknown)?;
        Ok(with_age(members.get_members(), age))
    }

    async fn get_cluster_info(
        &self,
        _: Request<pdpb::GetClusterInfoRequest>,
    ) -> Result<Response<pdpb::GetClusterInfoResponse>, Status> {
        Ok(Response::new(placement::cluster_info(self.host.cluster_id())))
    }

    // Ids, timestamps, the beginning of a cluster.

    async fn tso(
        &self,
        request: Request<Streaming<pdpb::TsoRequest>>,
    ) -> Result<Response<BoxStream<pdpb::TsoResponse>>, Status> {
        let requests = streams::Inbound::new(request, &self.host, &self.closed);
        Ok(Response::new(Box::pin(tso::serve(self.host.clone(), requests))))
    }

    async fn get_min_ts(
        &self,
        request: Request<pdpb::GetMinTsRequest>,
    ) -> Result<Response<pdpb::GetMinTsResponse>, Status> {
        let request = request.into_inner();
        let cluster_id = self.host.cluster_id();
        let checked = header::check(cluster_id, request.header.as_ref());
        checked.map_err(|error| status(&error.into()))?;
        Ok(Response::new(pdpb::GetMinTsResponse {
            timestamp: Some(header::timestamp(self.present().await?)),
            header: Some(header::success(cluster_id)),
        }))
    }

    async fn alloc_id(
        &self,
        request: Request<pdpb::AllocIdRequest>,
    ) -> Result<Response<pdpb::AllocIdResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::AllocIdResponse { header, ..Default::default() };
        self.write(|placement| placement.alloc_id(&request), refused).await
    }

    async fn bootstrap(
        &self,
        request: Request<pdpb::BootstrapRequest>,
    ) -> Result<Response<pdpb::BootstrapResponse>, Status> {
        let request = request.into_inner();
        let wall_ms = self.host.wall_ms();
        let refused = |header| pdpb::BootstrapResponse { header, ..Default::default() };
        self.write(|placement| placement.bootstrap(&request, wall_ms), refused).await
    }

    async fn is_bootstrapped(
        &self,
        request: Request<pdpb::IsBootstrappedRequest>,
    ) -> Result<Response<pdpb::IsBootstrappedResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::IsBootstrappedResponse { header, ..Default::default() };
        self.read(|placement| placement.get_is_bootstrapped(&request), refused)
    }

    async fn is_snapshot_recovering(
        &self,
        request: Request<pdpb::IsSnapshotRecoveringRequest>,
    ) -> Result<Response<pdpb::IsSnapshotRecoveringResponse>, Status> {
        let request = request.into_inner();
        let cluster_id = self.host.cluster_id();
        let checked = header::check(cluster_id, request.header.as_ref());
        checked.map_err(|error| status(&error.into()))?;
        let header = Some(header::success(cluster_id));
        let marked = self.host.read(|p| p.is_marked(RecoveryMark::Snapshot)).unwrap_or(false);
        Ok(Response::new(pdpb::IsSnapshotRecoveringResponse { header, marked }))
    }

    // Stores and the cluster.

    async fn get_store(
        &self,
        request: Request<pdpb::GetStoreRequest>,
    ) -> Result<Response<pdpb::GetStoreResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::GetStoreResponse { header, ..Default::default() };
        self.read_founded(|placement| placement.get_store(&request), refused).await
    }

    async fn put_store(
        &self,
        request: Request<pdpb::PutStoreRequest>,
    ) -> Result<Response<pdpb::PutStoreResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::PutStoreResponse { header, ..Default::default() };
        self.write(|placement| placement.put_store(&request), refused).await
    }

    async fn get_all_stores(
        &self,
        request: Request<pdpb::GetAllStoresRequest>,
    ) -> Result<Response<pdpb::GetAllStoresResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::GetAllStoresResponse { header, ..Default::default() };
        self.read_founded(|placement| placement.get_all_stores(&request), refused).await
    }

    async fn store_heartbeat(
        &self,
        request: Request<pdpb::StoreHeartbeatRequest>,
    ) -> Result<Response<pdpb::StoreHeartbeatResponse>, Status> {
        let request = request.into_inner();
        let now = self.host.now();
        let wall_ms = self.host.wall_ms();
        let refused = |header| pdpb::StoreHeartbeatResponse { header, ..Default::default() };
        self.update(|placement| placement.store_heartbeat(&request, now, wall_ms), refused)
    }

    async fn get_cluster_config(
        &self,
        request: Request<pdpb::GetClusterConfigRequest>,
    ) -> Result<Response<pdpb::GetClusterConfigResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::GetClusterConfigResponse { header, ..Default::default() };
        self.read(|placement| placement.get_cluster_config(&request), refused)
    }

    async fn put_cluster_config(
        &self,
        request: Request<pdpb::PutClusterConfigRequest>,
    ) -> Result<Response<pdpb::PutClusterConfigResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::PutClusterConfigResponse { header };
        self.write(|placement| placement.put_cluster_config(&request), refused).await
    }

    // Regions.

    async fn region_heartbeat(
        &self,
        request: Request<Streaming<pdpb::RegionHeartbeatRequest>>,
    ) -> Result<Response<BoxStream<pdpb::RegionHeartbeatResponse>>, Status> {
        let requests = streams::Inbound::new(request, &self.host, &self.closed);
        Ok(Response::new(Box::pin(streams::region_heartbeat(self.host.clone(), requests))))
    }

    async fn get_region(
        &self,
        request: Request<pdpb::GetRegionRequest>,
    ) -> Result<Response<pdpb::GetRegionResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::GetRegionResponse { header, ..Default::default() };
        calls::note_key(&self.host, request.header.as_ref(), &request.region_key);
        let from_key = KeyRange::new(request.region_key.clone(), "");
        let enough = |placement: &Placement| placement.has_leaders(&from_key, 1);
        self.read_reported(enough, |placement| placement.get_region(&request), refused).await
    }

    async fn get_prev_region(
        &self,
        request: Request<pdpb::GetRegionRequest>,
    ) -> Result<Response<pdpb::GetRegionResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::GetRegionResponse { header, ..Default::default() };
        calls::note_key(&self.host, request.header.as_ref(), &request.region_key);
        let enough = |placement: &Placement| {
            placement.is_led_or_gone(placement.regions().find_before(&request.region_key))
        };
        self.read_reported(enough, |placement| placement.get_prev_region(&request), refused).await
    }

    async fn get_region_by_id(
        &self,
        request: Request<pdpb::GetRegionByIdRequest>,
    ) -> Result<Response<pdpb::GetRegionResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::GetRegionResponse { header, ..Default::default() };
        let id = RegionId(request.region_id);
        let enough = |placement: &Placement| placement.is_led_or_gone(placement.regions().get(id));
        self.read_reported(enough, |placement| placement.get_region_by_id(&request), refused).await
    }

    async fn query_region(
        &self,
        request: Request<Streaming<pdpb::QueryRegionRequest>>,
    ) -> Result<Response<BoxStream<pdpb::QueryRegionResponse>>, Status> {
        let requests = streams::Inbound::new(request, &self.host, &self.closed);
        Ok(Response::new(Box::pin(streams::query_region(self.host.clone(), requests).await)))
    }

    async fn scan_regions(
        &self,
        request: Request<pdpb::ScanRegionsRequest>,
    ) -> Result<Response<pdpb::ScanRegionsResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::ScanRegionsResponse { header, ..Default::default() };
        self.scan((&request).into(), refused).await
    }

    async fn batch_scan_regions(
        &self,
        request: Request<pdpb::BatchScanRegionsRequest>,
    ) -> Result<Response<pdpb::BatchScanRegionsResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::BatchScanRegionsResponse { header, ..Default::default() };
        self.scan((&request).into(), refused).await
    }

    async fn ask_split(
        &self,
        request: Request<pdpb::AskSplitRequest>,
    ) -> Result<Response<pdpb::AskSplitResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::AskSplitResponse { header, ..Default::default() };
        self.write(|placement| placement.ask_split(&request), refused).await
    }

    async fn report_split(
        &self,
        request: Request<pdpb::ReportSplitRequest>,
    ) -> Result<Response<pdpb::ReportSplitResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::ReportSplitResponse { header };
        self.read(|placement| placement.report_split(&request), refused)
    }

    async fn ask_batch_split(
        &self,
        request: Request<pdpb::AskBatchSplitRequest>,
    ) -> Result<Response<pdpb::AskBatchSplitResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::AskBatchSplitResponse { header, ..Default::default() };
        self.write(|placement| placement.ask_batch_split(&request), refused).await
    }

    async fn report_batch_split(
        &self,
        request: Request<pdpb::ReportBatchSplitRequest>,
    ) -> Result<Response<pdpb::ReportBatchSplitResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::ReportBatchSplitResponse { header };
        self.read(|placement| placement.report_batch_split(&request), refused)
    }

    async fn scatter_region(
        &self,
        request: Request<pdpb::ScatterRegionRequest>,
    ) -> Result<Response<pdpb::ScatterRegionResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::ScatterRegionResponse { header, ..Default::default() };
        answer(&self.host, self.host.scatter(request).await, refused)
    }

    async fn split_regions(
        &self,
        request: Request<pdpb::SplitRegionsRequest>,
    ) -> Result<Response<pdpb::SplitRegionsResponse>, Status> {
        let pdpb::SplitRegionsRequest { header, split_keys, .. } = request.into_inner();
        let outcome = split::split(&self.host, header.as_ref(), split_keys).await;
        let reply = outcome.map(|outcome| pdpb::SplitRegionsResponse {
            header: Some(header::success(self.host.cluster_id())),
            finished_percentage: outcome.percentage,
            regions_id: outcome.new,
        });
        let refused = |header| pdpb::SplitRegionsResponse { header, ..Default::default() };
        answer(&self.host, reply, refused)
    }

    async fn split_and_scatter_regions(
        &self,
        request: Request<pdpb::SplitAndScatterRegionsRequest>,
    ) -> Result<Response<pdpb::SplitAndScatterRegionsResponse>, Status> {
        let refused =
            |header| pdpb::SplitAndScatterRegionsResponse { header, ..Default::default() };
        answer(&self.host, split::and_scatter(&self.host, request.into_inner()).await, refused)
    }

    async fn get_operator(
        &self,
        request: Request<pdpb::GetOperatorRequest>,
    ) -> Result<Response<pdpb::GetOperatorResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::GetOperatorResponse { header, ..Default::default() };
        self.read(|placement| placement.get_operator(&request), refused)
    }

    // Garbage collection.

    async fn get_gc_safe_point(
        &self,
        request: Request<pdpb::GetGcSafePointRequest>,
    ) -> Result<Response<pdpb::GetGcSafePointResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::GetGcSafePointResponse { header, ..Default::default() };
        self.read(|placement| placement.get_gc_safe_point(&request), refused)
    }

    async fn update_gc_safe_point(
        &self,
        request: Request<pdpb::UpdateGcSafePointRequest>,
    ) -> Result<Response<pdpb::UpdateGcSafePointResponse>, Status> {
        let request = request.into_inner();
        let time_ms = self.host.time_ms().await;
        let refused = |header| pdpb::UpdateGcSafePointResponse { header, ..Default::default() };
        self.write(|placement| placement.update_gc_safe_point(&request, time_ms), refused).await
    }

    async fn update_service_gc_safe_point(
        &self,
        request: Request<pdpb::UpdateServiceGcSafePointRequest>,
    ) -> Result<Response<pdpb::UpdateServiceGcSafePointResponse>, Status> {
        let request = request.into_inner();
        let time_ms = self.host.time_ms().await;
        let refused =
            |header| pdpb::UpdateServiceGcSafePointResponse { header, ..Default::default() };
        let plan =
            |placement: &Placement| placement.update_service_gc_safe_point(&request, time_ms);
        self.write(plan, refused).await
    }

    async fn get_gc_safe_point_v2(
        &self,
        request: Request<pdpb::GetGcSafePointV2Request>,
    ) -> Result<Response<pdpb::GetGcSafePointV2Response>, Status> {
        let (request, time_ms) = (request.into_inner(), self.host.time_ms().await);
        let refused = |header| pdpb::GetGcSafePointV2Response { header, ..<_>::default() };
        self.read(|p| p.get_gc_safe_point_v2(&request, time_ms), refused)
    }

    async fn get_all_gc_safe_point_v2(
        &self,
        request: Request<pdpb::GetAllGcSafePointV2Request>,
    ) -> Result<Response<pdpb::GetAllGcSafePointV2Response>, Status> {
        let (request, time_ms) = (request.into_inner(), self.host.time_ms().await);
        let refused = |header| pdpb::GetAllGcSafePointV2Response { header, ..<_>::default() };
        self.read(|p| p.get_all_gc_safe_point_v2(&request, time_ms), refused)
    }

    async fn update_gc_safe_point_v2(
        &self,
        request: Request<pdpb::UpdateGcSafePointV2Request>,
    ) -> Result<Response<pdpb::UpdateGcSafePointV2Response>, Status> {
        let (request, time_ms) = (request.into_inner(), self.host.time_ms().await);
        let refused = |header| pdpb::UpdateGcSafePointV2Response { header, ..<_>::default() };
        self.write(|p| p.update_gc_safe_point_v2(&request, time_ms), refused).await
    }

    async fn update_service_safe_point_v2(
        &self,
        request: Request<pdpb::UpdateServiceSafePointV2Request>,
    ) -> Result<Response<pdpb::UpdateServiceSafePointV2Response>, Status> {
        let (request, time_ms) = (request.into_inner(), self.host.time_ms().await);
        let refused = |header| pdpb::UpdateServiceSafePointV2Response { header, ..<_>::default() };
        self.write(|p| p.update_service_safe_point_v2(&request, time_ms), refused).await
    }

    async fn get_gc_state(
        &self,
        request: Request<pdpb::GetGcStateRequest>,
    ) -> Result<Response<pdpb::GetGcStateResponse>, Status> {
        let request = request.into_inner();
        let time_ms = self.host.time_ms().await;
        let refused = |header| pdpb::GetGcStateResponse { header, ..Default::default() };
        self.read(|placement| placement.get_gc_state(&request, time_ms), refused)
    }

    async fn get_all_keyspaces_gc_states(
        &self,
        request: Request<pdpb::GetAllKeyspacesGcStatesRequest>,
    ) -> Result<Response<pdpb::GetAllKeyspacesGcStatesResponse>, Status> {
        let request = request.into_inner();
        let time_ms = self.host.time_ms().await;
        let refused =
            |header| pdpb::GetAllKeyspacesGcStatesResponse { header, ..Default::default() };
        self.read(|placement| placement.get_all_keyspaces_gc_states(&request, time_ms), refused)
    }

    async fn advance_txn_safe_point(
        &self,
        request: Request<pdpb::AdvanceTxnSafePointRequest>,
    ) -> Result<Response<pdpb::AdvanceTxnSafePointResponse>, Status> {
        let request = request.into_inner();
        let time_ms = self.host.time_ms().await;
        let (header, scope) = (request.header.as_ref(), request.keyspace_scope.as_ref());
        // The call itself fails for the same reasons, and tells them.
        let _ = self.host.write(|p| p.note_collector(header, scope, request.target, time_ms)).await;
        let refused = |header| pdpb::AdvanceTxnSafePointResponse { header, ..Default::default() };
        self.write(|placement| placement.advance_txn_safe_point(&request, time_ms), refused).await
    }

    async fn advance_gc_safe_point(
        &self,
        request: Request<pdpb::AdvanceGcSafePointRequest>,
    ) -> Result<Response<pdpb::AdvanceGcSafePointResponse>, Status> {
        let request = request.into_inner();
        let time_ms = self.host.time_ms().await;
        let (header, scope) = (request.header.as_ref(), request.keyspace_scope.as_ref());
        let _ = self.host.write(|p| p.note_collector(header, scope, request.target, time_ms)).await;
        let refused = |header| pdpb::AdvanceGcSafePointResponse { header, ..Default::default() };
        self.write(|placement| placement.advance_gc_safe_point(&request), refused).await
    }

    async fn set_gc_barrier(
        &self,
        request: Request<pdpb::SetGcBarrierRequest>,
    ) -> Result<Response<pdpb::SetGcBarrierResponse>, Status> {
        let request = request.into_inner();
        let time_ms = self.host.time_ms().await;
        let refused = |header| pdpb::SetGcBarrierResponse { header, ..Default::default() };
        self.write(|placement| placement.set_gc_barrier(&request, time_ms), refused).await
    }

    async fn delete_gc_barrier(
        &self,
        request: Request<pdpb::DeleteGcBarrierRequest>,
    ) -> Result<Response<pdpb::DeleteGcBarrierResponse>, Status> {
        let request = request.into_inner();
        let time_ms = self.host.time_ms().await;
        let refused = |header| pdpb::DeleteGcBarrierResponse { header, ..Default::default() };
        self.write(|placement| placement.delete_gc_barrier(&request, time_ms), refused).await
    }

    async fn set_global_gc_barrier(
        &self,
        request: Request<pdpb::SetGlobalGcBarrierRequest>,
    ) -> Result<Response<pdpb::SetGlobalGcBarrierResponse>, Status> {
        let request = request.into_inner();
        let time_ms = self.host.time_ms().await;
        let refused = |header| pdpb::SetGlobalGcBarrierResponse { header, ..Default::default() };
        self.write(|placement| placement.set_global_gc_barrier(&request, time_ms), refused).await
    }

    async fn delete_global_gc_barrier(
        &self,
        request: Request<pdpb::DeleteGlobalGcBarrierRequest>,
    ) -> Result<Response<pdpb::DeleteGlobalGcBarrierResponse>, Status> {
        let request = request.into_inner();
        let time_ms = self.host.time_ms().await;
        let refused = |header| pdpb::DeleteGlobalGcBarrierResponse { header, ..Default::default() };
        self.write(|placement| placement.delete_global_gc_barrier(&request, time_ms), refused).await
    }

    // Timestamps reported from outside.

    async fn report_min_resolved_ts(
        &self,
        request: Request<pdpb::ReportMinResolvedTsRequest>,
    ) -> Result<Response<pdpb::ReportMinResolvedTsResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::ReportMinResolvedTsResponse { header };
        self.update(|placement| placement.report_min_resolved_ts(&request), refused)
    }

    async fn set_external_timestamp(
        &self,
        request: Request<pdpb::SetExternalTimestampRequest>,
    ) -> Result<Response<pdpb::SetExternalTimestampResponse>, Status> {
        let request = request.into_inner();
        let present = self.present().await?;
        let refused = |header| pdpb::SetExternalTimestampResponse { header };
        self.write(|placement| placement.set_external_timestamp(&request, present), refused).await
    }

    async fn get_external_timestamp(
        &self,
        request: Request<pdpb::GetExternalTimestampRequest>,
    ) -> Result<Response<pdpb::GetExternalTimestampResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| pdpb::GetExternalTimestampResponse { header, ..Default::default() };
        self.read(|placement| placement.get_external_timestamp(&request), refused)
    }

    async fn store_global_config(
        &self,
        request: Request<pdpb::StoreGlobalConfigRequest>,
    ) -> Result<Response<pdpb::StoreGlobalConfigResponse>, Status> {
        self.store_config(&request.into_inner()).await
    }

    async fn load_global_config(
        &self,
        request: Request<pdpb::LoadGlobalConfigRequest>,
    ) -> Result<Response<pdpb::LoadGlobalConfigResponse>, Status> {
        self.load_config(&request.into_inner()).await
    }

    async fn watch_global_config(
        &self,
        request: Request<pdpb::WatchGlobalConfigRequest>,
    ) -> Result<Response<BoxStream<pdpb::WatchGlobalConfigResponse>>, Status> {
        self.watch_config(&request.into_inner()).await
    }
}
