//! BR's encryption: AES in counter mode over a whole file. The counter is the whole iv, big endian.

use std::sync::Arc;

use bytes::Bytes;
use encryption::{Cipher, Method};
use proto::backup::CipherInfo;
use proto::encryptionpb::EncryptionMethod;

/// The length of a file's initialization vector: one block of AES.
pub const IV_BYTES: usize = 16;

/// A key of 16, 24 or 32 bytes.
#[derive(Clone)]
pub struct CtrKey(Arc<Cipher>);

impl CtrKey {
    /// `None` if the method is none. An error is a text for the client.
    pub fn new(method: i32, key: &Bytes) -> Result<Option<Self>, String> {
        let (method, length) = match EncryptionMethod::try_from(method) {
            Ok(EncryptionMethod::Unknown | EncryptionMethod::Plaintext) => return Ok(None),
            Ok(EncryptionMethod::Aes128Ctr) => (Method::Aes128Ctr, 16),
            Ok(EncryptionMethod::Aes192Ctr) => (Method::Aes192Ctr, 24),
            Ok(EncryptionMethod::Aes256Ctr) => (Method::Aes256Ctr, 32),
            _ => return Err(format!("stores know no encryption method {method}, only AES-CTR")),
        };
        if key.len() != length {
            return Err(format!("the encryption key has {} bytes, and needs {length}", key.len()));
        }
        let cipher = Cipher::new(method, key).expect("the key has the length of the method");
        Ok(Some(Self(Arc::new(cipher))))
    }

    /// The cipher that a request names; `None` for plain text.
    pub fn of(cipher: Option<&CipherInfo>) -> Result<Option<Self>, String> {
        cipher.map_or(Ok(None), |cipher| Self::new(cipher.cipher_type, &cipher.cipher_key))
    }

    /// Encrypts or decrypts the bytes that lie at `offset` of a file.
    pub fn apply(&self, iv: &[u8], offset: u64, bytes: &mut [u8]) -> Result<(), String> {
        let wrong = |_| format!("the iv of the file has {} bytes, and needs {IV_BYTES}", iv.len());
        self.0.apply(u128::from_be_bytes(iv.try_into().map_err(wrong)?), offset, bytes);
        Ok(())
    }
}
