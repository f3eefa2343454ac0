//! The leases of a restore. They are granted last, so that none runs out while keys are written.
//!
//! The cluster may have some of their ids already: from a rehearsal, or from a run that broke off
//! among the grants. Such a lease must not take restored keys along when its old time ends.

use std::collections::{BTreeMap, BTreeSet};

use etcd_snapshot::LEASE_TTL_MIN;
use futures_util::{StreamExt, TryStreamExt, stream};
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
};
use tonic::{Code, Response, Status};

use super::calls::{Calls, Stop};

/// Calls about leases that are made at a time.
const CALLS_MAX: usize = 256;

/// Revokes the file's leases that the cluster has without keys. Returns the ones with keys.
pub(super) async fn clear(calls: &Calls, file: &BTreeMap<i64, i64>) -> Result<BTreeSet<i64>, Stop> {
    let list = |leader| async move {
        let mut leases = LeaseClient::new(leader).max_decoding_message_size(usize::MAX);
        leases.lease_leases(LeaseLeasesRequest {}).await
    };
    let known = calls.patiently(list).await?.leases.into_iter().map(|lease| lease.id);
    let known: Vec<_> = known.filter(|id| file.contains_key(id)).collect();
    let kept = stream::iter(known).map(|id| revoke_if_empty(calls, id)).buffer_unordered(CALLS_MAX);
    Ok(kept.try_collect::<Vec<_>>().await?.into_iter().flatten().collect())
}

/// Returns the id if the lease stays.
async fn revoke_if_empty(calls: &Calls, id: i64) -> Result<Option<i64>, Stop> {
    let look = |leader| async move {
        let mut leases = LeaseClient::new(leader).max_decoding_message_size(usize::MAX);
        leases.lease_time_to_live(LeaseTimeToLiveRequest { id, keys: true }).await
    };
    if !calls.patiently(look).await?.keys.is_empty() {
        return Ok(Some(id));
    }
    let revoke = |leader| async move {
        let answer = LeaseClient::new(leader).lease_revoke(LeaseRevokeRequest { id }).await;
        unless(Code::NotFound, answer)
    };
    calls.patiently(revoke).await.map(|_| None)
}

/// Lets all leases of the file begin their time. Those that were `kept` must still be there.
pub(super) async fn begin(
    calls: &Calls,
    file: &BTreeMap<i64, i64>,
    kept: &BTreeSet<i64>,
) -> Result<(), Stop> {
    let begin = |(id, ttl): (&i64, &i64)| begin_one(calls, *id, *ttl, kept.contains(id));
    stream::iter(file).map(begin).buffer_unordered(CALLS_MAX).try_collect().await
}

async fn begin_one(calls: &Calls, id: i64, ttl: i64, was_kept: bool) -> Result<(), Stop> {
    let grant = |leader| async move {
        let answer = LeaseClient::new(leader).lease_grant(LeaseGrantRequest { id, ttl }).await;
        unless(Code::FailedPrecondition, answer)
    };
    if !was_kept && calls.patiently(grant).await? {
        return Ok(());
    }
    let renew = |leader| async move {
        let request = stream::iter([LeaseKeepAliveRequest { id }]);
        let mut answers = LeaseClient::new(leader).lease_keep_alive(request).await?.into_inner();
        let answer = answers.message().await?;
        answer.map(Response::new).ok_or_else(|| Status::unavailable("no answer to a renewal"))
    };
    match calls.patiently(renew).await?.ttl {
        0 => Err(Stop::Refused(format!("lease {id:016x} has ended during the restore"))),
        // A grant raises a very short time.
        own if own == ttl.max(LEASE_TTL_MIN) => Ok(()),
        own => Err(Stop::Refused(format!(
            "lease {id:016x} lasts {own} s in the cluster, and {ttl} s in the file"
        ))),
    }
}

/// Whether a call has succeeded, with a refusal of this code as no.
fn unless<T>(code: Code, answer: Result<T, Status>) -> Result<Response<bool>, Status> {
    match answer {
        Err(status) if status.code() != code => Err(status),
        answer => Ok(Response::new(answer.is_ok())),
    }
}
