//! The cursors of a scan, and how they go from key to key.

use base::{KeyRange, TimeStamp, codec};
use bytes::Bytes;
use storage::engine::{Cf, Cursor};

use super::reader::{NEAR_STEPS, damaged, decode_key, decode_lock, decode_write};
use super::{
    BadRecord, Isolation, Key, Pair, ReadOptions, Reader, Value, Write, WriteKind, split_versioned,
};
use crate::TxnError;

/// The key of a row that can be read where it lies, in memory that is used again for the next one.
#[derive(Default)]
pub(super) struct Place {
    /// User form, and zeros up to the end of its last group of eight bytes.
    groups: Vec<u8>,
    length: usize,
    /// Engine form.
    data: Vec<u8>,
    /// The walk still stands there.
    pub(super) is_on: bool,
}

impl Place {
    /// User form.
    #[inline]
    pub(super) fn user(&self) -> &[u8] {
        &self.groups[..self.length]
    }

    /// Goes to the key with this engine form. Returns whether that is another key, `None` if it is
    /// no key. Most keys differ from the one before in the last group of their encoding alone.
    #[inline]
    fn go_to(&mut self, data: &[u8]) -> Option<bool> {
        if let Some((head, [group @ .., marker])) = data.split_last_chunk::<9>()
            && let Some((own_head, [own @ .., own_marker])) = self.data.split_last_chunk_mut::<9>()
            && marker == own_marker
            && u64::from_le_bytes(*group) >> (self.length % 8 * 8) == 0
            && codec::same_bytes(head, own_head)
        {
            *self.groups.last_chunk_mut()? = *group;
            return Some(std::mem::replace(own, *group) != *group);
        }
        self.data.clear();
        self.groups.clear();
        let region = data.get(1..)?;
        codec::decode_bytes_to(region, &mut self.groups).filter(|taken| *taken == region.len())?;
        self.length = self.groups.len();
        self.groups.resize((self.length / 8 + 1) * 8, 0);
        self.data.extend_from_slice(data);
        Some(true)
    }
}

/// Where a scan is.
pub(super) struct Walk<'a> {
    /// `None` if there are none, or they do not matter.
    pub(super) locks: Option<Box<dyn Cursor + 'a>>,
    /// Stands on the newest version of the next key, in reverse on its oldest one.
    pub(super) versions: Box<dyn Cursor + 'a>,
    pub(super) reverse: bool,
    /// The versions that were stepped over.
    pub(super) steps: u64,
}

impl<'a> Walk<'a> {
    pub(super) fn begin(
        reader: &Reader<'a>,
        bounds: &KeyRange,
        reverse: bool,
        with_locks: bool,
    ) -> Result<Self, TxnError> {
        let first = |mut cursor: Box<dyn Cursor + 'a>| {
            if reverse {
                cursor.seek_to_last()?
            } else {
                cursor.seek_to_first()?
            };
            Ok::<_, TxnError>(cursor)
        };
        let locks = match with_locks {
            true => Some(first(reader.cursor(Cf::Lock, bounds)?)?),
            false => None,
        };
        Ok(Self { locks, versions: first(reader.cursor(Cf::Write, bounds)?)?, reverse, steps: 0 })
    }

    /// Goes to the next version in the walk's direction.
    #[inline]
    fn step(&mut self) -> Result<bool, TxnError> {
        self.steps += 1;
        Ok(if self.reverse { self.versions.prev()? } else { self.versions.next()? })
    }

    pub(super) fn lock_key(&self) -> Option<&[u8]> {
        key_of(self.locks.as_deref())
    }

    /// Gives `take` the next rows that can be read where they lie, until that has enough and says
    /// so; returns whether it did. Such a row has no lock, and its newest version is a short value
    /// that the read sees. Its key goes into `place`, and the row before is left behind.
    #[inline]
    pub(super) fn each_near(
        &mut self,
        read: &ReadOptions,
        place: &mut Place,
        mut take: impl FnMut(Pair<'_>) -> Result<bool, TxnError>,
    ) -> Result<bool, TxnError> {
        if self.reverse || read.isolation == Isolation::RcCheckTs {
            return Ok(false);
        }
        loop {
            let was_on = std::mem::take(&mut place.is_on);
            self.steps += u64::from(was_on);
            let versions = &mut self.versions;
            let pair = match was_on {
                true => versions.next_pair()?,
                false => versions.valid().then(|| (versions.key(), versions.value())),
            };
            let Some((version, record)) = pair else { return Ok(false) };
            let bad = |cause| damaged(Cf::Write, version, cause);
            let (data, commit_ts) = split_versioned(version).map_err(bad)?;
            if !place.go_to(data).ok_or_else(|| bad(BadRecord::Key))? && was_on {
                self.pass(&decode_key(Cf::Write, &place.data)?)?;
                continue;
            }
            let is_locked = key_of(self.locks.as_deref()).is_some_and(|lock| lock <= data);
            if is_locked || commit_ts > read.ts {
                return Ok(false);
            }
            let Some(value) = Write::plain_value(record) else { return Ok(false) };
            place.is_on = true;
            if take(Pair { key: place.user(), value, commit_ts })? {
                return Ok(true);
            }
        }
    }

    /// Leaves the row behind that [`each_near`](Self::each_near) has found, if it stands on one.
    pub(super) fn leave(&mut self, place: &mut Place) -> Result<(), TxnError> {
        let is_same = std::mem::take(&mut place.is_on)
            && self.step()?
            && split_versioned(self.versions.key()).is_ok_and(|(data, _)| data == place.data);
        if is_same {
            self.pass(&decode_key(Cf::Write, &place.data)?)?;
        }
        Ok(())
    }

    /// The next key that has a lock or a version.
    pub(super) fn nearest(&self) -> Result<Option<Key>, TxnError> {
        let version = match self.versions.valid() {
            true => {
                let place = self.versions.key();
                let split = split_versioned(place);
                Some(split.map_err(|cause| damaged(Cf::Write, place, cause))?.0)
            }
            false => None,
        };
        let nearest = match (self.lock_key(), version) {
            (None, other) | (other, None) => other,
            (Some(a), Some(b)) => Some(if (a < b) != self.reverse { a } else { b }),
        };
        nearest.map(|data| decode_key(Cf::Write, data)).transpose()
    }

    /// Whether the version at hand, the newest of its key, is above a timestamp.
    pub(super) fn has_version_above(&self, ts: TimeStamp) -> bool {
        self.versions.valid()
            && split_versioned(self.versions.key()).is_ok_and(|(_, commit_ts)| commit_ts > ts)
    }

    /// The value that the read sees for `key`, which is the nearest key.
    pub(super) fn row(
        &mut self,
        reader: &mut Reader<'a>,
        key: &Key,
        read: &ReadOptions,
        key_only: bool,
    ) -> Result<Option<Value>, TxnError> {
        if self.lock_key() == Some(key.data()) {
            let cursor = self.locks.as_ref().expect("it has a key");
            let lock = decode_lock(cursor.key(), cursor.value())?;
            if let Some(lock) = read.judge(key, lock, false)? {
                return reader.accessed_value(key, &lock, key_only);
            }
        }
        if !self.versions.valid() || !key.is_of(self.versions.key()) {
            return Ok(None);
        }
        if read.isolation == Isolation::RcCheckTs {
            return reader.visible_value(key, read, key_only);
        }
        let near = if self.reverse {
            self.near_from_oldest(key, read)?
        } else {
            self.near_from_newest(key, read)?
        };
        let (commit_ts, write) = match near {
            Near::Unknown => return reader.visible_value(key, read, key_only),
            Near::Nothing => return Ok(None),
            Near::Change(commit_ts, write) => (commit_ts, write),
        };
        if write.kind != WriteKind::Put || !write.passes_gc_fence(read.ts) {
            return Ok(None);
        }
        let value = if key_only { Bytes::new() } else { reader.load_value(key, &write)? };
        Ok(Some(Value { value, commit_ts }))
    }

    /// Looks at a few versions from the newest down for the change that the read sees.
    pub(super) fn near_from_newest(
        &mut self,
        key: &Key,
        read: &ReadOptions,
    ) -> Result<Near, TxnError> {
        for _ in 0..NEAR_STEPS {
            let (commit_ts, write) = decode_write(&*self.versions)?;
            if commit_ts <= read.ts && write.kind.is_change() {
                return Ok(Near::Change(commit_ts, write));
            }
            if !self.step()? || !key.is_of(self.versions.key()) {
                return Ok(Near::Nothing);
            }
        }
        Ok(Near::Unknown)
    }

    /// The same from the oldest up.
    fn near_from_oldest(&mut self, key: &Key, read: &ReadOptions) -> Result<Near, TxnError> {
        let mut best = Near::Nothing;
        for _ in 0..NEAR_STEPS {
            let (commit_ts, write) = decode_write(&*self.versions)?;
            if commit_ts > read.ts {
                return Ok(best);
            }
            if write.kind.is_change() {
                best = Near::Change(commit_ts, write);
            }
            if !self.step()? || !key.is_of(self.versions.key()) {
                return Ok(best);
            }
        }
        Ok(Near::Unknown)
    }

    /// Leaves `key` behind on both sides.
    pub(super) fn pass(&mut self, key: &Key) -> Result<(), TxnError> {
        if self.lock_key() == Some(key.data()) {
            let cursor = self.locks.as_mut().expect("it has a key");
            if self.reverse {
                cursor.prev()?
            } else {
                cursor.next()?
            };
        }
        for _ in 0..NEAR_STEPS {
            if !self.versions.valid() || !key.is_of(self.versions.key()) {
                return Ok(());
            }
            self.step()?;
        }
        let cursor = &mut self.versions;
        if cursor.valid() && key.is_of(cursor.key()) {
            if self.reverse {
                cursor.seek_for_prev(key.data())?;
            } else {
                // The key's oldest possible version; a zero byte more is behind it.
                let mut behind = key.versioned_data(TimeStamp(0));
                behind.push(0);
                cursor.seek(&behind)?;
            }
        }
        Ok(())
    }
}

/// The key that a cursor stands on.
#[inline]
fn key_of<'c>(cursor: Option<&'c (dyn Cursor + '_)>) -> Option<&'c [u8]> {
    cursor.filter(|cursor| cursor.valid()).map(|cursor| cursor.key())
}

/// The result of checking the nearest few versions.
pub(super) enum Near {
    /// The change that the read sees.
    Change(TimeStamp, Write),
    /// The read sees no change.
    Nothing,
    /// The change, if any, is further away.
    Unknown,
}
