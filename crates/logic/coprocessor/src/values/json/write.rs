//! From trees and parts to documents.

use super::{Json, Part, Tree, types};
use crate::codec;
use crate::values::TimeKind;

impl Json {
    /// An array of copies of stored values.
    pub fn array(items: &[Part<'_>]) -> Self {
        let mut out = vec![types::ARRAY];
        write_document(&[], items.iter(), Part::write, &mut out);
        Self(out)
    }
}

impl Tree {
    /// Its bytes.
    pub fn to_json(&self) -> Json {
        let mut out = vec![self.type_byte()];
        self.write(&mut out);
        Json(out)
    }

    /// The value's type code from [`types`].
    pub fn type_byte(&self) -> u8 {
        match self {
            Self::Null | Self::Bool(_) => types::LITERAL,
            Self::Int(_) => types::INT,
            Self::Unsigned(_) => types::UNSIGNED,
            Self::Real(_) => types::REAL,
            Self::Text(_) => types::TEXT,
            Self::Array(_) => types::ARRAY,
            Self::Object(_) => types::OBJECT,
            Self::Opaque { .. } => types::OPAQUE,
            Self::Time(time) => match time.kind() {
                TimeKind::Date => types::DATE,
                TimeKind::DateTime => types::DATETIME,
                TimeKind::Timestamp => types::TIMESTAMP,
            },
            Self::Duration(..) => types::DURATION,
        }
    }

    /// Appends the value, and returns its type byte.
    fn write(&self, out: &mut Vec<u8>) -> u8 {
        match self {
            Self::Null => out.push(0),
            Self::Bool(value) => out.push(if *value { 1 } else { 2 }),
            Self::Int(number) => out.extend_from_slice(&number.to_le_bytes()),
            Self::Unsigned(number) => out.extend_from_slice(&number.to_le_bytes()),
            Self::Real(number) => out.extend_from_slice(&number.to_le_bytes()),
            Self::Text(text) => write_bytes(text.as_bytes(), out),
            Self::Opaque { code, bytes } => {
                out.push(*code);
                write_bytes(bytes, out);
            }
            Self::Time(time) => out.extend_from_slice(&(time.bits() & !0xf).to_le_bytes()),
            Self::Duration(duration, decimals) => {
                out.extend_from_slice(&duration.0.to_le_bytes());
                out.extend_from_slice(&decimals.to_le_bytes());
            }
            Self::Array(items) => write_document(&[], items.iter(), Self::write, out),
            Self::Object(members) => {
                let names: Vec<_> = members.keys().map(String::as_bytes).collect();
                write_document(&names, members.values(), Self::write, out);
            }
        }
        self.type_byte()
    }
}

fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    codec::write_uvarint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Count, size, places of names, places of values, names, values. An array has no names.
fn write_document<V>(
    names: &[&[u8]],
    values: impl ExactSizeIterator<Item = V>,
    write: impl Fn(V, &mut Vec<u8>) -> u8,
    out: &mut Vec<u8>,
) {
    let count = values.len();
    let start = out.len();
    let here = |out: &Vec<u8>| ((out.len() - start) as u32).to_le_bytes();
    out.extend_from_slice(&(count as u32).to_le_bytes());
    let places = start + 8;
    let entries = places + names.len() * 6;
    out.resize(entries + count * 5, 0);
    for (i, name) in names.iter().enumerate() {
        let at = places + i * 6;
        let offset = here(out);
        out[at..at + 4].copy_from_slice(&offset);
        out[at + 4..at + 6].copy_from_slice(&(name.len() as u16).to_le_bytes());
        out.extend_from_slice(name);
    }
    for (i, value) in values.enumerate() {
        let at = entries + i * 5;
        let offset = here(out);
        let kind = write(value, out);
        out[at] = kind;
        if kind == types::LITERAL {
            // A literal lies in its entry.
            out[at + 1] = out.pop().expect("a literal has a byte");
        } else {
            out[at + 1..at + 5].copy_from_slice(&offset);
        }
    }
    let size = here(out);
    out[start + 4..start + 8].copy_from_slice(&size);
}
