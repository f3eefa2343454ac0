//! Keys and values in messages and tables, as people wrote them.

use std::fmt::{self, Write};

/// Shows printable UTF-8 as it is, and all other bytes as `escape_ascii` does. Backslashes and
/// double quotes are escaped too, so the text stands for exactly one key, also between quotes.
#[derive(Clone, Copy, Debug)]
pub struct Readable<'a>(&'a [u8]);

impl<'a> Readable<'a> {
    /// The readable form of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }
}

impl fmt::Display for Readable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for chunk in self.0.utf8_chunks() {
            for letter in chunk.valid().chars() {
                if is_plain(letter) {
                    f.write_char(letter)?;
                } else {
                    write!(f, "{}", letter.encode_utf8(&mut [0; 4]).as_bytes().escape_ascii())?;
                }
            }
            write!(f, "{}", chunk.invalid().escape_ascii())?;
        }
        Ok(())
    }
}

/// Not plain: what a terminal would obey, hide, or take for a change of the writing direction.
fn is_plain(letter: char) -> bool {
    match letter {
        ' ' => true,
        '\\' | '"' | '\u{ad}' | '\u{61c}' | '\u{200b}' | '\u{feff}' => false,
        '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' => false,
        _ => !letter.is_control() && !letter.is_whitespace(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_and_other_bytes_are_escaped() {
        let shown = |bytes: &[u8]| Readable::new(bytes).to_string();
        assert_eq!(shown("Zoë's 鍵 e\u{301}".as_bytes()), "Zoë's 鍵 e\u{301}");
        assert_eq!(shown(b"a\xff\0\n\x1b\\\""), r#"a\xff\x00\n\x1b\\\""#);
        assert_eq!(shown("\u{202e}\u{9b}".as_bytes()), r"\xe2\x80\xae\xc2\x9b");
    }
}
