//! The types of placement rules. Rows store the same values.

use base::KeyRange;
use bytes::Bytes;
use prost::{Enumeration, Message};
use proto::metapb::StoreLabel;

use crate::labels::{is_exclusive, value_of};

/// The role of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum RuleRole {
    /// Votes, and may lead.
    Voter = 0,
    /// Leads the region.
    Leader = 1,
    /// Votes, but does not lead.
    Follower = 2,
    /// Has no vote.
    Learner = 3,
}

/// How the values of a constraint are meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum ConstraintOp {
    /// The label has one of the values.
    In = 0,
    /// It has none of them; a store without the label fits.
    NotIn = 1,
    /// The store has the label.
    Exists = 2,
    /// The store lacks the label.
    NotExists = 3,
}

/// A condition on a store's labels.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct LabelConstraint {
    /// The label's name.
    #[prost(string, tag = "1")]
    pub key: String,
    /// How the values are meant.
    #[prost(enumeration = "ConstraintOp", tag = "2")]
    pub op: i32,
    /// Values of the label.
    #[prost(string, repeated, tag = "3")]
    pub values: Vec<String>,
}

impl LabelConstraint {
    fn holds(&self, labels: &[StoreLabel]) -> bool {
        let value = value_of(labels, &self.key);
        let is_one = || value.is_some_and(|value| self.values.iter().any(|one| one == value));
        match self.op() {
            ConstraintOp::In => is_one(),
            ConstraintOp::NotIn => !is_one(),
            ConstraintOp::Exists => value.is_some(),
            ConstraintOp::NotExists => value.is_none(),
        }
    }
}

/// A placement rule.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PlacementRule {
    /// Its group.
    #[prost(string, tag = "1")]
    pub group: String,
    /// Its name in the group.
    #[prost(string, tag = "2")]
    pub id: String,
    /// Its place in the group: lower ones apply first.
    #[prost(int64, tag = "3")]
    pub index: i64,
    /// Rules of the group that apply before it count for nothing in its range.
    #[prost(bool, tag = "4")]
    pub overrides: bool,
    /// The first of its keys, in the form in which regions are split.
    #[prost(bytes = "bytes", tag = "5")]
    pub start: Bytes,
    /// The exclusive end key of the rule; empty if unbounded.
    #[prost(bytes = "bytes", tag = "6")]
    pub end: Bytes,
    /// The role of the replicas.
    #[prost(enumeration = "RuleRole", tag = "7")]
    pub role: i32,
    /// How many replicas.
    #[prost(uint32, tag = "8")]
    pub count: u32,
    /// Conditions on the replicas' stores; a store must meet every condition.
    #[prost(message, repeated, tag = "9")]
    pub constraints: Vec<LabelConstraint>,
    /// The labels by which the replicas are kept apart, from the widest place to the narrowest.
    #[prost(string, repeated, tag = "10")]
    pub location_labels: Vec<String>,
    /// No two replicas in one place of this label; empty: if it cannot be helped.
    #[prost(string, tag = "11")]
    pub isolation_level: String,
    /// How often it was changed, and when it was made: kept for those that ask.
    #[prost(uint64, tag = "12")]
    pub version: u64,
    /// See above; seconds since 1970.
    #[prost(uint64, tag = "13")]
    pub create_timestamp: u64,
    /// The rule applies from and up to the next encoded keys, and regions are split there.
    #[prost(bool, tag = "14")]
    pub is_rounded: bool,
}

impl PlacementRule {
    /// The keys to which the rule applies.
    pub fn keys(&self) -> KeyRange {
        super::book::keys_between(&self.start, &self.end, self.is_rounded)
    }
}

/// A group of rules.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RuleGroup {
    /// Its name.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Its place among the groups: lower ones apply first.
    #[prost(int64, tag = "2")]
    pub index: i64,
    /// Whether this group's rules override earlier groups in the ranges that the rules cover.
    #[prost(bool, tag = "3")]
    pub overrides: bool,
}

/// A rule's requirements without its name and key range, so that many rules can share a value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ask {
    pub(crate) role: RuleRole,
    pub(crate) count: usize,
    pub(crate) constraints: Vec<LabelConstraint>,
    pub(crate) location_labels: Vec<String>,
    pub(crate) isolation_level: String,
}

impl Ask {
    pub(crate) fn of(rule: &PlacementRule) -> Self {
        Self {
            role: rule.role(),
            count: rule.count as usize,
            constraints: rule.constraints.clone(),
            location_labels: rule.location_labels.clone(),
            isolation_level: rule.isolation_level.clone(),
        }
    }

    pub(crate) fn votes(&self) -> bool {
        self.role != RuleRole::Learner
    }

    /// Whether the replicas are kept apart by all labels and at the level of `other`.
    pub(super) fn spreads_like(&self, other: &Self) -> bool {
        let has =
            |name: &String| self.location_labels.iter().any(|it| it.eq_ignore_ascii_case(name));
        let level = &other.isolation_level;
        other.location_labels.iter().all(has)
            && (level.is_empty() || level.eq_ignore_ascii_case(&self.isolation_level))
    }

    /// Whether a store with these labels may hold one of the replicas. One with an exclusive label
    /// is there only for rules that name it.
    pub(crate) fn allows(&self, labels: &[StoreLabel]) -> bool {
        let names = |label: &StoreLabel| {
            self.constraints.iter().any(|one| one.key.eq_ignore_ascii_case(&label.key))
        };
        let mut exclusive = labels.iter().filter(|label| is_exclusive(label));
        exclusive.all(names) && self.constraints.iter().all(|one| one.holds(labels))
    }

    /// For people.
    pub(crate) fn text(&self) -> String {
        let role = self.role.name();
        let constraints: Vec<String> = self.constraints.iter().map(LabelConstraint::text).collect();
        match constraints.is_empty() {
            true => role.to_owned(),
            false => format!("{role} where {}", constraints.join(" and ")),
        }
    }
}

impl LabelConstraint {
    fn text(&self) -> String {
        let Self { key, values, .. } = self;
        match self.op() {
            ConstraintOp::In => format!("{key} is {}", values.join(" or ")),
            ConstraintOp::NotIn => format!("{key} is not {}", values.join(" or ")),
            ConstraintOp::Exists => format!("there is a label {key}"),
            ConstraintOp::NotExists => format!("there is no label {key}"),
        }
    }
}

impl RuleRole {
    /// As PD spells it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Learner => "learner",
        }
    }

    /// The role of this name.
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::Voter, Self::Leader, Self::Follower, Self::Learner];
        all.into_iter().find(|role| role.name() == name)
    }
}

impl ConstraintOp {
    /// As PD spells it.
    pub fn name(self) -> &'static str {
        match self {
            Self::In => "in",
            Self::NotIn => "notIn",
            Self::Exists => "exists",
            Self::NotExists => "notExists",
        }
    }

    /// The operator with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::In, Self::NotIn, Self::Exists, Self::NotExists]
            .into_iter()
            .find(|o| o.name() == name)
    }
}
