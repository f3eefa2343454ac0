//! The blocks of a table, and its footer. A block is followed by its codec and its checksum.

use bytes::Buf;
use crc_fast::{CrcAlgorithm, Digest};
use prost::encoding::{decode_varint, encode_varint};

/// The end of a file: the kind of its checksums, 40 bytes of handles, version, magic number.
pub(super) const FOOTER: usize = 53;
pub(super) const MAGIC: u64 = 0x88e2_41b7_85f4_cff7;

/// Bytes behind a block.
pub(super) const TRAILER: u64 = 5;

/// Blocks have some KiB, or one value.
pub(super) const BLOCK_MAX: u64 = 64 << 20;

/// Kinds of checksums.
pub(super) const CRC32C: u8 = 1;
const XXH3: u8 = 4;

/// Codecs, as a trailer names them.
const UNPACKED: u8 = 0;
const SNAPPY: u8 = 1;
const LZ4: u8 = 4;
const LZ4_HC: u8 = 5;
const ZSTD: u8 = 7;

/// The property in which Pontoon's tables say what their rows are.
pub(super) const CONTENT: &[u8] = b"pontoon.content";

pub(super) const CUT_OFF: &str = "the file is damaged: a block ends too early";

/// Where a block lies.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Handle {
    pub(super) offset: u64,
    pub(super) size: u64,
}

impl Handle {
    pub(super) fn take(rest: &mut &[u8]) -> Result<Self, String> {
        Ok(Self { offset: varint(rest)?, size: varint(rest)? })
    }

    pub(super) fn encode(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode_varint(self.offset, &mut bytes);
        encode_varint(self.size, &mut bytes);
        bytes
    }

    /// Where the next block begins.
    pub(super) fn end(self) -> u64 {
        self.offset.saturating_add(self.size).saturating_add(TRAILER)
    }
}

/// How the blocks of a table are checked.
#[derive(Clone, Copy, Debug)]
pub(super) struct Checksums {
    pub(super) kind: u8,
    /// From version 6 on a checksum depends on the file and the offset. 0 before.
    pub(super) context: u32,
}

impl Checksums {
    /// `None`: the table has no checksums.
    pub(super) fn of(self, content: &[u8], codec: u8, offset: u64) -> Result<Option<u32>, String> {
        let sum = match self.kind {
            0 => return Ok(None),
            CRC32C => {
                let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
                digest.update(content);
                digest.update(&[codec]);
                (digest.finalize() as u32).rotate_right(15).wrapping_add(0xa282_ead8)
            }
            XXH3 => {
                let sum = xxhash_rust::xxh3::xxh3_64(content) as u32;
                sum ^ u32::from(codec).wrapping_mul(0x6b90_83d9)
            }
            other => return Err(format!("checksums of the unknown kind {other}")),
        };
        let place = (offset as u32).wrapping_add((offset >> 32) as u32);
        Ok(Some(if self.context == 0 { sum } else { sum.wrapping_add(self.context ^ place) }))
    }

    /// The content of a block that was read with its trailer at `offset`.
    pub(super) fn unpack(self, stored: &[u8], offset: u64) -> Result<Vec<u8>, String> {
        let (content, trailer) = stored.split_last_chunk::<5>().ok_or(CUT_OFF)?;
        let (codec, sum) = (trailer[0], (&trailer[1..]).get_u32_le());
        if self.of(content, codec, offset)?.is_some_and(|right| right != sum) {
            return Err(format!("the file is damaged: the checksum of the block at {offset}"));
        }
        if codec == UNPACKED {
            return Ok(content.to_vec());
        }
        let mut packed = content;
        let length = varint(&mut packed)?;
        if length > BLOCK_MAX {
            return Err(format!("the file is damaged: a block of {length} bytes"));
        }
        let text = |error: &dyn ToString| format!("the file is damaged: {}", error.to_string());
        match codec {
            // Snappy's own form begins with the length.
            SNAPPY => snap::raw::Decoder::new().decompress_vec(content).map_err(|it| text(&it)),
            LZ4 | LZ4_HC => lz4_flex::decompress(packed, length as usize).map_err(|it| text(&it)),
            ZSTD => zstd::bulk::decompress(packed, length as usize).map_err(|it| text(&it)),
            other => Err(format!("a block is packed in the unknown way {other}")),
        }
    }
}

/// How the blocks of a new table are packed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Codec {
    Lz4,
    Snappy,
    /// With its level; 0 is the library's default.
    Zstd(i32),
}

impl Codec {
    /// As the property `rocksdb.compression` has the codec.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Lz4 => "LZ4",
            Self::Snappy => "Snappy",
            Self::Zstd(_) => "ZSTD",
        }
    }

    /// The packed block and the byte for its trailer; `None` if packing does not pay.
    pub(super) fn pack(self, block: &[u8]) -> Option<(Vec<u8>, u8)> {
        let sized = |body: Vec<u8>| {
            let mut packed = Vec::with_capacity(body.len() + 5);
            encode_varint(block.len() as u64, &mut packed);
            packed.extend_from_slice(&body);
            packed
        };
        let (packed, codec) = match self {
            Self::Lz4 => (sized(lz4_flex::compress(block)), LZ4),
            Self::Snappy => (snap::raw::Encoder::new().compress_vec(block).ok()?, SNAPPY),
            Self::Zstd(level) => (sized(zstd::bulk::compress(block, level).ok()?), ZSTD),
        };
        (packed.len() < block.len()).then_some((packed, codec))
    }
}

/// The entries of a block, without the lists at its end, which are for searching.
pub(super) fn entries(block: &[u8]) -> Result<&[u8], String> {
    let (mut rest, word) = block.split_last_chunk::<4>().ok_or(CUT_OFF)?;
    let word = u32::from_le_bytes(*word);
    // Bits 28 and 30 tell of other layouts; bit 29 is a hint for searches.
    if word & 0x5000_0000 != 0 {
        return Err("a block has a layout that stores do not read".to_owned());
    }
    if word >> 31 == 1 {
        let (before, buckets) = rest.split_last_chunk::<2>().ok_or(CUT_OFF)?;
        let length = before.len().checked_sub(u16::from_le_bytes(*buckets).into());
        rest = &before[..length.ok_or(CUT_OFF)?];
    }
    let restarts = (word & 0x0fff_ffff) as usize;
    Ok(&rest[..rest.len().checked_sub(4 * restarts).ok_or(CUT_OFF)?])
}

/// Shows `visit` the keys and values of a block, until `visit` returns false.
pub(super) fn for_each(
    block: &[u8],
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<bool, String>,
) -> Result<bool, String> {
    let mut rest = entries(block)?;
    let mut key = Vec::new();
    while !rest.is_empty() {
        let (shared, more) = (varint(&mut rest)?, varint(&mut rest)?);
        let value = varint(&mut rest)?;
        next_key(&mut key, shared, more, &mut rest)?;
        if !visit(&key, rest.split_off(..value as usize).ok_or(CUT_OFF)?)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A key shares its first bytes with the key before.
pub(super) fn next_key(
    key: &mut Vec<u8>,
    shared: u64,
    more: u64,
    rest: &mut &[u8],
) -> Result<(), String> {
    if shared > key.len() as u64 {
        return Err(CUT_OFF.to_owned());
    }
    key.truncate(shared as usize);
    key.extend_from_slice(rest.split_off(..more as usize).ok_or(CUT_OFF)?);
    Ok(())
}

pub(super) fn varint(rest: &mut &[u8]) -> Result<u64, String> {
    decode_varint(rest).map_err(|_| CUT_OFF.to_owned())
}
