//! Directed scenarios: those of the teaching store's suite under their own names, the founding of a
//! cluster interrupted everywhere, and known bugs of the reference system.
//!
//! | kind | file |
//! | --- | --- |
//! | the generic test with all its flags (2B, 2C, 3B) | `generic` |
//! | single stories (a partition, a snapshot, members, a split) | `stories` |
//! | a node stops after each effect of the bootstrap, with its power or alone | `founding` |
//! | an unsafe recovery, growth from one voter | `disasters` |
//! | damaged files, and their repair | `damage` |
//! | known bugs, under the faults that exposed them | `known_bugs`, `known_txn_bugs` |
//! | known bugs of merges and of sleep, step by step | `merges` |

mod damage;
mod disasters;
mod founding;
mod generic;
mod known_bugs;
mod known_txn_bugs;
mod merges;
mod script;
mod stories;

use std::collections::BTreeSet;
use std::fmt;

use self::script::Script;
use super::{Options, RunReport};
use crate::Broken;

/// Seeds of a story.
const STORY_SEEDS: u64 = 2;

/// A scenario.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Its name.
    pub name: String,
    /// How its runs go.
    pub options: Options,
    /// The scenario runs the seeds below this number.
    pub seeds: u64,
}

/// A scripted course of events, which replaces the events that the seed would decide.
#[derive(Clone, Copy)]
pub struct Story(Plot);

#[derive(Clone, Copy)]
enum Plot {
    /// Step by step.
    Script(fn(&mut Script)),
    /// The founder stops after so many effects of its first start as the seed says, with its power
    /// or alone.
    Bootstrap { power: bool },
}

impl fmt::Debug for Story {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Story")
    }
}

impl Story {
    /// Tells it.
    pub(super) fn tell(self, seed: u64, options: &Options) -> RunReport {
        match self.0 {
            Plot::Script(tell) => {
                let mut script = Script::new(seed, options);
                tell(&mut script);
                script.end(seed)
            }
            Plot::Bootstrap { power } => founding::run(seed, power, options),
        }
    }
}

impl Scenario {
    /// Runs it, up to the first seed that fails.
    pub fn run(&self) -> Result<(), Broken> {
        (0..self.seeds).try_for_each(|seed| super::run_caught(seed, &self.options).map(drop))
    }

    /// The command that reruns a seed of the scenario with a trace.
    pub fn again(&self, seed: u64) -> String {
        format!("./x sim --scenario {} --seed {seed} --trace", self.name)
    }

    /// A story, on so many nodes with nothing else going on.
    fn story(name: &str, nodes: usize, plot: Plot, seeds: u64) -> Self {
        let options = Options {
            nodes: Some(nodes),
            clients: Some(0),
            faults: BTreeSet::new(),
            admin: BTreeSet::new(),
            transactions: Some(false),
            etcd: Some(false),
            story: Some(Story(plot)),
            ..Options::default()
        };
        Self { name: name.to_owned(), options, seeds }
    }
}

/// A story's name, node count and script.
type Told = (&'static str, usize, fn(&mut Script));

fn told(stories: &[Told]) -> Vec<Scenario> {
    let scenario = |(name, nodes, tell): &Told| {
        Scenario::story(name, *nodes, Plot::Script(*tell), STORY_SEEDS)
    };
    stories.iter().map(scenario).collect()
}

/// The scenarios that follow a script.
#[cfg(feature = "mutations")]
pub(super) fn scripted() -> Vec<Scenario> {
    [stories::all(), merges::all(), damage::all()].concat()
}

/// Every scenario.
pub fn all() -> Vec<Scenario> {
    let mut all = generic::all();
    all.extend(stories::all());
    all.extend(disasters::all());
    all.extend(damage::all());
    all.extend(founding::all());
    all.extend(known_bugs::all());
    all.extend(merges::all());
    all.extend(known_txn_bugs::all());
    all
}
