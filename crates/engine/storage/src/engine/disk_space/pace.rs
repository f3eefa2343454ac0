//! Holds large values back while their collection is behind.
//!
//! Clients and the collection share the disk. Left alone, clients at full speed would make values
//! dead faster than the collection frees them. So they write on the credit of its progress.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::engine::rocks_options::BLOB_BYTES_MIN;
use crate::engine::{Cf, Op, WriteBatch};

/// Without credit, writes still go on at 20 MB a second, and none waits for longer than a second.
const WAIT_NS_PER_BYTE: u64 = 50;
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The credit of the last collection.
#[derive(Default)]
pub(crate) struct Pace {
    is_on: AtomicBool,
    /// Bytes of large values that may still be written.
    credit: Mutex<i64>,
    changed: Condvar,
}

impl Pace {
    /// Waits until the batch may be written.
    pub(crate) fn admit(&self, batch: &WriteBatch) {
        if !self.is_on.load(Ordering::Relaxed) {
            return;
        }
        let length = |op| match op {
            Op::Put { cf: Cf::Default, value, .. } => value.len() as u64,
            _ => 0,
        };
        let bytes: u64 = batch.iter().map(length).filter(|bytes| *bytes >= BLOB_BYTES_MIN).sum();
        let wait = Duration::from_nanos(bytes * WAIT_NS_PER_BYTE).min(WAIT_MAX);
        let is_spent = |credit: &mut i64| *credit <= 0 && self.is_on.load(Ordering::Relaxed);
        let waited = self.changed.wait_timeout_while(self.credit(), wait, is_spent);
        *waited.unwrap_or_else(PoisonError::into_inner).0 -= bytes as i64;
    }

    /// From now on writes draw on `credit`.
    pub(super) fn begin(&self, credit: i64) {
        *self.credit() = credit;
        self.is_on.store(true, Ordering::Relaxed);
        self.changed.notify_all();
    }

    pub(super) fn end(&self) {
        // Under the lock, so that no write misses the notice.
        let _credit = self.credit();
        self.is_on.store(false, Ordering::Relaxed);
        self.changed.notify_all();
    }

    pub(super) fn grant(&self, bytes: u64) {
        let mut credit = self.credit();
        let was_spent = *credit <= 0;
        *credit += bytes as i64;
        if was_spent && *credit > 0 {
            self.changed.notify_all();
        }
    }

    fn credit(&self) -> MutexGuard<'_, i64> {
        self.credit.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn only_large_values_draw_on_the_credit_and_wait_without_it() {
        const LARGE: usize = 1_000_000;
        let (pace, mut batch) = (Pace::default(), WriteBatch::new());
        batch.put(Cf::Default, b"small", &[0; 1_000]);
        batch.put(Cf::Default, b"large", &vec![0; LARGE]);
        pace.begin(1);
        pace.admit(&batch);
        let began = Instant::now();
        pace.admit(&batch);
        assert!(began.elapsed() >= Duration::from_millis(50));
        pace.grant(5 * LARGE as u64);
        pace.end();
        pace.admit(&batch);
        assert_eq!(*pace.credit(), 1 + 3 * LARGE as i64);
    }
}
