//! The link of the node's client. The store and the placement driver of this node are called in
//! process, and others over the connections that the node has anyway.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use base::{Instant, StoreId};
use client::{Link, LinkError, PlacementReply, PlacementRequest, StoreReply, StoreRequest, Task};
use kv::KvService;
use membership::{Pd, Remote};
use node::PlacementLink;
use node::network::Failure;
use pd_api::PdService;
use proto::keyspacepb::keyspace_client::KeyspaceClient;
use proto::keyspacepb::{KeyspaceMeta, LoadKeyspaceRequest};
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::transport::Channel;

use super::timestamps::Timestamps;

/// One call. It leaves the client time to try another node.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct NodeLink {
    kv: Arc<KvService>,
    pd: Arc<PdService>,
    placement: PlacementLink,
    remote: Remote,
    timestamps: Timestamps,
    leads_placement: watch::Receiver<bool>,
    alive: watch::Receiver<()>,
}

impl NodeLink {
    /// Background tasks end when the sender of `alive` is dropped.
    pub(super) fn new(
        kv: Arc<KvService>,
        pd: Arc<PdService>,
        placement: PlacementLink,
        remote: Remote,
        alive: watch::Receiver<()>,
    ) -> Self {
        let (timestamps, task) = Timestamps::new(remote.clone());
        let leads_placement = placement.host().leads();
        let link = Self { kv, pd, placement, remote, timestamps, leads_placement, alive };
        link.spawn(task);
        link
    }

    pub(super) async fn load_keyspace(&self, name: &str) -> Result<Option<KeyspaceMeta>, Failure> {
        let (header, name) = (self.placement.header(), name.to_owned());
        let request = LoadKeyspaceRequest { header, name, ..Default::default() };
        if let Ok(here) = self.placement.host().read(|it| it.load_keyspace(&request)) {
            return Ok(here.map_err(Failure::Refused)?.keyspace);
        }
        let load = async |pd: Pd| {
            let mut leader: KeyspaceClient<Channel> = pd.of_service();
            leader.load_keyspace(request).await
        };
        Ok(self.remote.call(load, |it| it.header.as_ref(), CALL_TIMEOUT).await?.keyspace)
    }

    async fn ask_leader(&self, request: PlacementRequest) -> Result<PlacementReply, LinkError> {
        use {PlacementReply as Reply, PlacementRequest as Call};
        let send = async |mut pd: Pd| {
            Ok(match request {
                Call::GetRegion(it) => pd.get_region(it).await?.map(Reply::GetRegion),
                Call::GetPrevRegion(it) => pd.get_prev_region(it).await?.map(Reply::GetPrevRegion),
                Call::ScanRegions(it) => pd.scan_regions(it).await?.map(Reply::ScanRegions),
                Call::Tso(_) => unreachable!("timestamps have a stream"),
            })
        };
        self.remote.call(send, |_| None, CALL_TIMEOUT).await.map_err(|failure| match failure {
            Failure::Passing(why) => LinkError::Lost(why),
            Failure::Refused(why) => LinkError::Refused(why.to_string()),
        })
    }
}

impl Link for NodeLink {
    fn cluster_id(&self) -> u64 {
        self.placement.cluster_id().0
    }

    async fn store(&self, store_id: u64, request: StoreRequest) -> Result<StoreReply, LinkError> {
        if StoreId(store_id) != self.placement.host().store().store_id() {
            return self.placement.network().store(StoreId(store_id), request, CALL_TIMEOUT).await;
        }
        let reply = timeout(CALL_TIMEOUT, request.call(&*self.kv)).await;
        let late = |_| LinkError::Lost(format!("store {store_id} does not answer"));
        reply.map_err(late)?.map_err(|status| LinkError::from(&status))
    }

    async fn placement(&self, request: PlacementRequest) -> Result<PlacementReply, LinkError> {
        let is_here = *self.leads_placement.borrow();
        let reply = async {
            match request {
                _ if is_here => self.pd.answer(request).await.map_err(|it| LinkError::from(&it)),
                PlacementRequest::Tso(_) => self.timestamps.next().await.map(PlacementReply::Tso),
                _ => Box::pin(self.ask_leader(request)).await,
            }
        };
        let late = |_| LinkError::Lost("the placement driver does not answer".to_owned());
        timeout(2 * CALL_TIMEOUT, reply).await.map_err(late)?
    }

    fn now(&self) -> Instant {
        self.placement.host().now()
    }

    async fn wait(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    fn seed(&self) -> u64 {
        RandomState::new().hash_one(self.cluster_id())
    }

    fn spawn(&self, task: Task) {
        let mut alive = self.alive.clone();
        self.placement.host().runtime().spawn(async move {
            tokio::select! {
                () = task => {}
                _ = alive.changed() => {}
            }
        });
    }
}
