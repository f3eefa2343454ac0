//! Metrics of the process and the store, under the names that TiKV's usual dashboards query. Event
//! counters come from the node's `Metrics`, and the metrics for PD's dashboards from `pd_boards`.
//!
//! The boards' lists of instances and stores are filled from some of them, so these are there from
//! the start. Only what is true of this node is shown: a name that is missing leaves a panel empty.

use std::fs;

use node::metrics::series::{Labels, Series};
use rustix::time::{ClockId, clock_gettime};
use storage::engine::EngineProperties;

use crate::status::regions_of_clients;
use crate::{ShownNode, debug};

/// Thread names, each with the name under which dashboards find TiKV's equivalent thread.
const THREADS: [(&str, &str); 4] =
    [("store", "raftstore_0"), ("apply", "apply_0"), ("edge", "grpc_0"), ("gc", "gc_worker")];

pub(crate) fn series(node: &ShownNode, engine: &EngineProperties) -> Vec<Series> {
    let mut all = process(node);
    all.extend(store(node, engine));
    all.push(stalls(engine));
    all.extend(certificates(node));
    all.push(memory(node, engine));
    all
}

pub(crate) fn one(value: f64) -> [(Labels, f64); 1] {
    [(vec![], value)]
}

fn typed<const N: usize>(values: [(&str, u64); N]) -> [(Labels, f64); N] {
    values.map(|(kind, value)| (vec![("type", kind.to_owned())], value as f64))
}

/// The processor time of the process since its start.
pub(crate) fn processor_seconds() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

fn process(node: &ShownNode) -> Vec<Series> {
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get()) as f64;
    let started = node.started_at_ms() as f64 / 1e3;
    let memory = node.process.memory_limit as f64;
    vec![
        Series::counter("process_cpu_seconds", "Processor time", one(processor_seconds())),
        Series::gauge(
            "process_resident_memory_bytes",
            "Memory",
            (node.process.resident)().map(|bytes| (vec![], bytes as f64)),
        ),
        Series::gauge("process_start_time_seconds", "Start, since 1970", one(started)),
        Series::counter("tikv_thread_cpu_seconds", "Processor time of each thread", threads()),
        Series::gauge("tikv_server_cpu_cores_quota", "Cores", one(cores)),
        Series::gauge("tikv_server_memory_quota_bytes", "Limit of memory", one(memory)),
        Series::gauge("pd_service_maxprocs", "Cores", one(cores)),
        Series::gauge("pd_service_memory_quota_bytes", "Limit of memory", one(memory)),
    ]
}

fn memory(node: &ShownNode, engine: &EngineProperties) -> Series {
    let owners = debug::memory::owners(node, engine, (node.process.resident)()).into_iter();
    let owners = owners.map(|owner| (vec![("owner", owner.name.to_owned())], owner.bytes as f64));
    Series::gauge("pontoon_memory_bytes", "Memory by owner", owners)
}

/// Without TLS the series have no values.
fn certificates(node: &ShownNode) -> [Series; 2] {
    let standing = node.process.dialer.certificates().map(net::Certificates::last_standing);
    let files = standing.map(|it| [("cert-path", it.expires), ("ca-path", it.authority_expires)]);
    let expiry =
        |(file, at): (&str, Option<i64>)| Some((vec![("file", file.to_owned())], at? as f64));
    [
        Series::gauge(
            "pontoon_certificate_expiry_timestamp_seconds",
            "When the certificates in use expire, since 1970",
            files.into_iter().flatten().filter_map(expiry),
        ),
        Series::gauge(
            "pontoon_certificate_load_failed",
            "Whether the files hold new certificates that cannot be used",
            standing.map(|it| (vec![], f64::from(it.files_fail))),
        ),
    ]
}

/// Each thread with the nanoseconds for which it ran, as the scheduler counts them.
fn threads() -> Vec<(Labels, f64)> {
    let folder = fs::read_dir("/proc/self/task").into_iter().flatten();
    let thread = |entry: std::io::Result<fs::DirEntry>| {
        let path = entry.ok()?.path();
        let read = |path| fs::read_to_string(path).ok();
        // It may end meanwhile.
        let name = read(path.join("comm"))?;
        let ran = read(path.join("schedstat"))?;
        let ns: f64 = ran.split(' ').next()?.parse().ok()?;
        let name = name.trim_end();
        let known = THREADS.iter().find(|(ours, _)| *ours == name);
        let name = known.map_or(name, |(_, theirs)| theirs).to_owned();
        let id = path.file_name()?.to_string_lossy().into_owned();
        Some((vec![("name", name), ("tid", id)], ns / 1e9))
    };
    folder.filter_map(thread).collect()
}

fn of_engine(kind: &str) -> Labels {
    vec![("db", "kv".to_owned()), ("type", kind.to_owned())]
}

/// For how long the engine held writes back.
fn stalls(engine: &EngineProperties) -> Series {
    Series::gauge(
        "tikv_engine_write_stall",
        "Microseconds for which writes were held back, since the start",
        [(of_engine("write_stall_total"), engine.stalled_us as f64)],
    )
}

fn compactions(node: &ShownNode) -> Series {
    let [read, written] = node.store.engine().compacted_bytes();
    Series::count(
        "tikv_engine_compaction_flow_bytes",
        "Bytes that compactions and flushes have read and written, in steps of 10 MiB",
        [(of_engine("bytes_read"), read as f64), (of_engine("bytes_written"), written as f64)],
    )
}

fn store(node: &ShownNode, engine: &EngineProperties) -> Vec<Series> {
    let regions = regions_of_clients(node);
    let leaders = regions.iter().filter(|view| view.is_leader()).count();
    let (capacity, available) = (node.process.disk_space)();
    let sizes = [
        ("capacity", capacity),
        ("available", available),
        ("used", engine.file_bytes),
        ("kv_size", engine.file_bytes),
    ];
    let of_data = |value: u64| [(vec![("db", "kv".to_owned())], value as f64)];
    let all = |value: u64| [(of_engine("all"), value as f64)];
    vec![
        Series::gauge(
            "tikv_raftstore_region_count",
            "Regions with a replica here, and those that are led here",
            typed([("region", regions.len() as u64), ("leader", leaders as u64)]),
        ),
        Series::gauge("tikv_store_size_bytes", "The disk of the store", typed(sizes)),
        Series::gauge("tikv_engine_size_bytes", "Table files", all(engine.file_bytes)),
        Series::gauge(
            "tikv_engine_block_cache_size_bytes",
            "Cache of blocks",
            of_data(engine.block_cache_bytes),
        ),
        Series::gauge(
            "tikv_engine_pending_compaction_bytes",
            "Bytes to compact, about",
            of_data(engine.pending_compaction_bytes),
        ),
        compactions(node),
        Series::gauge(
            "tikv_worker_pending_task_total",
            "Reads that wait for a thread",
            [(vec![("name", "read".to_owned())], node.store.waiting_reads() as f64)],
        ),
        Series::counter(
            "tikv_critical_error",
            "Flushes and compactions that failed",
            [(vec![("type", "engine".to_owned())], engine.background_errors as f64)],
        ),
        Series::count(
            "tikv_gcworker_gc_tasks_vec",
            "Rounds through all regions for old versions",
            [(vec![("task", "gc".to_owned())], node.store.gc().sweeps() as f64)],
        ),
    ]
}
