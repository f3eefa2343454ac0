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

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use base::Prng;
use placement::etcd::Limits;

use self::history::History;
use self::link::Client;
use crate::cluster::plan::options::Options;
use crate::cluster::plan::totals::EtcdCounts;
use crate::cluster::platform::Slot;
use crate::cluster::platform::executor::Owner;
use crate::cluster::world::World;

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

    /// Monotonic clocks have jumped ahead by so much in all, and the leases with them.
    pub(crate) fn set_clock_jumps(&self, jumps: Duration) {
        self.history().jumps = jumps;
    }

    /// The clients begin.
    pub(crate) fn begin(&mut self, world: &mut World) {
        let think_ms = [40, 150, 500][self.prng.below(3) as usize];
        for _ in 0..3 {
            self.begin_role(world, Role::Caller, |client| callers::call(client, think_ms));
            self.begin_role(world, Role::Watcher, watchers::watch);
        }
        for _ in 0..2 {
            self.begin_role(world, Role::Caller, callers::hold_leases);
        }
        self.begin_role(world, Role::Watcher, watchers::witness);
        self.begin_role(world, Role::Caller, users::administer);
        self.begin_role(world, Role::Auditor, audit::after_faults);
    }

    /// The replicas are compared once more, as the nodes have read them at their start.
    pub(crate) fn audit(&mut self, world: &mut World) {
        self.begin_role(world, Role::Auditor, audit::after_restart);
    }

    fn begin_role<F>(&mut self, world: &mut World, role: Role, live: impl FnOnce(Client) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let owner = Owner::Client(role as usize);
        let port = world.executor.port(owner);
        let client = Client::new(port, world.nodes.len(), self.history.clone(), self.prng.fork());
        world.executor.spawn(owner, Box::pin(live(client)));
    }

    /// Whether all clients are done.
    pub(crate) fn are_done(&self, world: &World) -> Result<(), String> {
        let roles = [Role::Caller, Role::Auditor, Role::Watcher];
        match roles.into_iter().find(|role| !world.executor.is_idle(*role as usize)) {
            Some(Role::Auditor) => Err(format!("etcd's audit awaits {}", self.history().awaited)),
            Some(role) => Err(format!("etcd's {role:?} is not done")),
            None => Ok(()),
        }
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

/// For a story: a put at one node, and then a deletion of nothing at the other node.
pub(crate) fn write_then_ask(world: &mut World, writes: Slot, asked: Slot) {
    let owner = Owner::Client(Role::Caller as usize);
    let port = world.executor.port(owner);
    let client = Client::new(port, world.nodes.len(), Arc::default(), Prng::new(0));
    world.executor.spawn(owner, Box::pin(callers::write_then_ask(client, writes, asked)));
}

pub(crate) fn are_callers_done(world: &World) -> bool {
    world.executor.is_idle(Role::Caller as usize)
}
