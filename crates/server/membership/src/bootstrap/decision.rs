//! The decision of an empty node: found a cluster, join one, or wait.
//!
//! Silence never counts as empty, and no time-out decides. A node founds only if all of this holds
//! in two rounds in a row:
//!
//! 1. Every named node answers as empty, and no two names lead to one process.
//! 2. All nodes have the same list, and so agree on the first address, whose node is the founder.
//!    They have the same API version too, which the founder fixes for good.
//! 3. All find this process at the first address. So a second process that takes the address for
//!    its own does not found too, and the others can reach the founder.
//!
//! A node joins only the cluster of a store that owns the name at which it answers. A name may lag
//! behind, and lead to the node of another cluster that has got the IP address since.
//!
//! A ticket ends before its node takes an identity. Equal tickets in both rounds therefore prove
//! that all nodes were empty at the same moment, and not merely one after another.

use base::ClusterId;
use config::named_nodes;
use serde::{Deserialize, Serialize};

/// A random number for one stretch of time in which one process has no identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ticket(pub(super) u64);

/// The answer of an empty node. Nodes of other releases read these fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Empty {
    pub(super) ticket: Ticket,
    /// The named nodes, sorted.
    pub(super) join: Vec<String>,
    pub(super) api_version: String,
    /// The ticket that the node last found at the first address.
    pub(super) first: Option<Ticket>,
}

/// The result of a question to one address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// No usable answer, and the cause.
    Silent(String),
    Empty(Empty),
    Member(Member),
}

/// The answer of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) cluster: ClusterId,
    pub(super) advertise: String,
    /// The store's own list of `--join`. Earlier releases do not tell it.
    pub(super) join: Option<Vec<String>>,
}

impl Member {
    /// Whether `name` is meant for this store: the store advertises it, or has it in its own list
    /// and advertises no other name of that list.
    fn owns(&self, name: &str) -> bool {
        let is_listed =
            |name: &str| self.join.iter().flatten().any(|it| it.eq_ignore_ascii_case(name));
        self.advertise.eq_ignore_ascii_case(name) || is_listed(name) && !is_listed(&self.advertise)
    }

    /// Whether a store without a list is vouched for by a second store of its cluster.
    fn has_witness(&self, answers: &[Answer]) -> bool {
        let is_second = |it: &Member| it.cluster == self.cluster && it.advertise != self.advertise;
        self.join.is_none()
            && answers.iter().any(|it| matches!(it, Answer::Member(it) if is_second(it)))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Found,
    /// This cluster, of the node at this address.
    Join(ClusterId, String),
    /// The reason, for the log.
    Wait(String),
}

/// The rounds of one ticket. A round begins after the last round was judged.
pub(super) struct DiscoveryRounds {
    own: Empty,
    /// The tickets of the last round, if that round allowed a founding.
    agreed: Option<Vec<Ticket>>,
}

impl DiscoveryRounds {
    pub(super) fn new(ticket: Ticket, join: &[String], api_version: &str) -> Self {
        assert!(!join.is_empty(), "a roll call needs names");
        let (join, api_version) = (named_nodes(join), api_version.to_owned());
        Self { own: Empty { ticket, join, api_version, first: None }, agreed: None }
    }

    /// The answer that the node gives in the roll calls of other nodes.
    pub(super) fn own(&self) -> &Empty {
        &self.own
    }

    /// Judges a round: an answer for each named node, in their order.
    pub(super) fn judge(&mut self, answers: &[Answer]) -> Verdict {
        assert_eq!(answers.len(), self.own.join.len(), "one answer for each named node");
        self.own.first = match &answers[0] {
            Answer::Empty(first) => Some(first.ticket),
            Answer::Silent(_) | Answer::Member(_) => None,
        };
        let earlier = self.agreed.take();
        if let Some(verdict) = self.existing_cluster(answers) {
            return verdict;
        }
        match self.agreement(answers) {
            Ok(tickets) if earlier.as_ref() == Some(&tickets) => Verdict::Found,
            Ok(tickets) => {
                self.agreed = Some(tickets);
                Verdict::Wait("all named nodes are empty, and are asked once more".to_owned())
            }
            Err(reason) => Verdict::Wait(reason),
        }
    }

    fn existing_cluster(&self, answers: &[Answer]) -> Option<Verdict> {
        let mut members = self.own.join.iter().zip(answers).filter_map(|(at, it)| match it {
            Answer::Member(member) if member.owns(at) || member.has_witness(answers) => {
                Some((at, &member.cluster))
            }
            _ => None,
        });
        let (address, cluster) = members.next()?;
        Some(match members.find(|(_, other)| *other != cluster) {
            None => Verdict::Join(*cluster, address.clone()),
            Some((other_address, other)) => Verdict::Wait(format!(
                "{address} is of cluster {cluster}, but {other_address} of cluster {other}: stop \
                 the wrong one, or name the nodes of one cluster"
            )),
        })
    }

    /// The tickets of all named nodes if this node may found, or else the obstacle.
    fn agreement(&self, answers: &[Answer]) -> Result<Vec<Ticket>, String> {
        let Empty { ticket, join, api_version, first } = &self.own;
        let mut empty: Vec<(&String, &Empty)> = Vec::new();
        let mut obstacles = Vec::new();
        for (address, answer) in join.iter().zip(answers) {
            match answer {
                Answer::Empty(other) if other.join != *join => obstacles.push(format!(
                    "{address} has --join {}, and all nodes need the same list",
                    other.join.join(",")
                )),
                Answer::Empty(other) if other.api_version != *api_version => {
                    obstacles.push(format!(
                        "{address} has API version {} and this node {api_version}: give all nodes \
                         the same --api-version",
                        other.api_version
                    ));
                }
                Answer::Empty(other) => {
                    let twin = empty.iter().find(|(_, known)| known.ticket == other.ticket);
                    obstacles
                        .extend(twin.map(|(at, _)| format!("{at} and {address} are one node")));
                    empty.push((address, other));
                }
                Answer::Silent(cause) => obstacles.push(format!("{address}: {cause}")),
                Answer::Member(Member { cluster, advertise, .. }) => obstacles.push(format!(
                    "{address} leads to a store of cluster {cluster} that advertises {advertise}: \
                     the name may be outdated; to join that cluster, name {advertise} in --join"
                )),
            }
        }
        if !obstacles.is_empty() {
            let is_named = empty.iter().any(|(_, other)| other.ticket == *ticket);
            obstacles.extend((!is_named).then(|| "no address of --join leads here".to_owned()));
            return Err(obstacles.join("; "));
        }
        if *first != Some(*ticket) {
            return Err(format!("all named nodes are empty, and {} is to found", join[0]));
        }
        match empty.iter().find(|(_, other)| other.first != Some(*ticket)) {
            Some((address, _)) => Err(format!("{address} has not found this node at {}", join[0])),
            None => Ok(empty.iter().map(|(_, other)| other.ticket).collect()),
        }
    }
}
