//! One subscription: its options, the changes that a scan or an entry has for it, and its end.

use std::sync::Arc;

use base::{Index, KeyRange, Region, Term, TimeStamp, codec};
use bytes::Bytes;
use node::errors::region_error;
use proto::errorpb;
use proto::pontoonpb::Rewrite;
use storage::engine::{Cf, Snapshot};
use store::taps::EntryWrites;
use store::{RegionError, Write};
use txn::TxnError;
use txn::changes::raw::RawChanges;
use txn::changes::{Commit, OpenLocks, Record, sweep, sweep_newer};
use txn::mvcc::{Reader, split_versioned};

/// The choices of a subscriber's client.
#[derive(Clone, Copy)]
pub(crate) struct Options {
    pub(crate) old_values: bool,
    /// Deleted and imported ranges are reported.
    pub(crate) rewrites: bool,
    /// Later changes are left out.
    pub(crate) until: TimeStamp,
}

/// Why a subscription has ended.
pub(crate) enum End {
    /// The client shall subscribe again, perhaps elsewhere.
    Region(Box<errorpb::Error>),
    /// The subscriber has fallen behind, and shall subscribe again.
    Congested,
    /// Changes that the client wants are gone for good.
    TooOld(String),
}

impl From<RegionError> for End {
    fn from(error: RegionError) -> Self {
        Self::Region(Box::new(region_error(&error)))
    }
}

/// A value may be missing because its range was just deleted. Lasting damage stalls the client,
/// which shows the text.
impl From<TxnError> for End {
    fn from(error: TxnError) -> Self {
        busy(error.to_string())
    }
}

pub(crate) fn busy(reason: impl Into<String>) -> End {
    RegionError::ServerIsBusy { reason: reason.into() }.into()
}

pub(crate) struct Subscription {
    /// As at the cut. Its flashback is kept current.
    pub(crate) region: Region,
    pub(crate) term: Term,
    pub(crate) range: KeyRange,
    /// The last entry in the scan's snapshot.
    pub(crate) cut: Index,
    pub(crate) after: TimeStamp,
    pub(crate) resolved: TimeStamp,
    pub(crate) locks: OpenLocks,
    pub(crate) is_caught_up: bool,
    /// Keys that got records at or below the resolved timestamp, as by a restore.
    pub(crate) late: Option<KeyRange>,
    pub(crate) raw: Option<RawChanges>,
}

/// The one scan that is under way.
pub(crate) struct Scan {
    pub(crate) id: u64,
    pub(crate) snapshot: Arc<dyn Snapshot>,
    /// `write`, and for raw keys `default` afterwards.
    pub(crate) cf: Cf,
    pub(crate) rest: KeyRange,
}

impl Subscription {
    pub(crate) fn is_idle(&self) -> bool {
        let is_open = !self.locks.is_empty() || self.region.flashback.is_some();
        !is_open && self.late.is_none() && self.raw.is_none()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.locks.bytes() + self.raw.as_ref().map_or(0, RawChanges::bytes)
    }

    /// Shows `found` the change of each row, if any, until `found` declines more. Returns the key
    /// of the next row.
    pub(crate) fn scan(
        &mut self,
        Scan { snapshot, cf, rest, .. }: &Scan,
        Options { old_values, until, .. }: Options,
        mut found: impl FnMut(Option<Commit>) -> bool,
    ) -> Result<Option<Bytes>, TxnError> {
        let (mut reader, mut has_room) = (Reader::new(&**snapshot, &self.region), true);
        let (after, is_raw) = (self.after, self.raw.is_some());
        let visit = |key: &[u8], value: &[u8]| {
            if !has_room {
                return Ok(false);
            }
            has_room = found(match &mut self.raw {
                Some(raw) => raw.of_row(&**snapshot, *cf, key, value)?,
                None if split_versioned(key).is_ok_and(|(_, ts)| ts > until) => None,
                None => {
                    let record = Record::of(key, value, after)?;
                    record.map(|record| record.load(&mut reader, old_values)).transpose()?
                }
            });
            Ok(true)
        };
        match is_raw {
            true => sweep(&**snapshot, *cf, rest, visit),
            false => sweep_newer(&**snapshot, rest, after, visit),
        }
    }

    /// Follows the locks of an entry, and shows `found` its commits.
    pub(crate) fn take(
        &mut self,
        writes: &EntryWrites,
        mut found: impl FnMut(Record),
    ) -> Result<(), End> {
        for write in writes.iter() {
            match write {
                Write::Put { cf: Cf::Lock, key, value } if self.range.contains(key) => {
                    self.locks.put(key, value);
                }
                Write::Delete { cf: Cf::Lock, key } => self.locks.delete(key),
                Write::DeleteRange { cf: Cf::Lock, start, end } => {
                    let deleted =
                        self.range.intersect(&KeyRange::new(start.to_vec(), end.to_vec()));
                    if !deleted.is_empty() && !self.locks.delete_range(start, end) {
                        return Err(busy("a range was deleted among many locks"));
                    }
                }
                Write::Put { cf: Cf::Default, key, value } => self.take_raw(key, Some(value)),
                Write::Delete { cf: Cf::Default, key } => self.take_raw(key, None),
                Write::Put { cf: Cf::Write, key, value } if self.range.contains(key) => {
                    match Record::of(key, value, self.after)? {
                        Some(record) if record.commit_ts() > self.resolved => found(record),
                        Some(record) if !record.may_be_repeated() => self.note_late(record.key()),
                        _ => {}
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn take_raw(&mut self, key: &[u8], stored: Option<&[u8]>) {
        if let Some(raw) = self.raw.as_mut().filter(|_| self.range.contains(key)) {
            raw.push(key, stored);
        }
    }

    fn note_late(&mut self, key: &[u8]) {
        let [start, end] =
            [key, &[key, &[0]].concat()].map(|key| Bytes::from(codec::encode_bytes(key)));
        self.late = Some(match self.late.take() {
            Some(late) => KeyRange::new(late.start.min(start), late.end.max(end)),
            None => KeyRange::new(start, end),
        });
    }

    /// Reports the parts of `rewrites` that lie in the range, and the late records.
    pub(crate) fn report_rewrites(&mut self, rewrites: &[Rewrite], out: &mut Vec<Rewrite>) {
        let timestamp = self.resolved.0 + 1;
        let late = self.late.take().map(|KeyRange { start, end }| Rewrite {
            start,
            end,
            timestamp,
            is_deletion: false,
        });
        for rewrite in late.iter().chain(rewrites) {
            let range =
                KeyRange::new(rewrite.start.clone(), rewrite.end.clone()).intersect(&self.range);
            if !range.is_empty() {
                out.push(Rewrite { start: range.start, end: range.end, ..*rewrite });
            }
        }
    }
}
