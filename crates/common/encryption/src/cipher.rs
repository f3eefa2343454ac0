//! The block ciphers, in counter mode. The counter has 128 bits and is big endian, as in TiKV.

use std::str::FromStr;

use aes::{Aes128Enc, Aes192Enc, Aes256Enc, Block};
use ctr::CtrCore;
use ctr::cipher::consts::U16;
use ctr::cipher::{
    BlockCipherEncrypt, BlockSizeUser, InnerIvInit, KeyInit, ParBlocks, StreamCipherBackend,
    StreamCipherClosure, StreamCipherCore,
};
use ctr::flavors::Ctr64BE;
use sm4::Sm4;

const BLOCK_BYTES: usize = 16;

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

/// A cipher with its round keys, which are computed once.
pub struct Cipher(Keyed);

enum Keyed {
    Aes128(Aes128Enc),
    Aes192(Aes192Enc),
    Aes256(Aes256Enc),
    Sm4(Sm4),
}

impl Cipher {
    /// Takes the key from the start of `secret`. `None` for [`Method::Plaintext`], and for a secret
    /// that is too short.
    pub fn new(method: Method, secret: &[u8]) -> Option<Self> {
        fn keyed<C: KeyInit>(secret: &[u8]) -> Option<C> {
            C::new_from_slice(secret.get(..C::key_size())?).ok()
        }
        Some(Self(match method {
            Method::Plaintext => return None,
            Method::Aes128Ctr => Keyed::Aes128(keyed(secret)?),
            Method::Aes192Ctr => Keyed::Aes192(keyed(secret)?),
            Method::Aes256Ctr => Keyed::Aes256(keyed(secret)?),
            Method::Sm4Ctr => Keyed::Sm4(keyed(secret)?),
        }))
    }

    /// Encrypts or decrypts the bytes that lie at `offset` of the stream whose counter begins at
    /// `start`.
    pub fn apply(&self, start: u128, offset: u64, bytes: &mut [u8]) {
        let first = start.wrapping_add(u128::from(offset / BLOCK_BYTES as u64));
        let skip = (offset % BLOCK_BYTES as u64) as usize;
        // The library counts in 64 bits a third faster than in 128, so the carry is made here.
        let blocks = (1 << 64) - u128::from(first as u64);
        let before = (blocks * BLOCK_BYTES as u128 - skip as u128).min(bytes.len() as u128);
        let (before, after) = bytes.split_at_mut(before as usize);
        self.run(first, Xor { skip, bytes: before });
        if !after.is_empty() {
            self.run(first.wrapping_add(blocks), Xor { skip: 0, bytes: after });
        }
    }

    fn run(&self, first: u128, xor: Xor<'_>) {
        fn run(cipher: &impl BlockCipherEncrypt<BlockSize = U16>, first: u128, xor: Xor<'_>) {
            let mut stream =
                CtrCore::<_, Ctr64BE>::inner_iv_init(cipher, &first.to_be_bytes().into());
            stream.process_with_backend(xor);
        }
        match &self.0 {
            Keyed::Aes128(cipher) => run(cipher, first, xor),
            Keyed::Aes192(cipher) => run(cipher, first, xor),
            Keyed::Aes256(cipher) => run(cipher, first, xor),
            Keyed::Sm4(cipher) => run(cipher, first, xor),
        }
    }
}

/// Mixes a key stream into `bytes`, without the stream's first `skip` bytes.
///
/// The library's `apply_keystream` does the same, at a fifth of the speed in the packaged program:
/// its loop is not vectorised at `opt-level = 2`.
struct Xor<'a> {
    skip: usize,
    bytes: &'a mut [u8],
}

impl BlockSizeUser for Xor<'_> {
    type BlockSize = U16;
}

impl StreamCipherClosure for Xor<'_> {
    // Inside the library's function it may use the vector instructions that the processor has.
    #[inline(always)]
    fn call<B: StreamCipherBackend<BlockSize = U16>>(self, stream: &mut B) {
        let mut block = Block::default();
        let head = ((BLOCK_BYTES - self.skip) % BLOCK_BYTES).min(self.bytes.len());
        let (head, rest) = self.bytes.split_at_mut(head);
        if !head.is_empty() {
            stream.gen_ks_block(&mut block);
            xor(head, &block[self.skip..]);
        }
        let mut blocks = ParBlocks::<B>::default();
        let mut runs = rest.chunks_exact_mut(blocks.len() * BLOCK_BYTES);
        for run in &mut runs {
            stream.gen_par_ks_blocks(&mut blocks);
            xor(run, Block::slice_as_flattened(&blocks));
        }
        let (whole, tail) = runs.into_remainder().as_chunks_mut::<BLOCK_BYTES>();
        for bytes in whole {
            stream.gen_ks_block(&mut block);
            *bytes =
                (u128::from_ne_bytes(*bytes) ^ u128::from_ne_bytes(block.into())).to_ne_bytes();
        }
        if !tail.is_empty() {
            stream.gen_ks_block(&mut block);
            xor(tail, &block);
        }
    }
}

#[inline(always)]
fn xor(bytes: &mut [u8], stream: &[u8]) {
    for (byte, other) in bytes.iter_mut().zip(stream) {
        *byte ^= other;
    }
}

#[cfg(test)]
mod tests {
    use ctr::Ctr128BE;
    use ctr::cipher::{KeyIvInit, StreamCipher};

    use super::*;

    fn block(method: Method, secret: &[u128], start: u128, offset: u64, plain: u128) -> u128 {
        let secret: Vec<u8> = secret.iter().flat_map(|half| half.to_be_bytes()).collect();
        let mut bytes = plain.to_be_bytes();
        Cipher::new(method, &secret).unwrap().apply(start, offset, &mut bytes);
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
            let plain = 0xae2d8a571e03ac9c9eb76fac45af8e51;
            assert_eq!(block(method, &secret, start, 16, plain), expected);
        }
        let both = 0x0123456789abcdeffedcba9876543210;
        assert_eq!(block(Method::Sm4Ctr, &[both], both, 0, 0), 0x681edf34d206965e86b3e94f536e4246);
    }

    #[test]
    fn any_part_is_as_with_the_counter_of_128_bits_also_where_that_carries_or_wraps() {
        let secret = [7; 32];
        let cipher = Cipher::new(Method::Aes256Ctr, &secret).unwrap();
        let plain: Vec<u8> = (0..3000_u32).map(|at| (at * 31) as u8).collect();
        let places = [0, 1, 15, 16, 17, 63, 64, 65, 479, 480, 1024, 1599, 1600, 1601, 2999, 3000];
        for start in [5, (9 << 64) - 4, (9 << 64) - 100, 9 << 64, u128::MAX - 3, u128::MAX] {
            let mut whole = plain.clone();
            Ctr128BE::<Aes256Enc>::new(&secret.into(), &start.to_be_bytes().into())
                .apply_keystream(&mut whole);
            for from in places {
                for to in places.into_iter().filter(|to| *to >= from) {
                    let mut part = plain[from..to].to_vec();
                    cipher.apply(start, from as u64, &mut part);
                    assert!(part == whole[from..to], "{start:x} {from}..{to}");
                }
            }
        }
    }
}
