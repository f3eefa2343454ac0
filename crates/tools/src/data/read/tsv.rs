//! TSV has no standard: spreadsheets enclose cells in quotes, and databases write escapes. A file
//! that can be read in both ways needs a flag.

use super::excerpt;
use crate::data::cells::{Cells, has_outer_blanks, may_have_escapes};

const FLAGS: &str = "give --escapes if PostgreSQL or MySQL wrote the file, --quotes if a \
                     spreadsheet or `pontoon export` did, or --no-quotes to take it as it is";

const UNQUOTED: &str = "quotes around a cell are taken off, and backslashes are kept: --escapes \
                        reads the files of databases";

/// The evidence in the rows of a file for which no flag was given.
pub(super) struct Evidence {
    /// The file has quotes that only a writer which quotes would have put there.
    pub(super) has_quotes: bool,
}

impl Evidence {
    /// Fails if a cell that `is_used` can be read in two ways. Returns a notice if one way is just
    /// likelier.
    pub(super) fn judge(
        &mut self,
        cells: &Cells,
        is_used: impl Fn(usize) -> bool,
    ) -> Result<Option<&'static str>, String> {
        let all = || cells.iter().enumerate().map(|(at, cell)| (at, cell, cells.is_quoted(at)));
        let needs_quotes = |cell: &str| cell.contains(['"', '\t', '\r', '\n']);
        self.has_quotes =
            self.has_quotes || all().any(|(_, cell, quoted)| quoted && needs_quotes(cell));
        let mut notice = None;
        // A backslash at the end of any cell may make the next cell a part of it.
        for (_, cell, is_quoted) in all().filter(|it| is_used(it.0) || it.1.ends_with('\\')) {
            let what = match (is_quoted, may_have_escapes(cell)) {
                (false, false) => continue,
                (true, _) if self.has_quotes => continue,
                (false, true) if !self.has_quotes => {
                    format!("the backslash in {} may begin an escape", excerpt(cell))
                }
                (true, false) if !has_outer_blanks(cell) => {
                    format!("the quotes around {} may be a part of it", excerpt(cell))
                }
                // An export quotes such cells.
                _ => {
                    notice = Some(UNQUOTED);
                    continue;
                }
            };
            return Err(format!("{what}: {FLAGS}"));
        }
        Ok(notice)
    }
}
