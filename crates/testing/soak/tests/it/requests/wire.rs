//! Messages of any type, as trees of fields.

use std::fmt;

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};

/// Bytes of a value, and fields of a message, that a report shows.
const SHOWN_MAX: usize = 40;

#[derive(Clone)]
pub enum Value {
    Varint(u64),
    Fixed64(u64),
    Fixed32(u32),
    Bytes(Bytes),
    Message(Tree),
}

#[derive(Clone)]
pub struct Field {
    /// Empty if the type of the message is not known.
    pub name: &'static str,
    pub number: u32,
    pub value: Value,
}

#[derive(Clone, Default)]
pub struct Tree(pub Vec<Field>);

impl Tree {
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        for Field { number, value, .. } in &self.0 {
            let wire_type = match value {
                Value::Varint(_) => WireType::Varint,
                Value::Fixed64(_) => WireType::SixtyFourBit,
                Value::Fixed32(_) => WireType::ThirtyTwoBit,
                Value::Bytes(_) | Value::Message(_) => WireType::LengthDelimited,
            };
            encode_key(*number, wire_type, &mut out);
            let mut delimited = |bytes: &[u8]| {
                encode_varint(bytes.len() as u64, &mut out);
                out.extend_from_slice(bytes);
            };
            match value {
                Value::Bytes(bytes) => delimited(bytes),
                Value::Message(tree) => delimited(&tree.encode()),
                Value::Varint(number) => encode_varint(*number, &mut out),
                Value::Fixed64(number) => out.put_u64_le(*number),
                Value::Fixed32(number) => out.put_u32_le(*number),
            }
        }
        out.into()
    }

    /// The fields of the outermost message, if the bytes are a message.
    pub fn decode(mut bytes: Bytes) -> Option<Self> {
        let mut fields = Vec::new();
        while !bytes.is_empty() {
            let (number, wire_type) = decode_key(&mut bytes).ok()?;
            let value = match wire_type {
                WireType::Varint => Value::Varint(decode_varint(&mut bytes).ok()?),
                WireType::SixtyFourBit => Value::Fixed64(bytes.try_get_u64_le().ok()?),
                WireType::ThirtyTwoBit => Value::Fixed32(bytes.try_get_u32_le().ok()?),
                WireType::LengthDelimited => {
                    let length = decode_varint(&mut bytes).ok()? as usize;
                    Value::Bytes((length <= bytes.len()).then(|| bytes.split_to(length))?)
                }
                WireType::StartGroup | WireType::EndGroup => return None,
            };
            fields.push(Field { name: "", number, value });
        }
        Some(Self(fields))
    }
}

impl fmt::Display for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        let shown = if self.0.len() > SHOWN_MAX { SHOWN_MAX / 4 } else { SHOWN_MAX };
        for Field { name, number, value } in self.0.iter().take(shown) {
            if name.is_empty() { write!(f, " {number}: ") } else { write!(f, " {name}: ") }?;
            match value {
                Value::Varint(number) | Value::Fixed64(number) => write!(f, "{number}"),
                Value::Fixed32(number) => write!(f, "{number}"),
                Value::Bytes(bytes) if bytes.len() > SHOWN_MAX => {
                    write!(f, "{:?}..{} bytes", bytes.slice(..SHOWN_MAX / 2), bytes.len())
                }
                Value::Bytes(bytes) => write!(f, "{bytes:?}"),
                Value::Message(tree) => write!(f, "{tree}"),
            }?;
        }
        if self.0.len() > shown {
            write!(f, " ..{} fields", self.0.len())?;
        }
        f.write_str(" }")
    }
}
