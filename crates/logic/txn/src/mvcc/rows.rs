//! Row-by-row iteration, for readers that compute over the rows.
//!
//! Most rows are read in place: their key has no lock, and its newest version is a short value that
//! the read sees. Other rows take the path of a [`Scan`].
//!
//! Locks are looked for when it is known how far the rows reach, as in scans: see
//! [`Reader::takes_from_locks`].

use base::{KeyRange, TimeStamp};

use super::walk::{Place, Walk};
use super::{Key, Lock, ReadOptions, Reader, Row, Scan, Value};
use crate::{KeyError, TxnError};

/// An iterator over the rows of successive ranges.
pub struct Rows<'r, 'a> {
    reader: &'r mut Reader<'a>,
    read: &'r ReadOptions,
    with_locks: bool,
    /// In the range at hand.
    walk: Option<Walk<'a>>,
    seen: usize,
    /// The last row, if it was read where it lies.
    place: Place,
    meets_newer: bool,
    /// The versions of the ranges before the one at hand.
    versions: u64,
}

/// A row in the memory of the engine.
#[derive(Clone, Copy, Debug)]
pub struct Pair<'a> {
    /// User form.
    pub key: &'a [u8],
    /// As the client wrote it.
    pub value: &'a [u8],
    /// When that was committed.
    pub commit_ts: TimeStamp,
}

impl<'a> Reader<'a> {
    /// Iterates row by row. The caller must check the locks in the concurrency manager, and without
    /// `with_locks` also the locks in the engine.
    pub fn rows<'r>(&'r mut self, read: &'r ReadOptions, with_locks: bool) -> Rows<'r, 'a> {
        let walk = None;
        let place = Place::default();
        let seen = 0;
        let meets_newer = false;
        Rows { reader: self, read, with_locks, walk, seen, place, meets_newer, versions: 0 }
    }

    /// Checks the locks in a range whose rows were read without regard to locks. Fails if a lock
    /// blocks the read. Returns true if a lock's value must be used, so that the rows have to be
    /// read again.
    pub fn takes_from_locks(&self, range: &KeyRange, read: &ReadOptions) -> Result<bool, TxnError> {
        let matters =
            |key: &Key, lock: &Lock| !matches!(read.judge(key, lock.clone(), false), Ok(None));
        match self.scan_locks(range, 1, matters)?.locks.pop() {
            Some((key, lock)) => Ok(read.judge(&key, lock, false)?.is_some()),
            None => Ok(false),
        }
    }
}

impl Rows<'_, '_> {
    /// Goes to the first row of a range in user form, in reverse to the last one.
    pub fn begin(&mut self, range: &KeyRange, reverse: bool) -> Result<(), TxnError> {
        let (start, end) = match reverse {
            false => (range.start.clone(), range.end.clone()),
            true => (range.end.clone(), range.start.clone()),
        };
        let scan = Scan { start, end, reverse, ..Scan::default() };
        let bounds = self.reader.scan_bounds(&scan)?;
        self.end_walk();
        self.walk = match bounds.is_empty() {
            true => None,
            false => Some(Walk::begin(self.reader, &bounds, reverse, self.with_locks)?),
        };
        Ok(())
    }

    fn end_walk(&mut self) {
        let steps = self.walk.take().map_or(0, |walk| walk.steps);
        self.versions += steps + u64::from(std::mem::take(&mut self.place.is_on));
    }

    /// The row of a single key, whose lock counts at once. The range at hand ends.
    pub fn get(&mut self, key: &Key) -> Result<Option<Value>, TxnError> {
        self.end_walk();
        self.seen += 1;
        if self.seen.is_multiple_of(256) {
            self.reader.check_interrupt()?;
        }
        self.reader.get(key, self.read)
    }

    /// Looks whether a single key has a lock or a version above the read, for
    /// [`meets_newer`](Self::meets_newer). That costs as much as to get the key.
    pub fn look_for_newer(&mut self, key: &Key) -> Result<(), TxnError> {
        self.versions += self.reader.take_seen();
        self.meets_newer = self.meets_newer
            || self.reader.load_lock(key)?.is_some()
            || self
                .reader
                .seek_write(key, TimeStamp::MAX)?
                .is_some_and(|(ts, _)| ts > self.read.ts);
        self.reader.take_seen();
        Ok(())
    }

    /// Ends the reading, and tells how many versions were looked at: old and deleted ones too.
    pub fn into_versions(mut self) -> u64 {
        self.end_walk();
        self.versions + self.reader.take_seen()
    }

    /// Gives the rows that can be read where they lie to `take`, until that has enough and says so.
    /// Returns whether it did. Else [`Rows::next_row`] finds the next row, or that there is none.
    pub fn each_near(&mut self, take: &mut impl FnMut(Pair<'_>) -> bool) -> Result<bool, TxnError> {
        let Some(walk) = &mut self.walk else { return Ok(false) };
        walk.each_near(self.read, &mut self.place, |pair| {
            self.seen += 1;
            if self.seen.is_multiple_of(256) {
                self.reader.check_interrupt()?;
            }
            Ok(take(pair))
        })
    }

    /// The key of the last row, if it was read where it lies.
    pub fn near_key(&self) -> Option<&[u8]> {
        self.place.is_on.then(|| self.place.user())
    }

    /// Whether a key had a version above the read, or may have had one: a later read of the same
    /// data may then see something else.
    pub fn meets_newer(&self) -> bool {
        self.meets_newer
    }

    /// The next row, `None` behind the last one.
    pub fn next_row(&mut self) -> Result<Option<Row>, TxnError> {
        let Some(walk) = &mut self.walk else { return Ok(None) };
        walk.leave(&mut self.place)?;
        loop {
            self.seen += 1;
            if self.seen.is_multiple_of(256) {
                self.reader.check_interrupt()?;
            }
            let Some(key) = walk.nearest()? else { return Ok(None) };
            self.meets_newer |= walk.reverse || walk.has_version_above(self.read.ts);
            let outcome = match walk.row(self.reader, &key, self.read, false) {
                Ok(None) => None,
                Ok(Some(value)) => Some(Ok(value)),
                Err(TxnError::Key(error)) if matches!(*error, KeyError::Locked(_)) => {
                    Some(Err(error))
                }
                Err(other) => return Err(other),
            };
            walk.pass(&key)?;
            if let Some(outcome) = outcome {
                return Ok(Some(Row { key: key.user().clone(), outcome }));
            }
        }
    }
}
