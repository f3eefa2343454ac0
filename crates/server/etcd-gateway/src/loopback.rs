//! Calls that a node makes to itself on behalf of a client: for the gateway, locks and probes.
//!
//! They go the way of a call from a socket, with the client's token. So they are admitted,
//! forwarded and counted like any other call, and no rule is written twice.

use std::future::{poll_fn, ready};
use std::pin::Pin;
use std::sync::Arc;

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, Method, Request, Version};
use axum::response::Response;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, stream};
use hyper::body::Body as _;
use prost::Message;
use proto::HEAD_BYTES;
use tonic::{Code, Status};

/// The metadata of a client's call that the calls on its behalf carry too.
const CARRIED: [&str; 3] = ["authorization", "token", "hasleader"];

/// Before the name of gRPC's metadata in a header of plain HTTP.
const AS_METADATA: &str = "grpc-metadata-";

type Port = dyn Fn(Request<Body>) -> BoxFuture<'static, Response> + Send + Sync;

/// The node's own gRPC services, as one client reaches them. Cheap to clone.
#[derive(Clone)]
pub struct Loopback {
    port: Arc<Port>,
    metadata: HeaderMap,
}

impl Loopback {
    /// `port` answers calls, and `headers` are those of the client's request.
    pub fn new(port: Arc<Port>, headers: &HeaderMap) -> Self {
        let mut metadata = HeaderMap::new();
        for name in CARRIED {
            if let Some(value) = headers.get(name).or(headers.get(format!("{AS_METADATA}{name}"))) {
                metadata.insert(name, value.clone());
            }
        }
        metadata.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        Self { port, metadata }
    }

    /// Makes a call with a single request and a single reply.
    pub(crate) async fn call<R: Message + Default>(
        &self,
        path: &str,
        request: &impl Message,
    ) -> Result<R, Status> {
        decode(self.open_with(path, request).await?.only().await?)
    }

    /// Begins a call with a single request.
    pub(crate) async fn open_with(
        &self,
        path: &str,
        request: &impl Message,
    ) -> Result<Replies, Status> {
        self.open(path, stream::once(ready(framed(request)))).await
    }

    /// Begins a call of any shape. Each of the `requests` is [`framed`].
    pub(crate) async fn open(
        &self,
        path: &str,
        requests: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<Replies, Status> {
        let mut request = Request::new(Body::from_stream(requests.map(Ok::<_, Status>)));
        *request.method_mut() = Method::POST;
        *request.version_mut() = Version::HTTP_2;
        *request.uri_mut() = path.parse().expect("the path of a call");
        *request.headers_mut() = self.metadata.clone();
        let (head, body) = (self.port)(request).await.into_parts();
        match Status::from_header_map(&head.headers) {
            Some(status) if status.code() != Code::Ok => Err(status),
            _ => Ok(Replies { body, rest: Bytes::new() }),
        }
    }
}

/// A message behind the head that gRPC gives it.
pub fn framed(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut frame = BytesMut::with_capacity(HEAD_BYTES + length);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length).expect("requests are bounded far below 4 GiB"));
    message.encode(&mut frame).expect("the buffer grows");
    frame.freeze()
}

/// Reads a reply.
pub(crate) fn decode<R: Message + Default>(reply: Bytes) -> Result<R, Status> {
    R::decode(reply).map_err(|error| Status::internal(error.to_string()))
}

/// The replies of a call, still encoded. Dropping them ends the call.
///
/// tonic's reader would copy each reply into a buffer that keeps the size of the largest.
pub(crate) struct Replies {
    body: Body,
    /// Received bytes of the next replies.
    rest: Bytes,
}

impl Replies {
    /// The next reply; `None` when the call has ended well.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(mut head) = self.take(HEAD_BYTES).await? else { return Ok(None) };
        // The flag of compression, which no reply has.
        head.advance(1);
        self.take(head.get_u32() as usize).await?.ok_or_else(cut_short).map(Some)
    }

    /// The reply of a call that has a single reply.
    pub(crate) async fn only(mut self) -> Result<Bytes, Status> {
        let reply = self.next().await?.ok_or_else(cut_short)?;
        // A forwarded call that is dropped before its trailers is reset.
        self.next().await?;
        Ok(reply)
    }

    async fn take(&mut self, length: usize) -> Result<Option<Bytes>, Status> {
        let mut gathered = Vec::new();
        while gathered.len() < length {
            if self.rest.is_empty() {
                let Some(data) = self.receive().await? else { return Ok(None) };
                self.rest = data;
            }
            let part = self.rest.split_to(self.rest.len().min(length - gathered.len()));
            if part.len() == length {
                return Ok(Some(part));
            }
            gathered.reserve_exact(length - gathered.len());
            gathered.extend_from_slice(&part);
        }
        Ok(Some(gathered.into()))
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, Status> {
        let frame = poll_fn(|context| Pin::new(&mut self.body).poll_frame(context)).await;
        let Some(frame) = frame else { return Ok(None) };
        match frame.map_err(|error| Status::from_error(error.into()))?.into_data() {
            Ok(data) => Ok(Some(data)),
            Err(end) => match end.trailers_ref().and_then(Status::from_header_map) {
                Some(status) if status.code() != Code::Ok => Err(status),
                _ => Ok(None),
            },
        }
    }
}

fn cut_short() -> Status {
    Status::internal("the answer ends before its reply")
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_call_carries_the_clients_token_and_no_other_header() {
        let echo = |request: Request<Body>| {
            let seen = request.headers().iter().map(|(name, value)| format!("{name}={value:?}"));
            ready(Response::new(framed(&seen.collect::<Vec<_>>().join(" ")).into())).boxed()
        };
        let request = Request::builder()
            .header("Authorization", "a")
            .header("Grpc-Metadata-Token", "t")
            .header("Grpc-Metadata-Pontoon-Passed-On", "1");
        let loopback = Loopback::new(Arc::new(echo), request.headers_ref().unwrap());
        let seen: String = loopback.call("/a.B/C", &()).await.unwrap();
        assert_eq!(seen, r#"authorization="a" token="t" content-type="application/grpc""#);
    }
}
