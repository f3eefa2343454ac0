//! Walking over keys in order.

use base::KeyRange;

use super::EngineError;

/// Bytes at the end of a key of family `write` that tell its versions apart.
const VERSION_BYTES: usize = 8;

/// The part of a key of family `write` that all its versions share.
pub(super) fn without_version(key: &[u8]) -> &[u8] {
    &key[..key.len().saturating_sub(VERSION_BYTES)]
}

/// Whether a key is long enough to have a version. Raw clients may write any key.
pub(super) fn has_version(key: &[u8]) -> bool {
    key.len() > VERSION_BYTES
}

/// The bounds and read settings of a cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IterOptions {
    /// The visible keys. The cursor never moves outside this range.
    pub range: KeyRange,
    /// Whether to cache the blocks that the cursor reads. Turn off for large scans, which would
    /// evict the blocks that point reads need.
    pub fill_cache: bool,
    /// Bytes to read ahead from files. Zero: the engine finds out from the pattern of access.
    pub readahead_bytes: usize,
    /// For family `write`, and for `seek` and `next` alone: the cursor sees only the versions of
    /// the key last sought. A file without that key then costs no read of its blocks.
    pub only_versions: bool,
}

impl Default for IterOptions {
    fn default() -> Self {
        Self { range: KeyRange::all(), fill_cache: true, readahead_bytes: 0, only_versions: false }
    }
}

impl IterOptions {
    /// Reads the keys of `range` through the cache.
    pub fn within(range: KeyRange) -> Self {
        Self { range, ..Self::default() }
    }

    /// Reads all keys of `range` once: past the cache, and many blocks with a system call.
    pub fn sweep(range: KeyRange) -> Self {
        Self { fill_cache: false, readahead_bytes: 256 << 10, ..Self::within(range) }
    }
}

/// A key and its value, where they lie in the engine.
pub type KeyValue<'a> = (&'a [u8], &'a [u8]);

/// A place in the sequence of keys of one family of a [`Snapshot`](super::Snapshot).
///
/// A cursor is either positioned on a key (valid) or invalid. Every method that moves the cursor
/// returns whether it is valid. An invalid cursor stays invalid on `next` and `prev`; only a seek
/// makes it valid again.
pub trait Cursor: Send {
    /// Goes to the first key at or after `key`.
    fn seek(&mut self, key: &[u8]) -> Result<bool, EngineError>;

    /// Goes to the last key at or before `key`.
    fn seek_for_prev(&mut self, key: &[u8]) -> Result<bool, EngineError>;

    /// Goes to the first key.
    fn seek_to_first(&mut self) -> Result<bool, EngineError>;

    /// Goes to the last key.
    fn seek_to_last(&mut self) -> Result<bool, EngineError>;

    /// Goes to the next key.
    fn next(&mut self) -> Result<bool, EngineError>;

    /// The same, and returns the key and its value. A long scan is faster this way.
    fn next_pair(&mut self) -> Result<Option<KeyValue<'_>>, EngineError> {
        Ok(self.next()?.then(|| (self.key(), self.value())))
    }

    /// Goes to the previous key.
    fn prev(&mut self) -> Result<bool, EngineError>;

    /// Whether it stands on a key.
    fn valid(&self) -> bool;

    /// The key it stands on. It must be valid.
    fn key(&self) -> &[u8];

    /// The value of that key. It must be valid.
    fn value(&self) -> &[u8];
}
