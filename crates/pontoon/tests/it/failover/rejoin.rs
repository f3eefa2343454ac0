//! Damage that only a new store repairs, and starts that must end.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::time::Instant;

use base::Prng;
use client::{ApiVersion, Pair};
use pontoon::{Config, StartError, remote};
use rustix::fs::{CWD, Mode, OFlags, mkfifoat};
use rustix::process::Signal;

use crate::failover::machine::{Machine, flip, three_nodes, until};
use crate::failover::{PATIENCE, disasters};

/// A byte of the MANIFEST's first record, in a plain file and behind the header of encryption.
const IN_FIRST_RECORD: u64 = 10;
const IN_FIRST_ENCRYPTED_RECORD: u64 = 74;

#[tokio::test(flavor = "multi_thread")]
async fn the_first_node_rejoins_after_a_damaged_manifest_with_encryption_and_authentication() {
    let ([mut first, second, _third], ids) = three_nodes(true, "").await;
    for line in [
        &["shell", "-e", "put k v"][..],
        &["ctl", "users", "add", "root", "--role", "root"],
        &["ctl", "auth", "enable"],
    ] {
        assert!(first.run("", line).is_some(), "{line:?}");
    }
    let is_prepared = || {
        first.text("data/identity").contains("\"proof\":\"")
            && first.text("data/members").contains(&second.address)
    };
    until("the node has saved its way back", is_prepared).await;
    first.end_by(Signal::KILL).await;
    first.damage_manifest(IN_FIRST_ENCRYPTED_RECORD);
    let keys = fs::read(first.path("data/KEYS")).expect("the node is encrypted");

    let new = first.start().await;
    assert!(!ids.contains(&new), "{new}");
    let log = first.text("log");
    assert!(log.contains("MANIFEST") && log.contains("data/damaged-1"), "{log}");
    assert!(first.path("data/damaged-1/engine/CURRENT").exists());
    assert_eq!(fs::read(first.path("data/damaged-1/KEYS")).ok(), Some(keys));
    until("the new store has replaced the old store", || first.is_whole("root")).await;
    assert_eq!(first.run("root", &["shell", "-e", "get k"]).as_deref(), Some("\"v\"\n"));
    assert_eq!(first.text("data/disk-history").lines().count(), 1);
    first.stop().await;
    assert_eq!(first.start().await, new);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_meets_a_damaged_file_of_level_0_rejoins_while_all_keys_stay_readable() {
    let settings = "[storage]\nwrite-buffer-mib = 1\n";
    let ([first, _second, mut third], ids) = three_nodes(false, settings).await;
    let db = remote::connect(&first.address, ApiVersion::V1, 1).await.expect("it runs");
    let (client, mut prng) = (db.raw(), Prng::new(1));
    let pair = |number: u32| {
        let value: Vec<u8> = (0..80).flat_map(|_| prng.next_u64().to_le_bytes()).collect();
        Pair { key: format!("k{number:04}").into(), value: value.into() }
    };
    let pairs: Vec<Pair> = (0..2_000).map(pair).collect();
    for batch in pairs.chunks(100) {
        client.batch_put(batch).await.expect("the cluster is whole");
    }
    // One flush, and so no compaction.
    let size = |path: &PathBuf| fs::metadata(path).map_or(0, |file| file.len());
    let has_flushed = || third.engine_files(".sst").iter().any(|path| size(path) > 500_000);
    until("the third node flushes", has_flushed).await;
    third.stop().await;
    let largest = third.engine_files(".sst").into_iter().max_by_key(size).expect("a file");
    flip(&largest, size(&largest) / 3);
    assert_eq!(third.start().await, ids[2]);

    let began = Instant::now();
    while !third.text("log").contains("as a new store") {
        assert!(began.elapsed() < PATIENCE, "a read meets the damage");
        // A damaged replica is refused the leadership.
        let _ = first.run("", &["ctl", "--timeout", "2", "transfer-leader", "2", &ids[2]]);
        if let Ok(read) = client.scan(b"k", b"l", 2 * pairs.len()).await {
            assert!(read == pairs, "a read may fail, and never lies");
        }
    }
    while third.text("out").lines().count() < 2 || !first.is_whole("") {
        assert!(began.elapsed() < PATIENCE && !third.has_ended(), "the node rejoins");
        let read = client.scan(b"k", b"l", 2 * pairs.len()).await.expect("two copies are sound");
        assert!(read == pairs);
    }
    let name = largest.file_name().expect("it is a file");
    assert!(third.path(&format!("data/damaged-{}/engine", ids[2])).join(name).exists());
    assert!(first.run("", &["ctl", "check"]).is_some());
    third.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_node_changes_nothing_until_the_others_have_a_majority() {
    let ([first, mut second, mut third], ids) = three_nodes(false, "").await;
    second.stop().await;
    third.stop().await;
    third.damage_manifest(IN_FIRST_RECORD);
    disasters::until(&first.address, &["ctl", "health"], |ran| ran.out.contains("members answer"));
    let line = third.refusal("1").await;
    for words in ["MANIFEST", "no majority", "when the other nodes are healthy", "restore"] {
        assert!(line.contains(words), "{words}: {line}");
    }

    second.start().await;
    let history = third.path("data/disk-history");
    fs::write(&history, "7 repair\n".repeat(5)).expect("it can be written");
    let line = third.refusal("600").await;
    assert!(line.contains("keeps failing") && line.contains("data/disk-history"), "{line}");
    fs::remove_file(history).expect("it is there");
    flip(&third.path("data/identity"), 15);
    let line = third.refusal("600").await;
    assert!(line.contains("identity is missing or damaged"), "{line}");
    flip(&third.path("data/identity"), 15);

    assert_ne!(third.start().await, ids[2]);
    until("the cluster is whole again", || first.is_whole("")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_starts_despite_damaged_hints_and_ends_at_once_for_damaged_data() {
    let mut node = Machine::new(true, "", None);
    node.start().await;
    node.stop().await;
    let append = |path: PathBuf, bytes: &[u8]| {
        fs::create_dir_all(path.parent().expect("it is in the directory")).expect("it can be made");
        let file = File::options().create(true).append(true).open(path);
        file.and_then(|mut file| file.write_all(bytes)).expect("it can be written");
    };
    let hints = "members other-cluster identity disk-history audit/acts.jsonl history/events \
                 history/curves-1";
    for name in ["PONTOON", "KEYS"] {
        append(node.path("data").join(name), &[0; 8_192]);
    }
    for tail in [&[0; 8_192][..], b"\xff\xfe7 rep\n\x01:1"] {
        hints.split(' ').for_each(|name| append(node.path("data").join(name), tail));
        assert_eq!(node.start().await, "1");
        node.stop().await;
    }

    for (name, remedy) in [("PONTOON", "make the file empty"), ("KEYS", "put back a copy")] {
        flip(&node.path("data").join(name), 3);
        let line = node.refusal("600").await;
        assert!(line.contains(name) && line.contains(remedy), "{line}");
        flip(&node.path("data").join(name), 3);
    }
    node.damage_manifest(IN_FIRST_ENCRYPTED_RECORD);
    let line = node.refusal("600").await;
    for words in ["MANIFEST", "knows no other node", "restore a backup into an empty directory"] {
        assert!(line.contains(words), "{words}: {line}");
    }
    let (mut config, _) = Config::from_file(&node.path("config")).expect("a node has read it");
    config.data_dir = node.path("data");
    let error = server::Node::embed(config, false).await.err().expect("the engine is damaged");
    assert!(matches!(error, StartError::Engine(_)), "{error}");
    assert!(error.to_string().contains("restore a backup"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signal_ends_a_start_that_is_stuck_in_a_read() {
    let mut node = Machine::new(false, "", None);
    node.start().await;
    node.stop().await;
    // The members are read while RocksDB is open, and the configuration before anything else.
    for name in ["data/members", "config"] {
        let fifo = node.path(name);
        let _ = fs::remove_file(&fifo);
        mkfifoat(CWD, &fifo, Mode::RWXU).expect("a FIFO can be made");
        for signal in [Signal::TERM, Signal::INT] {
            node.spawn(&[]);
            let mut writer = None;
            let has_reader = || {
                writer = rustix::fs::open(
                    &fifo,
                    OFlags::WRONLY | OFlags::NONBLOCK | OFlags::CLOEXEC,
                    Mode::empty(),
                )
                .ok();
                writer.is_some()
            };
            until("the node opens the FIFO", has_reader).await;
            assert_eq!(node.end_by(signal).await, Some(0), "{name}");
            assert_eq!(node.text("out"), "");
        }
    }
}
