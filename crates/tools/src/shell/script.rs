//! The lines of a script on standard input, in whichever encoding its editor saved it.
//!
//! Each is taken as soon as it is there: a program may write a line and wait for its answer.

use std::collections::VecDeque;
use std::io::{self, BufRead, Read};

use base::text::Encoding;

/// Reads lines.
pub(super) struct Script<R> {
    input: R,
    encoding: Option<Encoding>,
    /// Lines taken from `input`.
    count: usize,
    /// The lines of a file in which carriage returns alone end them.
    rest: VecDeque<String>,
}

impl<R: BufRead> Script<R> {
    pub(super) fn new(input: R) -> Self {
        Self { input, encoding: None, count: 0, rest: VecDeque::new() }
    }

    /// The next line, without its end; none behind the last.
    pub(super) fn next_line(&mut self) -> Result<Option<String>, String> {
        if let Some(line) = self.rest.pop_front() {
            return Ok(Some(line));
        }
        let mut bytes = self.read_line().map_err(|error| format!("cannot read a line: {error}"))?;
        let encoding = *self.encoding.get_or_insert_with(|| {
            let (encoding, mark) = Encoding::of(&bytes);
            bytes.drain(..mark);
            encoding
        });
        if bytes.is_empty() {
            return Ok(None);
        }
        self.count += 1;
        let line = encoding.decode(&bytes).map_err(|_| {
            format!("line {}: neither UTF-8 nor UTF-16: save the script as UTF-8", self.count)
        })?;
        let Some(line) = line.strip_suffix('\n') else { return Ok(Some(self.last(&line))) };
        Ok(Some(line.strip_suffix('\r').unwrap_or(line).to_owned()))
    }

    /// All lines of a file without line feeds, as old Macs wrote them, are its last one.
    fn last(&mut self, text: &str) -> String {
        if self.count > 1 {
            return text.to_owned();
        }
        self.rest =
            text.strip_suffix('\r').unwrap_or(text).split('\r').map(str::to_owned).collect();
        self.rest.pop_front().unwrap_or_default()
    }

    /// The bytes up to the next line feed, which is two in UTF-16.
    fn read_line(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        loop {
            let is_over = self.input.read_until(b'\n', &mut bytes)? == 0;
            let encoding = self.encoding.unwrap_or_else(|| Encoding::of(&bytes).0);
            if encoding == Encoding::Utf16Le && !bytes.len().is_multiple_of(2) {
                self.input.by_ref().take(1).read_to_end(&mut bytes)?;
            }
            let ends = match encoding {
                Encoding::Utf8 => true,
                Encoding::Utf16Le => bytes.len().is_multiple_of(2) && bytes.ends_with(b"\n\0"),
                Encoding::Utf16Be => bytes.len().is_multiple_of(2) && bytes.ends_with(b"\0\n"),
            };
            if ends || is_over {
                return Ok(bytes);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "put a 'ü'\n\n# \u{a0a}\u{10a}\u{a00}\nget a";

    fn lines(file: &[u8]) -> Result<Vec<String>, String> {
        let mut script = Script::new(file);
        std::iter::from_fn(|| script.next_line().transpose()).collect()
    }

    fn utf16(text: &str, bytes_of: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes_of).collect()
    }

    #[test]
    fn a_script_has_the_same_lines_in_every_encoding() {
        let marked = format!("\u{feff}{TEXT}");
        let windows = TEXT.replace('\n', "\r\n");
        for file in [
            TEXT.into(),
            marked.clone().into_bytes(),
            windows.clone().into_bytes(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            utf16(&windows, u16::to_le_bytes),
            TEXT.replace('\n', "\r").into_bytes(),
        ] {
            let expected: Vec<_> = TEXT.split('\n').map(str::to_owned).collect();
            assert_eq!(lines(&file), Ok(expected), "{file:?}");
        }
        assert_eq!(lines(b""), Ok(vec![]));
        assert_eq!(lines(b"\xef\xbb\xbf"), Ok(vec![]));
        assert_eq!(lines(b"a\n"), Ok(vec!["a".to_owned()]));
    }

    /// A carriage return within a line was always a part of it.
    #[test]
    fn a_carriage_return_within_a_line_stays() {
        assert_eq!(lines(b"x\nput a \"b\rc\""), Ok(vec!["x".into(), "put a \"b\rc\"".into()]));
    }

    #[test]
    fn a_line_in_a_code_page_is_named() {
        let error = lines(b"get a\nput a \xfc\n").expect_err("that is no UTF-8");
        assert!(error.starts_with("line 2: neither UTF-8"), "{error}");
    }
}
