//! `pontoon import` and `export` beside transactions on the same keys.
//!
//! An import gives each key the number of its round, and transactions append a mark to a value. An
//! import must be as a transaction would be: no snapshot changes, and no commit passes over its
//! rows.

use std::future::pending;

use backup::format::{Kind, Row};
use base::{KeyRange, Prng, TimeStamp};
use bytes::Bytes;
use client::{Db, TxnOptions};
use futures_util::future::join;
use tokio::sync::mpsc;

use super::Client;
use super::link::ErrandLink;
use super::model::Effect;

/// Behind the keys of the writers, whose ranges are deleted without a record.
const KEYS: [&str; 4] = ["xi0", "xi1", "xi2", "xi3"];

/// Long enough for rows to be worth a table with every size of pages.
const VALUE_BYTES: usize = 250;

pub(super) fn begin(client: &Client, prng: &mut Prng) {
    client.port.spawn(Box::pin(import(client.clone(), prng.fork())));
    client.port.spawn(Box::pin(mark(client.clone(), prng.fork())));
    client.port.spawn(Box::pin(read_twice(client.clone(), prng.fork())));
}

/// Lets backups hold the value, if it should be written.
fn note(client: &Client, key: &'static str, value: &Bytes) {
    let effect = Effect::Perhaps(client.port.now());
    client.model().note(Kind::Txn, &key.into(), Some(value.clone()), effect);
}

async fn values_at(db: &Db<ErrandLink>, ts: TimeStamp) -> Option<Vec<Bytes>> {
    let pairs = db.snapshot_at(ts).scan(b"xi", b"xj", usize::MAX).await.ok()?;
    Some(pairs.into_iter().map(|pair| pair.value).collect())
}

async fn import(client: Client, mut prng: Prng) {
    let db = client.db(&mut prng);
    for round in 0.. {
        client.think(&mut prng, 1_500).await;
        if client.is_calm() {
            return;
        }
        let value = Bytes::from(format!("{round:0VALUE_BYTES$}"));
        if Box::pin(import_once(&client, &value, &mut prng)).await.is_none() {
            continue;
        }
        client.model().counts.files += 1;
        let Some((ts, exported)) = Box::pin(export(&client, &mut prng)).await else { continue };
        let has_round = exported.iter().filter(|own| own.starts_with(&value)).count();
        assert_eq!(has_round, KEYS.len(), "an import is written: round {round}, {exported:?}");
        let read = values_at(&db, ts).await;
        assert!(read.is_none_or(|read| read == exported), "an export is a snapshot: at {ts}");
    }
}

pub(super) async fn import_once(client: &Client, value: &Bytes, prng: &mut Prng) -> Option<()> {
    let job = client.job(prng).await.ok()?;
    let target = job.target(Kind::Txn, None).expect("the cluster has transactions");
    let mut page = Vec::new();
    for key in KEYS {
        note(client, key, value);
        let key = &[target.prefix(), key.as_bytes()].concat();
        Row { key, value, expiry_s: 0 }.append_to(&mut page);
    }
    let (sender, pages) = mpsc::channel(1);
    sender.try_send(page.into()).expect("the channel has room");
    drop(sender);
    job.import(&target, &[], pages).await.ok().map(drop)
}

async fn export(client: &Client, prng: &mut Prng) -> Option<(TimeStamp, Vec<Bytes>)> {
    let job = client.job(prng).await.ok()?;
    let target = job.target(Kind::Txn, None).expect("the cluster has transactions");
    let (sender, mut pages) = mpsc::channel::<Bytes>(1);
    let collect = async {
        let mut values = Vec::new();
        while let Some(page) = pages.recv().await {
            let mut rest = &page[..];
            values.extend(
                std::iter::from_fn(|| Row::take(&mut rest)).map(|row| page.slice_ref(row.value)),
            );
        }
        values
    };
    let range = KeyRange::new("xi", "xj");
    let (exported, values) = join(job.export(&target, &range, sender, pending()), collect).await;
    Some((exported.ok()?.timestamp?, values))
}

async fn mark(client: Client, mut prng: Prng) {
    let db = client.db(&mut prng);
    while !client.is_calm() {
        client.think(&mut prng, 1_000).await;
        Box::pin(mark_once(&client, &db, &mut prng)).await;
    }
}

async fn mark_once(client: &Client, db: &Db<ErrandLink>, prng: &mut Prng) -> Option<()> {
    let key = KEYS[prng.below(KEYS.len() as u64) as usize];
    let mut txn = db.begin(TxnOptions::optimistic()).await.ok()?;
    let read = txn.get(key.as_bytes()).await.ok()??;
    client.think(prng, 100).await;
    let marked = Bytes::from([&read[..], b"+"].concat());
    note(client, key, &marked);
    txn.put(key.as_bytes(), marked).await.ok()?;
    let ts = txn.commit().await.ok()??;
    client.think(prng, 300).await;
    let before = db.snapshot_at(TimeStamp(ts.0 - 1)).get(key.as_bytes()).await.ok()?;
    assert_eq!(before, Some(read), "snapshot isolation: {key} before the commit at {ts}");
    Some(())
}

async fn read_twice(client: Client, mut prng: Prng) {
    let db = client.db(&mut prng);
    while !client.is_calm() {
        client.think(&mut prng, 400).await;
        let Ok(ts) = db.timestamp().await else { continue };
        let first = values_at(&db, ts).await;
        client.think(&mut prng, 200).await;
        if let Some((first, second)) = first.zip(values_at(&db, ts).await) {
            assert_eq!(first, second, "snapshot isolation: two reads at {ts} beside imports");
        }
    }
}
