//! PD's named checkers, and the pauses of checkers and schedulers.
//!
//! Importers and users pause a checker or scheduler so that regions do not move during their work.
//! A pause expires by itself. Pauses are kept in memory only, and are lost when another placement
//! driver takes over.

use std::collections::BTreeMap;
use std::time::Duration;

use base::Instant;

use crate::need::Need;

/// A checker of regions, by PD's name. The table in `schedule` does the work of PD's six checkers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Checker {
    /// Leaves joint states.
    JointState,
    /// Makes voters of learners.
    Learner,
    /// Merges small regions.
    Merge,
    /// Adds and removes copies.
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
pub(crate) struct Pauses(BTreeMap<&'static str, (Instant, Instant)>);

impl Pauses {
    /// Pauses `name` for `time`, starting now. A zero duration ends the pause.
    pub(crate) fn pause(&mut self, name: &'static str, time: Duration, now: Instant) {
        match time {
            Duration::ZERO => self.0.remove(name),
            time => self.0.insert(name, (now, now + time)),
        };
        assert_eq!(self.pause_of(name, now).is_some(), time > Duration::ZERO, "{name}");
    }

    /// Start and end of the pause of `name`, if it is paused now.
    pub(crate) fn pause_of(&self, name: &str, now: Instant) -> Option<(Instant, Instant)> {
        self.0.get(name).copied().filter(|(_, until)| now < *until)
    }

    /// Whether any checker in `checkers` is paused.
    pub(crate) fn any(&self, checkers: &[Checker], now: Instant) -> bool {
        checkers.iter().any(|checker| self.pause_of(checker.name(), now).is_some())
    }

    /// Whether a checker that is responsible for `need` is paused.
    pub(crate) fn forbid(&self, need: Need, now: Instant) -> bool {
        let by = match need {
            Need::LeaveJoint => &[Checker::JointState][..],
            Need::Promote(_) | Need::PromoteBoth(..) => {
                &[Checker::Learner, Checker::Replica, Checker::Rule]
            }
            Need::AddLearner(_) | Need::Demote(_) | Need::Remove(_) | Need::TransferLeader(_) => {
                &[Checker::Replica, Checker::Rule]
            }
        };
        self.any(by, now)
    }
}
