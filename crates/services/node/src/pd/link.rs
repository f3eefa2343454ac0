//! How a node calls the placement driver, wherever it runs.
//!
//! ```text
//!   founding, reporter, keyspace borders ──> PlacementLink ──┬─ it runs here: PlacementHost
//!                                                            └─ it does not: Network
//! ```
//!
//! A call goes to the node that leads at the moment; if that fails in a way that passes (no node
//! leads, the leader is gone), the call is sent again, until its time is over. Calls are such that
//! sending one twice does no harm: ids may be wasted, descriptions are written again.

use std::sync::Arc;
use std::time::Duration;

use base::{ClusterId, RegionId, TimeStamp};
use placement::PlacementError;
use placement::header::timestamp as placement_timestamp;
use proto::pontoonpb::control_request::Task;
use proto::pontoonpb::{ControlRequest, ControlResponse};
pub use proto::request_header as header;
use proto::{metapb, pdpb};
use runtime::backoff::Backoff;
use store::RegionError;
use txn::gc::SafePoints;

use crate::network::{Failure, Network, PlacementAnswer as Answer, PlacementCall as Call};
use crate::pd::host::{HostError, NotPlacementLeader, PlacementHost};

/// A call that reached no leader is sent again after this time, about, doubled each time ...
const RETRY_FIRST: Duration = Duration::from_millis(20);
/// ... up to this maximum.
const RETRY_MAX: Duration = Duration::from_millis(500);

/// How often a node that waits for the placement driver says so.
const WAIT_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// A call and its answer have the same name.
const OF_ITS_KIND: &str = "an answer is of the kind of its call";

/// Why a call to the placement driver failed.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// The placement driver refused the call.
    #[error(transparent)]
    Refused(#[from] PlacementError),
    /// The placement driver did not answer in time.
    #[error("{call}: no answer from the placement driver: {last}")]
    Unavailable {
        /// The call.
        call: &'static str,
        /// The error of the last attempt.
        last: String,
    },
    /// The placement driver answered, and the local store refused the resulting change.
    #[error(transparent)]
    Region(#[from] RegionError),
    /// The placement driver's rows cannot be read.
    #[error(transparent)]
    Engine(#[from] storage::engine::EngineError),
}

/// The way to the placement driver. Cheap to clone.
#[derive(Clone)]
pub struct PlacementLink {
    host: PlacementHost,
    network: Arc<dyn Network>,
}

impl PlacementLink {
    /// The way to `host`, and over `network` to the placement driver elsewhere.
    pub fn new(host: PlacementHost, network: Arc<dyn Network>) -> Self {
        Self { host, network }
    }

    /// The placement driver, should it run here.
    pub fn host(&self) -> &PlacementHost {
        &self.host
    }

    /// Other nodes.
    pub fn network(&self) -> &dyn Network {
        &*self.network
    }

    /// The cluster.
    pub fn cluster_id(&self) -> ClusterId {
        self.host.cluster_id()
    }

    /// The header of a request.
    pub fn header(&self) -> Option<pdpb::RequestHeader> {
        header(self.cluster_id())
    }

    /// IsBootstrapped.
    pub(crate) async fn is_bootstrapped(&self, budget: Duration) -> Result<bool, LinkError> {
        let request = pdpb::IsBootstrappedRequest { header: self.header() };
        let answer = self.call(Call::IsBootstrapped(request), budget).await?;
        let Answer::IsBootstrapped(answer) = answer else { unreachable!("{OF_ITS_KIND}") };
        Ok(answer.bootstrapped)
    }

    /// Allocates a single id with AllocID.
    pub(crate) async fn alloc_id(&self, budget: Duration) -> Result<u64, LinkError> {
        let request = pdpb::AllocIdRequest { header: self.header(), count: 1 };
        let answer = self.call(Call::AllocId(request), budget).await?;
        let Answer::AllocId(answer) = answer else { unreachable!("{OF_ITS_KIND}") };
        Ok(answer.id)
    }

    /// Bootstrap.
    pub(crate) async fn bootstrap(
        &self,
        request: pdpb::BootstrapRequest,
        budget: Duration,
    ) -> Result<(), LinkError> {
        self.call(Call::Bootstrap(request), budget).await.map(drop)
    }

    /// PutStore.
    pub async fn put_store(
        &self,
        request: &pdpb::PutStoreRequest,
        budget: Duration,
    ) -> Result<(), LinkError> {
        self.call(Call::PutStore(request.clone()), budget).await.map(drop)
    }

    /// StoreHeartbeat.
    pub(crate) async fn store_heartbeat(
        &self,
        request: pdpb::StoreHeartbeatRequest,
        budget: Duration,
    ) -> Result<pdpb::StoreHeartbeatResponse, LinkError> {
        let answer = self.call(Call::StoreHeartbeat(request), budget).await?;
        let Answer::StoreHeartbeat(answer) = answer else { unreachable!("{OF_ITS_KIND}") };
        Ok(answer)
    }

    /// GetRegion.
    pub async fn region_of_key(
        &self,
        key: &[u8],
        budget: Duration,
    ) -> Result<pdpb::GetRegionResponse, LinkError> {
        let region_key = bytes::Bytes::copy_from_slice(key);
        let request =
            pdpb::GetRegionRequest { header: self.header(), region_key, ..Default::default() };
        let answer = self.call(Call::GetRegion(request), budget).await?;
        let Answer::GetRegion(answer) = answer else { unreachable!("{OF_ITS_KIND}") };
        Ok(answer)
    }

    /// GetRegionByID.
    pub async fn region(
        &self,
        id: RegionId,
        budget: Duration,
    ) -> Result<pdpb::GetRegionResponse, LinkError> {
        let header = self.header();
        let region_id = id.0;
        let request = pdpb::GetRegionByIdRequest { header, region_id, ..Default::default() };
        let answer = self.call(Call::GetRegionById(request), budget).await?;
        let Answer::GetRegionById(answer) = answer else { unreachable!("{OF_ITS_KIND}") };
        Ok(answer)
    }

    /// GetAllStores: those that are not gone for ever.
    pub async fn stores(&self, budget: Duration) -> Result<Vec<metapb::Store>, LinkError> {
        let request =
            pdpb::GetAllStoresRequest { header: self.header(), exclude_tombstone_stores: true };
        let answer = self.call(Call::GetAllStores(request), budget).await?;
        let Answer::GetAllStores(answer) = answer else { unreachable!("{OF_ITS_KIND}") };
        Ok(answer.stores)
    }

    /// AskBatchSplit.
    pub(crate) async fn ask_batch_split(
        &self,
        request: pdpb::AskBatchSplitRequest,
        budget: Duration,
    ) -> Result<Vec<pdpb::SplitId>, LinkError> {
        let answer = self.call(Call::AskBatchSplit(request), budget).await?;
        let Answer::AskBatchSplit(answer) = answer else { unreachable!("{OF_ITS_KIND}") };
        Ok(answer.ids)
    }

    /// GetMinTS: a timestamp later than all that were given out before.
    pub async fn min_ts(&self, budget: Duration) -> Result<TimeStamp, LinkError> {
        let request = pdpb::GetMinTsRequest { header: self.header() };
        let answer = self.call(Call::GetMinTs(request), budget).await?;
        let Answer::GetMinTs(answer) = answer else { unreachable!("{OF_ITS_KIND}") };
        let timestamp = answer.timestamp.unwrap_or_default();
        let part = |part: i64| u64::try_from(part).unwrap_or(0);
        Ok(TimeStamp::compose(part(timestamp.physical), part(timestamp.logical)))
    }

    /// GetAllKeyspacesGCStates: the safe points, without barriers.
    pub async fn safe_points(&self, budget: Duration) -> Result<SafePoints, LinkError> {
        // Answered as to a store: clients are not told of disabled keyspaces.
        let sender_id = self.host.store().store_id().0;
        let request = pdpb::GetAllKeyspacesGcStatesRequest {
            header: self.header().map(|header| pdpb::RequestHeader { sender_id, ..header }),
            exclude_gc_barriers: true,
            exclude_global_gc_barriers: true,
        };
        let answer = self.call(Call::GetAllKeyspacesGcStates(request), budget).await?;
        let Answer::GetAllKeyspacesGcStates(answer) = answer else { unreachable!("{OF_ITS_KIND}") };
        Ok(safe_points(&answer))
    }

    /// A task of Pontoon's own.
    pub async fn control(
        &self,
        task: Task,
        budget: Duration,
    ) -> Result<ControlResponse, LinkError> {
        let request = ControlRequest { cluster_id: self.cluster_id().0, task: Some(task) };
        let answer = self.call(Call::Control(request), budget).await?;
        let Answer::Control(answer) = answer else { unreachable!("{OF_ITS_KIND}") };
        match answer.refusal.is_empty() {
            true => Ok(*answer),
            false => Err(PlacementError::Invalid { message: answer.refusal }.into()),
        }
    }

    /// Does `call` until it is answered, one way or the other, and says from time to time that it
    /// waits.
    pub async fn patiently<R, F>(&self, mut call: impl FnMut(Duration) -> F) -> Result<R, LinkError>
    where
        F: Future<Output = Result<R, LinkError>>,
    {
        loop {
            match call(WAIT_LOG_INTERVAL).await {
                Err(error @ LinkError::Unavailable { .. }) => {
                    tracing::warn!(%error, "waiting for the placement driver");
                }
                other => return other,
            }
        }
    }

    /// Sends a call until it is answered, for at most about `budget`.
    async fn call(&self, call: Call, budget: Duration) -> Result<Answer, LinkError> {
        let runtime = self.host.store().runtime();
        let mut leads = self.host.leads();
        let started = runtime.now();
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX, self.host.store().store_id().0);
        loop {
            let here = *leads.borrow_and_update();
            let result = match here {
                true => self.host.answer(&call).await.map_err(Failure::from),
                false => self.network.placement(call.clone(), budget).await,
            };
            let last = match result {
                Ok(answer) => {
                    let took = runtime.now().since(started);
                    self.host.store().metrics().called_placement(call.name(), took);
                    return Ok(answer);
                }
                Err(Failure::Refused(error)) => return Err(error.into()),
                Err(Failure::Passing(last)) => last,
            };
            let wait = backoff.pause();
            if runtime.now().since(started) + wait > budget {
                return Err(LinkError::Unavailable { call: call.name(), last });
            }
            // The placement driver may move here meanwhile.
            let _ = runtime.timeout(wait, leads.changed()).await;
        }
    }
}

impl PlacementHost {
    /// Answers a node's call.
    pub async fn answer(&self, call: &Call) -> Result<Answer, HostError> {
        Ok(match call {
            Call::IsBootstrapped(request) => {
                Answer::IsBootstrapped(self.read(|p| p.get_is_bootstrapped(request))??)
            }
            Call::AllocId(request) => Answer::AllocId(self.write(|p| p.alloc_id(request)).await?),
            Call::Bootstrap(request) => {
                let wall_ms = self.wall_ms();
                Answer::Bootstrap(self.write(|p| p.bootstrap(request, wall_ms)).await?)
            }
            Call::PutStore(request) => {
                Answer::PutStore(self.write(|p| p.put_store(request)).await?)
            }
            Call::StoreHeartbeat(request) => {
                let now = self.now();
                let wall_ms = self.wall_ms();
                let taken = self.update(|p| p.store_heartbeat(request, now, wall_ms));
                Answer::StoreHeartbeat(taken??)
            }
            Call::GetRegion(request) => Answer::GetRegion(self.read(|p| p.get_region(request))??),
            Call::GetRegionById(request) => {
                Answer::GetRegionById(self.read(|p| p.get_region_by_id(request))??)
            }
            Call::GetAllStores(request) => {
                Answer::GetAllStores(self.read(|p| p.get_all_stores(request))??)
            }
            Call::AskBatchSplit(request) => {
                Answer::AskBatchSplit(self.write(|p| p.ask_batch_split(request)).await?)
            }
            Call::GetMinTs(_) => {
                let timestamp = Some(placement_timestamp(self.timestamps(1).await?));
                Answer::GetMinTs(pdpb::GetMinTsResponse { timestamp, ..Default::default() })
            }
            Call::GetAllKeyspacesGcStates(request) => {
                let time_ms = self.time_ms().await;
                let states = self.read(|p| p.get_all_keyspaces_gc_states(request, time_ms));
                Answer::GetAllKeyspacesGcStates(states??)
            }
            Call::Control(request) => {
                let answer = Box::pin(super::control::answer(self, request.clone())).await;
                Answer::Control(Box::new(answer.map_err(|_| NotPlacementLeader)?))
            }
        })
    }
}

/// The safe points of keyspaces with their own GC, and the shared safe point of the rest.
fn safe_points(answer: &pdpb::GetAllKeyspacesGcStatesResponse) -> SafePoints {
    use pdpb::keyspace_scope::Keyspace;
    let mut points = SafePoints::default();
    for state in &answer.gc_states {
        let ts = TimeStamp(state.gc_safe_point);
        let scope = state.keyspace_scope.as_ref().and_then(|scope| scope.keyspace);
        match scope {
            Some(Keyspace::KeyspaceId(id)) if state.is_keyspace_level_gc => {
                points.own.insert(id, ts);
            }
            _ => points.all = ts,
        }
    }
    points
}

impl From<HostError> for Failure {
    fn from(error: HostError) -> Self {
        match error {
            HostError::Placement(error) => Self::Refused(error),
            passing => Self::Passing(passing.to_string()),
        }
    }
}
