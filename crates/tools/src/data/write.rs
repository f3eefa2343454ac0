//! Rows as the text of an export.

use std::borrow::Cow;

use backup::format::Row;

use super::cells::{has_outer_blanks, may_have_escapes};
use super::flags::Format;
use super::form::Form;
use super::read::{APOSTROPHE, EXPIRES};
use crate::shell::{HEX_MARK, quote};

const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];

/// How the rows of an export are written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Style {
    pub(super) format: Format,
    pub(super) form: Form,
    pub(super) is_for_spreadsheet: bool,
    pub(super) has_expiry: bool,
}

impl Style {
    pub(super) fn header(self, out: &mut Vec<u8>) {
        let names = ["key", "value", EXPIRES];
        match self.format {
            Format::Jsonl => {}
            _ if !self.is_for_spreadsheet => self.line(names, out),
            _ => {
                // Without the mark Excel takes UTF-8 for the machine's code page.
                out.extend_from_slice("\u{feff}".as_bytes());
                let marked = names.map(|name| format!("{APOSTROPHE}{name}"));
                self.line(marked.each_ref().map(String::as_str), out);
            }
        }
    }

    /// Writes a row whose key is the user's. Fails if text is asked for and the row has none.
    pub(super) fn row(self, row: &Row<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let no_text =
            || format!("the row of the key {} is no text: leave --bytes out", quote(row.key));
        let key = match row.key {
            [] if self.format == Format::Jsonl => Some("".into()),
            // An empty cell would look like a key that was left out.
            [] => (self.form != Form::Text).then(|| HEX_MARK.into()),
            key => self.form.encode(key),
        };
        let (key, value) = key.zip(self.form.encode(row.value)).ok_or_else(no_text)?;
        let expires = if self.has_expiry { time(row.expiry_s) } else { String::new() };
        if self.format == Format::Jsonl {
            json_field(b"{\"key\":", &key, out);
            json_field(b",\"value\":", &value, out);
            if !expires.is_empty() {
                json_field(b",\"expires\":", &expires, out);
            }
            out.extend_from_slice(b"}\n");
        } else if self.is_for_spreadsheet {
            self.line([&as_text(&key), &as_text(&value), &as_text(&expires)], out);
        } else {
            self.line([&key, &value, &expires], out);
        }
        Ok(())
    }

    fn line(self, cells: [&str; 3], out: &mut Vec<u8>) {
        let separator = if self.format == Format::Tsv { b'\t' } else { b',' };
        let is_special =
            |byte| (byte == separator) | (byte == b'"') | (byte == b'\n') | (byte == b'\r');
        for (at, cell) in cells[..2 + usize::from(self.has_expiry)].iter().enumerate() {
            if at > 0 {
                out.push(separator);
            }
            let is_awkward = cell.bytes().fold(false, |found, byte| found | is_special(byte))
                || self.format == Format::Tsv && may_have_escapes(cell);
            // A spreadsheet may split at other separators too.
            if is_awkward || has_outer_blanks(cell) || self.is_for_spreadsheet {
                out.push(b'"');
                out.extend_from_slice(cell.replace('"', "\"\"").as_bytes());
                out.push(b'"');
            } else {
                out.extend_from_slice(cell.as_bytes());
            }
        }
        out.extend_from_slice(if self.is_for_spreadsheet { b"\r\n" } else { b"\n" });
    }
}

fn json_field(name: &[u8], text: &str, out: &mut Vec<u8>) {
    out.extend_from_slice(name);
    serde_json::to_writer(out, text).expect("memory takes any string");
}

/// An expiry time; empty for none.
fn time(expiry_s: u64) -> String {
    match i64::try_from(expiry_s).ok().and_then(|it| jiff::Timestamp::from_second(it).ok()) {
        _ if expiry_s == 0 => String::new(),
        Some(time) => time.to_string(),
        None => expiry_s.to_string(),
    }
}

/// The cell, marked unless a spreadsheet surely leaves it alone. Formulas and numbers begin with no
/// letter; truth values and dates such as `MARCH1` do.
fn as_text(cell: &str) -> Cow<'_, str> {
    let begins =
        |word: &&str| cell.get(..word.len()).is_some_and(|it| it.eq_ignore_ascii_case(word));
    let is_date = MONTHS.iter().any(begins) && cell.contains(|it: char| it.is_ascii_digit());
    let is_truth = ["true", "false"].iter().any(|word| cell.trim_end().eq_ignore_ascii_case(word));
    match cell.chars().next() {
        Some(first) if !first.is_alphabetic() || is_date || is_truth => {
            format!("{APOSTROPHE}{cell}").into()
        }
        _ => cell.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spreadsheet_gets_text_as_text() {
        for cell in ["=1+1", "+1", "-1", "@A1", "\t=1", "007", "1e5", "'a", "TRUE", "Sept2", "$5"] {
            assert_eq!(as_text(cell), format!("'{cell}"));
        }
        for cell in ["", "user:1", "March", "über", "truer"] {
            assert_eq!(as_text(cell), cell);
        }
    }
}
