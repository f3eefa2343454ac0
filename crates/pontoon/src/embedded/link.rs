//! The link to a node in the same process: the services of its port, called without one.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use base::Instant as Now;
use client::{Link, LinkError, PlacementReply, PlacementRequest, StoreReply, StoreRequest, Task};
use server::Calls;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// How long what goes on in the background may take when the node closes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A node in this process. Clones are the same link.
#[derive(Clone)]
pub struct LocalLink {
    shared: Arc<Shared>,
}

struct Shared {
    /// None once the node is closed: whoever still has the link must not keep the engine open.
    calls: Mutex<Option<Calls>>,
    cluster_id: u64,
    runtime: Handle,
    tasks: Mutex<JoinSet<()>>,
    started: Instant,
}

impl LocalLink {
    /// A link to the node with these calls. Background work runs on the present tokio runtime.
    pub(super) fn new(calls: Calls) -> LocalLink {
        let cluster_id = calls.cluster_id().0;
        let shared = Shared {
            calls: Mutex::new(Some(calls)),
            cluster_id,
            runtime: Handle::current(),
            tasks: Mutex::default(),
            started: Instant::now(),
        };
        LocalLink { shared: Arc::new(shared) }
    }

    /// Lets commits in the background come to their end, then cuts the link.
    pub(super) async fn close(&self) {
        let mut tasks = std::mem::take(&mut *self.tasks());
        let ended = async { while tasks.join_next().await.is_some() {} };
        // A timeout only leaves locks of decided transactions; the next client to meet such a lock
        // resolves it.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, ended).await;
        tasks.shutdown().await;
        *self.slot() = None;
    }

    fn calls(&self) -> Result<Calls, LinkError> {
        self.slot().clone().ok_or_else(|| LinkError::Refused("the node is closed".to_owned()))
    }

    fn slot(&self) -> MutexGuard<'_, Option<Calls>> {
        self.shared.calls.lock().expect("no holder of this lock panics")
    }

    fn tasks(&self) -> MutexGuard<'_, JoinSet<()>> {
        self.shared.tasks.lock().expect("no holder of this lock panics")
    }
}

impl Link for LocalLink {
    fn cluster_id(&self) -> u64 {
        self.shared.cluster_id
    }

    async fn store(&self, store_id: u64, request: StoreRequest) -> Result<StoreReply, LinkError> {
        let calls = self.calls()?;
        if store_id != calls.store_id().0 {
            return Err(LinkError::Unsent(format!("store {store_id} is not in this process")));
        }
        request.call(calls.tikv()).await.map_err(|status| LinkError::from(&status))
    }

    async fn placement(&self, request: PlacementRequest) -> Result<PlacementReply, LinkError> {
        let reply = self.calls()?.pd().answer(request).await;
        reply.map_err(|status| LinkError::from(&status))
    }

    fn now(&self) -> Now {
        Now(u64::try_from(self.shared.started.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    async fn wait(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    fn seed(&self) -> u64 {
        RandomState::new().hash_one(self.shared.cluster_id)
    }

    fn spawn(&self, task: Task) {
        let mut tasks = self.tasks();
        // Those that have ended need not be remembered.
        while tasks.try_join_next().is_some() {}
        tasks.spawn_on(task, &self.shared.runtime);
    }
}
