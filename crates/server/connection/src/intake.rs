//! Large requests wait for memory before they are read, unpacked and decoded.
//!
//! ```text
//!   head ─ wait: length ─ gather ─ wait: unpacked length ─ unpack ─ weigh ─ wait: weight ─ parcel
//! ```
//!
//! gRPC puts the length of a message in front of it. Small messages pass on to tonic as they come.
//! The body of a call stops at the head of any other message until the node's
//! [`MemoryBudget`](node::memory::MemoryBudget) admits the message; meanwhile HTTP/2's flow
//! control keeps the rest at the client. So a client that writes large values as fast as it can
//! sees latency, and the node's memory stays bounded.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::BoxError;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::body::{Body, Frame};
use node::memory::COUNTED_BYTES;
use proto::{HEAD_BYTES, Parcel};
use tonic::Status;

use crate::message::{Call, Message};

/// The flags in the head of a message.
const PLAIN: u8 = 0;
const PACKED: u8 = 1;

/// The message that tonic gets in the place of a [`Parcel`].
const EMPTY_MESSAGE: Bytes = Bytes::from_static(&[0; HEAD_BYTES]);

/// The body of a request, without its large messages.
pub struct Intake<B> {
    body: B,
    call: Call,
    parcel: Parcel,
    /// Received bytes that are not passed on or gathered yet.
    rest: Bytes,
    stage: Stage,
}

enum Stage {
    /// At the head of a message, of which so many bytes have come.
    Head([u8; HEAD_BYTES], usize),
    /// Within a message that tonic reads, and that lacks so many bytes.
    Passing(usize),
    Admitting(BoxFuture<'static, Result<Box<Message>, Status>>),
    Gathering(Box<Message>),
    Opening(BoxFuture<'static, Result<(Bytes, bool), Status>>),
}

const AT_HEAD: Stage = Stage::Head([0; HEAD_BYTES], 0);

impl<B> Intake<B> {
    /// Wraps a request body from which nothing has been read yet.
    pub fn new(body: B, call: Call, parcel: Parcel) -> Self {
        Self { body, call, parcel, rest: Bytes::new(), stage: AT_HEAD }
    }

    /// Uses some of the received bytes, and returns those that go on to tonic.
    fn advance(&mut self) -> Option<Bytes> {
        match &mut self.stage {
            Stage::Head(_, 0) if small_messages(&self.rest) > 0 => {
                self.stage = Stage::Passing(small_messages(&self.rest));
                self.advance()
            }
            Stage::Head(head, filled) => {
                let part = self.rest.split_to(self.rest.len().min(HEAD_BYTES - *filled));
                head[*filled..][..part.len()].copy_from_slice(&part);
                *filled += part.len();
                let head = (*filled == HEAD_BYTES).then_some(*head)?;
                self.begin(head)
            }
            Stage::Passing(missing) => {
                let part = self.rest.split_to(self.rest.len().min(*missing));
                *missing -= part.len();
                if *missing == 0 {
                    self.stage = AT_HEAD;
                }
                Some(part)
            }
            Stage::Gathering(message) => {
                message.gather(&mut self.rest);
                None
            }
            Stage::Admitting(_) | Stage::Opening(_) => unreachable!("no bytes are read in a wait"),
        }
    }

    /// Begins the message of a head, or returns the head if the message is left to tonic. tonic
    /// also refuses a length or a flag that its server does not take.
    fn begin(&mut self, head: [u8; HEAD_BYTES]) -> Option<Bytes> {
        let (flag, length) = read_head(&head);
        let is_packed = flag == PACKED && self.call.is_gzip;
        let is_large = flag == PLAIN && length >= COUNTED_BYTES;
        match self.parcel.bytes_max().filter(|most| (is_packed || is_large) && length <= *most) {
            Some(bytes_max) => {
                let admit = Message::admit(self.call.clone(), length, is_packed, bytes_max);
                self.stage = Stage::Admitting(admit.boxed());
                None
            }
            None => {
                self.stage = if length == 0 { AT_HEAD } else { Stage::Passing(length) };
                Some(Bytes::copy_from_slice(&head))
            }
        }
    }

    /// Ends the waits of the current message. Returns what stands for a message that is complete.
    fn poll_waits(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        loop {
            match &mut self.stage {
                Stage::Admitting(admit) => {
                    let admitted = ready!(admit.poll_unpin(context));
                    self.stage = AT_HEAD;
                    self.stage = Stage::Gathering(admitted?);
                }
                Stage::Gathering(message) if message.is_whole() => {
                    if let Stage::Gathering(message) = std::mem::replace(&mut self.stage, AT_HEAD) {
                        self.stage = Stage::Opening(message.open().boxed());
                    }
                }
                Stage::Opening(open) => {
                    let opened = ready!(open.poll_unpin(context));
                    self.stage = AT_HEAD;
                    // tonic asks for more bytes only when it has handed on all whole messages, so
                    // the parcel belongs to the next message that tonic decodes.
                    let (message, is_heavy) = opened?;
                    self.parcel.put(message, is_heavy);
                    return Poll::Ready(Ok(Some(EMPTY_MESSAGE)));
                }
                _ => return Poll::Ready(Ok(None)),
            }
        }
    }
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin> Body for Intake<B> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Some(empty) = ready!(self.poll_waits(context))? {
                return Poll::Ready(Some(Ok(Frame::data(empty))));
            }
            if !self.rest.is_empty() {
                match self.advance() {
                    Some(passed) => return Poll::Ready(Some(Ok(Frame::data(passed)))),
                    None => continue,
                }
            }
            let frame = ready!(Pin::new(&mut self.body).poll_frame(context)).transpose();
            match frame.map_err(|error| Status::from_error(error.into()))? {
                Some(frame) if frame.is_data() => self.rest = frame.into_data().unwrap_or_default(),
                _ if matches!(self.stage, Stage::Gathering(_) | Stage::Head(_, 1..)) => {
                    self.stage = AT_HEAD;
                    let cut = Status::internal("the request ends within a message");
                    return Poll::Ready(Some(Err(cut)));
                }
                end => return Poll::Ready(end.map(Ok)),
            }
        }
    }
}

fn read_head(head: &[u8; HEAD_BYTES]) -> (u8, usize) {
    let [flag, length @ ..] = *head;
    (flag, u32::from_be_bytes(length) as usize)
}

/// The bytes of the small, plain messages with which `data` begins. The last of them may end behind
/// `data`.
fn small_messages(data: &[u8]) -> usize {
    let mut end = 0;
    while let Some(head) = data.get(end..).and_then(<[u8]>::first_chunk)
        && let (PLAIN, length @ ..COUNTED_BYTES) = read_head(head)
    {
        end += HEAD_BYTES + length;
    }
    end
}

#[cfg(test)]
mod tests;
