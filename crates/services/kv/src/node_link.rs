//! The node as a client of its cluster, to end transactions. Its own store is called in this
//! process, other stores over the network.

use std::time::Duration;

use base::{Instant, StoreId};
use client::{Link, LinkError, PlacementReply, PlacementRequest, StoreReply, StoreRequest, Task};
use node::PlacementLink;
use node::pd::link;
use placement::header::timestamp;
use proto::pdpb;
use tonic::Status;

use crate::txn::TxnService;

/// The placement driver must answer within this time.
const PLACEMENT_BUDGET: Duration = Duration::from_secs(2);

/// A store must answer within this time. Locks of a large transaction take long to resolve.
const STORE_TIMEOUT: Duration = Duration::from_secs(30);

/// A link that supports only the calls for ending transactions.
pub struct NodeLink {
    placement: PlacementLink,
    txn: TxnService,
}

impl NodeLink {
    /// A link that reaches this store through `txn`, and all else through `placement`.
    pub fn new(placement: PlacementLink, txn: TxnService) -> Self {
        Self { placement, txn }
    }
}

impl Link for NodeLink {
    fn cluster_id(&self) -> u64 {
        self.placement.cluster_id().0
    }

    async fn store(&self, store_id: u64, request: StoreRequest) -> Result<StoreReply, LinkError> {
        if StoreId(store_id) == self.placement.host().store().store_id() {
            return call_here(&self.txn, request).await.map_err(|status| LinkError::from(&status));
        }
        self.placement.network().store(StoreId(store_id), request, STORE_TIMEOUT).await
    }

    async fn placement(&self, request: PlacementRequest) -> Result<PlacementReply, LinkError> {
        let unsent = |error: link::LinkError| LinkError::Unsent(error.to_string());
        match request {
            PlacementRequest::Tso(_) => {
                let ts = self.placement.min_ts(PLACEMENT_BUDGET).await.map_err(unsent)?;
                let timestamp = Some(timestamp(ts));
                let reply = pdpb::TsoResponse { count: 1, timestamp, ..Default::default() };
                Ok(PlacementReply::Tso(reply))
            }
            PlacementRequest::GetRegion(request) => {
                let region = self.placement.region_of_key(&request.region_key, PLACEMENT_BUDGET);
                region.await.map(PlacementReply::GetRegion).map_err(unsent)
            }
            other => Err(not_needed(other.name())),
        }
    }

    fn now(&self) -> Instant {
        self.placement.host().now()
    }

    async fn wait(&self, duration: Duration) {
        self.txn.runtime().sleep(duration).await;
    }

    fn seed(&self) -> u64 {
        self.placement.host().wall_ms()
    }

    fn spawn(&self, task: Task) {
        self.txn.runtime().spawn(task);
    }
}

/// Makes a call that ends transactions on this store.
pub(crate) async fn call_here(
    txn: &TxnService,
    request: StoreRequest,
) -> Result<StoreReply, Status> {
    use StoreReply as Reply;
    use StoreRequest as Call;
    Ok(match request {
        Call::KvScanLock(r) => Reply::KvScanLock(txn.scan_lock(r).await?),
        Call::KvCheckTxnStatus(r) => {
            Reply::KvCheckTxnStatus(txn.answer(txn.check_txn_status(r)).await?)
        }
        Call::KvCheckSecondaryLocks(r) => {
            Reply::KvCheckSecondaryLocks(txn.answer(txn.check_secondary_locks(r)).await?)
        }
        Call::KvResolveLock(r) => Reply::KvResolveLock(txn.resolve_lock(r).await?),
        Call::KvPessimisticRollback(r) => {
            Reply::KvPessimisticRollback(txn.pessimistic_rollback(r).await?)
        }
        other => return Err(Status::unimplemented(other.name())),
    })
}

fn not_needed(call: &str) -> LinkError {
    LinkError::Refused(format!("{call} is not needed to end transactions"))
}
