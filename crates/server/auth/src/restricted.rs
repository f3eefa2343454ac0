//! Sends the single calls of restricted callers to the service that judges their keys.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use hyper::header::USER_AGENT;
use hyper::{Request, Response};
use kv::{JavaClient, KvService, OldRustClient};
use node::users::AuthInfo;
use proto::calls::{ByValue, NAMES};
use proto::tikvpb::tikv_server::{SERVICE_NAME, TikvServer};
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::server::NamedService;
use tower::Service;

/// The largest request that a store reads, unpacked. Far more than is taken, so that a request that
/// is too large gets the answer that clients understand.
const REQUEST_BYTES_MAX: usize = 256 << 20;

/// `tikvpb.Tikv` on a port. Cheap to clone.
#[derive(Clone)]
pub struct StoreServer {
    free: TikvServer<KvService>,
    judged: TikvServer<ByValue>,
}

impl StoreServer {
    /// Serves `calls` twice: with checks of keys for restricted users, and without for others.
    pub fn new(calls: Arc<KvService>) -> Self {
        let judged = TikvServer::new(calls.for_restricted_callers())
            .accept_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(REQUEST_BYTES_MAX);
        let free = TikvServer::from_arc(calls)
            .accept_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(REQUEST_BYTES_MAX);
        Self { free, judged }
    }
}

/// Whether the call at `path` goes to a region. The gate alone decides on the other calls.
fn goes_to_region(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or_default();
    NAMES.binary_search_by_key(&name, |(name, _)| name).is_ok()
}

fn is_scan_of_old_rust_client(request: &Request<Body>) -> bool {
    let headers = request.headers();
    request.uri().path() == "/tikvpb.Tikv/RawScan"
        && headers.get(USER_AGENT).is_some_and(|agent| {
            OldRustClient::is_caller(agent.as_bytes(), headers.contains_key("grpc-accept-encoding"))
        })
}

impl NamedService for StoreServer {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<Request<Body>> for StoreServer {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = <TikvServer<KvService> as Service<Request<Body>>>::Future;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if is_scan_of_old_rust_client(&request) {
            request.extensions_mut().insert(OldRustClient);
        }
        let restriction = AuthInfo::of(request.extensions()).and_then(AuthInfo::restriction);
        if restriction.is_none() || !goes_to_region(request.uri().path()) {
            return self.free.call(request);
        }
        let agent = request.headers().get(USER_AGENT);
        if agent.is_some_and(|agent| agent.as_bytes().starts_with(b"grpc-java")) {
            request.extensions_mut().insert(JavaClient);
        }
        self.judged.call(request)
    }
}
