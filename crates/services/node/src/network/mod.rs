//! Calls from a node to other nodes.
//!
//! Calls are values. A server sends them over gRPC, the simulator lets them be late or lost.

pub mod objects;

use std::sync::Arc;
use std::time::Duration;

use base::{ClusterId, StoreId};
use client::LinkError;
use external::Storage;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use placement::PlacementError;
use proto::backup::storage_backend::Backend;
use proto::calls::{StoreReply, StoreRequest};
use proto::deadlock::{DeadlockRequest, DeadlockResponse};
use proto::pontoonpb::{
    ControlRequest, ControlResponse, FollowRequest, FollowResponse, WorkRequest, WorkResponse,
};
use proto::{backup, import_sstpb, kvrpcpb, metapb, pdpb};
use tokio::sync::mpsc;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Response, Status};

use crate::network::objects::{GetAndPut, Objects};

/// The metadata of a call between stores that holds the caller's cluster id, as a decimal number.
pub const CLUSTER_ID: &str = "cluster-id";

/// The metadata of a call between nodes that says who calls, as `store@host:port`.
const CALLER: &str = "caller";

/// The metadata of an answer that names the members: how many milliseconds ago a member gave it. A
/// node that is no member passes on what it heard, and two of them must not keep an old answer
/// alive by giving it to each other.
const AGE: &str = "age-ms";

/// Messages from another node.
pub type Inbound<T> = BoxStream<'static, Result<T, Status>>;

/// The way to other nodes.
pub trait Network: Send + Sync {
    /// Calls another store, which has so long to answer.
    fn store(
        &self,
        to: StoreId,
        request: StoreRequest,
        patience: Duration,
    ) -> BoxFuture<'_, Result<StoreReply, LinkError>>;

    /// Asks another store which of these claims to lead regions are true. `None`: no answer in
    /// time.
    fn check_leaders(
        &self,
        to: StoreId,
        claims: kvrpcpb::CheckLeaderRequest,
        patience: Duration,
    ) -> BoxFuture<'_, Option<kvrpcpb::CheckLeaderResponse>>;

    /// Asks another store whether it has all files that a region is to take in.
    fn has_files(
        &self,
        to: StoreId,
        files: import_sstpb::MultiIngestRequest,
        patience: Duration,
    ) -> BoxFuture<'_, Result<import_sstpb::IngestResponse, LinkError>>;

    /// Gives another store a task of a backup.
    fn work(
        &self,
        to: StoreId,
        _task: WorkRequest,
        _patience: Duration,
    ) -> BoxFuture<'_, Result<WorkResponse, LinkError>> {
        let refusal = LinkError::Refused(format!("no task of a backup reaches store {to}"));
        Box::pin(std::future::ready(Err(refusal)))
    }

    /// Reports waits for locks to the detector on another store, which answers with deadlocks.
    fn detector(
        &self,
        at: StoreId,
        reports: mpsc::Receiver<DeadlockRequest>,
    ) -> BoxFuture<'_, Option<Inbound<DeadlockResponse>>>;

    /// Calls the leader of the placement driver on another node, which has so long to answer.
    fn placement(
        &self,
        call: PlacementCall,
        patience: Duration,
    ) -> BoxFuture<'_, Result<PlacementAnswer, Failure>>;

    /// Sends heartbeats of regions to that leader, which answers with orders.
    fn region_heartbeats(
        &self,
        heartbeats: mpsc::Receiver<pdpb::RegionHeartbeatRequest>,
    ) -> BoxFuture<'_, Result<Inbound<pdpb::RegionHeartbeatResponse>, String>>;

    /// Asks that leader for the table of users. An error says why there is no answer.
    fn follow_access(
        &self,
        request: FollowRequest,
        patience: Duration,
    ) -> BoxFuture<'_, Result<FollowResponse, String>>;

    /// The next call to the placement driver asks anew which node leads it.
    fn forget_placement_leader(&self);

    /// Whether the machine of another store takes connections.
    fn is_there(&self, store: StoreId) -> BoxFuture<'_, bool>;

    /// Asks the placement driver whether raw keys may be borders. `None` if it is of a kind that
    /// cannot tell; an error if it cannot now.
    fn allows_raw_borders(&self) -> BoxFuture<'_, Result<Option<bool>, String>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Keeps the addresses of these stores for the next start.
    fn remember(&self, stores: Vec<metapb::Store>) -> BoxFuture<'_, ()>;

    /// The way to a bucket, where backups lie. An error is a text for the client.
    fn storage(&self, backend: &Backend) -> Result<Arc<dyn Storage>, String> {
        match backend {
            Backend::S3(s3) => Ok(Arc::new(GetAndPut(self.bucket(s3)?))),
            _ => Err("bad storage backend: no way leads to such a storage".to_owned()),
        }
    }

    /// For a network that does not implement [`storage`](Self::storage): the way to S3.
    fn bucket(&self, bucket: &backup::S3) -> Result<Arc<dyn Objects>, String> {
        Err(format!("bad storage backend: no way leads to s3://{}", bucket.bucket))
    }
}

/// Why a call to the placement driver failed.
#[derive(Debug)]
pub enum Failure {
    /// It may work later or elsewhere.
    Passing(String),
    /// The placement driver said no.
    Refused(PlacementError),
}

/// A call that a node makes to the placement driver.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "each is named after its call, which the protocol describes")]
pub enum PlacementCall {
    IsBootstrapped(pdpb::IsBootstrappedRequest),
    AllocId(pdpb::AllocIdRequest),
    Bootstrap(pdpb::BootstrapRequest),
    PutStore(pdpb::PutStoreRequest),
    StoreHeartbeat(pdpb::StoreHeartbeatRequest),
    GetRegion(pdpb::GetRegionRequest),
    GetRegionById(pdpb::GetRegionByIdRequest),
    GetAllStores(pdpb::GetAllStoresRequest),
    AskBatchSplit(pdpb::AskBatchSplitRequest),
    GetMinTs(pdpb::GetMinTsRequest),
    GetAllKeyspacesGcStates(pdpb::GetAllKeyspacesGcStatesRequest),
    Control(ControlRequest),
}

/// The answer to the call of the same name.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "each is named after its call, which the protocol describes")]
pub enum PlacementAnswer {
    IsBootstrapped(pdpb::IsBootstrappedResponse),
    AllocId(pdpb::AllocIdResponse),
    Bootstrap(pdpb::BootstrapResponse),
    PutStore(pdpb::PutStoreResponse),
    StoreHeartbeat(pdpb::StoreHeartbeatResponse),
    GetRegion(pdpb::GetRegionResponse),
    GetRegionById(pdpb::GetRegionResponse),
    GetAllStores(pdpb::GetAllStoresResponse),
    AskBatchSplit(pdpb::AskBatchSplitResponse),
    GetMinTs(pdpb::GetMinTsResponse),
    GetAllKeyspacesGcStates(pdpb::GetAllKeyspacesGcStatesResponse),
    Control(Box<ControlResponse>),
}

impl PlacementCall {
    /// The name of the call.
    pub fn name(&self) -> &'static str {
        match self {
            Self::IsBootstrapped(_) => "IsBootstrapped",
            Self::AllocId(_) => "AllocID",
            Self::Bootstrap(_) => "Bootstrap",
            Self::PutStore(_) => "PutStore",
            Self::StoreHeartbeat(_) => "StoreHeartbeat",
            Self::GetRegion(_) => "GetRegion",
            Self::GetRegionById(_) => "GetRegionByID",
            Self::GetAllStores(_) => "GetAllStores",
            Self::AskBatchSplit(_) => "AskBatchSplit",
            Self::GetMinTs(_) => "GetMinTS",
            Self::GetAllKeyspacesGcStates(_) => "GetAllKeyspacesGCStates",
            Self::Control(_) => "Control",
        }
    }
}

impl PlacementAnswer {
    /// The header, which may hold an error.
    pub fn header(&self) -> Option<&pdpb::ResponseHeader> {
        match self {
            Self::IsBootstrapped(answer) => answer.header.as_ref(),
            Self::AllocId(answer) => answer.header.as_ref(),
            Self::Bootstrap(answer) => answer.header.as_ref(),
            Self::PutStore(answer) => answer.header.as_ref(),
            Self::StoreHeartbeat(answer) => answer.header.as_ref(),
            Self::GetRegion(answer) | Self::GetRegionById(answer) => answer.header.as_ref(),
            Self::GetAllStores(answer) => answer.header.as_ref(),
            Self::AskBatchSplit(answer) => answer.header.as_ref(),
            Self::GetMinTs(answer) => answer.header.as_ref(),
            Self::GetAllKeyspacesGcStates(answer) => answer.header.as_ref(),
            Self::Control(_) => None,
        }
    }
}

/// Whether the caller of a call between stores is of the cluster `ours`.
pub fn check_cluster(ours: ClusterId, metadata: &MetadataMap) -> Result<(), Status> {
    let theirs = metadata.get(CLUSTER_ID).and_then(|value| value.to_str().ok()?.parse().ok());
    let Some(theirs) = theirs else {
        return Err(Status::invalid_argument("the call does not name its cluster"));
    };
    if ClusterId(theirs) == ours {
        return Ok(());
    }
    let text = format!("mismatch cluster id, need {ours} but got {theirs}");
    Err(Status::failed_precondition(text))
}

/// Puts on a call that `store`, reached at `address`, is the caller.
pub fn sign_caller(metadata: &mut MetadataMap, store: StoreId, address: &str) {
    // A name that does not go into a head has to be looked up in the rows.
    if let Ok(value) = MetadataValue::try_from(format!("{store}@{address}")) {
        metadata.insert(CALLER, value);
    }
}

/// The caller, and where it is reached, if this metadata says so.
pub fn caller_in(metadata: &MetadataMap) -> Option<(StoreId, &str)> {
    let (store, address) = metadata.get(CALLER)?.to_str().ok()?.split_once('@')?;
    Some((StoreId(store.parse().ok()?), address))
}

/// An answer that names the members, which a member gave so long ago.
pub fn with_age(
    members: pdpb::GetMembersResponse,
    age: Duration,
) -> Response<pdpb::GetMembersResponse> {
    let mut response = Response::new(members);
    let age = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
    response.metadata_mut().insert(AGE, MetadataValue::from(age));
    response
}

/// How long ago a member gave the answer with this metadata.
pub fn age_in(metadata: &MetadataMap) -> Duration {
    let age = metadata.get(AGE).and_then(|age| age.to_str().ok()?.parse().ok());
    Duration::from_millis(age.unwrap_or(0))
}
