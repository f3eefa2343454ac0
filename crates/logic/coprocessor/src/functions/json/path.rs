//! Paths: `$.a[1]."b c"[last]**.d`.

use crate::allowance::Allowance;
use crate::error::{Error, Result, codes, quote};
use crate::values::json::DEPTH_MAX;
use crate::values::{Part, View};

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

    /// Whether it lies behind `other` in every array.
    fn follows(self, other: Self) -> bool {
        match (self, other) {
            (Self::First(own), Self::First(other)) => own > other,
            (Self::Last(own), Self::Last(other)) => own < other,
            _ => false,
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
        let is_letter = |c: char| match c.is_ascii() {
            true => c.is_ascii_alphanumeric() || c == '_' || c == '$',
            false => !c.is_whitespace(),
        };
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
            match self.skip("to ") {
                true => Leg::Items(first, self.place().filter(|last| !first.follows(*last))?),
                false => Leg::Item(first),
            }
        };
        self.skip("]").then_some(leg)
    }
}

impl Path {
    /// Reads a text (3143).
    pub fn parse(text: &[u8]) -> Result<Self> {
        let bad = || {
            let text = quote(text);
            let message = format!("Invalid JSON path expression. The error is around '{text}'.");
            Error::data(codes::INVALID_JSON_PATH, message)
        };
        let text = String::from_utf8_lossy(text);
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

    /// Whether the path means at most one place.
    pub fn is_single(&self) -> bool {
        self.0.iter().all(|leg| matches!(leg, Leg::Member(_) | Leg::Item(_)))
    }

    /// An error if it may mean several places.
    pub fn single(&self) -> Result<()> {
        /// MySQL's number for it.
        const SEVERAL: u32 = 3149;
        if self.is_single() {
            return Ok(());
        }
        let text = "In this situation, path expressions may not contain the * and ** tokens or an \
                    array range.";
        Err(Error::data(SEVERAL, text))
    }

    /// The value at a path that [is single](Self::is_single).
    pub fn find_one<'a>(&self, mut part: Part<'a>) -> Result<Option<Part<'a>>> {
        for leg in &self.0 {
            let mut found = None;
            leg.find(part, &mut |own| {
                found = Some(own);
                Ok(())
            })?;
            let Some(found) = found else { return Ok(None) };
            part = found;
        }
        Ok(Some(part))
    }

    /// The values that match the path. A value that is reached in two ways comes once.
    pub fn find<'a>(&self, root: Part<'a>, allowance: &Allowance<'_>) -> Result<Vec<Part<'a>>> {
        let mut found = vec![root];
        // Only behind `**` do the values at hand contain each other.
        let mut may_repeat = false;
        for leg in &self.0 {
            let mut next = Vec::new();
            let mut seen = foldhash::HashSet::default();
            for part in found {
                leg.find(part, &mut |own| {
                    if !may_repeat || seen.insert(own.address()) {
                        next.push(own);
                    }
                    allowance.need(2 * size_of_val(&next[..]))?;
                    allowance.spend(1)
                })?;
            }
            may_repeat |= *leg == Leg::Below;
            found = next;
        }
        Ok(found)
    }
}

impl Leg {
    fn find<'a>(&self, part: Part<'a>, take: &mut dyn FnMut(Part<'a>) -> Result<()>) -> Result<()> {
        match (self, part.view()?) {
            (Self::Member(name), View::Object(members)) => {
                members.member(name.as_bytes())?.map_or(Ok(()), take)
            }
            (Self::AnyMember, View::Object(all)) | (Self::AnyItem, View::Array(all)) => {
                all.values().try_for_each(|value| take(value?))
            }
            (Self::Item(place), View::Array(items)) => match place.index(items.count()) {
                Some(index) if index < items.count() => take(items.value(index)?),
                _ => Ok(()),
            },
            (Self::Items(first, last), View::Array(items)) => {
                let start = first.index(items.count()).unwrap_or(0);
                let end = last.index(items.count()).map_or(0, |last| last.saturating_add(1));
                items.values_in(start, end).try_for_each(|item| take(item?))
            }
            // A value that is no array is like an array of itself.
            (Self::Item(place), _) if place.index(1) == Some(0) => take(part),
            (Self::Items(first, last), _)
                if first.index(1) == Some(0) && last.index(1).is_some() =>
            {
                take(part)
            }
            (Self::Below, View::Array(all) | View::Object(all)) => {
                take(part)?;
                all.values().try_for_each(|value| self.find(value?, take))
            }
            (Self::Below, _) => take(part),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::values::{Json, JsonRef};

    fn find(json: &str, path: &str) -> Vec<String> {
        let Json(bytes) = Json::parse(json.as_bytes()).unwrap();
        let root = JsonRef::new(&bytes).root().unwrap();
        let found = Path::parse(path.as_bytes()).unwrap();
        let found = found.find(root, &Allowance::new(&crate::Unlimited)).unwrap();
        found.iter().map(|part| JsonRef::new(&part.to_json().0).to_text().unwrap()).collect()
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
        assert_eq!(find("[1, null, null]", "$**[0]"), ["1", "null", "null"]);
        assert_eq!(find(r#"{"ชื่อ": 1}"#, "$.ชื่อ"), ["1"]);
        assert!(find("[]", "$[0 to 1]").is_empty() && find(json, "$.x").is_empty());
        assert!(find("[1, 2]", "$[last to 0]").is_empty() && find("[1, 2]", "$[1 to 1]") == ["2"]);
        for bad in
            ["", "a", "$.", "$[", "$**", "$.1", "$[1", "$x", "$[2 to 1]", "$[last to last-1]"]
        {
            assert!(Path::parse(bad.as_bytes()).is_err(), "{bad}");
        }
    }
}
