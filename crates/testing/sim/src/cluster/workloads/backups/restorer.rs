//! Restores a backup into a new cluster, and compares the cluster with the model. Runs are killed,
//! and an operator deletes rows between two runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use backup::Chain;
use backup::format::Kind;
use backup::job::RestoreOrder;
use base::{KeyRange, Prng};
use bytes::Bytes;
use client::{Db, Pair};
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::KeyValue;
use tonic::Status;
use txn::ApiVersion;

use super::link::ErrandLink;
use super::model::Backup;
use super::taker::whole;
use super::writers::Writer;
use super::{Client, KEYS, key};
use crate::cluster::platform::errand::Errand;
use crate::cluster::platform::ms;

pub(super) async fn live(client: Client, mut prng: Prng) {
    let backups = client.model().backups.clone();
    let back = if prng.one_in(2) { 0 } else { prng.below(backups.len() as u64) as usize };
    let backup = &backups[backups.len() - 1 - back];
    let chain =
        Chain::open(&client, std::slice::from_ref(&backup.place), &client.plan.keys()).await;
    let order = RestoreOrder::of(whole(chain));
    // A deletion that was lost may arrive after the restore.
    let mut may_lack = false;
    loop {
        client.think(&mut prng, 4_000).await;
        let Ok(job) = client.job(&mut prng).await else { continue };
        let limit = if client.is_calm() || prng.one_in(3) { 1_000_000 } else { prng.below(3_000) };
        let from = match client.runtime().timeout(ms(limit), Box::pin(job.restore(&order))).await {
            Some(Ok(restored)) => {
                client.model().counts.resumed += u64::from(restored.files_before > 0);
                break;
            }
            // A run was killed at its very end.
            Some(Err(error)) if error.0.contains("has data there") => Bytes::new(),
            Some(Err(error)) if error.0.contains("damaged") || error.0.contains("manifest") => {
                whole(Err(error))
            }
            _ if !client.is_calm() && prng.one_in(3) => key(Kind::Raw, prng.below(KEYS)).slice(1..),
            _ => continue,
        };
        may_lack |= !delete_from(&client, &from, &mut prng).await;
    }
    let db = client.db(&mut prng);
    for kind in [Kind::Raw, Kind::Txn, Kind::Cluster] {
        let found = loop {
            match read_all(&client, &db, kind).await {
                Some(found) => break found,
                None => client.think(&mut prng, 500).await,
            }
        };
        compare(&client, backup, kind, &found, may_lack);
    }
    client.model().counts.restored += 1;
}

/// Deletes the keys of both kinds from a number on. Returns whether no request was lost.
async fn delete_from(client: &Client, number: &[u8], prng: &mut Prng) -> bool {
    let db = client.db(prng);
    let is_deleted = db.raw().delete_range(&[b"k", number].concat(), b"l").await.is_ok();
    // The model is of the first cluster, and must not hear of these deletions.
    let writer = Writer::new(&Client { model: Arc::default(), ..client.clone() }, prng.fork());
    let mut range = KeyRange::new([b"x", number].concat(), "y");
    while client.plan.api != ApiVersion::V1Ttl && !range.is_empty() {
        let Some(next) = writer.delete_range(&range).await else { return false };
        range.start = next;
    }
    is_deleted && db.link().lost() == 0
}

async fn read_all(
    client: &Client,
    db: &Db<ErrandLink>,
    kind: Kind,
) -> Option<BTreeMap<Bytes, Bytes>> {
    let pairs = match kind {
        Kind::Raw => db.raw().scan(b"", b"l", usize::MAX).await.ok()?,
        Kind::Txn if client.plan.api == ApiVersion::V1Ttl => Vec::new(),
        Kind::Txn => db.snapshot().await.ok()?.scan(b"", b"", usize::MAX).await.ok()?,
        _ => {
            let errand = Errand::request(|node| async move {
                let keys = node.etcd.keys().await.map_err(|_| Status::unavailable("not read"))?;
                let all =
                    RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
                let read = keys.range(&all).map_err(|_| Status::unavailable("not read"))?;
                let pair = |kv: KeyValue| Pair { key: kv.key, value: kv.value };
                Ok(read.kvs.into_iter().map(pair).collect::<Vec<_>>())
            });
            db.link().at_driver(errand).await.ok()?
        }
    };
    Some(pairs.into_iter().map(|pair: Pair| (pair.key, pair.value)).collect())
}

fn compare(
    client: &Client,
    backup: &Backup,
    kind: Kind,
    found: &BTreeMap<Bytes, Bytes>,
    may_lack: bool,
) {
    let mut model = client.model();
    let keys: BTreeSet<Bytes> = model.keys(kind).into_iter().chain(found.keys().cloned()).collect();
    for key in keys {
        let (value, allowed) = (found.get(&key).cloned(), model.allowed(backup, kind, &key));
        assert!(
            allowed.contains(&value) || may_lack && value.is_none(),
            "a restore equals the model: {kind:?} key {key:?} is {value:?}, not one of \
             {allowed:?}; {backup:?}"
        );
        model.counts.keys_compared += 1;
        model.counts.keys_certain += u64::from(allowed.len() == 1 && !may_lack);
    }
}
