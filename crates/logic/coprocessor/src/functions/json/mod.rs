//! Functions of JSON.

mod change;
mod path;

use std::rc::Rc;

use path::Path;

use super::memo::Memo;
use super::shape::{Call, Function, Row, Takes, binary, check_size, each_row, unary};
use crate::allowance::Allowance;
use crate::columns::Text;
use crate::error::{Error, Result, codes};
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::{Kind, tp};
use crate::values::{Json, JsonRef, Part, TimeKind, Tree, View};

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    let paths = Paths::default();
    Some(match sig {
        Sig::JsonTypeSig => {
            unary::<Json, _>(|_, json| json.view().map(|view| type_name(view).to_owned()))
        }
        Sig::JsonExtractSig => {
            let takes = Takes::these([Kind::Json, Kind::Text]).and_more([Kind::Text]);
            each_row(takes, move |call, row| extract(call, row, &paths))
        }
        Sig::JsonUnquoteSig => unary::<Text, _>(|_, text| unquote(text)),
        Sig::JsonLengthSig => {
            each_row(Takes::these([Kind::Json]).and_maybe([Kind::Text]), move |_, row| {
                Ok(paths.value_at(row, 1)?.map(Part::view).transpose()?.map(|view| match view {
                    View::Array(all) | View::Object(all) => all.count() as i64,
                    _ => 1,
                }))
            })
        }
        Sig::JsonValidStringSig => unary::<Text, _>(|_, text| Tree::parse(text).is_some()),
        Sig::JsonValidJsonSig => unary::<Json, _>(|_, _| true),
        Sig::JsonValidOthersSig => {
            each_row(Takes::anything(), |_, row| (!row.is_null(0)).then_some(false))
        }
        Sig::JsonArraySig => each_row(Takes::default().and_more([Kind::Json]), |_, row| {
            let items = (0..row.len()).map(|i| value(row, i)).collect::<Result<_>>();
            items.map(|items| Tree::Array(items).to_json())
        }),
        Sig::JsonObjectSig => {
            each_row(Takes::default().and_more([Kind::Text, Kind::Json]), |_, row| object(row))
        }
        Sig::JsonContainsSig => {
            let takes = Takes::these([Kind::Json, Kind::Json]).and_maybe([Kind::Text]);
            each_row(takes, move |call, row| {
                let target = paths.value_at(row, 2)?;
                let candidate = row.get::<Json>(1);
                let Some((target, candidate)) = target.zip(candidate) else { return Ok(None) };
                contains(target, candidate.root()?, &call.context.allowance).map(Some)
            })
        }
        Sig::JsonMemberOfSig => binary::<Json, Json, _>(|_, value, json| {
            let is_equal = |item: Result<Part<'_>>| Ok(item?.compare(value.root()?)?.is_eq());
            match json.view()? {
                View::Array(items) => decide(items.values().map(is_equal), true),
                _ => is_equal(json.root()),
            }
        }),
        other => return change::find(other),
    })
}

/// A document; NULL is `null`.
fn value(row: Row<'_>, argument: usize) -> Result<Tree> {
    row.get::<Json>(argument).map_or(Ok(Tree::Null), JsonRef::tree)
}

/// The paths among the arguments of a call.
#[derive(Default)]
struct Paths(Memo<Path>);

impl Paths {
    /// The path in an argument, `None` for NULL.
    fn get(&self, row: Row<'_>, argument: usize) -> Result<Option<Rc<Path>>> {
        let parsed = |text| self.0.of(row, &[argument], || Path::parse(text));
        row.get::<Text>(argument).map(parsed).transpose()
    }

    /// The value of the document (argument 0) at the path in `argument`, or the whole document if
    /// the call has no such argument.
    fn value_at<'a>(&self, row: Row<'a>, argument: usize) -> Result<Option<Part<'a>>> {
        let Some(json) = row.get::<Json>(0) else { return Ok(None) };
        if row.len() <= argument {
            return json.root().map(Some);
        }
        let Some(path) = self.get(row, argument)? else { return Ok(None) };
        path.single()?;
        path.find_one(json.root()?)
    }
}

/// Returns the value for a single path without wildcards or ranges, else an array of all matches.
fn extract(call: &Call<'_>, row: Row<'_>, paths: &Paths) -> Result<Option<Json>> {
    let Some(root) = row.get::<Json>(0).map(JsonRef::root).transpose()? else { return Ok(None) };
    let mut found = Vec::new();
    let allowance = &call.context.allowance;
    for argument in 1..row.len() {
        let Some(path) = paths.get(row, argument)? else { return Ok(None) };
        if row.len() == 2 && path.is_single() {
            return Ok(path.find_one(root)?.map(Part::to_json));
        }
        found.extend(path.find(root, allowance)?);
        allowance.need(size_of_val(&found[..]))?;
    }
    // Paths may name the same part again and again.
    let bytes = found.iter().map(|part| size_of::<Part<'_>>() + part.size()).sum();
    check_size(call.context, bytes)?;
    allowance.spend(bytes)?;
    Ok((!found.is_empty()).then(|| Json::array(&found)))
}

fn object(row: Row<'_>) -> Result<Json> {
    let mut members = std::collections::BTreeMap::new();
    for argument in (0..row.len()).step_by(2) {
        let null = || {
            Error::data(codes::JSON_NULL_NAME, "JSON documents may not contain NULL member names.")
        };
        let name = row.get::<Text>(argument).ok_or_else(null)?;
        members.insert(String::from_utf8_lossy(name).into_owned(), value(row, argument + 1)?);
    }
    Ok(Tree::Object(members).to_json())
}

/// Only a text in quotes is changed.
fn unquote(text: &[u8]) -> Result<Vec<u8>> {
    if text.len() < 2 || text[0] != b'"' || text[text.len() - 1] != b'"' {
        return Ok(text.to_vec());
    }
    match Tree::parse(text) {
        Some(Tree::Text(inner)) => Ok(inner.into_bytes()),
        _ => {
            Err(Error::data(codes::INVALID_JSON, "Invalid JSON text in argument 1 to json_unquote"))
        }
    }
}

/// An array contains a candidate if any item of the array contains the candidate.
fn contains(target: Part<'_>, candidate: Part<'_>, allowance: &Allowance<'_>) -> Result<bool> {
    allowance.spend(1)?;
    match (target.view()?, candidate.view()?) {
        (View::Object(target), View::Object(candidate)) => {
            let has = |member: Result<(&[u8], Part<'_>)>| {
                let (name, value) = member?;
                target.member(name)?.map_or(Ok(false), |own| contains(own, value, allowance))
            };
            decide(candidate.members().map(has), false)
        }
        (View::Array(_), View::Array(items)) => {
            decide(items.values().map(|item| contains(target, item?, allowance)), false)
        }
        (View::Array(items), _) => {
            decide(items.values().map(|item| contains(item?, candidate, allowance)), true)
        }
        _ => Ok(target.compare(candidate)?.is_eq()),
    }
}

/// The first answer that is `decisive` or an error, else the opposite of `decisive`.
fn decide(mut answers: impl Iterator<Item = Result<bool>>, decisive: bool) -> Result<bool> {
    answers.find(|answer| *answer != Ok(!decisive)).unwrap_or(Ok(!decisive))
}

fn type_name(view: View<'_>) -> &'static str {
    match view {
        View::Null => "NULL",
        View::Bool(_) => "BOOLEAN",
        View::Int(_) => "INTEGER",
        View::Unsigned(_) => "UNSIGNED INTEGER",
        View::Real(_) => "DOUBLE",
        View::Text(_) => "STRING",
        View::Array(_) => "ARRAY",
        View::Object(_) => "OBJECT",
        View::Time(time) if time.kind() == TimeKind::Date => "DATE",
        View::Time(_) => "DATETIME",
        View::Duration(..) => "TIME",
        View::Opaque(code, _) => match i32::from(code) {
            tp::BIT => "BIT",
            tp::VARCHAR | tp::TINY_BLOB..=tp::STRING => "BLOB",
            _ => "OPAQUE",
        },
    }
}
