//! JSON as text, both ways.

use std::fmt::Write;

use serde_json::Value;

use super::{JsonRef, Part, Tree, View};
use crate::error::{QUOTED_BYTES, Result};

impl JsonRef<'_> {
    /// The text that a client sees: `{"a": 1, "b": [1, 2]}`.
    pub fn to_text(self) -> Result<String> {
        self.text_up_to(usize::MAX)
    }

    /// As much of the text as a message quotes.
    pub(crate) fn excerpt(self) -> Result<String> {
        self.text_up_to(QUOTED_BYTES)
    }

    /// A text that is right in its first `bytes`, and longer than those if the whole text is.
    pub(crate) fn text_up_to(self, bytes: usize) -> Result<String> {
        let mut text = String::new();
        write_text(self.root()?, bytes, &mut text)?;
        Ok(text)
    }
}

impl Tree {
    /// Parses a text. `None`: it is no JSON.
    pub fn parse(text: &[u8]) -> Option<Self> {
        serde_json::from_slice::<Value>(text).ok().map(Self::from)
    }
}

/// Leaves out what would begin behind the first `most` bytes of `out`.
fn write_text(part: Part<'_>, most: usize, out: &mut String) -> Result<()> {
    let _ = match part.view()? {
        View::Null => out.write_str("null"),
        View::Bool(value) => write!(out, "{value}"),
        View::Int(number) => write!(out, "{number}"),
        View::Unsigned(number) => write!(out, "{number}"),
        View::Real(number) => out.write_str(&real(number)),
        View::Text(text) => out.write_str(&quoted(text, most)),
        View::Array(items) => {
            let items = items.values().map(|item| Ok((None, item?)));
            return write_list(['[', ']'], items, most, out);
        }
        View::Object(members) => {
            let members = members.members().map(|member| member.map(|(a, b)| (Some(a), b)));
            return write_list(['{', '}'], members, most, out);
        }
        View::Opaque(code, bytes) => {
            write!(out, "\"base64:type{code}:{}\"", base64(&bytes[..bytes.len().min(most)]))
        }
        View::Time(time) => write!(out, "\"{time}\""),
        View::Duration(duration, _) => write!(out, "\"{}\"", duration.to_text(6)),
    };
    Ok(())
}

fn write_list<'a>(
    [open, close]: [char; 2],
    values: impl Iterator<Item = Result<(Option<&'a [u8]>, Part<'a>)>>,
    most: usize,
    out: &mut String,
) -> Result<()> {
    out.push(open);
    for (i, value) in values.enumerate() {
        if out.len() > most {
            break;
        }
        let (name, value) = value?;
        *out += if i == 0 { "" } else { ", " };
        if let Some(name) = name {
            *out += &quoted(name, most);
            *out += ": ";
        }
        write_text(value, most, out)?;
    }
    out.push(close);
    Ok(())
}

impl From<Value> for Tree {
    fn from(value: Value) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Bool(value) => Self::Bool(value),
            Value::Number(number) => match (number.as_i64(), number.as_u64()) {
                (Some(number), _) => Self::Int(number),
                (None, Some(number)) => Self::Unsigned(number),
                (None, None) => Self::Real(number.as_f64().unwrap_or_default()),
            },
            Value::String(text) => Self::Text(text),
            Value::Array(items) => Self::Array(items.into_iter().map(Self::from).collect()),
            Value::Object(members) => {
                Self::Object(members.into_iter().map(|(n, v)| (n, Self::from(v))).collect())
            }
        }
    }
}

/// A string with its quotes. A cut behind `most` bytes leaves the last character of these whole.
fn quoted(text: &[u8], most: usize) -> String {
    let text = &text[..text.len().min(most.saturating_add(char::MAX_LEN_UTF8))];
    serde_json::to_string(&String::from_utf8_lossy(text)).expect("a string is JSON")
}

/// A double has a point or an exponent, so that it is read back as one.
fn real(number: f64) -> String {
    let size = number.abs();
    if size >= 1e15 || size < 1e-15 && size > 0.0 {
        return format!("{number:e}");
    }
    let text = number.to_string();
    if text.contains('.') { text } else { text + ".0" }
}

fn base64(bytes: &[u8]) -> String {
    const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for group in bytes.chunks(3) {
        let mut word = [0u8; 4];
        word[1..1 + group.len()].copy_from_slice(group);
        let word = u32::from_be_bytes(word);
        for i in 0..4 {
            let letter = LETTERS[(word >> (18 - 6 * i)) as usize & 63];
            text.push(if i <= group.len() { char::from(letter) } else { '=' });
        }
    }
    text
}
