//! TSV has no standard: spreadsheets enclose cells in quotes, and databases write escapes. A file
//! that can be read in both ways needs a flag.

use super::excerpt;
use crate::data::cells::{Cells, has_outer_blanks, may_have_escapes};

const FLAGS: &str = "give --escapes if PostgreSQL or MySQL wrote the file, --quotes if a \
                     spreadsheet or `pontoon export` did, or --no-quotes to take it as it is";

const KEPT: &str = "backslashes within quotes are kept: --escapes reads the files of databases";

/// The evidence in the rows of a file for which no flag was given.
pub(super) struct Evidence {
    /// The file has quotes that only a writer which quotes would have put there.
    pub(super) has_quotes: bool,
}

impl Evidence {
    /// Fails if the row can be read in two ways. Returns a notice if one way is just likelier.
    pub(super) fn judge(&mut self, cells: &Cells) -> Result<Option<&'static str>, String> {
        let all = || cells.iter().enumerate().map(|(at, cell)| (cell, cells.is_quoted(at)));
        let needs_quotes =
            |cell: &str| cell.contains(['"', '\t', '\r', '\n']) || has_outer_blanks(cell);
        self.has_quotes =
            self.has_quotes || all().any(|(cell, quoted)| quoted && needs_quotes(cell));
        let mut notice = None;
        for (cell, is_quoted) in all().filter(|_| !self.has_quotes) {
            let what = match (is_quoted, may_have_escapes(cell)) {
                (false, false) => continue,
                // An export quotes such a cell.
                (true, true) => {
                    notice = Some(KEPT);
                    continue;
                }
                (true, false) => format!("the quotes around {} may be a part of it", excerpt(cell)),
                (false, true) => format!("the backslash in {} may begin an escape", excerpt(cell)),
            };
            return Err(format!("{what}: {FLAGS}"));
        }
        Ok(notice)
    }
}
