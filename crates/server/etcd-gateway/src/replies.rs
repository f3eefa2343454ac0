//! An encoded reply as JSON, in protobuf's mapping and with the names of the .proto files.
//!
//! The mapping leaves out exactly the fields that the encoding leaves out, so a reply is rewritten
//! field by field. `prost-reflect` would first build a tree, at almost a kilobyte for each key of a
//! range; a test compares the texts of both.

use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::{decode_key, decode_varint};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use serde_json::Value;

/// Appends a `message` that prost has encoded, so the items of a list are next to each other.
/// `None`: the message is damaged.
pub(crate) fn write(text: &mut String, kind: &MessageDescriptor, mut message: &[u8]) -> Option<()> {
    text.push('{');
    let mut last: Option<FieldDescriptor> = None;
    while !message.is_empty() {
        let (number, wire_type) = decode_key(&mut message).ok()?;
        // A leader of a later release may send more fields.
        let Some(field) = kind.get_field(number) else {
            prost::encoding::skip_field(wire_type, number, &mut message, <_>::default()).ok()?;
            continue;
        };
        match &last {
            Some(last) if *last == field => text.push(','),
            _ => {
                text.push_str(last.map_or("", |last| if last.is_list() { "]," } else { "," }));
                text.extend(["\"", field.name(), if field.is_list() { "\":[" } else { "\":" }]);
            }
        }
        write_value(text, &field.kind(), &mut message)?;
        last = Some(field);
    }
    text.push_str(if last.is_some_and(|last| last.is_list()) { "]}" } else { "}" });
    Some(())
}

/// Takes a value from the front of `message`. etcd's replies have only these kinds of value.
fn write_value(text: &mut String, kind: &Kind, message: &mut &[u8]) -> Option<()> {
    // A number, or the length of a text or message.
    let number = decode_varint(message).ok()?;
    let mut content = || message.split_off(..usize::try_from(number).ok()?);
    match kind {
        Kind::Int64 => write!(text, "\"{}\"", number as i64).ok(),
        Kind::Uint64 => write!(text, "\"{number}\"").ok(),
        Kind::Uint32 => write!(text, "{number}").ok(),
        Kind::Bool => write!(text, "{}", number != 0).ok(),
        Kind::Enum(names) => match names.get_value(number as i32) {
            Some(value) => write!(text, "\"{}\"", value.name()).ok(),
            None => write!(text, "{}", number as i32).ok(),
        },
        Kind::String => write!(text, "{}", Value::from(str::from_utf8(content()?).ok()?)).ok(),
        Kind::Bytes => {
            text.push('"');
            STANDARD.encode_string(content()?, text);
            text.push('"');
            Some(())
        }
        Kind::Message(nested) => write(text, nested, content()?),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use base::Prng;
    use prost::Message;
    use prost_reflect::{DynamicMessage, SerializeOptions, Value as Field};

    use super::*;
    use crate::paths;

    fn any_message(kind: MessageDescriptor, depth: u64, prng: &mut Prng) -> DynamicMessage {
        let mut message = DynamicMessage::new(kind.clone());
        for field in kind.fields() {
            if prng.below(6) <= depth {
                continue;
            }
            let mut values = (0..2).map(|_| any_value(field.kind(), depth, prng));
            let value = match field.is_list() {
                true => Field::List(values.collect()),
                false => values.next().unwrap(),
            };
            message.set_field(&field, value);
        }
        message
    }

    fn any_value(kind: Kind, depth: u64, prng: &mut Prng) -> Field {
        let number = [0, 1, 2, u64::MAX, prng.next_u64()][prng.below(5) as usize];
        match kind {
            Kind::Int64 => Field::I64(number as i64),
            Kind::Uint64 => Field::U64(number),
            Kind::Uint32 => Field::U32(number as u32),
            Kind::Bool => Field::Bool(number != 0),
            Kind::Enum(_) => Field::EnumNumber(number as i32),
            Kind::String => Field::String("\"é\\\n".repeat(number as usize % 3)),
            Kind::Bytes => {
                Field::Bytes(number.to_le_bytes()[number as usize % 9..].to_vec().into())
            }
            Kind::Message(nested) => Field::Message(any_message(nested, depth + 1, prng)),
            other => panic!("replies with a {other:?} cannot be written"),
        }
    }

    #[test]
    fn every_reply_reads_as_the_library_writes_it() {
        let mut prng = Prng::new(1);
        let options = SerializeOptions::new().use_proto_field_name(true);
        for method in paths::methods().iter().cycle().take(2_000) {
            let reply = any_message(method.output(), 0, &mut prng);
            let expected = reply.serialize_with_options(serde_json::value::Serializer, &options);
            let mut text = String::new();
            // Behind the reply stands a field that no descriptor has.
            let encoded = [reply.encode_to_vec(), vec![0xF8, 0x7F, 1]].concat();
            write(&mut text, &method.output(), &encoded).unwrap();
            assert_eq!(serde_json::from_str::<Value>(&text).expect(&text), expected.unwrap());
        }
    }
}
