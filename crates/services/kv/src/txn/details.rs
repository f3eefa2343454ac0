//! Details in answers to clients: where the time of a request went, and how much it read.
//! They show it beside slow requests and count a store's load with it.
//!
//! To write it down costs about 0.2 microseconds. Where that is much, in gets that come together,
//! it is told if the client asks, or if the get took long. A command reads the clock once more for
//! it than it would have to.

use std::time::Duration;

use base::Instant;
use proto::calls::ReplyFields;
use proto::kvrpcpb::{ExecDetailsV2, ScanDetailV2, TimeDetail, TimeDetailV2, WriteDetail};

/// A get that took so long says how it went without being asked.
pub(super) const WORTH_TELLING: Duration = Duration::from_millis(1);

/// Where the time of a command went.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Spent {
    /// Waiting for commands on the same keys.
    pub(super) latches: Duration,
    /// Waiting in line for the lock of another transaction.
    pub(super) locks: Duration,
    /// Reading what there is, and deciding what to write.
    pub(super) running: Duration,
    /// From its proposal on until the applier took it: it was committed meanwhile.
    pub(super) committing: Duration,
    /// The part of `committing` in which the store wrote and synced its raft log.
    pub(super) syncing: Duration,
    /// Until its writes were in the engine.
    pub(super) applying: Duration,
    /// Number of records examined.
    pub(super) versions: u64,
}

impl Spent {
    /// Adds the cost of a further step of the request.
    pub(super) fn add(&mut self, step: &Self) {
        self.latches += step.latches;
        self.locks += step.locks;
        self.running += step.running;
        self.committing += step.committing;
        self.syncing += step.syncing;
        self.applying += step.applying;
        self.versions += step.versions;
    }
}

/// Of a command that came at `began` and is answered now.
pub(super) fn of_command(began: Instant, now: Instant, spent: &Spent) -> ExecDetailsV2 {
    let total_rpc_wall_time_ns = nanos(now.since(began));
    let waited = spent.latches + spent.locks;
    let worked = spent.running;
    let time_detail = TimeDetail {
        wait_wall_time_ms: millis(waited),
        process_wall_time_ms: millis(worked),
        total_rpc_wall_time_ns,
        ..Default::default()
    };
    let time_detail_v2 = TimeDetailV2 {
        wait_wall_time_ns: nanos(waited),
        process_wall_time_ns: nanos(worked),
        total_rpc_wall_time_ns,
        ..Default::default()
    };
    let read = ScanDetailV2 {
        total_versions: spent.versions,
        processed_versions: spent.versions,
        ..Default::default()
    };
    let write = WriteDetail {
        latch_wait_nanos: nanos(spent.latches),
        pessimistic_lock_wait_nanos: nanos(spent.locks),
        process_nanos: nanos(spent.running),
        commit_log_nanos: nanos(spent.committing),
        persist_log_nanos: nanos(spent.syncing),
        apply_log_nanos: nanos(spent.applying),
        ..Default::default()
    };
    ExecDetailsV2 {
        time_detail: Some(time_detail),
        time_detail_v2: Some(time_detail_v2),
        scan_detail_v2: Some(read),
        write_detail: Some(write),
        ..Default::default()
    }
}

/// The response to a command of several steps that has nothing else to say.
pub(super) fn done<R: ReplyFields + Default>(began: Instant, now: Instant, spent: &Spent) -> R {
    let mut response = R::default();
    if let Some(details) = response.exec_details() {
        *details = Some(of_command(began, now, spent));
    }
    response
}

/// Of a request that came at `began` and read from `started` to `ended`.
pub(super) fn of_read(
    began: Instant,
    started: Instant,
    ended: Instant,
    read: ScanDetailV2,
) -> ExecDetailsV2 {
    let waited = started.since(began);
    let worked = ended.since(started);
    let total_rpc_wall_time_ns = nanos(ended.since(began));
    let time_detail = TimeDetail {
        wait_wall_time_ms: millis(waited),
        process_wall_time_ms: millis(worked),
        kv_read_wall_time_ms: millis(worked),
        total_rpc_wall_time_ns,
    };
    let time_detail_v2 = TimeDetailV2 {
        wait_wall_time_ns: nanos(waited),
        process_wall_time_ns: nanos(worked),
        kv_read_wall_time_ns: nanos(worked),
        total_rpc_wall_time_ns,
        ..Default::default()
    };
    ExecDetailsV2 {
        time_detail: Some(time_detail),
        time_detail_v2: Some(time_detail_v2),
        scan_detail_v2: Some(read),
        ..Default::default()
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
