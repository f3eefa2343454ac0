//! Stores that cannot find the placement driver are found by it.
//!
//! A store without a replica of the system region knows the other nodes only by address. If all
//! those nodes restart at new addresses, whether or not the store is running, the store has no node
//! left to ask. The placement driver misses the store's heartbeats, and sends its own address to
//! the store's last known address.

use std::time::Duration;

use base::StoreId;
use futures_util::future;
use node::PlacementHost;
use node::network::sign_caller;
use placement::{Placement, Probe};
use proto::{metapb, pdpb};
use tonic::Request;

use crate::LocalMembers;
use crate::foreign_clusters::ForeignClusters;
use crate::remote_pd::{cluster_of, connect};

/// How often those that are silent are looked for.
const INTERVAL: Duration = Duration::from_secs(5);

/// A store is missed that has not sent a heartbeat for so long: one is due every ten seconds.
const SILENT_AFTER: Duration = Duration::from_secs(15);

/// A store must take the greeting within this time.
const GREETING_TIMEOUT: Duration = Duration::from_secs(1);

/// Greets silent stores for as long as this node runs, while the placement driver is here. Also
/// hears the greetings of other clusters.
pub async fn greet_the_silent(host: PlacementHost, members: LocalMembers) {
    let strangers = ForeignClusters { host: &host, members: &members };
    future::join(Box::pin(greet_all(&host, &members)), Box::pin(strangers.run())).await;
}

async fn greet_all(host: &PlacementHost, members: &LocalMembers) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let now = host.now();
        let silent = |placement: &Placement| -> Vec<(StoreId, String)> {
            let silent =
                placement.stores().filter(|store| now.since(store.heard_at) > SILENT_AFTER);
            let there = silent.filter(|store| store.meta.state() != metapb::StoreState::Tombstone);
            there.map(|store| (StoreId(store.meta.id), store.meta.address.clone())).collect()
        };
        let Ok(silent) = host.read(silent) else { continue };
        let greetings = silent.iter().map(|(id, address)| greet(host, members, *id, address));
        future::join_all(greetings).await;
    }
}

/// Asks the store who the members are, and says who asks. Of the answer only the cluster matters.
async fn greet(host: &PlacementHost, members: &LocalMembers, id: StoreId, address: &str) {
    let sent_at = host.now();
    let greeting = async {
        let mut client = connect(members.dialer(), address).await?;
        let mut request = Request::new(pdpb::GetMembersRequest::default());
        sign_caller(request.metadata_mut(), host.store().store_id(), members.advertise());
        client.get_members(request).await.map_err(|status| status.message().to_owned())
    };
    match tokio::time::timeout(GREETING_TIMEOUT, greeting).await {
        Ok(Ok(answer)) if cluster_of(answer.get_ref()) != host.cluster_id() => {
            let probe = Probe::Stranger(cluster_of(answer.get_ref()));
            // The next placement driver greets again.
            let _ = host.update(|placement| placement.probed(id, probe, sent_at));
        }
        Ok(Ok(_)) => tracing::info!(address, "a silent store was told where the members are"),
        Ok(Err(cause)) => tracing::debug!(address, cause, "a silent store was not reached"),
        Err(_) => tracing::debug!(address, "a silent store does not answer"),
    }
}
