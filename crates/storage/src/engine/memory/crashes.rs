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

impl MemoryEngine {
    /// Lets `writes` more writes and syncs succeed. Later calls fail, until
    /// [`repair`](Self::repair) or the end of the process.
    pub fn fail_after(&self, writes: u64) {
        self.lock().failure = Some(Failure { after: writes, batch: None });
    }

    /// No write is to fail any more.
    pub fn repair(&self) {
        self.lock().failure = None;
    }

    /// The process ends and another one opens the engine: nothing that was written is lost.
    pub fn kill(&self) {
        self.find_half_written();
        self.lock().end_generation();
    }

    /// The power fails and another process opens the engine: it holds a prefix of the writes, drawn
    /// by `prng`, that is not older than the last sync. Returns how many writes were lost.
    pub fn power_loss(&self, prng: &mut Prng) -> u64 {
        self.find_half_written();
        let mut state = self.lock();
        let cut = state.synced + prng.below(state.last - state.synced + 1);
        assert!(state.synced <= cut && cut <= state.last, "a power loss keeps what was synced");
        for family in &mut state.families {
            family.retain(|_, versions| {
                versions.retain(|version| version.durable || version.seq <= cut);
                !versions.is_empty()
            });
        }
        state.bytes = state.count_bytes();
        let lost = state.last - cut;
        // The current state came from the disk, so a second power loss cannot lose it.
        state.synced = state.last;
        state.end_generation();
        lost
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
