//! Each directed scenario as a test of its own.

use libtest_mimic::{Arguments, Trial};
use pontoon_sim::cluster::scenarios::{self, Scenario};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn trial(scenario: Scenario) -> Trial {
    Trial::test(scenario.name.clone(), move || {
        let again = |seed| scenario.again(seed);
        scenario.run().map_err(|broken| format!("{broken}\nagain: {}", again(broken.seed)).into())
    })
}

fn main() {
    let all = scenarios::all();
    assert!(all.len() > 50, "{}", all.len());
    libtest_mimic::run(&Arguments::from_args(), all.into_iter().map(trial).collect()).exit();
}
