//! Garbage: records without a reader, which an engine drops when it rewrites files.
//!
//! This crate does not define garbage: the caller passes a [`GarbageRule`] when opening an engine.
//! The engine consults the rule while it merges files of the families `write` and `default`. The
//! comparison of replicas uses the same rule to skip garbage, because replicas drop garbage at
//! different times.
//!
//! ```text
//!   compaction of family `write` ──records in key order──► GarbageWalk ──► Fate: stays, or goes
//!   hash of a replica ────────────────────the same────────────────┘
//! ```
//!
//! A compaction sees only some records of a key, so it drops only records that can go regardless of
//! other files ([`Gone::is_alone`]). Removing the remaining garbage requires a view of all records
//! of the key.

use std::fmt;

use base::KeyRange;
use bytes::Bytes;

use super::{Cf, Engine, EngineError};

/// Whether a record is kept or dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// A read may still need the record.
    Stays,
    /// No read needs the record any more.
    Goes(Gone),
}

/// The conditions for dropping a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gone {
    /// The record hides older records of its key. It may be dropped only after those records are
    /// gone from all files, or in the same write.
    pub hides_older: bool,
    /// The key of the record's value in family `default`, if any; delete both in the same write.
    pub value: Option<Vec<u8>>,
}

impl Gone {
    /// Whether the record may be dropped regardless of other records.
    pub fn is_alone(&self) -> bool {
        !self.hides_older && self.value.is_none()
    }
}

/// Looks at records of family `write` in the order of their keys.
pub trait GarbageWalk: Send {
    /// Decides the fate of a record. Keys must ascend from call to call, and may have gaps.
    fn next(&mut self, key: &[u8], value: &[u8]) -> Fate;

    /// Whether a record of family `default` is garbage regardless of other records. False for a
    /// value that is garbage only because its record in family `write` is garbage.
    fn drops_value(&self, _key: &[u8], _value: &[u8]) -> bool {
        false
    }

    /// Whether the passing of time alone will make a record of family `default` garbage.
    fn expires(&self, _key: &[u8], _value: &[u8]) -> bool {
        false
    }
}

/// Whether a compaction of the family `write` or `default` drops a record.
pub(super) fn goes(walk: &mut dyn GarbageWalk, cf: Cf, key: &[u8], value: &[u8]) -> bool {
    match cf {
        Cf::Default => walk.drops_value(key, value),
        _ => matches!(walk.next(key, value), Fate::Goes(gone) if gone.is_alone()),
    }
}

/// The part that data removed past the log play in a comparison of replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Removed {
    /// Ranges (engine form) that every replica leaves out of its hash.
    pub left_out: Vec<KeyRange>,
    /// Whether data may have been removed elsewhere in the region.
    pub doubt: Doubt,
}

/// Whether replicas may differ without any damage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Doubt {
    /// A difference is damage.
    #[default]
    None,
    /// The horizon tells every replica that they may differ.
    Shared,
    /// This store has removed data of which the horizon does not tell.
    Own,
}

/// Defines the garbage of a store. May be called from any thread.
pub trait GarbageRule: Send + Sync + fmt::Debug {
    /// For a compaction that begins now; `None`: everything stays.
    fn compaction(&self) -> Option<Box<dyn GarbageWalk>>;

    /// The point up to which stores may have collected by now, as far as this store knows, in an
    /// encoding that any store can read.
    fn horizon(&self) -> Bytes;

    /// The [horizon](Self::horizon) for a comparison of the replicas of `range` (engine form),
    /// which also tells of data that this store has removed there past the log.
    fn horizon_of(&self, _range: &KeyRange) -> Bytes {
        self.horizon()
    }

    /// The removed data of `range` in a comparison up to `horizon`. `None`: this store cannot
    /// decode `horizon`.
    fn removed(&self, _horizon: &[u8], _range: &KeyRange) -> Option<Removed> {
        Some(Removed::default())
    }

    /// A walk that skips the records that a store collecting up to `horizon` may have dropped.
    /// `None`: this store may have dropped more than that in `range` (engine form), or cannot
    /// decode `horizon`.
    fn beyond(&self, horizon: &[u8], range: &KeyRange) -> Option<Box<dyn GarbageWalk>>;

    /// The point up to which this store may have dropped garbage, for a store that takes over its
    /// data. Valid for data read before this call. Empty: the store dropped no data that a read
    /// could ask for.
    fn collected(&self) -> Bytes {
        Bytes::new()
    }

    /// Records that this store receives data from a store that may have dropped garbage up to
    /// `collected`, so the garbage may be missing here too. Returns once the mark is durable in
    /// `engine`.
    fn take_over(&self, _collected: &[u8], _engine: &dyn Engine) -> Result<(), EngineError> {
        Ok(())
    }
}

/// The rule of a store in which everything stays.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeepAll;

impl GarbageRule for KeepAll {
    fn compaction(&self) -> Option<Box<dyn GarbageWalk>> {
        None
    }

    fn horizon(&self) -> Bytes {
        Bytes::new()
    }

    fn beyond(&self, horizon: &[u8], _: &KeyRange) -> Option<Box<dyn GarbageWalk>> {
        horizon.is_empty().then(|| Box::new(Self) as Box<dyn GarbageWalk>)
    }
}

impl GarbageWalk for KeepAll {
    fn next(&mut self, _: &[u8], _: &[u8]) -> Fate {
        Fate::Stays
    }
}
