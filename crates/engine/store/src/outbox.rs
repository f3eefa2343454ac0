//! Output of a shard.

use crate::Fatal;
use crate::apply::ApplyInput;
use crate::job::Job;
use crate::leading::LeaderEvent;
use crate::log_writer::LogWrite;
use crate::messages::{RaftMessage, SnapshotCredit, StoreAlive};
use crate::report::Report;
use crate::request::{InspectReply, ReplicaStatus, ReplyTo, WriteResult};

/// Output of a turn of a shard, in the order in which the router delivers it.
#[derive(Default)]
pub struct Outbox {
    /// The node must stop.
    pub fatal: Option<Fatal>,
    /// Messages that need not wait for anything.
    pub send: Vec<RaftMessage>,
    /// Signs of life.
    pub alive: Vec<StoreAlive>,
    /// Of room for snapshots.
    pub credits: Vec<SnapshotCredit>,
    /// For the applier.
    pub apply: Vec<ApplyInput>,
    /// Answers to callers.
    pub replies: Vec<(ReplyTo, WriteResult)>,
    /// Answers to those who look at replicas.
    pub inspected: Vec<(InspectReply, Option<ReplicaStatus>)>,
    /// For the placement driver.
    pub reports: Vec<Report>,
    /// For whoever keeps something in memory for regions that are led here.
    pub leading: Vec<LeaderEvent>,
    /// For the pool.
    pub jobs: Vec<Job>,
    /// For the log writer.
    pub log: LogWrite,
}

impl Outbox {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        let Self { send, alive, credits, log, apply, replies, inspected, .. } = self;
        let Self { reports, leading, jobs, fatal, .. } = self;
        send.is_empty()
            && alive.is_empty()
            && credits.is_empty()
            && log.is_empty()
            && apply.is_empty()
            && replies.is_empty()
            && inspected.is_empty()
            && reports.is_empty()
            && leading.is_empty()
            && jobs.is_empty()
            && fatal.is_none()
    }
}
