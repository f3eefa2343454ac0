//! A watch: the committed changes of a range, in the order of their timestamps. This file has the
//! timeout after which a watch reports a stall, and its default memory limit.
//!
//! ```text
//!   pieces of the range ── located ──▶ a listener at each store ── polls ──▶ Pending ──▶ events
//!           ▲                                    │                              ▲
//!           └──── a split, a merge, a lost leader or store      the least resolved timestamp
//! ```
//!
//! Invariants:
//! 1. The pieces cover the range, and each is complete up to its resolved timestamp. A piece is
//!    subscribed again from there, so changes may come twice, and none is lost.
//! 2. A change is handed out only when all pieces are complete up to its timestamp.

mod hold;
mod pending;
mod pieces;

use std::sync::Arc;
use std::time::Duration;

use base::{Instant, KeyRange, TimeStamp};
use bytes::Bytes;

use self::hold::Hold;
use self::pending::Pending;
use self::pieces::Pieces;
use crate::core::Core;
use crate::db::Db;
use crate::error::ClientError;
use crate::keys::Keys;
use crate::link::Link;

/// A watch that has not moved for so long says why, and again after the same time.
const STALL: Duration = Duration::from_secs(5);

/// The default of [`Watch::with_memory`].
const BYTES_MAX: usize = 256 << 20;

/// The change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The key.
    pub key: Bytes,
    /// The new value; none if the key was deleted.
    pub value: Option<Bytes>,
    /// The value before, if there was a value and the watch [asks](Watch::with_old_values).
    pub old_value: Option<Bytes>,
}

/// A committed transaction, as far as it touches the watched range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commit {
    /// When the transaction began.
    pub start_ts: TimeStamp,
    /// When the transaction took effect. Transactions on different keys may share this timestamp.
    pub commit_ts: TimeStamp,
    /// In the order of keys.
    pub changes: Vec<Change>,
}

/// An event of a watch. The timestamps of events never fall.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchEvent {
    /// A transaction has committed.
    Commit(Commit),
    /// All keys from `start` to below `end` were deleted with their history, as when TiDB drops a
    /// table. Changes there that the watch had not yet got are gone too.
    RangeDeleted {
        /// The first key.
        start: Bytes,
        /// Empty: no end.
        end: Bytes,
        /// A timestamp from shortly after the deletion.
        ts: TimeStamp,
    },
    /// Keys came into this range under old timestamps, as by a restore: read the range anew.
    RangeImported {
        /// The first key.
        start: Bytes,
        /// Empty: no end.
        end: Bytes,
        /// A timestamp from shortly after the import.
        ts: TimeStamp,
    },
    /// All events up to this timestamp were handed out. A new watch from here loses nothing.
    Checkpoint(TimeStamp),
    /// The watch has not moved for some seconds, for this reason, and goes on trying.
    Stalled(String),
}

/// The committed changes of a range. See [`Db::watch`].
pub struct Watch<L> {
    core: Arc<Core<L>>,
    keys: Keys,
    /// Data keys.
    range: KeyRange,
    pieces: Pieces<L>,
    pending: Pending,
    /// The last checkpoint that was handed out.
    checkpoint: TimeStamp,
    /// When the watch last moved, or said why not.
    moved_at: Instant,
    hold: Option<Hold<L>>,
}

impl<L: Link> Db<L> {
    /// Watches the transactional keys of `[start, end)`; an empty `end` is no end. The watch gets
    /// the changes that were committed above `from`, so it goes on from a snapshot at `from`, or
    /// from a [checkpoint](WatchEvent::Checkpoint). Raw keys have no versions, and are not watched.
    pub fn watch(&self, start: &[u8], end: &[u8], from: TimeStamp) -> Watch<L> {
        let (core, keys) = (self.core().clone(), self.txn_keys());
        let range = keys.data_range(start, end);
        Watch {
            pieces: Pieces::new(core.clone(), keys, range.clone(), from),
            pending: Pending::new(from, BYTES_MAX),
            moved_at: core.link.now(),
            checkpoint: from,
            hold: None,
            core,
            keys,
            range,
        }
    }
}

impl<L: Link> Watch<L> {
    /// Each change comes with the value before, which costs the store a read.
    #[must_use]
    pub fn with_old_values(mut self) -> Self {
        self.pieces.old_values = true;
        self
    }

    /// Changes that wait for their turn take at most about so many bytes, or those of a single
    /// transaction. A longer past is read in several passes.
    #[must_use]
    pub fn with_memory(mut self, bytes: usize) -> Self {
        self.pending = Pending::new(self.checkpoint, bytes);
        self
    }

    /// The cluster keeps the versions since the watch's checkpoint, until a day after the watch was
    /// last read. [`Db::checkpoint_of`] finds the checkpoint by the name. For so long a watch of
    /// another range cannot have the name.
    #[must_use]
    pub fn named(mut self, name: &str) -> Self {
        self.hold = Some(Hold::new(self.core.clone(), self.keys, name, self.range.clone()));
        self
    }

    /// The last checkpoint that was handed out; at first the watch's start.
    pub fn checkpoint(&self) -> TimeStamp {
        self.checkpoint
    }

    /// The timestamp of the last [deleted range](WatchEvent::RangeDeleted) that the watch knows of.
    /// If that lies above the checkpoint, events below the checkpoint may have been missing.
    pub fn last_deletion(&self) -> Option<TimeStamp> {
        self.pending.last_deletion()
    }

    /// Waits for the next event, through splits, elections and outages. The call may be dropped at
    /// any time. An error is final: the versions are collected already, or the caller is refused.
    pub async fn next(&mut self) -> Result<WatchEvent, ClientError> {
        if self.range.is_empty() {
            let message = "the range has no keys: its end must lie above its start".to_owned();
            return Err(ClientError::Refused { call: "Watch", message });
        }
        loop {
            if let Some(hold) = &mut self.hold
                && !hold.keep(self.checkpoint, STALL).await?
            {
                return Ok(WatchEvent::Stalled("the cluster has not taken the name".to_owned()));
            }
            if let Some(event) = self.pending.pop(self.keys) {
                return Ok(event);
            }
            let now = self.core.link.now();
            if self.pending.complete() > self.checkpoint {
                (self.checkpoint, self.moved_at) = (self.pending.complete(), now);
                return Ok(WatchEvent::Checkpoint(self.checkpoint));
            }
            if self.pending.end_pass() {
                self.pieces.begin_anew(self.checkpoint);
            }
            let Some(left) = STALL.checked_sub(now.since(self.moved_at)).filter(|it| !it.is_zero())
            else {
                self.moved_at = now;
                return Ok(WatchEvent::Stalled(self.pieces.obstacle()));
            };
            Box::pin(self.pieces.hear(&mut self.pending, left)).await?;
        }
    }

    /// Moves a named watch's hold to `checkpoint`, up to which the caller has taken all events.
    /// [`next`](Self::next) does that every few seconds, with the last checkpoint.
    pub async fn save(&mut self, checkpoint: TimeStamp) -> Result<(), ClientError> {
        let Some(hold) = &mut self.hold else { return Ok(()) };
        hold.save(checkpoint).await
    }
}
