//! A cluster is founded, and its founder stops after each effect of its first start in turn. When
//! it starts again there is one cluster, with one first region.

use std::sync::Arc;

use super::Scenario;
use crate::cluster::plan::options::{Options, RunReport, Story};
use crate::cluster::platform::ms;
use crate::cluster::run::Simulation;
use crate::cluster::run::heal::HEAL_LIMIT;

/// Effects after the bootstrap after which nothing new is met. A step of a task is one, too.
const EFFECTS_ENOUGH: u64 = 220;

pub(super) fn all() -> Vec<Scenario> {
    let scenario = |name, power| {
        let story = Story(Arc::new(move |effects, options| run(effects, power, options)));
        Scenario::story(name, 3, story, EFFECTS_ENOUGH)
    };
    vec![
        scenario("founder_stops_after_each_effect_a03_a04", false),
        scenario("founder_loses_power_after_each_effect_a03_a04", true),
    ]
}

/// The seed is the number of effects.
fn run(effects: u64, power: bool, options: &Options) -> RunReport {
    let mut sim = Simulation::new(effects, options);
    sim.world.nodes[0].doomed = Some((effects as u32, power));
    sim.begin();
    let end = sim.world.now() + ms(2_000);
    sim.run_until(end);
    let limit = sim.world.now() + HEAL_LIMIT;
    sim.until_well(limit);
    let led = sim.world.led().expect("it is well");
    assert_eq!(led.len(), 2, "one first region: {led:?}");
    sim.end(effects)
}
