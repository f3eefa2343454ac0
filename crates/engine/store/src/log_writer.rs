//! The log writer: makes everything that waits durable with one write and one sync (group commit).
//!
//! The log writer owns the raft log. The acknowledgements of a [`LogWrite`] (`then`: messages that
//! promise durability) are sent only after the sync; the type enforces this order, not the caller.

use base::RegionId;
use raft::Ticket;
use storage::log::{LogBatch, LogError, LogStats, Preparer, RaftLog};

use crate::Fatal;
use crate::messages::RaftMessage;
use crate::start::ReplicaStart;

/// Batches of several turns become one record, up to this size.
const SHARED_RECORD_BYTES: u64 = 1 << 20;

/// Called once what it came with is durable.
pub type Done = Box<dyn FnOnce() + Send>;

/// A durable step of a region's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogStep {
    /// A write requested by raft.
    Written {
        /// Which life of the region on this store the ticket is of: several may follow each other.
        life: u64,
        /// Raft's name for the write.
        ticket: Ticket,
    },
    /// The log begins behind a snapshot that is to be installed.
    Restarted,
    /// The log is gone.
    Removed,
}

/// The log writes of one turn of a shard.
#[derive(Default)]
pub struct LogWrite {
    /// Entries, states, truncations.
    pub batch: LogBatch,
    /// The steps completed by the write, by region.
    pub tickets: Vec<(RegionId, LogStep)>,
    /// Messages that may leave only once the batch is durable.
    pub then: Vec<RaftMessage>,
    /// Callers that wait for durability.
    pub done: Vec<Done>,
    /// Replicas that may begin to exist once their log does.
    pub starts: Vec<ReplicaStart>,
    /// Whether the log should look for segments it no longer needs.
    pub purge: bool,
}

impl LogWrite {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        let Self { batch, tickets, then: _, done, starts, purge } = self;
        batch.is_empty() && tickets.is_empty() && done.is_empty() && starts.is_empty() && !purge
    }
}

/// Output of a turn of the log writer, in the order in which the router delivers it.
#[derive(Default)]
pub struct LogOutbox {
    /// The node must stop: a failed write or sync is never tried again.
    pub fatal: Option<Fatal>,
    /// Messages that promise durability.
    pub send: Vec<RaftMessage>,
    /// Waiting callers, to be called.
    pub done: Vec<Done>,
    /// For the shards: the logs of these replicas are there.
    pub starts: Vec<ReplicaStart>,
    /// For the shards: these persistence steps are done.
    pub persisted: Vec<(RegionId, LogStep)>,
}

/// The owner of the raft log.
pub struct LogWriter {
    log: RaftLog,
    /// The last purge left something to do.
    purge_more: bool,
}

impl LogWriter {
    /// Takes the log over.
    pub fn new(log: RaftLog) -> Self {
        Self { log, purge_more: false }
    }

    /// Counters of the log for the driver to export.
    pub fn stats(&self) -> LogStats {
        self.log.stats()
    }

    /// Nothing waits: uses the time to write down that everything so far was synced, so that damage
    /// to the very last records is told from a write that never finished.
    pub fn idle(&mut self, out: &mut LogOutbox) {
        match self.log.vouch() {
            // Where writing in place takes room: nobody waits for it.
            Ok(()) | Err(LogError::Full { .. }) => {}
            Err(cause) => out.fatal = Some(Fatal::log(&cause)),
        }
    }

    /// A handle with which a background job prepares the log's next segment.
    pub fn preparer(&self) -> Preparer {
        self.log.preparer()
    }

    /// Writes everything in `inbox`, syncs once, then lets messages and notices go. After a turn
    /// that set `fatal` the writer must not be used again.
    pub fn turn(&mut self, inbox: &mut Vec<LogWrite>, out: &mut LogOutbox) {
        if let Err(cause) = self.write(inbox) {
            out.fatal = Some(Fatal::log(&cause));
            return;
        }
        for mut write in inbox.drain(..) {
            out.send.append(&mut write.then);
            out.persisted.append(&mut write.tickets);
            out.done.append(&mut write.done);
            out.starts.append(&mut write.starts);
        }
    }

    fn write(&mut self, inbox: &mut [LogWrite]) -> Result<(), LogError> {
        self.log.renew()?;
        // A write of the file costs as much as some KiB in it, so small batches share a record.
        let mut batches = inbox.iter_mut().map(|write| &mut write.batch);
        if let Some(mut record) = batches.next() {
            for batch in batches {
                match record.byte_size() + batch.byte_size() <= SHARED_RECORD_BYTES {
                    true => record.merge(batch),
                    false => record = batch,
                }
            }
        }
        let mut wrote = false;
        for write in inbox.iter().filter(|write| !write.batch.is_empty()) {
            self.log.write(&write.batch)?;
            wrote = true;
        }
        if wrote {
            self.log.sync()?;
        }
        if self.purge_more || inbox.iter().any(|write| write.purge) {
            self.purge_more = self.log.purge()?.more;
        }
        Ok(())
    }
}
