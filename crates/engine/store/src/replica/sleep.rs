//! Sleep: a group with nothing to do costs nothing.
//!
//! The leader puts it to sleep once everybody has everything and nobody wanted anything for a
//! while; from then on nobody ticks. Any request and any message wakes it, and so does the store
//! when another store that matters to it is silent (`store_wide/liveness.rs`).
//!
//! The idle time before this hibernation is set in `config.rs`.

use base::StoreId;
use raft::Body;

use super::Replica;
use crate::command::members;
use crate::config::ShardConfig;
use crate::messages::RaftMessage;

/// Counters that change with any activity in a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct LastSeen {
    last: base::Index,
    applied: base::Index,
    term: base::Term,
    asked: u64,
    read: u64,
}

/// The last observed activity, and the tick since which the replica has been idle.
#[derive(Default)]
pub(super) struct Idle {
    last_seen: LastSeen,
    since: u64,
}

impl Replica {
    /// Whether it need not tick until something happens.
    pub(crate) fn is_quiet(&self) -> bool {
        self.node.is_quiet()
    }

    /// The stores that must live for it to sleep on: those of all members if it leads, else the
    /// leader's. `None`: nobody knows the leader.
    pub(crate) fn sleeps_with(&self) -> Option<Vec<StoreId>> {
        if !self.node.is_leader() {
            return Some(vec![self.leader_heard()?.store_id]);
        }
        let others = self.region.peers.iter().filter(|peer| peer.id != self.peer.id);
        Some(others.map(|peer| peer.store_id).collect())
    }

    fn leader_heard(&self) -> Option<base::Peer> {
        let leader = self.node.leader()?;
        let known = self.region.peer(leader).or_else(|| self.contacts.peer(leader));
        known.copied().filter(|peer| peer.store_id != self.peer.store_id)
    }

    /// A sleeping follower may have missed its removal, or a merge, in a moment too short for a
    /// store to seem silent. So the follower repeats its answer to the first round of the term: a
    /// sleeping leader sleeps on, and the leader's store answers a sender that is no member.
    pub(crate) fn reminder(&self) -> Option<RaftMessage> {
        let leader = self.leader_heard()?;
        let answer = Body::HeartbeatResponse { round: 1 };
        let term = self.node.term();
        let notice = RaftMessage::notice(self.region.id, self.peer, leader, term, answer);
        let repair = self.repair_with(&notice.message);
        Some(RaftMessage { epoch: self.region.epoch, repair, ..notice })
    }

    /// Counts the ticks of the store that have passed during the sleep, up to `now`: promises to
    /// the leader run out as if the replica had ticked.
    pub(crate) fn count_ticks(&mut self, now: u64) {
        if let Some(counted) = self.asleep_at.as_mut().filter(|counted| **counted < now) {
            let missed = now - std::mem::replace(counted, now);
            self.node.slept(u32::try_from(missed).unwrap_or(u32::MAX));
        }
    }

    /// Ends an own turn. A replica that has woken is sorted anew even if it sleeps again by the
    /// next joint turn, perhaps under another leader.
    pub(crate) fn note_waking(&mut self) {
        if !self.is_quiet() && self.asleep_at.take().is_some() {
            self.sorted = None;
        }
    }

    /// Ticks count again.
    pub(crate) fn wake(&mut self) {
        self.idle.since = self.ticks;
        self.node.wake();
    }

    /// The same, since another store may not live. The leader is told, if another one leads.
    pub(crate) fn rouse(&mut self) {
        self.idle.since = self.ticks;
        self.node.wake_with_leader();
    }

    /// Puts the group to sleep if nothing happened in it for long enough.
    pub(super) fn fall_asleep(&mut self, config: &ShardConfig) {
        let seen = LastSeen {
            last: self.node.last_index(),
            applied: self.applied.0,
            term: self.node.term(),
            asked: self.reads.context(),
            // Lease reads bypass raft, so they are counted separately.
            read: self.traffic.sums().requests,
        };
        if seen != self.idle.last_seen || self.is_busy() {
            self.idle.last_seen = seen;
            self.idle.since = self.ticks;
        }
        let patience = u64::from(config.sleep_ticks);
        if patience > 0 && self.ticks - self.idle.since >= patience && self.all_are_here(config) {
            self.node.quiesce();
        }
    }

    /// Whether something is under way, or waits for an answer. Placement waits to hear of members
    /// that were told to lag, and those who sleep report seldom.
    fn is_busy(&self) -> bool {
        !self.proposals.is_idle()
            || !self.reads.is_idle()
            || self.installer.holds_writes()
            || self.takes_no_part()
            || self.has_damage_in_group()
            || !self.serves_reads()
            || self.is_fenced()
            || self.moving.is_busy()
            || !self.reporting.is_settled(self.node.term())
    }

    /// Whether all members were heard within an election timeout: members that sleep do not notice
    /// which one is missing. Answers of a busy machine come late, and a group that stayed awake for
    /// that would make it busier.
    fn all_are_here(&self, config: &ShardConfig) -> bool {
        let recent = u64::from(config.election_ticks);
        let is_here = |id| {
            let silence = self.contacts.silence(id, self.ticks);
            silence.is_some_and(|ticks| ticks <= recent)
        };
        let mut others = self.region.peers.iter().filter(|peer| peer.id != self.peer.id);
        others.all(|peer| is_here(peer.id))
    }

    /// Whether this replica is the sole voter, so that no other replica can lead.
    pub(super) fn decides_alone(&self) -> bool {
        members::is_sole_voter(&self.region, self.peer.id)
    }
}
