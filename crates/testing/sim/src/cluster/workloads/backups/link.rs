//! The way of backups' clients to the nodes: each call is an errand.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use backup::job::Cluster;
use backup::{BackupError, Destination, Destinations};
use base::{Instant, StoreId};
use client::{Link, LinkError, PlacementReply, PlacementRequest, StoreReply, StoreRequest, Task};
use proto::backup::storage_backend::Backend;
use proto::backup::{S3, StorageBackend};
use proto::pontoonpb::backups_server::Backups;
use proto::pontoonpb::{ControlRequest, ControlResponse, WorkRequest, WorkResponse};
use runtime::SimulatedMachine;
use tonic::Response;

use super::Client;
use crate::cluster::platform::clock::Clock;
use crate::cluster::platform::errand::Errand;
use crate::cluster::platform::executor::Port;
use crate::cluster::platform::messages::{CLUSTER, Request};

/// Patience with one call, and with a task that uses the bucket.
const PATIENCE: Duration = Duration::from_millis(1_500);
const WORK_PATIENCE: Duration = Duration::from_secs(3);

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

impl Destinations for Client {
    fn open(&self, name: &str) -> Result<Destination, BackupError> {
        let prefix = name.trim_start_matches("s3://shelf/").to_owned();
        Ok(Destination {
            address: format!("s3://shelf/{prefix}"),
            storage: self.plan.bucket.open(&prefix, &self.port),
            backend: StorageBackend {
                backend: Some(Backend::S3(S3 { prefix: prefix.clone(), ..S3::default() })),
            },
            name: prefix,
            runtime: self.runtime(),
            patience: backup::storage::RetryPolicy::of(Duration::from_secs(60)),
            on_wait: Arc::new(|_| {}),
        })
    }
}
