//! Transactions in simulated clusters: the real client of crate `client` on one side, the real
//! service of crate `kv` on the other.
//!
//! ```text
//!   clients: futures of the real client ── executor ── link ──┐  calls: late, lost, twice
//!   recorder: what they did and saw                           ▼
//!   a node:  its services ── proposals ── the replicas of `store`
//! ```

pub(crate) mod clients;
mod link;
pub(crate) mod serializable;

use std::time::Duration;

use client::{Db, DbOptions};

use self::clients::Worker;
use self::link::SimLink;
use self::serializable::{Client, History};
use crate::cluster::checks::recorder::Recorder;
use crate::cluster::platform::executor::{Owner, TaskFuture};
use crate::cluster::world::World;
use crate::cluster::world::event::{ClientEvent, Event};

/// How long the client goes on with a call.
const PATIENCE: Duration = Duration::from_secs(8);

/// The transactional clients of a run, and what they have seen.
#[derive(Default)]
pub(crate) struct TxnClients {
    recorder: Recorder,
    /// Empty unless the clients are serializable.
    pub(crate) history: History,
}

impl TxnClients {
    /// The faults are over, and the clients finish their work.
    pub(crate) fn finish(&self) {
        self.recorder.end_all();
    }

    /// Transactional clients begin.
    pub(crate) fn begin(&mut self, world: &mut World) {
        let Some(plan) = world.plan.txn else { return };
        self.recorder = Recorder::new(clients::PLACES, plan.places);
        for client in 0..plan.clients {
            self.begin_worker(world, client);
        }
        if plan.collects()
            && let Some(worker) = self.worker(world, plan.collector())
        {
            world.executor.spawn(Owner::Client(plan.collector()), Box::pin(worker.collect()));
        }
        if !plan.kill_interval.is_zero() {
            world.queue.after(plan.kill_interval, Event::Client(ClientEvent::Kill));
        }
    }

    fn worker(&mut self, world: &mut World, client: usize) -> Option<Worker> {
        let plan = world.plan.txn?;
        Some(Worker {
            db: connect(world, client),
            recorder: self.recorder.clone(),
            prng: world.prng.fork(),
            think: world.plan.think.min(plan.think_max),
            lock_ttl: plan.lock_ttl,
            version_life: plan.version_life,
            anywhere: if plan.anywhere > 0 { plan.anywhere } else { world.plan.replica_reads },
            mix: plan.mix,
        })
    }

    fn begin_worker(&mut self, world: &mut World, client: usize) {
        let Some(worker) = self.worker(world, client) else { return };
        let task: TaskFuture = if world.plan.options.serializable {
            let other_db = connect(world, client);
            Box::pin(Client { worker, other_db, history: self.history.clone() }.run())
        } else {
            Box::pin(worker.live())
        };
        world.executor.spawn(Owner::Client(client), task);
    }

    /// Kills a client in the middle of its work and starts a replacement.
    pub(crate) fn kill_one(&mut self, world: &mut World) {
        let Some(plan) = world.plan.txn.filter(|_| !world.healing) else { return };
        let client = world.prng.below(plan.clients as u64) as usize;
        world.executor.kill(Owner::Client(client));
        world.totals.clients_killed += 1;
        let now = world.now();
        world.trace.line(now, None, None, "client", || format!("transactional {client} killed"));
        self.begin_worker(world, client);
        let mean = plan.kill_interval.as_micros() as u64;
        let next = Duration::from_micros(mean / 2 + world.prng.below(mean));
        world.queue.after(next, Event::Client(ClientEvent::Kill));
    }

    /// A transactional client that has anything left to do. The last one is who looks at everything
    /// in the end.
    pub(crate) fn busy(&self, world: &World) -> Option<usize> {
        let last = world.plan.txn.map_or(0, |plan| plan.collector());
        (0..=last).find(|client| !world.executor.is_idle(*client))
    }

    /// The last look at everything begins.
    pub(crate) fn begin_audit(&mut self, world: &mut World) {
        let auditor = world.plan.txn.map_or(0, |plan| plan.auditor());
        if let Some(worker) = self.worker(world, auditor) {
            world.executor.spawn(Owner::Client(auditor), Box::pin(worker.end()));
        }
    }

    /// The histories of transactions are judged.
    pub(crate) fn check(&mut self, world: &mut World) {
        if world.plan.txn.is_none() || world.plan.options.serializable {
            return;
        }
        let figures = self.recorder.check();
        let totals = &mut world.totals;
        totals.txns_committed = figures.committed;
        totals.txns_failed = figures.failed;
        totals.txns_unknown = figures.unknown;
        totals.sums = figures.sums;
        totals.txns_late = figures.late;
    }
}

fn connect(world: &mut World, client: usize) -> Db<SimLink> {
    let nodes = world.nodes.len();
    let seed = world.prng.next_u64();
    let link = SimLink::new(world.executor.port(Owner::Client(client)), nodes, seed);
    let patience = if world.healing { Duration::from_secs(60) } else { PATIENCE };
    let options = DbOptions { patience, ..DbOptions::default() };
    Db::new(link, options)
}
