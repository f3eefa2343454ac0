//! Snapshots, which are sequence numbers, and their cursors.

use std::ops::Bound;
use std::path::Path;
use std::sync::RwLockReadGuard;

use base::KeyRange;
use bytes::Bytes;

use super::{MemoryEngine, State, visible};
use crate::engine::cursor::without_version;
use crate::engine::{Cf, Cursor, EngineError, EngineErrorKind, IterOptions, Snapshot};

#[derive(Debug)]
pub(super) struct MemorySnapshot {
    pub(super) engine: MemoryEngine,
    pub(super) seq: u64,
    pub(super) generation: u64,
}

impl MemorySnapshot {
    fn state(&self) -> Result<RwLockReadGuard<'_, State>, EngineError> {
        let state = self.engine.read();
        if state.generation != self.generation {
            let path = Path::new("memory");
            let cause = "the process that took it is gone";
            return Err(EngineError::new(EngineErrorKind::Gone, "read a snapshot of", path, cause));
        }
        Ok(state)
    }
}

impl Snapshot for MemorySnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.state()?.read(cf, key, self.seq)
    }

    fn multi_get(&self, cf: Cf, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, EngineError> {
        let state = self.state()?;
        keys.iter().map(|key| state.read(cf, key, self.seq)).collect()
    }

    fn iter(&self, cf: Cf, options: IterOptions) -> Result<Box<dyn Cursor + '_>, EngineError> {
        let IterOptions { range, only_versions, .. } = options;
        Ok(Box::new(MemoryCursor { snapshot: self, cf, range, only_versions, current: None }))
    }
}

impl Drop for MemorySnapshot {
    fn drop(&mut self) {
        let mut state = self.engine.lock();
        if state.generation != self.generation {
            return;
        }
        let open = state.snapshots.get_mut(&self.seq).expect("an open snapshot is counted");
        *open -= 1;
        if *open == 0 {
            state.snapshots.remove(&self.seq);
            state.collect();
        }
    }
}

/// A cursor holds the pair it stands on, and finds its neighbour anew at each step.
#[derive(Debug)]
struct MemoryCursor<'a> {
    snapshot: &'a MemorySnapshot,
    cf: Cf,
    range: KeyRange,
    only_versions: bool,
    current: Option<(Bytes, Bytes)>,
}

impl MemoryCursor<'_> {
    /// Stands on the first key from a bound on that lies in the range. With `versions_of`, that
    /// must be a version of the same key.
    fn first_from(
        &mut self,
        start: Bound<&[u8]>,
        versions_of: Option<&[u8]>,
    ) -> Result<bool, EngineError> {
        self.current = None;
        let state = self.snapshot.state()?;
        let seq = self.snapshot.seq;
        let found = state
            .versions_from(self.cf, start)
            .take_while(|(key, _)| self.range.is_before_end(key))
            .find_map(|(key, versions)| Some((key.clone(), visible(versions, seq)?.clone())))
            .filter(|(found, _)| {
                versions_of.is_none_or(|key| without_version(found) == without_version(key))
            });
        state.pass(self.cf, seq, || {
            let from = match start {
                Bound::Included(key) => key.to_vec(),
                Bound::Excluded(key) => successor(key),
                Bound::Unbounded => Vec::new(),
            };
            let last = found.as_ref().map(|(key, _)| &key[..]).or(versions_of);
            self.range.intersect(&KeyRange::new(from, last.map(successor).unwrap_or_default()))
        })?;
        self.current = found;
        Ok(self.current.is_some())
    }

    /// The same. A cursor that sees only versions stops behind the versions of `key`.
    fn forward(&mut self, start: Bound<&[u8]>, key: &[u8]) -> Result<bool, EngineError> {
        self.first_from(start, self.only_versions.then_some(key))
    }

    fn last_in(&mut self, range: KeyRange) -> Result<bool, EngineError> {
        self.current = None;
        let state = self.snapshot.state()?;
        let seq = self.snapshot.seq;
        let found = state
            .versions_in(self.cf, &range)
            .rev()
            .find_map(|(key, versions)| Some((key.clone(), visible(versions, seq)?.clone())));
        state.pass(self.cf, seq, || match &found {
            Some((key, _)) => KeyRange { start: key.clone(), ..range },
            None => range,
        })?;
        self.current = found;
        Ok(self.current.is_some())
    }

    /// The range before `end`, which must not be empty.
    fn before(&self, end: &[u8]) -> KeyRange {
        let start = self.range.start.clone();
        let within = self.range.is_before_end(end);
        let end = if within { Bytes::copy_from_slice(end) } else { self.range.end.clone() };
        KeyRange { start, end }
    }
}

impl Cursor for MemoryCursor<'_> {
    fn seek(&mut self, key: &[u8]) -> Result<bool, EngineError> {
        let start = self.range.start.clone();
        self.forward(Bound::Included(key.max(&start)), key)
    }

    fn seek_for_prev(&mut self, key: &[u8]) -> Result<bool, EngineError> {
        self.last_in(self.before(&successor(key)))
    }

    fn seek_to_first(&mut self) -> Result<bool, EngineError> {
        let start = self.range.start.clone();
        self.first_from(Bound::Included(&start), None)
    }

    fn seek_to_last(&mut self) -> Result<bool, EngineError> {
        self.last_in(self.range.clone())
    }

    fn next(&mut self) -> Result<bool, EngineError> {
        match self.current.take() {
            Some((key, _)) => self.forward(Bound::Excluded(&key), &key),
            None => Ok(false),
        }
    }

    fn prev(&mut self) -> Result<bool, EngineError> {
        match self.current.take() {
            Some((key, _)) if !key.is_empty() => self.last_in(self.before(&key)),
            _ => Ok(false),
        }
    }

    fn valid(&self) -> bool {
        self.current.is_some()
    }

    fn key(&self) -> &[u8] {
        &self.current.as_ref().expect("the cursor stands on a key").0
    }

    fn value(&self) -> &[u8] {
        &self.current.as_ref().expect("the cursor stands on a key").1
    }
}

/// The first key after `key`.
pub(super) fn successor(key: &[u8]) -> Vec<u8> {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    next
}
