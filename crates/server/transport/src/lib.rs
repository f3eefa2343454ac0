//! From store to store: raft messages and snapshots.
//!
//! ```text
//!   shards ─────── send ───┬─ a queue a lane ─── wire, or BatchRaft stream ────> its `service`
//!                          └─ snapshots ── SnapshotSender ── Snapshot stream ───>      │
//!   shards <──────── Unreachable, SnapshotSent ─── (Inbox)                              ▼
//!   shards <──────── messages ──────────────────── (Inbox) <── `service` <────── other stores
//! ```
//!
//! Raft needs no delivery guarantee, so the transport gives none: a message arrives once or never,
//! in its region's order as long as a connection lasts. A message that cannot be sent is dropped,
//! and the shard is told ([`ShardInput::Unreachable`]) once for each time that the link breaks.
//! Each snapshot message is answered by exactly one [`ShardInput::SnapshotSent`].
//!
//! Batches need no timer: while one is written the next piles up in the queue.
//!
//! The identities of caller and receiver are checked. The caller sends its cluster id as metadata
//! [`CLUSTER_ID`]; the receiver refuses a foreign cluster id, and ends the stream at a message for
//! another store. In both cases the caller resolves the address again ([`Resolver`]) and reconnects
//! after a pause. The caller also sends its own address ([`Callers`]).
//!
//! Bounds: [`QueueLimits`] a destination, [`SnapshotLimits`] for snapshots on their way out, and
//! the credits of [`service`] on the way in.
//!
//! Layer `server`: it may use all lower layers. Of its own layer it uses `config`.
//!
//! Where to start: [`Transport::send`], then `outlet`, and `link` for the life of a connection.

mod callers;
mod connect;
mod link;
mod outlet;
mod queue;
mod returns;
pub mod service;
mod snapshot_sender;
#[cfg(test)]
pub(crate) mod tests;
mod wire;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};

use base::{ClusterId, StoreId};
use futures_util::future::BoxFuture;
use net::Dialer;
use node::local_store::Mailbox;
use node::metrics::Metrics;
use raft::Body;
use store::snapshot::SnapshotDir;
use store::{RaftMessage, ShardInput, SnapshotCredit, StoreAlive, place_of};
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinSet;

pub(crate) use self::queue::weight;
pub(crate) use self::wire::{Frames, GATHERING_TURNS};
pub(crate) use node::network::CLUSTER_ID;

pub use self::callers::Callers;
pub use self::connect::{channel_at, channel_to, sign};
pub use self::queue::QueueLimits;
pub use self::returns::Returns;
pub use self::snapshot_sender::SnapshotLimits;
pub use self::wire::Offer;

/// Where a store is reached; nothing if nobody knows. Asked before each connection.
pub type Resolver = Arc<dyn Fn(StoreId) -> BoxFuture<'static, Option<StoreAddress>> + Send + Sync>;

/// Where a store is reached, and how it is spoken to.
#[derive(Clone, Debug)]
pub struct StoreAddress {
    /// `host:port`.
    pub address: String,
    /// Opens connections to the address, with TLS if that is configured.
    pub dialer: Dialer,
}

/// Where things go that a shard should know.
pub trait Inbox: Send + Sync {
    /// Messages of other stores. `credit` is to be dropped once they are looked at.
    fn messages(&self, messages: Vec<RaftMessage>, credit: OwnedSemaphorePermit);

    /// Delivers an event from the transport.
    fn tell(&self, input: ShardInput);
}

impl Inbox for Mailbox {
    // A store that has stopped needs to know nothing more.
    fn messages(&self, messages: Vec<RaftMessage>, credit: OwnedSemaphorePermit) {
        Mailbox::messages(self, messages, credit);
    }

    fn tell(&self, input: ShardInput) {
        let _ = Mailbox::tell(self, input);
    }
}

/// The dependencies of a transport.
pub struct TransportParts {
    /// The cluster that this store belongs to, and the other ends must too.
    pub cluster_id: ClusterId,
    /// This store.
    pub store_id: StoreId,
    /// The store's advertised address, `host:port`.
    pub advertise: String,
    /// Finds a store's address before each connection.
    pub resolver: Resolver,
    /// Told of unreachable stores and of sent snapshots.
    pub inbox: Arc<dyn Inbox>,
    /// Where the files lie that snapshot messages speak of.
    pub snapshots: SnapshotDir,
    /// Where sent and dropped messages are counted.
    pub metrics: Arc<Metrics>,
    /// Connections to each store, among which the regions are divided.
    pub lanes: usize,
    /// Limits of a lane's queue.
    pub queue_limits: QueueLimits,
    /// Limits of outgoing snapshots.
    pub snapshot_limits: SnapshotLimits,
    /// Told when another store comes back.
    pub returns: Returns,
}

/// The way to the other stores. Its tasks end when it is dropped.
pub struct Transport {
    parts: Arc<TransportParts>,
    snapshots: Arc<snapshot_sender::SnapshotSender>,
    runtime: Handle,
    /// A lane has a connection to every store.
    lanes: Vec<Mutex<Out>>,
    absent: link::Absent,
}

#[derive(Default)]
struct Out {
    outlets: HashMap<StoreId, Arc<outlet::Outlet>>,
    tasks: JoinSet<()>,
}

impl Transport {
    /// Its tasks run on `runtime`. Nothing is connected before there is something to send.
    pub fn start(parts: TransportParts, runtime: Handle) -> Self {
        let parts = Arc::new(parts);
        let snapshots = Arc::new(snapshot_sender::SnapshotSender::new(parts.clone()));
        let lanes = (0..parts.lanes).map(|_| Mutex::default()).collect();
        Self { parts, snapshots, runtime, lanes, absent: Arc::default() }
    }

    /// Sends what can be sent and drops the rest; `messages` is empty afterwards. Does not wait.
    pub fn send(&self, messages: &mut Vec<RaftMessage>) {
        if messages.is_empty() {
            return;
        }
        let mut groups = BTreeMap::<(usize, StoreId), Vec<RaftMessage>>::new();
        for message in messages.drain(..) {
            match message.message.body {
                Body::Snapshot { .. } => self.send_snapshot(message),
                // Addressed to an earlier peer of the region on the local store.
                _ if message.to.store_id == self.parts.store_id => {
                    self.parts.metrics.transport().dropped.add(1);
                }
                _ => {
                    let lane = place_of(message.region_id, self.lanes.len());
                    groups.entry((lane, message.to.store_id)).or_default().push(message);
                }
            }
        }
        for ((lane, store), group) in groups {
            let lost = self.outlet(lane, store).send(group);
            self.parts.note(store, lost);
        }
    }

    /// Sends a sign of life. Does not wait.
    pub fn send_alive(&self, alive: StoreAlive) {
        self.outlet(0, alive.to).queue.push_alive(alive);
    }

    /// Sends a request for a snapshot credit, or a grant. Does not wait.
    pub fn send_credit(&self, credit: SnapshotCredit) {
        // Only an earlier peer of the region can have its leader on the local store too.
        if credit.to.store_id != self.parts.store_id {
            self.outlet(0, credit.to.store_id).queue.push_credit(credit);
        }
    }

    fn send_snapshot(&self, message: RaftMessage) {
        let transfer = self.snapshots.clone().transfer(message);
        let mut out = self.out(0);
        // The set keeps what has ended until somebody asks.
        while out.tasks.try_join_next().is_some() {}
        out.tasks.spawn_on(transfer, &self.runtime);
    }

    /// The outlet to a store, with a task behind it.
    fn outlet(&self, lane: usize, store: StoreId) -> Arc<outlet::Outlet> {
        let mut guard = self.out(lane);
        let out = &mut *guard;
        let outlet = out.outlets.entry(store).or_insert_with(|| {
            let metrics = self.parts.metrics.clone();
            let outlet = Arc::new(outlet::Outlet::new(self.parts.queue_limits, metrics));
            let link =
                link::Link::new(store, outlet.clone(), self.parts.clone(), self.absent.clone());
            out.tasks.spawn_on(link.run(), &self.runtime);
            outlet
        });
        outlet.clone()
    }

    fn out(&self, lane: usize) -> std::sync::MutexGuard<'_, Out> {
        self.lanes[lane].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether nothing is known to be wrong on the way to `store`.
    #[cfg(test)]
    pub(crate) fn is_clear(&self, store: StoreId) -> bool {
        self.out(0).outlets.get(&store).is_some_and(|outlet| outlet.queue.is_clear())
    }

    /// Messages and bytes that wait for `store`.
    #[cfg(test)]
    pub(crate) fn depth(&self, store: StoreId) -> (usize, usize) {
        self.out(0).outlets.get(&store).map_or((0, 0), |outlet| outlet.queue.depth())
    }
}

impl TransportParts {
    /// Counts what was lost on the way to `store`, and tells the shard if it should know.
    fn note(&self, store: StoreId, lost: queue::Lost) {
        let counters = self.metrics.transport();
        counters.dropped.add(lost.messages);
        if lost.tell {
            counters.unreachable.add(1);
            self.inbox.tell(ShardInput::Unreachable(store));
        }
    }
}
