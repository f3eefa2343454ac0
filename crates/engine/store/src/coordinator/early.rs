//! Messages that come too early: a region has split elsewhere but not yet here, and the new region
//! asks for votes. Without these messages the new region would have no leader before an election
//! timeout has passed.

use std::collections::BTreeMap;

use base::{PeerId, RegionId};
use raft::Body;

use crate::messages::RaftMessage;

/// Messages that are kept; more are lost, as the network might have lost them.
const MESSAGES_MAX: usize = 4_096;

/// The last call for votes of each candidate of regions that are not here yet.
#[derive(Default)]
pub(super) struct Early {
    new: BTreeMap<(RegionId, PeerId), RaftMessage>,
    old: BTreeMap<(RegionId, PeerId), RaftMessage>,
}

impl Early {
    /// Buffers the message for a while if it is a vote or pre-vote request with a range.
    pub(super) fn keep(&mut self, message: &RaftMessage) {
        let asks = matches!(message.message.body, Body::PreVote { .. } | Body::Vote { .. });
        if asks && message.range.is_some() && self.new.len() < MESSAGES_MAX {
            self.new.insert((message.region_id, message.from.id), message.clone());
        }
    }

    /// Takes the buffered messages of a region that now has a replica here.
    pub(super) fn take(&mut self, region: RegionId) -> Vec<RaftMessage> {
        let mut taken = Vec::new();
        for messages in [&mut self.old, &mut self.new] {
            let of = (region, PeerId::NONE)..=(region, PeerId(u64::MAX));
            taken.extend(messages.extract_if(of, |_, _| true).map(|(_, message)| message));
        }
        taken
    }

    /// An election timeout has passed: whoever asked before that has asked again since, or given
    /// up.
    pub(super) fn age(&mut self) {
        self.old = std::mem::take(&mut self.new);
    }
}
