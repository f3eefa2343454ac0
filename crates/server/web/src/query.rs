//! Parsing of request input: the query, numbers in the path, a JSON body.
//!
//! Keys are bytes, so a query is decoded to bytes; axum's own decoding wants text.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::error::HttpError;
use super::text;

/// The decoded query.
pub(super) struct Query(Vec<(Vec<u8>, Vec<u8>)>);

impl<S: Sync> FromRequestParts<S> for Query {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, HttpError> {
        Self::parse(parts.uri.query().unwrap_or_default())
    }
}

impl Query {
    pub(super) fn parse(query: &str) -> Result<Self, HttpError> {
        let mut pairs = Vec::new();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            pairs.push((unescape(name)?, unescape(value)?));
        }
        Ok(Self(pairs))
    }

    /// The first value with this name.
    pub(super) fn get(&self, name: &str) -> Option<&[u8]> {
        let mut pairs = self.0.iter();
        pairs.find(|(of, _)| of == name.as_bytes()).map(|(_, value)| &value[..])
    }

    /// Whether the query has the name, unless it says `false`: PD takes `?force` and `?force=true`.
    pub(super) fn flag(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value != b"false")
    }

    /// The value as text; empty if it is not there.
    pub(super) fn text(&self, name: &str) -> Result<&str, HttpError> {
        std::str::from_utf8(self.get(name).unwrap_or_default())
            .map_err(|_| HttpError::bad_request(format!("{name} is not UTF-8")))
    }

    /// The value as a number; `None` if it is empty or not there.
    pub(super) fn number<N: std::str::FromStr>(&self, name: &str) -> Result<Option<N>, HttpError> {
        match self.text(name)? {
            "" => Ok(None),
            text => number(name, text).map(Some),
        }
    }

    /// Every value of the parameter `name`.
    pub(super) fn texts(&self, name: &str) -> Vec<String> {
        let values = self.0.iter().filter(|(of, _)| of == name.as_bytes());
        values.map(|(_, value)| String::from_utf8_lossy(value).into_owned()).collect()
    }

    /// Every value of the parameter `name`, as numbers.
    pub(super) fn numbers<N: std::str::FromStr>(&self, name: &str) -> Result<Vec<N>, HttpError> {
        self.texts(name).iter().map(|value| number(name, value)).collect()
    }

    /// The value as a key: in hex if the query says `format=hex`. Empty if it is not there.
    pub(super) fn key(&self, name: &str) -> Result<Bytes, HttpError> {
        self.decode_key(self.get(name).unwrap_or_default())
    }

    /// The same for a key from elsewhere.
    pub(super) fn decode_key(&self, key: &[u8]) -> Result<Bytes, HttpError> {
        if self.get("format") != Some(b"hex") {
            return Ok(Bytes::copy_from_slice(key));
        }
        let key = text::unhex(key).ok_or_else(|| HttpError::bad_request("a key is not hex"))?;
        Ok(key.into())
    }
}

/// Undoes the escapes of a URL; `+` is a space.
pub(super) fn unescape(escaped: &str) -> Result<Vec<u8>, HttpError> {
    let mut bytes = Vec::with_capacity(escaped.len());
    let mut rest = escaped.as_bytes();
    while let [first, behind @ ..] = rest {
        rest = behind;
        match first {
            b'+' => bytes.push(b' '),
            b'%' => {
                let byte = rest.get(..2).and_then(text::unhex);
                let bad = || HttpError::bad_request(format!("bad escape in {escaped}"));
                bytes.extend(byte.ok_or_else(bad)?);
                rest = &rest[2..];
            }
            other => bytes.push(*other),
        }
    }
    Ok(bytes)
}

/// Reads a number; `name` is what the complaint calls it.
pub(super) fn number<N: std::str::FromStr>(name: &str, text: &str) -> Result<N, HttpError> {
    text.parse().map_err(|_| HttpError::bad_request(format!("{name}: {text:?} is no such number")))
}

/// Reads a body, which may be a file as any editor saved it.
pub(super) fn json<T: DeserializeOwned>(body: &[u8]) -> Result<T, HttpError> {
    let bad = |why: &dyn std::fmt::Display| HttpError::bad_request(format!("body: {why}"));
    let text = base::text::decode(body).map_err(|error| bad(&error))?;
    serde_json::from_str(&text).map_err(|error| bad(&error))
}

/// Reads a body whose objects have `known` fields. Another field is refused if it seems a slip for
/// a known field, or the query says `strict`. Else it is ignored, as it may be of a later PD.
pub(super) fn json_of<T: DeserializeOwned>(
    body: &[u8],
    query: &Query,
    known: &[&str],
) -> Result<T, HttpError> {
    check_fields(&json(body)?, known, query.flag("strict")).map_err(HttpError::bad_request)?;
    json(body)
}

fn check_fields(value: &Value, known: &[&str], is_strict: bool) -> Result<(), String> {
    let check = |inner| check_fields(inner, known, is_strict);
    let Value::Object(fields) = value else {
        return value.as_array().into_iter().flatten().try_for_each(check);
    };
    for (name, inner) in fields {
        if known.contains(&&name[..]) {
            check(inner)?;
        } else if let Some(meant) = known.iter().find(|known| is_slip(name, known)) {
            return Err(format!("there is no field {name:?}: did you mean {meant:?}?"));
        } else if is_strict {
            return Err(format!("there is no field {name:?}; known are {}", known.join(", ")));
        }
    }
    Ok(())
}

/// Whether the names differ in case and separators alone, and in one letter, or two of a long name.
fn is_slip(name: &str, known: &str) -> bool {
    let squeezed = |name: &str| name.replace(['_', '-', ' '], "").to_lowercase();
    let (name, known) = (squeezed(name), squeezed(known));
    let most = match known.len() {
        ..3 => 0,
        3..10 => 1,
        _ => 2,
    };
    name.len().abs_diff(known.len()) <= most && strsim::osa_distance(&name, &known) <= most
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_bytes() {
        let query = Query::parse("key=a%00%ff+b&end_key=&flag&key=other&%6e=7").expect("valid");
        assert_eq!(query.key("key").expect("valid"), &b"a\0\xff b"[..]);
        assert_eq!(query.get("end_key"), Some(&b""[..]));
        assert_eq!(query.get("flag"), Some(&b""[..]));
        assert_eq!(query.get("none"), None);
        assert!(query.flag("flag") && query.flag("key") && !query.flag("none"));
        assert_eq!(query.number::<u32>("n").expect("a number"), Some(7));
        assert_eq!(query.number::<u32>("none").expect("absent"), None);
        assert!(query.number::<u32>("key").is_err() && query.text("key").is_err());
        let query = Query::parse("format=hex&key=00fF&bad=0").expect("valid");
        assert_eq!(query.key("key").expect("hex"), &b"\0\xff"[..]);
        assert!(query.key("bad").is_err());
    }

    #[test]
    fn a_misspelt_field_is_refused_and_a_foreign_field_only_if_strict() {
        let read = |query, body: &str| {
            let query = Query::parse(query).expect("valid");
            json_of::<Value>(body.as_bytes(), &query, &["rules", "label_constraints"]).is_ok()
        };
        assert!(read("strict", "\u{feff}{\"rules\": [{\"label_constraints\": []}]}"));
        for name in ["label-constraints", "labelConstraints", "lable_constraint", "Rules"] {
            assert!(!read("", &format!("{{\"rules\": [{{\"{name}\": []}}]}}")), "{name}");
        }
        assert!(read("", "{\"later\": {\"rule\": 1}}") && !read("strict", "{\"later\": 1}"));
    }

    #[test]
    fn bad_escapes_are_refused() {
        for escaped in ["%", "%0", "a%0g", "%%%"] {
            assert!(unescape(escaped).is_err(), "{escaped}");
        }
        assert!(Query::parse("a=%").is_err() && Query::parse("%=a").is_err());
        assert!(Query::parse("&&=&a").is_ok());
    }
}
