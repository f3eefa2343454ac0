//! Finds the key of each file that can hold data. Needs no key itself.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use encryption::KeyId;
use encryption::header::{self, Header};

use crate::disk::Disk;
use crate::log;

/// RocksDB's files without data, by the beginnings of their names, and its temporary files.
const WITHOUT_DATA: [&str; 4] = ["CURRENT", "IDENTITY", "OPTIONS-", "LOG"];
const TEMPORARY: &str = ".dbtmp";

/// A file that can hold data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CountedFile {
    /// Where the file lies.
    pub path: PathBuf,
    /// Its length on the disk.
    pub bytes: u64,
    /// `None`: the file is plain.
    pub key: Option<KeyId>,
}

/// The folders of a store.
pub struct Census {
    folders: Vec<PathBuf>,
    /// The keys of the engine's tables and blob files. No such name is used twice, so such a file
    /// is opened once.
    tables: BTreeMap<PathBuf, Option<KeyId>>,
}

impl Census {
    /// Of these folders, which need not exist.
    pub fn new(folders: impl IntoIterator<Item = PathBuf>) -> Self {
        Self { folders: folders.into_iter().collect(), tables: BTreeMap::new() }
    }

    /// The files of now. A file that is made or renamed meanwhile may be missed.
    pub fn take(&mut self, disk: &dyn Disk) -> io::Result<Vec<CountedFile>> {
        let (mut files, mut tables) = (Vec::new(), BTreeMap::new());
        for folder in &self.folders {
            for (name, size) in unless_gone(disk.entries(folder))?.unwrap_or_default() {
                // RocksDB's LOCK is empty. Closing a descriptor of that file would end the lock.
                let Some(bytes) = size.filter(|size| *size > 0 && holds_data(&name)) else {
                    continue;
                };
                let path = folder.join(&name);
                let key = match self.tables.get(&path) {
                    Some(key) => *key,
                    None => match unless_gone(key_of(disk, &path))?.flatten() {
                        Some(key) => key,
                        None => continue,
                    },
                };
                let stem = name.strip_suffix(".sst").or(name.strip_suffix(".blob"));
                if stem.is_some_and(|stem| stem.parse::<u64>().is_ok()) {
                    tables.insert(path.clone(), key);
                }
                files.push(CountedFile { path, bytes, key });
            }
        }
        self.tables = tables;
        Ok(files)
    }

    /// A file whose key is not `known`. A file that cannot be read may be obsolete, and is skipped.
    pub fn with_unknown_key(&self, disk: &dyn Disk, known: &BTreeSet<KeyId>) -> Option<PathBuf> {
        for folder in &self.folders {
            for (name, size) in disk.entries(folder).unwrap_or_default() {
                let path = folder.join(&name);
                if size.is_some_and(|size| size > 0 && holds_data(&name))
                    && let Ok(Some(Some(key))) = key_of(disk, &path)
                    && !known.contains(&key)
                {
                    return Some(path);
                }
            }
        }
        None
    }

    /// Makes the removals of files durable.
    pub fn sync(&self, disk: &dyn Disk) -> io::Result<()> {
        self.folders.iter().try_for_each(|folder| unless_gone(disk.sync_dir(folder)).map(drop))
    }
}

fn holds_data(name: &str) -> bool {
    !WITHOUT_DATA.iter().any(|start| name.starts_with(start)) && !name.ends_with(TEMPORARY)
}

fn unless_gone<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// The outer `None`: the file has no content yet.
fn key_of(disk: &dyn Disk, path: &Path) -> io::Result<Option<Option<KeyId>>> {
    let start = disk.open_to_read(path)?.read_vec(0, header::BYTES as u64)?;
    match log::header_of_segment(&start, path).unwrap_or_else(|| header::decode(&start)) {
        Header::Plain => Ok(Some(None)),
        Header::Cut => Ok(None),
        Header::Sealed(seal) => Ok(Some(Some(seal.key))),
        Header::Damaged => {
            let text = format!("the header of {} is damaged", path.display());
            Err(io::Error::new(ErrorKind::InvalidData, text))
        }
    }
}
