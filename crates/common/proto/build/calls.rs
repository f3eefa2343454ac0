//! Generates the calls of `tikvpb.Tikv` that go to a region, as values: two enums, and accessors
//! for the error fields of each reply. `src/calls.rs` explains their purpose.

use std::collections::BTreeMap;

use prost_build::{Method, Service};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

use crate::services::{from_service_module, lines};

/// The service whose calls are listed.
pub const SERVICE: &str = "Tikv";

/// The calls whose reply has a field for errors that some client never reads.
const ERROR_IS_IGNORED: [&str; 7] = [
    // client-go and client-java return the pair with the error as data, or leave it out.
    "RawBatchGet",
    "RawBatchScan",
    // The same, and client-rust too.
    "RawScan",
    // client-go returns the checksum of no keys.
    "RawChecksum",
    // client-go sees no locks, and rolls back a transaction that may have committed.
    "KvCheckSecondaryLocks",
    // client-go takes its own locks for released.
    "KVPessimisticRollback",
    // client-go and client-java report a split into no regions.
    "SplitRegion",
];

/// All messages by name, `.package.Message`.
pub type Messages = BTreeMap<String, DescriptorProto>;

/// The messages of all files.
pub fn messages(files: &FileDescriptorSet) -> Messages {
    let mut messages = Messages::new();
    for file in &files.file {
        for message in &file.message_type {
            let name = format!(".{}.{}", file.package(), message.name());
            for nested in &message.nested_type {
                messages.insert(format!("{name}.{}", nested.name()), nested.clone());
            }
            messages.insert(name, message.clone());
        }
    }
    messages
}

/// One call.
struct Call<'a> {
    method: &'a Method,
    /// The name in both enums.
    variant: String,
    request: String,
    reply: String,
    /// The variant for it in `BatchCommands`, and the number of its field.
    command: Option<(String, i32)>,
}

impl<'a> Call<'a> {
    /// `None`: it is a stream, or not for a region.
    fn of(method: &'a Method, messages: &Messages) -> Option<Self> {
        let request = &method.input_proto_type;
        let reply = &method.output_proto_type;
        let is_unary = !method.client_streaming && !method.server_streaming;
        let has_context = field(&messages[request], "context").is_some();
        let has_region_error = field(&messages[reply], "region_error").is_some();
        (is_unary && has_context && has_region_error).then(|| Call {
            method,
            variant: camel_case(&method.name),
            request: from_service_module(&method.input_type),
            reply: from_service_module(&method.output_type),
            command: command(messages, request, reply),
        })
    }

    /// The text with `VARIANT`, `REQUEST` and so on replaced by what this call has there.
    fn fill(&self, text: &str) -> String {
        text.replace("VARIANT", &self.variant)
            .replace("REQUEST", &self.request)
            .replace("REPLY", &self.reply)
            .replace("METHOD", &self.method.name)
            .replace("NAME", &self.method.proto_name)
            .replace("COMMAND", self.command.as_ref().map_or("", |(command, _)| command))
            .replace("FIELD", &self.command.as_ref().map_or(0, |(_, field)| *field).to_string())
    }
}

/// The module `calls` of the package.
pub fn module(service: &Service, messages: &Messages) -> String {
    let calls: Vec<Call<'_>> =
        service.methods.iter().filter_map(|method| Call::of(method, messages)).collect();
    let each = |text: &str| lines(&calls, |call| call.fill(text));
    let streamed: Vec<&Call<'_>> = calls.iter().filter(|call| call.command.is_some()).collect();
    let each_streamed = |text: &str| lines(&streamed, |call| call.fill(text));
    let each_other = |text: &str| other_commands(&streamed, messages, text);
    let mut by_name: Vec<&Call<'_>> = calls.iter().collect();
    by_name.sort_by_key(|call| &call.method.proto_name);
    let replies = lines(&calls, |call| fields(call, &messages[&call.method.output_proto_type]));
    TEXT.replace("{REQUESTS}", &each("/// See `NAME`.\nVARIANT(REQUEST),"))
        .replace("{REPLIES}", &each("/// See `NAME`.\nVARIANT(REPLY),"))
        .replace("{NAMES}", &each("Self::VARIANT(_) => \"NAME\","))
        .replace("{FIELDS_BY_NAME}", &lines(&by_name, |call| call.fill("(\"NAME\", FIELD),")))
        .replace("{COMMAND_PLACES}", &command_places(&by_name))
        .replace("{CONTEXTS}", &each("Self::VARIANT(request) => &mut request.context,"))
        .replace("{EMPTY}", &each("Self::VARIANT(_) => StoreReply::VARIANT(Default::default()),"))
        .replace("{CALLS}", &each(CALL))
        .replace("{BY_VALUE}", &each(BY_VALUE))
        .replace("{FIELDS}", &each("Self::VARIANT(reply) => reply,"))
        .replace(
            "{TO_COMMAND}",
            &each_streamed("Self::VARIANT(request) => Command::COMMAND(request),"),
        )
        .replace(
            "{OF_COMMAND}",
            &each_streamed("Command::COMMAND(request) => Self::VARIANT(request),"),
        )
        .replace("{TO_ANSWER}", &each_streamed("Self::VARIANT(reply) => Answer::COMMAND(reply),"))
        .replace("{OF_ANSWER}", &each_streamed("Answer::COMMAND(reply) => Self::VARIANT(reply),"))
        .replace("{OTHERS}", &each_other("/// See `COMMAND`.\nCOMMAND(REQUEST),"))
        .replace("{OF_OTHER}", &each_other(OF_OTHER))
        .replace("{IMPLS}", &replies)
}

/// For each call that is a command of `BatchCommands`, an arm that gives its place in `by_name`.
fn command_places(by_name: &[&Call<'_>]) -> String {
    let streamed = by_name.iter().enumerate().filter(|(_, call)| call.command.is_some());
    let streamed: Vec<_> = streamed.collect();
    lines(&streamed, |(place, call)| call.fill(&format!("Command::COMMAND(_) => {place},")))
}

const OF_OTHER: &str = "Command::COMMAND(request) => return Err(OtherCommand::COMMAND(request)),";

/// The text once for each command of `BatchCommands` that is none of the calls.
fn other_commands(calls: &[&Call<'_>], messages: &Messages, text: &str) -> String {
    let taken: Vec<i32> = calls.iter().filter_map(|call| Some(call.command.as_ref()?.1)).collect();
    let commands = messages[".tikvpb.BatchCommandsRequest.Request"].field.iter();
    let others: Vec<_> = commands.filter(|field| !taken.contains(&field.number())).collect();
    lines(&others, |field| {
        let request = format!("crate{}", field.type_name().replace('.', "::"));
        text.replace("COMMAND", field.name()).replace("REQUEST", &request)
    })
}

const CALL: &str = "Self::VARIANT(request) => {
    StoreReply::VARIANT(store.METHOD(Request::new(request)).await?.into_inner())
}";

const BY_VALUE: &str = "
async fn METHOD(&self, request: Request<REQUEST>) -> Result<Response<REPLY>, Status> {
    let (_, extensions, request) = request.into_parts();
    match self.0.answer(extensions, StoreRequest::VARIANT(request)).await? {
        StoreReply::VARIANT(reply) => Ok(Response::new(reply)),
        _ => unreachable!(\"a reply is of the kind of its request\"),
    }
}";

const TEXT: &str = r#"
/// The calls that go to a region, as values. See [`crate::calls`].
pub mod calls {
    use tonic::transport::Channel;
    use tonic::{Request, Response, Status};

    use super::batch_commands_request::request::Cmd as Command;
    use super::batch_commands_response::response::Cmd as Answer;
    use super::tikv_client::TikvClient;
    use super::tikv_server::Tikv;
    use crate::calls::{ByValue, Called, ErrorField, ReplyFields};
    use crate::errorpb;
    use crate::kvrpcpb::{Context, ExecDetailsV2};

    /// The names of all calls in alphabetical order, each with its field in `BatchCommands`; 0: it
    /// has none.
    pub const NAMES: &[(&str, u32)] = &[
        {FIELDS_BY_NAME}
    ];

    /// The place in [`NAMES`] of the call that does the same as a command of a stream.
    pub fn place_of(command: &Command) -> Option<usize> {
        Some(match command {
            {COMMAND_PLACES}
            _ => return None,
        })
    }

    /// A request to a store.
    #[derive(Clone, Debug, PartialEq)]
    pub enum StoreRequest {
        {REQUESTS}
    }

    /// A command of a stream that goes to no region.
    #[derive(Clone, Debug, PartialEq)]
    pub enum OtherCommand {
        {OTHERS}
    }

    /// A store's reply.
    #[derive(Clone, Debug, PartialEq)]
    pub enum StoreReply {
        {REPLIES}
    }

    impl StoreRequest {
        /// The name of the call.
        pub fn name(&self) -> &'static str {
            match self {
                {NAMES}
            }
        }

        /// The request's context, to be filled in.
        pub fn context_mut(&mut self) -> &mut Context {
            let context = match self {
                {CONTEXTS}
            };
            context.get_or_insert_default()
        }

        /// An empty reply of the kind that the request gets.
        pub fn empty_reply(&self) -> StoreReply {
            match self {
                {EMPTY}
            }
        }

        /// Calls a store in this process for an answer that will be encoded.
        pub fn call_for_the_wire(self, store: &dyn Tikv) -> Called<'_> {
            Box::pin(async move {
                Ok(match self {
                    {CALLS}
                })
            })
        }

        /// Calls a store elsewhere.
        pub fn send(self, store: &mut TikvClient<Channel>) -> Called<'_> {
            Box::pin(async move {
                Ok(match self {
                    {CALLS}
                })
            })
        }

        /// The request as a command of a stream. Some have none and come back.
        pub fn into_command(self) -> Result<Command, Self> {
            Ok(match self {
                {TO_COMMAND}
                other => return Err(other),
            })
        }

        /// The request in a command of a stream. Commands that go to no region come back.
        pub fn from_command(command: Command) -> Result<Self, OtherCommand> {
            Ok(match command {
                {OF_COMMAND}
                {OF_OTHER}
            })
        }
    }

    impl StoreReply {
        /// The fields that all replies have.
        pub fn fields(&mut self) -> &mut dyn ReplyFields {
            match self {
                {FIELDS}
            }
        }

        /// The reply as an answer of a stream. Some have none and come back.
        pub fn into_answer(self) -> Result<Answer, Self> {
            Ok(match self {
                {TO_ANSWER}
                other => return Err(other),
            })
        }

        /// The reply in an answer of a stream. Answers of no region come back.
        pub fn from_answer(answer: Answer) -> Result<Self, Answer> {
            let reply = match answer {
                {OF_ANSWER}
                other => return Err(other),
            };
            Ok(reply.unpacked())
        }
    }

    #[tonic::async_trait]
    impl Tikv for ByValue {
        {BY_VALUE}
    }

    {IMPLS}
}
"#;

/// Where a reply has room for what went wrong, and for how it went.
fn fields(call: &Call<'_>, reply: &DescriptorProto) -> String {
    let error = error_field(reply);
    let details = match field(reply, "exec_details_v2") {
        Some(_) => "Some(&mut self.exec_details_v2)",
        None => "None",
    };
    let has_no_place = error == "ErrorField::None" || error.starts_with("ErrorField::Locked");
    let is_ignored = ERROR_IS_IGNORED.contains(&call.method.proto_name.as_str());
    let needs_region_error = has_no_place || is_ignored;
    let reply = &call.reply;
    format!(
        r#"
    impl ReplyFields for {reply} {{
        fn region_error(&mut self) -> &mut Option<errorpb::Error> {{
            &mut self.region_error
        }}

        fn error(&mut self) -> ErrorField<'_> {{
            {error}
        }}

        fn exec_details(&mut self) -> Option<&mut Option<ExecDetailsV2>> {{
            {details}
        }}

        fn needs_region_error(&self) -> bool {{
            {needs_region_error}
        }}
    }}
"#
    )
}

fn error_field(reply: &DescriptorProto) -> String {
    let error = ["error", "errors", "other_error"].iter().find_map(|name| field(reply, name));
    let pairs = ["pairs", "kvs"].iter().find_map(|name| field(reply, name));
    let Some(error) = error else {
        return match (pairs, field(reply, "locked")) {
            (Some(pairs), _) => format!("ErrorField::Pairs(&mut self.{})", pairs.name()),
            (None, Some(_)) => "ErrorField::Locked(&mut self.locked)".to_owned(),
            (None, None) => "ErrorField::None".to_owned(),
        };
    };
    let name = error.name();
    match (error.r#type(), error.label(), pairs) {
        (Type::String, ..) => format!("ErrorField::Text(&mut self.{name})"),
        (_, Label::Repeated, _) => format!("ErrorField::Keys(&mut self.{name})"),
        // Clients from before there was the field look for an error in the first pair.
        (_, _, Some(pairs)) if pairs.number() < error.number() => {
            format!("ErrorField::KeyAndPairs(&mut self.{name}, &mut self.{})", pairs.name())
        }
        _ => format!("ErrorField::Key(&mut self.{name})"),
    }
}

/// The variant of `BatchCommands` with this request and this reply, and its field.
fn command(messages: &Messages, request: &str, reply: &str) -> Option<(String, i32)> {
    let commands = &messages[".tikvpb.BatchCommandsRequest.Request"];
    let answers = &messages[".tikvpb.BatchCommandsResponse.Response"];
    let command = commands.field.iter().find(|command| command.type_name() == request)?;
    let answer = answers.field.iter().find(|answer| answer.number() == command.number())?;
    let name = if command.name() == "GC" { "Gc" } else { command.name() };
    (answer.type_name() == reply).then(|| (name.to_owned(), command.number()))
}

fn field<'a>(message: &'a DescriptorProto, name: &str) -> Option<&'a FieldDescriptorProto> {
    message.field.iter().find(|field| field.name() == name)
}

fn camel_case(name: &str) -> String {
    let mut text = String::new();
    for word in name.split('_') {
        let (first, rest) = word.split_at(1);
        text.push_str(&first.to_uppercase());
        text.push_str(rest);
    }
    text
}
