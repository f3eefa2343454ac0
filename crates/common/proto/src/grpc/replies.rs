//! The body of a stream of replies.
//!
//! tonic's own body writes all replies into one buffer, which never shrinks. Here the buffer of a
//! large reply leaves with that reply, so an idle stream keeps no memory.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{BufMut, Bytes, BytesMut};
use http_body::{Body, Frame};
use tonic::Status;
use tonic::codegen::BoxStream;
use tonic::codegen::http::HeaderMap;

use super::HEAD_BYTES;
use super::codec::Outgoing;

/// Replies that are ready together share a frame up to this size, as in tonic.
const FRAME_BYTES: usize = 32 << 10;

/// The buffer grows by at least so much, and is kept up to [`KEPT_BYTES_MAX`].
const GROWTH_BYTES: usize = 8 << 10;
const KEPT_BYTES_MAX: usize = 256 << 10;

pub(super) struct Replies {
    /// `None` after the last reply.
    source: Option<BoxStream<Outgoing>>,
    buffer: BytesMut,
    /// The status of the call, from the last reply until the trailers are sent.
    end: Option<Status>,
}

impl Replies {
    pub(super) fn new(source: BoxStream<Outgoing>) -> Self {
        Self { source: Some(source), buffer: BytesMut::new(), end: None }
    }

    fn write(&mut self, reply: &Outgoing) -> Result<(), Status> {
        let bytes = reply.len();
        let too_long = |_| Status::resource_exhausted(format!("a reply of {bytes} bytes"));
        let length = u32::try_from(bytes).map_err(too_long)?;
        if self.buffer.capacity() - self.buffer.len() < HEAD_BYTES + bytes {
            self.buffer.reserve(GROWTH_BYTES.max(HEAD_BYTES + bytes));
        }
        self.buffer.put_u8(0);
        self.buffer.put_u32(length);
        reply.write(bytes, &mut self.buffer);
        Ok(())
    }

    fn take(&mut self) -> Bytes {
        match self.buffer.len() > KEPT_BYTES_MAX {
            true => std::mem::take(&mut self.buffer).freeze(),
            false => self.buffer.split().freeze(),
        }
    }
}

impl Body for Replies {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        while self.buffer.len() < FRAME_BYTES
            && let Some(source) = &mut self.source
            && let Poll::Ready(next) = source.as_mut().poll_next(context)
        {
            let end = match next {
                Some(reply) => reply.and_then(|reply| self.write(&reply)).err(),
                None => Some(Status::ok("")),
            };
            if end.is_some() {
                (self.source, self.end) = (None, end);
            }
        }
        if !self.buffer.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(self.take()))));
        }
        if self.source.is_some() {
            return Poll::Pending;
        }
        Poll::Ready(self.end.take().map(|status| {
            let mut trailers = HeaderMap::new();
            status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.source.is_none() && self.end.is_none()
    }
}
