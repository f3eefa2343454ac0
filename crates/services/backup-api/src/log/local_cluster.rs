//! The node of the placement driver as a client of its own cluster.

use std::sync::Arc;
use std::time::Duration;

use backup::BackupError;
use backup::job::Cluster;
use base::{Instant, StoreId, TimeStamp};
use client::{Link, LinkError, PlacementReply, PlacementRequest, StoreReply, StoreRequest, Task};
use etcd_api::Etcd;
use kv::KvService;
use node::pd::control::answer as control;
use node::{PlacementHost, PlacementLink};
use pd_api::PdService;
use proto::pontoonpb::backups_server::Backups;
use proto::pontoonpb::{ControlRequest, ControlResponse, Hold, WorkRequest, WorkResponse};
use runtime::Runtime;
use tonic::{Request, Response};

use super::HOLD_TIME;
use crate::BackupService;

/// A poll of a watch takes a quarter of a second, and a lock is resolved within a few.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// A task may wait for others, and for a few requests to a slow bucket.
const WORK_TIMEOUT: Duration = Duration::from_secs(120);

/// The services of a node. Cheap to clone.
#[derive(Clone)]
pub struct Node {
    /// The way to other nodes.
    pub link: PlacementLink,
    /// The store's calls.
    pub kv: Arc<KvService>,
    /// The placement driver's calls.
    pub pd: Arc<PdService>,
    /// The store's tasks of backups.
    pub backups: BackupService,
    /// The keys in which BR has its task.
    pub etcd: Etcd,
}

impl Node {
    pub(super) fn host(&self) -> &PlacementHost {
        self.link.host()
    }

    pub(super) fn runtime(&self) -> &Runtime {
        self.host().runtime()
    }

    pub(super) fn store_id(&self) -> StoreId {
        self.host().store().store_id()
    }

    pub(super) async fn timestamp(&self) -> Result<TimeStamp, BackupError> {
        self.host().timestamps(1).await.map_err(|why| BackupError(why.to_string()))
    }

    /// Keeps the versions from `ts` on. Returns false if they are gone already.
    pub(super) async fn hold(&self, name: &str, ts: TimeStamp) -> Result<bool, BackupError> {
        let seconds = HOLD_TIME.as_secs() as u32;
        let hold = Hold { name: name.to_owned(), timestamp: ts.0, seconds };
        let time_ms = self.host().time_ms().await;
        let held = self.host().write(|placement| placement.hold(&hold, time_ms)).await;
        Ok(held.map_err(|why| BackupError(why.to_string()))?.hold_ends_ms > 0)
    }

    /// Ends a hold, if there is one. After a failure the next look tries again.
    pub(super) async fn release(&self, name: &str) {
        let time_ms = self.host().time_ms().await;
        if self.host().read(|placement| placement.held(name, time_ms).is_some()) == Ok(true) {
            let end = Hold { name: name.to_owned(), timestamp: 0, seconds: 0 };
            let _ = self.host().write(|placement| placement.hold(&end, time_ms)).await;
        }
    }
}

impl Link for Node {
    fn cluster_id(&self) -> u64 {
        self.link.cluster_id().0
    }

    async fn store(&self, store_id: u64, request: StoreRequest) -> Result<StoreReply, LinkError> {
        match StoreId(store_id) {
            here if here == self.store_id() => {
                request.call(&*self.kv).await.map_err(|it| (&it).into())
            }
            other => self.link.network().store(other, request, STORE_TIMEOUT).await,
        }
    }

    async fn placement(&self, request: PlacementRequest) -> Result<PlacementReply, LinkError> {
        self.pd.answer(request).await.map_err(|status| (&status).into())
    }

    fn now(&self) -> Instant {
        self.runtime().now()
    }

    async fn wait(&self, duration: Duration) {
        self.runtime().sleep(duration).await;
    }

    fn seed(&self) -> u64 {
        self.runtime().wall_ms().rotate_left(24) ^ self.now().0 ^ self.store_id().0
    }

    fn spawn(&self, task: Task) {
        self.runtime().spawn(task);
    }
}

impl Cluster for Node {
    async fn work(
        &self,
        store_id: u64,
        task: WorkRequest,
    ) -> Result<Option<WorkResponse>, LinkError> {
        let answer = match StoreId(store_id) {
            here if here == self.store_id() => {
                let answer = self.backups.work(Request::new(task)).await;
                answer.map(Response::into_inner).map_err(|status| (&status).into())
            }
            other => self.link.network().work(other, task, WORK_TIMEOUT).await,
        };
        answer.map(Some)
    }

    async fn control(&self, request: ControlRequest) -> Result<ControlResponse, LinkError> {
        control(self.host(), request).await.map_err(|status| (&status).into())
    }
}
