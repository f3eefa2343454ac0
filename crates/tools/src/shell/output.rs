//! Writes the shell's answers: for people, as plain bytes, or as lines of JSON.
//!
//! Also decides which results make the command fail, such as a key that is not found.

use std::io::{self, Write};

use bytes::Bytes;
use serde_json::{Value, json};

use super::escape::{quote, text_or_hex, to_hex};
use crate::table::Table;
use crate::{CommandError, complain};

const NOT_FOUND: &str = "(not found)";

/// How answers look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    Quoted,
    /// The keys and values of reads are written as they are.
    Plain,
    /// Every line is an object. Keys and values are written as by `pontoon export`. Timestamps are
    /// strings, as many readers round numbers above 2^53.
    Json,
}

/// Standard output.
pub(super) struct Output<'a> {
    pub(super) to: &'a mut dyn Write,
    pub(super) style: Style,
    pub(super) hex: bool,
}

/// Cuts a list that was read with a limit of one more. Returns whether a row was cut off.
pub(super) fn shorten<T>(rows: &mut Vec<T>, limit: usize) -> bool {
    let has_more = rows.len() > limit;
    rows.truncate(limit);
    has_more
}

fn unwritten(error: io::Error) -> CommandError {
    CommandError::new(format!("cannot write: {error}"))
}

impl Output<'_> {
    /// A key or a value within a text or a string of JSON.
    pub(super) fn show(&self, bytes: &[u8]) -> String {
        match self.style {
            _ if self.hex => to_hex(bytes),
            Style::Json => text_or_hex(bytes).into_owned(),
            Style::Quoted | Style::Plain => quote(bytes),
        }
    }

    pub(super) fn answer(&mut self, text: &str, json: &Value) -> Result<(), CommandError> {
        match self.style {
            Style::Json => writeln!(self.to, "{json}").map_err(unwritten),
            Style::Quoted | Style::Plain => writeln!(self.to, "{text}").map_err(unwritten),
        }
    }

    /// An answer that has no parts.
    pub(super) fn line(&mut self, text: &str) -> Result<(), CommandError> {
        self.answer(text, &json!({ "text": text }))
    }

    /// A line for people, which JSON leaves out.
    pub(super) fn remark(&mut self, text: &str) -> Result<(), CommandError> {
        if self.style == Style::Json { Ok(()) } else { self.line(text) }
    }

    pub(super) fn ok(&mut self) -> Result<(), CommandError> {
        self.answer("ok", &json!({ "ok": true }))
    }

    pub(super) fn table(&mut self, table: &Table) -> Result<(), CommandError> {
        match self.style {
            Style::Json => table.objects().try_for_each(|row| self.answer("", &row)),
            Style::Quoted | Style::Plain => self.line(table.text().trim_end()),
        }
    }

    /// The answer about a single key. Plain text has no way to show a missing value.
    pub(super) fn value(&mut self, key: &[u8], value: Option<&Bytes>) -> Result<(), CommandError> {
        match (self.style, value) {
            (Style::Quoted, None) => self.line(NOT_FOUND),
            (Style::Quoted, Some(value)) => self.line(&self.show(value)),
            (Style::Plain, Some(value)) => self.bytes(&[value, b"\n"]),
            (Style::Plain | Style::Json, _) => self.pair(key, value),
        }
    }

    pub(super) fn pair(&mut self, key: &[u8], value: Option<&Bytes>) -> Result<(), CommandError> {
        match (self.style, value) {
            (Style::Plain, Some(value)) => self.bytes(&[key, b"\t", value, b"\n"]),
            (Style::Plain, None) => Err(CommandError::new(format!("{} is not found", quote(key)))),
            (Style::Quoted | Style::Json, _) => {
                let (key, value) = (self.show(key), value.map(|value| self.show(value)));
                let text = format!("{key}  {}", value.as_deref().unwrap_or(NOT_FOUND));
                self.answer(&text, &json!({ "key": key, "value": value }))
            }
        }
    }

    /// Says on standard error that a list was cut at its limit.
    pub(super) fn tell_of(&mut self, has_more: bool, what: &str) -> Result<(), CommandError> {
        if has_more {
            self.flush()?;
            complain(format_args!("pontoon: more {what} follow: give a larger LIMIT"));
        }
        Ok(())
    }

    pub(super) fn flush(&mut self) -> Result<(), CommandError> {
        self.to.flush().map_err(unwritten)
    }

    fn bytes(&mut self, parts: &[&[u8]]) -> Result<(), CommandError> {
        self.to.write_all(&parts.concat()).map_err(unwritten)
    }
}
