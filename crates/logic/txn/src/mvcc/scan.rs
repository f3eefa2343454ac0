//! Scans: rows in key order, forwards or backwards, as of a timestamp.
//!
//! Versions are read first, then it is looked whether there are locks among them. That is rare, but
//! where much is written there are many that are gone, which a cursor has to pass one by one: so a
//! scan must not look for locks further than its rows reach. If there are some, two cursors walk
//! side by side over that part, one over locks and one over versions; the nearer key of the two is
//! the next to be looked at. A key can have a lock and no version (its first write), or versions
//! and no lock.
//!
//! Bounds are as everywhere: `start` is the near one, inclusive forwards and exclusive in reverse,
//! and must lie in the region (its end included); `end` is the far one and is cut to the region.
//! Empty means unbounded on either side, as for raw scans.

mod changes;

use base::{KeyRange, TimeStamp, codec};
use bytes::Bytes;
use proto::PairWriter;
use proto::kvrpcpb::KvPair;
use storage::engine::Cf;

use super::walk::{Place, Walk};
use super::{Isolation, Key, Pair, ReadOptions, Reader, Value};
use crate::{KeyError, TxnError, to_proto};

pub use changes::Change;

/// How many rows a scan looks at before it asks again whether to go on. A long value counts as one
/// more for each KiB.
const ROWS_PER_QUESTION: usize = 256;

/// A row of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// User form.
    pub key: Bytes,
    /// The value, or why it could not be read; the rows beside it count all the same.
    pub outcome: Result<Value, Box<KeyError>>,
}

impl Row {
    /// The row as clients know it; its commit timestamp only if it is asked for.
    pub fn into_pair(self, need_commit_ts: bool) -> KvPair {
        match self.outcome {
            Ok(value) => {
                let commit_ts = if need_commit_ts { value.commit_ts.0 } else { 0 };
                KvPair { key: self.key, value: value.value, commit_ts, ..Default::default() }
            }
            Err(error) => {
                let error = Some(to_proto::key_error(&error));
                KvPair { key: self.key, error, ..Default::default() }
            }
        }
    }
}

/// The parameters of a scan. Bounds in user form.
#[derive(Clone, Debug, Default)]
pub struct Scan {
    /// Where to begin: the first key, or in reverse the first key above.
    pub start: Bytes,
    /// Where to end: the first key above, or in reverse the last key. Empty: unbounded.
    pub end: Bytes,
    /// Most rows, those with an error included; 0 gives none.
    pub limit: usize,
    /// Leave values out.
    pub key_only: bool,
    /// From high to low keys.
    pub reverse: bool,
    /// n > 0: only rows 1, n + 1, 2n + 1, ... are returned, and only they count.
    pub sample_step: usize,
}

impl Reader<'_> {
    /// The rows of a range. Locks in the concurrency manager are the caller's business.
    pub fn scan(&mut self, scan: &Scan, read: &ReadOptions) -> Result<Vec<Row>, TxnError> {
        self.scan_into(scan, read)
    }

    /// The rows of a range as an answer has them: without timestamps.
    pub fn scan_pairs(&mut self, scan: &Scan, read: &ReadOptions) -> Result<PairWriter, TxnError> {
        self.scan_into(scan, read)
    }

    fn scan_into<T: TakesRows>(&mut self, scan: &Scan, read: &ReadOptions) -> Result<T, TxnError> {
        let mut rest = self.scan_bounds(scan)?;
        let mut rows = T::default();
        let mut all = 0;
        let mut bytes = 0;
        let has_locks = match read.isolation {
            Isolation::ReadCommitted => Some(false),
            // Fails at the first newer version, so it must not see one behind a locked key.
            Isolation::RcCheckTs => Some(true),
            Isolation::Snapshot => None,
        };
        while !rest.is_empty() && rows.count() < scan.limit {
            let room = scan.limit - rows.count();
            let begin = || Found { scan, rows: T::default(), room, all, bytes };
            let mut found = begin();
            let passed = self.scan_part(&rest, read, has_locks.unwrap_or(false), &mut found)?;
            let is_done = has_locks.is_some() || !self.has_lock(&passed)?;
            if !is_done {
                found = begin();
                self.scan_part(&passed, read, true, &mut found)?;
            }
            all = found.all;
            bytes = found.bytes;
            rows.append_all(found.rows);
            if is_done || passed == rest {
                break;
            }
            rest = match scan.reverse {
                true => KeyRange::new(rest.start, passed.start),
                false => KeyRange::new(passed.end, rest.end),
            };
        }
        assert!(rows.count() <= scan.limit, "more rows than asked for");
        Ok(rows)
    }

    /// Whether there is a lock in `range`.
    fn has_lock(&self, range: &KeyRange) -> Result<bool, TxnError> {
        Ok(self.cursor(Cf::Lock, range)?.seek_to_first()?)
    }

    /// Adds rows of `range` until there is no room, and returns the part of it that was seen.
    fn scan_part<T: TakesRows>(
        &mut self,
        range: &KeyRange,
        read: &ReadOptions,
        with_locks: bool,
        found: &mut Found<'_, T>,
    ) -> Result<KeyRange, TxnError> {
        let scan = found.scan;
        let mut walk = Walk::begin(self, range, scan.reverse, with_locks)?;
        let mut place = Place::default();
        let mut seen = 0;
        loop {
            let is_full = walk.each_near(read, &mut place, |pair| {
                self.count_row(&mut seen)?;
                let value = if scan.key_only { &[] } else { pair.value };
                found.add(pair.key.len() + value.len(), |rows| {
                    rows.take_pair(Pair { value, ..pair })
                });
                (self.room)(found.bytes)?;
                Ok(found.is_full())
            })?;
            if is_full {
                return Ok(seen_part(range, &Key::new(place.user().to_vec()), scan.reverse));
            }
            self.count_row(&mut seen)?;
            let Some(key) = walk.nearest()? else { break };
            let outcome = match walk.row(self, &key, read, scan.key_only) {
                Ok(None) => None,
                Ok(Some(value)) => Some(Ok(value)),
                Err(TxnError::Key(error)) if matches!(*error, KeyError::Locked(_)) => {
                    Some(Err(error))
                }
                Err(other) => return Err(other),
            };
            if let Some(outcome) = outcome {
                let bytes = key.user().len() + outcome.as_ref().map_or(0, |row| row.value.len());
                seen += bytes / 1024;
                found.add(bytes, |rows| rows.take_row(Row { key: key.user().clone(), outcome }));
                (self.room)(found.bytes)?;
            }
            if found.is_full() {
                return Ok(seen_part(range, &key, scan.reverse));
            }
            walk.pass(&key)?;
        }
        Ok(range.clone())
    }

    /// Counts a row, and asks now and then whether the caller still waits.
    #[inline]
    fn count_row(&self, seen: &mut usize) -> Result<(), TxnError> {
        *seen += 1;
        if *seen < ROWS_PER_QUESTION {
            return Ok(());
        }
        *seen = 0;
        self.check_interrupt()
    }

    /// The keys of the region, in region form, that a scan covers.
    pub fn scan_bounds(&self, scan: &Scan) -> Result<KeyRange, TxnError> {
        let bound = |user: &Bytes| {
            if user.is_empty() { Bytes::new() } else { Key::new(user.clone()).region() }
        };
        let near = bound(&scan.start);
        let far = bound(&scan.end);
        let range = &self.region().range;
        let inside = match (near.is_empty(), scan.reverse) {
            (true, true) => range.start.is_empty() || range.end.is_empty(),
            (true, false) => range.start.is_empty(),
            (false, false) => range.contains_or_ends_at(&near),
            (false, true) => range.contains_or_ends_at(&near) || is_end_for_keys(range, &near),
        };
        if !inside {
            return Err(TxnError::KeyNotInRegion { key: near });
        }
        if near.is_empty() && scan.reverse && !range.end.is_empty() {
            // The smallest key, as in TiKV: nothing is below it. Only the last region takes it for
            // its end.
            return Ok(KeyRange::new(range.end.clone(), range.end.clone()));
        }
        let asked = if scan.reverse { KeyRange::new(far, near) } else { KeyRange::new(near, far) };
        Ok(range.intersect(&asked))
    }
}

/// Whether a region ends there for all that its transactions' keys can tell: its border need not be
/// one of them.
fn is_end_for_keys(range: &KeyRange, key: &[u8]) -> bool {
    !range.end.is_empty() && codec::encode_bytes(&codec::first_from(&range.end)) == key
}

/// The part of `range` that a scan has covered when it ends at `key`.
fn seen_part(range: &KeyRange, key: &Key, reverse: bool) -> KeyRange {
    // The key's versions sort after the key, and belong to the covered part.
    let oldest = key.versioned_region(TimeStamp(0));
    match reverse {
        true => KeyRange::new(key.region(), range.end.clone()),
        false => KeyRange::new(range.start.clone(), [&oldest[..], &[0]].concat()),
    }
}

/// A collector for the rows of a scan.
trait TakesRows: Default {
    /// A row that is read where it lies.
    fn take_pair(&mut self, pair: Pair<'_>);
    /// A row with a value of its own, or with an error.
    fn take_row(&mut self, row: Row);
    /// Rows that came later.
    fn append_all(&mut self, later: Self);
    fn count(&self) -> usize;
}

impl TakesRows for Vec<Row> {
    fn take_pair(&mut self, Pair { key, value, commit_ts }: Pair<'_>) {
        let value = Value { value: Bytes::copy_from_slice(value), commit_ts };
        self.push(Row { key: Bytes::copy_from_slice(key), outcome: Ok(value) });
    }

    fn take_row(&mut self, row: Row) {
        self.push(row);
    }

    fn append_all(&mut self, later: Self) {
        self.extend(later);
    }

    fn count(&self) -> usize {
        self.len()
    }
}

impl TakesRows for PairWriter {
    fn take_pair(&mut self, pair: Pair<'_>) {
        self.push(pair.key, pair.value);
    }

    fn take_row(&mut self, row: Row) {
        self.push_value(&row.into_pair(false));
    }

    fn append_all(&mut self, later: Self) {
        self.append(later);
    }

    fn count(&self) -> usize {
        self.len()
    }
}

/// The rows found by a part of a scan.
struct Found<'s, T> {
    scan: &'s Scan,
    rows: T,
    /// Most rows.
    room: usize,
    /// All rows of the scan so far, with those that a sample leaves out.
    all: usize,
    /// Bytes of the keys and values that the whole scan has kept so far.
    bytes: usize,
}

impl<T: TakesRows> Found<'_, T> {
    /// A row was found; `take` keeps it if the sample has it.
    fn add(&mut self, bytes: usize, take: impl FnOnce(&mut T)) {
        if self.all.is_multiple_of(self.scan.sample_step.max(1)) {
            take(&mut self.rows);
            self.bytes += bytes;
        }
        self.all += 1;
    }

    fn is_full(&self) -> bool {
        self.rows.count() >= self.room
    }
}

#[cfg(test)]
mod tests {
    use base::{INIT_EPOCH, Prng, Region, RegionId};
    use storage::engine::{Engine, MemoryEngine, WriteBatch};

    use super::*;
    use crate::mvcc::{Lock, LockKind, Write, WriteKind};

    /// Thirty keys, most with a version at 6, some with a lock that begins at 10 or later.
    fn random_data(prng: &mut Prng) -> MemoryEngine {
        let engine = MemoryEngine::new();
        let mut batch = WriteBatch::new();
        for number in 0..30 {
            let key = Key::new(format!("k{number:02}"));
            if !prng.one_in(4) {
                let value = (!prng.one_in(4)).then(|| Bytes::from("v"));
                let kind = if value.is_some() { WriteKind::Put } else { WriteKind::Delete };
                let write = Write::new(kind, TimeStamp(5), value);
                batch.put(Cf::Write, &key.versioned_data(TimeStamp(6)), &write.encode());
            }
            if prng.one_in(8) {
                let kinds = [LockKind::Put, LockKind::Delete, LockKind::Lock];
                let kind = kinds[prng.below(3) as usize];
                let start_ts = TimeStamp(10 + prng.below(4));
                let mut lock = Lock::new(kind, key.user().clone(), start_ts, 3_000);
                lock.short_value = (kind == LockKind::Put).then(|| "w".into());
                batch.put(Cf::Lock, key.data(), &lock.encode());
            }
        }
        engine.write(&batch).expect("memory");
        engine
    }

    /// To look for locks behind the versions comes to the same as to walk over both side by side.
    #[test]
    fn locks_count_wherever_they_lie() {
        let range = KeyRange::all();
        let peers = Vec::new();
        let region = Region { id: RegionId(2), range, epoch: INIT_EPOCH, peers, flashback: None };
        let mut read = ReadOptions::at(TimeStamp(12));
        read.access = [TimeStamp(10)].into();
        read.bypass = [TimeStamp(11)].into();
        for seed in 0..100 {
            let snapshot = random_data(&mut Prng::new(seed)).snapshot();
            let mut reader = Reader::new(&*snapshot, &region);
            for (limit, sample_step) in [(1, 0), (3, 0), (8, 3), (100, 0)] {
                for reverse in [false, true] {
                    let scan = Scan { limit, sample_step, reverse, ..Scan::default() };
                    let rows = reader.scan(&scan, &read).expect("readable");
                    let all = KeyRange::all();
                    let both = Vec::new();
                    let mut found =
                        Found { scan: &scan, rows: both, room: limit, all: 0, bytes: 0 };
                    reader.scan_part(&all, &read, true, &mut found).expect("readable");
                    assert_eq!(rows, found.rows, "seed {seed}: {scan:?}");
                    let pairs = reader.scan_pairs(&scan, &read).expect("readable").finish();
                    let values = rows.into_iter().map(|row| row.into_pair(false));
                    let values: Vec<_> = values.collect();
                    assert_eq!(pairs.into_values(), values, "seed {seed}: {scan:?}");
                }
            }
        }
    }
}
