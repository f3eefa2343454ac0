//! Keeps many tasks together below a number of bytes a second.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

/// Limits the rate at which the tasks together read or write.
pub(super) struct Pace {
    /// `None`: no limit.
    bytes_a_second: Option<f64>,
    /// The time at which the bytes counted so far are due.
    due: Mutex<Instant>,
}

impl Pace {
    /// As a flag has it.
    pub(super) fn new(megabytes_a_second: Option<u64>) -> Self {
        let bytes_a_second = megabytes_a_second.map(|megabytes| megabytes as f64 * 1e6);
        Self { bytes_a_second, due: Mutex::new(Instant::now()) }
    }

    /// Counts bytes, and waits until their time is over.
    pub(super) async fn spend(&self, bytes: u64) {
        let Some(speed) = self.bytes_a_second else { return };
        let due = {
            let mut due = self.due.lock().expect("no holder of this lock panics");
            *due = (*due).max(Instant::now()) + Duration::from_secs_f64(bytes as f64 / speed);
            *due
        };
        tokio::time::sleep_until(due).await;
    }
}
