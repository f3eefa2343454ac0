//! A cluster is founded, and its founder stops after each effect of its first start in turn. When
//! it starts again there is one cluster, with one first region.

use crate::cluster::heal::HEAL_LIMIT;
use crate::cluster::world::{World, ms};
use crate::cluster::{Options, RunReport};

use super::{Plot, Scenario};

/// Effects after the founding after which nothing new is met. A step of a task is one, too.
const EFFECTS_ENOUGH: u64 = 220;

pub(super) fn all() -> Vec<Scenario> {
    let scenario =
        |name, power| Scenario::story(name, 3, Plot::Bootstrap { power }, EFFECTS_ENOUGH);
    vec![
        scenario("founder_stops_after_each_effect_a03_a04", false),
        scenario("founder_loses_power_after_each_effect_a03_a04", true),
    ]
}

/// The seed is the number of effects.
pub(super) fn run(effects: u64, power: bool, options: &Options) -> RunReport {
    let mut world = World::new(effects, options);
    world.nodes[0].doomed = Some((effects as u32, power));
    world.begin();
    let end = world.now() + ms(2_000);
    world.run_until(end);
    let limit = world.now() + HEAL_LIMIT;
    world.until_well(limit);
    let led = world.led().expect("it is well");
    assert_eq!(led.len(), 2, "one first region: {led:?}");
    world.heal();
    world.into_report(effects)
}
