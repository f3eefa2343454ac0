//! A replica's part in the repair of a damaged file (`coordinator/repair.rs` has the whole).
//!
//! ```text
//!   Sound ──a damaged file covers it──> Damaged ──the leader permits──> Lost ──snapshot──> Sound
//!                                       does not lead                   durably without data
//! ```
//!
//! A lost replica's log stops growing until the snapshot comes. So a leader permits one member at a
//! time, and only beside a majority that answers. Members tell their condition in each answer to
//! the leader, and a permit comes with each heartbeat: no message needs to arrive.

use base::{Index, PeerId, PeerRole, Term};
use raft::{Body, MemberStatus, Message};

use super::leading::lacks_snapshot;
use super::{Replica, Step};
use crate::apply::ApplyInput;
use crate::config::ShardConfig;
use crate::messages::{RaftMessage, Repair};
use crate::outbox::Outbox;
use crate::read::Condition;

/// A permit holds for one election timeout. Another member gets none for so many.
const PERMIT_GAP_TIMEOUTS: u32 = 3;

/// The state of repairs in a group, as one replica knows it.
#[derive(Default)]
pub(super) struct Repairing {
    /// The condition of this replica until it is lost: `Sound`, `Damaged` or `Asks`.
    own: Repair,
    /// The term and the tick of the leader's last permit.
    permit: Option<(Term, u64)>,
    mark: Mark,
    /// As leader: the members that last said something else than `Sound`.
    unsound: Vec<(PeerId, Repair)>,
    /// As leader: the member that was permitted last, and the last tick at which it was.
    permitted: Option<(PeerId, u64)>,
    /// As leader: the last change of members that was proposed.
    pub(super) change: (Term, Index),
}

/// How far the engine knows that the replica is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Mark {
    #[default]
    None,
    Asked,
    Durable,
}

/// The damaged replica.
impl Replica {
    pub(crate) fn condition(&self) -> Condition {
        match self.repairing.own {
            _ if self.is_lost() => Condition::Lost,
            Repair::Sound => Condition::Sound,
            _ => Condition::Damaged,
        }
    }

    /// Takes the store's judgement of this replica. A damaged leader hands over if it can.
    pub(crate) fn set_damage(&mut self, own: Repair, patience: u32, out: &mut Outbox) {
        if std::mem::replace(&mut self.repairing.own, own) != own || self.is_quiet() {
            self.rouse();
        }
        if own != Repair::Sound && self.heir().is_some() {
            self.begin(Step::Stop, patience, out);
        }
    }

    /// Whether the other voters are a majority.
    pub(crate) fn is_dispensable(&self) -> bool {
        let voters = self.region.peers.iter().filter(|peer| peer.role != PeerRole::Learner);
        let others = voters.clone().filter(|peer| peer.id != self.peer.id);
        others.count() * 2 > voters.count()
    }

    /// Whether the replica may give its data up now, or has done so.
    pub(crate) fn may_be_lost(&self, config: &ShardConfig) -> bool {
        let is_permitted = self.repairing.permit.is_some_and(|(term, at)| {
            term == self.node.term() && self.ticks - at <= u64::from(config.election_ticks)
        });
        let is_calm = !self.node.is_leader() && !self.has_merge_to_do() && self.is_dispensable();
        !self.takes_snapshot() && (self.is_lost() || is_permitted && is_calm)
    }

    /// Whether no restart can bring the replica's data back into use.
    pub(crate) fn is_durably_lost(&self) -> bool {
        self.repairing.mark == Mark::Durable && !self.takes_snapshot()
    }

    /// Gives the data up, and has the applier write that down.
    pub(crate) fn lose_data(&mut self, out: &mut Outbox) {
        if self.repairing.mark != Mark::None {
            return;
        }
        if !self.is_lost() {
            self.lose().expect("a permitted replica neither leads nor votes alone");
            tracing::warn!(region = %self.region.id, "the damaged replica waits for a snapshot");
        }
        self.repairing.mark = Mark::Asked;
        out.apply.push(ApplyInput::Lose(self.region.id));
        let error = self.not_leader();
        out.replies.extend(self.reads.drain().map(|reply| (reply, Err(error.clone()))));
    }

    /// The applier has synced the mark.
    pub(crate) fn marked(&mut self) {
        if self.repairing.mark == Mark::Asked {
            self.repairing.mark = Mark::Durable;
        }
    }

    /// An earlier process has marked the replica.
    pub(crate) fn resume_lost(&mut self) {
        self.repairing.mark = Mark::Durable;
        if let Err(error) = self.lose() {
            tracing::error!(region = %self.region.id, %error, "the lost replica gets no snapshot");
        }
    }

    /// A snapshot has replaced the data.
    pub(super) fn repaired(&mut self) {
        (self.repairing.mark, self.repairing.permit) = (Mark::None, None);
    }
}

/// The messages.
impl Replica {
    /// The condition or permit that goes with a message of this replica.
    pub(super) fn repair_with(&self, message: &Message) -> Repair {
        match message.body {
            Body::Heartbeat { .. }
                if self.repairing.permitted == Some((message.to, self.ticks)) =>
            {
                Repair::Permit
            }
            _ if !is_answer(&message.body) => Repair::Sound,
            _ if self.is_lost() => Repair::Lost,
            _ => self.repairing.own,
        }
    }

    pub(super) fn hear_repair(&mut self, message: &RaftMessage) {
        let (Message { from, term, body, .. }, repair) = (&message.message, message.repair);
        if matches!(body, Body::Heartbeat { .. }) {
            self.repairing.permit = (repair == Repair::Permit).then_some((*term, self.ticks));
        } else if is_answer(body) {
            let members = &self.region.peers;
            let is_other = |id: &PeerId| id != from && members.iter().any(|peer| peer.id == *id);
            self.repairing.unsound.retain(|(id, _)| is_other(id));
            self.repairing.unsound.extend((repair != Repair::Sound).then_some((*from, repair)));
        }
    }
}

/// The leader.
impl Replica {
    /// Whether the member is damaged or lost.
    pub(super) fn is_unsound(&self, id: PeerId) -> bool {
        self.said_by(id) != Repair::Sound
    }

    /// Whether any replica is damaged or lost. The group stays awake: permits go with heartbeats.
    pub(super) fn has_damage_in_group(&self) -> bool {
        self.condition() != Condition::Sound || !self.repairing.unsound.is_empty()
    }

    /// Whether the member is without data, or may be at any moment.
    pub(super) fn may_lack_data(&self, id: PeerId) -> bool {
        let is_permitted = self.repairing.permitted.is_some_and(|(member, _)| member == id);
        self.said_by(id) == Repair::Lost || is_permitted
    }

    fn said_by(&self, id: PeerId) -> Repair {
        let said = self.repairing.unsound.iter().find(|(member, _)| *member == id);
        said.map_or(Repair::Sound, |(_, repair)| *repair)
    }

    /// Decides on the permit of this tick.
    pub(super) fn permit_repair(&mut self, config: &ShardConfig) {
        let gap = u64::from(config.election_ticks * PERMIT_GAP_TIMEOUTS);
        self.repairing.permitted.take_if(|(_, at)| self.ticks - *at > gap);
        if let Some(next) = self.next_to_repair(config)
            && self.repairing.permitted.is_none_or(|(member, _)| member == next)
        {
            self.repairing.permitted = Some((next, self.ticks));
        }
    }

    /// All leaders prefer the lowest store, so that one store gets the permits for a whole file.
    fn next_to_repair(&self, config: &ShardConfig) -> Option<PeerId> {
        if self.repairing.unsound.is_empty() || !self.serves_reads() {
            return None;
        }
        let changes = self.region.is_joint() || self.is_pending(self.repairing.change);
        let is_busy = changes || self.is_merging() || self.has_merge_to_do();
        let status = self.node.status();
        if is_busy || self.condition() != Condition::Sound || status.transferring_to.is_some() {
            return None;
        }
        let progress = |id| status.members.iter().find(|member| member.id == id);
        let answers = |id| {
            let silence = self.contacts.silence(id, self.ticks);
            silence.is_some_and(|ticks| ticks <= u64::from(config.election_ticks))
        };
        let peers = self.region.peers.iter();
        let asks = peers.clone().filter(|it| self.said_by(it.id) == Repair::Asks && answers(it.id));
        let next = asks.min_by_key(|peer| peer.store_id)?.id;
        let voters = peers.filter(|peer| peer.role != PeerRole::Learner);
        let mut others = voters.clone().map(|peer| peer.id).filter(|id| *id != next);
        // A member that has matched has told its condition in this term.
        let follows = |member: &MemberStatus| member.matched > 0 && !lacks_snapshot(member);
        let has_log =
            |id: &PeerId| *id == self.peer.id || answers(*id) && progress(*id).is_some_and(follows);
        let has_majority = others.clone().filter(has_log).count() * 2 > voters.count();
        (has_majority && others.all(|id| self.said_by(id) != Repair::Lost)).then_some(next)
    }
}

/// Whether the message is one by which a member answers its leader.
fn is_answer(body: &Body) -> bool {
    matches!(
        body,
        Body::AppendResponse { .. } | Body::HeartbeatResponse { .. } | Body::SnapshotRequest { .. }
    )
}
