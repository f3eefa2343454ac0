//! Text from files that people hand over, in the encodings in which editors and shells save them.
//!
//! | the file begins with | encoding |
//! | --- | --- |
//! | `EF BB BF` | UTF-8 with a byte-order mark |
//! | `FF FE`, or a zero as second byte | UTF-16, little endian: PowerShell's `>` |
//! | `FE FF`, or a zero as first byte | UTF-16, big endian |
//! | anything else | UTF-8 |

use std::fmt;

/// An encoding of text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// UTF-8.
    Utf8,
    /// UTF-16, the low byte first.
    Utf16Le,
    /// UTF-16, the high byte first.
    Utf16Be,
}

/// Bytes that are no text in their encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotText {
    /// The line of the first such byte, from 1 on.
    pub line: usize,
}

impl fmt::Display for NotText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: neither UTF-8 nor UTF-16: save the file as UTF-8", self.line)
    }
}

impl std::error::Error for NotText {}

impl Encoding {
    /// The encoding of a file that begins like this, and the length of its byte-order mark.
    pub fn of(start: &[u8]) -> (Self, usize) {
        match start {
            [0xef, 0xbb, 0xbf, ..] => (Self::Utf8, 3),
            [0xff, 0xfe, ..] => (Self::Utf16Le, 2),
            [0xfe, 0xff, ..] => (Self::Utf16Be, 2),
            [0, second, ..] if *second != 0 => (Self::Utf16Be, 0),
            [first, 0, ..] if *first != 0 => (Self::Utf16Le, 0),
            _ => (Self::Utf8, 0),
        }
    }

    /// The text that these bytes, which follow the byte-order mark, stand for.
    pub fn decode(self, bytes: &[u8]) -> Result<String, NotText> {
        let unit = |pair: &[u8]| match self {
            Self::Utf16Be => u16::from_be_bytes([pair[0], pair[1]]),
            Self::Utf8 | Self::Utf16Le => u16::from_le_bytes([pair[0], pair[1]]),
        };
        if self == Self::Utf8 {
            return match std::str::from_utf8(bytes) {
                Ok(text) => Ok(text.to_owned()),
                Err(error) => Err(NotText::after(&bytes[..error.valid_up_to()])),
            };
        }
        let (pairs, rest) = bytes.split_at(bytes.len() / 2 * 2);
        let mut text = String::with_capacity(pairs.len() / 2);
        for letter in char::decode_utf16(pairs.chunks_exact(2).map(unit)) {
            text.push(letter.map_err(|_| NotText::after(text.as_bytes()))?);
        }
        if rest.is_empty() { Ok(text) } else { Err(NotText::after(text.as_bytes())) }
    }
}

impl NotText {
    fn after(text: &[u8]) -> Self {
        Self { line: text.iter().filter(|byte| **byte == b'\n').count() + 1 }
    }
}

/// The text of a whole file. Lines end with a line feed, also where an old Mac wrote carriage
/// returns alone; one before a line feed stays.
pub fn decode(file: &[u8]) -> Result<String, NotText> {
    let (encoding, mark) = Encoding::of(file);
    let text = encoding.decode(&file[mark..])?;
    Ok(if text.contains('\n') { text } else { text.replace('\r', "\n") })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "a = 'ü'\r\nb = '👍'\n";

    fn utf16(bytes_of: fn(u16) -> [u8; 2]) -> Vec<u8> {
        TEXT.encode_utf16().flat_map(bytes_of).collect()
    }

    #[test]
    fn all_encodings_give_the_same_text() {
        let little = utf16(u16::to_le_bytes);
        let big = utf16(u16::to_be_bytes);
        for file in [
            TEXT.as_bytes().to_vec(),
            [&b"\xef\xbb\xbf"[..], TEXT.as_bytes()].concat(),
            [&b"\xff\xfe"[..], &little].concat(),
            [&b"\xfe\xff"[..], &big].concat(),
            little,
            big,
        ] {
            assert_eq!(decode(&file).as_deref(), Ok(TEXT), "{file:?}");
        }
        assert_eq!(decode(b"a\rb\r").as_deref(), Ok("a\nb\n"));
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn bytes_that_are_no_text_are_found_by_their_line() {
        assert_eq!(decode(b"a\nb\n\xfc"), Err(NotText { line: 3 }));
        let half_a_pair = b"\xff\xfea\0\n\0\x3d\xd8b\0";
        assert_eq!(decode(half_a_pair), Err(NotText { line: 2 }));
        assert_eq!(decode(b"\xff\xfea\0b"), Err(NotText { line: 1 }));
    }
}
