//! Checks `CURRENT`, the MANIFEST and the WALs before RocksDB reads them, and cuts off bad tails.
//!
//! RocksDB must not see a bad record. It rereads some of them for ever (`ReadPhysicalRecord` in
//! `db/log_reader.cc`), skips zeros in silence, and takes a damaged MANIFEST for a shorter one, and
//! then deletes the files that it no longer knows.
//!
//! | a bad record in | behind the synced length | before it |
//! | --- | --- | --- |
//! | the MANIFEST | torn: cut off | the engine does not open |
//! | a WAL | torn: cut off | cut off and reported: the raft log may still have the writes |

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use encryption::Keyring;

use super::log_file::{self, Records};
use super::{OPEN, synced};
use crate::engine::{EngineError, EngineErrorKind};

pub(super) const CURRENT: &str = "CURRENT";
const MANIFEST: &str = "MANIFEST-";

/// A WAL that ends inside a record's header makes RocksDB replay later WALs only if their sequence
/// numbers follow without a gap. Two bytes do that at any place of a block.
const STUMP_BYTES: u64 = 2;

/// Returns the damage of a WAL whose synced records are lost.
pub(super) fn prepare(
    dir: &Path,
    keys: Option<&Keyring>,
) -> Result<Option<EngineError>, EngineError> {
    let files = match numbered_files(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        files => files.map_err(|error| failed(dir, &error))?,
    };
    let manifest = current_manifest(dir, &files)?;
    let newest = files.keys().last().copied().filter(|_| manifest.is_some()).unwrap_or(0);
    let synced = synced::lengths(dir, newest).map_err(|error| failed(dir, &error))?;
    let Some(number) = manifest else { return Ok(None) };
    prepare_manifest(&files[&number], keys, synced.get(&number).copied())?;
    let (mut damage, mut is_followed) = (None, false);
    for (number, path) in files.iter().rev().filter(|(_, path)| is_wal(path)) {
        let Some(records) = read(path, keys)? else { continue };
        let lost = lost_records(path, records, synced.get(number).copied());
        if lost.is_some() || records.end < records.length {
            let stump = if lost.is_some() || is_followed { STUMP_BYTES } else { 0 };
            cut(path, records.end, stump)?;
        }
        damage = lost.or(damage);
        is_followed |= records.has_any;
    }
    Ok(damage)
}

/// Checks the MANIFEST of an open engine, as far as it is synced.
pub(super) fn verify_manifest(
    dir: &Path,
    path: &Path,
    keys: Option<&Keyring>,
) -> Result<(), EngineError> {
    let synced = synced::lengths(dir, u64::MAX).map_err(|error| failed(dir, &error))?;
    let synced = number_in(name_of(path)).and_then(|number| synced.get(&number).copied());
    read(path, keys)?.and_then(|records| lost_records(path, records, synced)).map_or(Ok(()), Err)
}

pub(super) fn is_manifest(path: &Path) -> bool {
    name_of(path).starts_with(MANIFEST)
}

fn prepare_manifest(
    path: &Path,
    keys: Option<&Keyring>,
    synced: Option<u64>,
) -> Result<(), EngineError> {
    let Some(records) = read(path, keys)? else { return Ok(()) };
    if let Some(lost) = lost_records(path, records, synced) {
        return Err(lost);
    }
    // `CURRENT` names a MANIFEST only after its first records are synced.
    let is_torn = records.has_any && (synced.is_some() || records.looks_torn);
    match records.end < records.length {
        true if is_torn => cut(path, records.end, 0),
        false if records.has_any => Ok(()),
        _ => Err(damaged(path, format!("the file is damaged at byte {}", records.end))),
    }
}

fn lost_records(path: &Path, records: Records, synced: Option<u64>) -> Option<EngineError> {
    let (end, synced) = (records.end, synced?);
    let cause = || format!("the file is damaged at byte {end}, and was synced up to byte {synced}");
    (end < synced).then(|| damaged(path, cause()))
}

/// The number of the MANIFEST; `None` for a database that is still to be created.
fn current_manifest(
    dir: &Path,
    files: &BTreeMap<u64, PathBuf>,
) -> Result<Option<u64>, EngineError> {
    let path = dir.join(CURRENT);
    let bytes = match fs::read(&path) {
        // RocksDB would create an empty database, and later delete the files of the old one.
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let is_new = files.values().all(|file| is_manifest(file));
            return if is_new { Ok(None) } else { Err(damaged(&path, "the file is missing")) };
        }
        bytes => bytes.map_err(|error| failed(&path, &error))?,
    };
    let text = String::from_utf8_lossy(&bytes);
    let line = text.trim_end_matches('\0');
    let name = line.strip_suffix('\n').filter(|name| name.starts_with(MANIFEST));
    let Some((name, number)) = name.and_then(|name| Some((name, number_in(name)?))) else {
        return Err(damaged(&path, "the file is damaged: it names no MANIFEST"));
    };
    if files.get(&number) != Some(&dir.join(name)) {
        return Err(damaged(&path, format!("it names the missing file {name}")));
    }
    if line.len() < text.len() {
        cut(&path, line.len() as u64, 0)?;
    }
    Ok(Some(number))
}

/// The MANIFESTs, WALs, SST files and blob files, which share one series of numbers.
pub(super) fn numbered_files(dir: &Path) -> io::Result<BTreeMap<u64, PathBuf>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        files.extend(number_in(name_of(&path)).map(|number| (number, path.clone())));
    }
    Ok(files)
}

fn number_in(name: &str) -> Option<u64> {
    let stem = || [".log", ".sst", ".blob"].iter().find_map(|kind| name.strip_suffix(kind));
    name.strip_prefix(MANIFEST).or_else(stem)?.parse().ok()
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

pub(super) fn is_wal(path: &Path) -> bool {
    name_of(path).ends_with(".log")
}

fn read(path: &Path, keys: Option<&Keyring>) -> Result<Option<Records>, EngineError> {
    log_file::read(path, keys).map_err(|error| failed(path, &error))
}

/// Ends the file at `end`, with so many zeros behind.
fn cut(path: &Path, end: u64, zeros: u64) -> Result<(), EngineError> {
    let cut = File::options().write(true).open(path).and_then(|file| {
        file.set_len(end)?;
        file.set_len(end + zeros)?;
        file.sync_all()
    });
    cut.map_err(|error| EngineError::from_io("cut the tail of", path, &error))
}

pub(super) fn damaged(path: &Path, cause: impl Into<String>) -> EngineError {
    EngineError::new(EngineErrorKind::Corrupt, "read", path, cause)
}

pub(super) fn failed(path: &Path, error: &io::Error) -> EngineError {
    match crate::disk::is_damage(error) {
        true => damaged(path, error.to_string()),
        false => EngineError::from_io(OPEN, path, error),
    }
}
