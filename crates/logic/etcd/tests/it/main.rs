//! etcd's keys, leases and watches. The expected results are the behaviour of etcd itself.

#![expect(clippy::unwrap_used, reason = "a test says what it expects by unwrapping it")]

mod compaction;
mod keys;
mod leases;
mod model;
mod replica;
mod space;
mod transactions;
mod watches;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::{ClusterId, Instant};
use bytes::Bytes;
use pontoon_etcd::{
    Change, EtcdError, EtcdKeys, EtcdReply, EtcdWrite, Limits, Rows, Watchers, Woken,
};
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest,
    RangeResponse,
};
use proto::mvccpb::KeyValue;

const CLUSTER: ClusterId = ClusterId(7_001);

/// Runs writes one at a time over a map of rows.
struct Host {
    rows: BTreeMap<Bytes, Bytes>,
    keys: EtcdKeys,
    /// The same rows, for the values that the index leaves there.
    disk: Arc<Disk>,
    watchers: Watchers,
    /// The streams that the last write woke.
    woken: Woken,
    now: Instant,
    wall_ms: u64,
}

#[derive(Default)]
struct Disk(std::sync::Mutex<BTreeMap<Bytes, Bytes>>);

impl Rows for Disk {
    fn row(&self, key: &[u8]) -> Option<Bytes> {
        self.0.lock().unwrap().get(key).cloned()
    }
}

fn no_keys(disk: &Arc<Disk>, limits: Limits) -> EtcdKeys {
    let mut keys = EtcdKeys::new(CLUSTER, |_, _| None, |key| key.starts_with(b"own/"));
    keys.limits = limits;
    keys.patient(disk.clone()).with_removals(true)
}

impl Host {
    fn new() -> Self {
        Self::within(Limits::default())
    }

    fn within(limits: Limits) -> Self {
        let (disk, mut watchers) = (Arc::default(), Watchers::default());
        let keys = no_keys(&disk, limits);
        let woken = watchers.tell(&keys, true);
        let (now, wall_ms) = (Instant::ZERO, 1_700_000_000_000);
        Self { rows: BTreeMap::new(), keys, disk, watchers, woken, now, wall_ms }
    }

    /// Applies and commits.
    fn write<R>(&mut self, Change { rows, reply }: Change<R>) -> R {
        for (key, value) in rows.iter() {
            self.keys.apply(key, value).unwrap();
            for rows in [&mut self.rows, &mut self.disk.0.lock().unwrap()] {
                match value {
                    Some(value) => rows.insert(key.clone(), value.clone()),
                    None => rows.remove(key),
                };
            }
        }
        self.woken = self.watchers.tell(&self.keys, false);
        reply
    }

    /// A replica that has only the rows leads from now on.
    fn restart(&mut self) {
        self.keys = no_keys(&self.disk, self.keys.limits);
        self.rows.iter().for_each(|(key, value)| self.keys.apply(key, Some(value)).unwrap());
        self.woken = self.watchers.tell(&self.keys, true);
    }

    fn pass(&mut self, time: Duration) {
        self.now = self.now + time;
        self.wall_ms += u64::try_from(time.as_millis()).unwrap();
    }

    /// Writes several requests as one batch.
    fn batch(&mut self, writes: &[EtcdWrite]) -> Vec<Result<EtcdReply, EtcdError>> {
        let batch = self.write(self.keys.plan(writes, self.now, self.wall_ms));
        self.keys.settle(&batch, self.now);
        batch.replies
    }

    fn etcd(&mut self, write: EtcdWrite) -> Result<EtcdReply, EtcdError> {
        self.batch(&[write]).remove(0)
    }

    /// Puts a key, and returns the revision.
    fn put(&mut self, key: &str, value: &str) -> i64 {
        match self.etcd(put(key, value)).unwrap() {
            EtcdReply::Put(response) => response.header.unwrap().revision,
            other => panic!("{other:?}"),
        }
    }

    /// Deletes a key or a range, and returns how many there were.
    fn delete(&mut self, key: &str, range_end: &str) -> i64 {
        match self.etcd(delete(key, range_end)).unwrap() {
            EtcdReply::DeleteRange(response) => response.deleted,
            other => panic!("{other:?}"),
        }
    }

    fn range(&self, request: &RangeRequest) -> Result<RangeResponse, EtcdError> {
        self.keys.range(request)
    }

    /// A key as it was.
    fn get_at(&self, key: &str, revision: i64) -> Result<Option<KeyValue>, EtcdError> {
        let request = RangeRequest { revision, ..range(key, "") };
        Ok(self.range(&request)?.kvs.pop())
    }

    fn get(&self, key: &str) -> Option<KeyValue> {
        self.get_at(key, 0).unwrap()
    }

    /// All keys, as text.
    fn all(&self) -> Vec<String> {
        let kvs = self.range(&range("\0", "\0")).unwrap().kvs;
        kvs.iter().map(|kv| text(&kv.key)).collect()
    }

    fn compact(&mut self, revision: i64) -> Result<(), EtcdError> {
        let request = CompactionRequest { revision, physical: false };
        self.etcd(EtcdWrite::Compact(request)).map(drop)
    }

    fn grant(&mut self, id: i64, ttl: i64) -> Result<i64, EtcdError> {
        match self.etcd(EtcdWrite::Grant(LeaseGrantRequest { ttl, id }))? {
            EtcdReply::Grant(response) => Ok(response.id),
            other => panic!("{other:?}"),
        }
    }

    /// One round of chores.
    fn chores(&mut self) {
        let chores = self.write(self.keys.plan_chores(self.now));
        self.keys.chores_done(&chores, self.now);
    }
}

fn put(key: &str, value: &str) -> EtcdWrite {
    EtcdWrite::Put(put_request(key, value))
}

fn put_request(key: &str, value: &str) -> PutRequest {
    PutRequest { key: bytes(key), value: bytes(value), ..Default::default() }
}

fn delete(key: &str, range_end: &str) -> EtcdWrite {
    EtcdWrite::DeleteRange(delete_request(key, range_end))
}

fn delete_request(key: &str, range_end: &str) -> DeleteRangeRequest {
    DeleteRangeRequest { key: bytes(key), range_end: bytes(range_end), prev_kv: false }
}

fn range(key: &str, range_end: &str) -> RangeRequest {
    RangeRequest { key: bytes(key), range_end: bytes(range_end), ..Default::default() }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}
