//! Calls at a node where the placement driver does not run: passed on to the node where it does.
//! Small writes go in `bundles`, and all other calls without being read.
//!
//! As at an etcd member, a call waits while there is no leader, and is then sent once. A call is
//! never resent, because it may have been carried out. If the leader is lost meanwhile, a read
//! ends with a status on which clients retry, and a write with one that leaves its outcome open.
//!
//! A node with a replica of the system region answers reads and watches itself. Renewals of leases
//! are another matter: see `etcd_api`.

mod bundles;
mod peek;

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::response::Response;
use base::RegionId;
use bytes::Bytes;
use config::Config;
use etcd_api::{
    LEADER_TIMEOUT, LOOK_INTERVAL, fits_bundle, leader_changed, lost_with_leader, no_leader,
    requires_leader, unled,
};
use futures_util::future::BoxFuture;
use futures_util::stream;
use hyper::body::Frame;
use hyper::header::{HeaderMap, HeaderValue};
use membership::LocalMembers;
use net::Dialer;
use node::PlacementHost;
use node::pd::members::Membership;
use node::users::{self, AuthInfo};
use placement::Members;
use placement::etcd::only_reads;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use proto::is_of_etcd;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, IntoStreamingRequest, Status};
use tower::ServiceExt;

use self::bundles::{BUNDLE, Bundles, Fate};

/// A connection to the leader must be there in this time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// An answer may have so much on its way that its client has not read.
const STREAM_WINDOW_BYTES: u32 = 64 << 10;

/// A leader that vanished is noticed.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// A call without an answer looks so often whether another node leads. A leader that stands still
/// would keep the call until the connection ends, which is longer than short leases last.
const SUCCESSOR_LOOK: Duration = Duration::from_millis(500);

/// A call that requires a leader waits so long for the word of other members.
const MEMBERS_WAIT: Duration = Duration::from_millis(100);

/// Marks a call that was passed on: it is not passed on again.
const PASSED_ON: &str = "pontoon-passed-on";

/// A client of PD names the leader here that it cannot reach itself.
const FORWARDED: &str = "pd-forwarded-host";

/// The services of PD.
const PLACEMENT: [&str; 4] =
    ["/pdpb.PD/", "/keyspacepb.", "/meta_storagepb.", "/resource_manager."];
/// Every member answers this call locally.
const GET_MEMBERS: &str = "/pdpb.PD/GetMembers";

const TXN: &str = "/etcdserverpb.KV/Txn";
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

/// The way to the leader. Cheap to clone.
#[derive(Clone)]
pub struct Forwarder {
    host: PlacementHost,
    members: LocalMembers,
    calls: Link,
    /// Watches stay for long. They shall not take the places of calls.
    streams: Arc<Mutex<Vec<Link>>>,
    /// The most streams on a link. The leader would let a stream beyond its limit wait.
    streams_max: usize,
}

/// The connection to the node that was the leader last.
#[derive(Clone, Default)]
struct Link(Arc<Mutex<Option<Arc<Connection>>>>);

struct Connection {
    /// `host:port`.
    address: String,
    channel: Channel,
    bundles: Bundles,
}

/// A connection to the leader, and the link that counts the call.
pub struct Way {
    link: Link,
    leader: Arc<Connection>,
}

/// Where a call is answered.
pub enum Route {
    /// At this node.
    Here,
    /// At the leader of the placement driver, on another node.
    There(Way),
    /// Nowhere: the call fails with this status.
    Nowhere(Status),
}

impl Forwarder {
    /// Connects to the leader only when a call needs it.
    pub fn new(host: PlacementHost, members: LocalMembers, config: &Config) -> Self {
        // The leader is taken to have this node's limit. Streams that end free their place late.
        let streams_max = config.server.streams_max.div_ceil(2) as usize;
        Self { host, members, calls: Link::default(), streams: Arc::default(), streams_max }
    }

    /// The members, as far as this node knows them.
    pub fn members(&self) -> &LocalMembers {
        &self.members
    }

    /// Where a call goes. All are answered here but some of etcd's, and those of clients that
    /// cannot reach the leader of the placement driver and say so.
    pub async fn route(&self, request: &mut hyper::Request<Body>) -> Route {
        let path = request.uri().path();
        let was_passed_on = was_passed_on(request.headers());
        if PLACEMENT.iter().any(|service| path.starts_with(service)) {
            // Members name this node as the leader from the moment it is elected.
            self.host.wait_until_loaded().await;
            let is_for_leader = request.headers().contains_key(FORWARDED) && path != GET_MEMBERS;
            let leader = if is_for_leader && !was_passed_on { self.leader().await } else { None };
            // Without a leader it refuses, in the words that PD's clients know.
            return leader.unwrap_or(Route::Here);
        }
        if requires_leader(request.headers()) && is_of_etcd(path) && self.knows_of_no_leader().await
        {
            return Route::Nowhere(no_leader());
        }
        if !needs_leader(path)
            || path == KEEP_ALIVE && !was_passed_on
            || *self.host.leads().borrow()
        {
            return Route::Here;
        }
        let mut is_read = is_for_replica(path) && !peek::sets_alarm(request).await;
        if is_read && self.host.etcd().is_ready() {
            return Route::Here;
        }
        let path = request.uri().path();
        let link = self.link(path);
        let mut leads = self.host.leads();
        if path == TXN {
            let txn = peek::operation(request).await;
            is_read = matches!(txn, Some(Op::RequestTxn(txn)) if only_reads(&txn));
        }
        let started = Instant::now();
        loop {
            leads.mark_unchanged();
            if is_read && self.host.etcd().is_ready() {
                return Route::Here;
            }
            match self.look(&link).await {
                // The forwarding node had an outdated leader. Do not forward twice.
                Some(Route::There(_)) if was_passed_on => return Route::Nowhere(leader_changed()),
                Some(route) => return route,
                None => {}
            }
            if started.elapsed() > LEADER_TIMEOUT {
                return Route::Nowhere(unled(request.headers()));
            }
            // It may come here meanwhile.
            let _ = tokio::time::timeout(LOOK_INTERVAL, leads.changed()).await;
        }
    }

    /// A node whose replica has no leader may have been removed, and asks the other members.
    async fn knows_of_no_leader(&self) -> bool {
        let view = self.host.store().views().get(RegionId::SYSTEM);
        if view.as_ref().is_some_and(|view| view.leader.is_some()) {
            return false;
        }
        match tokio::time::timeout(MEMBERS_WAIT, Box::pin(self.members.now())).await {
            Ok(members) => members.is_none_or(|members| members.leader.is_none()),
            Err(_) => view.is_some(),
        }
    }

    /// The link to use for a call. The call holds the link for as long as it runs.
    fn link(&self, path: &str) -> Link {
        if path != WATCH {
            return self.calls.clone();
        }
        let mut links = self.streams.lock().unwrap_or_else(PoisonError::into_inner);
        // A link that only this list holds has no streams, and its connection may go.
        let mut is_first = true;
        links.retain(|link| std::mem::take(&mut is_first) || Arc::strong_count(&link.0) > 1);
        let free =
            links.iter().find(|link| Arc::strong_count(&link.0) <= self.streams_max).cloned();
        free.unwrap_or_else(|| {
            links.push(Link::default());
            links[links.len() - 1].clone()
        })
    }

    /// Where the placement driver runs now, if that is known and answers.
    async fn leader(&self) -> Option<Route> {
        self.look(&self.calls).await
    }

    async fn look(&self, link: &Link) -> Option<Route> {
        if *self.host.leads().borrow() {
            return Some(Route::Here);
        }
        let address = self.members.leader_elsewhere().await?;
        link.connect(self.members.dialer(), address)
            .await
            .map(|leader| Route::There(Way { link: link.clone(), leader }))
    }

    fn sign(&self, caller: Option<&AuthInfo>, headers: &mut HeaderMap) {
        headers.insert(PASSED_ON, HeaderValue::from_static("1"));
        users::pass_on(caller, self.members.dialer().credential(), headers);
    }

    /// Sends the call and returns what comes back.
    pub async fn pass_on(&self, way: Way, request: hyper::Request<Body>) -> Response {
        let lost = if may_write(request.uri().path()) { lost_with_leader } else { leader_changed };
        let response = tokio::select! {
            biased;
            response = self.send(&way, request, lost) => response,
            () = self.successor_of(&way.leader) => Some(lost().into_http()),
        };
        self.host.etcd().passed_on();
        response.unwrap_or_else(|| {
            // The next call makes a new connection.
            way.link.lock().take();
            lost().into_http()
        })
    }

    /// `None`: the connection is lost. An answer that breaks off later ends with `lost`.
    async fn send(
        &self,
        Way { link, leader }: &Way,
        mut request: hyper::Request<Body>,
        lost: fn() -> Status,
    ) -> Option<Response> {
        let caller = AuthInfo::of(request.extensions()).cloned();
        if let Some(write) = peek::operation(&mut request).await.filter(fits_bundle) {
            let mut signed = HeaderMap::new();
            self.sign(caller.as_ref(), &mut signed);
            match leader.bundles.send(write, signed).await {
                Fate::Answered(outcome) => return Some(bundles::answer(outcome)),
                Fate::Alone => {}
                Fate::Lost => return None,
            }
        }
        self.sign(caller.as_ref(), request.headers_mut());
        let response = leader.channel.clone().oneshot(request.map(tonic::body::Body::new)).await;
        let report = |error: &_| tracing::debug!(%error, "a call of etcd was not passed on");
        let response = response.inspect_err(report).ok()?;
        // A refusal is all in the head, and must leave as such: an empty body after it would be an
        // answer without its trailers.
        if response.headers().contains_key(Status::GRPC_STATUS) {
            return Some(response.map(|_| Body::empty()));
        }
        let _link = link.clone();
        Some(response.map(|body| Body::new(Passed { body, lost, has_ended: false, _link })))
    }

    /// Returns when another node is known to lead.
    async fn successor_of(&self, leader: &Connection) {
        loop {
            tokio::time::sleep(SUCCESSOR_LOOK).await;
            // A box, so that calls do not have the size of a search for the members.
            let elsewhere = Box::pin(self.members.leader_elsewhere()).await;
            if *self.host.leads().borrow() || elsewhere.is_some_and(|it| it != leader.address) {
                return;
            }
        }
    }
}

impl Membership for Forwarder {
    fn led(&self) -> BoxFuture<'_, Option<(Members, Duration)>> {
        Box::pin(self.members.led())
    }

    fn now(&self) -> BoxFuture<'_, Option<Members>> {
        Box::pin(self.members.now())
    }

    fn leader_elsewhere(&self) -> BoxFuture<'_, Option<String>> {
        Box::pin(self.members.leader_elsewhere())
    }

    fn greeted(&self, address: &str) {
        self.members.greeted(address);
    }

    fn keep_alive(
        &self,
        request: LeaseKeepAliveRequest,
        caller: Option<AuthInfo>,
    ) -> BoxFuture<'_, Result<LeaseKeepAliveResponse, Status>> {
        Box::pin(async move {
            let Some(Route::There(Way { leader, .. })) = self.leader().await else {
                return Err(leader_changed());
            };
            let mut requests = tonic::Request::new(stream::iter([request]));
            self.sign(caller.as_ref(), requests.metadata_mut().as_mut());
            let answer = tokio::select! {
                biased;
                answer = keep_alive(leader.channel.clone(), requests) => answer,
                () = self.successor_of(&leader) => return Err(leader_changed()),
            };
            answer.map_err(|status| {
                match status.code() {
                    // tonic's codes for a connection that breaks. A client that hears any but
                    // UNAVAILABLE takes its lease for lost.
                    Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled => {
                        // The next call makes a new connection.
                        self.calls.lock().take();
                        leader_changed()
                    }
                    _ => status,
                }
            })
        })
    }
}

async fn keep_alive(
    leader: Channel,
    requests: impl IntoStreamingRequest<Message = LeaseKeepAliveRequest>,
) -> Result<LeaseKeepAliveResponse, Status> {
    let mut answers = LeaseClient::new(leader).lease_keep_alive(requests).await?.into_inner();
    answers.message().await?.ok_or_else(leader_changed)
}

impl Link {
    /// A connection to the node at an address, if it answers.
    async fn connect(&self, dialer: &Dialer, address: String) -> Option<Arc<Connection>> {
        if let Some(last) = self.lock().as_ref().filter(|last| last.address == address) {
            return Some(last.clone());
        }
        let settle = |endpoint: Endpoint| {
            endpoint
                .connect_timeout(CONNECT_TIMEOUT)
                .initial_stream_window_size(STREAM_WINDOW_BYTES)
                .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
                .keep_alive_timeout(KEEPALIVE_TIMEOUT)
                .keep_alive_while_idle(true)
        };
        let channel = dialer.channel(&address, settle).await.ok()?;
        let bundles = Bundles::new(channel.clone());
        Some(self.lock().insert(Arc::new(Connection { address, channel, bundles })).clone())
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<Arc<Connection>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether a node has passed the call on.
pub fn was_passed_on(headers: &HeaderMap) -> bool {
    headers.contains_key(PASSED_ON)
}

fn needs_leader(path: &str) -> bool {
    let Some(call) = path.strip_prefix("/etcdserverpb.") else { return path == BUNDLE };
    let reads = ["Get", "List", "Status", "Authenticate"];
    let edits_users = call.starts_with("Auth/") && !reads.iter().any(|end| call.ends_with(end));
    edits_users || call.starts_with("KV/") || call.starts_with("Lease/") || is_for_replica(path)
}

/// Whether a call may change etcd's keys, leases or users.
fn may_write(path: &str) -> bool {
    let reads = ["/LeaseTimeToLive", "/LeaseLeases"];
    needs_leader(path) && !is_for_replica(path) && !reads.iter().any(|end| path.ends_with(end))
}

/// Whether any replica of the system region answers the call.
fn is_for_replica(path: &str) -> bool {
    let Some(call) = path.strip_prefix("/etcdserverpb.") else { return false };
    let calls = ["KV/Range", "Watch/", "Maintenance/Hash", "Maintenance/Alarm", "Maintenance/Snap"];
    calls.iter().any(|prefix| call.starts_with(prefix))
}

/// An answer on its way back.
struct Passed {
    body: tonic::body::Body,
    /// The status if the answer breaks off.
    lost: fn() -> Status,
    has_ended: bool,
    _link: Link,
}

impl hyper::body::Body for Passed {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        match ready!(Pin::new(&mut self.body).poll_frame(context)) {
            Some(Ok(frame)) => Poll::Ready(Some(Ok(frame))),
            Some(Err(error)) => {
                tracing::debug!(%error, "an answer of etcd broke off");
                self.has_ended = true;
                let mut trailers = HeaderMap::new();
                // A status of fixed words has nothing in it that a header cannot carry.
                let _ = (self.lost)().add_header(&mut trailers);
                Poll::Ready(Some(Ok(Frame::trailers(trailers))))
            }
            None => Poll::Ready(None),
        }
    }
}
