//! How a process that uses the engine ends, and what fails before.

use std::path::Path;

use base::Prng;

use super::{MemoryEngine, State};
use crate::engine::{Engine, EngineError, EngineErrorKind, WriteBatch};

/// Writes are to fail.
#[derive(Debug)]
pub(super) struct Failure {
    /// After so many more.
    after: u64,
    /// The first batch that failed. The batch is invisible until a restart, and may appear
    /// afterwards.
    batch: Option<WriteBatch>,
}

/// The write-ahead log is off.
#[derive(Debug)]
pub(super) struct Unlogged {
    /// The last write that the log holds.
    logged: u64,
    /// So many writes fill the memory, and bring a flush.
    flush_writes: u64,
}

impl MemoryEngine {
    /// Switches the write-ahead log off until the next [`sync`](Engine::sync), as heavy writes do.
    /// A flush then comes whenever `flush_writes` writes are not durable.
    pub fn skip_log(&self, flush_writes: u64) {
        let mut state = self.lock();
        let logged = state.last;
        state.unlogged.get_or_insert(Unlogged { logged, flush_writes });
    }

    /// Lets `writes` more writes and syncs succeed. Later calls fail, until
    /// [`repair`](Self::repair) or the end of the process.
    pub fn fail_after(&self, writes: u64) {
        self.lock().failure = Some(Failure { after: writes, batch: None });
    }

    /// No write is to fail any more.
    pub fn repair(&self) {
        self.lock().failure = None;
    }

    /// The process ends and another one opens the engine: only unlogged writes are lost.
    pub fn kill(&self) {
        self.find_half_written();
        let mut state = self.lock();
        let cut = state.last_on_disk();
        if state.unlogged.is_some() {
            state.go_back_to(cut);
        }
        state.end_generation();
    }

    /// The power fails and another process opens the engine: it holds a prefix of the writes, drawn
    /// by `prng`, that is not older than the last sync. Returns how many writes were lost.
    pub fn power_loss(&self, prng: &mut Prng) -> u64 {
        self.find_half_written();
        let mut state = self.lock();
        let cut = state.synced + prng.below(state.last_on_disk() - state.synced + 1);
        state.go_back_to(cut);
        state.end_generation();
        state.last - cut
    }

    /// Applies the failed batch, which may have reached the disk despite the error.
    fn find_half_written(&self) {
        let failure = self.lock().failure.take();
        if let Some(batch) = failure.and_then(|failure| failure.batch) {
            self.write(&batch).expect("nothing is to fail any more");
        }
    }
}

impl State {
    pub(super) fn flush_if_full(&mut self) {
        if self.unlogged.as_ref().is_some_and(|it| self.last - self.synced >= it.flush_writes) {
            self.synced = self.last;
        }
    }

    /// The last write that a file may hold.
    fn last_on_disk(&self) -> u64 {
        self.unlogged.as_ref().map_or(self.last, |it| it.logged.max(self.synced))
    }

    /// Loses the writes behind `cut`.
    fn go_back_to(&mut self, cut: u64) {
        assert!(self.synced <= cut && cut <= self.last, "a crash keeps what was synced");
        for family in &mut self.families {
            family.retain(|_, versions| {
                versions.retain(|version| version.durable || version.seq <= cut);
                !versions.is_empty()
            });
        }
        self.bytes = self.count_bytes();
        // The current state came from the disk, so a second power loss cannot lose it.
        (self.synced, self.unlogged) = (self.last, None);
    }

    /// Whether one more write, of `batch` or of something else, works.
    pub(super) fn try_to(
        &mut self,
        operation: &'static str,
        batch: Option<&WriteBatch>,
    ) -> Result<(), EngineError> {
        let Some(failure) = &mut self.failure else { return Ok(()) };
        if failure.after > 0 {
            failure.after -= 1;
            return Ok(());
        }
        if failure.batch.is_none() {
            failure.batch = batch.cloned();
        }
        let path = Path::new("memory");
        let cause = "it was told to fail";
        Err(EngineError::new(EngineErrorKind::Io, operation, path, cause))
    }
}
