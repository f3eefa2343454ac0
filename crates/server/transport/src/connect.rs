//! A connection to a store.

use std::time::Duration;

use base::{ClusterId, StoreId};
use node::network::sign_caller;
use proto::SignedChannel;
use proto::tikvpb::tikv_client::TikvClient;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use crate::wire::{self, CALLEE_SILENCE_MAX, FrameReader, FrameWriter};
use crate::{CLUSTER_ID, Resolver, StoreAddress, TransportParts};

/// The resolver must return an address within this time.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);

/// A store must take the connection within this time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The other end is asked for a sign of life so often, and must give it within the same time: a
/// machine that lost its power says nothing by itself.
const KEEP_ALIVE: Duration = Duration::from_secs(3);

/// Why nothing more is sent to a store for now.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    #[error("nobody knows the address of store {0}")]
    NoAddress(StoreId),
    #[error("{address}: {cause}")]
    Connect { address: String, cause: String },
    #[error("{}: {}", .0.code(), .0.message())]
    Refused(Box<Status>),
    #[error("the other end closed the stream")]
    Closed,
    #[error("{0}")]
    Wire(String),
    #[error("the snapshot's files: {0}")]
    Files(String),
    #[error("it takes too long")]
    Slow,
}

impl From<Status> for LinkError {
    fn from(status: Status) -> Self {
        Self::Refused(Box::new(status))
    }
}

/// A connection for raft's messages.
pub(crate) enum Way {
    Wire(FrameReader, FrameWriter),
    Grpc(TikvClient<Channel>),
}

/// A wire to `store`, or gRPC if the store does not agree to a wire.
pub(crate) async fn connect_for_messages(
    parts: &TransportParts,
    store: StoreId,
) -> Result<Way, LinkError> {
    let place = resolve(&parts.resolver, store).await?;
    let address = net::host_and_port(&place.address);
    let failed = |cause| LinkError::Connect { address: place.address.clone(), cause };
    let silent = |_| failed("no answer in time".to_owned());
    let stream = timeout(CONNECT_TIMEOUT, place.dialer.stream(address)).await.map_err(silent)?;
    let stream = stream.map_err(|error| failed(error.to_string()))?;
    let mut metadata = signed(parts, ()).into_parts().0;
    place.dialer.credential().show_in(metadata.as_mut());
    let offer = wire::offer(stream, address, metadata);
    match timeout(CALLEE_SILENCE_MAX, offer).await.map_err(silent)? {
        Some((reader, writer)) => Ok(Way::Wire(reader, writer)),
        None => channel_at(&place).await.map(|channel| Way::Grpc(TikvClient::new(channel))),
    }
}

/// A new connection to `store`, at the address that it has now.
pub(crate) async fn connect(
    parts: &TransportParts,
    store: StoreId,
) -> Result<TikvClient<Channel>, LinkError> {
    channel_to(&parts.resolver, store).await.map(TikvClient::new)
}

/// The same for any service, at the address that `resolver` says.
pub async fn channel_to(resolver: &Resolver, store: StoreId) -> Result<SignedChannel, LinkError> {
    channel_at(&resolve(resolver, store).await?).await
}

async fn resolve(resolver: &Resolver, store: StoreId) -> Result<StoreAddress, LinkError> {
    let resolved = timeout(RESOLVE_TIMEOUT, resolver(store)).await;
    resolved.ok().flatten().ok_or(LinkError::NoAddress(store))
}

/// A new connection to the store at this place.
pub async fn channel_at(place: &StoreAddress) -> Result<SignedChannel, LinkError> {
    let settle = |endpoint: Endpoint| {
        endpoint
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE)
            .keep_alive_while_idle(true)
    };
    let channel = place.dialer.signed_channel(&place.address, settle).await;
    let failed = |cause| LinkError::Connect { address: place.address.clone(), cause };
    channel.map_err(|error| failed(error.to_string()))
}

/// A call with the caller's name on it.
pub(crate) fn signed<T>(parts: &TransportParts, message: T) -> Request<T> {
    let mut request = sign(Request::new(message), parts.cluster_id);
    sign_caller(request.metadata_mut(), parts.store_id, &parts.advertise);
    request
}

/// Puts the caller's cluster on a call.
pub fn sign<T>(mut request: Request<T>, cluster: ClusterId) -> Request<T> {
    request.metadata_mut().insert(CLUSTER_ID, MetadataValue::from(cluster.0));
    request
}
