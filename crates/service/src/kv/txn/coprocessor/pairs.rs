//! The source from which a plan reads its rows.

use base::KeyRange;
use bytes::Bytes;
use coprocessor::{Error, Pair, Source};
use txn::TxnError;
use txn::mvcc::Rows;
use txn::wire::requests::region_range;

use super::joined;
use super::limits::PlanLimits;

/// The rows of a reader, without what their keys have before the table.
pub(super) struct Pairs<'r, 'a> {
    pub(super) rows: Rows<'r, 'a>,
    prefix: &'r Bytes,
    /// Ranges that were begun, and which way; all but the last one are read to their ends.
    begun: Vec<(KeyRange, bool)>,
    /// The last row, if it is not read where it lies.
    current: Option<(Bytes, Bytes)>,
    limits: &'r PlanLimits<'a>,
}

impl<'r, 'a> Pairs<'r, 'a> {
    pub(super) fn new(rows: Rows<'r, 'a>, prefix: &'r Bytes, limits: &'r PlanLimits<'a>) -> Self {
        Self { rows, prefix, begun: Vec::new(), current: None, limits }
    }

    /// The ranges read, in region form; the last range is cut at the last row read.
    pub(super) fn passed(mut self) -> Vec<KeyRange> {
        let last = self.rows.near_key().or(self.current.as_ref().map(|(key, _)| &key[..]));
        if let (Some(key), Some((range, reverse))) = (last, self.begun.last_mut()) {
            match reverse {
                true => range.start = Bytes::copy_from_slice(key),
                false => range.end = [key, &[0]].concat().into(),
            }
        }
        self.begun.iter().map(|(range, _)| region_range(&range.start, &range.end)).collect()
    }
}

impl Source for Pairs<'_, '_> {
    fn begin(&mut self, range: &KeyRange, reverse: bool) -> Result<(), Error> {
        let range = KeyRange {
            start: joined(self.prefix, &range.start),
            end: joined(self.prefix, &range.end),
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
        let prefix = self.prefix.len();
        loop {
            self.current = None;
            let mut taken = Ok(false);
            let near = self.rows.each_near(&mut |pair| {
                let key = &pair.key[prefix..];
                let commit_ts = pair.commit_ts.0;
                taken = take(Pair { key, value: pair.value, commit_ts });
                !matches!(taken, Ok(false))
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
                let key = &key[self.prefix.len()..];
                Ok(Some(Pair { key, value, commit_ts: found.commit_ts.0 }))
            }
            Err(locked) => Err(self.limits.stop(TxnError::Key(locked))),
        }
    }
}
