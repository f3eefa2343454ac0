//! A store above its limit of memory refuses calls, and serves again when there is room.

use pontoon_server::{MemoryLimit, Node};

use super::bench::{self, Client};
use crate::patience::until;

/// So much more than now the store may use, and so much is taken from it.
const ROOM: usize = 500 << 20;
const TAKEN: usize = 900 << 20;

/// Bytes that this process has in memory, other tests included.
fn in_use() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() << 10
}

/// Whether a get is refused for want of memory.
async fn is_refused(client: &mut Client) -> bool {
    let error = client.get("k", u64::MAX).await.region_error;
    let busy = error.and_then(|error| error.server_is_busy);
    busy.is_some_and(|busy| busy.reason.contains("memory"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_without_memory_refuses_calls_until_there_is_some() {
    let mut config = bench::config("memory", None);
    let limit = in_use() + ROOM as u64;
    config.memory_limit = limit.to_string().parse::<MemoryLimit>().unwrap();
    let node = Node::open(config).await.unwrap();
    let mut client = Client::of(&node, &node, b"k").await;
    let written = client.put("k", "v").await;
    let taken = vec![1_u8; TAKEN];
    until("calls are refused", async || is_refused(&mut client).await).await;
    assert!(client.ts().await > written, "the placement driver goes on");
    drop(std::hint::black_box(taken));
    until("calls are answered", async || !is_refused(&mut client).await).await;
    assert_eq!(client.value("k", u64::MAX).await.as_deref(), Some("v"));
    node.stop().await;
}
