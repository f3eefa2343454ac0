//! The link to a cluster over the network.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use base::Instant as Now;
use net::Dialer;
use tokio::sync::watch;

use super::identity;
use super::lanes::Lanes;
use super::placement::Placement;
use super::timestamps::Timestamps;
use crate::{
    ApiVersion, ClientError, Link, LinkError, PlacementReply, PlacementRequest, StoreReply,
    StoreRequest, Task,
};

/// A program waits so long for its background work before it ends.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// A cluster over gRPC. It lives on the tokio runtime on which its calls are awaited.
#[derive(Debug)]
pub struct GrpcLink {
    placement: Placement,
    timestamps: Timestamps,
    lanes: Lanes,
    started: Instant,
    /// Each task in the background holds a receiver.
    tasks: watch::Sender<()>,
}

impl GrpcLink {
    /// See [`connect`](super::connect).
    pub(super) async fn connect(
        dialer: &Dialer,
        addresses: &str,
        connections: usize,
    ) -> Result<GrpcLink, ClientError> {
        let placement = Placement::connect_over(dialer, addresses).await?;
        let timestamps = Timestamps::default();
        let lanes = Lanes::new(connections);
        lanes.look_at_given(&placement, &[placement.answered().to_owned()]).await;
        let (started, tasks) = (Instant::now(), watch::Sender::new(()));
        Ok(GrpcLink { placement, timestamps, lanes, started, tasks })
    }

    /// The version of the API that the cluster's stores serve; none if none of them says so.
    pub async fn api_version(&self) -> Option<ApiVersion> {
        identity::api_version(&self.placement).await
    }

    /// Where a store is reached: at an address that the user gave, else where the store says.
    #[doc(hidden)]
    pub async fn address_of(&self, store_id: u64) -> Result<String, ClientError> {
        let placement = &self.placement;
        let advertised = placement.store(store_id).await?.address;
        let others = placement.given().iter().filter(|_| !placement.given().contains(&advertised));
        for address in others {
            if identity::store_at(placement.dialer(), address, self.cluster_id()).await
                == Some(store_id)
            {
                return Ok(address.clone());
            }
        }
        Ok(advertised)
    }

    /// Waits for the commits and rollbacks that go on in the background. If a program ends before
    /// them, their locks hold the next reader up.
    #[doc(hidden)]
    pub async fn finish_tasks(&self) {
        let _ = tokio::time::timeout(FINISH_TIMEOUT, self.tasks.closed()).await;
    }

    /// The placement driver, for what concerns the cluster and not the data.
    pub fn placement(&self) -> &Placement {
        &self.placement
    }
}

impl Link for GrpcLink {
    fn cluster_id(&self) -> u64 {
        self.placement.cluster_id()
    }

    async fn store(&self, store_id: u64, request: StoreRequest) -> Result<StoreReply, LinkError> {
        self.lanes.call(&self.placement, store_id, request).await
    }

    async fn placement(&self, request: PlacementRequest) -> Result<PlacementReply, LinkError> {
        match request {
            PlacementRequest::Tso(request) => {
                self.timestamps.next(&self.placement, request).await.map(PlacementReply::Tso)
            }
            other => self.placement.ask(other).await,
        }
    }

    fn now(&self) -> Now {
        Now(u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    async fn wait(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    fn seed(&self) -> u64 {
        RandomState::new().hash_one(self.placement.cluster_id())
    }

    fn spawn(&self, task: Task) {
        let running = self.tasks.subscribe();
        tokio::spawn(async move {
            task.await;
            drop(running);
        });
    }
}
