//! PD's named checkers, and the pauses of checkers and schedulers.
//!
//! Importers and users pause a checker or scheduler so that regions do not move during their work.
//! A pause expires by itself. Pauses are kept in memory only, and are lost when another placement
//! driver takes over.

use std::collections::BTreeMap;
use std::time::Duration;

use base::Instant;

use super::Config;

/// A checker of regions, by PD's name. The table of `schedule` does the work of PD's six checkers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Checker {
    /// Leaves joint states.
    JointState,
    /// Makes voters of learners.
    Learner,
    /// Merges small regions.
    Merge,
    /// Adds and removes replicas.
    Replica,
    /// PD's checker for placement rules; here an alias of `Replica`.
    Rule,
    /// Splits regions at the borders of rules and labels.
    Split,
}

impl Checker {
    /// Every checker.
    pub const ALL: [Checker; 6] =
        [Self::JointState, Self::Learner, Self::Merge, Self::Replica, Self::Rule, Self::Split];

    /// As PD spells it.
    pub fn name(self) -> &'static str {
        match self {
            Self::JointState => "joint-state",
            Self::Learner => "learner",
            Self::Merge => "merge",
            Self::Replica => "replica",
            Self::Rule => "rule",
            Self::Split => "split",
        }
    }

    /// The checker of this name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|checker| checker.name() == name)
    }
}

/// Start and end of each pause, by the name of the checker or scheduler.
#[derive(Debug, Default)]
pub(super) struct Pauses(BTreeMap<&'static str, (Instant, Instant)>);

impl Pauses {
    /// Pauses `name` for `time`, starting now. A zero duration ends the pause.
    pub(super) fn pause(&mut self, name: &'static str, time: Duration, now: Instant) {
        match time {
            Duration::ZERO => self.0.remove(name),
            time => self.0.insert(name, (now, now + time)),
        };
        assert_eq!(self.pause_of(name, now).is_some(), time > Duration::ZERO, "{name}");
    }

    /// Start and end of the pause of `name`, if it is paused now.
    pub(super) fn pause_of(&self, name: &str, now: Instant) -> Option<(Instant, Instant)> {
        self.0.get(name).copied().filter(|(_, until)| now < *until)
    }
}

impl Config {
    /// Pauses a checker for `time`; a zero duration resumes the checker.
    pub(crate) fn pause_checker(&mut self, checker: Checker, time: Duration, now: Instant) {
        self.pauses.pause(checker.name(), time, now);
    }

    /// Whether scheduling is not halted, and none of `checkers` is paused.
    pub(crate) fn checks(&self, checkers: &[Checker], now: Instant) -> bool {
        !self.settings.halt && !checkers.iter().any(|checker| self.is_paused(checker.name(), now))
    }

    /// Whether the checker or scheduler of this name is paused.
    pub(crate) fn is_paused(&self, name: &str, now: Instant) -> bool {
        self.pauses.pause_of(name, now).is_some()
    }
}
