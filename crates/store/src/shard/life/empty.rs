//! An unsafe recovery makes an empty region for keys whose replicas are all lost.
//!
//! ```text
//!   unwritten start ──> keys reserved ──> applier: states, synced ──> log begins ──> replica
//! ```
//!
//! From the applier's step on, the region comes to be like a part of a split, and a restart
//! continues in the same way. The placement driver repeats its order until the region shows.

use std::sync::Arc;

use base::Region;

use crate::apply::ApplyInput;
use crate::outbox::Outbox;
use crate::shard::Shard;

impl Shard {
    pub(super) fn found(&mut self, region: &Arc<Region>, out: &mut Outbox) {
        let id = region.id;
        let is_known = self.replicas.contains_key(&id)
            || self.unborn.contains_key(&id)
            || self.removed.contains_key(&id);
        let is_ours = matches!(&region.peers[..], [peer] if peer.store_id == self.store_id);
        if is_known || !is_ours || id.is_system() || region.range.is_empty() {
            return;
        }
        if self.is_taken(&region.range, id) {
            tracing::info!(region = %id, "no empty region yet: another replica has its keys");
            return;
        }
        tracing::warn!(region = %id, "an empty region takes the place of lost regions");
        self.views.add(std::slice::from_ref(region));
        let other = self.unborn.insert(id, false);
        assert!(other.is_none(), "region {id} is founded twice");
        out.apply.push(ApplyInput::Found(region.clone()));
    }
}
