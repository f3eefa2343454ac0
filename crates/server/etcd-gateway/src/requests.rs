//! The body of a request: JSON objects in a row, each read as a message once it is whole.

use axum::body::{Body, BodyDataStream};
use bytes::{Buf, Bytes};
use etcd_api::MESSAGE_BYTES_MAX;
use futures_util::{Stream, StreamExt, stream};
use node::StoreHandle;
use node::memory::{ADMITTED_BYTES, Admission};
use placement::etcd::EtcdError;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tonic::Status;

use crate::loopback::framed;
use crate::{HEAVY_BYTES, convert};

/// The longest object: the longest message of gRPC in base64, with room for names.
const TEXT_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 2 * 3;

/// The most fields, items and objects within an object. The largest flat transaction has a few
/// thousand values.
const VALUES_MAX: usize = 1 << 16;

/// About the most memory of such a value while the object is parsed.
const VALUE_BYTES: usize = 512;

/// Bytes that may stand between objects: white space, and the mark with which editors begin UTF-8.
const BLANKS: &[u8] = b" \t\r\n\xEF\xBB\xBF";

/// The messages of a body.
pub(crate) struct Requests {
    body: BodyDataStream,
    /// Received bytes that are not looked at yet.
    rest: Bytes,
    kind: MessageDescriptor,
    store: StoreHandle,
}

impl Requests {
    pub(crate) fn new(body: Body, kind: MessageDescriptor, store: StoreHandle) -> Self {
        Self { body: body.into_data_stream(), rest: Bytes::new(), kind, store }
    }

    /// The message of a call that takes a single message. An empty body stands for `{}`.
    pub(crate) async fn only(mut self) -> Result<Bytes, Status> {
        let message = self.next().await?;
        if self.skip_blanks().await? {
            return Err(malformed("there is text behind the object"));
        }
        Ok(message.unwrap_or_else(|| framed(&())))
    }

    /// All messages, up to the first that is refused.
    pub(crate) fn all(self, refuse: oneshot::Sender<Status>) -> impl Stream<Item = Bytes> + Send {
        stream::unfold((self, refuse), |(mut requests, refuse)| async move {
            match requests.next().await {
                Ok(message) => Some((message?, (requests, refuse))),
                Err(refusal) => {
                    drop(refuse.send(refusal));
                    None
                }
            }
        })
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        if !self.skip_blanks().await? {
            return Ok(None);
        }
        if self.rest[0] != b'{' {
            return self.skip_null().await.map(|()| Some(framed(&())));
        }
        let (mut text, mut scan, mut claim) = (Vec::new(), Scan::default(), Claim::default());
        loop {
            let end = scan.end_in(&self.rest);
            let part = self.rest.split_to(end.unwrap_or(self.rest.len()));
            let length = text.len() + part.len();
            // The text, the parsed message, and the encoded message.
            let bytes = 3 * length + scan.values * VALUE_BYTES;
            let fits = length <= TEXT_BYTES_MAX && scan.values <= VALUES_MAX;
            if !fits || !claim.reach(bytes, &self.store).await {
                return Err(Status::invalid_argument(EtcdError::TooLarge.to_string()));
            }
            text.extend_from_slice(&part);
            if end.is_some() {
                let kind = self.kind.clone();
                return convert(bytes > 3 * HEAVY_BYTES, move || parse(&text, kind))
                    .await
                    .map(Some);
            }
            if !self.receive().await? {
                return Err(malformed("the body ends within an object"));
            }
        }
    }

    /// `null` stands for `{}`: clients send it for a call without fields.
    async fn skip_null(&mut self) -> Result<(), Status> {
        for letter in *b"null" {
            while self.rest.is_empty() && self.receive().await? {}
            if self.rest.first() != Some(&letter) {
                return Err(malformed("an object must begin with {"));
            }
            self.rest.advance(1);
        }
        Ok(())
    }

    /// Returns whether anything follows.
    async fn skip_blanks(&mut self) -> Result<bool, Status> {
        loop {
            self.rest.advance(self.rest.iter().take_while(|byte| BLANKS.contains(byte)).count());
            if !self.rest.is_empty() {
                return Ok(true);
            }
            if !self.receive().await? {
                return Ok(false);
            }
        }
    }

    /// Returns whether the body went on.
    async fn receive(&mut self) -> Result<bool, Status> {
        let Some(piece) = self.body.next().await else { return Ok(false) };
        self.rest = piece.map_err(|error| malformed(&format!("the body broke off: {error}")))?;
        Ok(true)
    }
}

/// The library's switch that ignores unknown fields would also read a misspelt name of an enum as
/// the default, and so turn `NOTEQUAL` into `EQUAL`.
fn parse(text: &[u8], kind: MessageDescriptor) -> Result<Bytes, Status> {
    let mut json = serde_json::Deserializer::from_slice(text);
    if let Ok(message) = DynamicMessage::deserialize(kind.clone(), &mut json) {
        return Ok(framed(&message));
    }
    let mut object = serde_json::from_slice(text).map_err(|error| malformed(&error.to_string()))?;
    tidy(&mut object, &kind);
    match DynamicMessage::deserialize(kind.clone(), &object) {
        Ok(message) => Ok(framed(&message)),
        Err(error) => Err(malformed(&bad_field(&object, &kind).unwrap_or(error.to_string()))),
    }
}

fn field_of(kind: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    kind.get_field_by_json_name(name).or_else(|| kind.get_field_by_name(name))
}

/// Drops unknown fields, and the line breaks that `base64` writes. The parser has limited the depth
/// to 128.
fn tidy(json: &mut Value, kind: &MessageDescriptor) {
    match json {
        Value::Array(items) => items.iter_mut().for_each(|item| tidy(item, kind)),
        Value::Object(fields) => fields.retain(|name, value| {
            let field = field_of(kind, name);
            match (field.as_ref().map(FieldDescriptor::kind), value) {
                (Some(Kind::Message(inner)), value) => tidy(value, &inner),
                (Some(Kind::Bytes), Value::String(text)) => text.retain(|it| !"\r\n".contains(it)),
                _ => {}
            }
            field.is_some()
        }),
        _ => {}
    }
}

/// The first field whose plain value cannot be read, and why.
fn bad_field(json: &Value, kind: &MessageDescriptor) -> Option<String> {
    if let Value::Array(items) = json {
        return items.iter().find_map(|item| bad_field(item, kind));
    }
    json.as_object()?.iter().find_map(|(name, value)| match field_of(kind, name)?.kind() {
        Kind::Message(inner) => bad_field(value, &inner),
        _ => {
            let error = DynamicMessage::deserialize(kind.clone(), json!({ name: value })).err()?;
            Some(format!("field {name}: {error}"))
        }
    })
}

/// The parser's words may quote a value of any length.
fn malformed(why: &str) -> Status {
    Status::invalid_argument(format!("malformed JSON: {why:.300}"))
}

/// The memory of an object that is being read. The claim ends before the message is handed on,
/// which is admitted like any other message.
#[derive(Default)]
struct Claim {
    admission: Option<Admission>,
    bytes: usize,
}

impl Claim {
    /// Waits until the object may take `bytes`. Returns false if no request may take so many.
    async fn reach(&mut self, bytes: usize, store: &StoreHandle) -> bool {
        let most = usize::try_from(store.memory().request_max()).unwrap_or(usize::MAX);
        if (ADMITTED_BYTES.max(self.bytes + 1)..=most).contains(&bytes) {
            self.bytes = bytes.next_power_of_two().min(most);
            match &self.admission {
                Some(admission) => admission.reach(self.bytes as u64).await,
                None => {
                    self.admission = Some(store.memory().admit(self.bytes, store.runtime()).await);
                }
            }
        }
        bytes <= most
    }
}

/// Finds the end of an object that arrives in pieces. A parser would begin anew with each piece.
#[derive(Default)]
struct Scan {
    depth: usize,
    in_string: bool,
    is_escaped: bool,
    values: usize,
}

impl Scan {
    /// The length of the object's last part, if the object ends in `piece`.
    fn end_in(&mut self, piece: &[u8]) -> Option<usize> {
        for (at, byte) in piece.iter().enumerate() {
            match (self.in_string, byte) {
                _ if self.is_escaped => self.is_escaped = false,
                (true, b'\\') => self.is_escaped = true,
                (_, b'"') => self.in_string = !self.in_string,
                (false, b',') => self.values += 1,
                (false, b'{') => (self.depth, self.values) = (self.depth + 1, self.values + 1),
                (false, b'}') if self.depth == 1 => return Some(at + 1),
                (false, b'}') => self.depth -= 1,
                _ => {}
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_ends_at_its_own_brace_however_it_is_cut() {
        let object = br#"{"a":"}\"{\\","b":[{},{"c":"\u007d"}]}"#;
        let body = [object, &b" {}"[..]].concat();
        for cut in 0..object.len() {
            let mut scan = Scan::default();
            assert_eq!(scan.end_in(&body[..cut]), None);
            assert_eq!(scan.end_in(&body[cut..]), Some(object.len() - cut));
            assert_eq!(scan.values, 5);
        }
    }
}
