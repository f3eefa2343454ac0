//! Draws the steps of a transaction, on so few keys that transactions often overlap.

use base::{KeyRange, Prng};
use bytes::Bytes;

use crate::check::serializable::Scan;

const KEYS: u64 = 24;

/// A call that a transaction makes before its commit.
pub(super) enum Step {
    Get(Bytes),
    BatchGet(Vec<Bytes>),
    Scan(Scan),
    /// `None` deletes the key.
    Write(Bytes, Option<Bytes>),
}

/// Every second key is the direct successor of another, to expose a bound that is off by one.
fn key(index: u64) -> Bytes {
    let suffix = if index.is_multiple_of(2) { "" } else { "\0" };
    format!("xs{:02}{suffix}", index / 2).into()
}

/// One of the workload's keys.
pub(crate) fn some_key(prng: &mut Prng) -> Bytes {
    key(prng.below(KEYS))
}

/// A unique value, or a deletion: ranges need gaps for phantoms.
pub(super) fn some_value(prng: &mut Prng) -> Option<Bytes> {
    // Long values are stored in another column family.
    let width = if prng.one_in(16) { 300 } else { 0 };
    (!prng.one_in(3)).then(|| format!("{:<width$x}", prng.next_u64()).into())
}

/// The steps of one transaction.
pub(super) fn draw(prng: &mut Prng) -> Vec<Step> {
    if prng.one_in(4) {
        return read_modify_write(prng);
    }
    let mut steps: Vec<_> = (0..1 + prng.below(3)).map(|_| some_step(prng)).collect();
    if !prng.one_in(8) {
        steps.push(Step::Write(some_key(prng), some_value(prng)));
    }
    steps
}

/// Writes every key that it reads, so its commit may skip the validation.
fn read_modify_write(prng: &mut Prng) -> Vec<Step> {
    let keys: Vec<_> = (0..1 + prng.below(2)).map(|_| some_key(prng)).collect();
    let mut steps = vec![Step::BatchGet(keys.clone())];
    steps.extend(keys.into_iter().map(|key| Step::Write(key, some_value(prng))));
    steps
}

fn some_step(prng: &mut Prng) -> Step {
    match prng.below(6) {
        0 => Step::Get(some_key(prng)),
        1 => Step::BatchGet(vec![some_key(prng), some_key(prng)]),
        2 | 3 => Step::Write(some_key(prng), some_value(prng)),
        _ => {
            let start = prng.below(KEYS);
            let range = KeyRange::new(key(start), key(start + 1 + prng.below(8)));
            let limit = [1, 2, 3, 100][prng.below(4) as usize];
            Step::Scan(Scan { range, limit, reverse: prng.one_in(2) })
        }
    }
}
