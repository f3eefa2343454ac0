//! Functions of JSON.

mod change;
mod path;

use path::Path;

use super::shape::{Call, Function, Memo, Row, Takes, binary, each_row, unary};
use crate::allowance::Allowance;
use crate::columns::Text;
use crate::error::{Error, Result, codes};
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::{Kind, tp};
use crate::values::{Json, JsonRef, TimeKind, Tree};

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::JsonTypeSig => {
            unary::<Json, _>(|_, json| json.tree().map(|t| type_name(&t).to_owned()))
        }
        Sig::JsonExtractSig => {
            let memo = Memo::default();
            let takes = Takes::these([Kind::Json, Kind::Text]).and_more([Kind::Text]);
            each_row(takes, move |call, row| extract(call, row, &memo))
        }
        Sig::JsonUnquoteSig => unary::<Text, _>(|_, text| unquote(text)),
        Sig::JsonLengthSig => {
            each_row(Takes::these([Kind::Json]).and_maybe([Kind::Text]), |call, row| {
                Ok(at_path(call, row, 1)?.map(|tree| match tree {
                    Tree::Array(items) => items.len() as i64,
                    Tree::Object(members) => members.len() as i64,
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
            each_row(takes, |call, row| {
                let target = at_path(call, row, 2)?;
                let candidate = row.get::<Json>(1);
                let Some((target, candidate)) = target.zip(candidate) else { return Ok(None) };
                contains(&target, &candidate.tree()?, &call.context.allowance).map(Some)
            })
        }
        Sig::JsonMemberOfSig => binary::<Json, Json, _>(|_, value, json| {
            let value = value.tree()?;
            Ok(match json.tree()? {
                Tree::Array(items) => items.contains(&value),
                other => other == value,
            })
        }),
        other => return change::find(other),
    })
}

/// A document; NULL is `null`.
fn value(row: Row<'_>, argument: usize) -> Result<Tree> {
    row.get::<Json>(argument).map_or(Ok(Tree::Null), JsonRef::tree)
}

/// A path in an argument, `None` for NULL.
fn path(row: Row<'_>, argument: usize) -> Result<Option<Path>> {
    row.get::<Text>(argument).map(Path::parse).transpose()
}

/// The value of the document (argument 0) at the path in `argument`, or the whole document if the
/// call has no such argument.
fn at_path(call: &Call<'_>, row: Row<'_>, argument: usize) -> Result<Option<Tree>> {
    let Some(json) = row.get::<Json>(0) else { return Ok(None) };
    if row.len() <= argument {
        return json.tree().map(Some);
    }
    let Some(path) = path(row, argument)? else { return Ok(None) };
    path.single()?;
    Ok(path.find(&json.tree()?, &call.context.allowance)?.first().map(|tree| (*tree).clone()))
}

/// Returns the value for a single path without wildcards or ranges, else an array of all matches.
fn extract(call: &Call<'_>, row: Row<'_>, memo: &Memo<Path>) -> Result<Option<Json>> {
    let Some(json) = row.get::<Json>(0) else { return Ok(None) };
    let tree = json.tree()?;
    let mut found = Vec::new();
    let allowance = &call.context.allowance;
    let mut bytes = 0;
    let mut is_single = row.len() == 2;
    for argument in 1..row.len() {
        let Some(text) = row.get::<Text>(argument) else { return Ok(None) };
        let find = |path: &Path| {
            is_single &= path.single().is_ok();
            path.find(&tree, allowance)
        };
        found.extend(memo.with(text, || Path::parse(text), find)??);
        allowance.need(size_of_val(&found[..]))?;
    }
    Ok(match found.len() {
        0 => None,
        _ if is_single => Some(found[0].to_json()),
        _ => {
            // Paths may name the same part again and again.
            for part in &found {
                let own = part.memory();
                bytes += own;
                allowance.need(2 * bytes)?;
                allowance.spend(own)?;
            }
            Some(Tree::Array(found.into_iter().cloned().collect()).to_json())
        }
    })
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
fn contains(target: &Tree, candidate: &Tree, allowance: &Allowance<'_>) -> Result<bool> {
    allowance.spend(1)?;
    match (target, candidate) {
        (Tree::Object(target), Tree::Object(candidate)) => {
            let has = |(name, value)| match target.get::<String>(name) {
                Some(own) => contains(own, value, allowance),
                None => Ok(false),
            };
            decide(candidate.iter().map(has), false)
        }
        (Tree::Array(_), Tree::Array(items)) => {
            decide(items.iter().map(|item| contains(target, item, allowance)), false)
        }
        (Tree::Array(items), other) => {
            decide(items.iter().map(|item| contains(item, other, allowance)), true)
        }
        (Tree::Object(_), _) => Ok(false),
        (target, candidate) => Ok(target == candidate),
    }
}

/// The first answer that is `decisive` or an error, else the opposite of `decisive`.
fn decide(mut answers: impl Iterator<Item = Result<bool>>, decisive: bool) -> Result<bool> {
    answers.find(|answer| *answer != Ok(!decisive)).unwrap_or(Ok(!decisive))
}

fn type_name(tree: &Tree) -> &'static str {
    match tree {
        Tree::Null => "NULL",
        Tree::Bool(_) => "BOOLEAN",
        Tree::Int(_) => "INTEGER",
        Tree::Unsigned(_) => "UNSIGNED INTEGER",
        Tree::Real(_) => "DOUBLE",
        Tree::Text(_) => "STRING",
        Tree::Array(_) => "ARRAY",
        Tree::Object(_) => "OBJECT",
        Tree::Time(time) if time.kind() == TimeKind::Date => "DATE",
        Tree::Time(_) => "DATETIME",
        Tree::Duration(..) => "TIME",
        Tree::Opaque { code, .. } => match i32::from(*code) {
            tp::BIT => "BIT",
            tp::VARCHAR | tp::TINY_BLOB..=tp::STRING => "BLOB",
            _ => "OPAQUE",
        },
    }
}
