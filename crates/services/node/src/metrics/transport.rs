//! The transport's counters.

use std::sync::atomic::{AtomicU64, Ordering};

/// Totals since the start.
#[derive(Debug, Default)]
pub struct TransportCounters {
    /// Raft messages that were handed to a connection.
    pub sent: Counter,
    /// Approximate size of the sent messages.
    pub sent_bytes: Counter,
    /// Raft messages that were dropped: the queue was full, or the way to their store broken.
    pub dropped: Counter,
    /// How often the way to a store became unreliable.
    pub unreachable: Counter,
    /// Raft messages from other stores.
    pub received: Counter,
    /// Approximate size of the received messages.
    pub received_bytes: Counter,
    /// Messages that were thrown away because they make no sense.
    pub refused: Counter,
    /// Snapshots delivered to another store.
    pub snapshots_sent: Counter,
    /// Snapshots that did not.
    pub snapshots_lost: Counter,
    /// Snapshots that arrived here as a whole.
    pub snapshots_received: Counter,
    /// Bytes of snapshots in both directions.
    pub snapshot_bytes: Counter,
}

/// A number that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Increases the counter by `count`.
    pub fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Ordering::Relaxed);
    }

    /// The sum.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl TransportCounters {
    /// Name, meaning and value of each. The exporter ends the meaning with a full stop.
    pub fn rows(&self) -> [(&'static str, &'static str, u64); 11] {
        [
            ("raft_messages_sent", "Raft messages sent", self.sent.get()),
            (
                "raft_message_sent_bytes",
                "Bytes of raft messages sent, about",
                self.sent_bytes.get(),
            ),
            ("raft_messages_dropped", "Raft messages not sent", self.dropped.get()),
            ("raft_unreachable", "Connections to stores that broke", self.unreachable.get()),
            ("raft_messages_received", "Raft messages received", self.received.get()),
            (
                "raft_message_received_bytes",
                "Bytes of raft messages received, about",
                self.received_bytes.get(),
            ),
            ("raft_messages_refused", "Raft messages that were refused", self.refused.get()),
            ("snapshots_sent", "Snapshots sent", self.snapshots_sent.get()),
            ("snapshots_lost", "Snapshots that did not arrive", self.snapshots_lost.get()),
            ("snapshots_received", "Snapshots received", self.snapshots_received.get()),
            ("snapshot_bytes", "Bytes of snapshots sent and received", self.snapshot_bytes.get()),
        ]
    }
}
