//! A placement driver over a store whose mailbox the caller empties: proposals are answered when
//! the caller says so, or never. For tests of this crate and of its hosts.

use std::future::ready;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::{ClusterId, Peer, PeerId, Region, RegionId, StoreId, Term};
use futures_util::future::BoxFuture;
use placement::{Members, Settings, no_etcd_keys};
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use runtime::Runtime;
use runtime::clock::Clock;
use storage::disk::MemoryDisk;
use storage::engine::MemoryEngine;
use store::snapshot::SnapshotDir;
use store::{Proposal, RegionReport, RegionViews, ShardInput};
use tonic::Status;
use txn::ApiVersion;

use crate::local_store::gc_handle::Gc;
use crate::local_store::handle::{StoreHandle, StoreParts};
use crate::local_store::mailbox::Mailbox;
use crate::pd::host::PlacementHost;
use crate::pd::members::Membership;
use crate::users::AuthInfo;

/// The cluster.
pub const CLUSTER: ClusterId = ClusterId(77);

/// The store.
pub const STORE: StoreId = StoreId(1);

/// A home that leads in a term, and what takes the next proposal out of the store's mailbox. To be
/// called from within a tokio runtime.
pub fn leading(term: Term) -> (PlacementHost, impl FnMut() -> Option<Proposal>) {
    let (mailbox, mut next) = Mailbox::with_taker();
    let snapshots = SnapshotDir::open(Arc::new(MemoryDisk::new()), Path::new("snap"), &[]);
    let store = StoreHandle::new(StoreParts {
        cluster_id: CLUSTER,
        api_version: ApiVersion::V1,
        engine: Arc::new(MemoryEngine::new()),
        gc: Gc::new(),
        views: Arc::new(RegionViews::new(STORE)),
        mailbox,
        snapshots: snapshots.expect("empty"),
        runtime: Runtime::tokio(Clock::start()),
        metrics: Arc::default(),
    });
    let host = PlacementHost::new(store, Settings::default());
    host.lead_with(&report(term), no_etcd_keys(CLUSTER)).expect("there are no rows");
    let next = move || match next()? {
        ShardInput::Propose(proposal) => Some(proposal),
        _ => panic!("no proposal"),
    };
    (host, next)
}

/// The store leads the system region.
pub fn report(term: Term) -> RegionReport {
    let leader = Peer::voter(PeerId::SYSTEM_FOUNDER, STORE);
    let region = Arc::new(Region::first(RegionId::SYSTEM, leader));
    RegionReport::new(region, leader, term, 7)
}

/// A node that knows no members.
pub struct NoMembers;

impl Membership for NoMembers {
    fn led(&self) -> BoxFuture<'_, Option<(Members, Duration)>> {
        Box::pin(ready(None))
    }

    fn now(&self) -> BoxFuture<'_, Option<Members>> {
        Box::pin(ready(None))
    }

    fn leader_elsewhere(&self) -> BoxFuture<'_, Option<String>> {
        Box::pin(ready(None))
    }

    fn greeted(&self, _: &str) {}

    fn keep_alive(
        &self,
        _: LeaseKeepAliveRequest,
        _: Option<AuthInfo>,
    ) -> BoxFuture<'_, Result<LeaseKeepAliveResponse, Status>> {
        Box::pin(ready(Err(Status::unavailable("no member is known"))))
    }
}

/// The next proposal, once it is there.
pub async fn proposed(mut next: impl FnMut() -> Option<Proposal>) -> Proposal {
    loop {
        match next() {
            Some(proposal) => return proposal,
            None => tokio::task::yield_now().await,
        }
    }
}
