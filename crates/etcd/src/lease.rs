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
}

/// A lease in memory.
#[derive(Clone, Debug)]
pub(crate) struct Lease {
    pub(crate) terms: Terms,
    /// When it ends; `None` until the leader has seen it.
    ends: Option<Instant>,
}

impl Lease {
    pub(crate) fn read(value: &Bytes) -> Result<Self, String> {
        let (ttl, left) = rows::read_pair(value)?;
        let seconds = |number: u64| i64::try_from(number).ok().filter(|s| *s <= LEASE_TTL_MAX);
        let (Some(ttl), Some(left)) = (seconds(ttl), seconds(left)) else {
            return Err("a time to live that was never granted".to_owned());
        };
        if !(LEASE_TTL_MIN..=LEASE_TTL_MAX).contains(&ttl) || !(1..=ttl).contains(&left) {
            return Err("a time to live that was never granted".to_owned());
        }
        Ok(Self { terms: Terms { ttl, left }, ends: None })
    }

    /// This is what was written of a lease that runs already. To write down what is left of it
    /// changes nothing here.
    pub(crate) fn follow(&mut self, old: &Lease) {
        if self.terms.left < self.terms.ttl {
            self.ends = old.ends;
        }
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.ends.is_some()
    }

    /// Starts the lease's timer, unless it is running already.
    pub(crate) fn start(&mut self, now: Instant) {
        self.ends.get_or_insert(now + seconds(self.terms.left));
    }

    /// Resets the lease to its full time to live.
    pub(crate) fn renew(&mut self, now: Instant) {
        assert!(self.terms.left == self.terms.ttl, "a new leader would give less");
        self.ends = Some(now + seconds(self.terms.ttl));
    }

    /// The remaining time; for a lease that has not started, the full time in its row.
    pub(crate) fn left(&self, now: Instant) -> Duration {
        self.ends.map_or(seconds(self.terms.left), |ends| ends.since(now))
    }

    pub(crate) fn has_ended(&self, now: Instant) -> bool {
        self.ends.is_some_and(|ends| ends <= now)
    }

    /// New terms for the row, if the remaining time is much less than the row says.
    pub(crate) fn checkpoint(&self, now: Instant) -> Option<Terms> {
        let left = self.left(now);
        if left + CHECKPOINT > seconds(self.terms.left) || self.has_ended(now) {
            return None;
        }
        // Rounded up: a lease may end late, not early.
        let left = i64::try_from(left.as_secs()).expect("below the time to live") + 1;
        Some(Terms { left: left.min(self.terms.left), ..self.terms })
    }
}

fn seconds(seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(seconds).expect("a time to live is positive"))
}

impl EtcdKeys {
    /// LeaseTimeToLive: what is left of a lease, and its keys if they are asked for. A lease that
    /// is not there has a time to live of -1.
    pub fn time_to_live(
        &self,
        request: &LeaseTimeToLiveRequest,
        now: Instant,
    ) -> LeaseTimeToLiveResponse {
        let header = Some(self.header());
        let lease = self.store.leases.get(&request.id).filter(|lease| !lease.has_ended(now));
        let Some(lease) = lease else {
            let id = request.id;
            let ttl = -1;
            return LeaseTimeToLiveResponse { header, id, ttl, ..Default::default() };
        };
        let ttl = i64::try_from(lease.left(now).as_secs()).expect("below the time to live");
        assert!(ttl <= lease.terms.ttl, "{ttl} seconds are left of {}", lease.terms.ttl);
        let keys = if request.keys {
            self.store.keys_of(request.id).cloned().collect()
        } else {
            Vec::new()
        };
        let granted_ttl = lease.terms.ttl;
        LeaseTimeToLiveResponse { header, id: request.id, ttl, granted_ttl, keys }
    }

    /// LeaseLeases: the ids of all leases.
    pub fn leases(&self) -> LeaseLeasesResponse {
        let leases = self.store.leases.from(&i64::MIN).map(|(id, _)| LeaseStatus { id: *id });
        LeaseLeasesResponse { header: Some(self.header()), leases: leases.collect() }
    }
}
