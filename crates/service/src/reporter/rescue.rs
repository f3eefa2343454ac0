//! Regions whose majority is lost for ever: what the placement driver is told of the copies here,
//! and what it wants done with them.

use base::{RegionId, StoreId};
use placement::decides_without;
use proto::{pdpb, raft_serverpb, region_to_proto};
use store::{RegionView, RescueRequest, ShardInput};

use crate::store_handle::{StoreHandle, reply_into};

fn lost(plan: &pdpb::RecoveryPlan) -> Vec<StoreId> {
    let lost = plan.force_leader.iter().flat_map(|order| &order.failed_stores);
    lost.copied().map(StoreId).collect()
}

/// The copies here of regions that cannot decide without the lost stores, and have no leader that
/// lives.
pub(super) fn report(store: &StoreHandle, plan: &pdpb::RecoveryPlan) -> pdpb::StoreReport {
    let lost = lost(plan);
    let is_led = |view: &RegionView| {
        view.has_data && view.leader.is_some_and(|leader| !lost.contains(&leader.store_id))
    };
    let views = store.views().all().into_iter().filter(|view| !view.region.id.is_system());
    let reports = views.filter(|view| !is_led(view)).filter_map(|view| {
        let region = region_to_proto(&view.region);
        let region_state = raft_serverpb::RegionLocalState {
            region: (!decides_without(&region, &lost)).then_some(region),
            ..Default::default()
        };
        region_state.region.is_some().then(|| pdpb::PeerReport {
            region_state: Some(region_state),
            applied_index: view.applied,
            ..Default::default()
        })
    });
    pdpb::StoreReport { peer_reports: reports.collect(), step: plan.step }
}

/// Lets the replicas here that are named go on without the lost stores.
pub(super) fn obey(store: &StoreHandle, plan: &pdpb::RecoveryPlan) {
    let regions = plan.force_leader.iter().flat_map(|order| &order.enter_force_leaders);
    for region_id in regions.copied().map(RegionId) {
        let (send, receive) = tokio::sync::oneshot::channel();
        let lost = lost(plan);
        let reply = reply_into(send);
        store.request(ShardInput::Rescue(RescueRequest { region_id, lost, reply }));
        store.runtime().spawn(async move {
            if let Ok(Err(error)) = receive.await {
                tracing::debug!(region = %region_id, %error, "not rescued here");
            }
        });
    }
}
