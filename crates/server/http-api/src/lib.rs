//! The HTTP API: transactional keys, serializable commits and watches under `/api/v1`.
//!
//! ```text
//!   request ── browser ── auth ── route ── Call: keyspace, permissions, body, memory
//!                                            ├─ keys, ranges, transactions ─┐
//!                                            └─ watch ── shared feeds ──────┴─► Db ── cluster
//! ```
//!
//! The node is a client of its cluster here, with crate `client`. `docs/http-api.md` and
//! `openapi.json` describe the routes, and `limits` has their limits.
//!
//! Invariants:
//! 1. No state outlives a request but caches, so any node can answer any request.
//! 2. The node's client may use all keys, so a handler passes each key through `Call` first.
//! 3. An error other than `unknown_outcome` means that the request has written nothing.
//!
//! Layer `server`: it may use all lower layers. Of its own layer it uses `auth`, `connection` and
//! `membership`.
//!
//! Where to start: [`HttpApi::answer`], then `transactions`.

mod browser;
mod call;
mod cluster;
mod error;
mod json;
mod keys;
mod limits;
mod preconditions;
mod query;
mod ranges;
mod route;
mod transactions;
mod watch;

use std::sync::Arc;

use auth::Visit;
use axum::body::{Body, HttpBody};
use axum::http::Request;
use axum::http::header::{CONTENT_TYPE, EXPECT};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use kv::KvService;
use membership::LocalMembers;
use node::PlacementLink;
use pd_api::PdService;

use self::call::Call;
use self::cluster::{Cluster, Gets};
use self::error::{ApiError, Code};
use self::route::Route;
use self::watch::Watches;

/// Whether a path belongs to this API.
pub fn serves(path: &str) -> bool {
    path.starts_with(route::ROOT)
}

/// The API of one node. Its background tasks end when it is dropped.
pub struct HttpApi {
    cluster: Cluster,
    gets: Gets,
    watches: Arc<Watches>,
    advertise: String,
}

impl HttpApi {
    /// Calls `kv` and `pd` in this process, and other nodes over the network. Watches end when
    /// `closed` turns true.
    pub fn new(
        kv: Arc<KvService>,
        pd: Arc<PdService>,
        link: &PlacementLink,
        members: &LocalMembers,
        closed: tokio::sync::watch::Receiver<bool>,
    ) -> Self {
        let cluster = Cluster::new(kv, pd, link.clone(), members.remote().clone());
        let watches = Arc::new(Watches::new(cluster.store().clone(), closed));
        Self { cluster, gets: Gets::default(), watches, advertise: members.advertise().to_owned() }
    }

    /// Answers a request that came over the connection `visit`.
    pub async fn answer(&self, mut request: Request<Body>, visit: &Visit) -> Response {
        let store = self.cluster.store();
        let began = store.runtime().now();
        let route = Route::of(request.method(), request.uri().path());
        let mut response = match &route {
            Ok(route) => self.run(route, &mut request, visit).await.into_response(),
            Err(unknown) => unknown.response(),
        };
        browser::protect(response.headers_mut());
        let (label, key) = route.as_ref().map_or(("other", &[][..]), |it| (it.label(), it.key()));
        let status = response.status().as_u16();
        store.metrics().http_request(label, status, key, began, store.runtime().now());
        discard_body(request);
        response
    }

    async fn run(
        &self,
        route: &Route,
        request: &mut Request<Body>,
        visit: &Visit,
    ) -> Result<Response, ApiError> {
        browser::check(request, &self.advertise, || visit.needs_login())?;
        visit.admit_api(request, route.name()).await?;
        route.check_headers(request.headers())?;
        if self.cluster.store().memory().refuses() {
            return Err(Code::Unavailable.because(node::memory::NO_MEMORY));
        }
        let call = &mut Call::new(&self.cluster, route, request).await?;
        // Boxes, so that a get does not have the size of a commit.
        match route {
            Route::Get(key) => keys::get(call, &self.gets, key).await,
            Route::Put(key) => Box::pin(keys::put(call, key)).await,
            Route::Delete(key) => Box::pin(keys::delete(call, key)).await,
            Route::Versions => Box::pin(keys::versions(call)).await,
            Route::Scan => Box::pin(ranges::scan(call)).await,
            Route::Read => Box::pin(transactions::read(call)).await,
            Route::Commit => Box::pin(transactions::commit(call)).await,
            Route::Outcome => Box::pin(transactions::outcome(call)).await,
            Route::Watch => Box::pin(self.watches.open(call)).await,
            Route::OpenApi => {
                Ok(([(CONTENT_TYPE, "application/json")], include_str!("openapi.json"))
                    .into_response())
            }
        }
    }
}

/// Reads the rest of a refused body. A client that is still sending would otherwise see a reset
/// connection instead of the refusal.
fn discard_body(request: Request<Body>) {
    if request.body().is_end_stream() || request.headers().contains_key(EXPECT) {
        return;
    }
    let mut rest = request.into_body().into_data_stream();
    let discard = async move { while let Some(Ok(_)) = rest.next().await {} };
    tokio::spawn(tokio::time::timeout(limits::DISCARD_TIMEOUT, discard));
}
