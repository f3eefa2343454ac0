//! Checksums of ranges: to compare two stores without moving their data.

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use storage::engine::Cf;

use super::{Pass, RawError, View};

/// The checksum of some ranges. Pairs may be summed in any order and in any grouping of ranges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checksum {
    /// The CRCs of all pairs (key, then value, both in user form) xor-ed.
    pub checksum: u64,
    /// How many pairs.
    pub total_kvs: u64,
    /// Bytes of their keys and values.
    pub total_bytes: u64,
}

impl Checksum {
    /// Adds a pair.
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        self.checksum ^= Crc64::new().update(key).update(value).finish();
        self.total_kvs += 1;
        self.total_bytes += (key.len() + value.len()) as u64;
    }
}

impl View<'_> {
    /// The checksum of the pairs in `ranges`, each given as start and end like those of a forward
    /// [`Scan`](super::Scan).
    pub fn checksum(
        &self,
        cf: Cf,
        ranges: impl IntoIterator<Item = (Bytes, Bytes)>,
    ) -> Result<Checksum, RawError> {
        let mut total = Checksum::default();
        for (start, end) in ranges {
            let bounds = self.scan_bounds(&start, &end, false)?;
            if bounds.is_empty() {
                continue;
            }
            self.for_each_row(cf, &bounds, Pass::Uncached, |key, value, _| {
                total.add(key, value);
                true
            })?;
        }
        Ok(total)
    }
}

/// CRC-64 in the variant of xz files, which TiKV uses.
#[derive(Clone, Copy, Debug)]
pub struct Crc64(Digest);

impl Crc64 {
    /// The sum of nothing.
    pub fn new() -> Self {
        Self(Digest::new(CrcAlgorithm::Crc64Xz))
    }

    /// The sum of what came before and `bytes`.
    #[must_use]
    pub fn update(mut self, bytes: &[u8]) -> Self {
        self.0.update(bytes);
        self
    }

    /// The sum as a number.
    pub fn finish(self) -> u64 {
        self.0.finalize()
    }
}

impl Default for Crc64 {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_check_value_of_the_variant() {
        assert_eq!(Crc64::new().update(b"1234").update(b"56789").finish(), 0x995d_c9bb_df19_39fa);
        assert_eq!(Crc64::new().finish(), 0);
    }
}
