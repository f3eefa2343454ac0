//! The port: one listener for gRPC and HTTP, told apart by content type. Enforces the limit of
//! connections, and the timeouts of new and idle HTTP/1 connections.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use auth::{AdmittedCall, Authenticator, Visit};
use axum::BoxError;
use axum::body::{Body, HttpBody};
use axum::response::Response;
use bytes::Bytes;
use config::{ByteSize, Config, Cores, MemoryLimit};
use connection::answer::Answer;
use connection::authority::Mended;
use connection::begun::Begun;
use connection::cork::Cork;
use connection::intake::Intake;
use connection::memory::{Counted, Memory, UNREAD_MAX};
use connection::message::Call;
use connection::stream_tasks::StreamExecutor;
use connection::{BATCH_COMMANDS, http2};
use etcd_api::Etcd;
use etcd_gateway::loopback::Loopback;
use futures_util::{FutureExt, future};
use http_api::HttpApi;
use hyper::header::{HeaderMap, HeaderValue};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use membership::PlacementLink;
use net::Acceptor;
use node::StoreHandle;
use node::memory::{AdmissionSlot, CONNECTION_BYTES};
use node::metrics::calls::Method;
use node::users::AuthInfo;
use proto::{HeavyReply, Parcel, Routes};
use proxy::{Forwarder, Route};
use resources::disk_space::DiskMonitor;
use resources::open_files::OpenFiles;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tonic::Status;
use tower::ServiceExt;
use transport::Offer;
use transport::service::RaftService;

use crate::pages;
use crate::services::{self, Calls};
use crate::settings::LiveSettings;

/// A connection must send its first byte within this time.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection of HTTP/1 must send the head of each request within this time, which begins with
/// the answer to the one before. Clients close what they do not use after 90 seconds at most (those
/// of Go): a server that did it first would now and then meet a request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(120);

/// The services offered on every connection.
pub(crate) struct Services {
    grpc: Routes,
    gate: Authenticator,
    raft: RaftService,
    forwarder: Forwarder,
    http: axum::Router,
    api: HttpApi,
    /// Until the port is served.
    recorder: Option<web::Recorder>,
    store: StoreHandle,
    connections: Arc<Semaphore>,
    acceptor: Arc<Acceptor>,
    limits: http2::Inbound,
    closed: watch::Receiver<bool>,
}

/// The state of one connection.
struct Connection {
    memory: Arc<Memory>,
    visit: Arc<Visit>,
    /// The request that makes a wire of the connection.
    offer: Mutex<Option<(Offer, AdmittedCall)>>,
}

impl Services {
    pub(crate) fn new(
        calls: &Calls,
        link: &PlacementLink,
        forwarder: Forwarder,
        etcd: &Etcd,
        (config, cores, settings, disk): (&Config, Cores, &LiveSettings, &DiskMonitor),
        closed: watch::Receiver<bool>,
    ) -> Self {
        let store = link.host().store().clone();
        let members = forwarder.members().clone();
        let process = pages::process(&members, config, cores, settings, disk.clone());
        let (http, recorder) = web::router(link.host(), Arc::new(forwarder.clone()), process);
        let gate = Authenticator::new(link.host().access().clone(), &config.data_dir);
        let acceptor = Acceptor::new(members.dialer().certificates().cloned());
        Self {
            grpc: services::router(calls, link, members.dialer(), etcd, &gate, config, &closed),
            http: http.merge(settings.encryption().routes()).merge(gate.routes()),
            api: HttpApi::new(calls.kv.clone(), calls.pd.clone(), link, &members, closed.clone()),
            gate,
            recorder: Some(recorder),
            raft: calls.raft.clone(),
            forwarder,
            store,
            connections: Arc::new(Semaphore::new(connections_max(config))),
            acceptor: Arc::new(acceptor.lenient(config.security.client_cert_optional)),
            limits: http2::Inbound::new(config),
            closed,
        }
    }

    /// The pages of HTTP.
    pub(crate) fn pages(&self) -> axum::Router {
        self.http.clone()
    }

    async fn call(
        self: Arc<Self>,
        request: hyper::Request<hyper::body::Incoming>,
        connection: Arc<Connection>,
    ) -> Result<hyper::Response<Counted>, Infallible> {
        let response = self.answer(request, &connection).await;
        let (memory, heavy) = (connection.memory.clone(), response.extensions().get());
        let encoding = heavy.map(|HeavyReply(bytes)| memory.budget.unsent(*bytes));
        Ok(response.map(|body| Counted { body, memory, encoding }))
    }

    async fn answer(
        self: &Arc<Self>,
        mut request: hyper::Request<hyper::body::Incoming>,
        connection: &Arc<Connection>,
    ) -> Response {
        if http_api::serves(request.uri().path()) {
            return Box::pin(self.api.answer(request.map(Body::new), &connection.visit)).await;
        }
        let content_type = request.headers().get(hyper::header::CONTENT_TYPE);
        let is_grpc = content_type.is_some_and(|t| t.as_bytes().starts_with(b"application/grpc"));
        // A browser sends gRPC's content type to a foreign port only over HTTP/1.
        if (!is_grpc || request.version() != hyper::Version::HTTP_2)
            && let Some(refusal) =
                connection::origin::refusal(&mut request, self.forwarder.members().advertise())
        {
            return refusal;
        }
        match is_grpc {
            true => self.answer_call(request, connection).await,
            // A box, so that calls do not have the size of pages and the gateway.
            false => Box::pin(self.answer_page(request.map(Body::new), connection)).await,
        }
    }

    async fn answer_page(
        self: &Arc<Self>,
        mut request: hyper::Request<Body>,
        on: &Arc<Connection>,
    ) -> Response {
        let path = request.uri().path();
        if etcd_gateway::serves(path) {
            // The gateway's calls pass the gate. A probe shows no keys, and needs no login.
            let caller = etcd_gateway::is_probe(path).then(|| on.visit.node());
            let loopback = self.loopback(request.headers(), on, caller);
            return etcd_gateway::answer(request, loopback, self.store.clone()).await;
        }
        let admitted = match Offer::is_in(&request) {
            true => on.visit.admit_wire(&mut request).await,
            false => on.visit.admit_page(&mut request).await,
        };
        match admitted.map(|pass| (Offer::accept(&mut request), pass)) {
            Err(refusal) => refusal,
            Ok((Some((offer, acceptance)), pass)) => {
                *on.offer.lock().unwrap_or_else(PoisonError::into_inner) = Some((offer, pass));
                acceptance
            }
            Ok((None, pass)) => {
                pass.around(pin!(self.http.clone().oneshot(request).map(|Ok(page)| page))).await
            }
        }
    }

    /// The way to [`Self::answer_call`] for the calls that a request with these headers leads to.
    /// Without a `caller` the gate finds the caller by the headers.
    fn loopback(
        self: &Arc<Self>,
        headers: &HeaderMap,
        on: &Arc<Connection>,
        caller: Option<AuthInfo>,
    ) -> Loopback {
        let (services, connection) = (self.clone(), on.clone());
        let port = move |mut request: hyper::Request<Body>| {
            let (services, connection) = (services.clone(), connection.clone());
            if let Some(caller) = &caller {
                request.extensions_mut().insert(caller.clone());
            }
            async move { services.answer_call(request, &connection).await }.boxed()
        };
        Loopback::new(Arc::new(port), headers)
    }

    /// Every call of gRPC passes here: from a socket, from the gateway, and from locks.
    async fn answer_call<B>(
        self: &Arc<Self>,
        mut request: hyper::Request<B>,
        on: &Arc<Connection>,
    ) -> Response
    where
        B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static,
    {
        let call = request.uri().clone();
        if proto::is_of_etcd(call.path()) && !proxy::was_passed_on(request.headers()) {
            let version = request.headers().get("client-api-version").map(HeaderValue::as_bytes);
            let is_stream = auth::is_stream(call.path());
            self.store.metrics().etcd_request(is_stream, version.unwrap_or_default());
        }
        let mut response = match on.visit.admit_call(&mut request).await {
            Ok(pass) => pass.around(pin!(self.answer_admitted(request, on))).await,
            Err(refusal) => refusal.into_http(),
        };
        connection::refusals::complete(&call, response.headers_mut());
        response
    }

    async fn answer_admitted<B>(
        self: &Arc<Self>,
        mut request: hyper::Request<B>,
        on: &Arc<Connection>,
    ) -> Response
    where
        B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static,
    {
        let call = request.uri().clone();
        if etcd_gateway::lock_service::calls_back(call.path()) {
            // A wait for a lock outlives the client's token.
            let caller = AuthInfo::of(request.extensions()).cloned();
            let loopback = self.loopback(request.headers(), on, caller);
            request.extensions_mut().insert(loopback);
        } else if call.path() == auth::service::AUTHENTICATE {
            request.extensions_mut().insert(on.visit.clone());
        }
        let method = Method::at(call.path());
        let begun = Begun::default();
        // A single call keeps its admission until it is answered.
        let (slot, parcel) = (AdmissionSlot::default(), Parcel::default());
        request.extensions_mut().insert(parcel.clone());
        if call.path() == BATCH_COMMANDS {
            request.extensions_mut().insert(slot.clone());
        }
        let is_gzip = request.headers().get("grpc-encoding").is_some_and(|name| name == "gzip");
        let of = Call { memory: on.memory.clone(), uri: call.clone(), is_gzip, slot: slot.clone() };
        let mut request = request.map(|body| match method {
            Some(_) => Body::new(Intake::new(begun.watch(body), of, parcel)),
            None => Body::new(Intake::new(body, of, parcel)),
        });
        match self.forwarder.route(&mut request).await {
            Route::Here => {}
            // A box, so that the calls that are answered here do not have that size.
            Route::There(leader) => return Box::pin(self.forwarder.pass_on(leader, request)).await,
            Route::Nowhere(status) => return status.into_http(),
        }
        let clock = self.store.runtime();
        let began = clock.now();
        let Ok(response) = self.grpc.call(request.map(tonic::body::Body::new)).await;
        let mut response = response.map(Body::new);
        let failed = response.headers().get(Status::GRPC_STATUS).is_some_and(|s| s != "0");
        if let Some(method) = method {
            let long = self.store.metrics().call(method, began, clock.now(), failed, begun.get());
            if let Some(call) = long {
                let store = self.store.clone();
                response = response.map(|body| Body::new(Answer::new(body, store, call)));
            }
        } else {
            self.store.metrics().other_call(call.path(), clock.now().since(began), failed);
        }
        response
    }
}

/// Connections that may be open at once. They take at most a quarter of the memory limit.
fn connections_max(config: &Config) -> usize {
    let wanted = config.server.connections_max;
    let possible = OpenFiles::now().connections;
    if possible < wanted {
        let hint = "raise `ulimit -n`";
        tracing::warn!(possible, wanted, hint, "fewer connections: too few files may be open");
    }
    let affordable = match config.memory_limit {
        MemoryLimit::Size(ByteSize(limit)) => (limit / 4 / CONNECTION_BYTES) as usize,
        MemoryLimit::Percent(_) => usize::MAX,
    };
    wanted.min(possible).min(affordable)
}

/// Takes connections from now on. When a node is back, all of its clients connect at the same
/// moment. By default the system keeps 128 waiting, and others try again after a second. The system
/// allows `net.core.somaxconn` at most.
pub(crate) fn listen(socket: TcpSocket, config: &Config) -> std::io::Result<TcpListener> {
    socket.listen(u32::try_from(config.server.connections_max).unwrap_or(u32::MAX))
}

/// Serves until the node closes, and then until all connections have ended. They are cut off when
/// this is.
pub(crate) async fn serve(listener: TcpListener, mut services: Services) {
    let mut connections = JoinSet::new();
    if let Some(recorder) = services.recorder.take() {
        connections.spawn(recorder.run(services.closed.clone()));
    }
    accept(listener, Arc::new(services), &mut connections).await;
    while connections.join_next().await.is_some() {}
}

async fn accept(listener: TcpListener, services: Arc<Services>, connections: &mut JoinSet<()>) {
    let mut closed = services.closed.clone();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            // Those that have ended need not be remembered.
            Some(_) = connections.join_next() => continue,
            _ = closed.wait_for(|closed| *closed) => return,
        };
        match accepted {
            Ok((stream, peer)) => take(stream, peer, &services, connections),
            Err(error) => {
                // Out of file descriptors, or the peer is gone already. Others may end meanwhile.
                tracing::warn!(%error, "a connection was not accepted");
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    }
}

fn take(
    stream: TcpStream,
    peer: SocketAddr,
    services: &Arc<Services>,
    connections: &mut JoinSet<()>,
) {
    let Ok(permit) = services.connections.clone().try_acquire_owned() else {
        tracing::warn!(%peer, "too many connections, closed");
        return;
    };
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%peer, %error, "no TCP_NODELAY");
    }
    let services = services.clone();
    connections.spawn(async move {
        let _permit = permit;
        let _counted = services.store.shared_metrics().connection();
        if let Err(error) = serve_connection(stream, peer, services).await {
            tracing::debug!(%peer, %error, "connection ended");
        }
    });
}

async fn serve_connection(
    stream: TcpStream,
    peer: SocketAddr,
    services: Arc<Services>,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let mut builder = auto::Builder::new(StreamExecutor);
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
    let mut http2 = builder.http2();
    http2.timer(TokioTimer::new());
    services.limits.apply(&mut http2);
    let mut closed = services.closed.clone();
    // The timers above begin with the first byte.
    let mut first = [0];
    let speaks = tokio::time::timeout(FIRST_BYTE_TIMEOUT, stream.peek(&mut first));
    tokio::select! {
        // A client that only probed the port closes without sending a byte.
        spoken = speaks => if spoken?? == 0 { return Ok(()) },
        _ = closed.wait_for(|closed| *closed) => return Ok(()),
    }
    let Some(stream) = services.acceptor.accept(stream, peer, first[0]).await else {
        return Ok(());
    };
    let memory = Memory::new(services.store.memory().clone(), services.store.runtime().clone());
    let visit = Arc::new(services.gate.visit(peer, &stream));
    let (raft, stalled) = (services.raft.clone(), memory.clone());
    let state = Arc::new(Connection { memory, visit, offer: Mutex::default() });
    let shared = state.clone();
    let call = move |request| services.clone().call(request, shared.clone());
    let mut cork = Cork::new(stream);
    let stream = TokioIo::new(Mended::new(cork.clone()));
    let connection = builder.serve_connection_with_upgrades(stream, service_fn(call));
    let mut connection = pin!(connection);
    tokio::select! {
        result = cork.drive(connection.as_mut()) => result??,
        () = stalled.until_stalled(UNREAD_MAX) => {
            tracing::warn!(%peer, "unread answers hold up other reads, connection closed");
            return Ok(());
        }
        () = closed.wait_for(|closed| *closed).map(drop) => {
            connection.as_mut().graceful_shutdown();
            return cork.drive(connection).await?;
        }
    }
    let offer = state.offer.lock().unwrap_or_else(PoisonError::into_inner).take();
    if let Some((offer, pass)) = offer {
        cork.flush().await?;
        // Boxes, so that the connections of clients do not have the size of a wire.
        future::select(Box::pin(pass.revoked()), Box::pin(raft.serve_wire(offer))).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use connection::bind;

    use super::*;
    use crate::Node;

    /// A router has no list of its paths, but shows them when it is printed.
    #[tokio::test]
    async fn every_page_of_a_node_has_its_permission() {
        let node = Node::embed(Config::default(), true).await.unwrap();
        let printed = format!("{:?}", node.pages);
        let paths =
            printed.split('"').filter(|it| it.starts_with('/') && !it.contains("__private"));
        let paths: Vec<_> = paths.collect();
        assert!(paths.len() > 100 && paths.contains(&"/encryption/rotate"), "{paths:?}");
        let unlisted: Vec<_> = paths.into_iter().filter(|path| !auth::is_listed(path)).collect();
        assert_eq!(unlisted, [""; 0]);
        node.stop().await;
    }

    #[tokio::test]
    async fn a_port_refuses_connections_until_the_node_listens() {
        let socket = bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let address = socket.local_addr().unwrap();
        let refusal = TcpStream::connect(address).await.unwrap_err();
        assert_eq!(refusal.kind(), std::io::ErrorKind::ConnectionRefused);
        let _listener = listen(socket, &Config::default()).unwrap();
        TcpStream::connect(address).await.unwrap();
        assert_eq!(bind(address).unwrap_err().kind(), std::io::ErrorKind::AddrInUse);
    }

    /// All clients of a node that is back, before it has taken up the first of them.
    #[tokio::test]
    async fn a_crowd_is_connected_at_once() {
        let socket = bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let listener = listen(socket, &Config::default()).unwrap();
        let address = listener.local_addr().unwrap();
        let mut crowd = Vec::new();
        for _ in 0..600 {
            // The system tries again after a second.
            let connection =
                tokio::time::timeout(Duration::from_millis(900), TcpStream::connect(address));
            crowd.push(connection.await.expect("at once").unwrap());
        }
    }
}
