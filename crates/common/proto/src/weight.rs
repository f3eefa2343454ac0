//! The memory that a decoded message takes, found without decoding the message.
//!
//! An empty item of a list has two bytes on the wire, and hundreds as a struct. So the length of a
//! message says little, and a server that keeps to a budget weighs a message first.

use std::collections::HashMap;
use std::sync::LazyLock;

use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

/// A list that doubles leaves as much behind as it ends with.
const GROWTH: u64 = 2;

/// A call's handler makes more of an item: keys in other forms, latches, a row of the answer.
const HANDLING_BYTES: u64 = 192;

/// Every field weighs something, so that a limit of weight also limits the time of weighing.
const FIELD_BYTES: u64 = 2;

/// The sizes of `Bytes`, which is larger than a `String` or a `Vec`, and of a number.
const HANDLE_BYTES: u64 = 32;
const NUMBER_BYTES: u64 = 8;

/// prost refuses deeper messages.
const DEPTH_MAX: usize = 100;

/// The types of messages of a protocol.
#[derive(Debug)]
pub struct Weights {
    /// The fields of each type, by number.
    types: Vec<Vec<(u32, Field)>>,
    /// `.package.Message` and `/package.Service/Method`.
    names: HashMap<String, usize>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Field {
    /// The type of a field that is a message.
    nested: Option<usize>,
    /// Bytes for each occurrence.
    each: u64,
    /// Bytes for each byte of the value: strings are copied, and packed numbers unpacked.
    per_byte: u64,
}

impl Weights {
    /// Reads an encoded `google.protobuf.FileDescriptorSet` that the build has made.
    pub fn new(descriptors: &[u8]) -> Self {
        let set = FileDescriptorSet::decode(descriptors).expect("the build wrote the descriptors");
        let mut messages = Vec::new();
        let mut names = HashMap::new();
        for file in &set.file {
            list(&format!(".{}", file.package()), &file.message_type, &mut messages, &mut names);
        }
        for file in &set.file {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    names.insert(path, names[method.input_type()]);
                }
            }
        }
        let mut sizes = Sizes { messages: &messages, names: &names, known: HashMap::new() };
        let fields = |message: &&DescriptorProto| {
            let fields = message.field.iter();
            let mut fields: Vec<_> =
                fields.map(|field| (field.number() as u32, sizes.weigh(field))).collect();
            fields.sort_by_key(|(number, _)| *number);
            fields
        };
        Self { types: messages.iter().map(fields).collect(), names }
    }

    /// The bytes that a decoded `message` takes beside its own. `name` is that of its type, as
    /// `.package.Message`, or the path of the call whose request the message is. Weighing ends
    /// above `most`, and where the message is damaged, as decoding does.
    pub fn weigh(&self, name: &str, message: &[u8], most: u64) -> u64 {
        let mut scale = Scale { types: &self.types, weight: 0, most };
        if let Some(of) = self.names.get(name) {
            scale.add(*of, message, DEPTH_MAX);
        }
        scale.weight
    }
}

/// Numbers these messages, and the messages that are declared within them.
fn list<'a>(
    scope: &str,
    declared: &'a [DescriptorProto],
    messages: &mut Vec<&'a DescriptorProto>,
    names: &mut HashMap<String, usize>,
) {
    for message in declared {
        let name = format!("{scope}.{}", message.name());
        names.insert(name.clone(), messages.len());
        messages.push(message);
        list(&name, &message.nested_type, messages, names);
    }
}

/// Estimates the sizes of the structs that prost generates.
struct Sizes<'a> {
    messages: &'a [&'a DescriptorProto],
    names: &'a HashMap<String, usize>,
    known: HashMap<usize, u64>,
}

impl Sizes<'_> {
    fn weigh(&mut self, field: &FieldDescriptorProto) -> Field {
        let nested = self.nested(field);
        let is_list = field.label() == Label::Repeated;
        let is_number = !matches!(field.r#type(), Type::Message | Type::Bytes | Type::String);
        let (each, per_byte) = match (is_list, is_number) {
            (false, _) => (0, 0),
            (true, true) => (GROWTH * NUMBER_BYTES, GROWTH * NUMBER_BYTES),
            (true, false) => (GROWTH * self.of_value(field) + HANDLING_BYTES, 0),
        };
        Field { nested, each, per_byte: per_byte + u64::from(field.r#type() == Type::String) }
    }

    fn nested(&self, field: &FieldDescriptorProto) -> Option<usize> {
        (field.r#type() == Type::Message).then(|| self.names[field.type_name()])
    }

    fn of_value(&mut self, field: &FieldDescriptorProto) -> u64 {
        match (self.nested(field), field.r#type()) {
            (Some(nested), _) => self.of_struct(nested),
            (None, Type::Bytes | Type::String) => HANDLE_BYTES,
            (None, _) => NUMBER_BYTES,
        }
    }

    fn of_struct(&mut self, message: usize) -> u64 {
        if let Some(size) = self.known.get(&message) {
            return *size;
        }
        // A message that contains itself does so in a box.
        self.known.insert(message, NUMBER_BYTES);
        let mut size = 0;
        let mut oneofs = HashMap::new();
        for field in &self.messages[message].field {
            let is_list = field.label() == Label::Repeated;
            let own = if is_list { HANDLE_BYTES } else { self.of_value(field) };
            match field.oneof_index {
                Some(oneof) => {
                    let largest = oneofs.entry(oneof).or_default();
                    *largest = (own + NUMBER_BYTES).max(*largest);
                }
                None => size += own,
            }
        }
        size += oneofs.values().sum::<u64>();
        self.known.insert(message, size);
        size
    }
}

/// A weighing in progress.
struct Scale<'a> {
    types: &'a [Vec<(u32, Field)>],
    weight: u64,
    most: u64,
}

impl Scale<'_> {
    /// `None`: the weighing has ended.
    fn add(&mut self, of: usize, mut rest: &[u8], depth: usize) -> Option<()> {
        let fields = &self.types[of];
        while !rest.is_empty() {
            let (number, wire_type) = decode_key(&mut rest).ok()?;
            let found = fields.binary_search_by_key(&number, |(number, _)| *number);
            let field = found.map_or(Field::default(), |at| fields[at].1);
            let length = match wire_type {
                WireType::Varint => decode_varint(&mut rest).map(|_| 0).ok()?,
                WireType::LengthDelimited => decode_varint(&mut rest).ok()?,
                WireType::SixtyFourBit => 8,
                WireType::ThirtyTwoBit => 4,
                WireType::StartGroup | WireType::EndGroup => 0,
            };
            let value = rest.split_off(..usize::try_from(length).ok()?)?;
            self.weight += FIELD_BYTES + field.each + field.per_byte * length;
            if self.weight > self.most {
                return None;
            }
            if let Some(nested) = field.nested.filter(|_| wire_type == WireType::LengthDelimited) {
                self.add(nested, value, depth.checked_sub(1)?)?;
            }
        }
        Some(())
    }
}

/// The weights of all messages. Made for the first large message, so an idle node does not pay.
pub static WEIGHTS: LazyLock<Weights> = LazyLock::new(|| Weights::new(crate::FILE_DESCRIPTOR_SET));

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::tikvpb::{BatchCommandsRequest, batch_commands_request};
    use crate::{FILE_DESCRIPTOR_SET, kvrpcpb};

    const ITEMS: usize = 1_000;

    fn weight(call: &str, message: &impl Message) -> usize {
        let path = format!("/tikvpb.Tikv/{call}");
        Weights::new(FILE_DESCRIPTOR_SET).weigh(&path, &message.encode_to_vec(), u64::MAX) as usize
    }

    #[test]
    fn a_list_weighs_at_least_its_structs_and_not_many_times_more() {
        let keys = vec![Bytes::new(); ITEMS];
        let get = kvrpcpb::RawBatchGetRequest { keys, ..Default::default() };
        let pairs = vec![kvrpcpb::KvPair::default(); ITEMS];
        let put = kvrpcpb::RawBatchPutRequest { pairs, ..Default::default() };
        let requests = vec![batch_commands_request::Request::default(); ITEMS];
        let batch = BatchCommandsRequest { requests, ..Default::default() };
        for (weight, size) in [
            (weight("RawBatchGet", &get), size_of::<Bytes>()),
            (weight("RawBatchPut", &put), size_of::<kvrpcpb::KvPair>()),
            (weight("BatchCommands", &batch), size_of::<batch_commands_request::Request>()),
        ] {
            assert!((2 * size..3 * size + 256).contains(&(weight / ITEMS)), "{weight}, {size}");
        }
    }

    #[test]
    fn lists_are_found_within_messages_and_values_weigh_nothing() {
        let keys = vec![Bytes::new(); ITEMS];
        let get = kvrpcpb::RawBatchGetRequest { keys, ..Default::default() };
        let cmd = Some(batch_commands_request::request::Cmd::RawBatchGet(get.clone()));
        let requests = vec![batch_commands_request::Request { cmd }];
        let batch = BatchCommandsRequest { requests, ..Default::default() };
        assert!(weight("BatchCommands", &batch) > weight("RawBatchGet", &get));
        let value = get.encode_to_vec().into();
        assert!(weight("RawPut", &kvrpcpb::RawPutRequest { value, ..Default::default() }) < 8);
    }

    #[test]
    fn weighing_ends_above_its_limit_and_at_damage() {
        let weights = Weights::new(FILE_DESCRIPTOR_SET);
        let name = ".kvrpcpb.RawBatchGetRequest";
        let keys = [0x12, 0].repeat(ITEMS);
        assert!((1_001..1_300).contains(&weights.weigh(name, &keys, 1_000)));
        assert_eq!(weights.weigh(name, &[0x12, 0xff, 0xff, 0xff, 0x7f], u64::MAX), 0);
    }
}
