//! A flipped bit on a leader, which the cluster repairs in place.
//!
//! `MIB=256 ./x test -P long failover::repair -- --nocapture` prints the times for a region of that
//! size.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use base::Prng;
use client::{ApiVersion, Pair};
use pontoon::remote;

use crate::failover::PATIENCE;
use crate::failover::machine::{Machine, flip, three_nodes, until};
use crate::metrics;

fn oldest_blob_file(node: &Machine) -> PathBuf {
    node.engine_files(".blob").into_iter().min().expect("the node has flushed")
}

/// The SST file of the first value that was written. The first compaction took it out of level 0.
fn first_table(node: &Machine, value: &[u8]) -> PathBuf {
    let holds = |path: &PathBuf| {
        fs::read(path).is_ok_and(|bytes| bytes.windows(32).any(|it| it == &value[..32]))
    };
    node.engine_files(".sst").into_iter().filter(holds).max().expect("the node has flushed")
}

/// Stops the node so that its next start compacts nothing. A compaction would meet the damage
/// before any read does.
async fn stop_compacted(node: &mut Machine) {
    node.stop().await;
    node.start().await;
    let (began, mut looks) = (Instant::now(), tokio::time::interval(Duration::from_millis(20)));
    for name in ["pontoon_engine_pending_compaction_bytes", "pontoon_engine_running_compactions"] {
        while metrics::counter(&node.address, name).await > 0 {
            assert!(began.elapsed() < PATIENCE, "the compactions end");
            looks.tick().await;
        }
    }
    node.stop().await;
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
    stop_compacted(&mut third).await;
    let path = match kind {
        ".sst" => first_table(&third, &pairs[0].value),
        _ => oldest_blob_file(&third),
    };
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
    let (failed, recovered) = failures.first().zip(failures.last()).expect("a read met the damage");
    let is_repaired = || third.text("log").contains("the damaged file is out of use");
    until("the replica is repaired", || is_repaired() && first.is_whole("")).await;
    println!(
        "{kind}: reads failed for {:?}, whole after {:?}",
        *recovered - *failed,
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

#[tokio::test(flavor = "multi_thread")]
async fn the_scrub_finds_damage_that_no_client_has_met() {
    let settings = "[storage]\nwrite-buffer-mib = 1\nscrub-interval = '2s'\n";
    let ([first, _second, third], _) = three_nodes(false, settings).await;
    let load = ["bench", "raw", "load", "--keys", "300", "--value-size", "65536", "--batch", "1"];
    assert!(first.run("", &load).is_some());
    until("the third node has flushed twice", || third.engine_files(".blob").len() > 1).await;
    let path = oldest_blob_file(&third);
    flip(&path, fs::metadata(&path).expect("the file is there").len() / 2);
    let is_repaired = || third.text("log").contains("the damaged file is out of use");
    until("the scrub has the replica repaired", || is_repaired() && first.is_whole("")).await;
    until("the scrub compares replicas", || third.text("log").contains("as the leader's")).await;
}
