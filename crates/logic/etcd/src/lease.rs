//! Leases: keys that are deleted unless a client renews their lease.
//!
//! Only the leader knows when a lease ends, in its own monotonic time, so a renewal needs no write.
//! The row holds the time that a new leader grants: the whole time to live or, for a long lease,
//! the remaining time as last saved (a *checkpoint*). So a leader change does not extend a one-hour
//! lease by an hour, and a one-minute lease costs no writes.
//!
//! The shortest and the longest TTL are in `lib.rs`, and `batch` applies them to a grant.

use std::time::Duration;

use base::Instant;
use bytes::Bytes;
use proto::etcdserverpb::{
    LeaseLeasesResponse, LeaseStatus, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};

use crate::EtcdKeys;
use crate::store::terms::seconds;

impl EtcdKeys {
    /// The remaining time of a lease; `None` if the lease has not begun to run.
    pub(crate) fn left(&self, lease: i64, now: Instant) -> Option<Duration> {
        self.leader.ends.get(&lease).map(|ends| ends.since(now))
    }

    pub(crate) fn has_ended(&self, lease: i64, now: Instant) -> bool {
        self.left(lease, now).is_some_and(|left| left.is_zero())
    }

    /// LeaseTimeToLive: what is left of a lease, and its keys if they are asked for. A lease that
    /// is not there has a time to live of -1.
    pub fn time_to_live(
        &self,
        request: &LeaseTimeToLiveRequest,
        now: Instant,
    ) -> LeaseTimeToLiveResponse {
        let header = Some(self.header());
        let lease = self.store.leases.get(&request.id).filter(|_| !self.has_ended(request.id, now));
        let Some(terms) = lease else {
            let id = request.id;
            let ttl = -1;
            return LeaseTimeToLiveResponse { header, id, ttl, ..Default::default() };
        };
        // The timer may be that of an earlier lease with this id, until the grant is answered.
        let left =
            self.left(request.id, now).unwrap_or(seconds(terms.left)).min(seconds(terms.ttl));
        let ttl = i64::try_from(left.as_secs()).expect("below the time to live");
        let keys = if request.keys {
            self.store.keys_of(request.id).cloned().collect()
        } else {
            Vec::new()
        };
        let granted_ttl = terms.ttl;
        LeaseTimeToLiveResponse { header, id: request.id, ttl, granted_ttl, keys }
    }

    /// The keys that are attached to a lease.
    pub fn keys_of_lease(&self, lease: i64) -> impl Iterator<Item = &Bytes> {
        self.store.keys_of(lease)
    }

    /// LeaseLeases: the ids of all leases.
    pub fn leases(&self) -> LeaseLeasesResponse {
        let leases = self.store.leases.from(&i64::MIN).map(|(id, _)| LeaseStatus { id: *id });
        LeaseLeasesResponse { header: Some(self.header()), leases: leases.collect() }
    }
}
