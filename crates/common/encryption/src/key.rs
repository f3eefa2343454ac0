//! A data key, and the key stream that it gives a file.

use std::fmt;
use std::num::NonZeroU64;
use std::sync::Arc;

use crate::{Cipher, Method};

/// The random name of a data key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId(pub(crate) NonZeroU64);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Bytes of every secret. A cipher with a shorter key takes the first of them.
pub(crate) const SECRET_BYTES: usize = 32;

pub(crate) struct DataKey {
    pub(crate) id: KeyId,
    pub(crate) method: Method,
    /// In ms since 1970.
    pub(crate) created_ms: u64,
    pub(crate) secret: [u8; SECRET_BYTES],
    cipher: Cipher,
}

impl DataKey {
    /// `None` for [`Method::Plaintext`].
    pub(crate) fn new(
        id: KeyId,
        method: Method,
        created_ms: u64,
        secret: [u8; SECRET_BYTES],
    ) -> Option<Self> {
        let cipher = Cipher::new(method, &secret)?;
        Some(Self { id, method, created_ms, secret, cipher })
    }
}

/// The name of a key stream. A file states its seal in the open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seal {
    /// The data key.
    pub key: KeyId,
    /// The first value of the counter.
    pub(crate) start: u128,
}

impl Seal {
    /// Its length in a file.
    pub const BYTES: usize = 24;

    /// The bytes for a file, which are never all zeros.
    pub fn encode(&self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[..8].copy_from_slice(&self.key.0.get().to_le_bytes());
        bytes[8..].copy_from_slice(&self.start.to_be_bytes());
        bytes
    }

    /// The seal at the start of `bytes`. Zeros are no seal.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (key, start) = bytes.split_first_chunk()?;
        let key = KeyId(NonZeroU64::new(u64::from_le_bytes(*key))?);
        Some(Self { key, start: u128::from_be_bytes(*start.first_chunk()?) })
    }
}

/// The key stream of a file. Cheap to clone, and for any number of threads.
#[derive(Clone)]
pub struct KeyStream {
    pub(crate) key: Arc<DataKey>,
    pub(crate) start: u128,
}

impl KeyStream {
    /// The name under which a keyring finds this stream again.
    pub fn seal(&self) -> Seal {
        Seal { key: self.key.id, start: self.start }
    }

    /// A stream that shares no byte with this stream, or with a branch of another number: no file
    /// has 2^64 blocks.
    pub fn branch(&self, number: u32) -> Self {
        Self { key: self.key.clone(), start: self.start.wrapping_add(u128::from(number) << 64) }
    }

    /// Encrypts or decrypts the bytes that lie at `offset`.
    pub fn apply(&self, offset: u64, bytes: &mut [u8]) {
        self.key.cipher.apply(self.start, offset, bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn branches_differ_also_where_the_counter_wraps() {
        let key = DataKey::new(KeyId(NonZeroU64::MIN), Method::Aes256Ctr, 0, [1; SECRET_BYTES]);
        let stream = KeyStream { key: Arc::new(key.unwrap()), start: u128::MAX - 3 };
        let blocks = (0..3).flat_map(|number| {
            let mut blocks = [[0; 16]; 8];
            stream.branch(number).apply(0, blocks.as_flattened_mut());
            blocks
        });
        assert_eq!(blocks.collect::<std::collections::BTreeSet<_>>().len(), 24);
    }
}
