//! Messages between the peers of one group.
//!
//! A closed enum: what cannot be meant cannot be written. Turning it into bytes is the transport's
//! business.
//!
//! | request | answered by | the answer leaves |
//! | --- | --- | --- |
//! | `PreVote` | `PreVoteResponse` | as soon as the own term is durable |
//! | `Vote` | `VoteResponse` | once the vote is durable |
//! | `Append` | `AppendResponse` | once the entries are durable |
//! | `Heartbeat` | `HeartbeatResponse` | as soon as the own term is durable |
//! | `ReadIndex` | `ReadIndexResponse` | once a round of heartbeats came back |
//! | `TransferLeader` | `TimeoutNow`, to the one who shall lead | once that one has the whole log |
//! | `TimeoutNow` | a `Vote` | once the own vote is durable |
//! | `Snapshot` | `AppendResponse` | once the snapshot is installed |
//! | `SnapshotRequest` | `Snapshot` | once the driver has made one |
//! | `Propose` | nothing | |
//! | `Quiesce` | nothing if all is well, else `HeartbeatResponse` | at once |
//! | `PreVote`, `Vote` | `Committed`, beside a refusal | as soon as the own term is durable |
//! | any of an old term | `TermOver` | as soon as the own term is durable |

use base::{Entry, Index, PeerId, Term};
use bytes::Bytes;

use crate::log_pos::LogPos;
use crate::snapshot::Snapshot;

/// A message between two peers of the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The sender. The receiver need not know it as a member: the receiver's membership may lag.
    pub from: PeerId,
    /// The receiver. A node refuses messages for other peers.
    pub to: PeerId,
    /// The sender's term; but in a `PreVote`, and in a granting `PreVoteResponse`, the term that
    /// the sender of the `PreVote` would campaign for, which is nobody's term yet. Never zero.
    pub term: Term,
    /// The content.
    pub body: Body,
}

impl std::fmt::Display for LogPos {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}

/// Indexes, terms and rounds that no group will ever reach; what a message says beyond is nonsense.
pub(crate) const NUMBER_MAX: u64 = 1 << 62;

impl Message {
    /// The rule that the message breaks in itself, if there is one.
    pub(crate) fn broken_rule(&self) -> Option<&'static str> {
        if self.from == PeerId::NONE || self.from == self.to || self.term == 0 {
            return Some("a message from nobody, from oneself, or of no term");
        }
        let largest = match &self.body {
            Body::PreVote { last, .. } => last.largest(),
            Body::Vote { last, released, .. } => last.largest().max(released.unwrap_or(0)),
            Body::Append { prev, entries, commit, round } => {
                let last = entries.last().map_or(0, |entry| entry.index.max(entry.term));
                prev.largest().max(last).max(*commit).max(*round)
            }
            Body::AppendResponse { outcome: AppendOutcome::Matched(index), round } => {
                *index.max(round)
            }
            Body::AppendResponse { outcome: AppendOutcome::Conflict { prev, hint }, round } => {
                hint.largest().max(*prev).max(*round)
            }
            Body::Heartbeat { commit, round } => *commit.max(round),
            Body::HeartbeatResponse { round } | Body::TimeoutNow { round } => *round,
            Body::ReadIndexResponse { index, .. } => *index,
            Body::Snapshot { snapshot, round } => snapshot.pos.largest().max(*round),
            Body::SnapshotRequest { at_least } => *at_least,
            Body::Quiesce { commit } => *commit,
            Body::Committed { upto } => upto.largest(),
            _ => 0,
        };
        let sound = largest.max(self.term) < NUMBER_MAX;
        (!sound).then_some("a message with an index, a term or a round that cannot be")
    }
}

/// The kinds of message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// Asks whether the receiver would vote for the sender in this term. Changes nothing at the
    /// receiver.
    PreVote {
        /// The end of the sender's log.
        last: LogPos,
        /// The sender's [`priority`](crate::Config::priority).
        priority: i64,
    },
    /// The answer to a `PreVote`. A refusal carries the refuser's own term.
    PreVoteResponse {
        /// Whether the sender would vote for the asker.
        granted: bool,
    },
    /// Asks for the receiver's vote in this term. The sender has made its own vote durable.
    Vote {
        /// The end of the sender's log.
        last: LogPos,
        /// The sender's [`priority`](crate::Config::priority).
        priority: i64,
        /// The leader of the previous term asked for this election, and so gave up every lease that
        /// rests on rounds up to this number. A follower of that leader that has seen no later
        /// round may vote in spite of the lease.
        released: Option<u64>,
    },
    /// The answer to a `Vote`. If granted the vote is durable.
    VoteResponse {
        /// Whether the sender voted for the asker.
        granted: bool,
    },
    /// The leader's log after `prev`. Without entries it probes, or carries the commit index.
    Append {
        /// Where the entries attach. The receiver refuses if its log differs there.
        prev: LogPos,
        /// Consecutive entries from `prev.index + 1` on; may be none.
        entries: Vec<Entry>,
        /// The leader's commit index. The receiver may commit up to it, as far as this message
        /// proves its log equal.
        commit: Index,
        /// The leader's latest round, to be echoed.
        round: u64,
    },
    /// The answer to an `Append`.
    AppendResponse {
        /// The outcome.
        outcome: AppendOutcome,
        /// The round of the `Append`.
        round: u64,
    },
    /// The leader lives. Carries no entries.
    Heartbeat {
        /// The leader's commit index, cut to what the receiver is known to hold.
        commit: Index,
        /// The round that this heartbeat belongs to, to be echoed.
        round: u64,
    },
    /// The answer to a `Heartbeat`: the sender follows the leader, and votes for nobody within an
    /// election timeout.
    HeartbeatResponse {
        /// The round of the `Heartbeat`; 0 if there was none, and the leader shall wake.
        round: u64,
    },
    /// A follower asks its leader for an index to read at.
    ReadIndex {
        /// The follower's name for the request.
        context: u64,
    },
    /// The answer to a `ReadIndex`, sent to the requester.
    ReadIndexResponse {
        /// The name of the request.
        context: u64,
        /// A node that has applied the log up to this index may answer the read.
        index: Index,
    },
    /// Asks the leader to hand over to `to`.
    TransferLeader {
        /// The next leader.
        to: PeerId,
    },
    /// The leader asks the receiver, whose log is complete, to campaign at once, and gives up every
    /// lease that rests on rounds up to this one.
    TimeoutNow {
        /// The leader's latest round. A receiver that has seen a later round must not campaign: the
        /// leader has cancelled the transfer.
        round: u64,
    },
    /// The entries that the receiver lacks are no longer in the leader's log. The transport of this
    /// message must carry the state machine too, see [`Snapshot::data`].
    Snapshot {
        /// The state to take over.
        snapshot: Box<Snapshot>,
        /// The leader's latest round, to be echoed.
        round: u64,
    },
    /// A follower whose state machine is damaged asks its leader for a snapshot.
    SnapshotRequest {
        /// The end of the follower's log, which the snapshot must cover.
        at_least: Index,
    },
    /// A member passes a proposal on to the leader.
    Propose {
        /// The command.
        data: Bytes,
    },
    /// The whole group has nothing to do: stop ticking until something happens.
    Quiesce {
        /// The last entry of the leader's log. The entry is committed, and all members have it.
        commit: Index,
    },
    /// Sent with a refused vote: the position up to which the voter knows the log to be committed,
    /// limited to entries that the candidate may have. Without this message, a node left alone by a
    /// change of members that it does not know to be committed would campaign for ever: the removed
    /// members may have longer logs, and need not come back.
    Committed {
        /// The last entry that is known to be committed.
        upto: LogPos,
    },
    /// The receiver spoke as leader, or asked for a pre-vote, in a term that is over: the sender's
    /// is later.
    TermOver,
}

impl Body {
    /// Whether only the leader of the message's term says this.
    pub fn is_from_leader(&self) -> bool {
        matches!(
            self,
            Self::Append { .. }
                | Self::Heartbeat { .. }
                | Self::Snapshot { .. }
                | Self::Quiesce { .. }
        )
    }
}

/// The outcome of an `Append`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOutcome {
    /// The follower's log equals the leader's up to this index, durably.
    Matched(Index),
    /// The follower's log differs from the leader's at `prev`.
    Conflict {
        /// Index of the refused `prev`, by which the leader tells a late answer.
        prev: Index,
        /// The last position of the follower's log that may agree with the leader's: at or below
        /// `prev`, with a term not above that of `prev`. The leader goes back at least to its own
        /// last entry of a term not above the hint's.
        hint: LogPos,
    },
}
