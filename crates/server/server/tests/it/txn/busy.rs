//! A store that has no thread left to read.

use std::sync::mpsc;
use std::time::Duration;

use proto::errorpb::ServerIsBusy;
use proto::kvrpcpb::{self, Context, Op};
use tokio::runtime::Builder;
use tokio::task::JoinHandle;

use super::bench::{Client, mutation, one_node, prewrite};
use crate::patience::{eventually, until};

/// So many rows are not read by the thread that takes the request.
const MANY: u32 = 1_000;

/// There is one thread for reads that take long, so one of them is enough to make others wait.
fn with_one_thread(test: impl Future<Output = ()>) {
    let runtime = Builder::new_multi_thread().max_blocking_threads(1).enable_all().build();
    runtime.unwrap().block_on(test);
}

async fn scan(
    client: &Client,
    from: &str,
    limit: u32,
    busy_threshold_ms: u32,
) -> kvrpcpb::ScanResponse {
    let context = Context { busy_threshold_ms, ..client.context.clone() };
    scan_with(client, from, limit, context).await
}

async fn scan_with(
    client: &Client,
    from: &str,
    limit: u32,
    context: Context,
) -> kvrpcpb::ScanResponse {
    let request = kvrpcpb::ScanRequest {
        context: Some(context),
        start_key: from.to_owned().into(),
        limit,
        version: u64::MAX,
        ..Default::default()
    };
    client.kv.clone().kv_scan(request).await.unwrap().into_inner()
}

/// Keeps the thread busy until the sender is dropped; the scan waits for that.
fn keep_busy(client: &Client) -> (mpsc::Sender<()>, JoinHandle<kvrpcpb::ScanResponse>) {
    let (release, released) = mpsc::channel::<()>();
    drop(tokio::task::spawn_blocking(move || released.recv()));
    let client = client.clone();
    (release, tokio::spawn(async move { scan(&client, "", MANY, 0).await }))
}

/// How a scan is refused that is not ready to wait.
async fn refusal(client: &Client, from: &str, limit: u32) -> ServerIsBusy {
    let refused = eventually("reads wait", async || {
        // One that comes before others are known to wait does so itself.
        let answer = tokio::time::timeout(Duration::from_millis(100), scan(client, from, limit, 1));
        answer.await.ok().filter(|answer| answer.region_error.is_some())
    });
    let refused = refused.await;
    let is_all = refused.pairs.is_empty() && refused.error.is_none();
    assert!(is_all, "more than the refusal is said: {refused:?}");
    refused.region_error.unwrap().server_is_busy.unwrap()
}

#[test]
fn a_read_that_will_not_wait_for_a_thread_is_redirected() {
    with_one_thread(async {
        let (node, mut client) = one_node("busy").await;
        client.put("a", "1").await;
        assert_eq!(scan(&client, "", MANY, 1).await.pairs.len(), 1, "nobody waits");
        let (release, patient) = keep_busy(&client);
        let busy = refusal(&client, "", MANY).await;
        assert!(busy.estimated_wait_ms > 1, "{busy:?}");
        client.context.busy_threshold_ms = 1;
        let found = client.value("a", u64::MAX).await;
        assert_eq!(found.as_deref(), Some("1"), "a get needs no thread");
        drop(release);
        assert_eq!(patient.await.unwrap().pairs.len(), 1);
        until("nobody waits", async || scan(&client, "", MANY, 1).await.pairs.len() == 1).await;
        node.stop().await;
    });
}

#[test]
fn a_scan_for_one_row_behind_many_others_does_not_block_the_request_thread() {
    with_one_thread(async {
        let (node, mut client) = one_node("far-scan").await;
        client.put("a", "1").await;
        let mut deletions = prewrite(client.ts().await, &[("d", "")]);
        let deleted = (0..50_000).map(|i| mutation(Op::Del, &format!("d{i:05}"), ""));
        deletions.mutations = deleted.collect();
        deletions.try_one_pc = true;
        assert_ne!(client.prewrite(deletions).await.one_pc_commit_ts, 0);
        client.put("e", "2").await;
        let (release, patient) = keep_busy(&client);
        refusal(&client, "b", 1).await;
        let near = scan(&client, "a", 1, 1).await.pairs;
        assert_eq!(&near[0].value[..], b"1", "it is read at once");
        drop(release);
        assert_eq!(patient.await.unwrap().pairs.len(), 2);
        assert_eq!(&scan(&client, "b", 1, 0).await.pairs[0].value[..], b"2");
        node.stop().await;
    });
}

#[test]
fn a_scan_of_low_priority_waits_behind_queued_reads() {
    with_one_thread(async {
        let (node, mut client) = one_node("low-priority").await;
        client.put("a", "1").await;
        let (release, patient) = keep_busy(&client);
        refusal(&client, "", MANY).await;
        let context =
            Context { priority: kvrpcpb::CommandPri::Low.into(), ..client.context.clone() };
        let other = client.clone();
        let low = tokio::spawn(async move { scan_with(&other, "", MANY, context).await });
        for _ in 0..10 {
            // The scan arrives meanwhile.
            assert_eq!(client.value("a", u64::MAX).await.as_deref(), Some("1"));
        }
        // Work that comes now is served before the scan.
        let (release_again, released_again) = mpsc::channel::<()>();
        drop(tokio::task::spawn_blocking(move || released_again.recv()));
        drop(release);
        assert_eq!(patient.await.unwrap().pairs.len(), 1);
        let mut low = std::pin::pin!(low);
        let early = tokio::time::timeout(Duration::from_millis(300), &mut low).await;
        assert!(early.is_err(), "it was served first");
        drop(release_again);
        assert_eq!(low.await.unwrap().pairs.len(), 1);
        node.stop().await;
    });
}
