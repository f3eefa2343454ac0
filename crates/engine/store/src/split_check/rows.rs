//! All data of a region in one order of user keys.
//!
//! ```text
//!   family    key in the engine                     user key as regions know it
//!   lock      z  encoded(k)                         encoded(k)
//!   default   z  encoded(k) ~start timestamp        encoded(k)
//!   write     z  encoded(k) ~commit timestamp       encoded(k)
//!   default   z  k                                  k                (raw keys, not encoded)
//! ```
//!
//! An encoded key followed by eight bytes is counted as that encoded key. A raw key may have this
//! form by chance; it is then counted with its neighbours, which does no harm.

use base::{KeyRange, Region, TimeStamp, user_key};
use bytes::Bytes;
use storage::engine::{Cf, Cursor, EngineError, IterOptions, Snapshot};
use storage::keys;

/// Bytes of a timestamp behind an encoded key.
const TIMESTAMP_LEN: usize = 8;

/// Bytes that a scan over a region reads ahead.
const READAHEAD_BYTES: usize = 256 << 10;

/// The commit timestamp of a record, by its key in the region. `None` for a raw key.
pub(crate) fn record_ts(key: &[u8]) -> Option<TimeStamp> {
    let (encoded, ts) = key.split_last_chunk::<TIMESTAMP_LEN>()?;
    (user_key(key) == encoded).then_some(TimeStamp(!u64::from_be_bytes(*ts)))
}

/// Whether the store holds no data of transactions.
pub fn holds_raw_alone(snapshot: &dyn Snapshot) -> Result<bool, EngineError> {
    // The regions of clients have a common prefix.
    let (start, end) = keys::data_range(base::RegionId(1), &KeyRange::all());
    // Few stores of transactions hold locks now, and a search for one passes all that are deleted.
    for cf in [Cf::Write, Cf::Lock] {
        let range = KeyRange::new(start.clone(), end.clone());
        let options = IterOptions { fill_cache: false, ..IterOptions::within(range) };
        if snapshot.iter(cf, options)?.seek_to_first()? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Walks over the entries of a region, all families in one order of keys.
pub(super) struct Rows<'a> {
    cursors: Vec<Box<dyn Cursor + 'a>>,
}

impl<'a> Rows<'a> {
    /// From the first entry of `range` on, which lies in `region`.
    pub(super) fn open(
        snapshot: &'a dyn Snapshot,
        region: &Region,
        range: &KeyRange,
    ) -> Result<Self, EngineError> {
        let (start, end) = keys::data_range(region.id, range);
        let range = KeyRange::new(start, end);
        let mut cursors = Vec::with_capacity(Cf::DATA.len());
        for cf in Cf::DATA {
            let options = IterOptions {
                fill_cache: false,
                readahead_bytes: READAHEAD_BYTES,
                ..IterOptions::within(range.clone())
            };
            let mut cursor = snapshot.iter(cf, options)?;
            if cursor.seek_to_first()? {
                cursors.push(cursor);
            }
        }
        Ok(Self { cursors })
    }

    /// The user key of the first entry at or behind `key`, which is in the form of regions.
    pub(super) fn key_from(&mut self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let key = keys::data_key(key);
        for cursor in &mut self.cursors {
            cursor.seek(&key)?;
        }
        let mut found = None;
        self.each(|key, _| {
            found = Some(Bytes::copy_from_slice(key));
            false
        })?;
        Ok(found)
    }

    /// Calls `visit` with the key, as regions know it, and the size of each entry until it says
    /// `false` or there are no more.
    pub(super) fn each(
        &mut self,
        mut visit: impl FnMut(&[u8], u64) -> bool,
    ) -> Result<(), EngineError> {
        loop {
            let first = self.cursors.iter_mut().filter(|cursor| cursor.valid());
            let Some(cursor) = first.min_by(|a, b| a.key().cmp(b.key())) else { return Ok(()) };
            let key = keys::origin_key(cursor.key()).expect("the range has the prefix");
            let size = (key.len() + cursor.value().len()) as u64;
            if !visit(user_key(key), size) {
                return Ok(());
            }
            cursor.next()?;
        }
    }
}
