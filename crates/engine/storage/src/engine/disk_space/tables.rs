//! The table files of the engine, in the groups that a compaction can take.

use std::collections::{BTreeMap, BTreeSet};

use base::KeyRange;
use rocksdb::LiveFile;
use shim::blobs::Pointer;

use super::blobs::TableBlobs;
use crate::engine::{Cf, EngineError, RocksEngine};

/// The last level: RocksDB's default is seven levels.
pub(super) const BOTTOM: usize = 6;

/// Files and blobs are listed so often at most, until no flush or compaction has come in between.
const LISTINGS_MAX: u32 = 3;

/// Files of one level that RocksDB compacts only together, because each ends with the key at which
/// the next begins. Mostly a single file, and always in level 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tables {
    /// The family.
    pub cf: Cf,
    /// The level, from 0 to 6.
    pub level: usize,
    /// The names of the files. A name is never used again.
    pub names: Vec<String>,
    /// Bytes of the files.
    pub bytes: u64,
    pub(super) blobs: Option<TableBlobs>,
    pub(super) first: Vec<u8>,
    pub(super) last: Vec<u8>,
}

impl Tables {
    /// Bytes of the large values to which the files point.
    pub fn blob_bytes(&self) -> u64 {
        self.blobs.map_or(0, |blobs| blobs.bytes)
    }

    /// The keys from the first to the last.
    pub fn range(&self) -> KeyRange {
        assert!(self.first <= self.last, "the keys of {:?} ascend", self.names);
        KeyRange::new(self.first.clone(), behind(&self.last))
    }
}

/// The least key above `key`.
pub(super) fn behind(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

impl RocksEngine {
    /// The files of a family, from level 0 down. Level 0 begins with its newest file, and the other
    /// levels with their first key: the order of `VersionStorageInfo::LevelFiles`.
    pub fn tables(&self, cf: Cf) -> Result<Vec<Tables>, EngineError> {
        let (files, mut blobs) = self.live_files(cf)?;
        let mut all: Vec<Tables> = Vec::new();
        for file in files {
            let level = usize::try_from(file.level).expect("levels count from zero");
            assert!(level <= BOTTOM, "{} lies in level {level}", file.name);
            let first = file.start_key.unwrap_or_default();
            let last = file.end_key.unwrap_or_default();
            let (bytes, blobs) = (file.size as u64, blobs.remove(&file.name));
            match all.last_mut() {
                Some(group) if level > 0 && group.level == level && group.last >= first => {
                    group.names.push(file.name);
                    group.bytes += bytes;
                    group.blobs = group.blobs.into_iter().chain(blobs).reduce(TableBlobs::and);
                    group.last = last;
                }
                _ => all.push(Tables {
                    cf,
                    level,
                    names: vec![file.name],
                    bytes,
                    blobs,
                    first,
                    last,
                }),
            }
        }
        Ok(all)
    }

    /// The pointers of `tables`, in the order of their keys; `None` if the files are gone.
    pub(super) fn pointers_of(&self, tables: &Tables) -> Result<Option<Vec<Pointer>>, EngineError> {
        let of_each: Result<Option<Vec<_>>, _> =
            tables.names.iter().map(|name| self.pointers_in(name)).collect();
        Ok(of_each?.map(|all| all.concat()))
    }

    /// The parts of `range` that no table with blobs covers, leaving level 0 aside.
    pub(crate) fn without_blobs(
        &self,
        cf: Cf,
        range: &KeyRange,
    ) -> Result<Vec<KeyRange>, EngineError> {
        let has_blobs = cf == Cf::Default && self.blob_version().is_some();
        let mut all = if has_blobs { self.tables(cf)? } else { Vec::new() };
        all.retain(|it| it.level > 0 && it.blobs.is_some() && range.contains(&it.first));
        all.sort_by(|a, b| a.first.cmp(&b.first));
        let (mut parts, mut start) = (Vec::new(), range.start.to_vec());
        for tables in all {
            if start < tables.first {
                parts.push(KeyRange::new(start.clone(), tables.first));
            }
            start = start.max(behind(&tables.last));
        }
        parts.push(KeyRange::new(start, range.end.clone()));
        Ok(parts)
    }

    /// The files of a family, and their blobs. A file that goes meanwhile may lack its blobs.
    fn live_files(
        &self,
        cf: Cf,
    ) -> Result<(Vec<LiveFile>, BTreeMap<String, TableBlobs>), EngineError> {
        let version = || self.blob_version().filter(|_| cf == Cf::Default);
        let mut attempts = 1..;
        loop {
            let before = version();
            let files = self.db().live_files();
            let mut files = files.map_err(|error| self.fail("list the files of", error))?;
            files.retain(|file| file.column_family_name == cf.name());
            let blobs = version().map(|_| self.blobs_of_tables()).transpose()?.unwrap_or_default();
            if version() == before || attempts.next() == Some(LISTINGS_MAX) {
                return Ok((files, blobs));
            }
        }
    }
}

/// A way through the tables that have blobs. These are small, so compactions replace them often.
///
/// It goes down level by level, and compactions move records only down. So it meets every pointer,
/// whatever compactions run between its steps, if it is told of each table that has gone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Walk {
    level: usize,
    /// Below level 0, the tables before this key are done.
    from: Vec<u8>,
    /// The tables of level 0 that are done.
    done: BTreeSet<String>,
    /// The rest as of the last listing, in reverse.
    ahead: Option<Vec<Tables>>,
}

impl Walk {
    /// The tables at which the walk stands; `None` at its end.
    pub fn tables(&mut self, engine: &RocksEngine) -> Result<Option<Tables>, EngineError> {
        let is_there = |name: &String| engine.db().path().join(&name[1..]).exists();
        let next = self.ahead.as_ref().and_then(|ahead| ahead.last());
        if self.ahead.is_none() || next.is_some_and(|next| !next.names.iter().all(is_there)) {
            let all = engine.tables(Cf::Default)?.into_iter().rev();
            self.ahead = Some(all.filter(|tables| self.is_ahead(tables)).collect());
        }
        Ok(self.ahead.as_ref().and_then(|ahead| ahead.last().cloned()))
    }

    /// Goes on to the next tables.
    pub fn pass(&mut self) {
        let tables = self.ahead.as_mut().and_then(Vec::pop).expect("the walk stands at tables");
        match tables.level {
            0 => self.done.extend(tables.names),
            level => (self.level, self.from) = (level, behind(&tables.last)),
        }
    }

    /// The tables at which the walk stands may have gone.
    pub fn list_again(&mut self) {
        self.ahead = None;
    }

    fn is_ahead(&self, tables: &Tables) -> bool {
        tables.blobs.is_some()
            && match tables.level {
                0 => self.level == 0 && !self.done.contains(&tables.names[0]),
                level => (level, &tables.last) >= (self.level, &self.from),
            }
    }
}
