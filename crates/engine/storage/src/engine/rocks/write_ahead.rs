//! RocksDB's write-ahead log, which is off under heavy writes.
//!
//! The raft log holds every write already. RocksDB's log serves only to make a sync cheap: without
//! it a sync is a flush. Heavy writes bring flushes by themselves, and go without the log. A store
//! with few writes, or with many syncs, would make a stream of tiny files, and so keeps the log.
//!
//! ```text
//!             heavy writes, and no sync for a while
//!   log on  ──────────────────────────────────────────►  log off
//!           ◄──────────────────────────────────────────
//!             a sync or a flush that is asked for
//! ```
//!
//! Invariant: a crash leaves a prefix of the writes. Flushes take all families at one point and
//! run one at a time, and a write is logged only if each earlier write is logged or flushed.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use base::Instant;
use rocksdb::WriteOptions;
use shim::Flushes;

use super::RocksEngine;
use crate::engine::{EngineError, Op, WriteBatch};

/// Writes are heavy if they fill one part in so many of a write buffer within this time.
const HEAVY_PARTS: u64 = 8;
const HEAVY_WITHIN: Duration = Duration::from_secs(2);

/// After a sync has switched the log on, the log stays on until no sync has come for so long. So
/// the many syncs of moving replicas, or of an import, share one flush.
const STAYS_ON_FOR: Duration = Duration::from_secs(20);

pub(super) struct WriteAhead {
    /// Each write holds this lock, so that the log is switched between two writes.
    is_off: RwLock<bool>,
    /// The next write switches the log off.
    goes_off: AtomicBool,
    logged: WriteOptions,
    unlogged: WriteOptions,
    flushes: Flushes,
    written_bytes: AtomicU64,
    unlogged_bytes: AtomicU64,
    syncs: AtomicU64,
    switching_syncs: AtomicU64,
    judge: Mutex<Judge>,
}

/// The engine's work since its start.
#[derive(Clone, Copy, Default)]
struct Counts {
    written_bytes: u64,
    syncs: u64,
    /// The syncs that found the log off.
    switching_syncs: u64,
}

/// Decides when the log goes off.
struct Judge {
    heavy_bytes: u64,
    seen: Counts,
    /// A moment at most [`HEAVY_WITHIN`] ago, and the written bytes then.
    since: (Instant, u64),
    stays_on_until: Instant,
}

impl Judge {
    fn new(write_buffer_bytes: u64) -> Self {
        Self {
            heavy_bytes: write_buffer_bytes / HEAVY_PARTS,
            seen: Counts::default(),
            since: (Instant::ZERO, 0),
            stays_on_until: Instant::ZERO,
        }
    }

    fn wants_log_off(&mut self, now: Instant, counts: Counts) -> bool {
        let seen = std::mem::replace(&mut self.seen, counts);
        let syncs_go_on = now < self.stays_on_until && counts.syncs > seen.syncs;
        if syncs_go_on || counts.switching_syncs > seen.switching_syncs {
            self.stays_on_until = now + STAYS_ON_FOR;
        }
        if now.since(self.since.0) > HEAVY_WITHIN {
            self.since = (now, counts.written_bytes);
        }
        now >= self.stays_on_until && counts.written_bytes - self.since.1 >= self.heavy_bytes
    }
}

impl WriteAhead {
    pub(super) fn new(flushes: Flushes, write_buffer_bytes: usize) -> Self {
        let mut unlogged = WriteOptions::default();
        unlogged.disable_wal(true);
        Self {
            is_off: RwLock::new(false),
            goes_off: AtomicBool::new(false),
            logged: WriteOptions::default(),
            unlogged,
            flushes,
            written_bytes: AtomicU64::new(0),
            unlogged_bytes: AtomicU64::new(0),
            syncs: AtomicU64::new(0),
            switching_syncs: AtomicU64::new(0),
            judge: Mutex::new(Judge::new(write_buffer_bytes as u64)),
        }
    }

    fn is_off(&self) -> RwLockReadGuard<'_, bool> {
        self.is_off.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for the writes under way, and holds later writes back.
    fn switch(&self) -> RwLockWriteGuard<'_, bool> {
        self.is_off.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn counts(&self) -> Counts {
        Counts {
            written_bytes: self.written_bytes.load(Ordering::Relaxed),
            syncs: self.syncs.load(Ordering::Relaxed),
            switching_syncs: self.switching_syncs.load(Ordering::Relaxed),
        }
    }
}

impl RocksEngine {
    /// Has the write-ahead log go off if writes are heavy, and the disk `has_room` for flushes. To
    /// be called several times a second. Never waits.
    pub fn fit_log(&self, now: Instant, has_room: bool) {
        let log = &self.shared.write_ahead;
        let mut judge = log.judge.lock().unwrap_or_else(PoisonError::into_inner);
        let is_wanted = judge.wants_log_off(now, log.counts()) && has_room;
        let is_on = log.is_off.try_read().is_ok_and(|is_off| !*is_off);
        log.goes_off.store(is_wanted && is_on, Ordering::Relaxed);
    }

    /// Has the log go off with the next write, however few the writes are.
    #[cfg(test)]
    pub(in crate::engine) fn skip_log(&self) {
        self.shared.write_ahead.goes_off.store(true, Ordering::Relaxed);
    }

    pub(super) fn unlogged_bytes(&self) -> u64 {
        self.shared.write_ahead.unlogged_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn write_batch(&self, batch: &WriteBatch) -> Result<(), EngineError> {
        let (log, bytes) = (&self.shared.write_ahead, batch.byte_size() as u64);
        let batch = self.for_rocksdb(batch);
        if log.goes_off.load(Ordering::Relaxed) && log.goes_off.swap(false, Ordering::Relaxed) {
            *log.switch() = true;
        }
        log.written_bytes.fetch_add(bytes, Ordering::Relaxed);
        let is_off = log.is_off();
        if *is_off {
            log.unlogged_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        let options = if *is_off { &log.unlogged } else { &log.logged };
        self.db().write_opt(&batch, options).map_err(|error| self.fail("write to", error))
    }

    /// RocksDB reads a batch only from a buffer of its own.
    fn for_rocksdb(&self, batch: &WriteBatch) -> rocksdb::WriteBatch {
        if let Some(flat) = batch.as_rocksdb() {
            return rocksdb::WriteBatch::from_data(flat);
        }
        // The length of a value that lies apart takes up to four bytes more.
        let mut own = rocksdb::WriteBatch::with_capacity_bytes(batch.byte_size() + 4 * batch.len());
        for op in batch {
            match op {
                Op::Put { cf, key, value } => own.put_cf(self.family(cf), key, value),
                Op::Delete { cf, key } => own.delete_cf(self.family(cf), key),
                Op::DeleteRange { cf, start, end } => {
                    own.delete_range_cf(self.family(cf), start, end);
                }
            }
        }
        own
    }

    /// Syncs, and leaves the log on for the syncs that may follow.
    pub(super) fn sync_with_log(&self) -> Result<(), EngineError> {
        let log = &self.shared.write_ahead;
        log.syncs.fetch_add(1, Ordering::Relaxed);
        log.goes_off.store(false, Ordering::Relaxed);
        if !*log.is_off() {
            return self.sync_log();
        }
        log.switching_syncs.fetch_add(1, Ordering::Relaxed);
        // Other writers go on during this flush, and wait only for the flush of their own writes.
        self.flush_at_once()?;
        self.switch_log_on()
    }

    /// Syncs, and leaves the log as it is: for a caller that comes seldom, but again and again.
    pub(in crate::engine) fn sync_aside(&self) -> Result<(), EngineError> {
        let is_off = *self.shared.write_ahead.is_off();
        if is_off { self.flush_at_once() } else { self.sync_log() }
    }

    pub(super) fn sync_without_flush(&self, write: u64) -> Result<bool, EngineError> {
        let log = &self.shared.write_ahead;
        if log.flushes.newest() >= write {
            return Ok(true);
        }
        let is_off = *log.is_off();
        if is_off { Ok(false) } else { self.sync_log().map(|()| true) }
    }

    /// Flushes first, if the log is off. After an error the log stays off.
    pub(super) fn switch_log_on(&self) -> Result<(), EngineError> {
        let log = &self.shared.write_ahead;
        if !*log.is_off() {
            return Ok(());
        }
        let mut is_off = log.switch();
        if *is_off {
            self.flush_at_once()?;
            *is_off = false;
        }
        Ok(())
    }

    fn sync_log(&self) -> Result<(), EngineError> {
        self.db().flush_wal(true).map_err(|error| self.fail("sync the log of", error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// The seconds, of sixty, in which the log is to be off. `work` adds the work of each second.
    fn seconds_off(work: impl Fn(u64, &mut Counts)) -> Vec<u64> {
        let (mut judge, mut counts) = (Judge::new(32 * MIB), Counts::default());
        let is_off = |second: &u64| {
            work(*second, &mut counts);
            judge.wants_log_off(Instant::ZERO + Duration::from_secs(*second), counts)
        };
        (1..=60).filter(is_off).collect()
    }

    #[test]
    fn few_writes_keep_the_log_however_long_they_last() {
        assert_eq!(seconds_off(|_, counts| counts.written_bytes += MIB), [0; 0]);
        assert_eq!(seconds_off(|_, counts| counts.written_bytes += 4 * MIB)[0], 1);
    }

    #[test]
    fn the_log_stays_on_while_syncs_follow_a_sync_that_needed_a_flush() {
        let off = seconds_off(|second, counts| {
            counts.written_bytes += 100 * MIB;
            counts.syncs += u64::from([1, 5, 20, 34].contains(&second));
            counts.switching_syncs += u64::from(second == 5);
        });
        assert!(off.starts_with(&[1, 2, 4, 55]), "{off:?}");
    }
}
