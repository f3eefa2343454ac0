//! Raw range deletions of a real node: beside transactions, and by the thousand.

use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use client::{ApiVersion, Db, Pair, TxnOptions};
use tempfile::TempDir;
use tools::remote::{self, GrpcLink};

use crate::commands::node::{Node, PONTOON};

/// `PROGRAM` names another build.
async fn start() -> (Node, Db<GrpcLink>, TempDir) {
    let dir = tempfile::tempdir().expect("a directory");
    let program = PathBuf::from(std::env::var("PROGRAM").unwrap_or(PONTOON.to_owned()));
    let node = Node::start_program(&program, &dir.path().join("data"), &[], Stdio::null());
    let db = remote::connect(node.address(), ApiVersion::V1, 1).await.expect("it serves");
    (node, db, dir)
}

async fn commit_long(db: &Db<GrpcLink>, key: &str) {
    let mut txn = db.begin(TxnOptions::default()).await.expect("begun");
    txn.put(key.as_bytes(), vec![7; 300]).await.expect("kept");
    txn.commit().await.expect("committed");
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_calls_on_a_prefix_leave_out_what_a_transaction_wrote() {
    let (_node, db, _dir) = start().await;
    let raw = db.raw();
    raw.put(b"doc:2", "raw", 0).await.unwrap();
    commit_long(&db, "doc:1").await;
    let pairs = raw.scan(b"doc:", b"doc;", 1).await.unwrap();
    assert_eq!(pairs.iter().map(|pair| &pair.key).collect::<Vec<_>>(), ["doc:2"]);
    raw.delete_range(b"doc:", b"doc;").await.unwrap();
    assert_eq!(raw.get(b"doc:2").await, Ok(None));
    let value = db.snapshot().await.unwrap().get(b"doc:1").await;
    assert_eq!(value, Ok(Some(Bytes::from(vec![7; 300]))));
}

/// Each range is free of transactions until its commit, which races with the deletion.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_beside_a_raw_range_deletion_is_never_lost() {
    let (_node, db, _dir) = start().await;
    for number in 0..300 {
        let (key, is_committed) = (format!("d{number:03}"), AtomicBool::new(false));
        let commit = async {
            commit_long(&db, &key).await;
            is_committed.store(true, Ordering::Relaxed);
        };
        let delete = async || {
            while !is_committed.load(Ordering::Relaxed) {
                db.raw().delete_range(key.as_bytes(), format!("{key}~").as_bytes()).await.unwrap();
            }
        };
        tokio::join!(commit, delete(), delete());
    }
    let pairs = db.snapshot().await.unwrap().scan(b"", b"", usize::MAX).await.unwrap();
    assert_eq!(pairs.len(), 300);
}

/// A queue's consumer. `LOAD` is the number of other keys that are written in each round.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "a measurement: ./x test -P long range_deletions::cost -- --nocapture"]
async fn cost_of_a_round_by_the_number_of_rounds_before() {
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let (node, db, _dir) = start().await;
    let (raw, mut prng) = (db.raw(), base::Prng::new(1));
    let (load, stretch) = (number("LOAD", 0), number("STRETCH", 1_000));
    for first in (0..10 * stretch).step_by(stretch) {
        let before = node.processor_ms();
        for round in first..first + stretch {
            let others = (0..load).map(|_| format!("o{:016x}", prng.next_u64()));
            let keys = others.chain([format!("q{:08}", round + 10)]);
            let pair = |key: String| Pair { key: key.into(), value: vec![7; 100].into() };
            raw.batch_put(&keys.map(pair).collect::<Vec<_>>()).await.unwrap();
            raw.delete_range(b"q", format!("q{round:08}").as_bytes()).await.unwrap();
            raw.get(b"other").await.unwrap();
            assert_eq!(raw.scan(b"q", b"r", 1).await.unwrap().len(), 1);
        }
        let ms = f64::from(node.processor_ms() - before) / stretch as f64;
        println!("rounds from {first}: {ms:.2} ms of CPU each");
    }
}
