//! Keeps many tasks together below a number of bytes a second.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use base::Instant;
use runtime::Runtime;

/// A task that was slow may catch up by this much, so that the time of the work itself counts.
const CREDIT: Duration = Duration::from_secs(1);

/// A limit on bytes a second, which many tasks share.
pub struct RateLimiter {
    /// 0: no limit.
    bytes_a_second: u64,
    runtime: Runtime,
    /// The time at which the bytes counted so far are due.
    due: Mutex<Instant>,
}

impl RateLimiter {
    /// A rate of 0 means no limit.
    pub fn new(bytes_a_second: u64, runtime: &Runtime) -> Self {
        Self { bytes_a_second, runtime: runtime.clone(), due: Mutex::new(runtime.now()) }
    }

    /// Counts bytes, and waits until their time is over.
    pub async fn spend(&self, bytes: u64) {
        if self.bytes_a_second == 0 {
            return;
        }
        let time = Duration::from_secs_f64(bytes as f64 / self.bytes_a_second as f64);
        let due = {
            let mut due = self.due.lock().unwrap_or_else(PoisonError::into_inner);
            *due = (*due).max(self.runtime.now() - CREDIT) + time;
            *due
        };
        self.runtime.sleep_until(Some(due)).await;
    }
}
