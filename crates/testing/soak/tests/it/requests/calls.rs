//! Sends requests that are made already, and sorts their answers.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::codec::{Codec, CompressionEncoding, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::requests::schema::{self, Method};
use crate::requests::wire::{Tree, Value};

/// These calls need not end. A watch and a subscription have no end, a
/// backup is as slow as it was asked to be, and the largest batch of timestamps uses up 16 seconds.
/// A contender for a lock or in an election waits for the contenders before it.
const OPEN_ENDED: [&str; 12] = [
    "Watch",
    "Subscribe",
    "/backup.Backup/backup",
    "/pdpb.PD/Tso",
    "Lock/Lock",
    "Election/Campaign",
    "Election/Observe",
    "/api/v1/watch",
    "/v3/watch",
    "/v3/lock/lock",
    "/v3/election/campaign",
    "/v3/election/observe",
];

/// Ends an open-ended call after a while, and waits for the end of any other.
async fn to_its_end(path: &str, call: impl Future<Output = Answer>) -> Answer {
    match OPEN_ENDED.iter().any(|part| path.contains(part)) {
        true => timeout(Duration::from_millis(500), call).await.unwrap_or(Answer::Taken),
        false => call.await,
    }
}

/// How far a request got.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Answer {
    /// The node has no such method.
    Unserved,
    Refused(String),
    Taken,
}

/// Messages as their bytes.
#[derive(Clone, Copy)]
struct Plain;

impl Codec for Plain {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Plain {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Plain {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// A gRPC call of any shape: on the wire a single message is a stream of one message.
pub struct Call {
    pub method: &'static Method,
    pub messages: Vec<Bytes>,
    pub cluster_id: u64,
    pub is_packed: bool,
}

impl Call {
    /// Ends when the node has ended its answer.
    pub async fn send(self, channel: Channel) -> Answer {
        to_its_end(&self.method.path, self.answer(channel)).await
    }

    async fn answer(self, channel: Channel) -> Answer {
        let name = self.method.path.rsplit('/').next().expect("a path has a last part");
        match self.answers(channel).await {
            Ok(answer) => answer,
            Err(status)
                if status.code() == Code::Unimplemented && status.message().contains(name) =>
            {
                Answer::Unserved
            }
            Err(status) => refused(status.message().as_bytes()),
        }
    }

    async fn answers(self, channel: Channel) -> Result<Answer, Status> {
        let mut grpc = Grpc::new(channel).max_decoding_message_size(usize::MAX);
        if self.is_packed {
            grpc = grpc.send_compressed(CompressionEncoding::Gzip);
        }
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let mut request = Request::new(tokio_stream::iter(self.messages));
        // Calls between stores name their cluster here.
        request.metadata_mut().insert("cluster-id", self.cluster_id.into());
        let path = self.method.path.parse().expect("the path of a method");
        let mut answers = grpc.streaming(request, path, Plain).await?.into_inner();
        let mut answer = Answer::Taken;
        while let Some(message) = answers.message().await? {
            if let Some(refusal) = refusal(&self.method.output, message) {
                answer = refusal;
            }
        }
        Ok(answer)
    }
}

/// The error in a message or in its header.
fn refusal(kind: &str, message: Bytes) -> Option<Answer> {
    let known = &schema::message(kind).field;
    Tree::decode(message).expect("an answer is a message").0.into_iter().find_map(|field| {
        let known = known.iter().find(|it| it.number() as u32 == field.number)?;
        let Value::Bytes(bytes) = field.value else { return None };
        match known.name() {
            "header" => refusal(known.type_name(), bytes),
            name if name.contains("error") || name == "refusal" => Some(refused(&bytes)),
            _ => None,
        }
    })
}

/// Keeps the first words of an error, without numbers, so that equal causes look equal.
fn refused(error: &[u8]) -> Answer {
    let letters =
        error.iter().take(200).filter(|byte| byte.is_ascii_alphabetic() || **byte == b' ');
    Answer::Refused(letters.take(70).map(|byte| char::from(*byte)).collect())
}

/// An HTTP request.
pub struct Page {
    pub method: &'static str,
    pub path: String,
    pub body: String,
}

impl Page {
    pub async fn send(self, address: String) -> Answer {
        to_its_end(&self.path.clone(), self.answer(address)).await
    }

    async fn answer(self, address: String) -> Answer {
        let Self { method, path, body } = self;
        let head = format!(
            "{method} {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\
             content-type: application/json\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        // The caller's patience ends first. A node may close the connection on a body that is too
        // large, and its answer is then lost.
        let (dialer, wait) = (net::Dialer::default(), Duration::from_secs(3600));
        match net::http::exchange(&dialer, &address, &head, body.as_bytes(), wait).await {
            Ok(answer) if answer.status < 300 => Answer::Taken,
            Ok(answer) => refused(&answer.body),
            Err(_) => refused(b"no answer"),
        }
    }
}
