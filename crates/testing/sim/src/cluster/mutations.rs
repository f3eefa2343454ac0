//! The check of the checks: clusters that break one rule on purpose must be found. Seeds search
//! first; the scripted scenarios follow, for situations that seeds seldom reach.

use std::fmt;
use std::time::{Duration, Instant};

use base::rule;
use store::ShardConfig;

use super::faults::Fault;
use super::plan::Plan;
use super::{Options, run_caught, scenarios};
use crate::Broken;

/// The scripted scenarios are played when so many seeds have found nothing.
const SEEDS_BEFORE_SCRIPTS: u64 = 20;

/// A rule that every node breaks on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// Of `storage`, `store` or `placement`.
    Store(rule::Rule),
    /// Of `raft`.
    Raft(raft::Rule),
    /// Of `txn`.
    Txn(rule::Rule),
    /// Of backups, and of the history that garbage collection keeps.
    Backup(rule::Rule),
    /// Of etcd's API.
    Etcd(rule::Rule),
    /// Of the change feed.
    Feed(rule::Rule),
    /// Of users, and of encryption at rest.
    Security(rule::Rule),
}

impl Mutation {
    /// Every mutation whose switch is in this build.
    pub fn all() -> Vec<Self> {
        let built = |rules: &'static [rule::Rule]| {
            rules.iter().copied().filter(|rule| rule.can_be_broken())
        };
        let store = built(rule::Rule::OF_STORE).map(Self::Store);
        let raft = raft::Rule::ALL.into_iter().map(Self::Raft);
        let txn = built(rule::Rule::OF_TXN).map(Self::Txn);
        let backup = built(rule::Rule::OF_BACKUP).map(Self::Backup);
        let etcd = built(rule::Rule::OF_ETCD).map(Self::Etcd);
        let feed = built(rule::Rule::OF_FEED).map(Self::Feed);
        let security = built(rule::Rule::OF_SECURITY).map(Self::Security);
        store.chain(txn).chain(backup).chain(etcd).chain(feed).chain(security).chain(raft).collect()
    }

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

    /// Its name.
    pub fn name(self) -> String {
        match self {
            Self::Store(rule) => format!("{rule:?}"),
            Self::Raft(rule) => format!("raft {rule:?}"),
            Self::Txn(rule) => format!("txn {rule:?}"),
            Self::Backup(rule) => format!("backup {rule:?}"),
            Self::Etcd(rule) => format!("etcd {rule:?}"),
            Self::Feed(rule) => format!("feed {rule:?}"),
            Self::Security(rule) => format!("security {rule:?}"),
        }
    }
}

/// While it is there, this thread breaks the rule.
pub(crate) struct Breaking;

impl Breaking {
    pub(crate) fn new(mutation: Option<Mutation>) -> Self {
        rule::break_rule(match mutation {
            Some(
                Mutation::Store(broken)
                | Mutation::Txn(broken)
                | Mutation::Backup(broken)
                | Mutation::Etcd(broken)
                | Mutation::Feed(broken)
                | Mutation::Security(broken),
            ) => Some(broken),
            _ => None,
        });
        Self
    }
}

impl Drop for Breaking {
    fn drop(&mut self) {
        rule::break_rule(None);
    }
}

/// Tells a shard which rule of raft its replicas break.
pub(crate) fn prepare(plan: &Plan, config: &mut ShardConfig) {
    if let Some(Mutation::Raft(broken)) = plan.options.breaks {
        config.breaks = Some(broken);
    }
}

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
    let has_scripts =
        !matches!(mutation, Mutation::Backup(_) | Mutation::Feed(_) | Mutation::Security(_));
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
