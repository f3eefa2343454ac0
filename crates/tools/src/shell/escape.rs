//! Keys and values as text, both ways. The warning about pasted curly quotes is in `command.rs`.
//!
//! A line is split into words at blanks. A word may stand in double quotes. Inside and outside of
//! quotes `\xNN`, `\n`, `\t`, `\r`, `\0`, `\\`, `\"` and `\ ` (a blank) stand for a byte. The
//! shell's output can be typed in again. In the shell's own lines a word may also stand in single
//! quotes, where only `\'` is an escape.

use std::borrow::Cow;
use std::fmt::Write as _;

use access::ShownKey;
use base::KeyRange;

use crate::CommandError;

/// One word of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Word {
    /// Its bytes, escapes undone.
    pub bytes: Vec<u8>,
    /// Whether it stood in quotes: then it is data, never a keyword.
    pub quoted: bool,
}

impl Word {
    /// Whether this is the keyword `word`, in any case, without quotes.
    pub fn is(&self, word: &str) -> bool {
        !self.quoted && self.bytes.eq_ignore_ascii_case(word.as_bytes())
    }
}

/// Cuts a line into words, or says what is wrong with it.
pub fn split(line: &str) -> Result<Vec<Word>, String> {
    split_with(line, |_| None)
}

/// The same with single quotes too. An apostrophe that no quote closes is a character.
pub(super) fn split_line(line: &str) -> Result<Vec<Word>, String> {
    split_with(line, take_single_quoted)
}

fn take_single_quoted(text: &str) -> Option<(Word, &str)> {
    let text = text.strip_prefix('\'')?;
    let (end, _) = text.match_indices('\'').find(|(at, _)| !text[..*at].ends_with('\\'))?;
    end_quotes(text[..end].replace("\\'", "'").into_bytes(), &text[end + 1..]).ok()
}

fn split_with(line: &str, first: fn(&str) -> Option<(Word, &str)>) -> Result<Vec<Word>, String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while !rest.is_empty() {
        let (word, after) = first(rest).map_or_else(|| take_word(rest), Ok)?;
        words.push(word);
        rest = after.trim_start();
    }
    Ok(words)
}

fn take_word(text: &str) -> Result<(Word, &str), String> {
    let quoted = text.starts_with('"');
    let mut rest = if quoted { &text[1..] } else { text };
    let mut bytes = Vec::new();
    loop {
        let Some(c) = rest.chars().next() else {
            return match quoted {
                true => Err("the quotes are not closed".to_owned()),
                false => Ok((Word { bytes, quoted }, rest)),
            };
        };
        match c {
            '\\' => rest = take_escape(&rest[1..], &mut bytes)?,
            '"' if quoted => return end_quotes(bytes, &rest[1..]),
            '"' => return Err("quotes must begin a word: write \\\" for one within".to_owned()),
            c if c.is_whitespace() && !quoted => return Ok((Word { bytes, quoted }, rest)),
            c => {
                bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
                rest = &rest[c.len_utf8()..];
            }
        }
    }
}

fn end_quotes(bytes: Vec<u8>, rest: &str) -> Result<(Word, &str), String> {
    if rest.chars().next().is_some_and(|c| !c.is_whitespace()) {
        return Err("a blank must follow closing quotes".to_owned());
    }
    Ok((Word { bytes, quoted: true }, rest))
}

/// Decodes an escape, given the text after the backslash; returns the text after the escape.
fn take_escape<'a>(text: &'a str, bytes: &mut Vec<u8>) -> Result<&'a str, String> {
    let c = text.chars().next().ok_or("a backslash ends the line: write \\\\ for one")?;
    let byte = match c {
        'n' => b'\n',
        't' => b'\t',
        'r' => b'\r',
        '0' => 0,
        '\\' | '"' | ' ' => c as u8,
        'x' => {
            let digits = text.get(1..3).ok_or("two hex digits must follow \\x")?;
            let byte = parse_hex(digits).ok_or_else(|| format!("\\x{digits} is not a byte"))?;
            bytes.extend(byte);
            return Ok(&text[3..]);
        }
        c => return Err(format!("\\{c} is not an escape: write \\\\ for a backslash")),
    };
    bytes.push(byte);
    Ok(&text[c.len_utf8()..])
}

/// The bytes that hex digits stand for; none if they are odd in number or not hex.
pub fn parse_hex(digits: &str) -> Option<Vec<u8>> {
    if !digits.len().is_multiple_of(2) || !digits.bytes().all(|c| c.is_ascii_hexdigit()) {
        return None;
    }
    let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).ok();
    (0..digits.len()).step_by(2).map(byte).collect()
}

/// Bytes as hex digits.
pub fn to_hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(2 * bytes.len());
    let digit = |half: u8| char::from(b"0123456789abcdef"[usize::from(half)]);
    text.extend(bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]));
    text
}

/// Bytes in quotes, as [`split`] reads them: printable UTF-8 as it is, the rest escaped.
pub fn quote(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() + 2);
    text.push('"');
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '"' => text.push_str("\\\""),
                '\\' => text.push_str("\\\\"),
                '\n' => text.push_str("\\n"),
                '\t' => text.push_str("\\t"),
                '\r' => text.push_str("\\r"),
                c if c.is_control() => {
                    escape_bytes(c.encode_utf8(&mut [0; 4]).as_bytes(), &mut text)
                }
                c => text.push(c),
            }
        }
        escape_bytes(chunk.invalid(), &mut text);
    }
    text.push('"');
    text
}

fn escape_bytes(bytes: &[u8], text: &mut String) {
    for byte in bytes {
        write!(text, "\\x{byte:02x}").expect("writing to a string cannot fail");
    }
}

/// Stands before the hex digits of bytes that are no text, as in PostgreSQL.
pub(crate) const HEX_MARK: &str = "\\x";

/// The digits of a text that is [`HEX_MARK`] and whole bytes in hex.
pub(crate) fn marked_digits(text: &str) -> Option<&str> {
    let is_hex = |digits: &&str| {
        digits.len().is_multiple_of(2) && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    text.strip_prefix(HEX_MARK).filter(is_hex)
}

/// Bytes for a cell or a string of JSON: as they are if editors and terminals keep them, and else
/// as [`HEX_MARK`] and hex digits.
pub(crate) fn text_or_hex(bytes: &[u8]) -> Cow<'_, str> {
    let is_control = |byte: &u8| (*byte < b' ') & !matches!(byte, b'\t' | b'\n' | b'\r');
    // Without an early exit the loop is compiled to vector instructions.
    let has_controls = bytes.iter().fold(false, |found, byte| found | is_control(byte));
    match std::str::from_utf8(bytes) {
        Ok(text) if !has_controls && marked_digits(text).is_none() => text.into(),
        _ => (HEX_MARK.to_owned() + &to_hex(bytes)).into(),
    }
}

/// The keys that begin with `prefix`.
pub(crate) fn prefix_range(prefix: &[u8]) -> KeyRange {
    let end = match prefix.iter().rposition(|byte| *byte != u8::MAX) {
        Some(last) => [&prefix[..last], &[prefix[last] + 1]].concat(),
        None => Vec::new(),
    };
    KeyRange::new(prefix.to_vec(), end)
}

/// A key as `ctl regions` writes it: as for [`read_key`], but its keyspace may follow.
pub(crate) fn read_border(text: &str, hex: bool) -> Result<Vec<u8>, CommandError> {
    match ShownKey::split_keyspace(text) {
        Some((key, prefix)) => Ok([prefix.to_vec(), read_key(key, hex)?].concat()),
        None => read_key(text, hex),
    }
}

/// A key as the shell writes it, with or without quotes, or hex digits.
pub fn read_key(key: &str, hex: bool) -> Result<Vec<u8>, CommandError> {
    let bad = |why: &str| CommandError::new(format!("key {key}: {why}"));
    let bytes = if hex {
        parse_hex(key).ok_or_else(|| bad("not hex digits"))?
    } else {
        let words = split(key).map_err(|why| bad(&why))?;
        let [word] = &words[..] else {
            return Err(bad("one word is a key; blanks need quotes within the quotes: '\"a b\"'"));
        };
        word.bytes.clone()
    };
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<Vec<u8>> {
        split(line).expect("the line is right").into_iter().map(|word| word.bytes).collect()
    }

    #[test]
    fn words_end_at_blanks() {
        assert_eq!(words("  put a\t b  "), [&b"put"[..], b"a", b"b"]);
        assert_eq!(words(r#"put "a b" "" c\ d"#), [&b"put"[..], b"a b", b"", b"c d"]);
        assert!(words("   ").is_empty());
    }

    #[test]
    fn single_quotes_keep_their_text() {
        let line = split_line(r#"'{"a": "\n"}' '' 'it\'s' it's 'tis"#).expect("the line is right");
        let words: Vec<_> = line.iter().map(|word| &word.bytes[..]).collect();
        assert_eq!(words, [&br#"{"a": "\n"}"#[..], b"", b"it's", b"it's", b"'tis"]);
    }

    #[test]
    fn a_prefix_ends_before_the_next_prefix() {
        assert_eq!(prefix_range(b"a\xff"), KeyRange::new(&b"a\xff"[..], "b"));
        assert_eq!(prefix_range(b"\xff"), KeyRange::new(&b"\xff"[..], ""));
    }

    #[test]
    fn escapes_stand_for_bytes() {
        assert_eq!(words(r#"\x00\xFf\n\t\r\0\\\""#), [b"\0\xff\n\t\r\0\\\""]);
        assert_eq!(words("\"\\x41 ü\""), ["A ü".as_bytes()]);
    }

    #[test]
    fn quotes_make_data_of_keywords() {
        let line = split(r#"none "none" NONE"#).expect("the line is right");
        let is_none: Vec<_> = line.iter().map(|word| word.is("none")).collect();
        assert_eq!(is_none, [true, false, true]);
    }

    #[test]
    fn wrong_lines_say_why() {
        for (line, why) in [
            ("\"a", "not closed"),
            ("a\\", "ends the line"),
            ("\\x4", "two hex digits"),
            ("\\xzz", "not a byte"),
            ("\\xé", "not a byte"),
            ("\\q", "not an escape"),
            ("a\"b", "must begin a word"),
            ("\"a\"b", "must follow"),
        ] {
            let error = split(line).expect_err(line);
            assert!(error.contains(why), "{line}: {error}");
        }
    }

    #[test]
    fn printed_bytes_can_be_typed_in_again() {
        let mut prng = base::Prng::new(5);
        for _ in 0..5_000 {
            let length = prng.below(12);
            let byte = |n: u64| b"a\"\\ \n\xc3\xbc\xff\0\x7f"[n as usize];
            let bytes: Vec<u8> = (0..length).map(|_| byte(prng.below(10))).collect();
            assert_eq!(words(&quote(&bytes)), std::slice::from_ref(&bytes), "{bytes:?}");
            assert_eq!(parse_hex(&to_hex(&bytes)), Some(bytes));
        }
        assert_eq!(quote("grün\u{1}".as_bytes()), "\"grün\\x01\"");
        assert_eq!((parse_hex("abc"), parse_hex("+1")), (None, None));
    }
}
