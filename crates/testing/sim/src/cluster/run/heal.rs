//! The end of a run: everything works again, and within a stated time all is well.

use std::time::Duration;

use super::Simulation;
use crate::cluster::platform::ms;
use crate::cluster::world::World;
use crate::cluster::world::event::{Event, FaultEvent, Mend};

/// All must be well so long after the last fault. Replacing a store that is gone takes most of it.
pub(crate) const HEAL_LIMIT: Duration = Duration::from_secs(180);

/// How often is looked.
const LOOK_MS: u64 = 500;

/// Time for what has no one waiting: files are thrown away, logs shrink.
const REST_MS: u64 = 4_000;

/// A log is cut within this time: a sync of the engine waits six seconds for a flush.
const LOG_CUT_MS: u64 = 8_000;

/// The last look at everything takes no longer.
const AUDIT_LIMIT: Duration = Duration::from_secs(60);

impl Simulation {
    /// The last fault is over. Clients finish, everything is checked.
    pub(super) fn heal(&mut self) {
        let began = self.world.now();
        self.world.end_faults();
        self.workloads.finish(&mut self.world);
        self.until_well(began + HEAL_LIMIT);
        self.heal_txns();
        self.world.totals.heal_ms = self.world.now().since(began).as_millis() as u64;
        self.stays_well();
        // Leftovers of removed regions may stay until the next start.
        for slot in 0..self.world.nodes.len() {
            self.world.crash(slot, false);
        }
        let end = self.world.now() + ms(REST_MS);
        self.run_until(end);
        if let Some(etcd) = &mut self.workloads.etcd {
            etcd.audit(&mut self.world);
        }
        self.until_well(end + HEAL_LIMIT);
        self.stays_well();
        self.world.check_leftovers();
        self.until_logs_are_short();
    }

    /// All clients have ended. Their locks can be resolved, and what is there is what they were
    /// told.
    fn heal_txns(&mut self) {
        if self.world.plan.txn.is_none() {
            return;
        }
        // Let the requests still in flight arrive.
        let last = self.world.last_encore.max(self.world.now());
        self.run_until(last + ms(1_000));
        self.workloads.txn.begin_audit(&mut self.world);
        self.until_well(self.world.now() + AUDIT_LIMIT);
        self.world.check_no_locks();
        if self.world.plan.options.serializable {
            let versions = self.world.stored_versions();
            self.workloads.txn.history.check(&versions, &mut self.world.totals);
        }
    }

    /// All stays well for a while, and is looked at.
    fn stays_well(&mut self) {
        let end = self.world.now() + ms(REST_MS);
        self.run_until(end);
        self.compare_all();
    }

    /// Waits until the cluster is healthy, then checks that the replicas hold equal data. The
    /// cluster may begin an operation of its own at any moment: splitting a region that grew, or
    /// replacing a store that was silent for too long when the faults ended. Such operations must
    /// finish.
    pub(crate) fn compare_all(&mut self) {
        self.until_well(self.world.now() + HEAL_LIMIT);
        self.world.check_equal();
    }

    /// Goes on until all is well.
    pub(crate) fn until_well(&mut self, limit: base::Instant) {
        loop {
            let well = self.world.is_well().and_then(|()| self.workloads.are_done(&self.world));
            let Err(reason) = well else { return };
            assert!(self.world.now() < limit, "liveness: {reason}");
            self.world.open_regions();
            self.world.read_all_files();
            let end = self.world.now() + ms(LOOK_MS);
            self.run_until(end);
        }
    }

    /// The system region is written to even now, so its log may just wait for a sync of the engine.
    fn until_logs_are_short(&mut self) {
        let (limit, mut long) = (self.world.now() + ms(LOG_CUT_MS), self.world.long_logs());
        while let Some(((slot, id), held)) = long.first_key_value() {
            assert!(self.world.now() < limit, "log budget: region {id} on node {slot}: {held:?}");
            self.run_until(self.world.now() + ms(LOOK_MS));
            let still = self.world.long_logs();
            long.retain(|replica, _| still.contains_key(replica));
        }
    }
}

impl World {
    /// Every fault ends, and no new one comes.
    fn end_faults(&mut self) {
        let began = self.now();
        self.healing = true;
        self.check_loss();
        self.network.heal();
        for slot in 0..self.nodes.len() {
            let node = &mut self.nodes[slot];
            node.machine.disk.set_capacity(None);
            node.machine.disk.repair_syncs();
            node.machine.engine.repair();
            node.clock.set_wall(0);
            (node.disk_factor, node.doomed, node.stalled) = (1, None, None);
            node.held = false;
            node.paused_until = node.paused_until.min(began);
            if node.damaged {
                self.queue.after(ms(10), Event::Fault(FaultEvent::Mend(Mend::Wipe(slot))));
            } else if node.process.is_none() {
                let life = node.life;
                self.queue.after(ms(10), Event::Start(slot, life));
            }
        }
    }
}
