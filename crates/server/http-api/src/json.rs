//! Bytes, timestamps, commit ids and bounded lists in JSON.

use std::fmt;
use std::marker::PhantomData;

use base::TimeStamp;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeOwned, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::error::{ApiError, Code};
use crate::limits;

/// Reads a request's body, which may be a file as an editor has saved it.
pub(crate) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    let invalid = |why: &dyn fmt::Display| Code::Invalid.because(format!("the JSON body: {why}"));
    let text = base::text::decode(body).map_err(|error| invalid(&error))?;
    // Serde would take an array for the fields in their order.
    if !text.trim_start().starts_with('{') {
        return Err(invalid(&"expected an object"));
    }
    serde_json::from_str(&text).map_err(|error| invalid(&error))
}

/// A key or value: a string if it is UTF-8, and otherwise an object with its base64.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Data(pub(crate) Bytes);

/// The size that counts against a response's limits: in text, a control character takes six bytes.
pub(crate) fn weight(bytes: &[u8]) -> usize {
    let text = std::str::from_utf8(bytes).unwrap_or_default();
    bytes.len() + 5 * text.bytes().filter(|byte| *byte < b' ').count()
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Binary {
    base64: String,
}

impl Serialize for Data {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match std::str::from_utf8(&self.0) {
            Ok(text) => serializer.serialize_str(text),
            Err(_) => Binary { base64: STANDARD.encode(&self.0) }.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Data {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(DataVisitor)
    }
}

struct DataVisitor;

impl<'de> Visitor<'de> for DataVisitor {
    type Value = Data;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"a string, or {"base64": "..."}"#)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Data, E> {
        Ok(Data(Bytes::copy_from_slice(text.as_bytes())))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Data, A::Error> {
        let Binary { base64 } = Binary::deserialize(MapAccessDeserializer::new(map))?;
        let bytes = STANDARD.decode(base64).map_err(|_| A::Error::custom("invalid base64"))?;
        Ok(Data(bytes.into()))
    }
}

/// A timestamp, as a string: JavaScript's numbers have too few digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Ts(pub(crate) TimeStamp);

impl TryFrom<String> for Ts {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        decimal(text.as_bytes()).map(|ts| Self(TimeStamp(ts))).ok_or("expected a decimal timestamp")
    }
}

impl From<Ts> for String {
    fn from(Ts(ts): Ts) -> Self {
        ts.0.to_string()
    }
}

/// The number that has exactly these digits.
pub(crate) fn decimal(digits: &[u8]) -> Option<u64> {
    std::str::from_utf8(digits).ok().filter(|text| !text.starts_with('+'))?.parse().ok()
}

/// The timestamp of one attempt to commit. It looks unlike a snapshot, which may be shared.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct CommitId(pub(crate) TimeStamp);

impl TryFrom<String> for CommitId {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let digits = text.strip_prefix('c').filter(|digits| digits.len() == 16);
        let id = digits.and_then(|digits| u64::from_str_radix(digits, 16).ok());
        id.map(|id| Self(TimeStamp(id))).ok_or("expected the commit_id of a response of /read")
    }
}

impl From<CommitId> for String {
    fn from(CommitId(id): CommitId) -> Self {
        format!("c{:016x}", id.0)
    }
}

/// Keeps one item more than any list may have, so that a list that is too long takes no memory.
pub(crate) fn bounded<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    deserializer.deserialize_seq(BoundedVisitor(PhantomData))
}

struct BoundedVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for BoundedVisitor<T> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<T>, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element()? {
            items.push(item);
            if items.len() > limits::ITEMS {
                IgnoredAny.visit_seq(list)?;
                break;
            }
        }
        Ok(items)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Deserialize)]
    struct Keys {
        #[serde(deserialize_with = "bounded")]
        keys: Vec<Data>,
    }

    #[test]
    fn a_body_may_be_saved_by_notepad_or_powershell() {
        let text = "\u{feff}{\"keys\": [\"ë\", {\"base64\": \"/w==\"}]}\r\n";
        for body in [text.into(), Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))] {
            let keys = parse::<Keys>(&body).unwrap().keys;
            assert_eq!(keys, [Data("ë".into()), Data(vec![0xff].into())]);
        }
    }

    #[test]
    fn zeros_weigh_what_their_escapes_take() {
        let json = serde_json::to_string(&Data("a\0\0".into())).unwrap();
        assert_eq!((weight(b"a\0\0"), weight(b"\xff\0\0")), (json.len() - 2, 3));
    }

    #[test]
    fn a_long_list_is_kept_only_until_it_is_too_long() {
        let body = serde_json::json!({ "keys": vec![""; 3 * limits::ITEMS] }).to_string();
        assert_eq!(parse::<Keys>(body.as_bytes()).unwrap().keys.len(), limits::ITEMS + 1);
    }
}
