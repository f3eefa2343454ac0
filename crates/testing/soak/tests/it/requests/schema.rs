//! The methods and messages of all services, from their descriptors.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use prost::Message;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};

/// A gRPC method. Types have their full names, with a dot in front.
pub struct Method {
    /// `/package.Service/Method`.
    pub path: String,
    pub input: String,
    pub output: String,
    pub takes_stream: bool,
}

#[derive(Default)]
struct Schema {
    methods: Vec<Method>,
    messages: BTreeMap<String, DescriptorProto>,
    enums: BTreeMap<String, Vec<i32>>,
}

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let mut schema = Schema::default();
    for set in [proto::FILE_DESCRIPTOR_SET, tonic_health::pb::FILE_DESCRIPTOR_SET] {
        for file in FileDescriptorSet::decode(set).expect("descriptors").file {
            schema.add(&format!(".{}", file.package()), &file.message_type, &file.enum_type);
            for service in &file.service {
                schema.methods.extend(service.method.iter().map(|method| Method {
                    path: format!("/{}.{}/{}", file.package(), service.name(), method.name()),
                    input: method.input_type().to_owned(),
                    output: method.output_type().to_owned(),
                    takes_stream: method.client_streaming(),
                }));
            }
        }
    }
    schema
});

impl Schema {
    fn add(&mut self, scope: &str, messages: &[DescriptorProto], enums: &[EnumDescriptorProto]) {
        for one in enums {
            let numbers = one.value.iter().map(|value| value.number()).collect();
            self.enums.insert(format!("{scope}.{}", one.name()), numbers);
        }
        for message in messages {
            let name = format!("{scope}.{}", message.name());
            self.add(&name, &message.nested_type, &message.enum_type);
            self.messages.insert(name, message.clone());
        }
    }
}

pub fn methods() -> &'static [Method] {
    &SCHEMA.methods
}

pub fn message(name: &str) -> &'static DescriptorProto {
    &SCHEMA.messages[name]
}

pub fn numbers_of_enum(name: &str) -> &'static [i32] {
    &SCHEMA.enums[name]
}
