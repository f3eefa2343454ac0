//! The source from which a plan reads its rows.

use base::KeyRange;
use bytes::Bytes;
use coprocessor::{Error, Pair, Source, TakeFound};
use proto::kvrpcpb::ScanDetailV2;
use txn::TxnError;
use txn::mvcc::{Key, Rows};
use txn::wire::requests::region_range;

use super::limits::PlanLimits;
use super::neighbours::Neighbours;
use super::{Plan, joined};

/// The rows of a reader, without what their keys have before the table.
pub(super) struct Pairs<'r, 'a> {
    rows: Rows<'r, 'a>,
    plan: &'r Plan,
    /// Ranges that were begun, and which way; all but the last one are read to their ends.
    begun: Vec<(KeyRange, bool)>,
    /// The last row, if it is not read where it lies.
    current: Option<(Bytes, Bytes)>,
    limits: &'r PlanLimits<'a>,
    neighbours: Option<Neighbours<'r>>,
    seen: ScanDetailV2,
}

/// The reading that a plan has done.
pub(super) struct Reading {
    /// The ranges whose locks are still to be looked at, in region form.
    pub(super) passed: Vec<KeyRange>,
    /// A key had a version above the read, or may have had one.
    pub(super) meets_newer: bool,
}

impl<'r, 'a> Pairs<'r, 'a> {
    pub(super) fn new(
        rows: Rows<'r, 'a>,
        plan: &'r Plan,
        limits: &'r PlanLimits<'a>,
        neighbours: Option<Neighbours<'r>>,
    ) -> Self {
        let seen = ScanDetailV2::default();
        Self { rows, plan, begun: Vec::new(), current: None, limits, neighbours, seen }
    }

    /// The last range is cut at the last row read. Clients charge a resource group for the bytes
    /// that are `seen`, and show the versions.
    pub(super) fn finish(mut self, seen: &mut ScanDetailV2) -> Reading {
        let last = self.rows.near_key().or(self.current.as_ref().map(|(key, _)| &key[..]));
        if let (Some(key), Some((range, reverse))) = (last, self.begun.last_mut()) {
            match reverse {
                true => range.start = Bytes::copy_from_slice(key),
                false => range.end = [key, &[0]].concat().into(),
            }
        }
        let passed = self.begun.iter().map(|(range, _)| region_range(&range.start, &range.end));
        let meets_newer = self.rows.meets_newer();
        self.seen.total_versions += self.rows.into_versions();
        *seen = self.seen;
        Reading { passed: passed.collect(), meets_newer }
    }
}

/// Counts a visible pair, and gives it the form in which plans read it.
#[inline]
fn counted<'p>(pair: txn::mvcc::Pair<'p>, prefix: usize, seen: &mut ScanDetailV2) -> Pair<'p> {
    seen.processed_versions += 1;
    seen.processed_versions_size += (pair.key.len() + pair.value.len()) as u64;
    Pair { key: &pair.key[prefix..], value: pair.value, commit_ts: pair.commit_ts.0 }
}

fn pair<'p>(key: &'p Key, found: &'p txn::mvcc::Value) -> txn::mvcc::Pair<'p> {
    txn::mvcc::Pair { key: key.user(), value: &found.value, commit_ts: found.commit_ts }
}

impl Source for Pairs<'_, '_> {
    fn begin(&mut self, range: &KeyRange, reverse: bool) -> Result<(), Error> {
        let range = KeyRange {
            start: joined(&self.plan.prefix, &range.start),
            end: joined(&self.plan.prefix, &range.end),
        };
        self.current = None;
        self.rows.begin(&range, reverse).map_err(|reason| self.limits.stop(reason))?;
        self.begun.push((range, reverse));
        Ok(())
    }

    fn each(
        &mut self,
        take: &mut dyn FnMut(Pair<'_>) -> Result<bool, Error>,
    ) -> Result<bool, Error> {
        self.limits.pause();
        let prefix = self.plan.prefix.len();
        loop {
            self.current = None;
            let mut taken = Ok(false);
            let near = self.rows.each_near(&mut |pair| {
                let outcome = take(counted(pair, prefix, &mut self.seen));
                let is_enough = !matches!(outcome, Ok(false));
                if is_enough {
                    taken = outcome;
                }
                is_enough
            });
            if near.map_err(|reason| self.limits.stop(reason))? {
                return taken;
            }
            let Some(pair) = self.next()? else { return Ok(false) };
            if take(pair)? {
                return Ok(true);
            }
        }
    }

    fn get(
        &mut self,
        key: &Bytes,
        take: &mut dyn FnMut(Pair<'_>) -> Result<bool, Error>,
    ) -> Result<bool, Error> {
        self.limits.pause();
        self.current = None;
        let key = Key::new(joined(&self.plan.prefix, key));
        let stop = |reason| self.limits.stop(reason);
        if self.plan.kept_version.is_some() {
            self.rows.look_for_newer(&key).map_err(stop)?;
        }
        let Some(found) = self.rows.get(&key).map_err(stop)? else { return Ok(false) };
        take(counted(pair(&key, &found), self.plan.prefix.len(), &mut self.seen))
    }

    fn look_up(&mut self, keys: &[Bytes], take: &mut TakeFound<'_>) -> Result<(), Error> {
        // Rows of other regions may have to be read from files.
        let neighbours = self.neighbours.ok_or_else(|| self.limits.stop(TxnError::Interrupted))?;
        let prefix = &self.plan.prefix;
        let keys: Vec<Key> = keys.iter().map(|key| Key::new(joined(prefix, key))).collect();
        let versions = neighbours.get_each(&keys, |key, found| {
            coprocessor::Limits::time(self.limits)?;
            take(found.map(|found| counted(pair(key, found), prefix.len(), &mut self.seen)))
        })?;
        self.seen.total_versions += versions;
        Ok(())
    }

    /// The next row, which is not read where it lies.
    fn next(&mut self) -> Result<Option<Pair<'_>>, Error> {
        self.current = None;
        let row = match self.rows.next_row() {
            Ok(Some(row)) => row,
            Ok(None) => return Ok(None),
            Err(reason) => return Err(self.limits.stop(reason)),
        };
        match row.outcome {
            Ok(found) => {
                let (key, value) = self.current.insert((row.key, found.value));
                let pair = txn::mvcc::Pair { key, value, commit_ts: found.commit_ts };
                Ok(Some(counted(pair, self.plan.prefix.len(), &mut self.seen)))
            }
            Err(locked) => Err(self.limits.stop(TxnError::Key(locked))),
        }
    }
}
