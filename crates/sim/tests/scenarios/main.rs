//! The directed scenarios, all of them in one process. `./x sim --scenario NAME` runs one.

use pontoon_sim::cluster::scenarios;
use pontoon_sim::peak_memory_mib;

/// All scenarios together, one after the other, fit into so much memory.
const MEMORY_MIB_MAX: u64 = 1 << 10;

#[test]
fn every_scenario_ends_well() {
    let mut broken = Vec::new();
    let all = scenarios::all();
    assert!(all.len() > 50, "{}", all.len());
    for scenario in all {
        if let Err(failure) = scenario.run() {
            let again = scenario.again(failure.seed);
            broken.push(format!("{}: {failure}\n  again: {again}", scenario.name));
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
    let peak = peak_memory_mib().expect("Linux says so");
    assert!(peak < MEMORY_MIB_MAX, "{peak} MiB: something of earlier scenarios is kept");
}
