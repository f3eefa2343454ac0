//! `/debug/memory`: the resident memory of the process, by owner.
//!
//! Each owner reports its own count, and the rest is the difference to the system's figure. Memory
//! that is claimed but not yet touched is not resident, so owners may add up to more.

use std::fs;

use axum::Json;
use axum::extract::State;
use node::memory::CONNECTION_BYTES;
use serde::Serialize;
use serde_json::{Value, json};
use storage::engine::EngineProperties;

use crate::{Node, ShownNode};

#[derive(Serialize)]
pub(crate) struct Owner {
    pub(crate) name: &'static str,
    pub(crate) bytes: u64,
    about: &'static str,
}

pub(super) async fn page(State(node): Node) -> Json<Value> {
    let resident = (node.process.resident)();
    Json(json!({
        "resident_bytes": resident,
        "limit_bytes": node.process.memory_limit,
        "refuses_calls": node.store.memory().refuses(),
        "owners": owners(&node, &node.store.engine().properties(), resident),
    }))
}

pub(crate) fn owners(
    node: &ShownNode,
    engine: &EngineProperties,
    resident: Option<u64>,
) -> Vec<Owner> {
    let [requests, reads, answers] = node.store.memory().claims();
    let connections = node.store.metrics().connections() * CONNECTION_BYTES;
    let known = [
        ("block_cache", engine.block_cache_bytes, "the engine's cache; shrinks near the limit"),
        ("write_buffers", engine.memtable_bytes, "writes that are not in table files yet"),
        ("table_indexes", engine.table_readers_bytes, "indexes and filters outside the cache"),
        ("requests", requests, "large requests in progress"),
        ("reads", reads, "large scans and plans in progress"),
        ("unsent_answers", answers, "answers that clients have not taken"),
        ("connections", connections, "open connections, estimated"),
        ("program", mapped_files().unwrap_or(0), "code of the program and its libraries"),
    ];
    let counted: u64 = known.iter().map(|(_, bytes, _)| bytes).sum();
    let rest = "replicas, raft entries, locks, the placement driver, stacks, the allocator's spare";
    let other = resident.map(|resident| ("other", resident.saturating_sub(counted), rest));
    known
        .into_iter()
        .chain(other)
        .map(|(name, bytes, about)| Owner { name, bytes, about })
        .collect()
}

/// The resident bytes that come from files. The engine maps none.
fn mapped_files() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssFile:"))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}
