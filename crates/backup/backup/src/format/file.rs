//! One file of a backup: a line that says what is in the file, then the rows.
//!
//! ```text
//!   {"format":1,"kind":"txn","first":"61","last":"7a","rows":2,"bytes":44,"crc32":"…"}\n
//! ```
//!
//! The manifest repeats the line, so a file can be told from another of the same length. In an
//! encrypted backup the line would give keys away, and is in the manifest alone.

use base::KeyRange;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::cipher::{Cipher, TAG_BYTES};
use super::hex;
use super::rows::{ROW_HEAD, Rows, Sum};
use super::span::Kind;

/// Plain files have had one format since the first release.
const FORMAT: u32 = 1;

const SEALED: &[u8] = b"{\"format\":3,\"cipher\":\"aes-256-gcm\"}\n";

/// A file is read into memory. Files have about 16 MiB; the first release wrote all deletions of a
/// range into one file.
const BYTES_MAX: u64 = 1 << 30;

/// Describes the contents of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct About {
    format: u32,
    pub(crate) kind: Kind,
    /// The first key, in API V2 with its keyspace.
    #[serde(with = "hex")]
    pub(crate) first: Bytes,
    /// The last key.
    #[serde(with = "hex")]
    pub(crate) last: Bytes,
    pub(crate) rows: u64,
    /// Bytes of the rows.
    pub(crate) bytes: u64,
    /// CRC-32 of the rows' bytes.
    #[serde(with = "hex::short")]
    crc32: u32,
}

/// A file, as a manifest lists it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    pub(crate) name: String,
    #[serde(flatten)]
    pub(crate) about: About,
}

/// Why a file is of no use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Damage {
    #[error("its first line is not that of the manifest")]
    Head,
    #[error("its checksum differs")]
    Checksum,
    #[error("its rows cannot be read")]
    Rows,
}

/// A value as a line of JSON.
pub(super) fn line(value: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(value).expect("numbers and texts have a form in JSON");
    line.push(b'\n');
    line
}

impl Listed {
    /// The description and the chunks of a file with these rows; `None` without rows.
    pub(super) fn make(
        name: String,
        kind: Kind,
        rows: Rows,
        cipher: Option<&Cipher>,
    ) -> Option<(Self, Vec<Bytes>)> {
        let first = Bytes::copy_from_slice(rows.iter().next()?.key);
        let (index, last) = rows.iter().enumerate().last()?;
        let (last, count) = (Bytes::copy_from_slice(last.key), index as u64 + 1);
        let body = rows.into_bytes();
        let (bytes, crc32) = (body.len() as u64, crc32fast::hash(&body));
        let about = About { format: FORMAT, kind, first, last, rows: count, bytes, crc32 };
        let chunks = match cipher {
            None => vec![line(&about).into(), body],
            Some(cipher) => {
                [SEALED.into()].into_iter().chain(cipher.seal(&name, SEALED, body)).collect()
            }
        };
        Some((Self { name, about }, chunks))
    }

    /// A line of a manifest; `None` if the line is not sound.
    pub fn parse(line: &str) -> Option<Self> {
        serde_json::from_str(line).ok().filter(Self::is_sound)
    }

    pub(crate) fn to_line(&self) -> String {
        serde_json::to_string(self).expect("numbers and texts have a form in JSON")
    }

    /// Whether the name stays in the backup's place, and the file fits into memory.
    pub(super) fn is_sound(&self) -> bool {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let is_name = self.name.bytes().all(is_plain) && !self.name.trim_matches('.').is_empty();
        is_name && self.about.first <= self.about.last && self.about.bytes <= BYTES_MAX
    }

    /// The length of the file.
    pub(crate) fn size(&self, is_encrypted: bool) -> u64 {
        let more = if is_encrypted { SEALED.len() + TAG_BYTES } else { line(&self.about).len() };
        self.about.bytes + more as u64
    }

    /// The rows and the bytes of their keys and values, without a hash.
    pub(crate) fn count(&self) -> Sum {
        let About { rows, bytes, .. } = self.about;
        Sum::counted(rows, bytes.saturating_sub(rows.saturating_mul(ROW_HEAD as u64)))
    }

    /// Whether the file may have keys of the range.
    pub(crate) fn touches(&self, range: &KeyRange) -> bool {
        range.is_before_end(&self.about.first) && self.about.last >= range.start
    }

    /// The rows in the bytes that were read.
    pub(super) fn open(&self, file: Bytes, cipher: Option<&Cipher>) -> Result<Rows, Damage> {
        let head = if cipher.is_some() { SEALED.to_vec() } else { line(&self.about) };
        if !file.starts_with(&head) {
            return Err(Damage::Head);
        }
        let body = match cipher {
            Some(cipher) => cipher.open(&self.name, file, head.len()).ok_or(Damage::Checksum)?,
            None => file.slice(head.len()..),
        };
        if body.len() as u64 != self.about.bytes || crc32fast::hash(&body) != self.about.crc32 {
            return Err(Damage::Checksum);
        }
        let rows = Rows::checked(body).ok_or(Damage::Rows)?;
        let first = rows.iter().next().map(|row| row.key);
        let last = rows.iter().zip(1..).last().map(|(row, count)| (row.key, count));
        let About { first: from, last: to, rows: count, .. } = &self.about;
        let is_as_listed = first == Some(from) && last == Some((to, *count));
        if is_as_listed { Ok(rows) } else { Err(Damage::Rows) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::rows::Row;

    fn rows() -> Rows {
        let mut bytes = Vec::new();
        Row { key: b"", value: b"secret", expiry_s: 0 }.append_to(&mut bytes);
        Row::deleted(b"k\n").append_to(&mut bytes);
        Rows::appended(bytes)
    }

    #[test]
    fn rows_come_back_and_no_changed_byte_is_missed() {
        for cipher in [None, Some(&Cipher("key".into()))] {
            let (listed, chunks) =
                Listed::make("a".into(), Kind::Raw, rows(), cipher).expect("rows");
            let file = chunks.concat();
            assert_eq!(listed.size(cipher.is_some()), file.len() as u64);
            assert_eq!(file.windows(6).any(|six| six == b"secret"), cipher.is_none());
            assert_eq!(listed.open(file.clone().into(), cipher), Ok(rows()));
            for at in 0..file.len() {
                let mut changed = file.clone();
                changed[at] ^= 1;
                assert!(listed.open(changed.into(), cipher).is_err(), "byte {at}");
                assert!(listed.open(file[..at].to_vec().into(), cipher).is_err(), "cut at {at}");
            }
        }
    }

    #[test]
    fn a_name_that_leads_elsewhere_is_refused() {
        for (name, is_sound) in
            [("raw-1.rows", true), ("../a.rows", false), ("/a", false), ("..", false)]
        {
            let (listed, _) = Listed::make(name.into(), Kind::Raw, rows(), None).expect("rows");
            assert_eq!(Listed::parse(&listed.to_line()).is_some(), is_sound, "{name}");
        }
    }
}
