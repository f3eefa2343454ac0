//! A run: the loop that gives each event to the world, the faults or the workloads.

mod final_checks;
pub(crate) mod heal;

use std::array;

use base::{Instant, Prng};

use super::checks::Checks;
use super::faults;
use super::plan::Plan;
use super::plan::kinds::Fault;
use super::plan::options::{Options, RunReport, Story};
use super::workloads::Workloads;
use super::workloads::backups::BackupClients;
use super::workloads::etcd::EtcdClients;
use super::workloads::raw::RawClients;
use super::workloads::txn::TxnClients;
use super::world::event::External;
use super::world::{Seeds, World};
use crate::Broken;

/// One run. Panics at the first promise that is broken, with its name before a colon.
pub fn run(seed: u64, options: &Options) -> RunReport {
    if let Some(Story(tell)) = &options.story {
        return tell(seed, options);
    }
    if options.backups || options.changes {
        return run_backups(seed, options);
    }
    let mut simulation = Simulation::new(seed, options);
    simulation.begin();
    simulation.run_until(Instant::ZERO + options.duration);
    simulation.end(seed)
}

/// One run; a panic in it becomes an error and prints nothing.
pub fn run_caught(seed: u64, options: &Options) -> Result<RunReport, Broken> {
    #[cfg(feature = "mutations")]
    let _broken = super::plan::mutation::Breaking::new(options.breaks);
    crate::verdict::caught(seed, || run(seed, options))
}

/// A cluster that is backed up, then a cluster that is restored.
fn run_backups(seed: u64, options: &Options) -> RunReport {
    let mut clients = BackupClients::draw(seed, options);
    let first = run_with(&mut clients, seed, options, BackupClients::begin_backups);
    let (next_seed, options) = clients.next_cluster(options);
    let second = run_with(&mut clients, next_seed, &options, BackupClients::begin_restore);
    let mut totals = first.totals;
    totals.add(&second.totals);
    totals.backups = clients.check();
    RunReport { seed, hash: first.hash ^ second.hash, totals }
}

/// The life of one cluster with no clients but those that `begin` starts.
fn run_with(
    clients: &mut BackupClients,
    seed: u64,
    options: &Options,
    begin: fn(&mut BackupClients, &World),
) -> RunReport {
    let mut options = Options { clients: Some(0), transactions: Some(false), ..options.clone() };
    options.etcd = Some(false);
    // Holds and life times are promises in wall time.
    options.faults.remove(&Fault::WallJump);
    let mut simulation = Simulation::new(seed, &options);
    simulation.world.plan.backups = Some(clients.plan.clone());
    simulation.world.checks = Checks::new(options.thorough, true);
    simulation.begin();
    begin(clients, &simulation.world);
    simulation.run_until(Instant::ZERO + options.duration);
    simulation.end(seed)
}

/// One cluster with its clients.
pub(crate) struct Simulation {
    pub(crate) world: World,
    pub(crate) workloads: Workloads,
}

impl Simulation {
    pub(crate) fn new(seed: u64, options: &Options) -> Self {
        let mut prng = Prng::new(seed);
        let [mut plan, clocks, network, clients, faults, rest] = array::from_fn(|_| prng.fork());
        let etcd = EtcdClients::draw(seed, options);
        let mut plan = Plan::new(options, &mut plan).for_seed(seed);
        plan.etcd = etcd.as_ref().map(|etcd| etcd.limits);
        let raw = RawClients::new(&plan, clients);
        let seeds = Seeds { clocks, network, faults, rest };
        Self {
            world: World::new(seed, plan, seeds, faults::on_moment),
            workloads: Workloads { raw, txn: TxnClients::default(), etcd },
        }
    }

    /// Nodes start; clients, faults and admin traffic come when they run.
    pub(crate) fn begin(&mut self) {
        self.world.begin();
        self.workloads.begin(&mut self.world);
        faults::begin(&mut self.world);
    }

    /// Runs the events up to `end`.
    pub(crate) fn run_until(&mut self, end: Instant) {
        let Self { world, workloads } = self;
        while let Some(event) = world.next_event(end) {
            match world.happen(event) {
                Some(External::Fault(event)) => {
                    faults::happen(world, event);
                    if let Some(etcd) = &workloads.etcd {
                        etcd.set_clock_jumps(world.faults.clock_jumps);
                    }
                }
                Some(External::Client(event)) => workloads.happen(world, event),
                None => {}
            }
            world.finish_event();
        }
    }

    /// Heals the cluster, checks it and all histories, and returns the report of the run.
    pub(crate) fn end(mut self, seed: u64) -> RunReport {
        self.heal();
        self.workloads.check(&mut self.world);
        let World { mut totals, checks, nodes, queue, trace, .. } = self.world;
        totals.states_compared = checks.states_compared;
        totals.leases_compared = checks.leases_compared;
        totals.merges = checks.merges();
        totals.starts = nodes.iter().map(|node| node.life).sum();
        totals.virtual_ms = queue.now().0 / 1_000_000;
        RunReport { seed, hash: trace.hash(), totals }
    }
}
