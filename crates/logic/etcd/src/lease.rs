//! Leases: keys that are deleted unless a client renews their lease.
//!
//! Only the leader knows when a lease ends, in its own monotonic time, so a renewal needs no write.
//! The row holds the time that a new leader grants: the whole time to live or, for a long lease,
//! the remaining time as last saved (a *checkpoint*). So a leader change does not extend a one-hour
//! lease by an hour, and a one-minute lease costs no writes.

use std::time::Duration;

use base::Instant;
use bytes::Bytes;
use proto::etcdserverpb::{
    LeaseLeasesResponse, LeaseStatus, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};

use crate::rows;
use crate::{EtcdKeys, LEASE_TTL_MAX, LEASE_TTL_MIN};

/// A lease's remaining time is saved once it is this much less than the time in the row.
pub(crate) const CHECKPOINT: Duration = Duration::from_secs(300);

/// A lease, as far as rows tell it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    /// As granted, in seconds.
    pub(crate) ttl: i64,
    /// The time that a new leader grants, in seconds.
    pub(crate) left: i64,
}

impl Terms {
    pub(crate) fn new(ttl: i64) -> Self {
        Self { ttl, left: ttl }
    }

    pub(crate) fn row(self) -> Bytes {
        assert!(0 < self.left && self.left <= self.ttl && self.ttl <= LEASE_TTL_MAX, "{self:?}");
        rows::pair(self.ttl.unsigned_abs(), self.left.unsigned_abs())
    }

    pub(crate) fn read(value: &Bytes) -> Result<Self, String> {
        let (ttl, left) = rows::read_pair(value)?;
        let (ttl, left) = (ttl.cast_signed(), left.cast_signed());
        if !(LEASE_TTL_MIN..=LEASE_TTL_MAX).contains(&ttl) || !(1..=ttl).contains(&left) {
            return Err("a time to live that was never granted".to_owned());
        }
        Ok(Self { ttl, left })
    }

    /// The end of a lease whose time begins `now`.
    pub(crate) fn end(self, now: Instant) -> Instant {
        now + seconds(self.left)
    }

    /// New terms for the row, if the time that is `left` is much less than the row says.
    pub(crate) fn checkpoint(self, left: Duration) -> Option<Self> {
        // Rounded up: a lease may end late, not early.
        let saved = i64::try_from(left.as_secs()).expect("below the time to live") + 1;
        (left + CHECKPOINT <= seconds(self.left)).then_some(Self { left: saved, ..self })
    }
}

fn seconds(seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(seconds).expect("a time to live is positive"))
}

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
