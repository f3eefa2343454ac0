//! Locks that several transactions hold at once: foreign keys take them, and `SELECT … FOR SHARE`.

use proto::kvrpcpb::{self, Op, PessimisticLockRequest};

use super::bench::{Client, TTL_MS, lock, mutation, one_node, prewrite, waiting};

fn share(start: u64, key: &str, primary: &str) -> PessimisticLockRequest {
    PessimisticLockRequest {
        mutations: vec![mutation(Op::SharedPessimisticLock, key, "")],
        primary_lock: primary.to_owned().into(),
        start_version: start,
        for_update_ts: start,
        lock_ttl: TTL_MS,
        ..Default::default()
    }
}

/// The transaction ends: its row, and its part in the shared lock.
async fn finish(client: &mut Client, start: u64, primary: &str, shared: &str) {
    let mut request = prewrite(start, &[(primary, "1")]);
    request.mutations.push(mutation(Op::SharedLock, shared, ""));
    request.pessimistic_actions =
        vec![kvrpcpb::prewrite_request::PessimisticAction::DoPessimisticCheck.into(); 2];
    request.for_update_ts = start;
    assert_eq!(client.prewrite(request).await.errors, []);
    let at = client.ts().await;
    let done = client.commit(&[primary, shared], start, at).await;
    assert_eq!((done.region_error, done.error), (None, None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_writer_waits_until_all_have_given_a_shared_lock_back() {
    let (node, mut client) = one_node("shares").await;
    client.put("parent", "1").await;
    let mut holders = Vec::new();
    for child in ["child-1", "child-2"] {
        let start = client.ts().await;
        assert_eq!(client.lock(lock(start, start, &[child])).await.errors, []);
        assert_eq!(client.lock(share(start, "parent", child)).await.errors, []);
        holders.push((start, child));
    }
    let now = client.ts().await;
    assert_eq!(client.value("parent", now).await.as_deref(), Some("1"), "readers pass");
    let writer = client.ts().await;
    // The first time it is told whom it waits for, and nobody else gets in from then on.
    let met = client.lock(lock(writer, writer, &["parent"])).await.errors.remove(0).locked.unwrap();
    let held: Vec<_> = met.shared_lock_infos.iter().map(|lock| lock.lock_version).collect();
    assert_eq!(held, [holders[0].0, holders[1].0]);
    let late = client.ts().await;
    let mut request = share(late, "parent", "child-3");
    request.wait_timeout = -1;
    assert!(client.lock(request).await.errors[0].locked.is_some());
    let mut other = client.clone();
    let told = tokio::spawn(async move { other.lock(lock(writer, writer, &["parent"])).await });
    waiting(&mut client, 1).await;
    assert!(!told.is_finished(), "two hold it");
    finish(&mut client, holders[0].0, holders[0].1, "parent").await;
    let mut request = lock(writer, writer, &["parent"]);
    request.wait_timeout = -1;
    assert!(client.lock(request).await.errors[0].locked.is_some(), "one holds it still");
    finish(&mut client, holders[1].0, holders[1].1, "parent").await;
    // A release tells the writer to ask again, as of now.
    told.await.unwrap();
    let now = client.ts().await;
    assert_eq!(client.lock(lock(writer, now, &["parent"])).await.errors, []);
    client.unlock(&["parent"], writer, now).await;
    node.stop().await;
}
