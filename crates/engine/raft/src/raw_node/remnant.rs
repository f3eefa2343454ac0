//! A group that has lost its majority for ever, and goes on with what is left of it.
//!
//! ```text
//!   {1 2 3}, 1 and 2 are lost ── go_on_without ──> 3 decides alone ── demotes 1 and 2 ──> {3}
//! ```
//!
//! This recovery is outside of Raft: entries that only the lost members had are lost, even if
//! committed, and if the lost members ever come back there are two groups. So an operator must
//! declare that the members will not return. Only the node that campaigns and leads counts quorums
//! without the lost members; the other nodes follow that node like any leader. An ordinary change
//! of members takes the votes of the lost members and ends the recovery.
//!
//! Any survivor, a learner too, may have applied entries that no other survivor has, and never
//! gives them up. So every survivor may campaign, and a candidate needs the votes of all survivors:
//! the newest log leads.

use base::PeerId;

use super::RawNode;
use crate::common::{Common, Remnant};
use crate::quorum::{ConfState, VoteResult};

impl ConfState {
    /// The members that are not `lost`, all as voters.
    fn survivors(&self, lost: &[PeerId]) -> ConfState {
        ConfState::of_voters(self.members().into_iter().filter(|id| !lost.contains(id)))
    }
}

impl Common {
    /// The members that count for a quorum: the configuration, or the survivors of a loss.
    pub(crate) fn deciding(&self) -> &ConfState {
        self.remnant.as_ref().map_or(&self.conf, |remnant| &remnant.left)
    }

    /// Whether the member votes and may lead.
    pub(crate) fn has_vote(&self, id: PeerId) -> bool {
        self.deciding().is_voter(id)
    }

    /// How an election stands, given the votes cast.
    pub(crate) fn vote_result(&self, vote: impl Fn(PeerId) -> Option<bool>) -> VoteResult {
        let Some(remnant) = &self.remnant else { return self.conf.vote_result(vote) };
        let mut votes = remnant.left.voters.iter().map(|id| vote(*id));
        if votes.clone().any(|vote| vote == Some(false)) {
            VoteResult::Lost
        } else if votes.all(|vote| vote == Some(true)) {
            VoteResult::Won
        } else {
            VoteResult::Pending
        }
    }

    /// The members have changed. Once no lost one has a vote all is as usual.
    pub(crate) fn set_conf(&mut self, conf: ConfState) {
        self.conf = conf;
        let Some(remnant) = self.remnant.take() else { return };
        if remnant.lost.iter().any(|id| self.conf.is_voter(*id)) {
            let left = self.conf.survivors(&remnant.lost);
            self.remnant = Some(Box::new(Remnant { left, ..*remnant }));
        }
    }
}

impl RawNode {
    /// Lets this node decide without the `lost` members until a change of members has taken their
    /// votes. Does nothing, and says so, if the others have a majority anyway, or if this node is
    /// no survivor.
    ///
    /// The caller knows that the lost ones never come back, and that nobody leads the group.
    pub fn go_on_without(&mut self, lost: &[PeerId]) -> bool {
        let conf = &self.common.conf;
        let left = conf.survivors(lost);
        if !left.is_voter(self.id())
            || conf.has_quorum(|id| !lost.contains(&id))
            || self.is_leader()
        {
            return false;
        }
        self.wake();
        self.common.remnant = Some(Box::new(Remnant { lost: lost.to_vec(), left }));
        true
    }

    /// Whether it decides without lost members.
    pub fn goes_on_alone(&self) -> bool {
        self.common.remnant.is_some()
    }

    /// The lost members, which the node leaves out of quorums.
    pub fn lost(&self) -> &[PeerId] {
        self.common.remnant.as_ref().map_or(&[], |remnant| &remnant.lost)
    }
}
