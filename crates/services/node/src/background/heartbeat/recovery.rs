//! Regions whose majority is lost for ever: what the placement driver is told of the copies here,
//! and what it wants done with them.

use std::collections::BTreeSet;
use std::sync::Arc;

use base::{RegionId, StoreId};
use proto::{pdpb, raft_serverpb, region_from_proto, region_to_proto};
use store::{Condition, RegionView, ReplicaStart, RescueRequest, ShardInput};

use crate::local_store::handle::{StoreHandle, reply_into};

fn lost(plan: &pdpb::RecoveryPlan) -> Vec<StoreId> {
    let lost = plan.force_leader.iter().flat_map(|order| &order.failed_stores);
    lost.copied().map(StoreId).collect()
}

/// All replicas here: the placement driver takes keys of which no store tells for lost. `None`
/// while a region is being born, which has its keys already and no descriptor yet.
pub(super) fn report(store: &StoreHandle, plan: &pdpb::RecoveryPlan) -> Option<pdpb::StoreReport> {
    let views = store.views().all();
    let shown: BTreeSet<RegionId> = views.iter().map(|view| view.region.id).collect();
    if store.views().ranges().iter().any(|(id, _)| !shown.contains(id)) {
        return None;
    }
    // The system region counts as a replica, and has no keys of clients to describe.
    let report = |view: &Arc<RegionView>| pdpb::PeerReport {
        region_state: (!view.region.id.is_system()).then(|| raft_serverpb::RegionLocalState {
            region: Some(region_to_proto(&view.region)),
            // A lost replica has a log and no data, so its region cannot go on from it.
            state: match view.condition == Condition::Lost {
                true => raft_serverpb::PeerState::Unavailable.into(),
                false => raft_serverpb::PeerState::Normal.into(),
            },
            ..Default::default()
        }),
        applied_index: view.applied,
        ..Default::default()
    };
    Some(pdpb::StoreReport { peer_reports: views.iter().map(report).collect(), step: plan.step })
}

/// Lets the replicas here that are named go on without the lost stores, drops outdated replicas,
/// and makes empty regions.
pub(super) fn obey(store: &StoreHandle, plan: &pdpb::RecoveryPlan) {
    let outdated = plan.tombstones.iter().filter_map(|id| store.views().get(RegionId(*id)));
    // A replica that knows a leader is not outdated, whatever was true when it was reported.
    let outdated = outdated.filter(|view| view.leader.is_none() && !view.region.id.is_system());
    let removals = outdated.map(|view| ShardInput::Message(view.removal()));
    let empty = plan.creates.iter().map(region_from_proto).map(ReplicaStart::unwritten);
    // The placement driver repeats an order that was not taken.
    removals.chain(empty.map(ShardInput::Create)).for_each(|input| store.request(input));
    let regions = plan.force_leader.iter().flat_map(|order| &order.enter_force_leaders);
    for region_id in regions.copied().map(RegionId) {
        let (send, receive) = tokio::sync::oneshot::channel();
        let lost = lost(plan);
        let reply = reply_into(send);
        store.request(ShardInput::Rescue(RescueRequest { region_id, lost, reply }));
        store.runtime().spawn(async move {
            if let Ok(Err(error)) = receive.await {
                tracing::debug!(region = %region_id, %error, "not recovered here");
            }
        });
    }
}
