//! A client that reads much, and each key once, leaves the cache to others if it says so.

use proto::kvrpcpb::{self, Context};

use super::bench::{Client, metric};
use super::gc::{ROWS, collecting, load};
use crate::patience::until;

/// Rows of one answer: more would be more than a client takes.
const PAGE: u32 = 20;

/// Reads all rows with each call that has a snapshot.
async fn read_all(client: &mut Client) {
    let mut start_key = bytes::Bytes::from("k");
    let mut rows = 0;
    let version = u64::MAX;
    loop {
        let context = client.context();
        let end_key = "l".into();
        let request = kvrpcpb::ScanRequest {
            context: context.clone(),
            start_key,
            end_key,
            limit: PAGE,
            version,
            ..Default::default()
        };
        let pairs = client.kv.kv_scan(request).await.unwrap().into_inner().pairs;
        let Some(last) = pairs.last() else { break };
        rows += pairs.len();
        start_key = [&last.key[..], b"\0"].concat().into();
        let keys = pairs.into_iter().map(|pair| pair.key).collect();
        let request = kvrpcpb::BatchGetRequest { context, keys, version, ..Default::default() };
        let found = client.kv.kv_batch_get(request).await.unwrap().into_inner().pairs;
        let gets = found.iter().zip(0..).map(|(pair, id)| {
            let context = client.context();
            let key = pair.key.clone();
            (id, kvrpcpb::GetRequest { context, key, version, ..Default::default() })
        });
        let gets: Vec<_> = gets.take(10).collect();
        assert_eq!(client.gets(gets).await.len(), 10);
    }
    assert_eq!(rows, ROWS);
    let request = kvrpcpb::ScanLockRequest {
        context: client.context(),
        max_version: client.ts().await,
        ..Default::default()
    };
    assert_eq!(client.kv.kv_scan_lock(request).await.unwrap().into_inner().locks, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_that_are_not_to_fill_the_cache_leave_it_as_it_is() {
    let (node, mut client) = collecting("cache").await;
    load(&mut client, "cache").await;
    let cached = async || metric(&node, "pontoon_engine_block_cache_bytes").await;
    let before = cached().await;
    let mut aside = client.clone();
    aside.context = Context { not_fill_cache: true, ..aside.context };
    read_all(&mut aside).await;
    // The cache also counts the blocks that readers in the background hold at the moment. Those go
    // with their readers; blocks that were put into the cache stay.
    until("the cache is as small as before", async || cached().await < before + (1 << 20)).await;
    let after = cached().await;
    read_all(&mut client).await;
    let filled = cached().await;
    assert!(filled > after + (10 << 20), "{after} bytes before, {filled} after");
    node.stop().await;
}
