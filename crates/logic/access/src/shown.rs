//! Keys in messages and tables, as their users wrote them.

use std::fmt;

use base::{Readable, codec};

use crate::keyspaces::PREFIX_BYTES;

/// A key in quotes, followed by its keyspace if it has one: `"Zoë" in keyspace 1`, or
/// `"Zoë" in raw keyspace 1`.
///
/// The API version is not known here, so the first bytes decide: a mode and an id below 65,536.
/// No text begins so, and the words still stand for exactly one key.
#[derive(Clone, Debug)]
pub struct ShownKey {
    key: Vec<u8>,
    /// The mode and the id.
    keyspace: Option<(u8, u16)>,
    is_cut: bool,
}

impl ShownKey {
    /// A key as requests to a store have it.
    pub fn new(key: &[u8]) -> Self {
        let (keyspace, key) = match *key {
            [mode @ (b'r' | b'x'), 0, high, low, ..] => {
                (Some((mode, u16::from_be_bytes([high, low]))), &key[PREFIX_BYTES..])
            }
            _ => (None, key),
        };
        Self { key: key.to_vec(), keyspace, is_cut: false }
    }

    /// A region's border, which is decoded if it is a whole memcomparable encoding.
    pub fn of_border(border: &[u8]) -> Self {
        match codec::decode_bytes(border) {
            Some((key, taken)) if taken == border.len() && !key.is_empty() => Self::new(&key),
            _ => Self::new(border),
        }
    }

    /// Undoes the display: splits a text into its quoted key and the prefix of its keyspace.
    pub fn split_keyspace(text: &str) -> Option<(&str, [u8; PREFIX_BYTES])> {
        let (rest, id) = text.rsplit_once(" keyspace ")?;
        let [high, low] = id.parse::<u16>().ok()?.to_be_bytes();
        let (rest, mode) = rest.strip_suffix(" raw").map_or((rest, b'x'), |rest| (rest, b'r'));
        Some((rest.strip_suffix(" in")?, [mode, 0, high, low]))
    }

    /// Keeps at most `bytes` of the key, and no part of a character.
    pub(crate) fn cut(mut self, bytes: usize) -> Self {
        self.is_cut = self.key.len() > bytes;
        self.key.truncate(bytes);
        match std::str::from_utf8(&self.key) {
            Err(error) if self.is_cut && error.error_len().is_none() => {
                self.key.truncate(error.valid_up_to());
            }
            _ => {}
        }
        self
    }

    /// Whether this is the first key after the keyspace of `start`, which clients send for no end.
    pub(crate) fn ends_keyspace_of(&self, start: &Self) -> bool {
        let next = start.keyspace.and_then(|(mode, id)| Some((mode, id.checked_add(1)?)));
        self.key.is_empty() && next.is_some() && self.keyspace == next
    }
}

impl fmt::Display for ShownKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"{}", Readable::new(&self.key), if self.is_cut { "..." } else { "" })?;
        match self.keyspace {
            Some((b'r', id)) => write!(f, " in raw keyspace {id}"),
            Some((_, id)) => write!(f, " in keyspace {id}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_shown_without_encoding_and_prefix() {
        for (key, shown) in [
            ("Zoë", r#""Zoë""#),
            ("reports/", r#""reports/""#),
            ("x\0\x01\0Zoë", r#""Zoë" in keyspace 256"#),
            ("r\0\0\0", r#""" in raw keyspace 0"#),
        ] {
            let key = key.as_bytes();
            assert_eq!(ShownKey::of_border(key).to_string(), shown);
            assert_eq!(ShownKey::of_border(&codec::encode_bytes(key)).to_string(), shown);
            let prefix = ShownKey::split_keyspace(shown).map(|(_, prefix)| prefix);
            assert_eq!(prefix, key.first_chunk().copied().filter(|_| key[1] == 0));
        }
        assert_eq!(ShownKey::split_keyspace(r#""a in keyspace 1""#), None);
        assert_eq!(ShownKey::new("Zoë".as_bytes()).cut(3).to_string(), r#""Zo"..."#);
    }
}
