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
//! of members removes the lost members and ends the recovery.

use base::PeerId;

use super::RawNode;
use crate::common::{Common, Remnant};
use crate::quorum::ConfState;

impl ConfState {
    /// The members but these.
    fn without(&self, lost: &[PeerId]) -> ConfState {
        let mut left = self.clone();
        let stays = |id: &PeerId| !lost.contains(id);
        left.voters.retain(stays);
        left.learners.retain(stays);
        if let Some(joint) = &mut left.joint {
            joint.voters_outgoing.retain(stays);
        }
        left
    }
}

impl Common {
    /// The members that count for a quorum: the whole configuration, minus members lost for ever.
    pub(crate) fn deciding(&self) -> &ConfState {
        self.remnant.as_ref().map_or(&self.conf, |remnant| &remnant.left)
    }

    /// The members have changed. Once no lost one has a vote all is as usual.
    pub(crate) fn set_conf(&mut self, conf: ConfState) {
        self.conf = conf;
        let Some(remnant) = self.remnant.take() else { return };
        if remnant.lost.iter().any(|id| self.conf.is_voter(*id)) {
            let left = self.conf.without(&remnant.lost);
            self.remnant = Some(Box::new(Remnant { left, ..*remnant }));
        }
    }
}

impl RawNode {
    /// Lets this node decide without the `lost` members until a change of members has taken their
    /// votes. Does nothing, and says so, if the others have a majority anyway, if none of them is
    /// left in one of two joint configurations, or if this node has no vote.
    ///
    /// The caller knows that the lost ones never come back, and that nobody leads the group.
    pub fn go_on_without(&mut self, lost: &[PeerId]) -> bool {
        let conf = &self.common.conf;
        let id = self.id();
        let left = conf.without(lost);
        let votes = left.is_voter(id) && left.is_sound();
        if !votes || conf.has_quorum(|id| !lost.contains(&id)) || self.is_leader() {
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
