//! A real node with a full cache keeps to its `memory-limit`, and goes on giving timestamps, beside
//! requests that ask for far more.
//!
//! `./x bench limits` prints the figures for several limits. `LIMIT_MIB` sets the limit, and
//! `PROGRAM` names another build. The loads run one after another, on one node.

#![cfg(target_os = "linux")]

mod catch_up;
mod costs;
mod etcd;
mod messages;
mod node;
mod plans;
mod scans;

use std::time::Duration;

use self::node::Node;
use crate::patience::PATIENCE;

/// Generous: the printed p99 is the figure of speed.
const TIMESTAMP_MAX: Duration = Duration::from_secs(3);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_load_takes_more_than_the_limit_or_stops_timestamps() {
    run_all_loads(PATIENCE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a limit of latency: ./x hunt"]
async fn beside_every_load_timestamps_come_in_time() {
    run_all_loads(TIMESTAMP_MAX).await;
}

async fn run_all_loads(timestamp_max: Duration) {
    let limit_mib = std::env::var("LIMIT_MIB").map_or(256, |mib| mib.parse().expect("a number"));
    let node = Node::start(limit_mib).await;
    scans::load(&node).await;
    plans::load(&node).await;
    node.beside("scans, one after another and 16 at once", scans::take_turns(&node)).await;
    node.beside("a stream of gets that nobody reads", scans::unread_gets(&node)).await;
    node.beside("CONCAT of six SPACE(16000000)", plans::long_texts(&node)).await;
    node.beside("REGEXP of 200,000 classes", plans::large_pattern(&node)).await;
    node.beside("LIKE of a million by two million", plans::slow_like(&node)).await;
    node.beside("a plan of a million executors", plans::many_executors(&node)).await;
    node.beside("three gzipped puts of 200 MiB", messages::packed_puts(&node)).await;
    node.beside("a batch of 8 million keys", messages::many_keys(&node)).await;
    node.beside("streams that each had a large message", messages::idle_streams(&node)).await;
    node.beside("128 puts of a mebibyte in one message", messages::large_batch(&node)).await;
    node.beside("600 puts of 200 kB on 200 connections", messages::many_puts(&node)).await;
    node.beside("a raw batch get of small and then huge values", scans::huge_values(&node)).await;
    node.beside("32 lists of etcd's keys at once", etcd::lists(&node)).await;
    node.check(timestamp_max);
}
