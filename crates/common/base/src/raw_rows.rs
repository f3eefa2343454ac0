//! Rows of raw keys as bytes: with all that a store keeps of each. So they go from a store to a
//! backup, and so they lie in its files.
//!
//! ```text
//!   length of the key (u32)   length of the value (u32)   expiry (u64)   key   value   next row
//! ```
//!
//! Numbers are little endian.

use bytes::{Buf, Bytes};

/// Bytes before a key.
const HEAD: usize = 16;

/// The name under which stores send such rows: that of a plug-in of the call `RawCoprocessor`,
/// whose request has a range and, in its data, how many bytes to send, about (u32).
///
/// The answer begins with a byte: 1 if the range goes on behind the last row, 0 if it does not.
pub const ROWS_PLUGIN: &str = "pontoon-rows";

/// The plug-in that sends the changes of transactions as such rows. The request's data holds,
/// little endian: the approximate number of bytes to send (u32), the timestamp of the read, and the
/// timestamp after which changes count (u64; 0 means every key with a value). Deleted keys are rows
/// that expired at [`DELETED_S`].
///
/// The answer may also begin with 2: the rest is then the `KeyError` that blocked the read.
pub const CHANGES_PLUGIN: &str = "pontoon-changes";

/// When the row of a deleted key expired: soon after 1970.
pub const DELETED_S: u64 = 1;

/// A raw key with what is stored under it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RawRow {
    /// The key.
    pub key: Bytes,
    /// Its value.
    pub value: Bytes,
    /// When the value goes: seconds since 1970; 0 is never.
    pub expiry_s: u64,
}

impl RawRow {
    /// Adds a row to `out`.
    pub fn encode(key: &[u8], value: &[u8], expiry_s: u64, out: &mut Vec<u8>) {
        let len = |bytes: &[u8]| u32::try_from(bytes.len()).expect("an entry of the log held it");
        out.extend_from_slice(&len(key).to_le_bytes());
        out.extend_from_slice(&len(value).to_le_bytes());
        out.extend_from_slice(&expiry_s.to_le_bytes());
        out.extend_from_slice(key);
        out.extend_from_slice(value);
    }

    /// All rows, which share the memory of `bytes`. None if these are not whole rows.
    pub fn decode_all(mut bytes: Bytes) -> Option<Vec<RawRow>> {
        let mut rows = Vec::new();
        while !bytes.is_empty() {
            if bytes.len() < HEAD {
                return None;
            }
            let key = bytes.get_u32_le() as usize;
            let value = bytes.get_u32_le() as usize;
            let expiry_s = bytes.get_u64_le();
            if bytes.len() < key + value {
                return None;
            }
            rows.push(RawRow { key: bytes.split_to(key), value: bytes.split_to(value), expiry_s });
        }
        Some(rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_round_trip_and_truncated_rows_are_refused() {
        let rows = [("", "", 0), ("k", "value", 0), ("key", "", u64::MAX)];
        let mut bytes = Vec::new();
        let mut ends = vec![0];
        for (key, value, expiry_s) in rows {
            RawRow::encode(key.as_bytes(), value.as_bytes(), expiry_s, &mut bytes);
            ends.push(bytes.len());
        }
        let row = |&(key, value, expiry_s): &(&'static str, &'static str, u64)| RawRow {
            key: key.into(),
            value: value.into(),
            expiry_s,
        };
        let all: Vec<_> = rows.iter().map(row).collect();
        for cut in 0..=bytes.len() {
            let whole = ends.iter().position(|end| *end == cut);
            let found = RawRow::decode_all(Bytes::copy_from_slice(&bytes[..cut]));
            assert_eq!(found, whole.map(|count| all[..count].to_vec()), "cut at {cut}");
        }
    }
}
