//! Moves the log to the current data key: a new active segment, then a purge of all older segments.

use super::error::LogError;
use super::writer::{NO_PANIC, RaftLog};

/// A renewal waits until the disk has room for so many segments: each step frees what it takes,
/// and must not take the last bytes from the engine meanwhile.
const ROOM_SEGMENTS: u64 = 4;

impl RaftLog {
    /// Takes a step towards a log in which every file has the current key, or is plain if no key is
    /// current. A step writes at most `rewrite_bytes_max` again, and is free once the log is there.
    ///
    /// Errors: as [`RaftLog::purge`], but a full disk only puts the step off.
    pub fn renew(&mut self) -> Result<(), LogError> {
        let key = self.pool.keys.current_id();
        if self.renewed == Some(key) || !self.pool.has_room_for(ROOM_SEGMENTS) {
            return Ok(());
        }
        self.renewed = None;
        match self.leave_old_keys() {
            Ok(()) => {}
            Err(LogError::Full { .. }) => return Ok(()),
            Err(error) => return Err(error),
        }
        let index = self.index.read().expect(NO_PANIC);
        self.renewed = index.segments.values().all(|used| used.segment.key() == key).then_some(key);
        Ok(())
    }

    fn leave_old_keys(&mut self) -> Result<(), LogError> {
        self.refuse_after_failure()?;
        let key = self.pool.keys.current_id();
        self.pool.remove_idle_unless(key)?;
        if self.active.key() != key {
            self.cover_leftover()?;
            self.begin_segment(0)?;
        }
        let index = self.index.read().expect(NO_PANIC);
        let old = index.segments.values().rfind(|used| used.segment.key() != key);
        let last_old = old.map(|used| used.segment.seq);
        drop(index);
        last_old.map_or(Ok(()), |last_old| self.purge_through(last_old).map(drop))
    }
}
