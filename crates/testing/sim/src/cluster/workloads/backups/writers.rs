//! The clients that change a cluster while backups are taken. A key has one writer.

use backup::format::Kind;
use backup::job::Cluster;
use base::{KeyRange, Prng, RawRow, TimeStamp};
use bytes::Bytes;
use client::{Db, Link, LinkError, PlacementReply, PlacementRequest, TxnOptions};
use placement::etcd::EtcdWrite;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest};
use proto::pontoonpb::work_request::Task;
use proto::pontoonpb::{Load, Tables, WorkRequest};
use proto::tikvpb::tikv_server::Tikv;
use proto::{kvrpcpb, metapb, pdpb};
use tonic::{Request, Status};
use txn::ApiVersion;

use super::link::ErrandLink;
use super::model::{Effect, Value};
use super::{Client, KEYS, is_collected, key};
use crate::cluster::platform::errand::Errand;
use crate::cluster::platform::messages::header;
use crate::cluster::platform::ms;

/// Longer than any run.
const TTL_S: u64 = 1_000_000;

/// A key that a running TiDB server holds.
const REGISTRATION: &str = "/tidb/server/info/simulated";

/// Starts the writers that the cluster's API version allows.
pub(super) fn begin(client: &Client, prng: &mut Prng) {
    let writer = |prng: &mut Prng| Writer::new(client, prng.fork());
    client.port.spawn(Box::pin(writer(prng).write_raw()));
    if client.plan.api != ApiVersion::V1Ttl {
        client.port.spawn(Box::pin(writer(prng).write_txns()));
        if prng.one_in(3) {
            client.port.spawn(Box::pin(writer(prng).keep_history()));
        }
    }
}

pub(super) struct Writer {
    client: Client,
    db: Db<ErrandLink>,
    prng: Prng,
}

impl Writer {
    pub(super) fn new(client: &Client, mut prng: Prng) -> Self {
        Self { client: client.clone(), db: client.db(&mut prng), prng }
    }

    /// A value that was never written; some are too long for a record.
    fn value(&mut self) -> Bytes {
        let length = if self.prng.one_in(4) { 20 } else { 1 };
        format!("{:016x}", self.prng.next_u64()).repeat(length).into()
    }

    fn some_range(&mut self, kind: Kind) -> KeyRange {
        let first = self.prng.below(KEYS);
        KeyRange::new(key(kind, first), key(kind, first + 1 + self.prng.below(6)))
    }

    /// Runs a change that has no timestamp, and notes it. `change` says whether it was done.
    async fn noted(
        &self,
        kind: Kind,
        keys: &[Bytes],
        value: Value,
        change: impl Future<Output = bool>,
    ) -> bool {
        let (began, lost) = (self.client.port.now(), self.db.link().lost());
        let is_done = change.await;
        let is_sure = is_done && self.db.link().lost() == lost;
        let done = is_done.then(|| Effect::Between(began..=self.client.port.now()));
        for effect in done.into_iter().chain((!is_sure).then_some(Effect::Perhaps(began))) {
            keys.iter()
                .for_each(|key| self.client.model().note(kind, key, value.clone(), effect.clone()));
        }
        is_sure
    }

    async fn write_raw(mut self) {
        while !self.client.is_calm() {
            self.client.think(&mut self.prng, 400).await;
            let (key, value) = (key(Kind::Raw, self.prng.below(KEYS)), self.value());
            let ttl_s =
                if self.client.plan.api.has_ttl() && self.prng.one_in(3) { TTL_S } else { 0 };
            let (keys, raw) = ([key.clone()], self.db.raw());
            match self.prng.below(12) {
                0 => {
                    let range = self.some_range(Kind::Raw);
                    let delete = async { raw.delete_range(&range.start, &range.end).await.is_ok() };
                    self.noted(Kind::Raw, &self.keys_in(Kind::Raw, &range), None, delete).await
                }
                1 => {
                    self.noted(Kind::Raw, &keys, None, async { raw.delete(&key).await.is_ok() })
                        .await
                }
                2 => {
                    let put = PutRequest { key, value: value.clone(), ..PutRequest::default() };
                    self.noted(Kind::Cluster, &keys, Some(value), self.etcd(EtcdWrite::Put(put)))
                        .await
                }
                // These keys are the transactions', so the model does not change.
                3 if self.client.plan.api == ApiVersion::V1 => {
                    let range = self.some_range(Kind::Txn);
                    self.db.raw().delete_range(&range.start, &range.end).await.is_ok()
                }
                _ => {
                    let put = async { raw.put(&key, value.clone(), ttl_s).await.is_ok() };
                    self.noted(Kind::Raw, &keys, Some(value.clone()), put).await
                }
            };
        }
    }

    fn keys_in(&self, kind: Kind, range: &KeyRange) -> Vec<Bytes> {
        self.client.model().keys(kind).into_iter().filter(|key| range.contains(key)).collect()
    }

    /// One try, at a node that has just answered as the placement driver.
    async fn etcd(&self, write: EtcdWrite) -> bool {
        let _ = self.db.timestamp().await;
        let errand = Errand::request(|node| async move {
            node.etcd.write(write).await.map(drop).map_err(|_| Status::unavailable("not written"))
        });
        self.db.link().at_driver::<()>(errand).await.is_ok()
    }

    async fn write_txns(mut self) {
        while !self.client.is_calm() {
            self.client.think(&mut self.prng, 400).await;
            match self.prng.below(24) {
                0 => {
                    let range = self.some_range(Kind::Txn);
                    self.delete_range(&range).await;
                }
                1 => self.import().await,
                _ => {
                    let keys: Vec<_> = (0..=self.prng.below(4))
                        .map(|_| key(Kind::Txn, self.prng.below(KEYS)))
                        .collect();
                    let value = (!self.prng.one_in(5)).then(|| self.value());
                    self.commit(&keys, value).await;
                }
            }
        }
    }

    async fn commit(&self, keys: &[Bytes], value: Value) -> Option<TimeStamp> {
        let began = self.client.port.now();
        let mut txn = self.db.begin(TxnOptions::default()).await.ok()?;
        for key in keys {
            match &value {
                Some(value) => txn.put(key, value.clone()).await.ok()?,
                None => txn.delete(key).await.ok()?,
            }
        }
        let ts = Box::pin(txn.commit()).await.ok().flatten();
        let effect = ts.map_or(Effect::Perhaps(began), Effect::At);
        keys.iter().for_each(|key| {
            self.client.model().note(Kind::Txn, key, value.clone(), effect.clone())
        });
        ts
    }

    /// The region of a transactional key, and the context for its leader.
    async fn locate(&self, key: &[u8]) -> Option<(metapb::Region, kvrpcpb::Context)> {
        let plan = &self.client.plan;
        let region_key = Kind::Txn.region_key(plan.api, &plan.data_key(Kind::Txn, key));
        let request = pdpb::GetRegionRequest { header: header(), region_key, ..<_>::default() };
        let answer = self.db.link().placement(PlacementRequest::GetRegion(request)).await;
        let PlacementReply::GetRegion(answer) = answer.ok()? else { return None };
        let region = answer.region?;
        let context = kvrpcpb::Context {
            region_id: region.id,
            region_epoch: region.region_epoch,
            peer: Some(answer.leader?),
            api_version: if plan.api == ApiVersion::V2 { 2 } else { 0 },
            ..<_>::default()
        };
        Some((region, context))
    }

    /// Deletes the range's transactional keys in its first region, without a record. Returns the
    /// first key behind that region, or `None` if the outcome is not sure.
    pub(super) async fn delete_range(&self, range: &KeyRange) -> Option<Bytes> {
        // A lock whose primary's record is deleted would be rolled back.
        self.db.snapshot().await.ok()?.scan(b"x", b"y", usize::MAX).await.ok()?;
        let (region, context) = self.locate(&range.start).await?;
        let forms = self.client.plan.forms(Kind::Txn);
        let data = forms.data_range(&range.start, &range.end);
        let data = data.intersect(&KeyRange::new("", forms.data_bound(&region.end_key)));
        let range = KeyRange::new(range.start.clone(), forms.user_key(&data.end));
        let store = context.peer?.store_id;
        let request = kvrpcpb::DeleteRangeRequest {
            context: Some(context),
            start_key: data.start,
            end_key: data.end,
            notify_only: false,
        };
        let errand = Errand::request(|node| async move {
            let answer = node.kv.kv_delete_range(Request::new(request)).await?.into_inner();
            Ok(answer.region_error.is_none() && answer.error.is_empty())
        });
        let delete = async {
            self.db.link().at_store(store, errand, ms(1_500)).await == Ok::<_, LinkError>(true)
        };
        let is_sure = self.noted(Kind::Txn, &self.keys_in(Kind::Txn, &range), None, delete).await;
        self.client.model().counts.ranges_deleted += u64::from(is_sure);
        is_sure.then_some(range.end)
    }

    /// Imports a new key with the timestamp of the last backup, as BR keeps old timestamps.
    async fn import(&mut self) {
        let Some(ts) = self.client.model().backups.last().map(|backup| backup.ts) else { return };
        let (number, value) = (self.prng.below(KEYS), self.value());
        let key = Bytes::from([&key(Kind::Txn, number)[..], &value[..8]].concat());
        let Some((region, context)) = self.locate(&key).await else { return };
        let start = self.client.plan.data_key(Kind::Txn, &key);
        let mut rows = Vec::new();
        RawRow::encode(&start, &value, 0, &mut rows);
        let load = Load { rows: rows.into(), timestamp: ts.0, table_id: value.slice(..16) };
        let link = self.db.link();
        let ask = |peer: metapb::Peer, task| {
            let context = Some(kvrpcpb::Context { peer: Some(peer), ..context.clone() });
            let (start, end) = (start.clone(), [&start[..], &[0]].concat().into());
            let request = WorkRequest {
                context,
                kind: "txn".into(),
                start,
                end,
                task: Some(task),
                ..<_>::default()
            };
            async move {
                let answer = link.work(peer.store_id, request).await.ok()??;
                (answer.region_error.is_none() && answer.refusal.is_empty())
                    .then_some(answer.tables)
            }
        };
        let mut tables = Vec::new();
        for peer in region.peers {
            let Some(staged) = ask(peer, Task::Load(load.clone())).await else { return };
            tables = staged;
        }
        let leader = context.peer.expect("the context names the leader");
        let ingest =
            async { ask(leader, Task::Ingest(Tables { tables, fence: 0 })).await.is_some() };
        let is_sure = self.noted(Kind::Txn, &[key], Some(value.clone()), ingest).await;
        self.client.model().counts.imports += u64::from(is_sure);
    }

    /// A TiDB server comes, writes and goes. Its history stays, however long the server is away.
    async fn keep_history(mut self) {
        let put = PutRequest { key: REGISTRATION.into(), ..PutRequest::default() };
        while !self.etcd(EtcdWrite::Put(put.clone())).await && !self.client.is_calm() {}
        let (keys, old) = ([Bytes::from("xhistory")], self.value());
        let Some(ts) =
            self.commit(&keys, Some(old.clone())).await.filter(|_| !self.client.is_calm())
        else {
            return;
        };
        self.commit(&keys, None).await;
        let delete = DeleteRangeRequest { key: REGISTRATION.into(), ..<_>::default() };
        self.etcd(EtcdWrite::DeleteRange(delete)).await;
        while !self.client.is_calm() {
            self.client.think(&mut self.prng, 4_000).await;
            match self.db.snapshot_at(ts).get(&keys[0]).await {
                Ok(found) => assert_eq!(found, Some(old.clone()), "history stays: at {ts}"),
                Err(error) => assert!(!is_collected(&error), "history stays: at {ts}: {error}"),
            }
            self.client.model().counts.old_reads += 1;
        }
    }
}
