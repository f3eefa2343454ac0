//! A leader's duties beside proposals: changes of members and leadership transfers.

use base::{Index, Peer, PeerChange, PeerId, PeerRole, Region};
use raft::{FlowStatus, MemberStatus};

use super::Replica;
use crate::RegionError;
use crate::apply::Waiting;
use crate::command::members;
use crate::outbox::Outbox;
use crate::read::RequestHeader;
use crate::request::{ChangePeersRequest, TransferRequest};

/// A member that lacks more entries than this is not promoted, and is reported as pending.
const LAG_ENTRIES_MAX: u64 = 1_024;

impl Replica {
    /// Proposes the change of members or gives back the refusal.
    pub(crate) fn change_peers(&mut self, request: ChangePeersRequest, out: &mut Outbox) {
        let ChangePeersRequest { header, changes, reply } = request;
        self.wake();
        if let Err(error) = self.check_change(&header, &changes) {
            return out.replies.push((reply, Err(error)));
        }
        let change = members::conf_change(&self.region, &changes);
        let data = members::encode(&self.region, &changes);
        let kind = base::EntryKind::ConfChangeV2;
        match self.node.propose_conf_change(kind, data, &change) {
            Ok((term, index)) => {
                self.repairing.change = (term, index);
                self.wait(Waiting { index, term, replies: vec![reply] }, out);
            }
            Err(error) => self.refuse(vec![reply], &error, out),
        }
    }

    /// The change must fit the region, and leave a majority of voters that live and have its data.
    fn check_change(
        &self,
        header: &RequestHeader,
        changes: &[PeerChange],
    ) -> Result<(), RegionError> {
        self.check_leader(header)?;
        let mismatch = || RegionError::EpochNotMatch { current: vec![self.region.clone()] };
        if header.epoch != Some(self.region.epoch) {
            return Err(mismatch());
        }
        let next = match changes.is_empty() {
            true => return self.region.leave_joint().map(drop).ok_or_else(mismatch),
            false => self.region.change_peers(changes).ok_or_else(mismatch)?,
        };
        for change in changes {
            if let PeerChange::AddVoter(peer) = change
                && self.region.peer(peer.id).is_some()
                && self.lags(peer.id)
            {
                return Err(self.busy(&format!("learner {} lags behind", peer.id)));
            }
        }
        // A follower may have the whole log and be unable to apply it, as without the source of a
        // merge. Its snapshot must come from a voter, and only the leader surely has the data.
        if !next.peer(self.peer.id).is_some_and(keeps_vote) {
            return Err(self.busy("the leader cannot give up its vote: move the leadership first"));
        }
        // One of two voters is demoted before it goes: until the other knows for sure that it is
        // alone, and not only in memory, it may need the vote.
        let voters = members::conf_of(&self.region).voters;
        if let ([PeerChange::Remove(id)], [_, _]) = (changes, &voters[..])
            && voters.contains(id)
        {
            return Err(self.busy(&format!("peer {id} is one of two voters: demote it first")));
        }
        // A region with one voter cannot grow without one that nobody heard of yet.
        let alone = members::conf_of(&self.region).is_sole_voter(self.peer.id);
        if !alone && !self.has_sound_majority(&next) {
            return Err(self.busy("too few voters would be alive and have its data"));
        }
        Ok(())
    }

    fn has_sound_majority(&self, next: &Region) -> bool {
        let status = self.node.status();
        let voters = next.peers.iter().filter(|peer| keeps_vote(peer));
        // A member that asked for a snapshot may have its log but no data.
        let lacks = |id| {
            self.may_lack_data(id) || status.members.iter().any(|m| m.id == id && lacks_snapshot(m))
        };
        let sound = voters.clone().filter(|peer| self.is_alive(peer.id) && !lacks(peer.id));
        sound.count() * 2 > voters.count()
    }

    pub(super) fn is_alive(&self, id: PeerId) -> bool {
        id == self.peer.id || self.contacts.is_alive(id, self.ticks)
    }

    fn lags(&self, id: PeerId) -> bool {
        let status = self.node.status();
        let member = status.members.iter().find(|member| member.id == id);
        !self.is_alive(id) || member.is_none_or(|member| self.is_behind(member, status.last))
    }

    /// The store is about to stop, or the replica is damaged: transfers the leadership.
    pub(crate) fn hand_over(&mut self) {
        self.wake();
        if let Some(Err(error)) = self.heir().map(|heir| self.node.transfer_leader(heir)) {
            tracing::debug!(region = %self.region.id, %error, "not handed over");
        }
    }

    /// The sound voter with the longest log, unless the leadership is elsewhere or on its way.
    pub(super) fn heir(&self) -> Option<PeerId> {
        let status = self.node.status();
        if !self.node.is_leader() || status.transferring_to.is_some() {
            return None;
        }
        let fits =
            |peer: &&Peer| keeps_vote(peer) && peer.id != self.peer.id && !self.lags(peer.id);
        let matched = |peer: &&Peer| {
            let member = status.members.iter().find(|member| member.id == peer.id);
            member.map_or(0, |member| member.matched)
        };
        self.region.peers.iter().filter(fits).max_by_key(matched).map(|peer| peer.id)
    }

    pub(super) fn is_behind(&self, member: &MemberStatus, last: Index) -> bool {
        lacks_snapshot(member)
            || self.is_unsound(member.id)
            || member.matched < self.compaction.truncated().0
            || member.matched + LAG_ENTRIES_MAX < last
    }

    /// Begins to hand over, or gives back the refusal.
    pub(crate) fn transfer(&mut self, request: TransferRequest, out: &mut Outbox) {
        let TransferRequest { header, to, reply } = request;
        // A leader that sleeps knows nothing of the members.
        self.wake();
        let result = self.check_header(&header).and_then(|()| {
            if to != self.peer.id && self.lags(to) {
                return Err(self.busy(&format!("peer {to} lags behind")));
            }
            let begun = self.node.transfer_leader(to);
            begun.map_err(|error| self.busy(&error.to_string()))
        });
        out.replies.push((reply, result));
    }

    /// Messages to the store were lost.
    pub(crate) fn unreachable(&mut self, store: base::StoreId) {
        if let Some(peer) = self.region.peer_on(store) {
            self.node.report_unreachable(peer.id);
        }
    }
}

/// Whether the peer votes, also once a joint change is over.
fn keeps_vote(peer: &Peer) -> bool {
    matches!(peer.role, PeerRole::Voter | PeerRole::IncomingVoter)
}

/// Whether the member needs a snapshot, and did not say yet that it is installed.
pub(super) fn lacks_snapshot(member: &MemberStatus) -> bool {
    matches!(member.flow, FlowStatus::Snapshot(_) | FlowStatus::Installing)
}
