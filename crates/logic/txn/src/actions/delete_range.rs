//! Deleting whole ranges, with no regard to transactions: of dropped tables and the like.

use base::{KeyRange, RegionId, limits};
use bytes::Bytes;
use storage::engine::Cf;
use storage::keys;

use super::{Changes, Outcome};
use crate::api_version::check_deleted_range;
use crate::mvcc::{Key, Reader};
use crate::{Mutation, RequestError, TxnError};

/// Removes all versions and locks of a range of one region, through its log.
#[derive(Clone, Debug)]
pub struct DeleteRange {
    /// First key that goes, user form. Empty: from the first one.
    pub start: Bytes,
    /// First key that stays, user form. Must not be empty.
    pub end: Bytes,
    /// Replicate the command, delete nothing.
    pub notify_only: bool,
}

impl DeleteRange {
    /// Refused if the range has no end, or is not all in the region.
    pub fn run(&self, reader: &Reader<'_>) -> Result<Outcome<()>, TxnError> {
        check_bounds(&self.start, &self.end)?;
        let range = &reader.region().range;
        let asked = region_range(&self.start, &self.end);
        if !range.covers(&asked) {
            let outside = if asked.start < range.start { asked.start } else { asked.end };
            return Err(TxnError::KeyNotInRegion { key: outside });
        }
        let mut changes = Changes::default();
        if !self.notify_only {
            let start = &asked.start;
            let end = &asked.end;
            changes.writes.extend(Cf::DATA.map(|cf| Mutation::DeleteRange {
                cf,
                start: start.clone(),
                end: end.clone(),
            }));
        }
        Ok(Outcome { reply: (), changes })
    }
}

/// The range, in region form, that UnsafeDestroyRange is to remove. The bounds are user keys and
/// must both be given: the command asks neither regions nor transactions, so a bound that was left
/// out by mistake would cost all data of the store.
pub fn destroyed_range(start: &Bytes, end: &Bytes) -> Result<KeyRange, RequestError> {
    if start.is_empty() {
        return Err(RequestError::DeleteRangeWithout("start"));
    }
    check_bounds(start, end)?;
    Ok(region_range(start, end))
}

fn check_bounds(start: &Bytes, end: &Bytes) -> Result<(), RequestError> {
    if end.is_empty() {
        return Err(RequestError::DeleteRangeWithout("end"));
    }
    // The engine keeps the bounds in memory, many times over, until the range is compacted.
    match start.len().max(end.len()) {
        size if size > limits::KEY_SIZE_MAX => Err(RequestError::KeyTooLarge { size }),
        _ => check_deleted_range(start, end),
    }
}

/// The ranges of a store's engine that belong to a [`destroyed_range`], whatever the regions:
/// engine form, end never empty. Locks that are only in memory go too, by key: the caller asks each
/// region's structures for those in the range.
///
/// Whole table files may be dropped from `default` and `write`. Not from `lock`, where which keys
/// of the range are left must be certain: a lock that comes back would be taken for somebody's.
pub fn destroyed_ranges(range: &KeyRange) -> [(Cf, KeyRange); Cf::DATA.len()] {
    assert!(!range.start.is_empty() && range.start < range.end, "the bounds were checked");
    // Any region but the system region: their data share one prefix.
    let any = RegionId(RegionId::SYSTEM.0.wrapping_add(1));
    let (start, end) = keys::data_range(any, range);
    Cf::DATA.map(|cf| (cf, KeyRange::new(start.clone(), end.clone())))
}

fn region_range(start: &Bytes, end: &Bytes) -> KeyRange {
    let bound = |user: &Bytes| {
        if user.is_empty() { Bytes::new() } else { Key::new(user.clone()).region() }
    };
    KeyRange::new(bound(start), bound(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_is_no_longer_than_a_key() {
        let destroy = |size| destroyed_range(&"a".into(), &vec![b'z'; size].into()).map(drop);
        let size = limits::KEY_SIZE_MAX + 1;
        assert_eq!(destroy(size - 1), Ok(()));
        assert_eq!(destroy(size), Err(RequestError::KeyTooLarge { size }));
    }
}
