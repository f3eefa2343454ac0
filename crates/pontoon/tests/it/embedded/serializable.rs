//! Serializable transactions, and the helpers that run them again after a conflict.

use std::error::Error;

use pontoon::{ClientError, Embedded, LocalLink, SerializableTxn, TxnOptions, blocking};

use super::{all_options, memory};

/// Writes in a transaction with snapshot isolation.
async fn write(db: &Embedded, options: TxnOptions, keys: &[&str]) {
    let mut txn = db.begin(options).await.expect("begun");
    for key in keys {
        txn.put(key.as_bytes(), "v").await.expect("written");
    }
    txn.commit().await.expect("committed");
}

/// Commits with a write that nobody has read.
async fn conflicts(mut txn: SerializableTxn<LocalLink>) -> bool {
    txn.put(b"~", "v");
    let committed = txn.commit().await;
    assert!(matches!(committed, Ok(Some(_)) | Err(ClientError::Conflict { .. })), "{committed:?}");
    committed.is_err()
}

#[tokio::test(flavor = "multi_thread")]
async fn write_skew_is_a_conflict() {
    let db = memory().await;
    write(&db, TxnOptions::optimistic(), &["ann", "bob"]).await;
    // Each goes off duty because the other stays.
    let mut ann = db.begin_serializable().await.unwrap();
    let mut bob = db.begin_serializable().await.unwrap();
    for (txn, own) in [(&mut ann, b"ann"), (&mut bob, b"bob")] {
        assert_eq!(txn.batch_get(&["ann", "bob"]).await.unwrap().len(), 2);
        txn.delete(own);
    }
    let conflict_commit_ts = ann.commit().await.unwrap().unwrap();
    assert_eq!(
        bob.commit().await,
        Err(ClientError::Conflict { key: "ann".into(), conflict_commit_ts })
    );
    assert_eq!(db.snapshot().await.unwrap().get(b"bob").await, Ok(Some("v".into())));
    db.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_phantom_is_a_conflict_whichever_way_it_is_committed() {
    let db = memory().await;
    for (number, options) in all_options().into_iter().enumerate() {
        let key = format!("job/{number}");
        let getter = db.begin_serializable().await.unwrap();
        let scanner = db.begin_serializable().await.unwrap();
        let read_only = db.begin_serializable().await.unwrap();
        assert_eq!(getter.get(key.as_bytes()).await, Ok(None));
        assert_eq!(scanner.scan(b"job/", b"job0", 10).await.unwrap().len(), number);
        write(&db, options, &[&key]).await;
        assert!(conflicts(getter).await, "{key}");
        assert!(conflicts(scanner).await, "{key}");
        assert_eq!(read_only.get(key.as_bytes()).await, Ok(None));
        assert_eq!(read_only.commit().await, Ok(None));
    }
    db.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_scan_conflicts_only_as_far_as_it_has_read() {
    let db = memory().await;
    write(&db, TxnOptions::optimistic(), &["c", "x"]).await;
    for (reverse, changed, expected) in [
        (false, "c\0", false),
        (false, "c", true),
        (false, "b", true),
        (true, "w", false),
        (true, "x", true),
        (true, "y", true),
    ] {
        let txn = db.begin_serializable().await.unwrap();
        let pairs = match reverse {
            false => txn.scan(b"a", b"z", 1).await,
            true => txn.scan_reverse(b"a", b"z", 1).await,
        };
        assert_eq!(pairs.unwrap()[0].key, if reverse { "x" } else { "c" });
        write(&db, TxnOptions::optimistic(), &[changed]).await;
        assert_eq!(conflicts(txn).await, expected, "{changed:?}");
    }
    db.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn spawned_tasks_that_contend_for_a_range_take_turns() {
    let store = memory().await;
    let tasks = [0, 1, 2, 3, 4, 5, 6, 7_u8].map(|task| {
        let db = store.db();
        tokio::spawn(async move {
            // No two tasks write the same key, so only validation keeps their counts apart.
            db.transact(async |txn| {
                let count = txn.scan(b"", b"", 100).await?.len();
                txn.put(&[task], "v");
                Ok::<_, ClientError>(count)
            })
            .await
        })
    });
    let mut counts = Vec::new();
    for task in tasks {
        counts.push(task.await.unwrap().unwrap());
    }
    counts.sort_unstable();
    assert_eq!(counts, [0, 1, 2, 3, 4, 5, 6, 7]);
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_applications_error_aborts_without_a_retry() {
    let db = memory().await;
    let runs = std::cell::Cell::new(0);
    let aborted = db.transact(async |txn| {
        runs.set(runs.get() + 1);
        txn.put(b"k", "v");
        assert_eq!(txn.get(b"k").await?, Some("v".into()));
        Err::<(), Box<dyn Error>>("out of stock".into())
    });
    assert_eq!(aborted.await.unwrap_err().to_string(), "out of stock");
    assert_eq!(runs.get(), 1);
    assert_eq!(db.snapshot().await.unwrap().get(b"k").await, Ok(None));
    db.close().await;
}

#[test]
fn the_blocking_form_runs_again_after_a_conflict_and_aborts_on_an_error() {
    let store = blocking::memory().unwrap();
    let mut runs = 0;
    let count = store.serializable(|txn| {
        runs += 1;
        let count = txn.scan(b"job/", b"job0", 10)?.len();
        if runs == 1 {
            store.transaction(|other| other.put(b"job/1", "v"))?;
        }
        txn.put(b"count", count.to_string());
        Ok::<_, ClientError>(count)
    });
    assert_eq!((count, runs), (Ok(1), 2));
    let aborted = store.serializable(|txn| {
        txn.delete(b"count");
        assert_eq!(txn.get(b"count")?, None);
        Err::<(), Box<dyn Error>>("out of stock".into())
    });
    assert_eq!(aborted.unwrap_err().to_string(), "out of stock");
    assert_eq!(store.get(b"count"), Ok(Some("1".into())));
    store.close();
}
