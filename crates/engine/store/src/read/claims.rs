//! Claims of leaders, by which stores learn safe timestamps.
//!
//! ```text
//!   the leader's store                                  a follower's store
//!     take a timestamp from placement
//!     no commit below it is computed here any more
//!     take a snapshot of the engine
//!     claims(): leader, term, epoch, applied in it ─> check_claim(): is it so? learns what the
//!     a quorum says yes: <────────────────── yes ──── last confirmed claim of the region said
//!     (timestamp below the oldest lock, applied) is confirmed
//! ```
//!
//! Every write that completed before the timestamp was taken was acknowledged by a leader that had
//! applied it. If a quorum still follows the claimant *after* that, no replica led a later term at
//! that moment, so the claimant has applied all such writes by then. A replica that has applied as
//! far has all writes up to the timestamp. Neither leases nor clocks are needed, and sleeping
//! groups are not woken.
//!
//! An open transaction could still commit at an earlier timestamp, from two sources. A client that
//! takes its commit timestamp from placement holds all its locks by then, so the locks are in the
//! snapshot, and the region's safe timestamp stays below the oldest lock. A store that computes a
//! commit timestamp goes above all reads, and a claim begins as a read at the timestamp; commits
//! computed earlier are locked in memory or in the snapshot. This crate knows nothing of locks: the
//! caller that confirms a claim says how far the timestamp is lowered.
//!
//! A region that is being split or merged makes no claim: its keys may be written elsewhere.

use std::collections::BTreeSet;
use std::sync::Arc;

use base::{Epoch, Index, KeyRange, PeerId, Region, RegionId, StoreId, Term, TimeStamp};
use storage::engine::{Cf, EngineError, Snapshot};
use storage::keys;

use super::safe_time::SafePoint;
use super::view::RegionView;
use super::views::RegionViews;
use crate::codec::states::ApplyState;
use crate::command::members;

/// A leader's claim to leadership, sent to the stores of its followers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderClaim {
    /// The region.
    pub region_id: RegionId,
    /// The leader.
    pub peer: PeerId,
    /// Its term.
    pub term: Term,
    /// The region's epoch.
    pub epoch: Epoch,
    /// The safe point of the last confirmed claim.
    pub safe: SafePoint,
}

/// A claim on its way to be confirmed.
#[derive(Clone, Debug)]
pub struct OpenClaim {
    /// The claim for the other stores to check.
    pub claim: LeaderClaim,
    /// The stores of the other members. Empty if the leader is the only member.
    pub stores: Vec<StoreId>,
    /// The leader's applied index in the snapshot.
    applied: Index,
    view: Arc<RegionView>,
}

impl OpenClaim {
    /// The region as its leader knew it: the keys whose locks count.
    pub fn region(&self) -> &Arc<Region> {
        &self.view.region
    }

    /// Whether the stores of `by` are a quorum with this store.
    pub fn has_quorum(&self, by: &BTreeSet<StoreId>) -> bool {
        let region = &self.view.region;
        members::conf_of(region).has_quorum(|id: PeerId| {
            let peer = region.peer(id).expect("raft's members are the region's");
            id == self.claim.peer || by.contains(&peer.store_id)
        })
    }
}

impl RegionViews {
    /// The claims of the leaders on this store. `snapshot` must be taken after the timestamp that
    /// is to become safe.
    pub fn claims(&self, snapshot: &dyn Snapshot) -> Result<Vec<OpenClaim>, EngineError> {
        let mut claims = Vec::new();
        for view in self.all().into_iter().filter(|view| view.serves_reads) {
            // The view may lag behind answers that were given; the snapshot does not.
            let region_id = view.region.id;
            let peer = view.peer.id;
            let term = view.term;
            let Some(state) = snapshot.get(Cf::Raft, &keys::apply_state_key(region_id))? else {
                continue;
            };
            let Ok(ApplyState { applied, .. }) = ApplyState::decode(region_id, &state) else {
                tracing::warn!(region = %region_id, "its apply state cannot be read");
                continue;
            };
            let safe = self.safe_times().point_of(&view);
            let claim = LeaderClaim { region_id, peer, term, epoch: view.region.epoch, safe };
            let others = view.region.peers.iter().filter(|other| other.id != peer);
            let stores = others.map(|other| other.store_id).collect();
            claims.push(OpenClaim { claim, stores, applied, view });
        }
        Ok(claims)
    }

    /// Whether the claim is true as far as is known here. If so, what it says is learnt.
    pub fn check_claim(&self, claim: &LeaderClaim) -> bool {
        let Some(view) = self.get(claim.region_id) else { return false };
        let leader = view.leader.is_some_and(|leader| leader.id == claim.peer);
        let agrees = leader && view.term == claim.term && view.region.epoch == claim.epoch;
        if agrees {
            self.safe_times().learn(&view, claim.safe);
        }
        agrees
    }

    /// The stores of `by` said that the claim is true, after `ts` was taken, or a later timestamp
    /// that was lowered to `ts` for locks. If they are a quorum with this store, `ts` is safe.
    /// Returns whether they are.
    pub fn confirm_claim(&self, claim: &OpenClaim, ts: TimeStamp, by: &BTreeSet<StoreId>) -> bool {
        let confirmed = claim.has_quorum(by);
        if confirmed {
            self.safe_times().learn(&claim.view, SafePoint { ts, applied: claim.applied });
        }
        confirmed
    }

    /// The least safe timestamp of those known of replicas here with keys in `range`; zero if none
    /// is known.
    pub fn least_safe_ts(&self, range: &KeyRange) -> TimeStamp {
        let views = self.all().into_iter();
        let within =
            views.filter(|view| !view.region.id.is_system() && view.region.range.overlaps(range));
        let known = within.map(|view| self.safe_times().of(&view));
        known.filter(|ts| *ts != TimeStamp::default()).min().unwrap_or_default()
    }
}
