//! Table files whose blocks are packed by ZSTD, as TiKV's backups are unless somebody asks for
//! something else. RocksDB is built without ZSTD here, and for reading alone less is needed:
//!
//! ```text
//!   data blocks ... │ index │ properties │ names of these │ footer: where names and index lie
//!     ▲                │
//!     └── in order ────┘ (an index in parts leads to others first)
//! ```
//!
//! Each block is followed by how it is packed (a byte) and its checksum. The form is that of
//! RocksDB's block-based tables, versions 2 to 5 (`table/format.cc`, `table/block_based`).

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Buf;

/// The end of a file: the kind of its checksums, two handles in 40 bytes, version, magic number.
const FOOTER: usize = 53;
const MAGIC: u64 = 0x88e2_41b7_85f4_cff7;
const VERSIONS: std::ops::RangeInclusive<u32> = 2..=5;

/// Bytes of the trailer after a block.
const TRAILER: usize = 5;

/// Blocks of others are some KiB large, and grow no more than this.
const BLOCK_MAX: u64 = 64 << 20;

/// Compression types. An unknown type is left to RocksDB, which names the type in its error.
const UNPACKED: u8 = 0;
const ZSTD: u8 = 7;

/// Where a block lies.
#[derive(Clone, Copy, Debug, Default)]
struct Handle {
    offset: u64,
    size: u64,
}

/// A table that is open for reading.
pub(super) struct PackedTable {
    file: File,
    checksums: u8,
    index: Handle,
    /// The index leads to parts of itself.
    has_parts: bool,
    /// Handles in the index tell only how their size differs from that of the one before.
    has_deltas: bool,
}

impl PackedTable {
    /// `None` if the file is no table that was packed by ZSTD.
    pub(super) fn open(path: &Path) -> Result<Option<Self>, String> {
        let file = File::open(path).map_err(|error| error.to_string())?;
        let length = file.metadata().map_err(|error| error.to_string())?.len();
        let mut footer = [0; FOOTER];
        let Some(start) = length.checked_sub(FOOTER as u64) else { return Ok(None) };
        file.read_exact_at(&mut footer, start).map_err(|error| error.to_string())?;
        let mut handles = &footer[1..41];
        let mut end = &footer[41..];
        let version = end.get_u32_le();
        let magic = end.get_u64_le();
        if magic != MAGIC || !VERSIONS.contains(&version) {
            return Ok(None);
        }
        let names = handle(&mut handles)?;
        let index = handle(&mut handles)?;
        let checksums = footer[0];
        let mut table = Self { file, checksums, index, has_parts: false, has_deltas: false };
        let mut properties = None;
        table.each(names, |name, mut place| {
            if name == b"rocksdb.properties" {
                properties = Some(handle(&mut place)?);
            }
            Ok(())
        })?;
        let (mut is_zstd, Some(properties)) = (false, properties) else { return Ok(None) };
        let mut found = (false, false);
        table.each(properties, |name, value| {
            match name {
                b"rocksdb.compression" => is_zstd = value.starts_with(b"ZSTD"),
                b"rocksdb.block.based.table.index.type" => found.0 = value.first() == Some(&2),
                b"rocksdb.index.value.is.delta.encoded" => found.1 = value.first() == Some(&1),
                _ => {}
            }
            Ok(())
        })?;
        (table.has_parts, table.has_deltas) = found;
        Ok(is_zstd.then_some(table))
    }

    /// Shows `visit` all keys and values in their order.
    pub(super) fn for_each(
        &self,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut indexes = vec![self.index];
        if self.has_parts {
            indexes = self.places(self.index)?;
        }
        for index in indexes {
            for block in self.places(index)? {
                self.each(block, |key, value| {
                    // RocksDB's own number of the entry, and its kind.
                    let (key, end) = key.split_last_chunk::<8>().ok_or("a key is too short")?;
                    match end[0] {
                        1 => visit(key, value),
                        kind => Err(format!("the file has an entry of kind {kind}")),
                    }
                })?;
            }
        }
        Ok(())
    }

    /// The blocks to which an index, or a part of one, leads.
    fn places(&self, index: Handle) -> Result<Vec<Handle>, String> {
        let mut places: Vec<Handle> = Vec::new();
        let block = self.block(index)?;
        let mut rest = entries(&block)?;
        let mut key = Vec::new();
        while !rest.is_empty() {
            let shared = varint(&mut rest)? as usize;
            let more = varint(&mut rest)? as usize;
            if !self.has_deltas {
                varint(&mut rest)?;
            }
            next_key(&mut key, shared, more, &mut rest)?;
            let before = places.last().filter(|_| self.has_deltas && shared > 0);
            places.push(match before {
                None => handle(&mut rest)?,
                Some(before) => {
                    let change = varint(&mut rest)?;
                    let change = (change >> 1) as i64 ^ -((change & 1) as i64);
                    let offset = before.offset + before.size + TRAILER as u64;
                    Handle { offset, size: before.size.wrapping_add_signed(change) }
                }
            });
        }
        Ok(places)
    }

    /// Shows `visit` the entries of a block.
    fn each(
        &self,
        block: Handle,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), String>,
    ) -> Result<(), String> {
        let block = self.block(block)?;
        let mut rest = entries(&block)?;
        let mut key = Vec::new();
        while !rest.is_empty() {
            let shared = varint(&mut rest)? as usize;
            let more = varint(&mut rest)? as usize;
            let value = varint(&mut rest)? as usize;
            next_key(&mut key, shared, more, &mut rest)?;
            visit(&key, take(&mut rest, value)?)?;
        }
        Ok(())
    }

    /// A block, checked and unpacked.
    fn block(&self, Handle { offset, size }: Handle) -> Result<Vec<u8>, String> {
        if size > BLOCK_MAX {
            return Err(format!("the file is damaged: a block of {size} bytes"));
        }
        let mut bytes = vec![0; size as usize + TRAILER];
        self.file.read_exact_at(&mut bytes, offset).map_err(|error| error.to_string())?;
        let (content, mut trailer) = bytes.split_at(size as usize);
        let packing = trailer.get_u8();
        let stored = trailer.get_u32_le();
        if checksum(self.checksums, content, packing)?.is_some_and(|right| right != stored) {
            return Err(format!("the file is damaged: the checksum of the block at {offset}"));
        }
        match packing {
            UNPACKED => {
                bytes.truncate(size as usize);
                Ok(bytes)
            }
            ZSTD => {
                let mut frame = content;
                let length = varint(&mut frame)?;
                if length > BLOCK_MAX {
                    return Err(format!("the file is damaged: a block of {length} bytes"));
                }
                zstd::bulk::decompress(frame, length as usize).map_err(|error| error.to_string())
            }
            other => Err(format!("a block is packed in the unknown way {other}")),
        }
    }
}

/// A block without the list at its end, which is for searching.
fn entries(block: &[u8]) -> Result<&[u8], String> {
    let (rest, count) = block.split_last_chunk::<4>().ok_or(CUT_OFF)?;
    // The top bit tells of another list, which writers have to be asked for.
    let count = u32::from_le_bytes(*count) as usize;
    let length = rest.len().checked_sub(4 * count).ok_or(CUT_OFF)?;
    Ok(&rest[..length])
}

const CUT_OFF: &str = "the file is damaged: a block ends too early";

fn next_key(key: &mut Vec<u8>, shared: usize, more: usize, rest: &mut &[u8]) -> Result<(), String> {
    if shared > key.len() {
        return Err(CUT_OFF.to_owned());
    }
    key.truncate(shared);
    key.extend_from_slice(take(rest, more)?);
    Ok(())
}

fn take<'a>(rest: &mut &'a [u8], count: usize) -> Result<&'a [u8], String> {
    let (taken, left) = rest.split_at_checked(count).ok_or(CUT_OFF)?;
    *rest = left;
    Ok(taken)
}

fn handle(rest: &mut &[u8]) -> Result<Handle, String> {
    Ok(Handle { offset: varint(rest)?, size: varint(rest)? })
}

fn varint(rest: &mut &[u8]) -> Result<u64, String> {
    prost::encoding::decode_varint(rest).map_err(|_| CUT_OFF.to_owned())
}

/// The checksum of a block and the byte behind it, by the kind that the footer names. `None`: there
/// is none.
fn checksum(kind: u8, content: &[u8], last: u8) -> Result<Option<u32>, String> {
    Ok(match kind {
        0 => None,
        1 => {
            let sum = crc32c(crc32c(0, content), &[last]);
            Some(sum.rotate_right(15).wrapping_add(0xa282_ead8))
        }
        4 => {
            let sum = xxhash_rust::xxh3::xxh3_64(content) as u32;
            Some(sum ^ u32::from(last).wrapping_mul(0x6b90_83d9))
        }
        other => return Err(format!("checksums of the unknown kind {other}")),
    })
}

/// CRC-32C of what `sum` is the checksum of, and `bytes` behind.
fn crc32c(sum: u32, bytes: &[u8]) -> u32 {
    const TABLE: [u32; 256] = {
        let mut table = [0; 256];
        let mut at = 0;
        while at < 256 {
            let mut value = at as u32;
            let mut bit = 0;
            while bit < 8 {
                value = if value & 1 == 1 { value >> 1 ^ 0x82f6_3b78 } else { value >> 1 };
                bit += 1;
            }
            table[at] = value;
            at += 1;
        }
        table
    };
    let next = |sum: u32, byte: &u8| TABLE[(sum as u8 ^ byte) as usize] ^ sum >> 8;
    !bytes.iter().fold(!sum, next)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Files that RocksDB wrote, with blocks of 256 bytes: of version 2 with CRC-32C, and of
    /// version 5 with XXH3 and an index in parts.
    const FILES: [&[u8]; 2] =
        [include_bytes!("packed/version-2.sst"), include_bytes!("packed/version-5.sst")];

    fn read(bytes: &[u8]) -> Result<Vec<(String, String)>, String> {
        let file = tempfile::NamedTempFile::new().expect("a file can be made");
        std::fs::write(file.path(), bytes).expect("written");
        let table = PackedTable::open(file.path())?.ok_or("not packed by ZSTD")?;
        let mut rows = Vec::new();
        table.for_each(|key, value| {
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            rows.push((text(key), text(value)));
            Ok(())
        })?;
        Ok(rows)
    }

    #[test]
    fn tables_of_others_are_read() {
        let row = |i| (format!("zkey{i:04}"), format!("value {i} ").repeat(5));
        let expected: Vec<_> = (0..200).map(row).collect();
        for file in FILES {
            assert_eq!(read(file).as_ref(), Ok(&expected));
        }
        assert!(read(b"no table").is_err());
    }

    #[test]
    fn no_changed_byte_is_taken_for_data() {
        let whole = read(FILES[0]).expect("whole");
        for at in (0..FILES[0].len()).step_by(61) {
            let mut damaged = FILES[0].to_vec();
            damaged[at] ^= 1;
            // Some bytes are padding.
            let found = read(&damaged);
            assert!(found.is_err() || found.as_ref() == Ok(&whole), "byte {at}");
        }
    }
}
