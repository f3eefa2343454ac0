//! The bytes of the key file: all data keys, under the master key.
//!
//! ```text
//!    magic │ length u32, master key wrapped by a KMS │ nonce │ AES-256-GCM of the list │ crc
//!    the list: whether the last key is current, then for each key: id, method, time, secret
//! ```
//! Numbers are little endian. The checksum tells a damaged file from a wrong master key.

use std::num::NonZeroU64;
use std::sync::Arc;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

use crate::key::{DataKey, SECRET_BYTES};
use crate::{KeyId, KeyList, Keyring, Method};

const MAGIC: &[u8] = b"pontoon keys 1\n";

const KEY_BYTES: usize = 8 + 1 + 8 + SECRET_BYTES;

/// The key that opens the key file.
#[derive(Clone, PartialEq, Eq)]
pub struct MasterKey {
    /// The key.
    pub secret: [u8; 32],
    /// The key as a KMS wrapped it; empty for a key from a file.
    pub wrapped: Vec<u8>,
}

impl MasterKey {
    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.secret).expect("it has 256 bits"))
    }
}

/// Why a key file gives no keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyFileError {
    /// The bytes are not as a release wrote them.
    #[error("the key file is damaged, or a later release wrote it")]
    Damaged,
    /// The file is whole.
    #[error("the key file was written under another master key")]
    WrongKey,
}

/// A key file that is whole, and still closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyFile {
    wrapped: Vec<u8>,
    nonce: [u8; NONCE_LEN],
    closed: Vec<u8>,
}

impl KeyFile {
    /// Closes `list` under `master`, with a random nonce of the keyring's.
    pub fn close(list: &KeyList, master: &MasterKey, keyring: &Keyring) -> Self {
        let mut closed = vec![u8::from(list.is_on)];
        for key in &list.keys {
            closed.extend(key.id.0.get().to_le_bytes());
            closed.push(key.method as u8);
            closed.extend(key.created_ms.to_le_bytes());
            closed.extend(key.secret);
        }
        let nonce = keyring.random();
        let once = Nonce::assume_unique_for_key(nonce);
        let sealed = master.cipher().seal_in_place_append_tag(once, Aad::from(MAGIC), &mut closed);
        sealed.expect("the list is far below 64 GiB");
        Self { wrapped: master.wrapped.clone(), nonce, closed }
    }

    /// The keys, if `master` fits.
    pub fn open(&self, master: &MasterKey) -> Result<KeyList, KeyFileError> {
        let (mut bytes, nonce) = (self.closed.clone(), Nonce::assume_unique_for_key(self.nonce));
        let open = master.cipher().open_in_place(nonce, Aad::from(MAGIC), &mut bytes);
        let open = open.map_err(|_| KeyFileError::WrongKey)?;
        let (is_on, keys) = open.split_first().ok_or(KeyFileError::Damaged)?;
        let keys = keys.chunks(KEY_BYTES).map(|key| data_key(key).map(Arc::new));
        let keys = keys.collect::<Option<_>>().ok_or(KeyFileError::Damaged)?;
        Ok(KeyList { keys, is_on: *is_on == 1 })
    }

    /// See [`MasterKey::wrapped`].
    pub fn wrapped_master_key(&self) -> &[u8] {
        &self.wrapped
    }

    /// The bytes of the file.
    pub fn encode(&self) -> Vec<u8> {
        let length = u32::try_from(self.wrapped.len()).expect("a KMS answers with a few KiB");
        let mut bytes =
            [MAGIC, &length.to_le_bytes(), &self.wrapped, &self.nonce, &self.closed].concat();
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }

    /// Reads the bytes of a file, behind which a power loss may have left zeros.
    pub fn decode(bytes: &[u8]) -> Result<Self, KeyFileError> {
        let written = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        // The checksum itself may end in zeros.
        let mut ends = (written..=bytes.len()).take(8);
        ends.find_map(|end| Self::decode_exact(&bytes[..end]).ok()).ok_or(KeyFileError::Damaged)
    }

    fn decode_exact(bytes: &[u8]) -> Result<Self, KeyFileError> {
        let parts = || {
            let (checked, crc) = bytes.split_last_chunk()?;
            let is_whole = crc32fast::hash(checked) == u32::from_le_bytes(*crc);
            let (length, rest) = checked.strip_prefix(MAGIC)?.split_first_chunk()?;
            let (wrapped, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            let (nonce, closed) = rest.split_first_chunk()?;
            is_whole.then(|| Self { wrapped: wrapped.into(), nonce: *nonce, closed: closed.into() })
        };
        parts().ok_or(KeyFileError::Damaged)
    }
}

fn data_key(bytes: &[u8]) -> Option<DataKey> {
    let (id, rest) = bytes.split_first_chunk()?;
    let (number, rest) = rest.split_first()?;
    let (created_ms, secret) = rest.split_first_chunk()?;
    let id = KeyId(NonZeroU64::new(u64::from_le_bytes(*id))?);
    let method = Method::ALL.into_iter().find(|method| *method as u8 == *number)?;
    DataKey::new(id, method, u64::from_le_bytes(*created_ms), secret.try_into().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn master(byte: u8) -> MasterKey {
        MasterKey { secret: [byte; 32], wrapped: vec![byte; 5] }
    }

    #[test]
    fn the_keys_of_all_methods_come_back_and_no_secret_lies_open() {
        let (keyring, mut streams) = (Keyring::default(), Vec::new());
        for method in Method::ALL {
            keyring.adopt(keyring.rotated(method, 17));
            streams.extend(keyring.new_stream());
        }
        let bytes = KeyFile::close(&keyring.list(), &master(1), &keyring).encode();
        let (file, again) = (KeyFile::decode(&bytes).unwrap(), Keyring::default());
        again.adopt(file.open(&master(1)).unwrap());
        assert_eq!((again.current(), again.count()), (keyring.current(), 4));
        assert_eq!(file.wrapped_master_key(), [1; 5]);
        for stream in streams {
            let mut text = *b"some text";
            stream.apply(3, &mut text);
            again.stream(&stream.seal()).unwrap().apply(3, &mut text);
            assert_eq!(&text, b"some text");
            assert!(!bytes.windows(8).any(|part| *part == stream.key.secret[..8]));
        }
    }

    #[test]
    fn damage_is_told_from_a_wrong_master_key() {
        let keyring = Keyring::default();
        let file = KeyFile::close(&keyring.rotated(Method::Aes128Ctr, 0), &master(1), &keyring);
        assert_eq!(file.open(&master(2)).err(), Some(KeyFileError::WrongKey));
        let bytes = file.encode();
        assert_eq!(KeyFile::decode(&[&bytes[..], &[0; 4096]].concat()), Ok(file));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert_eq!(KeyFile::decode(&damaged), Err(KeyFileError::Damaged));
            assert_eq!(KeyFile::decode(&bytes[..at]), Err(KeyFileError::Damaged));
        }
    }
}
