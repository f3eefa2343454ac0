//! From bytes to trees. Offsets count from the start of a value, after its type byte.

use std::cell::Cell;
use std::collections::BTreeMap;

use super::{Tree, types};
use crate::codec;
use crate::values::{Duration, Time, TimeKind};

/// Bytes of count and size, with which arrays and objects begin.
const HEAD: usize = 8;

/// Bytes of a place in a document: a type byte, and an offset or a literal.
const ENTRY: usize = 5;

/// Bytes of a name's place.
const NAME: usize = 6;

fn number(data: &[u8], at: usize) -> Option<usize> {
    let bytes = data.get(at..)?.first_chunk()?;
    usize::try_from(u32::from_le_bytes(*bytes)).ok()
}

fn eight(data: &[u8]) -> Option<[u8; 8]> {
    data.first_chunk().copied()
}

/// The length of a value.
pub(super) fn length(kind: u8, data: &[u8]) -> Option<usize> {
    let text = |data: &[u8]| {
        let (length, head) = codec::read_uvarint(data)?;
        head.checked_add(usize::try_from(length).ok()?)
    };
    match kind {
        types::OBJECT | types::ARRAY => number(data, 4),
        types::LITERAL => Some(1),
        types::INT | types::UNSIGNED | types::REAL => Some(8),
        types::TEXT => text(data),
        types::OPAQUE => text(data.get(1..)?)?.checked_add(1),
        types::DATE | types::DATETIME | types::TIMESTAMP => Some(8),
        types::DURATION => Some(12),
        _ => None,
    }
}

/// The remaining budget for reading a document. The offsets of a damaged document can point to the
/// same bytes again and again, so a depth limit alone does not bound the work.
#[derive(Clone, Copy)]
pub(super) struct Room<'a> {
    /// Levels.
    pub depth: usize,
    /// Bytes of the document. Each value takes at least a byte, a text or a name its length.
    pub bytes: &'a Cell<usize>,
}

impl Room<'_> {
    fn take(self, bytes: usize) -> Option<()> {
        self.bytes.set(self.bytes.get().checked_sub(bytes)?);
        Some(())
    }

    fn enter(self) -> Option<Self> {
        Some(Self { depth: self.depth.checked_sub(1)?, ..self })
    }
}

/// Reads a value.
pub(super) fn value(kind: u8, data: &[u8], room: Room<'_>) -> Option<Tree> {
    let data = data.get(..length(kind, data)?)?;
    room.take(if matches!(kind, types::TEXT | types::OPAQUE) { data.len() } else { 1 })?;
    let text = |data: &[u8]| codec::read_uvarint(data).map(|(_, head)| data[head..].to_vec());
    let time = |kind| eight(data).map(|b| Time::from_bits(u64::from_le_bytes(b)).with(kind, 6));
    Some(match kind {
        types::OBJECT => return object(data, room.enter()?),
        types::ARRAY => {
            let count = number(data, 0)?;
            let room = room.enter()?;
            let entries = (0..count).map(|i| entry(data, HEAD + i * ENTRY, room));
            Tree::Array(entries.collect::<Option<_>>()?)
        }
        types::LITERAL => match data[0] {
            0 => Tree::Null,
            1 => Tree::Bool(true),
            2 => Tree::Bool(false),
            _ => return None,
        },
        types::INT => Tree::Int(i64::from_le_bytes(eight(data)?)),
        types::UNSIGNED => Tree::Unsigned(u64::from_le_bytes(eight(data)?)),
        types::REAL => Tree::Real(f64::from_le_bytes(eight(data)?)),
        types::TEXT => Tree::Text(String::from_utf8_lossy(&text(data)?).into_owned()),
        types::OPAQUE => Tree::Opaque { code: data[0], bytes: text(&data[1..])? },
        types::DATE => Tree::Time(time(TimeKind::Date)?),
        types::DATETIME => Tree::Time(time(TimeKind::DateTime)?),
        types::TIMESTAMP => Tree::Time(time(TimeKind::Timestamp)?),
        types::DURATION => {
            let decimals = u32::from_le_bytes(*data[8..].first_chunk()?);
            Tree::Duration(Duration(i64::from_le_bytes(eight(data)?)), decimals)
        }
        _ => return None,
    })
}

/// Reads the value of an entry of an array or an object.
fn entry(data: &[u8], at: usize, room: Room<'_>) -> Option<Tree> {
    let kind = *data.get(at)?;
    let place = if kind == types::LITERAL { at + 1 } else { number(data, at + 1)? };
    value(kind, data.get(place..)?, room)
}

fn object(data: &[u8], room: Room<'_>) -> Option<Tree> {
    let count = number(data, 0)?;
    let mut members = BTreeMap::new();
    for i in 0..count {
        let at = HEAD + i * NAME;
        let length = u16::from_le_bytes(*data.get(at + 4..)?.first_chunk()?);
        let start = number(data, at)?;
        let name = data.get(start..start + usize::from(length))?;
        room.take(name.len())?;
        let value = entry(data, HEAD + count * NAME + i * ENTRY, room)?;
        members.insert(String::from_utf8_lossy(name).into_owned(), value);
    }
    Some(Tree::Object(members))
}
