//! Which records are garbage: a walk over family `write` in key order.

use std::sync::Arc;

use base::{TimeStamp, is_border};
use storage::engine::{Fate, GarbageWalk, Gone};
use storage::keys;

use super::SafePoints;
use super::expired::Expired;
use crate::mvcc::{Write, WriteKind, split_versioned};

/// The state of a walk: of the key it is at, whether a newer change at or below its safe point was
/// met. That a record is missing from the walk makes it leave more, never less.
#[derive(Debug)]
pub struct Walk {
    points: Arc<SafePoints>,
    /// Garbage in family `default`.
    expired: Option<Expired>,
    /// The key whose records it is at, engine form.
    key: Vec<u8>,
    safe_point: TimeStamp,
    change_met: bool,
    /// Commit timestamp of the last change of the key that stays.
    cover: Option<TimeStamp>,
}

impl Walk {
    /// Before the first key.
    pub fn new(points: Arc<SafePoints>) -> Self {
        let key = Vec::new();
        let safe_point = TimeStamp(0);
        Self { points, expired: None, key, safe_point, change_met: false, cover: None }
    }

    /// Makes the walk treat the `expired` raw values as garbage too.
    pub(super) fn with_expired(self, expired: Option<Expired>) -> Self {
        Self { expired, ..self }
    }

    /// Whether `key` (engine form, with its timestamp) is a version of the walk's current key.
    pub(super) fn is_at(&self, key: &[u8]) -> bool {
        split_versioned(key).is_ok_and(|(key, _)| key == self.key)
    }

    /// From which safe point on a record that stays is garbage, if nothing more is written: `None`
    /// if it stays for ever. To be asked of all that stay, right after their [`fate`](Self::fate).
    pub(super) fn goes_at(&mut self, key: &[u8], value: &[u8]) -> Option<TimeStamp> {
        let (_, commit_ts) = split_versioned(key).ok()?;
        let write = Write::decode(value).ok()?;
        let cover = match write.kind.is_change() {
            true => self.cover.replace(commit_ts),
            false => self.cover,
        };
        match write.kind {
            WriteKind::Put => cover.or(write.gc_fence.filter(|fence| fence.0 != 0)),
            _ => Some(commit_ts),
        }
    }

    /// Whether a record of family `write` has its value in family `default`.
    pub(super) fn has_long_value(value: &[u8]) -> bool {
        Write::decode(value).is_ok_and(|write| write.has_long_value())
    }

    /// Decides the fate of a record. Data that is not a valid record stays.
    pub fn fate(&mut self, key: &[u8], value: &[u8]) -> Fate {
        if key.first() != Some(&keys::DATA_PREFIX) {
            return Fate::Stays;
        }
        let Ok((data @ [_, ..], commit_ts)) = split_versioned(key) else { return Fate::Stays };
        if data != self.key {
            // Raw calls may write to this family too, and their keys are not encoded.
            if !is_border(&data[1..]) {
                return Fate::Stays;
            }
            self.key.clear();
            self.key.extend_from_slice(data);
            self.safe_point = self.points.of(data);
            self.change_met = false;
            self.cover = None;
        }
        if commit_ts > self.safe_point {
            return Fate::Stays;
        }
        let Ok(write) = Write::decode(value) else { return Fate::Stays };
        if commit_ts == self.safe_point {
            self.change_met |= write.kind.is_change();
            return Fate::Stays;
        }
        let newest = write.kind.is_change() && !self.change_met;
        self.change_met |= write.kind.is_change();
        let is_visible = write.kind == WriteKind::Put && write.passes_gc_fence(self.safe_point);
        if newest && is_visible {
            return Fate::Stays;
        }
        let value = write.has_long_value().then(|| {
            let mut place = data.to_vec();
            place.extend_from_slice(&(!write.start_ts.0).to_be_bytes());
            place
        });
        Fate::Goes(Gone { hides_older: newest, value })
    }
}

impl GarbageWalk for Walk {
    fn next(&mut self, key: &[u8], value: &[u8]) -> Fate {
        self.fate(key, value)
    }

    fn drops_value(&self, key: &[u8], value: &[u8]) -> bool {
        self.expired.is_some_and(|expired| expired.contain(key, value))
    }

    fn expires(&self, key: &[u8], value: &[u8]) -> bool {
        self.expired.is_some_and(|expired| expired.will_contain(key, value))
    }
}
