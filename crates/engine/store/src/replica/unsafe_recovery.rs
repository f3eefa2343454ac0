//! Unsafe recovery: after the permanent loss of a region's majority the surviving replicas go on.
//!
//! ```text
//!   Rescue {lost stores} ──> raft decides without them ──> a replica leads ──> an entry takes the
//!                                                          votes of the lost ones ──> as usual
//! ```
//!
//! Any surviving replica may get the request; the replica with the newest log leads, even a
//! learner. Every change of the region is an entry of its log. Entries that only the lost stores
//! had are gone.

use base::{EntryKind, Peer, PeerChange, PeerRole, StoreId};

use super::Replica;
use crate::RegionError;
use crate::command::members;
use crate::outbox::Outbox;
use crate::request::RescueRequest;

impl Replica {
    /// Goes on without the lost stores, or says why not.
    pub(crate) fn recover_unsafely(&mut self, request: RescueRequest, out: &mut Outbox) {
        let result = self.go_on_without(&request.lost);
        if result.is_ok() {
            tracing::warn!(region = %self.region.id, lost = ?request.lost, "goes on without them");
            self.wake();
            self.campaign();
        }
        out.replies.push((request.reply, result));
    }

    fn go_on_without(&mut self, lost: &[StoreId]) -> Result<(), RegionError> {
        if self.takes_no_part() || !self.is_initialised() || self.is_lost() {
            return Err(self.busy("the replica here has no data"));
        }
        // A replica forgets its leader after a period of silence.
        if let Some(leader) = self.node.leader().and_then(|leader| self.region.peer(leader)) {
            return Err(self.busy(&format!("it is led on store {}", leader.store_id)));
        }
        let gone = self.region.peers.iter().filter(|peer| lost.contains(&peer.store_id));
        let gone: Vec<_> = gone.map(|peer| peer.id).collect();
        match self.node.go_on_without(&gone) {
            true => Ok(()),
            false => {
                Err(self.busy("it has a majority without these stores, or this store is named"))
            }
        }
    }

    /// Whether this replica has become the leader of its term without the lost members.
    pub(super) fn leads_after_loss(&self) -> bool {
        self.node.is_leader()
            && (self.node.goes_on_alone() || self.rescued_in == Some(self.node.term()))
    }

    /// With each tick: a leader that decides without lost members takes their votes, and becomes a
    /// voter if it was a learner.
    pub(super) fn take_lost_votes(&mut self) {
        if !self.node.goes_on_alone() || !self.serves_reads() || self.region.is_joint() {
            return;
        }
        self.rescued_in = Some(self.node.term());
        let is_lost = |peer: &&Peer| self.node.lost().contains(&peer.id);
        let voters = self.region.peers.iter().filter(|peer| peer.role == PeerRole::Voter);
        let demoted =
            |peer: &Peer| PeerChange::AddLearner(Peer { role: PeerRole::Learner, ..*peer });
        let mut changes: Vec<PeerChange> = voters.filter(is_lost).map(demoted).collect();
        if self.region.peer(self.peer.id).is_some_and(|own| own.role == PeerRole::Learner) {
            changes.push(PeerChange::AddVoter(Peer { role: PeerRole::Voter, ..self.peer }));
        }
        if changes.is_empty() {
            return;
        }
        let change = members::conf_change(&self.region, &changes);
        let data = members::encode(&self.region, &changes);
        // While another change is under way it is refused, and tried again.
        let proposed = self.node.propose_conf_change(EntryKind::ConfChangeV2, data, &change);
        tracing::debug!(region = %self.region.id, ?changes, ?proposed, "lost voters");
    }
}
