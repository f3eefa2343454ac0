//! Finds where the good records of a WAL or a MANIFEST end.
//!
//! Both are blocks of 32 KiB (`db/log_format.h`). A record is a masked CRC-32C of its type and
//! data, the data's length in two bytes, the type, and the data. It never crosses a block's end,
//! and fewer bytes than a header are padding there.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;

use encryption::Keyring;
use encryption::header::{self, Header};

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
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    let read = |offset: u64, most: usize| {
        let mut bytes = vec![0; (length - offset).min(most as u64) as usize];
        file.read_exact_at(&mut bytes, offset).map(|()| bytes)
    };
    let (start, stream) = match header::decode(&read(0, header::BYTES)?) {
        Header::Plain | Header::Cut => (0, None),
        Header::Sealed(seal) => match keys.and_then(|keys| keys.stream(&seal).ok()) {
            None => return Ok(None),
            stream => (header::BYTES as u64, stream),
        },
        Header::Damaged => {
            let text = "the header of the encrypted file is damaged";
            return Err(io::Error::new(ErrorKind::InvalidData, text));
        }
    };
    for offset in (start..length).step_by(BLOCK_BYTES) {
        let stored = read(offset, BLOCK_BYTES)?;
        let mut block = stored.clone();
        stream.iter().for_each(|stream| stream.apply(offset - start, &mut block));
        if let Some(at) = first_bad(&block) {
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

/// The mask is that of `util/crc32c.h`.
fn has_its_checksum(record: &[u8]) -> bool {
    let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &record[TYPE_AT..]) as u32;
    record.starts_with(&crc.rotate_right(15).wrapping_add(0xa282_ead8).to_le_bytes())
}
