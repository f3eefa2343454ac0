//! Directed scenarios: those of the teaching store's suite under their own names, the bootstrap of
//! a cluster interrupted everywhere, and known bugs of the reference system.
//!
//! | kind | file |
//! | --- | --- |
//! | the generic test with all its flags (2B, 2C, 3B) | `generic` |
//! | single stories (a partition, a snapshot, members, a split) | `stories` |
//! | a node stops after each effect of the bootstrap, with its power or alone | `bootstrap` |
//! | an unsafe recovery, growth from one voter | `disasters` |
//! | damaged files, and their repair | `damage` |
//! | known bugs, under the faults that exposed them | `known_bugs`, `known_txn_bugs` |
//! | known bugs of merges and of sleep, step by step | `merges` |

mod bootstrap;
mod damage;
mod disasters;
mod generic;
mod known_bugs;
mod known_txn_bugs;
mod merges;
mod script;
mod stories;

use std::collections::BTreeSet;
use std::sync::Arc;

use self::script::Script;
use super::plan::options::{Options, Story};
use super::run::run_caught;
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

impl Scenario {
    /// Runs it, up to the first seed that fails.
    pub fn run(&self) -> Result<(), Broken> {
        (0..self.seeds).try_for_each(|seed| run_caught(seed, &self.options).map(drop))
    }

    /// The command that reruns a seed of the scenario with a trace.
    pub fn again(&self, seed: u64) -> String {
        format!("./x sim --scenario {} --seed {seed} --trace", self.name)
    }

    /// A story, on so many nodes with nothing else going on.
    fn story(name: &str, nodes: usize, story: Story, seeds: u64) -> Self {
        let options = Options {
            nodes: Some(nodes),
            clients: Some(0),
            faults: BTreeSet::new(),
            admin: BTreeSet::new(),
            transactions: Some(false),
            etcd: Some(false),
            story: Some(story),
            ..Options::default()
        };
        Self { name: name.to_owned(), options, seeds }
    }
}

/// A story's name, node count and script.
type Told = (&'static str, usize, fn(&mut Script));

fn told(stories: &[Told]) -> Vec<Scenario> {
    let scenario = |&(name, nodes, tell): &Told| {
        let story = Story(Arc::new(move |seed, options| {
            let mut script = Script::new(seed, options);
            tell(&mut script);
            script.sim.end(seed)
        }));
        Scenario::story(name, nodes, story, STORY_SEEDS)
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
    all.extend(bootstrap::all());
    all.extend(known_bugs::all());
    all.extend(merges::all());
    all.extend(known_txn_bugs::all());
    all
}
