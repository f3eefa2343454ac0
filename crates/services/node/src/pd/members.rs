//! The members: the nodes with a replica of the placement driver's rows, as a node's services ask
//! for them.

use std::time::Duration;

use futures_util::future::BoxFuture;
use placement::Members;
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use tonic::Status;

use crate::users::AuthInfo;

/// The members as this node sees them, and the way to the one that leads.
pub trait Membership: Send + Sync {
    /// The members, as soon as one of them is known to lead or a client would wait too long; with
    /// them comes how old this knowledge is. `None`: this node is no member, and no member answers.
    fn led(&self) -> BoxFuture<'_, Option<(Members, Duration)>>;

    /// The members as they are known at once.
    fn now(&self) -> BoxFuture<'_, Option<Members>>;

    /// Where the leader is reached, `host:port`, if it is another node.
    fn leader_elsewhere(&self) -> BoxFuture<'_, Option<String>>;

    /// The placement driver says that it is at `address`.
    fn greeted(&self, address: &str);

    /// Renews a lease of etcd at the leader, which is another node, in the caller's name.
    fn keep_alive(
        &self,
        request: LeaseKeepAliveRequest,
        caller: Option<AuthInfo>,
    ) -> BoxFuture<'_, Result<LeaseKeepAliveResponse, Status>>;
}
