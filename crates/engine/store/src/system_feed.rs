//! The changes of the system region, for a reader that keeps an index of its rows.
//!
//! Invariant: a change is in the feed before any caller or shard hears of the change. So whoever
//! has seen an entry applied, and then waits until the reader has taken all that was
//! [`sent`](SystemFeed::sent), finds the entry in the index.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};

use base::{Entry, EntryKind};
use bytes::Bytes;
use storage::engine::Snapshot;

use crate::command::{self, Command, Write};

/// A change of the replica of the system region.
pub enum SystemChange {
    /// The replica has these rows, whatever came before: at a start, and after a snapshot.
    Whole(Arc<dyn Snapshot>),
    /// A row was put, or deleted.
    Row(Bytes, Option<Bytes>),
    /// A snapshot is replacing the rows.
    Replacing,
    /// The store has no replica any more.
    Gone,
}

impl SystemChange {
    /// The rows of an entry that has taken effect. They share the entry's memory.
    pub(crate) fn rows_of(Entry { kind, data: entry, .. }: &Entry) -> impl Iterator<Item = Self> {
        let writes = match command::decode(entry) {
            Ok(Command::Writes { writes, .. }) if *kind == EntryKind::Normal => Some(writes),
            _ => None,
        };
        writes.into_iter().flatten().map(|write| match write.expect("it was staged") {
            Write::Put { key, value, .. } => {
                Self::Row(entry.slice_ref(key), Some(entry.slice_ref(value)))
            }
            Write::Delete { key, .. } => Self::Row(entry.slice_ref(key), None),
            Write::DeleteRange { .. } => unreachable!("no plan deletes a range of rows"),
        })
    }
}

/// The changes that the reader has not taken yet. Cheap to clone.
#[derive(Clone, Default)]
pub struct SystemFeed(Arc<Shared>);

#[derive(Default)]
struct Shared {
    waiting: Mutex<(Vec<SystemChange>, Option<Waker>)>,
    sent: AtomicU64,
}

impl SystemFeed {
    /// Adds changes that the reader is to take together: all rows of whole entries.
    pub fn send(&self, changes: impl IntoIterator<Item = SystemChange>) {
        let mut waiting = self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let before = waiting.0.len();
        waiting.0.extend(changes);
        self.0.sent.fetch_add((waiting.0.len() - before) as u64, Ordering::Release);
        let reader = waiting.1.take();
        drop(waiting);
        reader.into_iter().for_each(Waker::wake);
    }

    /// How many changes were sent so far.
    pub fn sent(&self) -> u64 {
        self.0.sent.load(Ordering::Acquire)
    }

    /// Takes all changes that wait, or wakes the caller when there are some.
    pub fn poll_take(&self, context: &Context<'_>) -> Poll<Vec<SystemChange>> {
        let mut waiting = self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        if waiting.0.is_empty() {
            waiting.1 = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(std::mem::take(&mut waiting.0))
    }
}

impl std::fmt::Debug for SystemFeed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SystemFeed").field("sent", &self.sent()).finish_non_exhaustive()
    }
}
