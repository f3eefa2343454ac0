//! Logs without a replica.
//!
//! A power loss may take a split from the engine whose part has a log already. As a rule the split
//! is applied again and goes on with that log (rule W4), or the part's leader speaks to it and
//! sends a snapshot. If the part was taken away from this store meanwhile, and the region that it
//! was cut off as well, neither happens, and the log would stay for ever.
//!
//! The log cannot simply be removed: while this store is a member, its entries and votes count. But
//! the store was a member when the part was created, so a descriptor of the part without this store
//! dates from after the removal. The log is then removed like the log of any leaving replica: a
//! synced Tombstone comes first (W2), so that a late replay of the split creates no replica.
//!
//! Placement no longer knows a part that was moved away and then merged into another region, but
//! the stores that saw the merge remember it. So all stores are sent a message that is otherwise
//! harmless, and a store that remembers answers as for any message to a merged region
//! (`tell_of_merge`). The region is then known to be gone everywhere.

use std::sync::Arc;

use base::{Instant, Peer, PeerId, Region, RegionId, StoreId};
use raft::Body;

use super::Coordinator;
use super::life::remove_log;
use crate::apply::ApplyInput;
use crate::messages::RaftMessage;
use crate::outbox::Outbox;
use crate::report::Report;

/// Peers in whose names stores speak of a region of which they know no peer.
const ANYBODY: PeerId = PeerId(u64::MAX);

impl Coordinator {
    /// Once in a while asks for the owners of logs that nobody here owns.
    pub(super) fn look_for_orphans(&mut self, now: Instant, out: &mut Outbox) {
        if now < self.next_orphans {
            return;
        }
        // Not right after the start: splits that are applied again come first.
        let is_first = self.next_orphans == Instant::ZERO;
        self.next_orphans = now + self.config.report_interval;
        if is_first {
            return;
        }
        for id in self.log.regions() {
            if !self.is_orphan(id) {
                continue;
            }
            let absorbs = |target: &&Arc<Region>| self.replicas[&target.id].absorbed().holds(id);
            let target = self.replicas.values().map(|replica| replica.region()).find(absorbs);
            match target.cloned() {
                Some(target) => {
                    let gone = Region { id, peers: Vec::new(), ..(*target).clone() };
                    self.remove_orphan(gone, Some(Box::new((*target).clone())), out);
                }
                None => out.reports.push(Report::Orphan(id)),
            }
        }
    }

    /// Whether the log has entries and there is neither a replica nor one that comes or goes.
    fn is_orphan(&self, id: RegionId) -> bool {
        let owned = self.replicas.contains_key(&id)
            || self.unborn.contains_key(&id)
            || self.leaving.contains_key(&id)
            || self.removed.contains_key(&id);
        !owned && !id.is_system() && self.log.last_index(id) > 0
    }

    /// The region of an orphan as placement knows it.
    pub(super) fn orphan_known(&mut self, region: Region, out: &mut Outbox) {
        let is_member = region.peer_on(self.store_id).is_some();
        if !is_member && !region.peers.is_empty() && self.is_orphan(region.id) {
            self.remove_orphan(region, None, out);
        }
    }

    /// Placement does not know the region: asks the stores, which may have seen it being merged.
    pub(super) fn orphan_unknown(&self, id: RegionId, stores: &[StoreId], out: &mut Outbox) {
        if !self.is_orphan(id) {
            return;
        }
        // An unsolicited response, which raft ignores.
        let body = Body::PreVoteResponse { granted: false };
        let others = stores.iter().filter(|store| **store != self.store_id);
        let from = Peer::voter(ANYBODY, self.store_id);
        let others = others.map(|store| Peer::voter(ANYBODY, *store));
        out.send.extend(others.map(|to| RaftMessage::notice(id, from, to, 1, body.clone())));
    }

    /// Somebody saw the region become a part of `target`.
    pub(super) fn orphan_merged(&mut self, id: RegionId, target: Box<Region>, out: &mut Outbox) {
        if self.is_orphan(id) {
            let gone = Region { id, peers: Vec::new(), ..(*target).clone() };
            self.remove_orphan(gone, Some(target), out);
        }
    }

    fn remove_orphan(&mut self, gone: Region, merged: Option<Box<Region>>, out: &mut Outbox) {
        tracing::info!(region = %gone.id, "the log here is that of a replica that was removed");
        self.leaving.insert(gone.id, None);
        self.remember_removed(&gone, PeerId::NONE).merged = merged.clone();
        out.apply.push(ApplyInput::Destroy(Arc::new(gone), PeerId::NONE, merged));
    }

    /// The region is durably a Tombstone: the log goes, term and vote stay.
    pub(super) fn drop_orphan(&mut self, id: RegionId, out: &mut Outbox) {
        match self.stored_hard_state(id) {
            Ok(hard_state) => remove_log(id, Some(hard_state.unwrap_or_default()), out),
            Err(fatal) => out.fatal = Some(fatal),
        }
    }
}
