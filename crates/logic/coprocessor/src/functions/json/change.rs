//! Functions that give a changed document.

use super::path::{Leg, Path};
use super::{Paths, value};
use crate::error::{Error, Result, codes};
use crate::functions::shape::{Call, Function, Row, Takes, each_row};
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::Kind;
use crate::values::json::DEPTH_MAX;
use crate::values::{Json, JsonRef, Tree};

/// The functions of this file.
pub(super) fn find(sig: Sig) -> Option<Function> {
    let changing = |how| {
        let takes = Takes::these([Kind::Json, Kind::Text, Kind::Json]);
        let paths = Paths::default();
        each_row(takes.and_more([Kind::Text, Kind::Json]), move |call, row| {
            change(call, row, &paths, how)
        })
    };
    Some(match sig {
        Sig::JsonSetSig => changing(Change::Set),
        Sig::JsonInsertSig => changing(Change::Insert),
        Sig::JsonReplaceSig => changing(Change::Replace),
        Sig::JsonArrayAppendSig => changing(Change::Append),
        Sig::JsonRemoveSig => {
            let takes = Takes::these([Kind::Json, Kind::Text]).and_more([Kind::Text]);
            let paths = Paths::default();
            each_row(takes, move |call, row| remove(call, row, &paths))
        }
        Sig::JsonMergeSig => each_row(documents(), |_, row| merge(row)),
        Sig::JsonMergePatchSig => each_row(documents(), |_, row| merge_patches(row)),
        _ => return None,
    })
}

fn documents() -> Takes {
    Takes::these([Kind::Json, Kind::Json]).and_more([Kind::Json])
}

/// The change to make at a path.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    /// Writes the value whether or not the path exists.
    Set,
    /// Writes the value only if the path does not exist.
    Insert,
    /// Writes the value only if the path exists.
    Replace,
    /// Appends to the array at the path.
    Append,
}

/// Takes paths and values in pairs. A NULL path or document gives NULL.
fn change(call: &Call<'_>, row: Row<'_>, paths: &Paths, change: Change) -> Result<Option<Json>> {
    let Some(mut tree) = row.get::<Json>(0).map(JsonRef::tree).transpose()? else {
        return Ok(None);
    };
    let mut bytes = 0;
    for argument in (1..row.len()).step_by(2) {
        bytes += row.get::<Json>(argument - 1).map_or(0, |json| json.bytes().len());
        call.context.allowance.spend(bytes)?;
        let Some(path) = paths.get(row, argument)? else { return Ok(None) };
        path.single()?;
        change_at(&mut tree, &path.0, || value(row, argument + 1), change)?;
        // Each pair may add the depth of its value, and a call may have any number of pairs.
        if tree.depth() > DEPTH_MAX {
            let text = format!("The JSON document exceeds the maximum depth of {DEPTH_MAX}.");
            return Err(Error::data(codes::JSON_TOO_DEEP, text));
        }
    }
    Ok(Some(tree.to_json()))
}

/// The value is read only if it goes into the document.
fn change_at(
    tree: &mut Tree,
    legs: &[Leg],
    value: impl FnOnce() -> Result<Tree>,
    change: Change,
) -> Result<()> {
    let Some((leg, rest)) = legs.split_first() else {
        match (change, tree) {
            (Change::Set | Change::Replace, tree) => *tree = value()?,
            (Change::Insert, _) => {}
            (Change::Append, Tree::Array(items)) => items.push(value()?),
            (Change::Append, other) => {
                *other = Tree::Array(vec![std::mem::replace(other, Tree::Null), value()?]);
            }
        }
        return Ok(());
    };
    let adds = rest.is_empty() && matches!(change, Change::Set | Change::Insert);
    match (leg, tree) {
        (Leg::Member(name), Tree::Object(members)) => match members.get_mut(name) {
            Some(member) => change_at(member, rest, value, change)?,
            None if adds => drop(members.insert(name.clone(), value()?)),
            None => {}
        },
        (Leg::Item(place), Tree::Array(items)) => {
            let index = place.index(items.len());
            match index.and_then(|index| items.get_mut(index)) {
                Some(item) => change_at(item, rest, value, change)?,
                None if adds && index.is_none() => items.insert(0, value()?),
                None if adds => items.push(value()?),
                None => {}
            }
        }
        (Leg::Item(place), other) => match place.index(1) {
            Some(0) => change_at(other, rest, value, change)?,
            index if adds => {
                let (own, value) = (std::mem::replace(other, Tree::Null), value()?);
                *other =
                    Tree::Array(if index.is_none() { vec![value, own] } else { vec![own, value] });
            }
            _ => {}
        },
        _ => {}
    }
    Ok(())
}

fn remove(call: &Call<'_>, row: Row<'_>, paths: &Paths) -> Result<Option<Json>> {
    let Some(mut tree) = row.get::<Json>(0).map(JsonRef::tree).transpose()? else {
        return Ok(None);
    };
    for argument in 1..row.len() {
        let Some(path) = paths.get(row, argument)? else { return Ok(None) };
        path.single()?;
        call.context.allowance.spend(row.get::<Json>(0).map_or(0, |json| json.bytes().len()))?;
        remove_at(&mut tree, &path)?;
    }
    Ok(Some(tree.to_json()))
}

fn remove_at(tree: &mut Tree, path: &Path) -> Result<()> {
    let Some((last, legs)) = path.0.split_last() else {
        let text = "The path expression '$' is not allowed in this context.";
        return Err(Error::data(codes::JSON_PATH_IS_ROOT, text));
    };
    let mut parent = Some(tree);
    for leg in legs {
        parent = match (leg, parent) {
            (Leg::Member(name), Some(Tree::Object(members))) => members.get_mut(name),
            (Leg::Item(place), Some(Tree::Array(items))) => {
                place.index(items.len()).and_then(|index| items.get_mut(index))
            }
            (Leg::Item(place), other) if place.index(1) == Some(0) => other,
            _ => None,
        };
    }
    match (last, parent) {
        (Leg::Member(name), Some(Tree::Object(members))) => drop(members.remove(name)),
        (Leg::Item(place), Some(Tree::Array(items))) => {
            if let Some(index) = place.index(items.len()).filter(|index| *index < items.len()) {
                items.remove(index);
            }
        }
        _ => {}
    }
    Ok(())
}

/// All arguments, `None` if one is NULL.
fn trees(row: Row<'_>) -> Result<Option<Vec<Tree>>> {
    if (0..row.len()).any(|argument| row.is_null(argument)) {
        return Ok(None);
    }
    (0..row.len()).map(|argument| value(row, argument)).collect::<Result<Vec<_>>>().map(Some)
}

fn merge(row: Row<'_>) -> Result<Option<Json>> {
    let merged = trees(row)?.and_then(|trees| trees.into_iter().reduce(merged));
    Ok(merged.map(|tree| tree.to_json()))
}

/// Arrays are joined, objects merged; everything else becomes an array.
fn merged(a: Tree, b: Tree) -> Tree {
    match (a, b) {
        (Tree::Object(mut a), Tree::Object(b)) => {
            for (name, value) in b {
                let value = match a.remove(&name) {
                    Some(own) => merged(own, value),
                    None => value,
                };
                a.insert(name, value);
            }
            Tree::Object(a)
        }
        (a, b) => {
            let items = |tree| match tree {
                Tree::Array(items) => items,
                other => vec![other],
            };
            let mut all = items(a);
            all.extend(items(b));
            Tree::Array(all)
        }
    }
}

/// A NULL makes NULL of everything before the next value that is no object.
fn merge_patches(row: Row<'_>) -> Result<Option<Json>> {
    let mut result = row.get::<Json>(0).map(JsonRef::tree).transpose()?;
    for argument in 1..row.len() {
        let patch = row.get::<Json>(argument).map(JsonRef::tree).transpose()?;
        result = match (result, patch) {
            (_, None) => None,
            (Some(own), Some(patch @ Tree::Object(_))) => Some(patched(own, patch)),
            (None, Some(Tree::Object(_))) => None,
            (_, patch) => patch,
        };
    }
    Ok(result.map(|tree| tree.to_json()))
}

/// RFC 7396.
fn patched(own: Tree, patch: Tree) -> Tree {
    let Tree::Object(patch) = patch else { return patch };
    let mut members = if let Tree::Object(members) = own { members } else { Default::default() };
    for (name, value) in patch {
        let own = members.remove(&name);
        if !matches!(value, Tree::Null) {
            members.insert(name, patched(own.unwrap_or(Tree::Null), value));
        }
    }
    Tree::Object(members)
}
