//! Other stores that have just come back. Clients find such a store later than its peers do.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// client-go tries a lost connection again after at most 3.6 s, and probes a store every second.
const FOUND_WITHIN: Duration = Duration::from_secs(4);

/// When a store that was unreachable last took a connection.
#[derive(Clone, Debug, Default)]
pub struct Returns(Arc<Mutex<Option<Instant>>>);

impl Returns {
    pub(crate) fn note(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// The time until clients can have found all stores that are back.
    pub fn found_in(&self) -> Duration {
        let last = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        last.map_or(Duration::ZERO, |last| FOUND_WITHIN.saturating_sub(last.elapsed()))
    }
}
