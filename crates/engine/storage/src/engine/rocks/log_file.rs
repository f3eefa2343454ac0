//! Finds where the good records of a WAL or a MANIFEST end.
//!
//! Both are blocks of 32 KiB (`db/log_format.h`). A record is a masked CRC-32C of its type and
//! data, the data's length in two bytes, the type, and the data. It never crosses a block's end,
//! and fewer bytes than a header are padding there.

use std::io;
use std::path::Path;

use encryption::Keyring;

use super::stored::{Stored, masked_crc};

const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;
const TYPE_AT: usize = 6;

/// The result of reading a file through. Offsets count the header of an encrypted file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Records {
    /// The length of the file.
    pub(super) length: u64,
    /// The end of the good records: the length, unless something else follows them.
    pub(super) end: u64,
    /// Whether there is a good record.
    pub(super) has_any: bool,
    /// The record at `end` is as a crash leaves it: cut off, or ending in zeros.
    pub(super) looks_torn: bool,
}

/// `None`: the key of the file is unknown, which RocksDB's error will say.
pub(super) fn read(path: &Path, keys: Option<&Keyring>) -> io::Result<Option<Records>> {
    let Some(file) = Stored::open(path, keys)? else { return Ok(None) };
    let Stored { start, length, .. } = file;
    for offset in (start..length).step_by(BLOCK_BYTES) {
        let block = file.read(offset, BLOCK_BYTES as u64)?;
        if let Some(at) = first_bad(&block) {
            let stored = file.read_raw(offset, BLOCK_BYTES as u64)?;
            let record = stored.get(at..at + record_bytes(&block[at..]));
            let looks_torn = match record {
                Some(record) => record.ends_with(&[0; HEADER_BYTES]),
                None => block.len() < BLOCK_BYTES || stored.ends_with(&[0; HEADER_BYTES]),
            };
            let end = offset + at as u64;
            return Ok(Some(Records { length, end, has_any: end > start, looks_torn }));
        }
    }
    Ok(Some(Records { length, end: length, has_any: length > start, looks_torn: false }))
}

/// The offset of the first record in a block that is not as it was written.
fn first_bad(block: &[u8]) -> Option<usize> {
    let mut at = 0;
    while at < block.len() && at + HEADER_BYTES <= BLOCK_BYTES {
        let end = at + record_bytes(&block[at..]);
        if !block.get(at..end).is_some_and(has_its_checksum) {
            return Some(at);
        }
        at = end;
    }
    None
}

/// The length of the record with which `bytes` begin, by its own header.
fn record_bytes(bytes: &[u8]) -> usize {
    match bytes {
        [_, _, _, _, low, high, ..] => {
            HEADER_BYTES + usize::from(u16::from_le_bytes([*low, *high]))
        }
        _ => HEADER_BYTES,
    }
}

fn has_its_checksum(record: &[u8]) -> bool {
    record.starts_with(&masked_crc(&record[TYPE_AT..]))
}
