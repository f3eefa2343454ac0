//! Keys and values as lines on standard output.

use std::io::{self, ErrorKind, Write};
use std::ops::ControlFlow;

use serde_json::json;

use crate::CommandError;
use crate::shell::{quote, text_or_hex, to_hex};

/// How a row is printed.
#[derive(Clone, Copy)]
pub(super) struct Format {
    pub(super) json: bool,
    pub(super) hex: bool,
}

impl Format {
    /// One line, without its line break. The JSON is that of `pontoon export`.
    pub(super) fn row(self, key: &[u8], value: Option<&[u8]>) -> String {
        let key = self.cell(key);
        match (self.json, value.map(|value| self.cell(value))) {
            (true, Some(value)) => json!({ "key": key, "value": value }).to_string(),
            (true, None) => json!({ "key": key }).to_string(),
            (false, Some(value)) => format!("{key}\t{value}"),
            (false, None) => key,
        }
    }

    /// Text stays as it is, unless it would break the line or be taken for a quoted cell.
    fn cell(self, bytes: &[u8]) -> String {
        match std::str::from_utf8(bytes) {
            _ if self.hex => to_hex(bytes),
            _ if self.json => text_or_hex(bytes).into_owned(),
            Ok(text) if !text.starts_with('"') && !text.contains(char::is_control) => text.into(),
            _ => quote(bytes),
        }
    }
}

/// Breaks if the reader has gone, as `head` does, which is no error.
pub(super) fn print(bytes: &[u8]) -> Result<ControlFlow<()>, CommandError> {
    let mut out = io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Ok(()) => Ok(ControlFlow::Continue(())),
        Err(why) if why.kind() == ErrorKind::BrokenPipe => Ok(ControlFlow::Break(())),
        Err(why) => Err(CommandError::new(format!("standard output: {why}"))),
    }
}
