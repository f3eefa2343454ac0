//! The header of an encrypted file that is written once. The content follows, as offset 0 of the
//! key stream.
//!
//! ```text
//!    0       8        16            32        60    64
//!    magic   key id   start value   zeros     crc   content ──▶
//! ```
//! The header fits a sector, so a power loss leaves all of it or none.

use crate::Seal;

/// Its length.
pub const BYTES: usize = 64;

/// No table file begins so: its first number would have more than 32 bits.
const MAGIC: &[u8; 8] = b"\xff\xff\xff\xff\xffPE1";

const CHECKED: usize = BYTES - 4;

/// The kind of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Header {
    /// The file has no header.
    Plain,
    /// The file ends inside its header, and so is empty.
    Cut,
    /// The content has this key stream.
    Sealed(Seal),
    /// The header is not as it was written.
    Damaged,
}

/// The header of a file with this seal.
pub fn encode(seal: &Seal) -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    bytes[..MAGIC.len()].copy_from_slice(MAGIC);
    bytes[MAGIC.len()..][..Seal::BYTES].copy_from_slice(&seal.encode());
    let crc = crc32fast::hash(&bytes[..CHECKED]);
    bytes[CHECKED..].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// Reads the first [`BYTES`] of a file, or all of a shorter file.
pub fn decode(start: &[u8]) -> Header {
    let magic = &MAGIC[..start.len().min(MAGIC.len())];
    if start.is_empty() || !start.starts_with(magic) {
        return Header::Plain;
    }
    let Some(bytes) = start.first_chunk::<BYTES>() else { return Header::Cut };
    let seal = Seal::decode(&bytes[MAGIC.len()..]).filter(|seal| encode(seal) == *bytes);
    seal.map_or(Header::Damaged, Header::Sealed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_whole_or_cut_or_damaged() {
        let seal = Seal::decode(&[7; Seal::BYTES]).unwrap();
        let bytes = encode(&seal);
        assert_eq!(decode(&bytes), Header::Sealed(seal));
        assert!((1..BYTES).all(|length| decode(&bytes[..length]) == Header::Cut));
        for at in MAGIC.len()..BYTES {
            let mut damaged = bytes;
            damaged[at] ^= 4;
            assert_eq!(decode(&damaged), Header::Damaged);
        }
        assert_eq!([decode(&[]), decode(&[0; BYTES])], [Header::Plain; 2]);
    }
}
