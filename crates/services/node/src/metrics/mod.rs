//! The node's counters, as Prometheus text.
//!
//! Actors count in plain numbers; their threads copy them here after a turn, and a scrape reads
//! them. How long calls take is measured where they come in and go out (`calls`).
//!
//! Names that begin with `pontoon` are ours. Those that the usual boards of TiKV ask for are there
//! beside them, as far as they are true of this store.

pub mod calls;
mod http;
pub mod jobs;
mod remembered;
pub mod rounds;
pub mod series;
pub mod slow;
pub mod slowest;
pub mod totals;
pub mod transport;
pub mod work;
pub mod writes;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::Instant;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Registry, Unit};
use storage::engine::EngineProperties;
use storage::log::LogStats;

use self::calls::CallTimes;
use self::http::HttpRequests;
use self::jobs::Jobs;
use self::remembered::Remembered;
use self::rounds::Rounds;
use self::series::{Durations, Series};
use self::slow::SlowLog;
use self::slowest::Slowest;
use self::totals::EtcdCalls;
use self::transport::TransportCounters;
use self::work::Work;
use crate::admission::WriteWatch;

/// The metrics of a running node.
#[derive(Debug, Default)]
pub struct Metrics {
    log_syncs: AtomicU64,
    log_writes: AtomicU64,
    log_bytes: AtomicU64,
    log_segments: AtomicU64,
    keys_written: AtomicU64,
    raw_writes: AtomicU64,
    raw_reads: AtomicU64,
    txn_commands: AtomicU64,
    txn_reads: AtomicU64,
    txn_conflicts: AtomicU64,
    read_index: AtomicU64,
    batch_messages: AtomicU64,
    connections: AtomicU64,
    timestamps: AtomicU64,
    transport: TransportCounters,
    apply_turn: AtomicU64,
    /// How long the raft log takes to write and sync, and the applier for a turn.
    log_times: Durations,
    apply_times: Durations,
    calls: CallTimes,
    etcd: EtcdCalls,
    http: HttpRequests,
    slow: SlowLog,
    slowest: Slowest,
    work: Work,
    rounds: Rounds,
    jobs: Jobs,
    slow_writes: Remembered,
    slow_reads: Remembered,
    /// Hears of each write together with the histograms.
    pub(crate) writes: WriteWatch,
}

fn set(counter: &AtomicU64, value: u64) {
    counter.store(value, Ordering::Relaxed);
}

fn add(counter: &AtomicU64, value: u64) {
    counter.fetch_add(value, Ordering::Relaxed);
}

fn get(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

impl Metrics {
    /// Totals of the raft log.
    pub fn log(&self, stats: &LogStats) {
        set(&self.log_syncs, stats.syncs);
        set(&self.log_writes, stats.writes);
        set(&self.log_bytes, stats.bytes_written);
        set(&self.log_segments, stats.segments);
    }

    /// A write of the raft log begins. The last one has ended.
    pub fn log_write_begins(&self, now: Instant) {
        self.writes.log_begins(now);
    }

    /// The write of the raft log is synced.
    pub fn log_write_ends(&self, now: Instant) {
        self.log_times.add(self.writes.log_ends(now));
    }

    /// How long the raft log has been written and synced since the start.
    pub fn log_time(&self) -> Duration {
        self.log_times.sum()
    }

    /// How slow the store is, from 1 (healthy) to 100.
    pub fn slow_score(&self, now: Instant) -> u8 {
        self.writes.slow_score(now)
    }

    /// So many keys were written by the applier.
    pub fn keys_written(&self, total: u64) {
        set(&self.keys_written, total);
    }

    /// So many more keys were written by an applier.
    pub fn more_keys_written(&self, keys: u64) {
        add(&self.keys_written, keys);
    }

    /// The only applier begins a turn.
    pub fn apply_turn_begins(&self, now: Instant) {
        self.applier_begins(0, now);
    }

    /// The turn is over.
    pub fn apply_turn_ends(&self, now: Instant) {
        self.applier_ends(0, now);
    }

    /// One of several appliers begins a turn.
    pub fn applier_begins(&self, applier: usize, now: Instant) {
        self.rounds.applier_begins(now);
        set(&self.apply_turn, now.0);
        self.writes.engine_begins(applier, now);
    }

    /// The applier's turn is over.
    pub fn applier_ends(&self, applier: usize, now: Instant) {
        self.apply_times.add(self.writes.engine_ends(applier, now));
    }

    /// When the last turn of any applier began. A write that is answered now was applied in that
    /// turn, or in a turn beside it.
    pub fn apply_turn(&self) -> Instant {
        Instant(get(&self.apply_turn))
    }

    /// So many write requests of raw clients were taken.
    pub fn raw_writes(&self, requests: u64) {
        add(&self.raw_writes, requests);
    }

    /// So many read requests of raw clients were answered.
    pub fn raw_reads(&self, requests: u64) {
        add(&self.raw_reads, requests);
    }

    /// So many commands of transactions were taken.
    pub fn txn_commands(&self, requests: u64) {
        add(&self.txn_commands, requests);
    }

    /// So many reads of transactions were taken.
    pub fn txn_reads(&self, requests: u64) {
        add(&self.txn_reads, requests);
    }

    /// A request of a transaction failed with a write conflict, or in its serializable validation.
    pub fn txn_conflict(&self) {
        add(&self.txn_conflicts, 1);
    }

    /// A read found no lease and went through the shard.
    pub fn read_index(&self) {
        add(&self.read_index, 1);
    }

    /// A message of a BatchCommands stream arrived.
    pub fn batch_message(&self) {
        add(&self.batch_messages, 1);
    }

    /// So many timestamps were handed out.
    pub fn timestamps(&self, count: u64) {
        add(&self.timestamps, count);
    }

    /// How long calls take.
    pub fn calls(&self) -> &CallTimes {
        &self.calls
    }

    /// Which requests are told in the log.
    pub fn slow(&self) -> &SlowLog {
        &self.slow
    }

    /// The slowest requests of the last minutes.
    pub fn slowest(&self) -> &Slowest {
        &self.slowest
    }

    /// Counters of the traffic to and from other stores.
    pub fn transport(&self) -> &TransportCounters {
        &self.transport
    }

    /// The connections that are open.
    pub fn connections(&self) -> u64 {
        get(&self.connections)
    }

    /// A connection was taken; the value returned gives it back when it is dropped.
    pub fn connection(self: &std::sync::Arc<Self>) -> OpenConnection {
        add(&self.connections, 1);
        OpenConnection(self.clone())
    }

    /// Everything as Prometheus text (OpenMetrics), to which more may be added before it ends.
    pub fn text(&self, engine: &EngineProperties, now: Instant) -> String {
        let mut registry = Registry::with_prefix("pontoon");
        // The registry ends each text with a full stop.
        let counters = [
            ("raft_log_syncs", "Syncs of the raft log", &self.log_syncs),
            ("raft_log_writes", "Batches appended to the raft log", &self.log_writes),
            ("raft_log_written_bytes", "Bytes appended to the raft log", &self.log_bytes),
            ("apply_keys", "Keys written by the applier", &self.keys_written),
            ("raw_write_requests", "Raw write requests taken", &self.raw_writes),
            ("raw_read_requests", "Raw read requests answered", &self.raw_reads),
            ("txn_commands", "Commands of transactions taken", &self.txn_commands),
            ("txn_read_requests", "Reads of transactions taken", &self.txn_reads),
            ("txn_conflicts", "Requests that failed with a conflict", &self.txn_conflicts),
            ("read_index_requests", "Reads that found no lease", &self.read_index),
            ("batch_commands_messages", "Messages of BatchCommands streams", &self.batch_messages),
            ("timestamps", "Timestamps handed out", &self.timestamps),
        ];
        for (name, help, counter) in counters {
            registry.register(name, help, ConstCounter::new(get(counter)));
        }
        for (name, help, value) in self.transport.rows() {
            registry.register(name, help, ConstCounter::new(value));
        }
        let slow_score = u64::from(self.slow_score(now));
        let gauges = [
            ("raft_log_segments", "Segment files of the raft log", get(&self.log_segments)),
            ("connections", "Open connections", get(&self.connections)),
            ("slow_score", "How slow the raft log is, from 1 (healthy) to 100", slow_score),
            ("engine_files", "Table files", engine.files),
            ("engine_level0_files", "Table files of level 0", engine.level0_files),
            ("engine_running_compactions", "Compactions in progress", engine.running_compactions),
            ("engine_snapshots", "Open snapshots", engine.snapshots),
            (
                "engine_background_errors",
                "Failed flushes and compactions",
                engine.background_errors,
            ),
            (
                "engine_write_stopped",
                "Whether writes wait for compaction",
                u64::from(engine.write_stopped),
            ),
        ];
        for (name, help, value) in gauges {
            registry.register(name, help, ConstGauge::new(value));
        }
        register_engine_bytes(&mut registry, engine);
        let mut text = String::new();
        encode_registry(&mut text, &registry).expect("a string takes all that is written to it");
        series::write(&mut text, self.series());
        text
    }

    /// The series that TiKV's dashboards query.
    fn series(&self) -> Vec<Series> {
        let unreachable = self.transport.unreachable.get();
        let sent = self.transport.sent.get();
        let dropped = self.transport.dropped.get();
        let reads = get(&self.raw_reads);
        let reads = (reads + get(&self.txn_reads)).saturating_sub(get(&self.read_index));
        let messages = [("accept", sent), ("drop", dropped)].map(|(status, count)| {
            let labels = vec![("type", "all".to_owned()), ("status", status.to_owned())];
            (labels, count as f64)
        });
        let written = [
            ("kv", "keys_written", &self.keys_written),
            ("raft", "wal_file_bytes", &self.log_bytes),
        ];
        let flow = written.map(|(db, kind, count)| {
            (vec![("db", db.to_owned()), ("type", kind.to_owned())], get(count) as f64)
        });
        let mut all = self.calls.series();
        all.extend(self.work.series(reads));
        all.extend(self.rounds.series());
        all.extend(self.http.series());
        all.extend(held_locks());
        all.extend([
            Series::histogram(
                "tikv_raftstore_append_log_duration_seconds",
                "Writes and syncs of the raft log",
                [(vec![], &self.log_times)],
            ),
            Series::histogram(
                "tikv_raftstore_apply_log_duration_seconds",
                "Turns of the applier",
                [(vec![], &self.apply_times)],
            ),
            Series::counter(
                "tikv_server_report_failure_msg",
                "Connections to stores that broke",
                [(vec![("type", "unreachable".to_owned())], unreachable as f64)],
            ),
            Series::counter("tikv_raftstore_raft_sent_message", "Raft messages", messages),
            Series::count("tikv_engine_flow_bytes", "Writes of the engine and the log", flow),
            Series::counter(
                "tikv_channel_full",
                "Raft messages for which there was no room, or no way",
                [(vec![("type", "raft_message".to_owned())], dropped as f64)],
            ),
        ]);
        all
    }
}

/// Only a node that was started to time its locks has this series.
fn held_locks() -> Option<Series> {
    let locks = base::lock::held_times().into_iter().enumerate().map(|(number, (name, held))| {
        (vec![("lock", name.to_owned()), ("number", number.to_string())], held.as_secs_f64())
    });
    let help = "Processor time for which a lock was held";
    (locks.len() > 0).then(|| Series::counter("pontoon_lock_held_seconds", help, locks))
}

/// Counts an open connection until it is dropped.
pub struct OpenConnection(std::sync::Arc<Metrics>);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

fn register_engine_bytes(registry: &mut Registry, engine: &EngineProperties) {
    let pending = engine.pending_compaction_bytes;
    let bytes = [
        ("engine_memtables", "Size of the memtables", engine.memtable_bytes),
        ("engine_block_cache", "Size of the block cache", engine.block_cache_bytes),
        ("engine_table_files", "Size of all table files and blob files", engine.file_bytes),
        ("engine_pending_compaction", "Estimate of bytes to compact", pending),
    ];
    for (name, help, value) in bytes {
        registry.register_with_unit(name, help, Unit::Bytes, ConstGauge::new(value));
    }
    let help = "Bytes that the engine has written without its write-ahead log";
    registry.register("engine_unlogged_bytes", help, ConstCounter::new(engine.unlogged_bytes));
}
