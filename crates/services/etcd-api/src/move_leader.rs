//! `Maintenance.MoveLeader`: the leader of the system region hands over to another member.

use std::time::Duration;

use base::{PeerRole, RegionId, StoreId};
use placement::Operator;
use tonic::Status;

use crate::{Etcd, LOOK_INTERVAL};

/// A leader waits so long for its successor, as in etcd.
const MOVE_TIMEOUT: Duration = Duration::from_secs(7);

impl Etcd {
    /// Returns when `heir` leads. As in etcd, only the leader takes the call.
    pub(crate) async fn hand_over(&self, heir: StoreId) -> Result<(), Status> {
        let host = self.queue.host();
        if host.placement_leader() != Some(host.store().store_id()) {
            return Err(Status::failed_precondition("etcdserver: not leader"));
        }
        let view = host.store().views().get(RegionId::SYSTEM);
        let peer = view.as_ref().and_then(|view| view.region.peer_on(heir));
        if peer.is_none_or(|peer| peer.role == PeerRole::Learner) {
            return Err(Status::failed_precondition("etcdserver: bad leader transferee"));
        }
        let began = host.now();
        let mut ordered = Err(String::new());
        while host.placement_leader() != Some(heir) {
            if host.now().since(began) > MOVE_TIMEOUT {
                // A member that comes back later shall not take over unasked.
                if ordered.is_ok() {
                    let _ = host.update(|p| p.cancel_operator(RegionId::SYSTEM));
                }
                let why = ordered.err().unwrap_or_default();
                let text = "etcdserver: request timed out, leader transfer took too long";
                return Err(Status::unknown(format!("{text}{why}")));
            }
            // A new leader refuses operators until it has heard of its own region.
            ordered = ordered.or_else(|_| self.order_move(heir).map_err(|why| format!(": {why}")));
            self.runtime().sleep(LOOK_INTERVAL).await;
        }
        Ok(())
    }

    fn order_move(&self, heir: StoreId) -> Result<(), String> {
        let (host, goal) = (self.queue.host(), Operator::TransferLeader(heir));
        let added = host.update(|p| p.add_operator(RegionId::SYSTEM, goal, host.now()));
        added.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        host.look_soon();
        Ok(())
    }
}
