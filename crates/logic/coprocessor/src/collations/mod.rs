//! Collations: which texts are equal, and which comes first.
//!
//! Texts compare by their *keys*, byte by byte. A column in a key of the store has that key in the
//! place of its text.

mod gbk;
mod general;
mod unicode;
mod weights;

use std::borrow::Cow;
use std::cmp::Ordering;

use self::weights::{KeyBytes, Weights};
use crate::error::{Error, Result};

/// How texts compare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Collation {
    /// Byte by byte; a character is a byte.
    Binary,
    /// Byte by byte; spaces at the end count.
    Bytes,
    /// Byte by byte, without the spaces at the end.
    Padded,
    /// `utf8mb4_general_ci`: one weight a character, without the spaces at the end.
    General,
    /// `utf8mb4_unicode_ci`: the weights of Unicode 4, without the spaces at the end.
    OldUnicode,
    /// `utf8mb4_0900_ai_ci`: the weights of Unicode 9; spaces at the end count.
    Unicode,
    /// The bytes of the charset GBK, without the spaces at the end.
    Gbk,
    /// `gbk_chinese_ci`: an order of its own, without the spaces at the end.
    GbkChinese,
    /// The bytes of the charset GB 18030, without the spaces at the end.
    Gb18030,
}

/// Number and name of `binary`.
const BINARY: i32 = 63;

impl Collation {
    /// By MySQL's number. A positive one comes from clusters without collations, where all texts
    /// compare as bytes; a negative one is the number with a minus.
    pub fn from_id(id: i32) -> Result<Self> {
        if id >= 0 {
            return Ok(if id == BINARY || id == 0 { Self::Binary } else { Self::Bytes });
        }
        Ok(match -id {
            BINARY => Self::Binary,
            309 => Self::Bytes,
            46 | 83 | 47 | 65 => Self::Padded,
            45 | 33 => Self::General,
            224 | 192 => Self::OldUnicode,
            255 => Self::Unicode,
            87 => Self::Gbk,
            28 => Self::GbkChinese,
            249 => Self::Gb18030,
            other => return Err(Error::plan(format!("collation {other} is not served"))),
        })
    }

    /// The text without what this collation does not look at.
    fn cut(self, text: &[u8]) -> &[u8] {
        match self {
            Self::Binary | Self::Bytes | Self::Unicode => text,
            _ => {
                let spaces = text.iter().rev().take_while(|byte| **byte == b' ').count();
                &text[..text.len() - spaces]
            }
        }
    }

    /// Whether a key is the text itself, but for spaces at its end.
    pub fn keeps_bytes(self) -> bool {
        matches!(self, Self::Binary | Self::Bytes | Self::Padded)
    }

    /// The key of a text.
    pub fn key(self, text: &[u8]) -> Cow<'_, [u8]> {
        if self.keeps_bytes() {
            return Cow::Borrowed(self.cut(text));
        }
        let mut key = Vec::with_capacity(text.len() * 2);
        self.write_key(text, usize::MAX, &mut key);
        Cow::Owned(key)
    }

    /// Appends the key of a text, but no more than `most` bytes of it.
    pub fn write_key(self, text: &[u8], most: usize, out: &mut Vec<u8>) {
        let text = self.cut(text);
        if self.keeps_bytes() {
            out.extend_from_slice(&text[..text.len().min(most)]);
        } else if self == Self::General && text.len() <= most / 2 && text.is_ascii() {
            let start = out.len();
            out.resize(start + 2 * text.len(), 0);
            let weights = out[start..].as_chunks_mut::<2>().0.iter_mut();
            weights.zip(text).for_each(|(weight, byte)| weight[1] = byte.to_ascii_uppercase());
        } else {
            out.extend(KeyBytes::new(self, text).take(most));
        }
    }

    /// Appends the weights of a character.
    fn write_weights(self, c: char, out: &mut Weights) {
        match self {
            Self::Binary | Self::Bytes | Self::Padded => {
                out.push(c.encode_utf8(&mut [0; 4]).as_bytes());
            }
            Self::General => out.push(&general::weight(c).to_be_bytes()),
            Self::OldUnicode => unicode::VERSION_4.write(c, out),
            Self::Unicode => unicode::VERSION_9.write(c, out),
            Self::Gbk => gbk::write(encoding_rs::GBK, c, out),
            Self::GbkChinese => gbk::write_weight(c, out),
            Self::Gb18030 => gbk::write(encoding_rs::GB18030, c, out),
        }
    }

    /// The order of two texts. Only characters from the first different byte on are weighed, until
    /// the first different weight.
    pub fn compare(self, a: &[u8], b: &[u8]) -> Ordering {
        let (a, b) = (self.cut(a), self.cut(b));
        if self.keeps_bytes() {
            return a.cmp(b);
        }
        let common = a.iter().zip(b).take_while(|(a, b)| a == b).count();
        let same = std::str::from_utf8(&a[..common]).map_or_else(|e| e.valid_up_to(), str::len);
        KeyBytes::new(self, &a[same..]).cmp(KeyBytes::new(self, &b[same..]))
    }

    /// Whether two characters are the same, as LIKE sees them.
    #[inline]
    pub fn same_character(self, a: char, b: char) -> bool {
        match self {
            _ if a == b => true,
            Self::Binary | Self::Bytes | Self::Padded => false,
            Self::General | Self::OldUnicode | Self::Unicode
                if a.is_ascii_graphic() && b.is_ascii_graphic() =>
            {
                a.eq_ignore_ascii_case(&b)
            }
            // Characters above U+FFFF have a common weight, but LIKE tells them apart.
            Self::OldUnicode if a.max(b) > '\u{ffff}' => false,
            _ => self.same_weights(a, b),
        }
    }

    fn same_weights(self, a: char, b: char) -> bool {
        let (mut of_a, mut of_b) = (Weights::new(), Weights::new());
        self.write_weights(a, &mut of_a);
        self.write_weights(b, &mut of_b);
        of_a.bytes() == of_b.bytes()
    }

    /// Whether the collation's charset has a character.
    pub fn has_character(self, c: char) -> bool {
        !matches!(self, Self::Gbk | Self::GbkChinese) || gbk::has(c)
    }

    /// Whether capitals and small letters are the same.
    pub fn ignores_case(self) -> bool {
        matches!(self, Self::General | Self::OldUnicode | Self::Unicode | Self::GbkChinese)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(id: i32, text: &str) -> String {
        let key = Collation::from_id(-id).unwrap().key(text.as_bytes()).into_owned();
        key.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn keys() {
        for (id, keys) in [
            (63, ["416220", "c3a9", "c39f", "e4b8ad"]),
            (309, ["416220", "c3a9", "c39f", "e4b8ad"]),
            (46, ["4162", "c3a9", "c39f", "e4b8ad"]),
            (45, ["00410042", "0045", "0053", "4e2d"]),
            (224, ["0e330e4a", "0e8b", "0fea0fea", "fb40ce2d"]),
            (255, ["1c471c600209", "1caa", "1e711e71", "fb40ce2d"]),
            (87, ["4162", "a8a6", "3f", "d6d0"]),
            (28, ["4142", "82c3", "3f", "d321"]),
            (249, ["4162", "a8a6", "81308938", "d6d0"]),
        ] {
            assert_eq!(["Ab ", "é", "ß", "中"].map(|text| key(id, text)), keys, "{id}");
        }
        assert!(Collation::from_id(-248).is_err());
    }

    #[test]
    fn comparisons_and_beginnings_of_keys_agree_with_whole_keys() {
        let pieces =
            ["a", "A", "é", "ß", "ss", " ", "\0", "中", "😀", "\u{fdfa}"].map(str::as_bytes);
        let pieces = [&pieces[..], &[b"\xe4\xb8", b"\xad"]].concat();
        let mut random = base::Prng::new(1);
        let mut text = || {
            let length = random.below(4);
            (0..length).flat_map(|_| pieces[random.below(12) as usize]).copied().collect::<Vec<_>>()
        };
        for id in [63, 46, 45, 224, 255, 87, 28, 249] {
            let collation = Collation::from_id(-id).unwrap();
            for most in 0..2_000 {
                let (a, b) = (text(), text());
                let key = collation.key(&a);
                assert_eq!(collation.compare(&a, &b), key.cmp(&collation.key(&b)), "{a:?} {b:?}");
                let mut beginning = Vec::new();
                collation.write_key(&a, most % 8, &mut beginning);
                assert_eq!(beginning, key[..key.len().min(most % 8)]);
            }
        }
    }

    #[test]
    fn every_character_has_room_for_its_weights() {
        let all: String = ('\0'..='\u{2ffff}').collect();
        for collation in [Collation::OldUnicode, Collation::Unicode] {
            assert!(collation.key(all.as_bytes()).len() > all.len() / 2);
        }
    }

    #[test]
    fn weights_of_general_ci() {
        for (text, weight) in [
            ("ё", "0415"),
            ("й", "0419"),
            ("ά", "0391"),
            ("\u{1fbb}", "1fbb"),
            ("\u{3f2}", "03a3"),
            ("ı", "0049"),
            ("\u{1d7d}", "1d7d"),
            ("😀", "fffd"),
        ] {
            assert_eq!(key(45, text), weight, "{text}");
        }
    }
}
