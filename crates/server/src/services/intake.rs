//! Large requests wait for memory before they are read.
//!
//! gRPC puts the length of a message in front of it. The body of a call stops at the head of a
//! large message until the store's [`MemoryBudget`](service::memory::MemoryBudget) admits the
//! message; meanwhile HTTP/2's flow control keeps the rest at the client. So a client that writes
//! large values as fast as it can sees latency, and the store's memory stays bounded.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Either};
use hyper::body::{Body as HttpBody, Frame};
use hyper::{Request, Response};
use service::memory::{Admission, AdmissionSlot, LARGE_BYTES};
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

use crate::store_handle::StoreHandle;

/// The stream of commands, whose service takes each admission out of the slot.
const BATCH_COMMANDS: &str = "/tikvpb.Tikv/BatchCommands";

/// Single calls that carry values.
const WRITES: [&str; 5] = [
    "/tikvpb.Tikv/RawPut",
    "/tikvpb.Tikv/RawBatchPut",
    "/tikvpb.Tikv/RawCompareAndSwap",
    "/tikvpb.Tikv/KvPrewrite",
    "/tikvpb.Tikv/KvFlush",
];

/// The head of a message: a flag for compression, and the length in four bytes.
const HEAD_BYTES: usize = 5;

/// A service whose large requests wait for memory. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Intake<S> {
    pub(super) service: S,
    pub(super) store: StoreHandle,
}

impl<S: NamedService> NamedService for Intake<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Intake<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let is_stream = request.uri().path() == BATCH_COMMANDS;
        if !is_stream && !WRITES.contains(&request.uri().path()) {
            return Either::Left(self.service.call(request));
        }
        let slot = AdmissionSlot::default();
        if is_stream {
            request.extensions_mut().insert(slot.clone());
        }
        let gated = |body| Body::new(GatedBody::new(body, self.store.clone(), slot.clone()));
        let answer = self.service.call(request.map(gated));
        // A single call keeps its admission until it is answered.
        Either::Right(answer.inspect(move |_| drop(slot)).boxed())
    }
}

/// The body of a request, which stops within the head of each large message.
struct GatedBody {
    body: Body,
    store: StoreHandle,
    slot: AdmissionSlot,
    framing: Framing,
    /// Received bytes that `framing` has not seen yet.
    rest: Bytes,
    /// The wait of a large message, and the last byte of its head: tonic allocates the memory for
    /// a message as soon as it has the whole head.
    admitting: Option<(BoxFuture<'static, Admission>, Bytes)>,
}

impl GatedBody {
    fn new(body: Body, store: StoreHandle, slot: AdmissionSlot) -> Self {
        Self { body, store, slot, framing: Framing::default(), rest: Bytes::new(), admitting: None }
    }
}

impl HttpBody for GatedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        // tonic asks for more bytes only when it has handed on all whole messages, so the slot
        // belongs to the next message that the service gets.
        if let Some((admitting, last_byte)) = &mut this.admitting {
            this.slot.replace(Some(ready!(admitting.poll_unpin(context))));
            let frame = Frame::data(std::mem::take(last_byte));
            this.admitting = None;
            return Poll::Ready(Some(Ok(frame)));
        }
        if this.rest.is_empty() {
            match ready!(Pin::new(&mut this.body).poll_frame(context)) {
                Some(Ok(frame)) if frame.is_data() => {
                    this.rest = frame.into_data().unwrap_or_default();
                }
                other => return Poll::Ready(other),
            }
        }
        let passed = match this.framing.until_large(&this.rest) {
            None => std::mem::take(&mut this.rest),
            Some(LargeMessage { head_end, bytes }) => {
                let store = this.store.clone();
                let admit = async move { store.memory().admit(bytes, store.runtime()).await };
                let mut passed = this.rest.split_to(head_end);
                this.admitting = Some((admit.boxed(), passed.split_off(head_end - 1)));
                passed
            }
        };
        Poll::Ready(Some(Ok(Frame::data(passed))))
    }
}

/// The position within a sequence of gRPC messages.
#[derive(Default)]
struct Framing {
    /// Bytes that the current message still lacks.
    missing: usize,
    head: [u8; HEAD_BYTES],
    head_len: usize,
}

/// A large message that begins in a piece of a body.
#[derive(Debug, PartialEq, Eq)]
struct LargeMessage {
    /// The offset behind its head.
    head_end: usize,
    bytes: usize,
}

impl Framing {
    /// Advances over `data`, but not past the head of a large message.
    fn until_large(&mut self, data: &[u8]) -> Option<LargeMessage> {
        let mut at = 0;
        loop {
            let skipped = self.missing.min(data.len() - at);
            self.missing -= skipped;
            at += skipped;
            self.head[self.head_len] = *data.get(at)?;
            self.head_len = (self.head_len + 1) % HEAD_BYTES;
            at += 1;
            if self.head_len == 0 {
                let [_, length @ ..] = self.head;
                self.missing = u32::from_be_bytes(length) as usize;
                if self.missing >= LARGE_BYTES {
                    return Some(LargeMessage { head_end: at, bytes: self.missing });
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_messages_are_found_however_the_body_is_cut() {
        let mut body = Vec::new();
        let mut expected = Vec::new();
        for bytes in [3, LARGE_BYTES, 0, LARGE_BYTES - 1, LARGE_BYTES + 7] {
            body.push(0);
            body.extend_from_slice(&(bytes as u32).to_be_bytes());
            if bytes >= LARGE_BYTES {
                expected.push(LargeMessage { head_end: body.len(), bytes });
            }
            body.resize(body.len() + bytes, 0xff);
        }
        for piece_bytes in [1, 2, 7, 16 << 10, body.len()] {
            let mut framing = Framing::default();
            let mut found = Vec::new();
            let mut offset = 0;
            for mut piece in body.chunks(piece_bytes) {
                while let Some(LargeMessage { head_end, bytes }) = framing.until_large(piece) {
                    offset += head_end;
                    piece = &piece[head_end..];
                    found.push(LargeMessage { head_end: offset, bytes });
                }
                offset += piece.len();
            }
            assert_eq!(found, expected, "pieces of {piece_bytes} bytes");
        }
    }
}
