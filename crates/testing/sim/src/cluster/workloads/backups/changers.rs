//! The clients whose changes are watched: transactions of every kind on shared keys, clients that
//! die with their locks, imports, and deletions of ranges.

use std::collections::BTreeMap;

use backup::format::Kind;
use base::{KeyRange, Prng, TimeStamp};
use bytes::Bytes;
use client::{Db, TxnOptions};

use super::link::ErrandLink;
use super::writers::Writer;
use super::{Client, KEYS, importer, key};
use crate::cluster::platform::ms;

/// Keys and their new values; none for a deletion.
pub(super) type Changes = BTreeMap<Bytes, Option<Bytes>>;

/// The keys whose range is deleted now and then. A deletion takes their history with it.
pub(super) const DOOMED: (&str, &str) = ("xd", "xe");

/// The facts that the changers know.
#[derive(Default)]
pub(super) struct Story {
    /// By start timestamp: the changes that were tried, and the commit timestamp if it was told.
    pub(super) transactions: BTreeMap<TimeStamp, (Changes, Option<TimeStamp>)>,
    /// For each sure deletion of the doomed keys, timestamps from before and after.
    pub(super) deletions: Vec<(TimeStamp, TimeStamp)>,
    /// A deletion may take effect at any time.
    pub(super) has_unsure_deletion: bool,
    /// Changers that are not done.
    pub(super) working: usize,
    /// States of the keys that a watcher has confirmed.
    pub(super) states: BTreeMap<TimeStamp, BTreeMap<Bytes, Bytes>>,
    /// The state when all changers were done.
    pub(super) last: Option<(TimeStamp, BTreeMap<Bytes, Bytes>)>,
}

pub(super) fn is_doomed(key: &[u8]) -> bool {
    key.starts_with(DOOMED.0.as_bytes())
}

pub(super) fn begin(client: &Client, prng: &mut Prng) {
    let think_ms = [60, 400, 2_000][prng.below(3) as usize];
    for number in 0..5 {
        let (client, mut prng) = (client.clone(), prng.fork());
        client.model().story.working += 1;
        client.port.clone().spawn(Box::pin(async move {
            let db = client.db(&mut prng);
            while !client.is_calm() {
                client.think(&mut prng, if number < 2 { 6_000 } else { think_ms }).await;
                match number {
                    0 => drop(Box::pin(write_and_delete(&client, &db, &mut prng)).await),
                    1 => drop(
                        Box::pin(importer::import_once(&client, &value(&mut prng, 16), &mut prng))
                            .await,
                    ),
                    _ => Box::pin(transact(&client, &db, &mut prng)).await,
                }
            }
            client.model().story.working -= 1;
        }));
    }
}

/// A value that was never written.
fn value(prng: &mut Prng, repeats: usize) -> Bytes {
    format!("{:016x}", prng.next_u64()).repeat(repeats).into()
}

async fn transact(client: &Client, db: &Db<ErrandLink>, prng: &mut Prng) {
    let change = |prng: &mut Prng| {
        let repeats = if prng.one_in(4) { 20 } else { 1 };
        (key(Kind::Txn, prng.below(KEYS)), (!prng.one_in(5)).then(|| value(prng, repeats)))
    };
    let changes: Changes = (0..=prng.below(4)).map(|_| change(prng)).collect();
    let options = TxnOptions {
        pessimistic: prng.one_in(3),
        async_commit: prng.one_in(2),
        one_pc: prng.one_in(2),
        causal: prng.one_in(2),
        ..TxnOptions::default()
    };
    // A slow client has an old timestamp when it commits, and a dead client leaves its locks.
    let (pause, life) = (prng.below(300), if prng.one_in(30) { prng.below(320) } else { 60_000 });
    let commit = commit(client, db, options, changes, pause);
    client.runtime().timeout(ms(life), Box::pin(commit)).await;
}

async fn commit(
    client: &Client,
    db: &Db<ErrandLink>,
    options: TxnOptions,
    changes: Changes,
    pause_ms: u64,
) -> Option<()> {
    let mut txn = db.begin(options).await.ok()?;
    let start_ts = txn.start_ts();
    for (key, value) in &changes {
        match value {
            Some(value) => txn.put(key, value.clone()).await.ok()?,
            None => txn.delete(key).await.ok()?,
        }
    }
    client.port.sleep(ms(pause_ms)).await;
    client.model().story.transactions.insert(start_ts, (changes.clone(), None));
    let commit_ts = Box::pin(txn.commit()).await.ok()?;
    client.model().story.transactions.insert(start_ts, (changes, commit_ts));
    Some(())
}

async fn write_and_delete(client: &Client, db: &Db<ErrandLink>, prng: &mut Prng) -> Option<()> {
    let key = Bytes::from(format!("{}{}", DOOMED.0, prng.below(3)));
    let changes = Changes::from([(key, Some(value(prng, 1)))]);
    commit(client, db, TxnOptions::default(), changes, 0).await?;
    if prng.one_in(2) {
        return None;
    }
    let before = db.timestamp().await.ok()?;
    let deleted =
        Writer::new(client, prng.fork()).delete_range(&KeyRange::new(DOOMED.0, DOOMED.1)).await;
    client.model().story.has_unsure_deletion |= deleted.is_none();
    let after = db.timestamp().await.ok().filter(|_| deleted.is_some())?;
    client.model().story.deletions.push((before, after));
    Some(())
}
