//! A node that returns after many writes keeps to its `memory-limit`, and so do its leaders.
//!
//! `./x bench catch-up` prints the figures. `MIB` sets the bytes that the node misses, and
//! `PROGRAM` names another build.

use std::path::Path;
use std::process::Stdio;
use std::time::Instant;

use base::Prng;
use client::{ApiVersion, Pair};
use serde_json::Value;
use tools::remote::{self, http};

use crate::commands::node::{Node, PONTOON};
use crate::commands::pontoon;
use crate::patience::{PATIENCE, until};

const LIMIT_MIB: u64 = 256;

/// A region gets so many MiB, which its log keeps for a member that is away.
const REGION_MIB: u64 = 20;

fn start(folder: &Path, join: Option<&Node>) -> Node {
    let program = std::env::var("PROGRAM").unwrap_or(PONTOON.to_owned());
    let limit = format!("{LIMIT_MIB}MiB");
    let mut flags = vec!["--memory-limit", &limit, "--log-level", "warn"];
    flags.extend(join.into_iter().flat_map(|node| ["--join", node.address()]));
    Node::start_program(Path::new(&program), folder, &flags, Stdio::inherit())
}

fn peak_mib(node: &Node) -> u64 {
    let status = std::fs::read_to_string(node.process().join("status")).expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("Linux");
    line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") >> 10
}

async fn replica(node: &Node, region: u64) -> Value {
    let path = format!("/region/{region}");
    let answer = http::request(node.address(), "GET", &path, None, PATIENCE).await;
    answer.map(|answer| answer.body).unwrap_or_default()
}

async fn applied(node: &Node, region: u64) -> Option<u64> {
    replica(node, region).await["applied"].as_u64()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_catches_up_within_its_memory() {
    let mib: u64 = std::env::var("MIB").map_or(480, |mib| mib.parse().expect("a number"));
    let folder = tempfile::tempdir().expect("a folder can be made");
    let [one, two, three] = ["1", "2", "3"].map(|name| folder.path().join(name));
    let first = start(&one, None);
    let [second, third] = [&two, &three].map(|folder| start(folder, Some(&first)));
    let is_healthy =
        || pontoon(&["ctl", "--addr", first.address(), "may-stop", "1"]).status.success();
    until("all regions have three voters", async || is_healthy()).await;
    let db = remote::connect(first.address(), ApiVersion::V1, 1).await.expect("it serves");
    let prefixes: Vec<_> = (0..mib / REGION_MIB).map(|at| format!("{at:04}")).collect();
    let borders: Vec<_> = prefixes.iter().map(|it| it.clone().into()).collect();
    db.link().placement().split(&borders).await.expect("cut");
    let mut regions = Vec::new();
    for prefix in &prefixes {
        let found = db.link().placement().region_holding(prefix.as_bytes()).await;
        let id = found.expect("a region").region.id;
        until("the node has the region", async || applied(&third, id).await.is_some()).await;
        regions.push(id);
    }
    drop(third);

    let mut prng = Prng::new(1);
    let value: Vec<u8> = (0..8 << 10).flat_map(|_| prng.next_u64().to_le_bytes()).collect();
    for turn in 0..REGION_MIB * 4 {
        let pair = |(prefix, at)| Pair {
            key: format!("{prefix}/{turn}/{at}").into(),
            value: value.clone().into(),
        };
        for prefixes in prefixes.chunks(8) {
            let keys = prefixes.iter().flat_map(|prefix| (0..4).map(move |at| (prefix, at)));
            let pairs: Vec<_> = keys.map(pair).collect();
            until("the rows are put", async || db.raw().batch_put(&pairs).await.is_ok()).await;
        }
    }

    let (began, third) = (Instant::now(), start(&three, Some(&first)));
    for region in regions {
        let wanted = applied(&first, region).await.max(applied(&second, region).await);
        until("the node has caught up", async || applied(&third, region).await >= wanted).await;
    }
    let (seconds, peaks) = (began.elapsed().as_secs_f64(), [&third, &first, &second].map(peak_mib));
    let processor_ms = third.processor_ms();
    println!("{mib} MiB in {seconds:.1} s and {processor_ms} processor ms; peaks {peaks:?} MiB");
    assert!(peaks.iter().all(|peak| peak * 100 < LIMIT_MIB * 115), "{peaks:?}");
}
