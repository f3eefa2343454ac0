//! Reads whole files for their checksums, for the scrub.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use encryption::Keyring;
use rustix::fs::{Advice, fadvise};

use super::stored::{Stored, masked_crc};
use super::{RocksEngine, tails};
use crate::engine::{EngineError, EngineErrorKind};

/// A blob file is a header, records and a footer (`db/blob/blob_log_format.h`). A record is the
/// lengths of its key and value and an expiry, 8 bytes each, their checksum, the checksum of key
/// and value, the key, and the value.
const BLOB_HEADER_BYTES: u64 = 30;
const BLOB_FOOTER_BYTES: u64 = 32;
const RECORD_HEADER_BYTES: u64 = 32;
const BLOB_MAGIC: [u8; 4] = 2_395_959_u32.to_le_bytes();

impl RocksEngine {
    /// The MANIFEST, the SST files and the blob files. A WAL is short-lived.
    pub(super) fn lasting_files(&self) -> Result<BTreeMap<u64, PathBuf>, EngineError> {
        let dir = &self.shared.dir;
        let files = tails::numbered_files(dir).map_err(|it| EngineError::from_io("list", dir, &it));
        Ok(files?.into_iter().filter(|(_, path)| !tails::is_wal(path)).collect())
    }

    pub(super) fn verify_file(&self, path: &Path) -> Result<(), EngineError> {
        let (dir, keys) = (&self.shared.dir, self.shared.keys.as_deref());
        // A file that is being written is not whole yet, and a later turn reads it.
        if !self.is_in_use(path)? {
            return Ok(());
        }
        // Else the system's cache would answer for the disk.
        let _ = File::open(path).map(|file| fadvise(file, 0, None, Advice::DontNeed));
        let verified = match self.live_table(path)? {
            Some(table) => shim::blobs::verify(self.db(), &table.name, &mut [None, None])
                .map_err(|failure| EngineError::of_table(dir, failure)),
            None if tails::is_manifest(path) => tails::verify_manifest(dir, path, keys),
            None => verify_blob_file(path, keys).map_err(|error| tails::failed(path, &error)),
        };
        match verified {
            Err(_) if !self.is_in_use(path)? => Ok(()),
            Err(error) if error.kind == EngineErrorKind::Corrupt => {
                self.known_damage().note(EngineError { path: path.to_owned(), ..error });
                Ok(())
            }
            verified => verified,
        }
    }

    fn is_in_use(&self, path: &Path) -> Result<bool, EngineError> {
        let is_blob_file = || self.list_blobs().files.iter().any(|file| path.ends_with(&file.name));
        Ok(self.is_current_manifest(path) || self.live_table(path)?.is_some() || is_blob_file())
    }
}

fn verify_blob_file(path: &Path, keys: Option<&Keyring>) -> io::Result<()> {
    let Some(file) = Stored::open(path, keys)? else { return Ok(()) };
    let damaged =
        |at| io::Error::new(ErrorKind::InvalidData, format!("the file is damaged at byte {at}"));
    let (mut at, end) =
        (file.start + BLOB_HEADER_BYTES, file.length.saturating_sub(BLOB_FOOTER_BYTES));
    if at > end || file.read(file.start, 4)? != BLOB_MAGIC {
        return Err(damaged(file.start));
    }
    while at < end {
        let header = file.read(at, RECORD_HEADER_BYTES)?;
        let length = |at: usize| u64::from_le_bytes(header[at..at + 8].try_into().expect("eight"));
        let bytes = length(0).saturating_add(length(8));
        if header[24..28] != masked_crc(&header[..24])
            || header[28..] != masked_crc(&file.read(at + RECORD_HEADER_BYTES, bytes)?)
        {
            return Err(damaged(at));
        }
        at += RECORD_HEADER_BYTES + bytes;
    }
    let footer = file.read(end, BLOB_FOOTER_BYTES)?;
    let is_whole = at == end && footer.ends_with(&masked_crc(&footer[..footer.len() - 4]));
    if is_whole { Ok(()) } else { Err(damaged(end)) }
}
