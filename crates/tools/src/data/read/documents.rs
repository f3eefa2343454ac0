//! Whole rows as JSON documents, under the keys of a [`Template`]. Cells become strings, in the
//! order of their columns. A JSON object is stored as it is written.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use serde_json::value::RawValue;

use super::{APOSTROPHE, EXPIRES, Record, Rows, Table, excerpt, json_text, no_object};
use crate::data::cells::{Cells, Dialect};
use crate::data::template::Template;

/// Columns that an error lists.
const LISTED_MAX: usize = 20;

/// The place of a name, or else of the same name in another case.
fn position(names: &[String], wanted: &str) -> Option<usize> {
    let alike = || names.iter().position(|name| name.to_lowercase() == wanted.to_lowercase());
    names.iter().position(|name| name == wanted).or_else(alike)
}

/// The places of the template's columns among `names`.
fn positions(template: &Template, names: &[String]) -> Result<Vec<usize>, String> {
    let unknown = |column: &str| {
        let listed: Vec<_> = names.iter().take(LISTED_MAX).map(|name| excerpt(name)).collect();
        let more = if names.len() > LISTED_MAX { ", ..." } else { "" };
        format!("--key names '{column}', which is not among [{}{more}]", listed.join(", "))
    };
    template.columns().map(|it| position(names, it).ok_or_else(|| unknown(it))).collect()
}

/// Hands on the object in line `number`.
pub(super) fn read_object(
    line: &str,
    number: u64,
    template: &Template,
    has_expiry: bool,
    rows: &mut Rows<'_>,
) -> Result<(), String> {
    let fields: BTreeMap<String, &RawValue> =
        serde_json::from_str(line.trim_end()).map_err(|error| no_object(line, &error))?;
    let (names, values): (Vec<String>, Vec<&RawValue>) = fields.into_iter().unzip();
    let text = |at: usize| match values[at].get() {
        "null" => Ok(Cow::Borrowed("")),
        json if json.starts_with(['{', '[']) => {
            Err(format!("{} must be a string or a number", excerpt(&names[at])))
        }
        json => json_text(json),
    };
    let cells: Result<Vec<_>, _> = positions(template, &names)?.into_iter().map(text).collect();
    let key = template.key(cells?)?;
    let expires = has_expiry.then(|| position(&names, EXPIRES)).flatten();
    let expires = expires.map(text).transpose()?.unwrap_or_default();
    rows.take(&Record { line: number, key: &key, value: line.trim(), expires: &expires }, false)
}

/// Looks for the header, line by line and with each separator.
pub(super) struct HeaderSearch<'a> {
    template: &'a Template,
    has_expiry: bool,
    /// Of the lines that lack a column of the key, the first with the most cells that are not
    /// empty: that count, the line's number, and what it lacks.
    pub(super) likeliest: Option<(usize, u64, String)>,
}

impl<'a> HeaderSearch<'a> {
    pub(super) fn new(template: &'a Template, has_expiry: bool) -> Self {
        Self { template, has_expiry, likeliest: None }
    }

    /// `None`: the line is no header in this dialect.
    pub(super) fn try_line(
        &mut self,
        line: &str,
        number: u64,
        dialect: Dialect,
    ) -> Result<Option<Table>, String> {
        let Some((cells, dialect)) = super::header_cells(line, dialect) else { return Ok(None) };
        let name = |cell: &str| cell.trim().trim_start_matches(APOSTROPHE).to_owned();
        let mut names: Vec<String> = cells.iter().map(name).collect();
        names.truncate(names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1));
        let count = names.iter().filter(|name| !name.is_empty()).count();
        let as_wide = self.likeliest.as_ref().filter(|it| it.0 >= count).map(|it| it.1);
        match positions(self.template, &names) {
            // A title is narrower than the header. So this is a row with a cell such as "ID".
            Ok(_) if count > 1 && as_wide.is_some_and(|earlier| earlier < number) => Ok(None),
            Ok(of_key) => {
                let has_apostrophes = cells.get(of_key[0]).starts_with(APOSTROPHE);
                Ok(Some(Table { has_apostrophes, ..self.table(&names, of_key, dialect)? }))
            }
            Err(why) => {
                if as_wide.is_none() {
                    self.likeliest = Some((count, number, why));
                }
                Ok(None)
            }
        }
    }

    fn table(
        &self,
        names: &[String],
        of_key: Vec<usize>,
        dialect: Dialect,
    ) -> Result<Table, String> {
        let (mut fields, mut notices, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
        for (at, name) in names.iter().enumerate() {
            if name.is_empty() {
                notices.push(format!("column {} has no name, and is left out", at + 1));
            } else if seen.insert(name) {
                fields.push((at, Value::from(name.as_str()).to_string()));
            } else {
                return Err(format!("the header has two columns {}", excerpt(name)));
            }
        }
        Ok(Table {
            dialect,
            key: of_key[0],
            // The cell that a truncated file cuts short.
            value: names.len() - 1,
            expires: super::expiry_column(position(names, EXPIRES), self.has_expiry)?,
            width: names.len(),
            has_apostrophes: false,
            has_header: true,
            notices,
            documents: Some(Columns { template: self.template.clone(), of_key, fields }),
        })
    }
}

/// How the rows of a table become documents.
pub(super) struct Columns {
    template: Template,
    of_key: Vec<usize>,
    /// The place of each column that has a name, and that name in JSON.
    fields: Vec<(usize, String)>,
}

impl Columns {
    /// The key and the document of a row.
    pub(super) fn render(&self, table: &Table, cells: &Cells) -> Result<(String, String), String> {
        let key = self.template.key(self.of_key.iter().map(|at| table.cell(cells, *at).into()))?;
        let field = |(at, name): &(usize, String)| match cells.is_null(*at) {
            true => format!("{name}:null"),
            false => format!("{name}:{}", Value::from(table.cell(cells, *at))),
        };
        let fields: Vec<String> = self.fields.iter().map(field).collect();
        Ok((key, format!("{{{}}}", fields.join(","))))
    }
}
