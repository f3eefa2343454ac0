//! Splits the rows of CSV and TSV into cells, as RFC 4180 says, and refuses what it cannot be sure
//! of. A quote has a meaning only at the start of a cell. Databases write escapes instead.

use super::lines::LINE_BYTES_MAX;

/// As many columns as a spreadsheet has.
const CELLS_MAX: usize = 16_384;

const LINE_END: [char; 2] = ['\r', '\n'];

/// How a file writes its rows.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dialect {
    pub(super) separator: char,
    pub(super) has_quotes: bool,
    pub(super) has_escapes: bool,
    /// Blanks around cells are there for the eye.
    pub(super) is_padded: bool,
}

/// The cells of one row.
#[derive(Debug, Default)]
pub(super) struct Cells {
    text: String,
    ends: Vec<usize>,
    /// The numbers of the cells that were in quotes, and of those that were `\N`.
    quoted: Vec<usize>,
    nulls: Vec<usize>,
    /// The row goes on in the next line, inside of quotes or behind a backslash.
    is_in_quotes: bool,
    /// A cell with escapes has an opening quote, and no closing one yet.
    is_enclosed: bool,
    has_loose_blanks: bool,
}

pub(super) fn has_outer_blanks(cell: &str) -> bool {
    cell.starts_with(' ') || cell.ends_with(' ')
}

/// The characters that follow a backslash in the files of PostgreSQL and MySQL, and their meanings.
const ESCAPES: [(char, char); 9] = [
    ('t', '\t'),
    ('n', '\n'),
    ('r', '\r'),
    ('b', '\x08'),
    ('f', '\x0c'),
    ('v', '\x0b'),
    ('0', '\0'),
    ('Z', '\x1a'),
    ('\\', '\\'),
];

pub(super) const NULL: &str = "\\N";

/// Whether a database may have meant another text by the cell.
pub(super) fn may_have_escapes(cell: &str) -> bool {
    let escapes = |rest: &str| ESCAPES.iter().any(|(letter, _)| rest.starts_with(*letter));
    let mut rests = cell.match_indices('\\').map(|(at, _)| &cell[at + 1..]);
    cell == NULL || rests.any(|rest| rest.is_empty() || escapes(rest))
}

impl Cells {
    pub(super) fn is_quoted(&self, at: usize) -> bool {
        self.quoted.binary_search(&at).is_ok()
    }

    pub(super) fn is_null(&self, at: usize) -> bool {
        self.nulls.binary_search(&at).is_ok()
    }

    pub(super) fn count(&self) -> usize {
        self.ends.len()
    }

    /// A cell; empty behind the last.
    pub(super) fn get(&self, at: usize) -> &str {
        let Some(end) = self.ends.get(at) else { return "" };
        &self.text[at.checked_sub(1).map_or(0, |before| self.ends[before])..*end]
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &str> {
        (0..self.count()).map(|at| self.get(at))
    }

    /// Whether the row is an empty line, or separators alone.
    pub(super) fn is_blank(&self) -> bool {
        self.text.is_empty() || self.count() == 1 && self.text.trim().is_empty()
    }

    /// Whether a cell without quotes begins or ends with a blank, which may be a slip.
    pub(super) fn has_loose_blanks(&self) -> bool {
        self.has_loose_blanks
    }

    /// Takes a line with its end. Returns false if the row goes on in the next line, inside of
    /// quotes; else the next line begins a new row.
    pub(super) fn take(&mut self, line: &str, dialect: Dialect) -> Result<bool, &'static str> {
        if !self.is_in_quotes {
            self.text.clear();
            self.ends.clear();
            self.quoted.clear();
            self.nulls.clear();
            self.has_loose_blanks = false;
        }
        if dialect.has_escapes {
            return self.take_escaped(line, dialect.separator);
        }
        let mut rest = line;
        loop {
            if !self.is_in_quotes && dialect.has_quotes {
                let quoted = dialect.trim(rest).strip_prefix('"');
                (self.is_in_quotes, rest) = (quoted.is_some(), quoted.unwrap_or(rest));
                self.quoted.extend(quoted.map(|_| self.ends.len()));
            }
            let next = match self.is_in_quotes {
                true => match self.take_quoted(rest)? {
                    Some(after) => dialect.next_cell(after)?,
                    None => return Ok(false),
                },
                false => self.take_plain(rest, dialect),
            };
            self.ends.push(self.text.len());
            match next {
                Some(_) if self.count() == CELLS_MAX => return Err("the row has too many cells"),
                Some(next) => rest = next,
                None => return Ok(true),
            }
        }
    }

    /// MySQL writes a separator or a line end within a cell as it is, behind a backslash. Its CSV
    /// may enclose cells in quotes too.
    fn take_escaped(&mut self, line: &str, separator: char) -> Result<bool, &'static str> {
        self.is_in_quotes = false;
        // The last line of the data in a dump of PostgreSQL.
        let is_end = self.ends.is_empty() && line.trim_end_matches(LINE_END) == "\\.";
        let mut letters = if is_end { "" } else { line }.chars();
        while let Some(letter) = letters.next() {
            let is_at_start = self.text.len() == self.ends.last().copied().unwrap_or(0);
            match letter {
                '\\' => match letters.next().ok_or("the file is cut off behind a backslash")? {
                    'N' if is_at_start => self.nulls.push(self.ends.len()),
                    '\n' if self.text.len() >= LINE_BYTES_MAX => {
                        return Err("the row is above the limit of 8 MiB");
                    }
                    escaped => {
                        let meant = ESCAPES.iter().find(|(letter, _)| *letter == escaped);
                        self.text.push(meant.map_or(escaped, |(_, meant)| *meant));
                        self.is_in_quotes = escaped == '\n';
                    }
                },
                '"' if self.is_enclosed && letters.as_str().starts_with('"') => {
                    self.text.extend(letters.next());
                }
                '"' if self.is_enclosed => {
                    self.is_enclosed = false;
                    let rest = letters.as_str();
                    if !rest.starts_with(separator) && !rest.trim_end_matches(LINE_END).is_empty() {
                        return Err("text follows a closing quote");
                    }
                }
                '"' if is_at_start && separator != '\t' => self.is_enclosed = true,
                _ if self.is_enclosed => self.text.push(letter),
                _ if letter == separator && self.count() + 1 == CELLS_MAX => {
                    return Err("the row has too many cells");
                }
                _ if letter == separator => self.ends.push(self.text.len()),
                '\r' | '\n' if letters.as_str().bytes().all(|it| b"\r\n".contains(&it)) => break,
                _ => self.text.push(letter),
            }
        }
        self.is_in_quotes |= self.is_enclosed;
        if self.is_enclosed && self.text.len() >= LINE_BYTES_MAX {
            return Err("a quote is not closed, or the row is above the limit of 8 MiB");
        }
        if !self.is_in_quotes {
            self.ends.push(self.text.len());
        }
        Ok(!self.is_in_quotes)
    }

    /// Returns the text from the next cell on.
    fn take_plain<'a>(&mut self, text: &'a str, dialect: Dialect) -> Option<&'a str> {
        let (cell, next) = match text.split_once(dialect.separator) {
            Some((cell, next)) => (cell, Some(next)),
            None => (text.trim_end_matches(LINE_END), None),
        };
        let cell = if dialect.is_padded { cell.trim_matches(' ') } else { cell };
        self.has_loose_blanks |= has_outer_blanks(cell);
        self.text.push_str(cell);
        next
    }

    /// Returns the text behind the closing quote, if the line has that quote.
    fn take_quoted<'a>(&mut self, mut text: &'a str) -> Result<Option<&'a str>, &'static str> {
        while let Some((inside, after)) = text.split_once('"') {
            self.text.push_str(inside);
            let Some(more) = after.strip_prefix('"') else {
                self.is_in_quotes = false;
                return Ok(Some(after));
            };
            self.text.push('"');
            text = more;
        }
        self.text.push_str(text);
        match self.text.len() < LINE_BYTES_MAX {
            true => Ok(None),
            false => Err("a quote is not closed, or the row is above the limit of 8 MiB"),
        }
    }
}

impl Dialect {
    fn trim(self, text: &str) -> &str {
        if self.is_padded { text.trim_start_matches(' ') } else { text }
    }

    /// The text from the next cell on, given the text behind a closing quote.
    fn next_cell(self, after: &str) -> Result<Option<&str>, &'static str> {
        let after = after.trim_start_matches(' ');
        match after.strip_prefix(self.separator) {
            None if !after.trim_end_matches(LINE_END).is_empty() => {
                Err("text follows a closing quote: write a quote inside of quotes twice, or give \
                 --no-quotes if the file does not quote its cells, or --escapes \
                 if a database wrote it")
            }
            next => Ok(next),
        }
    }
}
