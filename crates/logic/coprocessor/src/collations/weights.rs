//! The key of a text, character by character and without a copy of the text.

use super::Collation;
use crate::values::characters::first_character;

/// Bytes of the weights of one character. U+FDFA stands for a whole sentence, of 18 weights.
const BYTES_MAX: usize = 36;

/// The part of a key that one character gives.
pub(super) struct Weights {
    bytes: [u8; BYTES_MAX],
    length: usize,
}

impl Weights {
    pub(super) fn new() -> Self {
        Self { bytes: [0; BYTES_MAX], length: 0 }
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.bytes[self.length..self.length + bytes.len()].copy_from_slice(bytes);
        self.length += bytes.len();
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

/// The bytes of a key. The key ends before the first bytes that are no character.
pub(super) struct KeyBytes<'a> {
    collation: Collation,
    rest: &'a [u8],
    weights: Weights,
    given: usize,
}

impl<'a> KeyBytes<'a> {
    pub(super) fn new(collation: Collation, text: &'a [u8]) -> Self {
        Self { collation, rest: text, weights: Weights::new(), given: 0 }
    }
}

impl Iterator for KeyBytes<'_> {
    type Item = u8;

    fn next(&mut self) -> Option<u8> {
        while self.given == self.weights.length {
            let c = first_character(self.rest)?;
            self.rest = &self.rest[c.len_utf8()..];
            (self.weights.length, self.given) = (0, 0);
            self.collation.write_weights(c, &mut self.weights);
        }
        self.given += 1;
        Some(self.weights.bytes[self.given - 1])
    }
}
