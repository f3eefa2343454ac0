//! The table files of the engine, in the groups that a compaction can take.

use base::KeyRange;

use crate::engine::{Cf, EngineError, RocksEngine};

/// The last level: RocksDB's default is seven levels.
pub(super) const BOTTOM: usize = 6;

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
    pub(super) first: Vec<u8>,
    pub(super) last: Vec<u8>,
}

impl Tables {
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
        let files =
            self.db().live_files().map_err(|error| self.fail("list the files of", error))?;
        let mut all: Vec<Tables> = Vec::new();
        for file in files.into_iter().filter(|file| file.column_family_name == cf.name()) {
            let level = usize::try_from(file.level).expect("levels count from zero");
            assert!(level <= BOTTOM, "{} lies in level {level}", file.name);
            let first = file.start_key.unwrap_or_default();
            let last = file.end_key.unwrap_or_default();
            let bytes = file.size as u64;
            match all.last_mut() {
                Some(group) if level > 0 && group.level == level && group.last >= first => {
                    group.names.push(file.name);
                    group.bytes += bytes;
                    group.last = last;
                }
                _ => all.push(Tables { cf, level, names: vec![file.name], bytes, first, last }),
            }
        }
        Ok(all)
    }
}
