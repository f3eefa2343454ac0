//! The last client: what must hold once nothing fails any more.

use std::time::Duration;

use proto::etcdserverpb::lease_server::Lease;
use proto::etcdserverpb::maintenance_server::Maintenance;
use proto::etcdserverpb::{HashKvRequest, LeaseLeasesRequest, RangeRequest};
use tonic::Request;

use super::callers::range;
use super::link::{Client, only, revision_of};
use super::model::Span;
use super::watchers::{Stream, Watch};
use crate::cluster::platform::errand::Services;

/// The pause between two tries.
const PAUSE: Duration = Duration::from_millis(200);

/// Every replica has applied a write this long after its answer, and has told its watches.
const SETTLE: Duration = Duration::from_secs(1);

/// The key of the idle watches, and the key that is written meanwhile.
const IDLE_KEY: &str = "i/idle";
const BUSY_KEY: &str = "i/busy";

pub(super) async fn after_faults(mut client: Client) {
    while !client.is_calm() || client.history().working > 0 {
        client.pause("the other clients").await;
    }
    let leases = |node: Services| async move {
        let request = Request::new(LeaseLeasesRequest {});
        Ok(node.api.lease_leases(request).await?.into_inner().leases)
    };
    while !client.at_leader(leases).await.is_ok_and(|leases| leases.is_empty()) {
        client.pause("the end of all leases").await;
    }
    client.watch_across_compaction().await;
    let last = client.put_surely(BUSY_KEY).await;
    client.compare_replicas().await;
    client.history().last = Some(last);
}

pub(super) async fn after_restart(client: Client) {
    client.compare_replicas().await;
}

impl Client {
    async fn pause(&self, awaited: &'static str) {
        self.history().awaited = awaited;
        self.port.sleep(PAUSE).await;
    }

    /// Puts a key, as often as it takes. Returns the revision.
    async fn put_surely(&mut self, key: &'static str) -> i64 {
        loop {
            let put = self.put(key.into(), 0);
            if let Ok(revision) = self.write(only(put)).await {
                return revision;
            }
            self.pause("a put").await;
        }
    }

    /// A watch that has missed nothing outlives a compaction, however long ago its last event was.
    /// During the faults a watch may be behind, so this cannot be demanded then.
    async fn watch_across_compaction(&mut self) {
        let mut streams = Vec::new();
        let begun = self.put_surely(IDLE_KEY).await;
        for node in 0..self.nodes {
            let watch = Watch::new(Span::new(IDLE_KEY, ""), begun);
            let mut stream = Stream::open(self, node, vec![watch]);
            if self.hears(&mut stream, begun).await {
                streams.push(stream);
            }
        }
        self.put_surely(BUSY_KEY).await;
        let compacted = self.put_surely(BUSY_KEY).await;
        self.port.sleep(SETTLE).await;
        while self.history().model.revision() < compacted {
            self.pause("the witness").await;
        }
        let is_compacted = self.compact(compacted).await;
        self.port.sleep(SETTLE).await;
        let event = self.put_surely(IDLE_KEY).await;
        for mut stream in streams {
            let outlived = self.hears(&mut stream, event).await && is_compacted;
            self.history().counts.outlived += u64::from(outlived);
        }
    }

    /// Waits until the stream's watch has heard of a revision. False if the stream ends before.
    async fn hears(&self, stream: &mut Stream, revision: i64) -> bool {
        self.history().awaited = "an event";
        while stream.watches[0].next <= revision {
            if stream.hear(self).await.is_none() {
                return false;
            }
            let is_compacted = stream.watches[0].is_compacted;
            assert!(!is_compacted, "etcd's idle watches outlive compactions: before {revision}");
        }
        true
    }

    /// All replicas have one hash at one revision, and their keys go to the model.
    async fn compare_replicas(&self) {
        let hash = |node: Services| async move {
            let request = Request::new(HashKvRequest { revision: 0 });
            let answer = node.api.hash_kv(request).await?.into_inner();
            Ok(((revision_of(answer.header.as_ref()), answer.compact_revision), answer.hash))
        };
        let all = RangeRequest { serializable: true, ..range(Span::all()) };
        loop {
            let mut hashes = Vec::new();
            for node in 0..self.nodes {
                if self.read(node, all.clone()).await.is_some() {
                    hashes.extend(self.at(node, hash).await.ok());
                }
            }
            let newest = self.history().newest;
            let is_current = |(state, _): &((i64, i64), u32)| *state == (newest, hashes[0].0.1);
            if hashes.len() >= self.nodes.min(3) && hashes.iter().all(is_current) {
                let are_equal = hashes.iter().all(|hash| *hash == hashes[0]);
                assert!(are_equal, "equal replicas: etcd's revisions and hashes are {hashes:?}");
                return;
            }
            self.pause("the hashes of all replicas").await;
        }
    }
}
