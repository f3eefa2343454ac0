//! How a store behaves.
//!
//! Has the defaults of Raft's ticks and election timeout, of the Raft log's size limits, of the
//! idle time before hibernation, and of the interval of region heartbeats.

use std::sync::Arc;
use std::time::Duration;

use storage::engine::{GarbageRule, KeepAll};

use crate::split_check::SplitConfig;

/// How a shard behaves.
#[derive(Clone, Debug)]
pub struct ShardConfig {
    /// Length of raft's tick. Default 50 ms.
    pub tick: Duration,
    /// Ticks without a leader after which a follower campaigns (between one and two times as many).
    /// Default 10.
    pub election_ticks: u32,
    /// Ticks between two rounds of heartbeats. Default 2.
    pub heartbeat_ticks: u32,
    /// A leader repeats its report to placement after this time. Default 60 s.
    pub report_interval: Duration,
    /// A region's log is compacted when it holds so many entries that are applied. Default 200,000.
    pub log_entries_max: u64,
    /// ... or when so many bytes were appended to it. Default 32 MiB.
    pub log_bytes_max: u64,
    /// Bytes of the logs of all regions of the store. From half of it on, regions forget what all
    /// living members have, the largest logs first; beyond it, what is applied here, and whoever
    /// lacks it gets a snapshot. The files take up to twice as much. Default 1 GiB.
    pub log_store_bytes_max: u64,
    /// Bytes of entries that followers, and leaders that do not serve yet, have handed to the
    /// appliers; up to twice as much while many regions are behind. Default 64 MiB.
    pub backlog_bytes_max: usize,
    /// The same for the entries that leaders have read from the log for members that lag, until
    /// those answer. Default 16 MiB.
    pub catch_up_bytes_max: usize,
    /// The engine is synced at least so often while something is applied, so that a restart after a
    /// power loss has little to apply again. Default 5 s.
    pub sync_interval: Duration,
    /// Snapshots that are received or installed here at once. Default 8.
    pub snapshots_in_max: usize,
    /// When regions are cut unasked.
    pub split: SplitConfig,
    /// A group in which nothing happened for so many ticks goes to sleep; never if zero. Default
    /// 20.
    pub sleep_ticks: u32,
    /// The most ticks that a split, a merge or a transfer waits for the region's in-memory state to
    /// be handed over ([`LeaderEvent`](crate::LeaderEvent)). Zero: there is no such state. Default
    /// 0.
    pub hand_over_ticks: u32,
    /// Defines the garbage that stores may collect on their own; consistency checks leave it out.
    pub garbage: Arc<dyn GarbageRule>,
    /// Seed of the election timeouts; also distinguishes this start of the store from other starts.
    pub seed: u64,
    /// The raft rule that the shard's replicas break, for mutation tests.
    #[cfg(feature = "mutations")]
    pub breaks: Option<raft::Rule>,
}

impl Default for ShardConfig {
    fn default() -> Self {
        Self {
            tick: Duration::from_millis(50),
            election_ticks: 10,
            heartbeat_ticks: 2,
            report_interval: Duration::from_secs(60),
            log_entries_max: 200_000,
            log_bytes_max: 32 << 20,
            log_store_bytes_max: 1 << 30,
            backlog_bytes_max: 64 << 20,
            catch_up_bytes_max: 16 << 20,
            sync_interval: Duration::from_secs(5),
            snapshots_in_max: 8,
            split: SplitConfig::default(),
            sleep_ticks: 20,
            hand_over_ticks: 0,
            garbage: Arc::new(KeepAll),
            seed: 0,
            #[cfg(feature = "mutations")]
            breaks: None,
        }
    }
}

impl ShardConfig {
    /// How long a confirmed round lets a leader read locally: two ticks less than the shortest
    /// election timeout. A follower's next tick may come right after its promise, and its clock may
    /// be the faster one.
    pub fn lease(&self) -> Duration {
        self.tick * (self.election_ticks - 2)
    }
}
