//! BR's encryption: AES in counter mode over a whole file. The counter is the whole iv, big endian.

use aes::{Aes128, Aes192, Aes256};
use bytes::Bytes;
use ctr::Ctr128BE;
use ctr::cipher::{KeyIvInit, StreamCipher, StreamCipherSeek};
use proto::backup::CipherInfo;
use proto::encryptionpb::EncryptionMethod;

pub(crate) const IV_BYTES: usize = 16;

/// A key of 16, 24 or 32 bytes.
#[derive(Clone)]
pub(crate) struct CtrKey(Bytes);

impl CtrKey {
    /// `None` if the method is none. An error is a text for the client.
    pub(crate) fn new(method: i32, key: &Bytes) -> Result<Option<Self>, String> {
        let length = match EncryptionMethod::try_from(method) {
            Ok(EncryptionMethod::Unknown | EncryptionMethod::Plaintext) => return Ok(None),
            Ok(EncryptionMethod::Aes128Ctr) => 16,
            Ok(EncryptionMethod::Aes192Ctr) => 24,
            Ok(EncryptionMethod::Aes256Ctr) => 32,
            _ => return Err(format!("stores know no encryption method {method}, only AES-CTR")),
        };
        if key.len() != length {
            return Err(format!("the encryption key has {} bytes, and needs {length}", key.len()));
        }
        Ok(Some(Self(key.clone())))
    }

    pub(crate) fn of(cipher: Option<&CipherInfo>) -> Result<Option<Self>, String> {
        cipher.map_or(Ok(None), |cipher| Self::new(cipher.cipher_type, &cipher.cipher_key))
    }

    /// Encrypts or decrypts the bytes that lie at `offset` of a file.
    pub(crate) fn apply(&self, iv: &[u8], offset: u64, bytes: &mut [u8]) -> Result<(), String> {
        let done = match self.0.len() {
            16 => run::<Ctr128BE<Aes128>>(&self.0, iv, offset, bytes),
            24 => run::<Ctr128BE<Aes192>>(&self.0, iv, offset, bytes),
            _ => run::<Ctr128BE<Aes256>>(&self.0, iv, offset, bytes),
        };
        done.ok_or_else(|| {
            format!("the iv of the file has {} bytes, and needs {IV_BYTES}", iv.len())
        })
    }
}

fn run<C: KeyIvInit + StreamCipher + StreamCipherSeek>(
    key: &[u8],
    iv: &[u8],
    offset: u64,
    bytes: &mut [u8],
) -> Option<()> {
    let mut cipher = C::new_from_slices(key, iv).ok()?;
    cipher.try_seek(offset).ok()?;
    cipher.try_apply_keystream(bytes).ok()
}
