//! The clients that read and write keys, compact their history, and hold leases.
//!
//! All callers share a few keys below `a/` and `b/`, and [`RARE_KEY`]. The keys below `l/` belong
//! to leases, and only the end of a lease deletes them.

use std::time::Duration;

use bytes::Bytes;
use placement::etcd::{EtcdError, EtcdReply, EtcdWrite};
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::lease_server::Lease;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
    PutRequest, RangeRequest, TxnRequest,
};
use tonic::Request;

use super::link::{Client, Failure, branch, only, revision_of};
use super::model::Span;
use crate::cluster::platform::Slot;
use crate::cluster::platform::errand::Services;

/// Keys below each of the shared prefixes.
const KEYS: u64 = 6;

/// A key that changes so seldom that its watches are idle across compactions.
pub(super) const RARE_KEY: &str = "c/rare";

/// Sizes of values, on both sides of the size from which a replica keeps them on disk.
const VALUE_BYTES: [usize; 6] = [8, 8, 40, 320, 321, 700];

/// The life of a caller, who pauses at most `think_ms` between calls.
pub(super) async fn call(mut client: Client, think_ms: u64) {
    client.history().working += 1;
    while !client.is_calm() {
        client.think(think_ms).await;
        match client.prng.below(40) {
            0..14 => client.write_and_read().await,
            14..18 => {
                let span = client.some_span();
                let delete = client.delete(span);
                _ = client.write(only(delete)).await;
            }
            18..25 => client.swap().await,
            25..39 => client.read_around().await,
            _ => {
                let witnessed = client.history().model.revision();
                let depth = client.pick(&[1, 4, 40]);
                let revision = client.some_revision(witnessed, depth);
                client.compact(revision).await;
            }
        }
    }
    client.history().working -= 1;
}

/// The life of a client that takes one lease after another, and revokes or abandons each.
pub(super) async fn hold_leases(mut client: Client) {
    client.history().working += 1;
    while !client.is_calm() {
        client.think(500).await;
        let (id, ttl) = (client.number(), client.pick(&[2, 3, 5]));
        if client.grant(id, ttl).await && client.hold(id, ttl).await && client.prng.one_in(3) {
            client.revoke(id).await;
        }
    }
    client.history().working -= 1;
}

/// An answer to the deletion must not be older than the put, which `Client::write` checks.
pub(super) async fn write_then_ask(mut client: Client, writes: Slot, asked: Slot) {
    loop {
        let put = client.put("c/put".into(), 0);
        client.leader = writes;
        if client.write(only(put)).await.is_ok() {
            break;
        }
        client.think(5).await;
    }
    let nothing = client.delete(Span::new("c/never", ""));
    client.leader = asked;
    _ = client.write(only(nothing)).await;
}

pub(super) fn range(span: Span) -> RangeRequest {
    RangeRequest { key: span.key, range_end: span.end, ..RangeRequest::default() }
}

impl Client {
    fn key_below(&mut self, prefix: &str) -> Bytes {
        format!("{prefix}/{}", self.prng.below(KEYS)).into()
    }

    fn some_key(&mut self) -> Bytes {
        let prefix = self.pick(&["a", "b"]);
        self.key_below(prefix)
    }

    /// A key, a prefix or a range of the shared keys.
    pub(super) fn some_span(&mut self) -> Span {
        match self.prng.below(6) {
            0 => Span::new("a/", "a0"),
            1 => Span::new("a/", "b0"),
            2 => Span::new(self.key_below("a"), self.key_below("b")),
            _ => Span::new(self.some_key(), ""),
        }
    }

    /// A put of a value that no other put has.
    pub(super) fn put(&mut self, key: Bytes, lease: i64) -> Op {
        let bytes = self.pick(&VALUE_BYTES);
        let value = format!("{:.<bytes$}", self.number()).into();
        let prev_kv = self.prng.one_in(2);
        Op::RequestPut(PutRequest { key, value, lease, prev_kv, ..PutRequest::default() })
    }

    fn delete(&mut self, Span { key, end }: Span) -> Op {
        let prev_kv = self.prng.one_in(2);
        Op::RequestDeleteRange(DeleteRangeRequest { key, range_end: end, prev_kv })
    }

    /// A follower has had the least time to apply a write right after its answer.
    async fn write_and_read(&mut self) {
        let key = if self.prng.one_in(100) { RARE_KEY.into() } else { self.some_key() };
        let put = self.put(key.clone(), 0);
        if self.write(only(put)).await.is_ok() && self.prng.one_in(2) {
            let node = self.some_node();
            self.read(node, range(Span::new(key, ""))).await;
        }
    }

    /// Reads a key, and changes it and others unless the key has changed meanwhile.
    async fn swap(&mut self) {
        let (key, node) = (self.key_below("a"), self.some_node());
        let read = range(Span::new(key.clone(), ""));
        let Some((_, seen)) = self.read(node, read.clone()).await else { return };
        let unchanged = Compare {
            key: key.clone(),
            target: CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(seen)),
            ..Compare::default()
        };
        let other = self.key_below("b");
        let second = match self.prng.one_in(3) {
            true => self.delete(Span::new(other, "b0")),
            false => self.put(other, 0),
        };
        let afterwards = Op::RequestRange(range(self.some_span()));
        let success = branch([second, self.put(key, 0), afterwards]);
        let failure = branch([Op::RequestRange(read)]);
        self.think(50).await;
        _ = self.write(TxnRequest { compare: vec![unchanged], success, failure }).await;
    }

    /// The same read at two nodes in a row.
    async fn read_around(&mut self) {
        let span = if self.prng.one_in(4) { Span::all() } else { self.some_span() };
        let newest = self.history().newest;
        let read = RangeRequest {
            limit: self.pick(&[0, 0, 2]),
            serializable: self.prng.one_in(3),
            revision: if self.prng.one_in(3) { self.some_revision(newest + 1, 30) } else { 0 },
            ..range(span)
        };
        for node in [self.some_node(), self.some_node()] {
            self.read(node, read.clone()).await;
        }
    }

    fn lease_time(&self) -> Duration {
        self.history().lease_time(self.port.now())
    }

    /// The lease lasts `ttl` seconds from the beginning of a call that was acknowledged.
    fn promised(&self, id: i64, began: Duration, ttl: i64) {
        let until = began + Duration::from_secs(ttl as u64);
        self.history().leases.entry(id).or_default().promised = until;
    }

    fn ran_out(&self, id: i64) {
        let now = self.lease_time();
        self.history().ran_out(id, now);
    }

    async fn grant(&mut self, id: i64, ttl: i64) -> bool {
        let (began, request) = (self.lease_time(), Request::new(LeaseGrantRequest { id, ttl }));
        let grant = |node: Services| async move { Ok(node.api.lease_grant(request).await?) };
        self.at_leader(grant).await.map(|_| self.promised(id, began, ttl)).is_ok()
    }

    /// Attaches keys and renews the lease for a while. False if the lease has run out.
    async fn hold(&mut self, id: i64, ttl: i64) -> bool {
        for round in 0..1 + self.prng.below(12) {
            if round == 0 || self.prng.one_in(3) {
                let own = format!("l/{id}/{}", round % 4).into();
                let key = if round > 0 && self.prng.one_in(3) { self.some_key() } else { own };
                let put = self.put(key, id);
                let outcome = self.write(only(put)).await;
                if matches!(outcome, Err(Failure::Refused(EtcdError::LeaseNotFound))) {
                    self.ran_out(id);
                    return false;
                }
            }
            self.think(700 * ttl as u64).await;
            if self.is_calm() || !self.renew(id).await {
                return false;
            }
        }
        true
    }

    /// False if the lease has run out. gRPC's stream around a renewal cannot be built here, so the
    /// renewal goes to the queue as that stream sends it.
    async fn renew(&mut self, id: i64) -> bool {
        let (began, renewal) = (self.lease_time(), LeaseKeepAliveRequest { id });
        let renew = move |node: Services| async move {
            node.etcd.write(EtcdWrite::KeepAlive(renewal)).await.map_err(|_| Failure::Unknown)
        };
        let Ok(EtcdReply::KeepAlive(answer)) = self.at_leader(renew).await else { return true };
        if answer.ttl == 0 {
            self.ran_out(id);
            return false;
        }
        self.promised(id, began, answer.ttl);
        self.history().counts.renewals += 1;
        true
    }

    async fn revoke(&mut self, id: i64) {
        let newest = self.history().newest;
        self.history().leases.entry(id).or_default().revoked_after = Some(newest);
        let request = Request::new(LeaseRevokeRequest { id });
        let revoke = |node: Services| async move { Ok(node.api.lease_revoke(request).await?) };
        match self.at_leader(revoke).await {
            Ok(answer) => {
                let revision = revision_of(answer.get_ref().header.as_ref());
                let mut history = self.history();
                history.told(revision);
                history.leases.entry(id).or_default().revoked_at = Some(revision);
            }
            Err(Failure::Refused(_)) => self.ran_out(id),
            Err(Failure::NotTaken | Failure::Unknown) => {}
        }
    }
}
