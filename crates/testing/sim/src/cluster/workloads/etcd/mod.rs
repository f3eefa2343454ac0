//! etcd's clients in simulated clusters, on the production services of any node.
//!
//! ```text
//!   callers, lease holders ── calls and their outcomes ──┐
//!   watchers ── what each watch heard ───────────────────┼──▶ history ──▶ compared with the model
//!   witness: a watch of all keys from the first revision ┘
//!   administrator: edits users, and compares what each node allows with a model of its own
//!   auditor: after the faults, leases end, idle watches live, and replicas are equal
//! ```
//!
//! The witness gives the order of the writes, and no client compacts beyond what the witness has
//! heard. The witness is not trusted: the model must compute each revision from a client's request
//! or from the end of a lease.

mod audit;
mod callers;
mod history;
mod link;
mod model;
mod users;
mod watchers;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use base::Prng;
use placement::etcd::Limits;

use self::history::History;
use self::link::Client;
use super::Options;
use super::event::Slot;
use super::txn::Owner;
use super::world::World;

/// Seeds below this one have etcd's clients only on demand: tests rely on their histories.
const FIRST_DRAWN_SEED: u64 = 200;

/// With this bound, a deletion of two keys or more is written as its range.
const FEW_DELETIONS_BYTES: usize = 100;

/// The clients by their work. The numbers are above those of transactional clients.
#[derive(Clone, Copy, Debug)]
enum Role {
    Caller = 1_000,
    Watcher,
    Auditor,
}

/// The clients of etcd in one run.
pub(crate) struct EtcdClients {
    history: Arc<Mutex<History>>,
    prng: Prng,
    /// The bounds of every node.
    pub(crate) limits: Limits,
}

/// Counts of runs with etcd's clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EtcdCounts {
    /// Revisions that the model computed.
    pub revisions: u64,
    /// Those that were written by a call without an answer.
    pub unanswered: u64,
    /// Answers that were compared with the model.
    pub answers: u64,
    /// Reads that a node answered while it did not lead.
    pub follower_reads: u64,
    /// Events of watches that were compared with the model.
    pub events: u64,
    /// Watches that ended for a compaction.
    pub cancelled: u64,
    /// Idle watches that outlived a compaction.
    pub outlived: u64,
    /// Renewals of leases.
    pub renewals: u64,
    /// Leases that ran out with keys.
    pub expired: u64,
    /// Reads of a user that were judged, and compared with the model of permissions.
    pub judged: u64,
    /// Times that logins were switched on.
    pub enabled: u64,
}

impl EtcdClients {
    /// The clients of a seed, if the seed has any.
    pub(crate) fn draw(seed: u64, options: &Options) -> Option<Self> {
        let mut prng = Prng::new(seed ^ u64::from_be_bytes(*b"etcd api"));
        let drawn = prng.one_in(4) && seed >= FIRST_DRAWN_SEED;
        let limits = match prng.one_in(4) {
            true => Limits::default(),
            false => Limits { deletion_bytes: FEW_DELETIONS_BYTES, ..Limits::default() },
        };
        options.etcd.unwrap_or(drawn).then(|| Self { history: Arc::default(), prng, limits })
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("one thread")
    }

    /// A node's monotonic clock has jumped ahead, and its leases with it.
    pub(crate) fn clock_jumped(&self, by: Duration) {
        self.history().jumps += by;
    }

    /// The faults are over, and the clients finish their work.
    pub(crate) fn finish(&self) {
        self.history().is_calm = true;
    }

    /// Compares all that the clients saw with the model.
    pub(crate) fn check(&self) -> EtcdCounts {
        self.history().check()
    }
}

impl World {
    /// etcd's clients begin.
    pub(crate) fn begin_etcd(&mut self) {
        let Some(etcd) = &mut self.etcd else { return };
        let think_ms = [40, 150, 500][etcd.prng.below(3) as usize];
        for _ in 0..3 {
            self.begin_role(Role::Caller, |client| callers::call(client, think_ms));
            self.begin_role(Role::Watcher, watchers::watch);
        }
        for _ in 0..2 {
            self.begin_role(Role::Caller, callers::hold_leases);
        }
        self.begin_role(Role::Watcher, watchers::witness);
        self.begin_role(Role::Caller, users::administer);
        self.begin_role(Role::Auditor, audit::after_faults);
    }

    /// For a story: a put at one node, and then a deletion of nothing at the other node.
    pub(crate) fn write_then_ask(&mut self, writes: Slot, asked: Slot) {
        let owner = Owner::Client(Role::Caller as usize);
        let port = self.executor.port(owner);
        let client = Client::new(port, self.nodes.len(), Arc::default(), Prng::new(0));
        self.executor.spawn(owner, Box::pin(callers::write_then_ask(client, writes, asked)));
    }

    pub(crate) fn are_etcd_callers_done(&self) -> bool {
        self.executor.is_idle(Role::Caller as usize)
    }

    /// The replicas are compared once more, as the nodes have read them at their start.
    pub(crate) fn audit_etcd(&mut self) {
        self.begin_role(Role::Auditor, audit::after_restart);
    }

    fn begin_role<F>(&mut self, role: Role, live: impl FnOnce(Client) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let Some(etcd) = &mut self.etcd else { return };
        let owner = Owner::Client(role as usize);
        let port = self.executor.port(owner);
        let client = Client::new(port, self.nodes.len(), etcd.history.clone(), etcd.prng.fork());
        self.executor.spawn(owner, Box::pin(live(client)));
    }

    /// Whether all clients of etcd are done.
    pub(crate) fn is_etcd_done(&self) -> Result<(), String> {
        let Some(etcd) = &self.etcd else { return Ok(()) };
        let roles = [Role::Caller, Role::Auditor, Role::Watcher];
        match roles.into_iter().find(|role| !self.executor.is_idle(*role as usize)) {
            Some(Role::Auditor) => Err(format!("etcd's audit awaits {}", etcd.history().awaited)),
            Some(role) => Err(format!("etcd's {role:?} is not done")),
            None => Ok(()),
        }
    }
}

impl EtcdCounts {
    pub(crate) fn add(&mut self, other: &Self) {
        self.revisions += other.revisions;
        self.unanswered += other.unanswered;
        self.answers += other.answers;
        self.follower_reads += other.follower_reads;
        self.events += other.events;
        self.cancelled += other.cancelled;
        self.outlived += other.outlived;
        self.renewals += other.renewals;
        self.expired += other.expired;
        self.judged += other.judged;
        self.enabled += other.enabled;
    }
}

impl fmt::Display for EtcdCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { revisions, unanswered, answers, follower_reads, events, .. } = self;
        let Self { cancelled, outlived, renewals, expired, judged, enabled, .. } = self;
        write!(
            f,
            "etcd: revisions {revisions} ({unanswered} without an answer), answers {answers} \
             ({follower_reads} of followers); watch events {events}, watches compacted \
             {cancelled}, idle across a compaction {outlived}; leases renewed {renewals}, \
             expired {expired}; logins switched on {enabled}, reads judged {judged}"
        )
    }
}
