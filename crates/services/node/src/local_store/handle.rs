//! The store, as the services see it: route a read, hand over a write.
//!
//! ```text
//!   read:   view ── lease? ── engine ── view again              all on the caller's thread, no hop
//!   write:  view ── keys in range? ── mailbox ── ... ── reply   called from the apply thread
//! ```

use std::sync::Arc;
use std::time::Duration;

use base::{ClusterId, Region, RegionId, StoreId, Term};
use bytes::Bytes;
use runtime::Runtime;
use storage::engine::{Cached, Cf, Engine, EngineError, Snapshot};
use storage::keys;
use store::snapshot::SnapshotDir;
use store::{
    Proposal, ReadFrom, ReadPermit, ReadRefusal, ReadRequest, RegionError, RegionView, RegionViews,
    ReplyTo, RequestHeader, ShardInput, WriteResult, Writes,
};
use tokio::sync::oneshot;
use txn::ApiVersion;

use crate::local_store::damage::DamageState;
use crate::local_store::gc_handle::Gc;
use crate::local_store::latches::{LatchGuard, LatchTable};
use crate::local_store::mailbox::Mailbox;
use crate::local_store::read_queue::{ReadQueue, ReadThread};
use crate::memory::{MemoryBudget, NO_MEMORY};
use crate::metering::Metering;
use crate::metrics::Metrics;
use crate::priority::Priority;

/// A region that was just cut off another one has a leader within a few round-trips; requests wait
/// no longer than this for it.
const NEWBORN_TIMEOUT: Duration = Duration::from_secs(1);

/// How often a request that waits for that looks.
const NEWBORN_LOOK_INTERVAL: Duration = Duration::from_millis(1);

/// The store, for all parts of the node. Cheap to clone.
#[derive(Clone)]
pub struct StoreHandle(Arc<Shared>);

struct Shared {
    parts: StoreParts,
    latches: Arc<LatchTable>,
    reads: ReadQueue,
    memory: MemoryBudget,
    metering: Metering,
    damage: DamageState,
}

/// The parts of a store handle.
pub struct StoreParts {
    /// The cluster it belongs to.
    pub cluster_id: ClusterId,
    /// The mode of its raw data.
    pub api_version: ApiVersion,
    /// The engine with the store's data.
    pub engine: Arc<dyn Engine>,
    /// The safe points known to the store.
    pub gc: Gc,
    /// The region views that the store's actors publish.
    pub views: Arc<RegionViews>,
    /// The way in to these actors.
    pub mailbox: Mailbox,
    /// The same folder that the threads have.
    pub snapshots: SnapshotDir,
    /// The node's runtime.
    pub runtime: Runtime,
    /// The node's counters.
    pub metrics: Arc<Metrics>,
}

impl StoreHandle {
    /// The store that is made of these.
    pub fn new(parts: StoreParts) -> Self {
        let reads = ReadQueue::new(parts.runtime.clone());
        let metering = Metering::new(parts.runtime.clone());
        let (latches, memory, damage) = Default::default();
        Self(Arc::new(Shared { parts, latches, reads, memory, metering, damage }))
    }

    /// This store.
    pub fn store_id(&self) -> StoreId {
        self.0.parts.views.store_id()
    }

    /// The cluster it belongs to.
    pub fn cluster_id(&self) -> ClusterId {
        self.0.parts.cluster_id
    }

    /// The mode of its raw data.
    pub fn api_version(&self) -> ApiVersion {
        self.0.parts.api_version
    }

    /// The node's clocks, timers and tasks.
    pub fn runtime(&self) -> &Runtime {
        &self.0.parts.runtime
    }

    /// The node's counters.
    pub fn metrics(&self) -> &Metrics {
        &self.0.parts.metrics
    }

    /// The same, to be kept.
    pub fn shared_metrics(&self) -> &Arc<Metrics> {
        &self.0.parts.metrics
    }

    /// The engine, for its properties and sizes; data is read through a [`ReadGuard`].
    pub fn engine(&self) -> &Arc<dyn Engine> {
        &self.0.parts.engine
    }

    /// The damaged files of the engine, and their repairs.
    pub fn damage(&self) -> &DamageState {
        &self.0.damage
    }

    /// The known safe points and the garbage collector.
    pub fn gc(&self) -> &Gc {
        &self.0.parts.gc
    }

    /// The mailbox for messages from other stores.
    pub fn mailbox(&self) -> &Mailbox {
        &self.0.parts.mailbox
    }

    /// Where the files of snapshots lie.
    pub fn snapshots(&self) -> &SnapshotDir {
        &self.0.parts.snapshots
    }

    /// The views of all regions.
    pub fn views(&self) -> &RegionViews {
        &self.0.parts.views
    }

    /// The same, to be kept.
    pub fn shared_views(&self) -> &Arc<RegionViews> {
        &self.0.parts.views
    }

    /// The reads that need a thread.
    pub fn read_queue(&self) -> &ReadQueue {
        &self.0.reads
    }

    /// Waits until a read may have a thread, which the read keeps with the returned value.
    pub async fn read_thread(&self, priority: Priority) -> ReadThread {
        self.0.reads.thread(self.memory().read_threads(), priority).await
    }

    /// The costs of requests, by SQL statement.
    pub fn metering(&self) -> &Metering {
        &self.0.metering
    }

    /// How many reads wait for a thread.
    pub fn waiting_reads(&self) -> usize {
        self.0.reads.waiting()
    }

    /// The memory that calls may take.
    pub fn memory(&self) -> &MemoryBudget {
        &self.0.memory
    }

    /// Whether the replica here may answer a read now.
    pub fn read(&self, header: &RequestHeader, from: ReadFrom) -> Result<ReadGuard, ReadRefusal> {
        if self.memory().refuses() && !header.region_id.is_system() {
            let reason = NO_MEMORY.to_owned();
            return Err(ReadRefusal::Region(RegionError::ServerIsBusy { reason }));
        }
        let permit = self.views().permit(header, from, self.runtime().now())?;
        // A read before this one may have been answered by a replica that is ahead of the leader.
        if from == ReadFrom::Replica {
            return Err(ReadRefusal::NeedsReadIndex);
        }
        Ok(ReadGuard { permit, store: self.clone() })
    }

    /// Permission to read as soon as it can be given: once the region has a leader, and asked of
    /// the group if the lease ran out.
    pub async fn guard(
        &self,
        header: &RequestHeader,
        from: ReadFrom,
    ) -> Result<ReadGuard, RegionError> {
        self.wait_for_leader(header.region_id).await;
        match self.read(header, from) {
            Ok(guard) => Ok(guard),
            Err(ReadRefusal::Region(error)) => Err(error),
            Err(ReadRefusal::NeedsReadIndex) => self.read_after_index(header, from).await,
        }
    }

    /// Like [`read`](Self::read), for a leader whose lease may have run out and for a replica that
    /// does not lead: asks the group, waits until everything that was committed by then is applied.
    pub async fn read_after_index(
        &self,
        header: &RequestHeader,
        from: ReadFrom,
    ) -> Result<ReadGuard, RegionError> {
        self.0.parts.metrics.read_index();
        let header = *header;
        let any_replica = from != ReadFrom::Leader;
        let request = |reply| ShardInput::ReadIndex(ReadRequest { header, any_replica, reply });
        let then = self.runtime().now();
        let asked = self.ask(request).await;
        self.metrics().asked_group(header.region_id, then, self.runtime().now(), &asked);
        asked.map_err(|error| error.for_repeatable(header.region_id))?;
        let permit = self.views().permit_after_index(&header, from)?;
        Ok(ReadGuard { permit, store: self.clone() })
    }

    /// Waits while the region, cut off another one a moment ago, has no leader yet. It is known to
    /// clients from the moment on at which its keys are no longer the other one's.
    pub async fn wait_for_leader(&self, region: RegionId) {
        if !self.views().is_awaiting_leader(region) {
            return;
        }
        let has_leader = async {
            while self.views().is_awaiting_leader(region) {
                self.runtime().sleep(NEWBORN_LOOK_INTERVAL).await;
            }
        };
        // After the timeout the request goes on and gets the usual `NotLeader`.
        let _ = self.runtime().timeout(NEWBORN_TIMEOUT, has_leader).await;
    }

    /// Hands a write over. `reply` is called exactly once, from another thread or from this one.
    pub fn propose(&self, header: &RequestHeader, writes: Writes, reply: ReplyTo) {
        let proposal = Proposal { header: *header, writes, only_in_term: None, reply };
        self.request(ShardInput::Propose(proposal));
    }

    /// Writes, if a term is given only while the leader is in it, and waits until that is applied
    /// or refused.
    pub async fn write(
        &self,
        header: RequestHeader,
        writes: Writes,
        only_in_term: Option<Term>,
    ) -> WriteResult {
        let propose = |reply| ShardInput::Propose(Proposal { header, writes, only_in_term, reply });
        let write = self.metrics().propose(header.region_id, self.runtime().now());
        let written = self.ask(propose).await;
        self.metrics().proposed(write, self.runtime().now(), &written);
        written
    }

    /// Hands over the request made with a reply, and waits for what that says.
    pub async fn ask(&self, request: impl FnOnce(ReplyTo) -> ShardInput) -> WriteResult {
        let (send, receive) = oneshot::channel();
        self.request(request(reply_into(send)));
        receive.await.unwrap_or(Err(RegionError::Undetermined))
    }

    /// Hands a request over. If the store has no room for it, the request is answered with that.
    pub fn request(&self, input: ShardInput) {
        let input = self.0.parts.metrics.watched(input);
        let refused = match self.overload(&input) {
            Some(reason) => Err((Box::new(input), reason)),
            None => self.0.parts.mailbox.request(input),
        };
        let Err((input, reason)) = refused else { return };
        input.refuse(RegionError::ServerIsBusy { reason: reason.to_owned() });
    }

    /// Why a write of clients' data cannot be taken now. Without the placement driver's rows no
    /// call could go on, and a stall does not hold up the end of a transaction.
    fn overload(&self, input: &ShardInput) -> Option<&'static str> {
        let ShardInput::Propose(Proposal { header, writes, .. }) = input else { return None };
        if header.region_id.is_system() {
            None
        } else if self.memory().refuses() {
            Some(NO_MEMORY)
        } else {
            let stalled = || self.metrics().writes.refusal(self.runtime().now());
            if writes.allowed_on_full_disk() { None } else { stalled() }
        }
    }

    /// Hands over what must not be refused for want of room. Gives it back if the store stopped.
    pub fn tell(&self, input: ShardInput) -> Result<(), Box<ShardInput>> {
        self.0.parts.mailbox.tell(input)
    }

    /// Whether the store has stopped. Its views stay as they were, so a task that runs for as long
    /// as a region is led here has to ask this, too.
    pub fn has_stopped(&self) -> bool {
        self.0.parts.mailbox.is_closed()
    }

    /// Takes the latches of all `keys`; waits until earlier holders gave them back.
    pub async fn latch<'a>(&self, keys: impl IntoIterator<Item = &'a [u8]>) -> LatchGuard {
        LatchTable::acquire(&self.0.latches, keys).await
    }
}

/// A reply that goes to the other end of `send`.
pub fn reply_into(send: oneshot::Sender<WriteResult>) -> ReplyTo {
    // The caller may have gone away, and then the answer is not needed.
    ReplyTo::new(move |result| drop(send.send(result)))
}

/// Permission to read one region, with the engine to read from. The data may be used only if
/// [`check`](Self::check) is still content *after* it was taken.
#[derive(Clone)]
pub struct ReadGuard {
    permit: ReadPermit,
    store: StoreHandle,
}

impl ReadGuard {
    /// The region.
    pub fn region(&self) -> &Arc<Region> {
        &self.permit.view().region
    }

    /// The replica here, as it was when permission was given.
    pub fn view(&self) -> &RegionView {
        self.permit.view()
    }

    /// The store.
    pub fn store(&self) -> &StoreHandle {
        &self.store
    }

    /// Whether `key` (in the form in which regions are split) lies in the region.
    pub fn check_key(&self, key: &[u8]) -> Result<(), RegionError> {
        self.view().check_key(key)
    }

    /// The value of `key`. May read the disk.
    pub fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.store.engine().get(cf, &keys::region_data_key(self.region().id, key))
    }

    /// The value of `key` if that can be told without reading the disk.
    pub fn get_if_cached(&self, cf: Cf, key: &[u8]) -> Result<Cached, EngineError> {
        self.store.engine().get_if_cached(cf, &keys::region_data_key(self.region().id, key))
    }

    /// The engine.
    pub fn engine(&self) -> &dyn Engine {
        &**self.store.engine()
    }

    /// The data as it is now. All of the engine's: the reader stays in the region's range.
    pub fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.store.engine().snapshot()
    }

    /// The second look, after the data was taken.
    pub fn check(&self) -> Result<(), RegionError> {
        self.store.views().recheck(&self.permit, self.store.runtime().now())
    }
}
