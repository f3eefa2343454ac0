//! A replica begins to exist on this store.

use std::sync::Arc;

use base::{INIT_EPOCH, Region};
use raft::HardState;

use crate::codec::states::{ApplyState, LocalState};
use crate::merge::{Absorbed, MergeState};
use crate::start::bootstrap;

/// A region whose replica begins to exist on this store, at start-up or after the bootstrap; or
/// which a restart remembers as gone.
#[derive(Clone, Debug)]
pub struct ReplicaStart {
    /// Its descriptor.
    pub region: Arc<Region>,
    /// How far it is applied.
    pub apply: ApplyState,
    /// The state of its raft group.
    pub hard_state: HardState,
    /// Whether it takes part, has a snapshot to install first, or left for ever.
    pub local: LocalState,
    /// If it merges, or merged and is gone.
    pub merge: Option<Arc<MergeState>>,
    /// Regions absorbed by this region.
    pub absorbed: Arc<Absorbed>,
}

impl ReplicaStart {
    /// A region that was just bootstrapped on this store.
    pub fn initial(region: Region) -> Self {
        let hard_state = bootstrap::initial_hard_state();
        let apply = ApplyState::initial();
        let local = LocalState::Normal;
        let merge = None;
        let absorbed = Arc::default();
        Self { region: Arc::new(region), apply, hard_state, local, merge, absorbed }
    }

    /// An empty region for keys whose replicas are all lost. Its states are not written yet: the
    /// shard has them written if the keys are free on this store, and else drops the start.
    pub fn unwritten(region: Region) -> Self {
        Self { apply: ApplyState::default(), ..Self::initial(region) }
    }

    /// A written replica has applied at least the initial index.
    pub(crate) fn is_unwritten(&self) -> bool {
        self.local == LocalState::Normal && self.apply == ApplyState::default()
    }

    /// Whether it may hold records of transactions: any but a cluster's first region to which
    /// nothing was written.
    pub(crate) fn may_hold_records(&self) -> bool {
        let is_whole = self.region.epoch.version == INIT_EPOCH.version;
        let is_new = is_whole && self.apply == ApplyState::initial();
        !is_new && !self.region.id.is_system()
    }
}
