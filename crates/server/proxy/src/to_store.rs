//! Calls for other stores. A client that cannot reach a store sends its calls to another one, with
//! the address of the first in the metadata: client-go does so with `enable-forwarding`.
//!
//! Calls and streams are passed on as they came, without being read, and so are the answers. They
//! go to addresses of stores that the placement driver knows, and nowhere else. The metadata stays
//! here, so no store passes a call on that was passed on to it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use base::StoreId;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Either};
use hyper::{Request, Response};
use membership::PlacementLink;
use net::{Dialer, host_and_port};
use node::users::{self, AuthInfo};
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::transport::Channel;
use tower::{Service, ServiceExt};
use transport::{StoreAddress, channel_at};

/// The metadata that names the store, `host:port`.
const FORWARDED_HOST: &str = "tikv-forwarded-host";

/// Calls of stores on each other are never passed on.
const OF_STORES: [&str; 4] = [
    "/tikvpb.Tikv/Raft",
    "/tikvpb.Tikv/BatchRaft",
    "/tikvpb.Tikv/Snapshot",
    "/tikvpb.Tikv/CheckLeader",
];

/// The placement driver must say in this time which stores there are.
const STORES_BUDGET: Duration = Duration::from_secs(2);

/// A service, and the way to the same service of other stores. Cheap to clone.
#[derive(Clone)]
pub struct Forwarding<S> {
    here: S,
    link: PlacementLink,
    dialer: Dialer,
    /// Connections to stores that were asked for, by address.
    channels: Arc<Mutex<BTreeMap<String, Channel>>>,
}

impl<S> Forwarding<S> {
    /// `here` serves the calls that name no other store.
    pub fn new(here: S, link: PlacementLink, dialer: Dialer) -> Self {
        Self { here, link, dialer, channels: Arc::default() }
    }

    fn channels(&self) -> MutexGuard<'_, BTreeMap<String, Channel>> {
        self.channels.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A connection to the store at `address`; `None`: that is this store.
    async fn channel(&self, address: &str) -> Result<Option<Channel>, Status> {
        if let Some(channel) = self.channels().get(address) {
            return Ok(Some(channel.clone()));
        }
        let stores = self.link.stores(STORES_BUDGET).await;
        let stores = stores.map_err(|error| Status::unavailable(error.to_string()))?;
        let Some(store) = stores.iter().find(|store| host_and_port(&store.address) == address)
        else {
            let text = format!("{FORWARDED_HOST}: no store of this cluster is at {address}");
            return Err(Status::invalid_argument(text));
        };
        if StoreId(store.id) == self.link.host().store().store_id() {
            return Ok(None);
        }
        let address = address.to_owned();
        let dialer = self.dialer.clone();
        let channel = channel_at(&StoreAddress { address: address.clone(), dialer }).await;
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?.channel;
        self.channels().insert(address, channel.clone());
        Ok(Some(channel))
    }
}

impl<S> Forwarding<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    async fn pass_on(self, address: String, mut request: Request<Body>) -> Response<Body> {
        let channel = match self.channel(&address).await {
            Ok(Some(channel)) => channel,
            Ok(None) => {
                let Ok(response) = self.here.oneshot(request).await;
                return response;
            }
            Err(status) => return status.into_http(),
        };
        request.headers_mut().remove(FORWARDED_HOST);
        let caller = AuthInfo::of(request.extensions()).cloned();
        users::pass_on(caller.as_ref(), self.dialer.credential(), request.headers_mut());
        match channel.oneshot(request).await {
            // A refusal is all in the head, and must leave as such: an empty body after it would be
            // an answer without its trailers.
            Ok(response) if response.headers().contains_key(Status::GRPC_STATUS) => {
                response.map(|_| Body::empty())
            }
            Ok(response) => response,
            Err(error) => {
                // The next call looks up anew whether a store is there.
                self.channels().remove(&address);
                Status::unavailable(format!("the store at {address}: {error}")).into_http()
            }
        }
    }
}

/// The address of another store that a call is meant for.
fn meant_for(request: &Request<Body>) -> Option<String> {
    let address = request.headers().get(FORWARDED_HOST)?;
    if OF_STORES.contains(&request.uri().path()) {
        return None;
    }
    // An address that is not text belongs to no store, and is refused as such.
    Some(host_and_port(&String::from_utf8_lossy(address.as_bytes())).to_owned())
}

impl<S: NamedService> NamedService for Forwarding<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Forwarding<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S: Clone + Send + Sync + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.here.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match meant_for(&request) {
            None => Either::Left(self.here.call(request)),
            Some(address) => {
                let passed = self.clone().pass_on(address, request);
                Either::Right(passed.map(Ok).boxed())
            }
        }
    }
}
