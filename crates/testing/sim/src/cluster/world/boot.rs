//! The start of a node: its identity, the data on its disk, the first region, and its registration
//! with the cluster.
//!
//! The steps and their order are the same as in production, and a crash may follow any step.

use std::collections::BTreeSet;

use base::{RegionId, StoreId};
use node::COMPATIBLE_VERSION;
use node::lifecycle::bootstrap::ClusterBootstrapError;
use node::lifecycle::startup::StartupError;
use node::local_store::Gc;
use node::network::{PlacementAnswer, PlacementCall};
use node::pd::link::LinkError;
use placement::{API_VERSION_LABEL, GC_LIFE_TIME_LABEL, LifeTime};
use proto::{metapb, pdpb};
use storage::log::{LogBatch, LogError};
use store::{LocalState, Recovered, ShardInput, StoreIdent, bootstrap};

use super::World;
use super::event::{Event, Timer};
use crate::cluster::nodes::{Actor, Boot, Core, Process};
use crate::cluster::plan::backups::LIFE_TIME;
use crate::cluster::platform::executor::{News, Owner};
use crate::cluster::platform::messages::{CLUSTER, Reply, header};
use crate::cluster::platform::{Slot, ms};

impl World {
    /// The process of a node begins.
    pub(crate) fn start(&mut self, slot: Slot) {
        let now = self.now();
        let node = &mut self.nodes[slot];
        assert!(node.process.is_none(), "node {slot} runs already");
        if node.damaged {
            return;
        }
        node.life += 1;
        node.clock.restart(now);
        let callers = BTreeSet::new();
        node.process =
            Some(Process { boot: Boot::Looking, ask: slot + 1, driver: None, callers, core: None });
        self.trace.line(now, Some(slot), None, "start", String::new);
        let ident = bootstrap::store_ident(&self.nodes[slot].machine.engine);
        match ident.expect("what the engine holds is sound") {
            Some(ident) => self.open(slot, ident.store_id),
            None if slot == 0 && !self.founded => self.identify(slot, StoreId::FOUNDER),
            None => self.boot_again(slot, 0),
        }
    }

    fn boot_again(&mut self, slot: Slot, delay_ms: u64) {
        let life = self.nodes[slot].life;
        self.queue.after(ms(delay_ms), Event::Timer(slot, life, Timer::Boot));
    }

    /// The store gets its name, durably, and goes on.
    fn identify(&mut self, slot: Slot, store_id: StoreId) {
        if !self.effect(slot) {
            return;
        }
        let ident = StoreIdent {
            cluster_id: CLUSTER,
            store_id,
            api_version: self.plan.api().number().into(),
        };
        let engine = self.nodes[slot].machine.engine.clone();
        if let Err(error) = bootstrap::bootstrap_store(&engine, &ident) {
            return self.stop_on(slot, &error.to_string());
        }
        if self.effect(slot) {
            self.open(slot, store_id);
        }
    }

    /// Log and engine are opened and brought together, and the replicas run.
    fn open(&mut self, slot: Slot, store_id: StoreId) {
        self.founded |= store_id == StoreId::FOUNDER;
        let Ok(()) = self.read_keys(slot) else { return self.crash(slot, true) };
        let machine = self.nodes[slot].machine.clone();
        let salt = self.prng.next_u64();
        let mut log = match machine.open_log(salt) {
            Ok(log) => log,
            Err(error) => return self.fail_on_log(slot, &error),
        };
        if store_id == StoreId::FOUNDER && !self.make_system_region(slot, &mut log) {
            return;
        }
        let recovered = match store::recover(&machine.engine, &log.reader(), store_id) {
            Ok(recovered) => recovered,
            // The engine was told to fail.
            Err(error) if self.faults.is_expected(slot) => {
                return self.stop_on(slot, &error.to_string());
            }
            Err(error) => panic!("a store recovers: node {slot}: {error}"),
        };
        let Ok(_) = recovered.repair(&mut log) else { return self.crash(slot, true) };
        if !self.effect(slot) {
            return;
        }
        let Ok(folder) = machine.open_folder(&recovered) else { return self.crash(slot, true) };
        let seed = self.prng.next_u64();
        let config = self.plan.shard_config(seed);
        self.checks.promises.recovered(store_id, &machine, &log.reader(), &recovered);
        self.checks.ends_are_there(store_id, &recovered, &log.reader());
        let gc = Gc::new();
        gc.state().recall(&machine.engine).expect("the engine works");
        let machine = machine.with_garbage(gc.rule());
        self.nodes[slot].machine = machine.clone();
        self.nodes[slot].store_id = Some(store_id);
        let calls = self.start_calls(slot, &machine, &folder, gc);
        let mut core = Core::new(&machine, log, folder, config, &self.plan, calls);
        self.checks.recovered(slot, store_id, &machine, &recovered);
        self.recall_members(slot, &recovered);
        for start in &recovered.starts {
            core.shards.tell(ShardInput::Create(start.clone()));
        }
        self.nodes[slot].process.as_mut().expect("it starts").core = Some(core);
        self.stores.insert(store_id, slot);
        self.wake(slot, Actor::Shard);
        self.go_on(slot, recovered);
    }

    /// The log does not open, which a fault must explain.
    fn fail_on_log(&mut self, slot: Slot, error: &LogError) {
        match error {
            LogError::Full { .. } => self.restart_later(slot),
            LogError::Damaged(damage) => {
                let known = self.faults.may_be_damaged(slot);
                assert!(known, "no damage without a fault: node {slot}: {damage}");
                self.is_damaged(slot);
            }
            // A sync was told to fail.
            LogError::Io { .. } if self.faults.is_expected(slot) => self.crash(slot, true),
            error => panic!("a log opens: node {slot}: {error}"),
        }
    }

    /// The last process may have ended between leaving the system region and writing down where the
    /// other members are.
    fn recall_members(&mut self, slot: Slot, recovered: &Recovered) {
        let system = recovered.starts.iter().find(|start| start.region.id.is_system());
        if system.is_some_and(|start| start.local == LocalState::Tombstone) {
            // The rows may be deleted in part, so they only add to what is known.
            let known = std::mem::take(&mut self.nodes[slot].known);
            self.has_left_placement(slot, &[]);
            self.nodes[slot].known.extend(known);
        }
    }

    /// The founder makes the region of the placement driver. The log comes first.
    fn make_system_region(&mut self, slot: Slot, log: &mut storage::log::RaftLog) -> bool {
        let engine = self.nodes[slot].machine.engine.clone();
        if bootstrap::has_system_region(&engine).expect("readable") {
            return true;
        }
        let mut batch = LogBatch::new();
        bootstrap::initial_log(&mut batch, RegionId::SYSTEM);
        if log.write(&batch).and_then(|()| log.sync()).is_err() {
            self.crash(slot, true);
            return false;
        }
        if !self.effect(slot) {
            return false;
        }
        if let Err(error) = bootstrap::write_system_region(&engine) {
            self.stop_on(slot, &error.to_string());
            return false;
        }
        self.effect(slot)
    }

    /// The replicas run; what is left is between the node and the cluster.
    fn go_on(&mut self, slot: Slot, recovered: Recovered) {
        let life = self.nodes[slot].life;
        let record = self.store_record(slot);
        self.queue.after(ms(1_000), Event::Timer(slot, life, Timer::DiskMonitor));
        self.gc_later(slot);
        self.set_boot(slot, Boot::Starting);
        let port = self.executor.port(Owner::Node(slot));
        let Some(core) = self.nodes[slot].core() else { return };
        let start = core.calls.start_up(record);
        let started = async move {
            port.tell(match start.run(&recovered).await {
                Ok(()) => News::Ready,
                Err(error) => ending(&error),
            });
        };
        self.executor.spawn(Owner::Node(slot), Box::pin(started));
    }

    fn set_boot(&mut self, slot: Slot, boot: Boot) {
        if let Some(process) = &mut self.nodes[slot].process {
            process.boot = boot;
        }
    }

    /// A node's tasks have found out something about the node.
    pub(crate) fn hear_of(&mut self, slot: Slot, news: News) {
        match news {
            News::Ready => self.set_boot(slot, Boot::Ready),
            News::Answer((id, caller), reply) => self.answered(slot, id, caller, *reply),
            News::Knows(stores) => self.nodes[slot].known = stores,
            News::NoPlacement => {
                if let Some(process) = &mut self.nodes[slot].process {
                    process.driver = None;
                }
            }
            News::Broken(reason) => self.stop_on(slot, &reason),
            News::GivesUp(reason) => {
                let now = self.now();
                self.trace.line(now, Some(slot), None, "start", || format!("given up: {reason}"));
                self.restart_later(slot);
            }
        }
    }

    /// Asks the placement driver for what the start needs next.
    pub(crate) fn boot_call(&mut self, slot: Slot) {
        let Some(process) = &self.nodes[slot].process else { return };
        let header = header();
        let call = match &process.boot {
            Boot::Looking => PlacementCall::IsBootstrapped(pdpb::IsBootstrappedRequest { header }),
            Boot::Joining => PlacementCall::AllocId(pdpb::AllocIdRequest { header, count: 1 }),
            Boot::Starting | Boot::Ready => return,
        };
        self.ask_placement(slot, call);
    }

    /// The placement driver answered what the start had asked, or (`None`) nobody did.
    pub(crate) fn boot_reply(&mut self, slot: Slot, reply: Option<Reply>) {
        use PlacementAnswer::{AllocId, IsBootstrapped};
        let Some(process) = &mut self.nodes[slot].process else { return };
        let answer = match reply {
            Some(Reply::Placement(answer)) => answer.ok(),
            _ => None,
        };
        match (&process.boot, answer) {
            (Boot::Looking, Some(IsBootstrapped(answer))) if answer.bootstrapped => {
                process.boot = Boot::Joining;
                self.boot_again(slot, 0);
            }
            (Boot::Joining, Some(AllocId(answer))) => self.identify(slot, StoreId(answer.id)),
            (Boot::Starting | Boot::Ready, _) => {}
            _ => self.boot_again(slot, 200),
        }
    }

    pub(crate) fn store_record(&self, slot: Slot) -> metapb::Store {
        let address = format!("node-{slot}:20160");
        let label = metapb::StoreLabel {
            key: API_VERSION_LABEL.to_owned(),
            value: self.plan.api().name().to_owned(),
        };
        let life_time = self.plan.backups.as_ref().map(|_| metapb::StoreLabel {
            key: GC_LIFE_TIME_LABEL.to_owned(),
            value: LifeTime::After(LIFE_TIME).to_string(),
        });
        // A wiped node comes back under another address, as a new machine would.
        let id = self.nodes[slot].store_id.map_or(0, |id| id.0);
        let address = format!("{address}/{id}");
        metapb::Store {
            git_hash: placement::release(),
            id,
            status_address: address.clone(),
            peer_address: address.clone(),
            address,
            version: COMPATIBLE_VERSION.to_owned(),
            node_state: metapb::NodeState::Serving.into(),
            labels: [label].into_iter().chain(life_time).collect(),
            ..Default::default()
        }
    }
}

/// Why a start ends before the node is ready.
fn ending(error: &StartupError) -> News {
    use ClusterBootstrapError::{Engine, Identity, Log};
    let reason = error.to_string();
    match error {
        StartupError::Bootstrap(Engine(_) | Identity(_) | Log(_))
        | StartupError::Placement(LinkError::Engine(_)) => News::Broken(reason),
        _ => News::GivesUp(reason),
    }
}
