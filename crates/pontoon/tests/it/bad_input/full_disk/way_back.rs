//! Clients fill a disk with their own data, and get the room back by deleting a third of it.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use bytes::Bytes;
use proto::etcdserverpb::kv_client::KvClient;
use proto::kvrpcpb::{self, Op};
use proto::pdpb::pd_client::PdClient;
use proto::{errorpb, etcdserverpb, pdpb};

use super::{SmallDisk, config, ctl, noise, text};
use crate::bad_input::server::{PONTOON, Server, Store};
use crate::metrics::counter;
use crate::patience::{eventually, until};

/// A value that lies in a blob file, and one that lies in its table.
const LARGE_BYTES: usize = 128 << 10;
const SMALL_BYTES: usize = 24 << 10;

/// More bytes than fit on the disk.
const ALL_BYTES: usize = 1_500 * LARGE_BYTES;

/// A node on a small disk, and the keys that it holds.
struct Filled {
    store: Store,
    server: Server,
    disk: SmallDisk,
    is_raw: bool,
    value: Bytes,
    /// In ascending order.
    keys: Vec<Bytes>,
    written: usize,
}

impl Filled {
    async fn start(is_raw: bool, value_bytes: usize) -> Option<Self> {
        let disk = SmallDisk::mount("160m")?;
        let config = config(&disk);
        let mut file = std::fs::File::options().append(true).open(&config).expect("just written");
        file.write_all(b"[gc]\npoll-interval = \"200ms\"\n").expect("there is space for it");
        let server = Server::start(&disk.path().join("data"), &["--config", &config]);
        let store = server.connect().await;
        let value = Bytes::from(noise(1)).slice(..value_bytes);
        Some(Self { store, server, disk, is_raw, value, keys: Vec::new(), written: 0 })
    }

    /// Writes keys in a scattered order, so that all files overlap, until a write is refused.
    async fn fill(&mut self) {
        while self.put().await.is_none() {}
    }

    /// Writes a new key; returns the refusal of a full disk.
    async fn put(&mut self) -> Option<errorpb::DiskFull> {
        let keys = ALL_BYTES / self.value.len();
        let key = Bytes::from(format!("{:04}-{}", self.written * 617 % keys, self.written / keys));
        let error = match self.is_raw {
            true => self.store.put(&key, &self.value).await.region_error,
            false => self.commit(Op::Put, std::slice::from_ref(&key), false).await,
        };
        if error.is_none() {
            self.written += 1;
            self.keys.insert(self.keys.partition_point(|other| *other < key), key);
        }
        error.map(|error| error.disk_full.clone().unwrap_or_else(|| panic!("{error:?}")))
    }

    fn take_every_third(&mut self) -> Vec<Bytes> {
        let mut at = 0..;
        self.keys.extract_if(.., |_| at.next().is_some_and(|at| at % 3 == 0)).collect()
    }

    /// The bounds of the first third.
    fn take_range(&mut self) -> (Bytes, Bytes) {
        self.keys.drain(..self.keys.len() / 3);
        ("0".into(), self.keys[0].clone())
    }

    /// Waits until the files have lost two thirds of the `deleted` keys, and new keys have replaced
    /// half of them.
    async fn expect_room(&mut self, what: &str, deleted: usize) {
        let value_bytes = self.value.len();
        assert!(deleted * value_bytes > 10 << 20, "{what}: only {deleted} keys");
        let most = (self.keys.len() * value_bytes + deleted * value_bytes / 3) as u64;
        let address = self.server.address().to_owned();
        until(what, async || self.file_bytes() < most).await;
        for _ in 0..deleted / 2 {
            until(what, async || self.put().await.is_none()).await;
        }
        assert_eq!(counter(&address, "pontoon_engine_background_errors").await, 0);
    }

    fn file_bytes(&self) -> u64 {
        let files = std::fs::read_dir(self.engine_folder()).expect("a folder").flatten();
        let has_data =
            |path: PathBuf| path.extension().is_some_and(|it| it == "sst" || it == "blob");
        let files = files.filter(|file| has_data(file.path()));
        files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
    }

    fn engine_folder(&self) -> PathBuf {
        self.disk.path().join("data/engine")
    }

    async fn timestamp(&self) -> u64 {
        let cluster_id = self.store.cluster_id;
        let header = Some(pdpb::RequestHeader { cluster_id, ..Default::default() });
        let mut placement = PdClient::new(self.server.channel().await);
        let answer = placement.get_min_ts(pdpb::GetMinTsRequest { header }).await;
        let ts = answer.expect("the node serves").into_inner().timestamp.expect("a timestamp");
        (ts.physical as u64) << 18 | ts.logical as u64
    }

    /// Runs a transaction in two phases; returns the error of a refused step.
    async fn commit(&mut self, op: Op, keys: &[Bytes], locks: bool) -> Option<errorpb::Error> {
        let (context, start_version) = (Some(self.store.context()), self.timestamp().await);
        let mutations = |op: Op| {
            let value = if op == Op::Put { self.value.clone() } else { Bytes::new() };
            let mutation = kvrpcpb::Mutation { op: op.into(), value, ..Default::default() };
            keys.iter()
                .map(|key| kvrpcpb::Mutation { key: key.clone(), ..mutation.clone() })
                .collect()
        };
        let mut prewrite = kvrpcpb::PrewriteRequest {
            context: context.clone(),
            mutations: mutations(op),
            primary_lock: keys[0].clone(),
            start_version,
            lock_ttl: 60_000,
            ..Default::default()
        };
        if locks {
            let lock = kvrpcpb::PessimisticLockRequest {
                context: context.clone(),
                mutations: mutations(Op::PessimisticLock),
                primary_lock: keys[0].clone(),
                start_version,
                for_update_ts: start_version,
                lock_ttl: 60_000,
                ..Default::default()
            };
            let locked = self.store.client.kv_pessimistic_lock(lock).await.expect("an answer");
            let locked = locked.into_inner();
            assert_eq!((locked.region_error, locked.errors), (None, Vec::new()));
            prewrite.for_update_ts = start_version;
            prewrite.pessimistic_actions = vec![1; keys.len()];
        }
        let answer = self.store.client.kv_prewrite(prewrite).await.expect("an answer").into_inner();
        if answer.region_error.is_some() {
            return answer.region_error;
        }
        assert_eq!(answer.errors, []);
        let commit = kvrpcpb::CommitRequest {
            context,
            keys: keys.to_vec(),
            start_version,
            commit_version: self.timestamp().await,
            ..Default::default()
        };
        let answer = self.store.client.kv_commit(commit).await.expect("an answer").into_inner();
        assert_eq!((answer.region_error, answer.error), (None, None));
        None
    }
}

#[tokio::test]
async fn raw_deletions_are_taken_on_a_full_disk_and_their_room_comes_back() {
    delete_raw_values_of(SMALL_BYTES).await;
}

#[tokio::test]
async fn the_room_of_large_raw_values_comes_back() {
    delete_raw_values_of(LARGE_BYTES).await;
}

async fn delete_raw_values_of(bytes: usize) {
    let Some(mut node) = Filled::start(true, bytes).await else { return };
    node.fill().await;
    let context = Some(node.store.context());
    let mut keys = node.take_every_third();
    let deleted = keys.len();
    for key in keys.split_off(deleted / 2) {
        let request = kvrpcpb::RawDeleteRequest { context: context.clone(), key, ..<_>::default() };
        let answer = node.store.client.raw_delete(request).await.expect("an answer").into_inner();
        assert_eq!(answer, kvrpcpb::RawDeleteResponse::default());
    }
    let request =
        kvrpcpb::RawBatchDeleteRequest { context: context.clone(), keys, ..<_>::default() };
    let answer = node.store.client.raw_batch_delete(request).await.expect("an answer");
    assert_eq!(answer.into_inner(), kvrpcpb::RawBatchDeleteResponse::default());
    node.expect_room("the room of single keys comes back", deleted).await;

    node.fill().await;
    let deleted = node.keys.len() / 3;
    let (start_key, end_key) = node.take_range();
    let request = kvrpcpb::RawDeleteRangeRequest { context, start_key, end_key, ..<_>::default() };
    let answer = node.store.client.raw_delete_range(request).await.expect("an answer");
    assert_eq!(answer.into_inner(), kvrpcpb::RawDeleteRangeResponse::default());
    node.expect_room("the room of a range comes back", deleted).await;
    for key in node.keys.clone() {
        assert!(node.store.must_get(&key).await == node.value, "{key:?}");
    }
}

#[tokio::test]
async fn large_values_that_are_overwritten_without_end_do_not_fill_the_disk() {
    const KEYS: u64 = 240;
    let Some(mut node) = Filled::start(true, LARGE_BYTES).await else { return };
    let mut prng = base::Prng::new(1);
    for round in 0..60 {
        for at in 0..KEYS / 12 {
            let key = if round < 12 { round * KEYS / 12 + at } else { prng.below(KEYS) };
            node.store.must_put(&key.to_be_bytes(), &node.value).await;
        }
        let most = KEYS * LARGE_BYTES as u64 * 3 / 2;
        until("dead values are collected", async || node.file_bytes() < most).await;
    }
    for key in 0..KEYS {
        assert!(node.store.must_get(&key.to_be_bytes()).await == node.value, "key {key}");
    }
}

#[tokio::test]
async fn transactions_delete_on_a_full_disk_and_the_room_comes_back_after_the_life_time() {
    let Some(mut node) = Filled::start(false, LARGE_BYTES).await else { return };
    node.fill().await;
    let keys = node.take_every_third();
    let (optimistic, pessimistic) = keys.split_at(keys.len() / 2);
    assert_eq!(node.commit(Op::Del, optimistic, false).await, None);
    assert_eq!(node.commit(Op::Del, pessimistic, true).await, None);
    ctl(&node.server, &["set", "gc-life-time", "5s"]);
    node.expect_room("the room of old versions comes back", keys.len()).await;
    ctl(&node.server, &["set", "gc-life-time", "1h"]);

    node.fill().await;
    let deleted = node.keys.len() / 3;
    let middle = node.keys[deleted / 2].clone();
    let (start_key, end_key) = node.take_range();
    let context = Some(node.store.context());
    let request = kvrpcpb::DeleteRangeRequest {
        context: context.clone(),
        start_key,
        end_key: middle.clone(),
        ..Default::default()
    };
    let answer = node.store.client.kv_delete_range(request).await.expect("an answer").into_inner();
    assert_eq!((answer.region_error, answer.error.as_str()), (None, ""));
    let request = kvrpcpb::UnsafeDestroyRangeRequest { context, start_key: middle, end_key };
    let answer = node.store.client.unsafe_destroy_range(request).await.expect("an answer");
    assert_eq!(answer.into_inner(), kvrpcpb::UnsafeDestroyRangeResponse::default());
    node.expect_room("the room of ranges comes back", deleted).await;
    let check = ["ctl", "--addr", node.server.address(), "check"];
    let check = Command::new(PONTOON).args(check).output().expect("the binary runs");
    let printed = String::from_utf8_lossy(&check.stdout);
    assert!(check.status.success(), "{printed}");
    assert!(printed.contains("left out after UnsafeDestroyRange: [\"0"), "{printed}");
}

#[tokio::test]
async fn etcd_refuses_puts_on_a_full_disk_and_takes_deletions() {
    let Some(disk) = SmallDisk::mount("128m") else { return };
    let server = Server::start(&disk.path().join("data"), &["--config", &config(&disk)]);
    let etcd = KvClient::new(server.channel().await);
    let put = async |key: &'static str| {
        let request = etcdserverpb::PutRequest { key: key.into(), ..Default::default() };
        etcd.clone().put(request).await
    };
    put("before").await.expect("there is room");
    std::fs::write(disk.path().join("ballast"), vec![0; 90 << 20]).expect("there is room");
    let refusal = eventually("a put is refused", async || put("late").await.err()).await;
    assert_eq!(refusal.message(), "etcdserver: mvcc: database space exceeded");
    put("/tidb/ddl/global_schema_version").await.expect("TiDB can drop a table");
    let request = etcdserverpb::DeleteRangeRequest { key: "before".into(), ..Default::default() };
    let deleted = etcd.clone().delete_range(request).await.expect("it is taken").into_inner();
    assert_eq!(deleted.deleted, 1);
    let revision = deleted.header.expect("a header").revision;
    let request = etcdserverpb::CompactionRequest { revision, ..Default::default() };
    etcd.clone().compact(request).await.expect("it is taken");
}

#[tokio::test]
async fn warnings_of_rocksdb_reach_the_log() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let data = folder.path().join("data");
    drop(Server::start(&data, &[]));
    let files = std::fs::read_dir(data.join("engine")).expect("a folder").flatten();
    let logs = files.map(|file| file.path()).filter(|path| text(path).ends_with(".log"));
    let log = logs.max().expect("a write-ahead log");
    // A torn tail is cut off before RocksDB sees it, unless a later log follows.
    std::fs::copy(&log, data.join("engine/000099.log")).expect("there is room");
    let log = std::fs::File::options().append(true).open(log);
    // A record of one byte, with a wrong checksum.
    log.expect("it opens").write_all(&[1, 2, 3, 4, 1, 0, 1, 9]).expect("there is room");
    let mut child = Command::new(PONTOON)
        .args(["start", "--listen", "127.0.0.1:0", "--data-dir", text(&data)])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary was built for this test");
    let ready = BufReader::new(child.stdout.take().expect("a pipe")).lines().next();
    child.kill().expect("it is our child");
    let log = String::from_utf8(child.wait_with_output().expect("it ends").stderr).expect("text");
    assert!(ready.is_some(), "{log}");
    let tells = |line: &str| line.contains("RocksDB warns") && line.contains("truncated header");
    assert!(log.lines().any(tells), "{log}");
}
