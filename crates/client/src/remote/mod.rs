//! A cluster over the network: what the client needs of the world, by gRPC and the system's clock.
//! This file has the timeouts of connecting and of single calls.
//!
//! ```text
//!   client ──▶ GrpcLink ─┬─ placement ── single calls ──────────▶ the placement driver's leader
//!                        ├─ timestamps ─ one stream for all ────▶
//!                        └─ lanes ────── streams of commands ───▶ stores
//! ```
//!
//! Many callers share a few connections: what waits for a store at the same moment goes into one
//! message. `http` is for the pages that a node serves beside, `identity` for what they say of it.

mod grpc;
pub mod http;
mod identity;
mod lanes;
mod placement;
mod timestamps;

use std::time::Duration;

use net::{DialError, Dialer};
use proto::SignedChannel;
use tonic::Status;

pub use self::grpc::GrpcLink;
#[doc(hidden)]
pub use self::identity::{clusters_at, get_all, one_cluster, store_at};
pub use self::placement::{Placement, RegionInfo};
use crate::{ApiVersion, ClientError, Db, DbOptions, LinkError};

/// How long one call may take before it is given up.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// How long opening a connection may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Connects to the cluster of which one node, or the first of several (`A,B,C`) that answers, is
/// at `addresses`. Stores are connected to when they are needed, each by `connections` connections.
pub async fn connect(
    addresses: &str,
    version: ApiVersion,
    connections: usize,
) -> Result<Db<GrpcLink>, ClientError> {
    Ok(client(link(addresses, connections).await?, version))
}

/// The first half of [`connect`], for whoever asks the cluster for its version first.
pub async fn link(addresses: &str, connections: usize) -> Result<GrpcLink, ClientError> {
    link_over(&Dialer::default(), addresses, connections).await
}

/// The same to a cluster that may speak TLS.
pub async fn link_over(
    dialer: &Dialer,
    addresses: &str,
    connections: usize,
) -> Result<GrpcLink, ClientError> {
    GrpcLink::connect(dialer, addresses, connections).await
}

/// The second half: a client that speaks this version.
pub fn client(link: GrpcLink, api_version: ApiVersion) -> Db<GrpcLink> {
    Db::new(link, DbOptions { api_version, ..DbOptions::default() })
}

/// Opens a connection to `host:port` or a URL.
pub(crate) async fn channel(dialer: &Dialer, address: &str) -> Result<SignedChannel, ClientError> {
    let channel = dialer.signed_channel(address, |to| to.connect_timeout(CONNECT_TIMEOUT)).await;
    let address = address.to_owned();
    channel.map_err(|error| match error {
        DialError::Address(_) => ClientError::Address { address },
        DialError::Connect(cause) => ClientError::Unreachable { address, cause },
    })
}

/// A status as a short text.
fn describe(status: &Status) -> String {
    LinkError::from(status).to_string()
}
