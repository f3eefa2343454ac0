//! Data that only files have, and a disk that stands still.

use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{self, ThreadId};

use base::KeyRange;
use proto::tikvpb::BatchCommandsRequest;
use proto::tikvpb::batch_commands_request::Request;
use proto::tikvpb::batch_commands_request::request::Cmd as Command;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use storage::engine::{
    Cached, Cf, Cursor, EngineError, EngineErrorKind, EngineProperties, GarbageRule, IterOptions,
    Sizes, Snapshot, SstWriter, WriteBatch,
};

use super::*;

/// The thread that must not read files, once there is one.
type Edge = Arc<OnceLock<ThreadId>>;

/// An engine with nothing in memory.
struct Cold {
    inner: MemoryEngine,
    edge: Edge,
    /// Counts the raw gets that looked into the cache.
    looks: Arc<AtomicUsize>,
    gate: Gate,
}

/// Once it is set, writes wait until the sender is dropped.
type Gate = Arc<OnceLock<crossbeam_channel::Receiver<()>>>;

struct ColdSnapshot {
    inner: Arc<dyn Snapshot>,
    edge: Edge,
}

/// The in-memory view of a cold snapshot: no data is cached.
struct Nothing;

fn read_files(edge: &Edge) {
    let is_edge = edge.get() == Some(&thread::current().id());
    assert!(!is_edge, "the thread with the connections waits for the disk");
}

fn uncached<T>() -> Result<T, EngineError> {
    let kind = EngineErrorKind::Uncached;
    let operation = "read";
    Err(EngineError { kind, operation, path: PathBuf::new(), cause: String::new() })
}

impl Snapshot for ColdSnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        read_files(&self.edge);
        self.inner.get(cf, key)
    }

    fn multi_get(&self, cf: Cf, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, EngineError> {
        read_files(&self.edge);
        self.inner.multi_get(cf, keys)
    }

    fn iter(&self, cf: Cf, options: IterOptions) -> Result<Box<dyn Cursor + '_>, EngineError> {
        read_files(&self.edge);
        self.inner.iter(cf, options)
    }

    fn in_memory(&self) -> Option<Box<dyn Snapshot + '_>> {
        Some(Box::new(Nothing))
    }
}

impl Snapshot for Nothing {
    fn get(&self, _: Cf, _: &[u8]) -> Result<Option<Bytes>, EngineError> {
        uncached()
    }

    fn multi_get(&self, _: Cf, _: &[&[u8]]) -> Result<Vec<Option<Bytes>>, EngineError> {
        uncached()
    }

    fn iter(&self, _: Cf, _: IterOptions) -> Result<Box<dyn Cursor + '_>, EngineError> {
        uncached()
    }
}

impl Engine for Cold {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        read_files(&self.edge);
        self.inner.get(cf, key)
    }

    fn get_if_cached(&self, _: Cf, _: &[u8]) -> Result<Cached, EngineError> {
        self.looks.fetch_add(1, Ordering::Relaxed);
        Ok(Cached::Unknown)
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(ColdSnapshot { inner: self.inner.snapshot(), edge: self.edge.clone() })
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), EngineError> {
        if let Some(gate) = self.gate.get() {
            gate.recv().expect_err("nothing is sent");
        }
        self.inner.write(batch)
    }

    fn last_write(&self) -> u64 {
        self.inner.last_write()
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.inner.sync()
    }

    fn try_sync(&self, write: u64) -> Result<bool, EngineError> {
        self.inner.try_sync(write)
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.inner.flush()
    }

    fn delete_files_in_range(&self, cf: Cf, range: &KeyRange) -> Result<(), EngineError> {
        self.inner.delete_files_in_range(cf, range)
    }

    fn compact_range(&self, cf: Cf, range: &KeyRange) -> Result<(), EngineError> {
        self.inner.compact_range(cf, range)
    }

    fn ingest(&self, cf: Cf, files: &[PathBuf]) -> Result<(), EngineError> {
        self.inner.ingest(cf, files)
    }

    fn sst_writer(&self, cf: Cf, path: &Path) -> Result<Box<dyn SstWriter>, EngineError> {
        self.inner.sst_writer(cf, path)
    }

    fn garbage(&self) -> Arc<dyn GarbageRule> {
        self.inner.garbage()
    }

    fn approximate_size(&self, cf: Cf, range: &KeyRange) -> Result<u64, EngineError> {
        self.inner.approximate_size(cf, range)
    }

    fn logical_sizes(&self, cf: Cf, range: &KeyRange) -> Result<Sizes, EngineError> {
        self.inner.logical_sizes(cf, range)
    }

    fn properties(&self) -> EngineProperties {
        self.inner.properties()
    }
}

/// A store whose connections are all on the thread of the test.
async fn cold_node(looks: Arc<AtomicUsize>, gate: Gate) -> Node {
    let region = Region::first(REGION, Peer::voter(PEER, STORE));
    let edge = Edge::default();
    let engine = Cold { inner: MemoryEngine::new(), edge: edge.clone(), looks, gate };
    let node = Node::start_on(Arc::new(engine), ApiVersion::V1, region).await;
    edge.set(thread::current().id()).expect("it is set once");
    node
}

fn names() -> Vec<Bytes> {
    (0..20).map(|number| format!("k{number:02}").into()).collect()
}

async fn put_all(node: &Node, client: &mut TikvClient<Channel>) {
    let context = node.context();
    let primary_lock = Bytes::from("k00");
    let start_version = 10;
    let put = |key: Bytes| kvrpcpb::Mutation { value: key.clone(), key, ..Default::default() };
    let mutations = names().into_iter().map(put).collect();
    let prewrite = kvrpcpb::PrewriteRequest {
        context: context.clone(),
        mutations,
        primary_lock,
        start_version,
        lock_ttl: 3_000,
        ..Default::default()
    };
    let answer = client.kv_prewrite(prewrite).await.expect("answered").into_inner();
    assert_eq!((answer.region_error, answer.errors), (None, vec![]));
    let keys = names();
    let commit_version = 11;
    let commit = kvrpcpb::CommitRequest {
        context,
        keys,
        start_version,
        commit_version,
        ..Default::default()
    };
    let answer = client.kv_commit(commit).await.expect("answered").into_inner();
    assert_eq!((answer.region_error, answer.error), (None, None));
}

/// They carry raft's heartbeats too: a disk that stands still must not cost leaderships.
#[tokio::test]
async fn threads_with_connections_do_not_wait_for_the_disk() {
    let node = cold_node(Arc::default(), Gate::default()).await;
    let mut client = node.client().await;
    put_all(&node, &mut client).await;
    let context = node.context();
    let version = 20;
    let get =
        |key| kvrpcpb::GetRequest { context: node.context(), key, version, ..Default::default() };
    let found = client.kv_get(get("k07".into())).await.expect("answered").into_inner();
    assert_eq!((found.region_error, &found.value[..]), (None, &b"k07"[..]));
    let keys = names();
    let batch =
        kvrpcpb::BatchGetRequest { context: context.clone(), keys, version, ..Default::default() };
    let found = client.kv_batch_get(batch).await.expect("answered").into_inner();
    assert_eq!(found.pairs.len(), 20);
    let scan = kvrpcpb::ScanRequest { context, limit: 9, version, ..Default::default() };
    let found = client.kv_scan(scan).await.expect("answered").into_inner();
    assert_eq!(found.pairs.len(), 9);

    let mut keys = names();
    keys.push("none".into());
    let requests = keys.iter().map(|key| Request { cmd: Some(Command::Get(get(key.clone()))) });
    let message = BatchCommandsRequest {
        requests: requests.collect(),
        request_ids: (0..keys.len() as u64).collect(),
        ..Default::default()
    };
    let answers = client.batch_commands(tokio_stream::iter([message])).await.expect("a stream");
    let mut answers = answers.into_inner();
    let mut seen = 0;
    while let Some(message) = answers.message().await.expect("it goes on") {
        for (id, answer) in message.request_ids.into_iter().zip(message.responses) {
            let Some(Answer::Get(found)) = answer.cmd else { panic!("{answer:?}") };
            let key = &keys[id as usize];
            let value = if key == "none" { Bytes::new() } else { key.clone() };
            assert_eq!((found.not_found, found.value), (key == "none", value));
            seen += 1;
        }
    }
    assert_eq!(seen, keys.len());
}

#[tokio::test]
async fn a_stream_of_misses_stops_looking_into_the_cache_and_each_get_has_its_own_answer() {
    const GETS: u64 = 500;
    const REFUSED: u64 = 300;
    let looks = Arc::<AtomicUsize>::default();
    let node = cold_node(looks.clone(), Gate::default()).await;
    let mut client = node.client().await;
    let key_of = |id: u64| Bytes::from(format!("k{:02}", id % 20));
    for key in names() {
        let context = node.context();
        let put = kvrpcpb::RawPutRequest { context, value: key.clone(), key, ..Default::default() };
        assert_eq!(client.raw_put(put).await.expect("answered").into_inner().error, "");
    }
    let message = |id: u64| {
        let cf = if id == REFUSED { "no such family" } else { "" }.into();
        // TiDB names a threshold in every read.
        let context =
            node.context().map(|context| Context { busy_threshold_ms: 60_000, ..context });
        let get = kvrpcpb::RawGetRequest { context, key: key_of(id), cf };
        let requests = vec![Request { cmd: Some(Command::RawGet(get)) }];
        BatchCommandsRequest { requests, request_ids: vec![id], ..Default::default() }
    };
    let messages: Vec<_> = (0..GETS).map(message).collect();
    let answers = client.batch_commands(tokio_stream::iter(messages)).await.expect("a stream");
    let mut answers = answers.into_inner();
    let mut answered = Vec::new();
    while let Some(message) = answers.message().await.expect("the stream goes on") {
        for (id, answer) in message.request_ids.into_iter().zip(message.responses) {
            let Some(Answer::RawGet(found)) = answer.cmd else { panic!("{answer:?}") };
            let value = if id == REFUSED { Bytes::new() } else { key_of(id) };
            assert_eq!((found.error.is_empty(), found.value), (id != REFUSED, value), "get {id}");
            answered.push(id);
        }
    }
    answered.sort_unstable();
    assert!(answered.into_iter().eq(0..GETS));
    let looks = looks.load(Ordering::Relaxed);
    assert!(looks < 100, "{looks} of {GETS} gets looked twice");
}

#[tokio::test]
async fn writes_wait_for_a_disk_that_stands_still_and_are_then_refused_as_busy() {
    let gate = Gate::default();
    let node = cold_node(Arc::default(), gate.clone()).await;
    let mut client = node.client().await;
    let (stands_still, closed) = crossbeam_channel::bounded(0);
    gate.set(closed).expect("the gate is set once");
    let mut puts = tokio::task::JoinSet::new();
    let mut pace = tokio::time::interval(Duration::from_millis(100));
    let mut sent = 0;
    let refused = loop {
        pace.tick().await;
        if let Some(answer) = puts.try_join_next() {
            break answer.expect("the call is answered");
        }
        assert!(sent < 600, "no write was refused within a minute");
        let put = node.put(&format!("k{sent}"), "v");
        let mut client = client.clone();
        puts.spawn(
            async move { (sent, client.raw_put(put).await.expect("answered").into_inner()) },
        );
        sent += 1;
    };
    let (first_refused, answer) = refused;
    let busy = answer.region_error.and_then(|error| error.server_is_busy).expect("busy");
    assert!(busy.reason.contains("disk") && busy.backoff_ms > 0, "{busy:?}");
    assert!(first_refused > 0, "the first write only waits");

    drop(stands_still);
    let mut answers = puts.join_all().await;
    answers.push((first_refused, kvrpcpb::RawPutResponse::default()));
    for (number, answer) in answers {
        let is_taken = number != first_refused && answer.region_error.is_none();
        let found = client.raw_get(node.get(&format!("k{number}"))).await.expect("answered");
        assert_eq!(found.into_inner().not_found, !is_taken, "write {number}");
    }
    let answer = client.raw_put(node.put("later", "v")).await.expect("answered").into_inner();
    assert_eq!(answer.region_error, None);
}
