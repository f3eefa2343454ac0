//! Nodes of two versions in one cluster, upgraded one at a time under writes as docs/upgrade.md
//! describes. `PONTOON_OLD` names the program of the earlier version.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use base::codec;
use bytes::Bytes;
use client::{ApiVersion, Db, TxnOptions};
use futures_util::future::join_all;
use pontoon::remote::{self, GrpcLink};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use tokio::task::JoinHandle;

use crate::failover::PATIENCE;
use crate::failover::cluster::{Cluster, PONTOON};

const NODES: usize = 3;

/// Rounds of writes in each arrangement of versions and leaders.
const ROUNDS: u64 = 20;

/// A transaction writes one key under each of these prefixes, which lie in different regions.
const PREFIXES: [&str; 2] = ["a", "z"];

fn key(prefix: &str, round: u64) -> String {
    format!("{prefix}/{round:08}")
}

/// Commits one transaction a round. A failed transaction fails the test.
struct Writer {
    rounds: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Writer {
    fn start(db: Db<GrpcLink>) -> Self {
        let rounds = Arc::<AtomicU64>::default();
        let stop = Arc::<AtomicBool>::default();
        let done = rounds.clone();
        let stopped = stop.clone();
        let task = tokio::spawn(async move {
            let mut pace = tokio::time::interval(Duration::from_millis(20));
            while !stopped.load(Ordering::Relaxed) {
                let round = done.load(Ordering::Relaxed);
                let mut txn = db.begin(TxnOptions::default()).await.expect("begun");
                for prefix in PREFIXES {
                    let key = key(prefix, round);
                    txn.put(key.as_bytes(), key.clone()).await.expect("buffered");
                }
                txn.commit().await.unwrap_or_else(|error| panic!("round {round}: {error}"));
                done.store(round + 1, Ordering::Relaxed);
                pace.tick().await;
            }
        });
        Self { rounds, stop, task }
    }

    /// Waits for [`ROUNDS`] more rounds.
    async fn go_on(&self) {
        let wanted = self.rounds.load(Ordering::Relaxed) + ROUNDS;
        let began = Instant::now();
        let mut looks = tokio::time::interval(Duration::from_millis(20));
        while self.rounds.load(Ordering::Relaxed) < wanted {
            assert!(!self.task.is_finished() && began.elapsed() < PATIENCE, "the writes stopped");
            looks.tick().await;
        }
    }

    /// Returns the number of acknowledged rounds.
    async fn stop(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.expect("no write failed");
        self.rounds.load(Ordering::Relaxed)
    }
}

async fn split(db: &Db<GrpcLink>, key: &str) {
    let border = codec::encode_bytes(key.as_bytes()).into();
    assert_eq!(db.link().placement().split(&[border]).await.expect("the region splits"), 1);
}

/// Puts etcd's keys through all nodes at once. Each must be written once.
async fn put_etcd_keys(cluster: &Cluster, prefix: &str) {
    let put = async |address: String, number: usize| {
        let mut kv = KvClient::connect(format!("http://{address}")).await.expect("it serves");
        let key = Bytes::from(format!("{prefix}/{address}/{number}"));
        kv.put(PutRequest { key: key.clone(), ..<_>::default() }).await.expect("a put");
        let found = kv.range(RangeRequest { key, ..<_>::default() }).await.expect("a get");
        assert_eq!(found.get_ref().kvs[0].version, 1);
    };
    let addresses = cluster.addresses().into_iter().cycle();
    join_all(addresses.zip(0..8 * NODES).map(|(address, number)| put(address, number))).await;
}

/// Lets each node in turn lead all regions, and split a region, while the other nodes follow.
async fn each_leads(cluster: &Cluster, db: &Db<GrpcLink>, writer: &Writer, stage: usize) {
    let stores = cluster.wait_until_whole().await.stores;
    for leader in &stores {
        let others = || stores.iter().filter(|store| *store != leader).map(u64::to_string);
        for store in others() {
            cluster.ctl(0, &["evict-leaders", &store]);
        }
        split(db, &format!("m/{stage}/{leader}")).await;
        writer.go_on().await;
        put_etcd_keys(cluster, &format!("{stage}/{leader}")).await;
        for store in others() {
            cluster.ctl(0, &["evict-leaders", &store, "--end"]);
        }
    }
    cluster.ctl(0, &["check"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an earlier program: PONTOON_OLD=FILE ./x test failover::versions -- --ignored"]
async fn two_versions_work_in_one_cluster_during_a_rolling_upgrade() {
    let old = PathBuf::from(std::env::var_os("PONTOON_OLD").expect("PONTOON_OLD names a program"));
    let mut cluster = Cluster::start_program(&old, NODES);
    let stores = cluster.wait_until_whole().await.stores;
    let db = remote::connect(&cluster.addresses().join(","), ApiVersion::V1, 1).await;
    let db = db.expect("the cluster serves");
    split(&db, "m").await;
    let writer = Writer::start(db.clone());
    writer.go_on().await;

    for (node, store) in stores.iter().map(u64::to_string).enumerate() {
        cluster.ctl(node, &["evict-leaders", &store]);
        cluster.replace_program(node, Path::new(PONTOON));
        cluster.wait_until_whole().await;
        cluster.ctl(node, &["evict-leaders", &store, "--end"]);
        each_leads(&cluster, &db, &writer, node).await;
    }

    let rounds = writer.stop().await;
    let snapshot = db.snapshot_at(db.timestamp().await.expect("a timestamp"));
    let found = snapshot.scan(b"", b"", usize::MAX).await.expect("a scan");
    let keys = PREFIXES.iter().flat_map(|prefix| (0..rounds).map(move |round| key(prefix, round)));
    assert_eq!(found.len() as u64, rounds * PREFIXES.len() as u64);
    for (pair, key) in found.iter().zip(keys) {
        assert_eq!((&pair.key[..], &pair.value[..]), (key.as_bytes(), key.as_bytes()));
    }
    println!("all {rounds} acknowledged transactions are there");
}
