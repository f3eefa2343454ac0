//! One file of a backup: a line that says what is in it, then the rows.
//!
//! ```text
//!   {"format":1,"kind":"txn","first":"61","last":"7a","rows":2,"bytes":44,"crc32":"…"}\n
//!   rows, as `base::RawRow` has them, with ascending keys; those of transactions never expire
//! ```
//!
//! A key that was deleted since the backup before is a row that expired in 1970.
//!
//! The manifest repeats the line, so a file can be told from another one of the same length.

use base::{DELETED_S, RawRow};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The number of this format. Later formats have larger numbers.
pub(super) const FORMAT: u32 = 1;

/// How a row's key is read and written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    /// By raw calls.
    Raw,
    /// By transactions.
    Txn,
}

/// The row of a key that was deleted since the backup before.
pub(super) fn deleted(key: Bytes) -> RawRow {
    RawRow { key, value: Bytes::new(), expiry_s: DELETED_S }
}

/// Whether a row is still there, `now_s` seconds after 1970.
pub(super) fn is_alive(row: &RawRow, now_s: u64) -> bool {
    row.expiry_s == 0 || row.expiry_s > now_s
}

/// Describes the contents of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct About {
    pub(super) format: u32,
    pub(super) kind: Kind,
    /// The first key, in API V2 with its keyspace.
    #[serde(with = "hex")]
    pub(super) first: Bytes,
    /// The last key.
    #[serde(with = "hex")]
    pub(super) last: Bytes,
    pub(super) rows: u64,
    /// Bytes of the rows.
    pub(super) bytes: u64,
    /// CRC-32 of the rows' bytes.
    #[serde(with = "checksum")]
    pub(super) crc32: u32,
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

/// Collects the rows of one file after another. All files use the same buffer, because the kernel
/// takes longer to provide fresh memory than the rows take to copy.
#[derive(Default)]
pub(super) struct FileBuilder {
    /// The rows so far, or the finished file if `first` is `None`.
    bytes: Vec<u8>,
    first: Option<Bytes>,
    last: Bytes,
    rows: u64,
}

impl FileBuilder {
    /// A builder whose buffer need not grow for files of up to `bytes`.
    pub(super) fn with_capacity(bytes: usize) -> Self {
        Self { bytes: Vec::with_capacity(bytes), ..Self::default() }
    }

    /// Adds a row. Keys must ascend.
    pub(super) fn push(&mut self, row: &RawRow) {
        assert!(self.first.is_none() || self.last < row.key, "rows ascend");
        if self.first.is_none() {
            self.bytes.clear();
        }
        RawRow::encode(&row.key, &row.value, row.expiry_s, &mut self.bytes);
        self.last = row.key.clone();
        self.first.get_or_insert_with(|| row.key.clone());
        self.rows += 1;
    }

    /// Bytes so far.
    pub(super) fn size(&self) -> usize {
        if self.first.is_some() { self.bytes.len() } else { 0 }
    }

    /// The file, unless no row was added. The next row begins a new file.
    pub(super) fn finish(&mut self, kind: Kind) -> Option<(About, &[u8])> {
        let about = About {
            format: FORMAT,
            kind,
            // A page of rows shares one piece of memory, which is not to be kept for two keys.
            first: Bytes::copy_from_slice(&self.first.take()?),
            last: Bytes::copy_from_slice(&self.last),
            rows: std::mem::take(&mut self.rows),
            bytes: self.bytes.len() as u64,
            crc32: crc32fast::hash(&self.bytes),
        };
        self.bytes.splice(..0, line(&about));
        Some((about, &self.bytes))
    }
}

/// A value as a line of JSON.
pub(super) fn line(value: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(value).expect("numbers and texts have a form in JSON");
    line.push(b'\n');
    line
}

/// The rows of a file that was read, after a look at its checksum.
pub(super) fn check(file: &Bytes, about: &About) -> Result<Bytes, Damage> {
    let end = file.iter().position(|byte| *byte == b'\n').ok_or(Damage::Head)?;
    if serde_json::from_slice::<About>(&file[..end]).ok().as_ref() != Some(about) {
        return Err(Damage::Head);
    }
    let body = file.slice(end + 1..);
    let is_whole = body.len() as u64 == about.bytes && crc32fast::hash(&body) == about.crc32;
    if is_whole { Ok(body) } else { Err(Damage::Checksum) }
}

/// The same, row by row.
pub(super) fn open(file: &Bytes, about: &About) -> Result<Vec<RawRow>, Damage> {
    let rows = RawRow::decode_all(check(file, about)?).ok_or(Damage::Rows)?;
    let ascend = rows.windows(2).all(|pair| pair[0].key < pair[1].key);
    if ascend && rows.len() as u64 == about.rows { Ok(rows) } else { Err(Damage::Rows) }
}

mod hex {
    use bytes::Bytes;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    use crate::shell::{parse_hex, to_hex};

    pub(super) fn serialize<S: Serializer>(bytes: &Bytes, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&to_hex(bytes))
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Bytes, D::Error> {
        let digits = String::deserialize(from)?;
        parse_hex(&digits).map(Bytes::from).ok_or_else(|| D::Error::custom("no hex digits"))
    }
}

/// Checksums are written as `cksum` tools of this kind do.
pub(super) mod checksum {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(in super::super) fn serialize<S: Serializer>(sum: &u32, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&format!("{sum:08x}"))
    }

    pub(in super::super) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<u32, D::Error> {
        u32::from_str_radix(&String::deserialize(from)?, 16).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(key: &'static str, value: &'static str, expiry_s: u64) -> RawRow {
        RawRow { key: key.into(), value: value.into(), expiry_s }
    }

    #[test]
    fn a_file_comes_back_and_no_changed_byte_is_missed() {
        let rows = [row("", "empty key", 0), row("a", "", 7), row("b\n", "1\n2", 0)];
        let mut builder = FileBuilder::default();
        rows.iter().for_each(|row| builder.push(row));
        let (about, file) = builder.finish(Kind::Raw).expect("there are rows");
        let file = file.to_vec();
        assert_eq!((about.rows, &about.first[..], &about.last[..]), (3, &b""[..], &b"b\n"[..]));
        assert_eq!(open(&file.clone().into(), &about).as_deref(), Ok(&rows[..]));
        for at in 0..file.len() {
            let mut damaged = file.clone();
            damaged[at] ^= 1;
            assert!(open(&damaged.into(), &about).is_err(), "byte {at}");
            assert!(open(&file[..at].to_vec().into(), &about).is_err(), "cut at {at}");
        }
        assert!(builder.size() == 0 && builder.finish(Kind::Raw).is_none());
    }

    #[test]
    fn the_format_of_the_first_release() {
        let mut builder = FileBuilder::default();
        builder.push(&row("z", "of the file before", 0));
        builder.finish(Kind::Raw).expect("there is a row");
        builder.push(&row("k", "v", 0));
        let (_, file) = builder.finish(Kind::Txn).expect("there is a row");
        let head = r#"{"format":1,"kind":"txn","first":"6b","last":"6b","rows":1,"bytes":18,"#;
        let body = b"\x01\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0kv";
        let crc32 = format!("\"crc32\":\"{:08x}\"}}\n", crc32fast::hash(body));
        assert_eq!(file, [head.as_bytes(), crc32.as_bytes(), body].concat());
    }
}
