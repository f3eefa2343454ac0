//! The bytes that make regions split, move and merge, and that pass through disks and memory:
//! batches of raw values, each written once and later deleted or left to expire.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use base::Prng;
use client::{Pair, Raw};
use tools::remote::GrpcLink;

use super::insist;
use crate::journal::{Journal, Stuck};

/// Batches that are kept: about 30 MiB. In a quarter of an hour more bytes pass through a node than
/// its disk holds, so room that never comes back ends the run.
const KEPT_MAX: usize = 100;

/// The keys of a flood hold so many MiB.
const FLOODED_MIB: u64 = 32;

const EXPIRY_S: u64 = 20;

/// The batches. There is one writer.
pub struct Bulk {
    raw: Raw<GrpcLink>,
    batches_begun: Cell<u64>,
    flooded: Cell<u64>,
    /// Acknowledged batches whose deletion has not begun, the oldest first.
    kept: RefCell<VecDeque<u64>>,
    /// Batches that may exist in whole or in part, and are to be deleted.
    doomed: RefCell<Vec<u64>>,
    journal: Journal,
}

/// Batches go to four places in turns, so that several regions grow and shrink.
fn bounds(batch: u64) -> [Vec<u8>; 2] {
    ['/', '0'].map(|end| format!("bulk/{}/{batch:08}{end}", batch % 4).into_bytes())
}

/// The pairs of a batch follow from its number, and do not compress.
fn pairs(batch: u64) -> Vec<Pair> {
    let mut prng = Prng::new(batch);
    let (count, bytes) = match prng.below(16) {
        0 => (1, 1 << 20),
        1..4 => (200, 1 << 10),
        4..10 => (4, 64 << 10),
        _ => (16, 16 << 10),
    };
    let [prefix, _] = bounds(batch);
    let pair = |place: u16| {
        let mut value = Vec::with_capacity(bytes);
        while value.len() < bytes {
            value.extend_from_slice(&prng.next_u64().to_le_bytes());
        }
        Pair { key: [&prefix[..], &place.to_be_bytes()].concat().into(), value: value.into() }
    };
    (0..count).map(pair).collect()
}

async fn read(raw: &Raw<GrpcLink>, batch: u64) -> Result<Vec<Pair>, Stuck> {
    let [start, end] = bounds(batch);
    Ok(raw.scan(&start, &end, 1000).await?)
}

fn compare(batch: u64, found: &[Pair]) -> Result<(), Stuck> {
    let written = pairs(batch);
    if found == written {
        return Ok(());
    }
    let equal = written.iter().filter(|pair| found.contains(pair)).count();
    let (found, written) = (found.len(), written.len());
    Err(Stuck(format!("batch {batch} has {found} pairs; {equal} of {written} are as written")))
}

impl Bulk {
    pub fn new(raw: Raw<GrpcLink>, journal: Journal) -> Self {
        let (kept, doomed) = Default::default();
        Self { raw, batches_begun: Cell::new(0), flooded: Cell::new(0), kept, doomed, journal }
    }

    pub fn kept(&self) -> Vec<u64> {
        self.kept.borrow().iter().copied().collect()
    }

    /// Deletes old batches, reads a batch, and writes a new batch.
    pub async fn step(&self, prng: &mut Prng) -> Result<(), Stuck> {
        if self.kept.borrow().len() >= KEPT_MAX {
            self.doomed.borrow_mut().extend(self.kept.borrow_mut().pop_front());
        }
        loop {
            let Some(batch) = self.doomed.borrow().last().copied() else { break };
            self.delete(batch, prng).await?;
            self.doomed.borrow_mut().pop();
        }
        let kept = self.kept();
        if !kept.is_empty() && prng.one_in(2) {
            let batch = kept[prng.below(kept.len() as u64) as usize];
            if let Err(Stuck(why)) = compare(batch, &read(&self.raw, batch).await?) {
                self.journal.find("bulk", why);
            }
        }
        let batch = self.batches_begun.replace(self.batches_begun.get() + 1);
        let pairs = pairs(batch);
        self.doomed.borrow_mut().push(batch);
        self.raw.batch_put(&pairs).await?;
        self.kept.borrow_mut().extend(self.doomed.borrow_mut().pop());
        let key = format!("expiring/{batch:08}");
        Ok(self.raw.put(key.as_bytes(), pairs[0].value.clone(), EXPIRY_S).await?)
    }

    async fn delete(&self, batch: u64, prng: &mut Prng) -> Result<(), Stuck> {
        let [start, end] = bounds(batch);
        if prng.one_in(2) {
            for key in pairs(batch).iter().take(16).map(|pair| &pair.key) {
                self.raw.delete(key).await?;
            }
            if read(&self.raw, batch).await?.is_empty() {
                return Ok(());
            }
        }
        Ok(self.raw.delete_range(&start, &end).await?)
    }

    /// Writes so many MiB beside the batches, over the same few keys.
    pub async fn flood(&self, mib: u64) -> Result<(), Stuck> {
        for _ in 0..mib {
            let turn = self.flooded.replace(self.flooded.get() + 1);
            let mut prng = Prng::new(turn);
            let value: Vec<u8> =
                (0..32 << 10).flat_map(|_| prng.next_u64().to_le_bytes()).collect();
            let pair = |place: u64| {
                let key = format!("bulk/{place}/flood/{}", turn % FLOODED_MIB);
                Pair { key: key.into(), value: value.clone().into() }
            };
            let pairs = [0, 1, 2, 3].map(pair);
            insist(async || Ok(self.raw.batch_put(&pairs).await?)).await?;
        }
        Ok(())
    }

    /// Deletes the keys of [`flood`](Self::flood).
    pub async fn drain(&self) -> Result<(), Stuck> {
        for place in 0..4 {
            let [start, end] =
                ['/', '0'].map(|end| format!("bulk/{place}/flood{end}").into_bytes());
            insist(async || Ok(self.raw.delete_range(&start, &end).await?)).await?;
        }
        Ok(())
    }

    /// Checks that `raw` has every byte of these batches.
    pub async fn check(&self, raw: &Raw<GrpcLink>, batches: &[u64]) -> Result<(), Stuck> {
        for &batch in batches {
            compare(batch, &insist(async || read(raw, batch).await).await?)?;
        }
        Ok(())
    }
}
