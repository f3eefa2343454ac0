//! How a request went, as its answer says.

use std::time::{Duration, Instant};

use proto::kvrpcpb::{self, ExecDetailsV2, ScanDetailV2, WriteDetail};

use super::bench::{
    Client, Wait, WakeUpMode, keys, lock, mutation, one_node, prewrite, wait_for_lock,
};
use crate::patience::until;

/// Whether the times fit each other, in the new form and in the old one.
fn check_times(details: &ExecDetailsV2) {
    let new = details.time_detail_v2.unwrap();
    let old = details.time_detail.unwrap();
    let total = new.total_rpc_wall_time_ns;
    assert!(total > 0 && new.wait_wall_time_ns + new.process_wall_time_ns <= total, "{new:?}");
    assert_eq!(old.total_rpc_wall_time_ns, total);
    assert_eq!(old.process_wall_time_ms, new.process_wall_time_ns / 1_000_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_report_their_duration_and_read_statistics() {
    let (node, mut client) = one_node("details").await;
    for value in ["1", "22", "333"] {
        client.put("a", value).await;
    }
    let now = client.ts().await;
    let found = client.get("a", now).await.exec_details_v2.unwrap();
    check_times(&found);
    let read = found.scan_detail_v2.unwrap();
    assert_eq!((read.total_versions, read.processed_versions), (1, 1));
    assert!(read.processed_versions_size > 3);
    let nothing = client.get("b", now).await.exec_details_v2.unwrap();
    assert_eq!(nothing.scan_detail_v2.unwrap().processed_versions, 0);

    let request = kvrpcpb::BatchGetRequest {
        context: client.context(),
        keys: keys(&["a", "b"]),
        version: now,
        ..Default::default()
    };
    let found = client.kv.kv_batch_get(request).await.unwrap().into_inner();
    let found = found.exec_details_v2.unwrap();
    check_times(&found);
    assert_eq!(found.scan_detail_v2.unwrap().processed_versions, 1);

    let context = kvrpcpb::Context { record_time_stat: true, ..client.context.clone() };
    let get = kvrpcpb::GetRequest {
        context: Some(context),
        version: now,
        key: "a".into(),
        ..Default::default()
    };
    let (_, asked) = client.gets([(1, get)]).await.remove(0);
    check_times(&asked.exec_details_v2.unwrap());

    let start = client.ts().await;
    check_times(&client.lock(lock(start, start, &["c"])).await.exec_details_v2.unwrap());
    let start = client.ts().await;
    let request =
        kvrpcpb::PrewriteRequest { context: client.context(), ..prewrite(start, &[("a", "4")]) };
    let prewritten = client.kv.kv_prewrite(request).await.unwrap().into_inner();
    check_times(&prewritten.exec_details_v2.unwrap());
    let at = client.ts().await;
    check_times(&client.commit(&["a"], start, at).await.exec_details_v2.unwrap());
    node.stop().await;
}

/// Checks the details of a command.
fn check_command(details: Option<ExecDetailsV2>) -> (ScanDetailV2, WriteDetail) {
    let details = details.expect("it is told");
    check_times(&details);
    let write = details.write_detail.unwrap();
    assert!(write.process_nanos > 0, "{write:?}");
    let parts = write.latch_wait_nanos
        + write.pessimistic_lock_wait_nanos
        + write.process_nanos
        + write.commit_log_nanos
        + write.apply_log_nanos;
    assert!(parts <= details.time_detail_v2.unwrap().total_rpc_wall_time_ns, "{details:?}");
    (details.scan_detail_v2.unwrap(), write)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_report_their_read_statistics_and_wait_times() {
    let (node, mut client) = one_node("write-details").await;
    client.put("a", "1").await;
    let start = client.ts().await;
    let mut request = prewrite(start, &[("a", "2")]);
    (request.context, request.assertion_level) = (client.context(), 2);
    request.mutations[0].assertion = kvrpcpb::Assertion::Exist.into();
    let done = client.kv.kv_prewrite(request).await.unwrap().into_inner();
    assert_eq!(done.errors, []);
    let (read, write) = check_command(done.exec_details_v2);
    assert!(read.total_versions > 0, "{read:?}");
    assert!(write.commit_log_nanos > 0 && write.apply_log_nanos > 0, "{write:?}");
    let at = client.ts().await;
    check_command(client.commit(&["a"], start, at).await.exec_details_v2);

    let Wait { holder, told, .. } =
        wait_for_lock(&mut client, "k", WakeUpMode::WakeUpModeNormal).await;
    client.unlock(&["k"], holder, holder).await;
    let (_, write) = check_command(told.await.unwrap().exec_details_v2);
    assert!(write.pessimistic_lock_wait_nanos > 0, "{write:?}");
    node.stop().await;
}

/// A leader knows how new the records are that were there before it led the region, or before its
/// keys were others. So a prewrite looks for newer ones only where there can be some.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prewrite_reads_nothing_where_no_record_can_be_newer() {
    let (node, mut client) = one_node("unread").await;
    client.put("k", "1").await;
    let request = kvrpcpb::SplitRegionRequest {
        context: client.context(),
        split_keys: keys(&["a"]),
        ..Default::default()
    };
    let parts = client.kv.split_region(request).await.unwrap().into_inner();
    assert_eq!((parts.region_error, parts.regions.len()), (None, 2));
    let mut client = Client::of(&node, &node, &parts.regions[1].start_key).await;
    let began = Instant::now();
    until("it need not look", async || {
        let start = client.ts().await;
        let context = client.context();
        let request = kvrpcpb::PrewriteRequest { context, ..prewrite(start, &[("k", "2")]) };
        let done = client.kv.kv_prewrite(request).await.unwrap().into_inner();
        assert_eq!((done.region_error, done.errors), (None, vec![]));
        let at = client.ts().await;
        assert_eq!(client.commit(&["k"], start, at).await.error, None);
        check_command(done.exec_details_v2).0.total_versions == 0
    })
    .await;
    // A minute is how far clients' own timestamps may be ahead.
    assert!(began.elapsed() < Duration::from_secs(30), "{:?}", began.elapsed());
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_about_transactions_say_how_long_they_took() {
    let (node, mut client) = one_node("other-details").await;
    let start = client.ts().await;
    let done = client.prewrite(prewrite(start, &[("a", "1"), ("b", "1")])).await;
    assert_eq!(done.errors, []);
    let context = client.context();
    let start_version = start;
    let keys = keys(&["a"]);
    let request = kvrpcpb::TxnHeartBeatRequest {
        context: context.clone(),
        primary_lock: "a".into(),
        start_version,
        advise_lock_ttl: 1,
        ..Default::default()
    };
    check_command(client.kv.kv_txn_heart_beat(request).await.unwrap().into_inner().exec_details_v2);
    let request = kvrpcpb::CheckTxnStatusRequest {
        context: context.clone(),
        primary_key: "a".into(),
        lock_ts: start,
        ..Default::default()
    };
    let answer = client.kv.kv_check_txn_status(request).await.unwrap().into_inner();
    check_command(answer.exec_details_v2);
    let request = kvrpcpb::CheckSecondaryLocksRequest {
        context: context.clone(),
        keys: keys.clone(),
        start_version,
    };
    let answer = client.kv.kv_check_secondary_locks(request).await.unwrap().into_inner();
    check_command(answer.exec_details_v2);
    let request = kvrpcpb::ScanLockRequest {
        context: context.clone(),
        max_version: start,
        ..Default::default()
    };
    let answer = client.kv.kv_scan_lock(request).await.unwrap().into_inner();
    assert_eq!(answer.exec_details_v2.unwrap().scan_detail_v2.unwrap().processed_versions, 2);
    let request = kvrpcpb::BufferBatchGetRequest {
        context: context.clone(),
        keys: keys.clone(),
        version: start,
    };
    let answer = client.kv.kv_buffer_batch_get(request).await.unwrap().into_inner();
    assert_eq!(answer.exec_details_v2.unwrap().scan_detail_v2.unwrap().processed_versions, 1);
    let request = kvrpcpb::BatchRollbackRequest {
        context: context.clone(),
        start_version,
        keys: keys.clone(),
        ..Default::default()
    };
    let answer = client.kv.kv_batch_rollback(request).await.unwrap().into_inner();
    check_command(answer.exec_details_v2);
    let request = kvrpcpb::ResolveLockRequest {
        context: context.clone(),
        start_version,
        ..Default::default()
    };
    check_command(client.kv.kv_resolve_lock(request).await.unwrap().into_inner().exec_details_v2);
    let request = kvrpcpb::PessimisticRollbackRequest {
        context: context.clone(),
        start_version,
        for_update_ts: start,
        keys,
    };
    let answer = client.kv.kv_pessimistic_rollback(request).await.unwrap().into_inner();
    check_command(answer.exec_details_v2);
    let request = kvrpcpb::FlushRequest {
        context,
        mutations: vec![mutation(kvrpcpb::Op::Put, "c", "1")],
        primary_key: "c".into(),
        start_ts: client.ts().await,
        generation: 1,
        ..Default::default()
    };
    check_command(client.kv.kv_flush(request).await.unwrap().into_inner().exec_details_v2);
    node.stop().await;
}
