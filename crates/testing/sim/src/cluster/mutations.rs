//! The check of the checks: clusters that break one rule on purpose must be found. Seeds search
//! first; the scripted scenarios follow, for situations that seeds seldom reach.

use std::fmt;
use std::time::{Duration, Instant};

use base::rule;

use super::plan::kinds::Fault;
use super::plan::mutation::Mutation;
use super::plan::options::Options;
use super::run::run_caught;
use super::scenarios;
use crate::Broken;

/// The scripted scenarios are played when so many seeds have found nothing.
const SEEDS_BEFORE_SCRIPTS: u64 = 20;

/// How the hunt for one broken rule went.
#[derive(Clone, Debug)]
pub struct Hunt {
    /// The rule that every node broke.
    pub mutation: Mutation,
    /// Seeds that were run.
    pub seeds: u64,
    /// The processor time that the seeds took.
    pub took: Duration,
    /// The scenario that exposed the mutation, if no seed did.
    pub scenario: Option<String>,
    /// The failure that exposed the mutation, if found.
    pub found: Option<Broken>,
}

/// Runs seeds until a run exposes the broken rule, or for `limit` of processor time, since other
/// processes may share the machine.
pub fn hunt(mutation: Mutation, limit: Duration) -> Hunt {
    let options = Options { breaks: Some(mutation), ..mutation.options() };
    let has_scripts = !matches!(
        mutation,
        Mutation::Backup(_) | Mutation::Feed(_) | Mutation::Security(_) | Mutation::Serializable(_)
    );
    let began = Instant::now();
    let before = processor_time();
    let mut seeds = 0;
    loop {
        let mut found = run_caught(seeds, &options).err();
        let mut scenario = None;
        seeds += 1;
        if found.is_none() && seeds == SEEDS_BEFORE_SCRIPTS && has_scripts {
            (scenario, found) = play_scripts(mutation).unzip();
        }
        let took = match (before, processor_time()) {
            (Some(before), Some(now)) => now.saturating_sub(before),
            _ => began.elapsed(),
        };
        if found.is_some() || took >= limit {
            return Hunt { mutation, seeds, took, scenario, found };
        }
    }
}

/// The first scripted scenario that fails under the mutation, and its failure.
fn play_scripts(mutation: Mutation) -> Option<(String, Broken)> {
    scenarios::scripted().into_iter().find_map(|mut scenario| {
        scenario.options.breaks = Some(mutation);
        let broken = scenario.run().err()?;
        Some((scenario.name, broken))
    })
}

/// The processor time of this thread as the system counts it, with a resolution of 10 ms.
fn processor_time() -> Option<Duration> {
    let stat = std::fs::read_to_string("/proc/thread-self/stat").ok()?;
    // The name, in brackets, may hold anything; user and system time are the 12th and 13th behind.
    let (_, fields) = stat.rsplit_once(')')?;
    let times = fields.split_whitespace().skip(11).take(2).map(|field| field.parse::<u64>().ok());
    let ticks = times.sum::<Option<u64>>()?;
    Some(Duration::from_millis(10 * ticks))
}

impl fmt::Display for Hunt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rule = self.mutation.name();
        let seconds = self.took.as_secs_f64();
        write!(f, "| {rule:<31} | {:>5} | {seconds:>7.1} | ", self.seeds)?;
        match &self.found {
            None => write!(f, "not found |"),
            Some(broken) => {
                let line: String =
                    broken.what.lines().next().unwrap_or_default().chars().take(70).collect();
                let who = if broken.is_of_core() { "itself: " } else { "" };
                let scenario = self.scenario.as_ref().map(|name| format!(" ({name})"));
                write!(f, "{who}{line}{} |", scenario.unwrap_or_default())
            }
        }
    }
}

impl Mutation {
    /// The runs whose clients depend on the rule.
    fn options(self) -> Options {
        match self {
            Self::Store(rule::Rule::FlushBeforeLogShrinks) => {
                Options { unlogged: Some(true), ..Options::default() }
            }
            Self::Store(rule::Rule::MarkBeforeDrop) => {
                let faults = [Fault::FileDamage, Fault::PowerLossMidTurn].into();
                Options { faults, ..Options::default() }
            }
            Self::Store(_) | Self::Raft(_) => Options::default(),
            Self::Txn(_) => Options { transactions: Some(true), ..Options::default() },
            Self::Serializable(_) => Options { serializable: true, ..Options::default() },
            Self::Backup(_) => Options { backups: true, ..Options::default() },
            Self::Etcd(_) => Options::etcd(),
            // Only a leader whose store's thread stands still outlives its term.
            Self::Feed(rule::Rule::ResolveAsLeader) => {
                let faults = [Fault::Stall].into();
                Options { changes: true, nodes: Some(3), faults, ..Options::default() }
            }
            Self::Feed(_) => Options { changes: true, ..Options::default() },
            Self::Security(_) => Options { encryption: Some(true), ..Options::etcd() },
        }
    }
}
