//! The client's needs: calls, a clock, timers and tasks of its host.

use std::error::Error;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use base::Instant;
use tonic::{Code, Status};

use crate::calls::{PlacementReply, PlacementRequest, StoreReply, StoreRequest};

/// Work that goes on after the call that began it has returned.
pub type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The world outside of the client: the network, the clock, chance.
///
/// A client waits for nothing but the futures that its link returns, so whoever polls them in a
/// certain order runs the same client the same way.
pub trait Link: Send + Sync + 'static {
    /// The cluster that it leads to; never 0.
    fn cluster_id(&self) -> u64;

    /// Sends a request to the store of this id, wherever it is now, and waits for the answer for a
    /// bounded time. One that comes too late is dropped.
    fn store(
        &self,
        store_id: u64,
        request: StoreRequest,
    ) -> impl Future<Output = Result<StoreReply, LinkError>> + Send;

    /// Sends a request to the placement driver's present leader, as far as that is known; the next
    /// call after a failure goes to another one if there is one.
    fn placement(
        &self,
        request: PlacementRequest,
    ) -> impl Future<Output = Result<PlacementReply, LinkError>> + Send;

    /// The time, never before an earlier one.
    fn now(&self) -> Instant;

    /// Waits.
    fn wait(&self, duration: Duration) -> impl Future<Output = ()> + Send;

    /// Where the client's random waits begin. It is asked once, when the client is made.
    fn seed(&self) -> u64;

    /// Runs `task` in the background. Dropping a task half-way is harmless: other clients find its
    /// locks and resolve them.
    fn spawn(&self, task: Task);
}

/// Several clients may share a link.
impl<L: Link> Link for Arc<L> {
    fn cluster_id(&self) -> u64 {
        (**self).cluster_id()
    }

    fn store(
        &self,
        store_id: u64,
        request: StoreRequest,
    ) -> impl Future<Output = Result<StoreReply, LinkError>> + Send {
        (**self).store(store_id, request)
    }

    fn placement(
        &self,
        request: PlacementRequest,
    ) -> impl Future<Output = Result<PlacementReply, LinkError>> + Send {
        (**self).placement(request)
    }

    fn now(&self) -> Instant {
        (**self).now()
    }

    fn wait(&self, duration: Duration) -> impl Future<Output = ()> + Send {
        (**self).wait(duration)
    }

    fn seed(&self) -> u64 {
        (**self).seed()
    }

    fn spawn(&self, task: Task) {
        (**self).spawn(task);
    }
}

/// How a request ended without an answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// The request reached no node.
    #[error("{0}")]
    Unsent(String),
    /// It may have been served, or may be served later.
    #[error("{0}")]
    Lost(String),
    /// It was refused as it is: sending it again cannot help.
    #[error("{0}")]
    Refused(String),
}

/// The end of a request that was answered with this status.
impl From<&Status> for LinkError {
    fn from(status: &Status) -> Self {
        let text = match status.source() {
            Some(source) => root_cause(source),
            None => format!("{:?}: {}", status.code(), status.message()),
        };
        match status.code() {
            Code::InvalidArgument | Code::Unimplemented | Code::FailedPrecondition => {
                Self::Refused(text)
            }
            _ if is_denied(status) => Self::Refused(status.message().to_owned()),
            _ => Self::Lost(text),
        }
    }
}

/// Whether a node refused the caller. With a source, the same code stands for HTTP/2's
/// INADEQUATE_SECURITY: a lost connection.
pub fn is_denied(status: &Status) -> bool {
    status.code() == Code::PermissionDenied && status.source().is_none()
}

/// The innermost cause of a failed connection: "tcp connect error" alone helps nobody.
fn root_cause(error: &dyn Error) -> String {
    let mut cause = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}
