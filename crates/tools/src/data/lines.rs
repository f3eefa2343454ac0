//! The lines of an imported file: unpacked, in UTF-8, and counted. Limits the length of a line.

use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read};

use base::text;
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use flate2::bufread::GzDecoder;

/// Room for the largest row in hex.
pub(super) const LINE_BYTES_MAX: usize = 17 << 20;

/// Ends the stream of a failed export. The open quote makes other readers of CSV or JSON stumble.
pub(super) const FAILED: &[u8] = b"\"the export failed here, so the rows above are not all\n";

const BUFFER_BYTES: usize = 64 << 10;

const FENCE: &str = "```";

const GZIP: &[u8] = b"\x1f\x8b";

/// The first bytes of files that people take for tables, and the remedy for each.
const FOREIGN: [(&[u8], &str); 7] = [
    (b"PK\x03\x04", "a ZIP archive or a workbook: unpack it, or save the sheet as CSV"),
    (b"\xd0\xcf\x11\xe0", "a workbook: save the sheet as CSV"),
    (b"\x28\xb5\x2f\xfd", "packed with zstd: pipe it through zstdcat"),
    (b"\xfd7zXZ\0", "packed with xz: pipe it through xzcat"),
    (b"BZh91AY", "packed with bzip2: pipe it through bzcat"),
    (b"PAR1\x15", "in Parquet: convert it to CSV"),
    (b"\xff\xfe\0\0", "in UTF-32: save it as UTF-8"),
];

/// A fault of the file.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {why}")]
pub(super) struct BadLine {
    pub(super) line: u64,
    pub(super) why: String,
}

impl BadLine {
    pub(super) fn new(line: u64, why: impl Into<String>) -> Self {
        Self { line, why: why.into() }
    }

    fn unread(line: u64, error: &io::Error) -> Self {
        match error.kind() {
            ErrorKind::UnexpectedEof => Self::new(line, "the gzip file is cut off"),
            ErrorKind::InvalidInput => {
                Self::new(line, format!("the gzip file is damaged: {error}"))
            }
            _ => Self::new(line, error.to_string()),
        }
    }
}

type Input<'a> = Box<dyn Read + 'a>;

/// The first bytes of `input`, and all of it once more.
fn peek(mut input: Input<'_>, bytes: usize) -> Result<(Vec<u8>, Input<'_>), BadLine> {
    let mut start = Vec::new();
    if let Err(error) = input.by_ref().take(bytes as u64).read_to_end(&mut start) {
        let line = 1 + start.split(|byte| *byte == b'\n').skip(1).count();
        return Err(BadLine::unread(line as u64, &error));
    }
    Ok((start.clone(), Box::new(Cursor::new(start).chain(input))))
}

/// Whether the first line ends with a carriage return alone. Line ends within a quoted cell do not
/// count, unless there are no others. Nor does CRLF within a cell of MySQL, which is `CR \ LF`.
fn is_of_mac(start: &[u8]) -> bool {
    let is_end = |at: &usize| {
        let is_escaped = start[..*at].ends_with(b"\r\\") || start[*at..].starts_with(b"\r\\\n");
        b"\r\n".contains(&start[*at]) && !is_escaped
    };
    let (mut is_in_quotes, mut is_quoted_cell) = (false, false);
    let outside = (0..start.len()).find(|at| {
        if !is_in_quotes && (*at == 0 || b"\t,;|".contains(&start[at - 1])) {
            is_quoted_cell = start[*at..].trim_ascii_start().starts_with(b"\"");
        }
        is_in_quotes ^= is_quoted_cell && start[*at] == b'"';
        !is_in_quotes && is_end(at)
    });
    let end = outside.or_else(|| (0..start.len()).find(is_end));
    end.is_some_and(|end| start[end..].iter().find(|byte| **byte != b'\r') != Some(&b'\n'))
}

/// The members of a gzip file, one after another. Tapes and some tools pad the last with zeros.
struct Unpacked<'a>(Option<GzDecoder<BufReader<Input<'a>>>>);

impl Read for Unpacked<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while let Some(member) = &mut self.0 {
            match member.read(out)? {
                0 if !out.is_empty() => {}
                bytes => return Ok(bytes),
            }
            let input = member.get_mut();
            while let zeros @ 1.. = input.fill_buf()?.iter().take_while(|it| **it == 0).count() {
                input.consume(zeros);
            }
            let has_more = !input.fill_buf()?.is_empty();
            self.0 = self.0.take().filter(|_| has_more).map(|it| GzDecoder::new(it.into_inner()));
        }
        Ok(0)
    }
}

/// Reads a file line by line.
pub(super) struct Lines<'a> {
    input: BufReader<Input<'a>>,
    /// A line feed, or the carriage return of old Macs.
    end: u8,
    line: String,
    number: u64,
    /// The rows stand in a code block of Markdown.
    is_in_fence: bool,
}

impl<'a> Lines<'a> {
    /// A byte-order mark overrides `encoding`.
    pub(super) fn open(
        input: impl Read + 'a,
        encoding: Option<&'static Encoding>,
    ) -> Result<Self, BadLine> {
        let (mut start, mut input) = peek(Box::new(input), 8)?;
        if start.starts_with(GZIP) {
            (start, input) =
                peek(Box::new(Unpacked(Some(GzDecoder::new(BufReader::new(input))))), 8)?;
        }
        if let Some((_, what)) = FOREIGN.iter().find(|(magic, _)| start.starts_with(magic)) {
            return Err(BadLine::new(1, format!("the file is {what}")));
        }
        let (found, mark) = text::Encoding::of(&start);
        let encoding = encoding.filter(|_| mark == 0).unwrap_or(match found {
            text::Encoding::Utf8 => UTF_8,
            text::Encoding::Utf16Le => UTF_16LE,
            text::Encoding::Utf16Be => UTF_16BE,
        });
        input.read_exact(&mut start[..mark]).map_err(|error| BadLine::unread(1, &error))?;
        if encoding != UTF_8 {
            input = Box::new(Decoded::new(input, encoding));
        }
        let (start, input) = peek(input, BUFFER_BYTES)?;
        let is_of_mac = is_of_mac(&start);
        let input = BufReader::with_capacity(BUFFER_BYTES, input);
        Ok(Self {
            input,
            end: if is_of_mac { b'\r' } else { b'\n' },
            line: String::new(),
            number: 0,
            is_in_fence: false,
        })
    }

    /// Goes to the next line. Returns false behind the last.
    pub(super) fn advance(&mut self) -> Result<bool, BadLine> {
        let mut bytes = std::mem::take(&mut self.line).into_bytes();
        bytes.clear();
        let number = self.number + 1;
        let read = self.input.by_ref().take(LINE_BYTES_MAX as u64).read_until(self.end, &mut bytes);
        match read.map_err(|error| BadLine::unread(number, &error))? {
            0 => return Ok(false),
            LINE_BYTES_MAX => {
                return Err(BadLine::new(number, "the row is above the limit of 8 MiB"));
            }
            _ => self.number = number,
        }
        if bytes == FAILED && self.input.fill_buf().is_ok_and(<[u8]>::is_empty) {
            return Err(self.bad("the export that wrote this file has failed: export again"));
        }
        self.line = String::from_utf8(bytes).map_err(|error| {
            let why = match error.utf8_error().error_len() {
                None => "the file is cut off within a character",
                Some(_) => {
                    "the text is not UTF-8: name the file's character set, such as \
                     --encoding windows-1252, or save it as UTF-8"
                }
            };
            BadLine::new(number, why)
        })?;
        if self.is_in_fence && self.line.trim() == FENCE {
            self.is_in_fence = false;
            return match self.advance_to_text()? {
                true => Err(self.bad("text follows the code block of Markdown: remove that text")),
                false => Ok(false),
            };
        }
        Ok(true)
    }

    /// Passes the present line if it opens a Markdown fence. Returns false if no text follows.
    pub(super) fn enter_fence(&mut self) -> Result<bool, BadLine> {
        let language = self.line.trim().strip_prefix(FENCE);
        if language.is_some_and(|it| it.chars().all(char::is_alphanumeric)) {
            self.is_in_fence = true;
            return self.advance_to_text();
        }
        Ok(true)
    }

    /// Goes to the next line that is not blank.
    pub(super) fn advance_to_text(&mut self) -> Result<bool, BadLine> {
        while self.advance()? {
            if !self.line.trim_start().is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The present line, with its end.
    pub(super) fn line(&self) -> &str {
        &self.line
    }

    /// The number of the present line, from 1 on.
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// A fault of the present line.
    pub(super) fn bad(&self, why: impl Into<String>) -> BadLine {
        BadLine::new(self.number, why)
    }
}

/// Text in another encoding, as UTF-8.
struct Decoded<'a> {
    input: BufReader<Input<'a>>,
    decoder: Decoder,
    text: Cursor<Vec<u8>>,
    /// How the text ends, once that is known. A fault is told after the text before it.
    end: Option<Result<(), ()>>,
}

impl<'a> Decoded<'a> {
    fn new(input: Input<'a>, encoding: &'static Encoding) -> Self {
        let (input, decoder) = (BufReader::new(input), encoding.new_decoder_without_bom_handling());
        Self { input, decoder, text: Cursor::default(), end: None }
    }

    fn refill(&mut self) -> io::Result<()> {
        let bytes = self.input.fill_buf()?;
        let (is_last, mut text) = (bytes.is_empty(), vec![0; 4 * bytes.len() + 16]);
        let (outcome, read, written) =
            self.decoder.decode_to_utf8_without_replacement(bytes, &mut text, is_last);
        self.input.consume(read);
        text.truncate(written);
        self.text = Cursor::new(text);
        self.end = match outcome {
            DecoderResult::Malformed(..) => Some(Err(())),
            _ => is_last.then_some(Ok(())),
        };
        Ok(())
    }
}

impl Read for Decoded<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.text.fill_buf()?.is_empty() {
            match self.end {
                None => self.refill()?,
                Some(Ok(())) => break,
                Some(Err(())) => {
                    let name = self.decoder.encoding().name();
                    return Err(io::Error::other(format!("the text is not {name}, or is cut off")));
                }
            }
        }
        self.text.read(out)
    }
}
