//! Old versions go: a client moves the safe point on, each store hears of it in its own time and
//! collects by itself, region after region and step by step.
//!
//! ```text
//!   collector ── all locks below are cleared away ── placement: the safe point is there now
//!   a store   ── asks at intervals ── refuses what is below ── the next time: sweeps, compacts
//! ```

use base::{KeyRange, TimeStamp};
use node::local_store::GcTask;
use storage::engine::{Cf, Engine};
use storage::keys;
use txn::gc::Sweep;

use super::World;
use super::event::{Event, Timer};
use crate::cluster::checks::damage::names_damage;
use crate::cluster::platform::{Slot, ms};

/// Between two looks whether there is something to collect.
const LOOK_MS: u64 = 200;

/// Records that a step looks at: few, so that much comes between two.
const STEP_RECORDS: u64 = 40;

impl World {
    /// Schedules the node's next check for garbage.
    pub(crate) fn gc_later(&mut self, slot: Slot) {
        if self.plan.collects() {
            let life = self.nodes[slot].life;
            self.queue.after(ms(LOOK_MS), Event::Timer(slot, life, Timer::Garbage));
        }
    }

    /// Begins to sweep if the store's service asks for it.
    pub(crate) fn look_for_garbage(&mut self, slot: Slot) {
        self.gc_later(slot);
        let Some(core) = self.nodes[slot].core() else { return };
        let mut is_asked = false;
        while let Some(task) = core.calls.gc().next_task() {
            is_asked |= matches!(task, GcTask::Sweep);
        }
        if is_asked {
            let views = core.views.all().into_iter();
            let swept = views.filter(|view| !view.region.id.is_system() && view.has_data);
            core.collecting.rest = swept.map(|view| view.region.id).collect();
            core.collecting.sweep = None;
            self.sweep_later(slot);
        }
    }

    fn sweep_later(&mut self, slot: Slot) {
        let delay = self.network.inside() * 100;
        let life = self.nodes[slot].life;
        self.queue.after(delay, Event::Timer(slot, life, Timer::Sweep));
    }

    /// A step, or the next region.
    pub(crate) fn sweep_on(&mut self, slot: Slot) {
        let engine = self.nodes[slot].machine.engine.clone();
        let compacts = self.prng.one_in(8);
        let Some(core) = self.nodes[slot].core() else { return };
        let collecting = &mut core.collecting;
        if collecting.sweep.as_ref().is_none_or(Sweep::is_done) {
            let Some(region) = collecting.rest.pop_front() else { return };
            let view = core.views.get(region).filter(|view| view.has_data);
            let range = view.map(|view| keys::data_range(region, &view.region.range));
            let Some((start, end)) = range else { return self.sweep_later(slot) };
            let range = KeyRange::new(start, end);
            if compacts && let Err(error) = engine.compact_range(Cf::Write, &range) {
                return self.sweep_failed(slot, &error.to_string());
            }
            collecting.sweep = Some(Sweep::new(range, core.calls.gc().state().used()));
        }
        let sweep = collecting.sweep.as_mut().expect("just put there");
        let step = match sweep.step(&*engine.snapshot(), STEP_RECORDS) {
            Ok(step) => step,
            Err(error) => return self.sweep_failed(slot, &error.to_string()),
        };
        if !step.batch.is_empty()
            && let Err(error) = engine.write(&step.batch)
        {
            return self.stop_on(slot, &error.to_string());
        }
        self.totals.collected += step.gone;
        self.sweep_later(slot);
    }

    /// The sweep leaves out a region with a damaged file.
    fn sweep_failed(&mut self, slot: Slot, error: &str) {
        assert!(names_damage(error), "the engine works: node {slot}: {error}");
        if let Some(core) = self.nodes[slot].core() {
            core.collecting.sweep = None;
        }
        self.sweep_later(slot);
    }

    /// The latest safe point known to a running store.
    pub(crate) fn last_safe_point(&mut self) -> TimeStamp {
        let cores = self.nodes.iter_mut().filter_map(|node| node.core());
        cores.map(|core| core.calls.gc().state().told().all).max().unwrap_or_default()
    }
}
