//! Paths: `$.a[1]."b c"[last]**.d`.

use crate::allowance::Allowance;
use crate::error::{Error, Result, codes};
use crate::values::Tree;
use crate::values::json::DEPTH_MAX;

/// Where something lies in a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Path(pub Vec<Leg>);

/// A step of a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Leg {
    /// `.name`
    Member(String),
    /// `.*`
    AnyMember,
    /// `[1]`
    Item(Place),
    /// `[1 to last]`
    Items(Place, Place),
    /// `[*]`
    AnyItem,
    /// `**`: here and everywhere below.
    Below,
}

/// The place of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// From the first one.
    First(usize),
    /// `last` is 0.
    Last(usize),
}

impl Place {
    /// The index in an array of so many items; `None` before its start.
    pub fn index(self, count: usize) -> Option<usize> {
        match self {
            Self::First(index) => Some(index),
            Self::Last(back) => count.checked_sub(1 + back),
        }
    }
}

/// The unparsed rest of a path.
struct Text<'a>(&'a str);

impl Text<'_> {
    fn skip(&mut self, prefix: &str) -> bool {
        self.0 = self.0.trim_start();
        let rest = self.0.strip_prefix(prefix);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    fn number(&mut self) -> Option<usize> {
        self.0 = self.0.trim_start();
        let length = self.0.bytes().take_while(u8::is_ascii_digit).count();
        let (digits, rest) = self.0.split_at(length);
        self.0 = rest;
        digits.parse().ok().filter(|number| *number <= u32::MAX as usize)
    }

    fn place(&mut self) -> Option<Place> {
        if !self.skip("last") {
            return self.number().map(Place::First);
        }
        let back = if self.skip("-") { self.number()? } else { 0 };
        Some(Place::Last(back))
    }

    fn name(&mut self) -> Option<String> {
        self.0 = self.0.trim_start();
        if self.0.starts_with('"') {
            let mut end = 1;
            let bytes = self.0.as_bytes();
            while *bytes.get(end)? != b'"' {
                end += if bytes[end] == b'\\' { 2 } else { 1 };
            }
            let (quoted, rest) = self.0.split_at(end + 1);
            self.0 = rest;
            return serde_json::from_str(quoted).ok();
        }
        let is_letter = |c: char| c.is_alphanumeric() || c == '_' || c == '$';
        let length = self.0.find(|c| !is_letter(c)).unwrap_or(self.0.len());
        let (name, rest) = self.0.split_at(length);
        self.0 = rest;
        let is_name = name.chars().next().is_some_and(|c| !c.is_ascii_digit());
        is_name.then(|| name.to_owned())
    }

    fn leg(&mut self) -> Option<Leg> {
        if self.skip("**") {
            return (!self.0.trim().is_empty()).then_some(Leg::Below);
        }
        if self.skip(".") {
            return if self.skip("*") {
                Some(Leg::AnyMember)
            } else {
                self.name().map(Leg::Member)
            };
        }
        if !self.skip("[") {
            return None;
        }
        let leg = if self.skip("*") {
            Leg::AnyItem
        } else {
            let first = self.place()?;
            if self.skip("to ") { Leg::Items(first, self.place()?) } else { Leg::Item(first) }
        };
        self.skip("]").then_some(leg)
    }
}

impl Path {
    /// Reads a text (3143).
    pub fn parse(text: &[u8]) -> Result<Self> {
        let text = String::from_utf8_lossy(text);
        let bad = || {
            let message = format!("Invalid JSON path expression. The error is around '{text}'.");
            Error::data(codes::INVALID_JSON_PATH, message)
        };
        let mut rest = Text(&text);
        let mut legs = Vec::new();
        if !rest.skip("$") {
            return Err(bad());
        }
        while !rest.0.trim().is_empty() {
            if legs.len() == DEPTH_MAX {
                let text = format!("a JSON path of more than {DEPTH_MAX} legs");
                return Err(Error::data(codes::INVALID_JSON_PATH, text));
            }
            legs.push(rest.leg().ok_or_else(bad)?);
        }
        Ok(Self(legs))
    }

    /// An error if it may mean several places.
    pub fn single(&self) -> Result<()> {
        /// MySQL's number for it.
        const SEVERAL: u32 = 3149;
        let is_single = |leg: &Leg| matches!(leg, Leg::Member(_) | Leg::Item(_));
        if self.0.iter().all(is_single) {
            return Ok(());
        }
        let text = "In this situation, path expressions may not contain the * and ** tokens or an \
                    array range.";
        Err(Error::data(SEVERAL, text))
    }

    /// The values that match the path, without duplicates.
    pub fn find<'a>(&self, tree: &'a Tree, allowance: &Allowance<'_>) -> Result<Vec<&'a Tree>> {
        let mut found = vec![tree];
        for leg in &self.0 {
            let mut next: Vec<&Tree> = Vec::new();
            for tree in found {
                let before = next.len();
                leg.find(tree, &mut next);
                allowance.need(size_of_val(&next[..]))?;
                allowance.spend(1 + next.len() - before)?;
            }
            if *leg == Leg::Below {
                let mut seen = std::collections::BTreeSet::new();
                next.retain(|tree| seen.insert(std::ptr::from_ref::<Tree>(tree)));
            }
            found = next;
        }
        Ok(found)
    }
}

impl Leg {
    fn find<'a>(&self, tree: &'a Tree, found: &mut Vec<&'a Tree>) {
        match (self, tree) {
            (Self::Member(name), Tree::Object(members)) => found.extend(members.get(name)),
            (Self::AnyMember, Tree::Object(members)) => found.extend(members.values()),
            (Self::AnyItem, Tree::Array(items)) => found.extend(items),
            (Self::Item(place), Tree::Array(items)) => {
                found.extend(place.index(items.len()).and_then(|index| items.get(index)));
            }
            (Self::Items(first, last), Tree::Array(items)) => {
                let start = first.index(items.len()).unwrap_or(0);
                let end = last.index(items.len()).map_or(0, |last| last.saturating_add(1));
                found.extend(items.get(start..end.min(items.len())).unwrap_or_default());
            }
            // A value that is no array is like an array of itself.
            (Self::Item(place), other) if place.index(1) == Some(0) => found.push(other),
            (Self::Items(first, last), other) => {
                let has_first = first.index(1) == Some(0);
                if has_first && last.index(1).is_some() {
                    found.push(other);
                }
            }
            (Self::Below, tree) => {
                found.push(tree);
                match tree {
                    Tree::Array(items) => items.iter().for_each(|item| self.find(item, found)),
                    Tree::Object(members) => members.values().for_each(|m| self.find(m, found)),
                    _ => {}
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(json: &str, path: &str) -> Vec<String> {
        let tree = Tree::parse(json.as_bytes()).unwrap();
        let found = Path::parse(path.as_bytes()).unwrap();
        let found = found.find(&tree, &Allowance::new(&crate::Unlimited)).unwrap();
        found.iter().map(|tree| tree.to_text()).collect()
    }

    #[test]
    fn paths() {
        let json = r#"{"a": [1, 2, {"b c": 3}], "d": {"a": 4}}"#;
        assert_eq!(find(json, "$.a[1]"), ["2"]);
        assert_eq!(find(json, r#"$.a[last]."b c""#), ["3"]);
        assert_eq!(find(json, "$.a[0 to last-1]"), ["1", "2"]);
        assert_eq!(find(json, "$**.a"), [r#"[1, 2, {"b c": 3}]"#, "4"]);
        assert_eq!(find(json, "$.d.*"), ["4"]);
        assert_eq!(find("7", "$[0]"), ["7"]);
        assert!(find("[]", "$[0 to 1]").is_empty() && find(json, "$.x").is_empty());
        for bad in ["", "a", "$.", "$[", "$**", "$.1", "$[1", "$x"] {
            assert!(Path::parse(bad.as_bytes()).is_err(), "{bad}");
        }
    }
}
