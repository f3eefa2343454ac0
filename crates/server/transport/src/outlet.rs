//! Where the messages of one lane leave for one store.
//!
//! ```text
//!   shard ── queue ─┬─ few bytes, and the wire is free: the shard writes them ──► wire
//!                   └─ else the link's task is woken, and writes them ──────────► wire, or gRPC
//! ```
//!
//! Invariant: a batch is taken from the queue with the wire in hand, so messages stay in order.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use futures_util::FutureExt;
use node::metrics::Metrics;
use proto::tikvpb::BatchRaftMessage;
use store::{RaftMessage, alive_to_proto, credit_to_proto, raft_message_to_proto};
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::queue::{Batch, Lost, Queue, QueueLimits};
use crate::wire::{BEAT, FrameWriter};

/// A shard writes up to so many bytes itself, which takes about as long as to wake a thread.
const SHARD_BYTES_MAX: usize = 64 << 10;

pub(crate) struct Outlet {
    pub(crate) queue: Queue,
    /// `None` without a connection, and with a gRPC stream.
    wire: Mutex<Option<FrameWriter>>,
    metrics: Arc<Metrics>,
}

impl Outlet {
    pub(crate) fn new(limits: QueueLimits, metrics: Arc<Metrics>) -> Self {
        Self { queue: Queue::new(limits), wire: Mutex::new(None), metrics }
    }

    /// Does not wait.
    pub(crate) fn send(&self, messages: Vec<RaftMessage>) -> Lost {
        let lost = self.queue.push(messages);
        if self.write_at_once().is_none() {
            self.queue.wake();
        }
        lost
    }

    /// `None`: the link's task has to go on. That task also meets the error of a broken wire.
    fn write_at_once(&self) -> Option<()> {
        let mut wire = self.wire.try_lock().ok()?;
        let writer = wire.as_mut().filter(|writer| !writer.has_unsent())?;
        writer.push(&self.encode(self.queue.take_all_within(SHARD_BYTES_MAX)?));
        writer.flush().now_or_never()?.ok()
    }

    pub(crate) async fn set_wire(&self, writer: Option<FrameWriter>) {
        *self.wire.lock().await = writer;
    }

    /// Writes what the shards leave, and signs of life, until the wire breaks.
    pub(crate) async fn write_rest(&self) -> io::Result<Infallible> {
        let mut is_quiet = false;
        loop {
            let mut wire = self.wire.lock().await;
            let writer = wire.as_mut().expect("the link has set the wire");
            if is_quiet {
                writer.push_beat();
            }
            writer.flush().await?;
            while let Some(batch) = self.queue.take_batch() {
                writer.push(&self.encode(batch));
                writer.flush().await?;
            }
            drop(wire);
            is_quiet = timeout(BEAT, self.queue.woken()).await.is_err();
        }
    }

    /// The message of a batch, counted as sent.
    pub(crate) fn encode(&self, batch: Batch) -> BatchRaftMessage {
        let Batch { messages, bytes, alive, credits } = batch;
        let counters = self.metrics.transport();
        counters.sent.add(messages.len());
        counters.sent_bytes.add(bytes);
        let messages = messages.into_iter().map(raft_message_to_proto);
        let behind = alive.map(alive_to_proto).into_iter();
        let behind = behind.chain(credits.into_iter().map(credit_to_proto));
        BatchRaftMessage { msgs: messages.chain(behind).collect(), ..Default::default() }
    }
}
