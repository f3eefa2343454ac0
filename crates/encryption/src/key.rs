//! A data key, and the key stream that it gives a file.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;
use std::sync::Arc;

use aes::{Aes128Enc, Aes192Enc, Aes256Enc};
use ctr::cipher::consts::U16;
use ctr::cipher::{BlockCipherEncrypt, InnerIvInit, KeyInit, StreamCipher, StreamCipherSeek};
use ctr::{Ctr128BE, CtrCore};
use sm4::Sm4;

/// The cipher of new files. The numbers are those of TiKV's `EncryptionMethod`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Method {
    /// No cipher.
    #[default]
    Plaintext = 1,
    /// AES with 128 bits.
    Aes128Ctr = 2,
    /// AES with 192 bits.
    Aes192Ctr = 3,
    /// AES with 256 bits.
    Aes256Ctr = 4,
    /// SM4, which no processor instruction helps here.
    Sm4Ctr = 5,
}

impl Method {
    /// All methods.
    pub const ALL: [Self; 5] =
        [Self::Plaintext, Self::Aes128Ctr, Self::Aes192Ctr, Self::Aes256Ctr, Self::Sm4Ctr];

    /// The name in TiKV's settings.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "plaintext",
            Self::Aes128Ctr => "aes128-ctr",
            Self::Aes192Ctr => "aes192-ctr",
            Self::Aes256Ctr => "aes256-ctr",
            Self::Sm4Ctr => "sm4-ctr",
        }
    }
}

impl FromStr for Method {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let named = Self::ALL.into_iter().find(|it| text.trim().eq_ignore_ascii_case(it.name()));
        named.ok_or("plaintext, aes128-ctr, aes192-ctr, aes256-ctr or sm4-ctr")
    }
}

/// The random name of a data key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

/// A cipher with its round keys, which are computed once.
enum Cipher {
    Aes128(Aes128Enc),
    Aes192(Aes192Enc),
    Aes256(Aes256Enc),
    Sm4(Sm4),
}

impl DataKey {
    /// `None` for [`Method::Plaintext`].
    pub(crate) fn new(
        id: KeyId,
        method: Method,
        created_ms: u64,
        secret: [u8; SECRET_BYTES],
    ) -> Option<Self> {
        fn keyed<C: KeyInit>(secret: &[u8]) -> C {
            C::new_from_slice(&secret[..C::key_size()]).expect("the length is the cipher's")
        }
        let cipher = match method {
            Method::Plaintext => return None,
            Method::Aes128Ctr => Cipher::Aes128(keyed(&secret)),
            Method::Aes192Ctr => Cipher::Aes192(keyed(&secret)),
            Method::Aes256Ctr => Cipher::Aes256(keyed(&secret)),
            Method::Sm4Ctr => Cipher::Sm4(keyed(&secret)),
        };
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
        match &self.key.cipher {
            Cipher::Aes128(cipher) => apply(cipher, self.start, offset, bytes),
            Cipher::Aes192(cipher) => apply(cipher, self.start, offset, bytes),
            Cipher::Aes256(cipher) => apply(cipher, self.start, offset, bytes),
            Cipher::Sm4(cipher) => apply(cipher, self.start, offset, bytes),
        }
    }
}

fn apply<C>(cipher: &C, start: u128, offset: u64, bytes: &mut [u8])
where
    C: BlockCipherEncrypt<BlockSize = U16>,
{
    let core = CtrCore::inner_iv_init(cipher, &start.to_be_bytes().into());
    let mut stream = Ctr128BE::from_core(core);
    stream.seek(offset);
    stream.apply_keystream(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(method: Method, secret: &[u128], start: u128) -> KeyStream {
        let mut bytes: Vec<u8> = secret.iter().flat_map(|half| half.to_be_bytes()).collect();
        bytes.resize(SECRET_BYTES, 0);
        let key = DataKey::new(KeyId(NonZeroU64::MIN), method, 0, bytes.try_into().unwrap());
        KeyStream { key: Arc::new(key.unwrap()), start }
    }

    fn block(stream: &KeyStream, offset: u64, plain: u128) -> u128 {
        let mut bytes = plain.to_be_bytes();
        stream.apply(offset, &mut bytes);
        u128::from_be_bytes(bytes)
    }

    /// The second blocks of F.5.1, F.5.3 and F.5.5 in NIST SP 800-38A; example 1 of GB/T 32907.
    #[test]
    fn the_ciphers_are_those_of_the_standards() {
        let start = 0xf0f1f2f3f4f5f6f7f8f9fafbfcfdfeff;
        for (method, secret, expected) in [
            (
                Method::Aes128Ctr,
                [0x2b7e151628aed2a6abf7158809cf4f3c, 0],
                0x9806f66b7970fdff8617187bb9fffdff,
            ),
            (
                Method::Aes192Ctr,
                [0x8e73b0f7da0e6452c810f32b809079e5, 0x62f8ead2522c6b7b << 64],
                0x090339ec0aa6faefd5ccc2c6f4ce8e94,
            ),
            (
                Method::Aes256Ctr,
                [0x603deb1015ca71be2b73aef0857d7781, 0x1f352c073b6108d72d9810a30914dff4],
                0xf443e3ca4d62b59aca84e990cacaf5c5,
            ),
        ] {
            let stream = stream(method, &secret, start);
            assert_eq!(block(&stream, 16, 0xae2d8a571e03ac9c9eb76fac45af8e51), expected);
        }
        let both = 0x0123456789abcdeffedcba9876543210;
        let sm4 = stream(Method::Sm4Ctr, &[both], both);
        assert_eq!(block(&sm4, 0, 0), 0x681edf34d206965e86b3e94f536e4246);
    }

    #[test]
    fn any_part_is_as_in_the_whole_also_where_the_counter_wraps() {
        let stream = stream(Method::Aes256Ctr, &[1, 2], u128::MAX - 3);
        let mut whole = [0; 300];
        stream.apply(0, &mut whole);
        for (from, to) in [(0, 1), (5, 70), (63, 65), (64, 300), (299, 299)] {
            let mut part = vec![0; to - from];
            stream.apply(from as u64, &mut part);
            assert_eq!(part, whole[from..to]);
        }
        assert_ne!(block(&stream.branch(1), 0, 0), block(&stream.branch(2), 0, 0));
    }
}
