//! How a refusal travels: etcd's codes and words, which its clients compare.

use access::Denied;
use node::pd;
use node::pd::host::{HostError, NotPlacementLeader};
use placement::etcd::{EtcdCode, EtcdError};
use tonic::codegen::http::HeaderMap;
use tonic::{Code, Status};

use crate::QueueError;

/// A client that rather gives up than waits for a leader says `true` here.
const REQUIRES_LEADER: &str = "hasleader";

/// The placement driver has left this node, and nothing was written. Clients come again.
pub fn leader_changed() -> Status {
    Status::unavailable("etcdserver: leader changed")
}

/// No leader is known. Some clients do not retry after this status.
pub fn no_leader() -> Status {
    Status::unavailable("etcdserver: no leader")
}

/// The refusal while no member leads. Clients end a watch for good when they hear `no leader`, so
/// only those hear it that asked to be told.
pub fn unled(headers: &HeaderMap) -> Status {
    if requires_leader(headers) { no_leader() } else { leader_changed() }
}

/// Whether the client wants its call to end when the member knows no leader.
pub fn requires_leader(headers: &HeaderMap) -> bool {
    headers.get(REQUIRES_LEADER).is_some_and(|value| value == "true")
}

/// The node stops. Clients go elsewhere.
pub fn stopped() -> Status {
    Status::unavailable("etcdserver: server stopped")
}

/// The caller may not do that. The audit log has the reason: clients compare the whole text.
pub fn denied(denied: &Denied) -> Status {
    match denied.user {
        None => Status::invalid_argument("etcdserver: user name is empty"),
        Some(_) => Status::permission_denied("etcdserver: permission denied"),
    }
}

/// Whether it was written is not known.
fn timed_out() -> Status {
    Status::unavailable("etcdserver: request timed out")
}

/// A write was sent to a leader that is gone. Programs repeat a write after `leader changed`, which
/// would make this one twice.
pub fn lost_with_leader() -> Status {
    Status::unavailable("etcdserver: request timed out, possibly due to previous leader failure")
}

pub(crate) fn refused(error: EtcdError) -> Status {
    let code = match error.code() {
        EtcdCode::InvalidArgument => Code::InvalidArgument,
        EtcdCode::OutOfRange => Code::OutOfRange,
        EtcdCode::NotFound => Code::NotFound,
        EtcdCode::FailedPrecondition => Code::FailedPrecondition,
        EtcdCode::ResourceExhausted => Code::ResourceExhausted,
        EtcdCode::Unavailable => Code::Unavailable,
    };
    Status::new(code, error.to_string())
}

/// The refusal of a call that the placement driver has not answered.
pub fn of_host(error: &HostError) -> Status {
    match error {
        HostError::NotLeader(_) => leader_changed(),
        HostError::Region(_) => timed_out(),
        HostError::Placement(_) | HostError::Engine(_) | HostError::Index(_) => {
            Status::unknown(error.to_string())
        }
    }
}

/// The same for clients of PD, which look for the words `not leader` and then ask the members anew.
pub fn status_of(error: QueueError) -> Status {
    match error {
        QueueError::Host(error) => pd::status::status(&error),
        error => of_queue(error),
    }
}

/// The end of a watch, for clients of PD: the placement driver has left this node.
pub fn for_clients_of_pd(end: Status) -> Status {
    match end.code() {
        Code::Unavailable => pd::status::status(&NotPlacementLeader.into()),
        _ => end,
    }
}

pub(crate) fn of_queue(error: QueueError) -> Status {
    match error {
        QueueError::Refused(error) => refused(error),
        QueueError::Host(error) => of_host(&error),
        QueueError::Lost => timed_out(),
    }
}
