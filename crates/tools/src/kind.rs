//! Raw and transactional keys lie apart, and people look for one among the others.

use std::time::Duration;

use base::TimeStamp;
use client::remote::GrpcLink;
use client::{ClientError, Db};

/// A hint is not worth waiting for a lock or for a region without a leader.
const HINT_TIMEOUT: Duration = Duration::from_secs(2);

/// The kind of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Raw,
    Transactional,
}

impl Kind {
    pub(crate) fn other(self) -> Self {
        match self {
            Self::Raw => Self::Transactional,
            Self::Transactional => Self::Raw,
        }
    }

    /// Whether a key of this kind is known to exist.
    pub(crate) async fn has_key(self, db: &Db<GrpcLink>, key: &[u8]) -> bool {
        self.has_key_in(db, key, &[key, &[0]].concat()).await
    }

    /// The same for any key of a range. This serves hints only, so an error counts as no.
    pub(crate) async fn has_key_in(self, db: &Db<GrpcLink>, start: &[u8], end: &[u8]) -> bool {
        let count = async {
            Ok::<_, ClientError>(match self {
                Self::Raw => db.raw().scan_keys(start, end, 1).await?.len(),
                // The newest version will do, and needs no timestamp from PD.
                Self::Transactional => {
                    db.snapshot_at(TimeStamp::MAX).scan(start, end, 1).await?.len()
                }
            })
        };
        matches!(tokio::time::timeout(HINT_TIMEOUT, Box::pin(count)).await, Ok(Ok(1..)))
    }
}
