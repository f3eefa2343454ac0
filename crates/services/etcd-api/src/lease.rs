//! `etcdserverpb.Lease`: keys that are deleted when their lease is not renewed.
//!
//! A stream of renewals stays at the node that the client came to, which renews each lease where
//! the placement driver runs. Some clients do not come again when such a stream ends, and their
//! leases run out: so it outlives changes of the leader. To renew a lease twice does no harm, so a
//! renewal is tried again.

use std::time::Duration;

use access::Use;
use access::etcd::{judge_lease, judge_read};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use node::users::AuthInfo;
use placement::etcd::{EtcdReply, EtcdWrite};
use proto::etcdserverpb::lease_server::Lease;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use tokio::sync::watch;
use tonic::codegen::BoxStream;
use tonic::{Code, Request, Response, Status, Streaming};

use crate::Etcd;
use crate::authorization::judge;
use crate::kv::another_kind;
use crate::status::{of_host, requires_leader, stopped, unled};

/// A call waits so long for a leader.
pub const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// A renewal that requires a leader waits so long, for an election. Its client then tries another
/// member, while a short lease has time left.
const REQUIRED_LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// Interval at which a waiting call checks for a leader.
pub const LOOK_INTERVAL: Duration = Duration::from_millis(50);

impl Etcd {
    /// Renews a lease, if need be after waiting for a leader.
    async fn keep_alive(
        &self,
        request: LeaseKeepAliveRequest,
        caller: Option<&AuthInfo>,
    ) -> Result<LeaseKeepAliveResponse, Status> {
        loop {
            let is_here = *self.queue.host().leads().borrow();
            let answer = match is_here {
                true => self.keep_alive_here(request, caller).await,
                false => self.members.keep_alive(request, caller.cloned()).await,
            };
            match answer {
                Err(status) if status.code() == Code::Unavailable => {}
                answer => return answer,
            }
            self.runtime().sleep(LOOK_INTERVAL).await;
        }
    }

    async fn keep_alive_here(
        &self,
        request: LeaseKeepAliveRequest,
        caller: Option<&AuthInfo>,
    ) -> Result<LeaseKeepAliveResponse, Status> {
        self.judge_with_leases(caller, "Lease/LeaseKeepAlive", |grant, leases| {
            judge_lease(grant, Use::Write, request.id, leases)
        })?;
        let EtcdReply::KeepAlive(mut response) = self.write(EtcdWrite::KeepAlive(request)).await?
        else {
            return Err(another_kind());
        };
        self.complete(&mut response.header);
        Ok(response)
    }
}

/// A stream of renewals.
struct Renewing {
    etcd: Etcd,
    caller: Option<AuthInfo>,
    requests: Streaming<LeaseKeepAliveRequest>,
    /// The end when there is no leader for long.
    unled: Status,
    patience: Duration,
    closed: watch::Receiver<bool>,
}

impl Renewing {
    /// The next answer; `None` when the client has ended its side.
    async fn next(&mut self) -> Option<Result<LeaseKeepAliveResponse, Status>> {
        let Self { etcd, caller, requests, unled, patience, closed } = self;
        let renewed = async {
            let request = match requests.next().await? {
                Ok(request) => request,
                Err(status) => return Some(Err(status)),
            };
            let renewed = etcd.keep_alive(request, caller.as_ref());
            let renewed = etcd.runtime().timeout(*patience, renewed);
            Some(renewed.await.unwrap_or_else(|| Err(unled.clone())))
        };
        tokio::select! {
            _ = closed.wait_for(|closed| *closed) => Some(Err(stopped())),
            renewed = renewed => renewed,
        }
    }
}

#[tonic::async_trait]
impl Lease for Etcd {
    async fn lease_grant(
        &self,
        request: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        let write = EtcdWrite::Grant(request.into_inner());
        let EtcdReply::Grant(mut response) = self.write(write).await? else {
            return Err(another_kind());
        };
        self.complete(&mut response.header);
        Ok(Response::new(response))
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        let (caller, id) = (AuthInfo::of(request.extensions()), request.get_ref().id);
        self.judge_with_leases(caller, "Lease/LeaseRevoke", |grant, leases| {
            judge_lease(grant, Use::Write, id, leases)
        })?;
        let write = EtcdWrite::Revoke(request.into_inner());
        let EtcdReply::Revoke(mut response) = self.write(write).await? else {
            return Err(another_kind());
        };
        self.complete(&mut response.header);
        Ok(Response::new(response))
    }

    /// One answer for each message, until the client ends its side or an error ends both.
    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<BoxStream<LeaseKeepAliveResponse>>, Status> {
        let renewing = Renewing {
            etcd: self.clone(),
            caller: AuthInfo::of(request.extensions()).cloned(),
            unled: unled(request.metadata().as_ref()),
            patience: match requires_leader(request.metadata().as_ref()) {
                true => REQUIRED_LEADER_TIMEOUT,
                false => LEADER_TIMEOUT,
            },
            requests: request.into_inner(),
            closed: self.closed.clone(),
        };
        // The state `None` ends the stream.
        let answers = stream::unfold(Some(renewing), |state| async move {
            let mut renewing = state?;
            let answer = renewing.next().await?;
            let next = answer.is_ok().then_some(renewing);
            Some((answer, next))
        });
        Ok(Response::new(Box::pin(answers)))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let keys = self.queue.keys().await.map_err(|error| of_host(&error))?;
        // Later than the keys: a lease has no more than all its time.
        let now = self.queue.host().now();
        let mut response = keys.time_to_live(request.get_ref(), now);
        judge(AuthInfo::of(request.extensions()), "Lease/LeaseTimeToLive", |grant| {
            response.keys.iter().try_for_each(|key| judge_read(grant, key, &Bytes::new()))
        })?;
        self.complete(&mut response.header);
        Ok(Response::new(response))
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        let mut response = self.queue.keys().await.map_err(|error| of_host(&error))?.leases();
        let caller = AuthInfo::of(request.extensions());
        self.judge_with_leases(caller, "Lease/LeaseLeases", |grant, leases| {
            response.leases.iter().try_for_each(|it| judge_lease(grant, Use::Read, it.id, leases))
        })?;
        self.complete(&mut response.header);
        Ok(Response::new(response))
    }
}
