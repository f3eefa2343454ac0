//! The way of backups' clients to the nodes. A call is an errand: work that runs on a node's
//! services, and travels as any message does.

use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use backup::job::Cluster;
use backup_api::BackupService;
use base::{Instant, StoreId};
use client::{Link, LinkError, PlacementReply, PlacementRequest, StoreReply, StoreRequest, Task};
use etcd_api::{Etcd, EtcdQueue};
use futures_util::future::BoxFuture;
use kv::KvService;
use pd_api::PdService;
use proto::pontoonpb::backups_server::Backups;
use proto::pontoonpb::{ControlRequest, ControlResponse, WorkRequest, WorkResponse};
use runtime::SimulatedMachine;
use tonic::{Response, Status};

use crate::cluster::boot::CLUSTER;
use crate::cluster::clock::Clock;
use crate::cluster::event::{CallId, Caller, Reply, Request, Slot};
use crate::cluster::txn::{News, Owner, Port};
use crate::cluster::world::World;

/// Patience with one call, and with a task that uses the bucket.
const PATIENCE: Duration = Duration::from_millis(1_500);
const WORK_PATIENCE: Duration = Duration::from_secs(3);

/// The services of a node.
#[derive(Clone)]
pub(crate) struct Services {
    pub(crate) kv: Arc<KvService>,
    pub(crate) pd: Arc<PdService>,
    pub(crate) etcd: EtcdQueue,
    /// The gRPC services of etcd.
    pub(crate) api: Etcd,
    pub(crate) backups: BackupService,
}

type Outcome = Box<dyn Any + Send>;

/// Work for a node.
pub(crate) struct Errand(Box<dyn FnOnce(Services) -> BoxFuture<'static, Outcome> + Send>);

impl fmt::Debug for Errand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Errand")
    }
}

impl Errand {
    pub(crate) fn request<T: Send + 'static, F>(
        work: impl FnOnce(Services) -> F + Send + 'static,
    ) -> Request
    where
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        let run = |services| -> BoxFuture<'static, Outcome> {
            Box::pin(async move { Box::new(work(services).await) as Outcome })
        };
        Request::Errand(Self(Box::new(run)))
    }

    /// The outcome in the reply to a [`request`](Self::request).
    pub(crate) fn outcome<T: 'static>(reply: Option<Reply>) -> Result<T, LinkError> {
        match reply {
            Some(Reply::Ran(outcome)) => {
                let outcome: Box<Result<T, Status>> = outcome.downcast().expect("of its request");
                outcome.map_err(|status| LinkError::from(&status))
            }
            Some(_) => Err(LinkError::Unsent("no connection".to_owned())),
            None => Err(LinkError::Lost("no answer".to_owned())),
        }
    }
}

impl World {
    /// A task of the node runs an errand.
    pub(crate) fn run_errand(&mut self, slot: Slot, call: (CallId, Caller), errand: Errand) {
        let port = self.executor.port(Owner::Node(slot));
        let Some(core) = self.nodes[slot].core() else { return };
        let outcome = errand.0(core.calls.services());
        let answer =
            async move { port.tell(News::Answer(call, Box::new(Reply::Ran(outcome.await)))) };
        self.executor.spawn(Owner::Node(slot), Box::pin(answer));
    }
}

pub(super) struct ErrandLink {
    port: Port,
    seed: u64,
    nodes: usize,
    /// Where the placement driver is thought to be.
    driver: AtomicUsize,
    /// Calls to stores that may still take effect.
    lost: AtomicU64,
}

impl ErrandLink {
    pub(super) fn new(port: Port, nodes: usize, seed: u64) -> Self {
        Self { port, seed, nodes, driver: AtomicUsize::new(0), lost: AtomicU64::new(0) }
    }

    pub(super) fn lost(&self) -> u64 {
        self.lost.load(Relaxed)
    }

    pub(super) async fn at_store<T: 'static>(
        &self,
        store: u64,
        request: Request,
        patience: Duration,
    ) -> Result<T, LinkError> {
        let outcome = Errand::outcome(self.port.call_at(StoreId(store), request, patience).await);
        self.lost.fetch_add(matches!(outcome, Err(LinkError::Lost(_))).into(), Relaxed);
        outcome
    }

    pub(super) async fn at_driver<T: 'static>(&self, request: Request) -> Result<T, LinkError> {
        let to = self.driver.load(Relaxed);
        let outcome = Errand::outcome(self.port.call(to, request, PATIENCE).await);
        outcome.inspect_err(|_| self.driver.store((to + 1) % self.nodes, Relaxed))
    }
}

impl Link for ErrandLink {
    fn cluster_id(&self) -> u64 {
        CLUSTER.0
    }

    async fn store(&self, store: u64, request: StoreRequest) -> Result<StoreReply, LinkError> {
        let errand = Errand::request(|node| async move { Box::pin(request.call(&*node.kv)).await });
        self.at_store(store, errand, PATIENCE).await
    }

    async fn placement(&self, request: PlacementRequest) -> Result<PlacementReply, LinkError> {
        self.at_driver(Errand::request(|node| async move { node.pd.answer(request).await })).await
    }

    fn now(&self) -> Instant {
        self.port.now()
    }

    async fn wait(&self, duration: Duration) {
        self.port.sleep(duration).await;
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn spawn(&self, task: Task) {
        self.port.spawn(task);
    }
}

impl Cluster for ErrandLink {
    async fn work(
        &self,
        store: u64,
        request: WorkRequest,
    ) -> Result<Option<WorkResponse>, LinkError> {
        let errand = Errand::request(|node| async move {
            node.backups.work(tonic::Request::new(request)).await.map(Response::into_inner)
        });
        self.at_store(store, errand, WORK_PATIENCE).await.map(Some)
    }

    async fn control(&self, request: ControlRequest) -> Result<ControlResponse, LinkError> {
        let errand = Errand::request(|node| async move {
            node.backups.control(tonic::Request::new(request)).await.map(Response::into_inner)
        });
        self.at_driver(errand).await
    }
}

/// The machine of a command: true clocks, and no time passes in computations.
pub(super) struct ClientMachine {
    port: Port,
    clock: Clock,
}

impl ClientMachine {
    pub(super) fn new(port: Port) -> Self {
        Self { port, clock: Clock::new(0) }
    }
}

impl SimulatedMachine for ClientMachine {
    fn now(&self) -> Instant {
        self.port.now()
    }

    fn wall_ms(&self) -> u64 {
        self.clock.wall_ms(self.port.now())
    }

    fn stamp_ms(&self, time_ms: u64) -> u64 {
        time_ms
    }

    fn sleep(&self, time: Duration) -> Task {
        let port = self.port.clone();
        Box::pin(async move { port.sleep(time).await })
    }

    fn spawn(&self, task: Task) {
        self.port.spawn(task);
    }

    fn block(&self, work: Box<dyn FnOnce() + Send>) {
        work();
    }
}
