//! Notices that the raft log or the engine does not finish a write.
//!
//! Writes that arrive meanwhile would only queue up, and make the next write still longer. So they
//! are refused as busy, which tells clients how long to wait.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use base::Instant;

/// Until then clients see latency alone. Longer than the 2 s after which TiKV's client for Rust
/// gives up: that client hands "server is busy" to its user.
const PATIENCE: Duration = Duration::from_secs(3);

/// The write that a thread is busy with.
#[derive(Debug, Default)]
pub(super) struct Stall {
    /// When the write began; zero between writes.
    since: AtomicU64,
    is_logged: AtomicBool,
}

impl Stall {
    pub(super) fn begin(&self, now: Instant) {
        self.since.store(now.0, Ordering::Relaxed);
    }

    /// Returns how long the write took.
    pub(super) fn end(&self, writer: &str, now: Instant) -> Duration {
        let took = now.since(Instant(self.since.swap(0, Ordering::Relaxed)));
        if self.is_logged.swap(false, Ordering::Relaxed) {
            let took_ms = took.as_millis() as u64;
            tracing::info!(
                writer,
                took_ms,
                "the disk has finished a write, writes are taken again"
            );
        }
        took
    }

    /// Whether the write of `writer` takes too long. The log names each such write once.
    pub(super) fn lasts(&self, writer: &str, now: Instant) -> bool {
        let since = self.since.load(Ordering::Relaxed);
        let lasts = since != 0 && now.since(Instant(since)) >= PATIENCE;
        if lasts && !self.is_logged.swap(true, Ordering::Relaxed) {
            tracing::warn!(writer, "the disk does not finish a write, further writes are refused");
        }
        lasts
    }
}
