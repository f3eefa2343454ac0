//! Writes the files again that lack the current data key, when an operator has asked for that. The
//! "reclaim" thread does so because it knows the disk's room, and runs all rewrites.
//!
//! The pauses between rewrites are set in `mod.rs`.

use std::collections::BTreeSet;
use std::sync::mpsc;
use std::time::Instant;

use storage::engine::Cf;
use storage::log::LogBatch;
use store::ShardInput;
use store::import::ImportDir;

use super::{Break, FLUSH_ROOM_MIN, MERGE_TIME, Reclaimer, TICK};

/// Steps of the raft log's renewal in one turn of the thread.
const LOG_STEPS: usize = 32;

impl Reclaimer {
    /// Goes on for about as long as merges do. Files of snapshots and imports leave by themselves.
    pub(super) fn renew(&mut self) -> Result<(), Break> {
        if !self.encryption.is_rewriting() {
            return Ok(());
        }
        let left = match self.encryption.files_left() {
            Ok(left) if !left.is_empty() => left,
            outcome => {
                let error = outcome.err().map(tracing::field::display);
                tracing::info!(error, "the rewrite of files for encryption has ended");
                self.encryption.set_rewriting(false);
                return Ok(());
            }
        };
        if left.iter().any(|file| ImportDir::region_of(&file.path).is_some()) {
            let store = &self.gauge.store;
            // The regular sweep tries again, and logs a failure.
            let _ = ImportDir::new(store.snapshots()).sweep(&**store.engine());
        }
        let names = left.iter().filter_map(|file| file.path.file_name()?.to_str());
        let names: BTreeSet<&str> = names.collect();
        if names.iter().any(|name| name.ends_with(".raftlog")) {
            self.turn_raft_log();
        }
        let is_log = |name: &&str| name.ends_with(".log") || name.starts_with("MANIFEST");
        let has_room = self.gauge.free() >= FLUSH_ROOM_MIN + self.gauge.engine.unflushed_bytes();
        if has_room && names.iter().any(is_log) {
            self.gauge.engine.begin_new_logs()?;
        }
        let rewritten = self.renew_blobs(&names).and_then(|()| self.renew_tables(&names));
        self.hold_compactions(false);
        rewritten
    }

    fn renew_blobs(&mut self, names: &BTreeSet<&str>) -> Result<(), Break> {
        let began = Instant::now();
        while began.elapsed() < MERGE_TIME
            && let Some(room) = self.room_for_collection()?
            && let Some(collection) = self.blobs().named(names, room)
            && self.collect(collection)?
        {}
        Ok(())
    }

    fn renew_tables(&mut self, names: &BTreeSet<&str>) -> Result<(), Break> {
        let began = Instant::now();
        let is_left = |name: &String| names.contains(name.trim_start_matches('/'));
        for cf in Cf::ALL {
            for tables in self.gauge.engine.tables(cf)? {
                if began.elapsed() < MERGE_TIME && tables.names.iter().any(is_left) {
                    self.rewrite(&tables)?;
                }
            }
        }
        Ok(())
    }

    /// The log writer renews the log in its turns, and has none on an idle store.
    fn turn_raft_log(&self) {
        for _ in 0..LOG_STEPS {
            let (written, wait) = mpsc::channel::<()>();
            // A store that has stopped drops the sender too.
            let done = Box::new(|| drop(written));
            let _ = self.gauge.store.tell(ShardInput::Log(LogBatch::new(), done));
            if wait.recv_timeout(TICK) == Err(mpsc::RecvTimeoutError::Timeout) {
                return;
            }
        }
    }
}
