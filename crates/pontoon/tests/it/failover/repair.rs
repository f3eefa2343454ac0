//! A flipped bit on a leader, which the cluster repairs in place.
//!
//! `MIB=256 ./x test -P long failover::repair -- --nocapture` prints the times for a region of that
//! size.

use std::fs;
use std::path::PathBuf;
use std::time::Instant;

use base::Prng;
use client::{ApiVersion, Pair};
use pontoon::remote;

use crate::failover::PATIENCE;
use crate::failover::machine::{Machine, flip, three_nodes, until};

/// The oldest large file of the kind. Compactions have taken such an SST file out of level 0.
fn victim(node: &Machine, kind: &str) -> PathBuf {
    let is_large = |path: &PathBuf| fs::metadata(path).is_ok_and(|file| file.len() > 500_000);
    node.engine_files(kind).into_iter().filter(is_large).min().expect("the node has flushed")
}

async fn repair(kind: &str, value_bytes: usize, is_encrypted: bool) {
    let mib: usize = std::env::var("MIB").map_or(8, |mib| mib.parse().expect("a number"));
    let settings = format!(
        "[storage]\nwrite-buffer-mib = {}\n[coprocessor]\nregion-split-size = '1GiB'\n",
        mib / 8
    );
    let ([first, _second, mut third], ids) = three_nodes(is_encrypted, &settings).await;
    let db = remote::connect(&first.address, ApiVersion::V1, 1).await.expect("it runs");
    let (client, mut prng) = (db.raw(), Prng::new(1));
    let pair = |number: usize| {
        let value = (0..value_bytes / 8).flat_map(|_| prng.next_u64().to_le_bytes());
        Pair { key: format!("k{number:07}").into(), value: Vec::from_iter(value).into() }
    };
    let pairs: Vec<Pair> = (0..(mib << 20) / value_bytes).map(pair).collect();
    let batches = || pairs.chunks((128 << 10) / value_bytes);
    for batch in batches() {
        client.batch_put(batch).await.expect("the cluster is whole");
    }
    let lead = ["ctl", "transfer-leader", "2", &ids[2]];
    until("the third node leads", || first.run("", &lead).is_some()).await;
    third.stop().await;
    let path = victim(&third, kind);
    flip(&path, fs::metadata(&path).expect("the file is there").len() / 2);
    assert_eq!(third.start().await, ids[2]);
    until("the damaged node leads", || first.run("", &lead).is_some()).await;

    let (began, mut failures) = (Instant::now(), Vec::new());
    let read = async |batch: &[Pair]| client.scan(&batch[0].key, b"l", batch.len()).await;
    for batch in batches() {
        loop {
            match read(batch).await {
                Ok(found) => break assert!(found == batch, "a read may fail, and never lies"),
                Err(error) => assert!(error.to_string().contains(kind), "{error}"),
            }
            failures.push(Instant::now());
            assert!(began.elapsed() < PATIENCE, "another replica serves the keys");
        }
    }
    let (failed, recovered) = (failures[0], failures[failures.len() - 1]);
    let is_repaired = || third.text("log").contains("the damaged file is out of use");
    until("the replica is repaired", || is_repaired() && first.is_whole("")).await;
    println!(
        "{kind}: reads failed for {:?}, whole after {:?}",
        recovered - failed,
        failed.elapsed()
    );
    assert!(
        first.run("", &["ctl", "check"]).is_some() && first.run("", &["ctl", "damage"]).is_some()
    );
    until("the repaired node leads", || first.run("", &lead).is_some()).await;
    for batch in batches() {
        assert!(read(batch).await.expect("the replica is sound") == batch);
    }
    assert_eq!(third.text("out").lines().count(), 1, "the store is the same");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_damaged_sst_file_is_repaired_in_place() {
    repair(".sst", 1_024, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_damaged_encrypted_blob_file_is_repaired_in_place() {
    repair(".blob", 65_536, true).await;
}
