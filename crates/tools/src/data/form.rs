//! How the bytes of a key or a value stand in a text file.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::DecodePaddingMode;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig, STANDARD};

use crate::shell::{marked_digits, parse_hex, text_or_hex, to_hex};

const ANY_PADDING: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// A way to write bytes as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Form {
    /// Text as it is; other bytes as \x and hex digits, such as \x00ff
    Auto,
    /// Text only: \x has no meaning
    Text,
    /// Hex digits
    Hex,
    /// Base64
    Base64,
}

impl Form {
    /// The bytes that a cell stands for. An error names what the cell should be.
    pub(super) fn decode(self, text: &str) -> Result<Cow<'_, [u8]>, &'static str> {
        let marked = marked_digits(text);
        match (self, marked) {
            (Self::Text, _) | (Self::Auto, None) => Ok(text.as_bytes().into()),
            (Self::Base64, None) => ANY_PADDING.decode(text).map(Cow::Owned).or(Err("base64")),
            _ => {
                let digits = marked.or(text.strip_prefix("0x")).unwrap_or(text);
                parse_hex(digits).map(Cow::Owned).ok_or("pairs of hex digits")
            }
        }
    }

    /// The cell for these bytes; `None` if text is asked for and they are none.
    pub(super) fn encode(self, bytes: &[u8]) -> Option<Cow<'_, str>> {
        Some(match self {
            Self::Text => std::str::from_utf8(bytes).ok()?.into(),
            Self::Hex => to_hex(bytes).into(),
            Self::Base64 => STANDARD.encode(bytes).into(),
            Self::Auto => text_or_hex(bytes),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_readable_and_all_else_is_marked() {
        for (bytes, cell) in [
            (&b"C:\\new\\x41"[..], "C:\\new\\x41"),
            ("\u{fc}\n".as_bytes(), "\u{fc}\n"),
            (b"\\x4", "\\x4"),
            (b"\0a", "\\x0061"),
            (b"\xfc", "\\xfc"),
            (b"\\x41", "\\x5c783431"),
        ] {
            assert_eq!(Form::Auto.encode(bytes).as_deref(), Some(cell));
            assert_eq!(Form::Auto.decode(cell).as_deref(), Ok(bytes));
        }
        assert_eq!(Form::Text.decode("\\x41").as_deref(), Ok(&b"\\x41"[..]));
        assert_eq!(Form::Text.encode(b"\xfc"), None);
        assert_eq!(Form::Base64.decode("YQ").as_deref(), Ok(&b"a"[..]));
        assert!(Form::Hex.decode("abc").is_err());
    }
}
