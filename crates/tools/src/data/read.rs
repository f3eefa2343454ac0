//! Finds the keys and values in the lines of a file, whose format and header it makes out. Stops
//! at the first bad row. Has the warnings and refusals about nulls, blanks around cells, and
//! truncated files.

mod documents;
#[cfg(test)]
mod tests;
mod tsv;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::value::RawValue;

use self::documents::{Columns, HeaderSearch};
use self::tsv::Evidence;
use super::cells::{Cells, Dialect, NULL};
use super::flags::{Format, Layout, Null};
use super::lines::{BadLine, Lines};

/// The column of expiry times.
pub(super) const EXPIRES: &str = "expires";

/// Makes a spreadsheet take a cell for text. A file that uses it has it before the header's names.
pub(super) const APOSTROPHE: char = '\'';

/// The header is looked for in so many lines.
const TITLE_LINES_MAX: u64 = 100;

/// Unused columns that a notice names.
const NAMED_MAX: usize = 8;

/// After so many rows a last value without a line end, shorter than all others, counts as cut off.
const ROWS_TO_COMPARE: u64 = 100;

const SPANS_ROWS: &str = "quotes make one cell of lines that look like rows: give --no-quotes if \
                          the file does not quote its cells";

/// A row as the file writes it.
#[derive(Debug)]
pub(super) struct Record<'a> {
    /// Where the row begins.
    pub(super) line: u64,
    pub(super) key: &'a str,
    pub(super) value: &'a str,
    /// Empty: never.
    pub(super) expires: &'a str,
}

/// Takes a row, or says what is wrong with it.
pub(super) type Sink<'a> = &'a mut dyn FnMut(&Record<'_>) -> Result<(), String>;

/// Gives `sink` all rows. Returns notices for people.
pub(super) fn read(
    mut lines: Lines<'_>,
    layout: &Layout,
    may_be_empty: bool,
    sink: Sink<'_>,
) -> Result<Vec<String>, BadLine> {
    if !(lines.advance_to_text()? && lines.enter_fence()?) {
        let empty = "the file is empty".to_owned();
        return if may_be_empty { Ok(vec![empty]) } else { Err(BadLine::new(1, empty)) };
    }
    let first = lines.line().trim();
    let is_json =
        first.starts_with('{') && !layout.no_header || first == "[" || first.starts_with("[{");
    let mut rows = Rows { sink, null: layout.null, skipped: 0 };
    let mut notices = match layout.format {
        Some(Format::Jsonl) => read_json(&mut lines, layout, &mut rows),
        None if is_json => read_json(&mut lines, layout, &mut rows),
        Some(_) if is_json => Err(lines.bad("this is JSON, and --format names another format")),
        _ => Table::find(&mut lines, layout)?.read(&mut lines, layout, &mut rows),
    }?;
    notices.extend((rows.skipped > 0).then(|| format!("rows left out as null: {}", rows.skipped)));
    Ok(notices)
}

/// Hands rows on, and deals with values that are null.
struct Rows<'a> {
    sink: Sink<'a>,
    null: Option<Null>,
    skipped: u64,
}

impl Rows<'_> {
    fn take(&mut self, record: &Record<'_>, is_null: bool) -> Result<(), String> {
        match self.null.filter(|_| is_null) {
            None if is_null => {
                Err("the value is null, which no key can have: give --null skip or --null empty"
                    .into())
            }
            Some(Null::Skip) => {
                self.skipped += 1;
                Ok(())
            }
            _ => (self.sink)(record),
        }
    }
}

fn left_out(what: &str, names: &BTreeSet<String>) -> Option<String> {
    let hint = if names.contains(EXPIRES) { " (--expiry reads the expiry times)" } else { "" };
    let names: Vec<_> = names.iter().take(NAMED_MAX).map(|name| excerpt(name)).collect();
    (!names.is_empty()).then(|| format!("{what} left out: {}{hint}", names.join(", ")))
}

/// The start of a text of the file, for a message.
pub(super) fn excerpt(text: &str) -> String {
    let start: String = text.trim().chars().take(40).collect();
    let more = if start.len() < text.trim().len() { "..." } else { "" };
    format!("'{start}{more}'")
}

/// Reads JSON lines from the present line on.
fn read_json(
    lines: &mut Lines<'_>,
    layout: &Layout,
    rows: &mut Rows<'_>,
) -> Result<Vec<String>, BadLine> {
    let mut unused = BTreeSet::new();
    loop {
        let (line, number) = (lines.line(), lines.number());
        let taken = match &layout.template {
            Some(template) => documents::read_object(line, number, template, layout.expiry, rows),
            None => read_object(line, number, layout, &mut unused, rows),
        };
        taken.map_err(|why| lines.bad(why))?;
        if !lines.advance_to_text()? {
            return Ok(Vec::from_iter(left_out("fields", &unused)));
        }
    }
}

fn read_object(
    line: &str,
    number: u64,
    layout: &Layout,
    unused: &mut BTreeSet<String>,
    rows: &mut Rows<'_>,
) -> Result<(), String> {
    let mut fields: BTreeMap<String, &RawValue> =
        serde_json::from_str(line.trim_end()).map_err(|error| no_object(line, &error))?;
    let mut take = |name: &str| {
        let alike = || fields.keys().find(|it| it.eq_ignore_ascii_case(name)).cloned();
        let name = if fields.contains_key(name) { name.to_owned() } else { alike()? };
        fields.remove(&name).map(RawValue::get)
    };
    let expires = layout.expiry.then(|| take(EXPIRES)).flatten().filter(|json| *json != "null");
    let expires = expires.map(json_text).transpose()?;
    let mut needed = |name: &str, flag: &str| {
        let missing = || format!("the field '{name}' is missing; {flag} names another");
        Some(take(name).ok_or_else(missing)?)
            .filter(|json| *json != "null")
            .map(json_text)
            .transpose()
    };
    let key = needed(layout.key_column(), "--key-column")?.ok_or("the key is null")?;
    let value = needed(layout.value_column(), "--value-column")?;
    if unused.len() < NAMED_MAX {
        unused.extend(fields.into_keys());
    }
    let (is_null, value, expires) =
        (value.is_none(), value.unwrap_or_default(), expires.unwrap_or_default());
    rows.take(&Record { line: number, key: &key, value: &value, expires: &expires }, is_null)
}

/// The characters of a string. Numbers, objects and arrays stay JSON, as written.
fn json_text(json: &str) -> Result<Cow<'_, str>, String> {
    match json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        None => Ok(json.into()),
        Some(text) if !text.contains('\\') => Ok(text.into()),
        Some(_) => serde_json::from_str::<String>(json)
            .map(Cow::Owned)
            .map_err(|_| "a string has half of a surrogate pair".to_owned()),
    }
}

fn no_object(line: &str, error: &serde_json::Error) -> String {
    match line.trim() {
        text if text.starts_with('[') => {
            "an array, where each line needs an object: convert the file with jq -c '.[]'".into()
        }
        "{" => "an object must stand on one line: convert the file with jq -c .".to_owned(),
        text if !text.starts_with('{') => format!("{} is no JSON object", excerpt(text)),
        _ if error.is_eof() => "the JSON object is cut off".to_owned(),
        _ => {
            let at = error.column();
            let rest = line.get(at.saturating_sub(1)..).unwrap_or_default();
            let cause = match ["NaN", "Infinity"].into_iter().find(|word| rest.starts_with(word)) {
                Some(word) => format!("JSON has no {word}, so write it as a string or as null"),
                None => format!("{} is not expected there", excerpt(rest)),
            };
            format!("the JSON object is broken at column {at}: {cause}")
        }
    }
}

/// Rows that may not be meant as they are read: the first line for each cause.
#[derive(Default)]
struct Doubts(Vec<(u64, &'static str)>);

impl Doubts {
    fn note(&mut self, line: u64, why: &'static str) {
        if self.0.iter().all(|(_, known)| *known != why) {
            self.0.push((line, why));
        }
    }
}

/// The columns of a CSV or TSV file.
struct Table {
    dialect: Dialect,
    key: usize,
    value: usize,
    expires: Option<usize>,
    /// The columns up to the last that has a name.
    width: usize,
    has_apostrophes: bool,
    /// The present line is the header, and not the first row.
    has_header: bool,
    notices: Vec<String>,
    /// Set if whole rows are stored.
    documents: Option<Columns>,
}

impl Table {
    /// Makes out the columns, from the present line on.
    fn find(lines: &mut Lines<'_>, layout: &Layout) -> Result<Self, BadLine> {
        let separators: &[char] = match (&layout.separator, layout.format) {
            (Some(given), _) => std::slice::from_ref(given),
            (None, Some(Format::Tsv)) => &['\t'],
            (None, Some(_)) => &[',', ';', '|'],
            (None, None) => &['\t', ',', ';', '|'],
        };
        let (has_quotes, has_escapes) = (!layout.no_quotes && !layout.escapes, layout.escapes);
        let dialect = |separator: &char| Dialect {
            separator: *separator,
            has_quotes,
            has_escapes,
            is_padded: false,
        };
        if layout.no_header {
            let plain = |separator| Self::plain(dialect(separator), layout.expiry);
            let tables = separators.iter().map(plain).collect();
            return Self::for_first_row(tables, lines.line()).map_err(|why| lines.bad(why));
        }
        let (first, title) = (lines.number(), excerpt(lines.line()));
        let mut search = layout.template.as_ref().map(|it| HeaderSearch::new(it, layout.expiry));
        loop {
            for dialect in separators.iter().map(dialect) {
                let found = match &mut search {
                    Some(search) => search.try_line(lines.line(), lines.number(), dialect),
                    None => Self::of_header(lines.line(), dialect, layout),
                };
                let Some(mut table) = found.map_err(|why| lines.bad(why))? else { continue };
                if lines.number() > first {
                    let line = lines.number();
                    table
                        .notices
                        .push(format!("lines above the header in line {line} are left out"));
                }
                return Ok(table);
            }
            if layout.format.is_none() && lines.line().starts_with("{\"") {
                return Err(BadLine::new(first, format!("{title} is no JSON object")));
            }
            if lines.number() >= first + TITLE_LINES_MAX
                || !(lines.advance_to_text()? && lines.enter_fence()?)
            {
                return Err(match search.map(|search| search.likeliest) {
                    Some(Some((_, line, why))) => BadLine::new(line, why),
                    Some(None) => BadLine::new(first, format!("{title} is no header")),
                    None => BadLine::new(first, no_header(&title, layout)),
                });
            }
        }
    }

    /// Chooses the separator of a file without a header. Tabs are rare within cells, so a tab wins.
    fn for_first_row(mut tables: Vec<Self>, line: &str) -> Result<Self, String> {
        let fits = |table: &&Self| {
            let mut cells = Cells::default();
            cells.take(line, table.dialect) == Ok(true) && table.record(&cells, 0).is_ok()
        };
        let of = |table: &Self| table.dialect.separator;
        let separator = match tables.iter().filter(fits).map(of).collect::<Vec<_>>()[..] {
            [only] | [only @ '\t', ..] => Some(only),
            [one, other, ..] => {
                return Err(format!("{one:?} or {other:?} may part the cells: give --separator"));
            }
            // The first cells go on in the next line, or the row is bad.
            [] => line.chars().find(|it| tables.iter().any(|table| of(table) == *it)),
        };
        let at = tables.iter().position(|table| Some(of(table)) == separator);
        Ok(tables.swap_remove(at.unwrap_or(0)))
    }

    fn plain(dialect: Dialect, has_expiry: bool) -> Self {
        Self {
            dialect,
            key: 0,
            value: 1,
            expires: has_expiry.then_some(2),
            width: 2 + usize::from(has_expiry),
            has_apostrophes: false,
            has_header: false,
            notices: Vec::new(),
            documents: None,
        }
    }

    /// `None`: the line is no header in this dialect.
    fn of_header(line: &str, dialect: Dialect, layout: &Layout) -> Result<Option<Self>, String> {
        let Some((cells, dialect)) = header_cells(line, dialect) else { return Ok(None) };
        let name = |cell: &str| cell.trim().trim_start_matches(APOSTROPHE).to_lowercase();
        let mut names: Vec<String> = cells.iter().map(name).collect();
        let width = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        let wanted = [layout.key_column(), layout.value_column(), EXPIRES].map(name);
        let [Some(key), Some(value), expires] =
            wanted.each_ref().map(|wanted| names.iter().position(|name| name == wanted))
        else {
            return Ok(None);
        };
        let expires = expiry_column(expires, layout.expiry)?;
        [key, value].into_iter().chain(expires).for_each(|used| names[used].clear());
        let unused: BTreeSet<String> = names.into_iter().filter(|name| !name.is_empty()).collect();
        if let Some(twice) = wanted[..2].iter().find(|name| unused.contains(*name)) {
            return Err(format!("the header has two columns '{twice}'"));
        }
        Ok(Some(Self {
            dialect,
            key,
            value,
            expires,
            width,
            has_apostrophes: cells.get(key).starts_with(APOSTROPHE),
            has_header: true,
            notices: Vec::from_iter(left_out("columns", &unused)),
            documents: None,
        }))
    }

    fn read(
        mut self,
        lines: &mut Lines<'_>,
        layout: &Layout,
        out: &mut Rows<'_>,
    ) -> Result<Vec<String>, BadLine> {
        let mut cells = Cells::default();
        let (mut rows, mut shortest) = (0, usize::MAX);
        let header = self.has_header.then(|| lines.line().to_owned());
        let mut doubts = Doubts::default();
        let is_unsure = self.dialect.separator == '\t' && self.dialect.has_quotes && !layout.quotes;
        let has_quotes = header.as_ref().is_some_and(|header| header.starts_with('"'));
        let mut evidence = is_unsure.then_some(Evidence { has_quotes });
        if !self.has_header && self.is_like_header(lines.line()) {
            doubts.note(lines.number(), "this looks like a header, and is taken for a row");
        }
        let mut has_line = !self.has_header || lines.advance()?;
        while has_line {
            let first = lines.number();
            let bad = |why| BadLine::new(first, why);
            let spans_rows = self.take_row(lines, &mut cells)?;
            // Only the start of a file has the mark, so two files were joined here.
            let is_next_header =
                header.is_some() && lines.line().strip_prefix('\u{feff}') == header.as_deref();
            if !cells.is_blank() && !is_next_header {
                let doubt = evidence.as_mut().map(|it| it.judge(&cells, |at| self.uses(at)));
                if let Some(why) = doubt.transpose().map_err(bad)?.flatten() {
                    doubts.note(first, why);
                }
                let record = self.record(&cells, first).map_err(bad)?;
                let is_null = self.has_null(&cells, layout);
                if let Some(why) = self.null_as_text(&cells).filter(|_| !layout.escapes && !is_null)
                {
                    doubts.note(first, why);
                }
                if !lines.line().ends_with(['\n', '\r', '"']) {
                    let is_short = rows >= ROWS_TO_COMPARE && record.value.len() < shortest;
                    self.notices.push(without_line_end(first, is_short).map_err(bad)?);
                }
                if cells.has_loose_blanks() {
                    doubts.note(first, "blanks around a cell are kept as a part of it");
                }
                if header.as_deref() == Some(lines.line()) {
                    doubts.note(first, "this repeats the header, and is taken for a row");
                }
                if spans_rows && self.dialect.has_quotes && !layout.quotes {
                    doubts.note(first, SPANS_ROWS);
                }
                (rows, shortest) = (rows + 1, shortest.min(record.value.len()));
                self.hand_on(&record, &cells, is_null, out).map_err(bad)?;
            }
            has_line = lines.advance()?;
        }
        let told = doubts.0.iter().map(|(line, why)| format!("line {line}: {why}"));
        Ok(self.notices.into_iter().chain(told).collect())
    }

    fn hand_on(
        &self,
        record: &Record<'_>,
        cells: &Cells,
        is_null: bool,
        out: &mut Rows<'_>,
    ) -> Result<(), String> {
        let Some(columns) = &self.documents else { return out.take(record, is_null) };
        let (key, value) = columns.render(self, cells)?;
        out.take(&Record { key: &key, value: &value, ..*record }, false)
    }

    /// The notice for a stored cell that a database may have meant as null.
    fn null_as_text(&self, cells: &Cells) -> Option<&'static str> {
        let is_like_null = |at| self.cell(cells, at) == NULL && !cells.is_quoted(at);
        if self.documents.is_some() {
            let has_any = (0..self.width).any(is_like_null);
            return has_any.then_some("\\N is kept as text: --escapes takes it for null");
        }
        is_like_null(self.value).then_some("\\N is kept as text: --null takes it for null")
    }

    /// In CSV, databases write null as a cell without quotes.
    fn has_null(&self, cells: &Cells, layout: &Layout) -> bool {
        let is_bare = self.dialect.has_quotes && !cells.is_quoted(self.value);
        cells.is_null(self.value)
            || layout.null.is_some() && is_bare && ["", NULL].contains(&cells.get(self.value))
    }

    fn uses(&self, column: usize) -> bool {
        self.documents.is_some()
            || [Some(self.key), Some(self.value), self.expires].contains(&Some(column))
    }

    /// Takes the row that begins in the present line. Returns whether quotes make it go on through
    /// lines that all look like rows.
    fn take_row(&self, lines: &mut Lines<'_>, cells: &mut Cells) -> Result<bool, BadLine> {
        let first = lines.number();
        let bad = |why: &str| BadLine::new(first, why);
        let mut are_like_rows = true;
        while !cells.take(lines.line(), self.dialect).map_err(bad)? {
            if !lines.advance()? {
                return Err(bad("a quote is not closed: is the file cut off?"));
            }
            are_like_rows &= lines.line().split(self.dialect.separator).count() == self.width;
        }
        Ok(are_like_rows && lines.number() > first)
    }

    fn is_like_header(&self, line: &str) -> bool {
        let names = line.trim_end().split(self.dialect.separator).take(2);
        names.map(|name| name.trim_matches('"').to_lowercase()).eq(["key", "value"])
    }

    fn record<'a>(&self, cells: &'a Cells, line: u64) -> Result<Record<'a>, String> {
        let (count, width) = (cells.count(), self.width);
        if count < width {
            return Err(format!("the row has {count} of {width} cells: is it cut off?"));
        }
        if (width..count).any(|at| !cells.get(at).is_empty()) {
            let separator = self.dialect.separator;
            let remedy = format!("a cell with {separator:?} in it needs double quotes");
            return Err(format!("the row has {count} cells in place of {width}: {remedy}"));
        }
        let cell = |at| self.cell(cells, at);
        let (key, value, expires) =
            (cell(self.key), cell(self.value), self.expires.map_or("", cell));
        // A template names its empty column itself.
        match key.is_empty() && self.documents.is_none() {
            true => Err("the row has no key".to_owned()),
            false => Ok(Record { line, key, value, expires }),
        }
    }

    fn cell<'a>(&self, cells: &'a Cells, at: usize) -> &'a str {
        let cell = cells.get(at);
        cell.strip_prefix(APOSTROPHE).filter(|_| self.has_apostrophes).unwrap_or(cell)
    }
}

/// The cells of a line that may be the header, and the dialect with that line's padding.
fn header_cells(line: &str, dialect: Dialect) -> Option<(Cells, Dialect)> {
    let (mut cells, mut exact) = (Cells::default(), Cells::default());
    if cells.take(line, Dialect { is_padded: true, ..dialect }) != Ok(true) {
        return None;
    }
    let is_padded = exact.take(line, dialect) != Ok(true) || !exact.iter().eq(cells.iter());
    Some((cells, Dialect { is_padded, ..dialect }))
}

fn expiry_column(found: Option<usize>, is_wanted: bool) -> Result<Option<usize>, String> {
    let missing = || format!("--expiry needs a column '{EXPIRES}' in the header");
    is_wanted.then(|| found.ok_or_else(missing)).transpose()
}

/// Some spreadsheets end a file without a line end, so that alone proves no cut.
fn without_line_end(line: u64, is_short: bool) -> Result<String, String> {
    match is_short {
        true => Err("the file seems cut off, as its last value is the shortest and has no line \
                     end: add a line end if the file is whole"
            .to_owned()),
        false => Ok(format!("line {line} has no line end: check that the file is not cut off")),
    }
}

fn no_header(title: &str, layout: &Layout) -> String {
    let (key_column, value_column) = (layout.key_column(), layout.value_column());
    let format = match layout.format {
        Some(Format::Tsv) => "TSV ",
        Some(_) => "CSV ",
        None => "",
    };
    format!(
        "no {format}header has the columns '{key_column}' and '{value_column}'; the file begins \
         with {title}: give --key-column and --value-column, or --no-header; --key 'user:{{id}}' \
         stores whole rows"
    )
}
