//! etcd's services Lock and Election: contests for a name.
//!
//! ```text
//!   name/1f ◀── watches ── name/2a ◀── watches ── name/7     in the order of create revisions;
//!   owns                   waits                  waits      each key hangs on its lease
//! ```
//!
//! These are the keys of Go's package `concurrency`, so both kinds of contender can share a name.
//! The node that a client came to acts as etcd's client for it (`keys`), and holds no state of the
//! contest. So a waiting call keeps its place through a change of leader.
//!
//! Where to start: `queue`, which has the rules that `lock` and `election` share.

mod election;
mod keys;
mod lock;
mod queue;

use etcd_api::MESSAGE_BYTES_MAX;
use proto::Routes;
use proto::v3electionpb::election_server::ElectionServer;
use proto::v3lockpb::lock_server::LockServer;
use tokio::sync::watch;
use tonic::codec::CompressionEncoding;
use tonic::{Request, Status};

use self::keys::Keys;
use crate::loopback::Loopback;

/// Both services.
#[derive(Clone)]
struct Contests {
    closed: watch::Receiver<bool>,
}

impl Contests {
    /// A request's message, and the keys as its client reaches them.
    fn open<T>(&self, request: Request<T>) -> Result<(T, Keys), Status> {
        let (_, mut extensions, message) = request.into_parts();
        let loopback = extensions.remove::<Loopback>();
        let loopback = loopback.ok_or_else(|| Status::internal("the call came through no port"))?;
        Ok((message, Keys::new(loopback, self.closed.clone())))
    }
}

/// Whether the call at `path` needs a [`Loopback`] among its extensions.
pub fn calls_back(path: &str) -> bool {
    path.starts_with("/v3lockpb.") || path.starts_with("/v3electionpb.")
}

/// Adds the services. Waiting calls end when `closed` turns true.
pub fn add(routes: Routes, closed: &watch::Receiver<bool>) -> Routes {
    let contests = Contests { closed: closed.clone() };
    let elections = ElectionServer::new(contests.clone())
        .accept_compressed(CompressionEncoding::Gzip)
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    routes
        .add_service(LockServer::new(contests).accept_compressed(CompressionEncoding::Gzip))
        .add_service(elections)
}
