//! A lease as its row has it: the time to live, and the time that a new leader grants.

use std::time::Duration;

use base::Instant;
use bytes::Bytes;

use crate::{LEASE_TTL_MAX, LEASE_TTL_MIN, rows};

/// A lease's remaining time is saved once it is this much less than the time in the row.
const CHECKPOINT: Duration = Duration::from_secs(300);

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

pub(crate) fn seconds(seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(seconds).expect("a time to live is positive"))
}
