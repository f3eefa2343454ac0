//! The answer to a call that took long: it says where the time went, and passes by here on its way.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use node::StoreHandle;
use node::metrics::calls::LongCall;

/// The answer's body. The call is told once: with the first piece, or when nobody reads any.
pub struct Answer {
    body: Body,
    store: StoreHandle,
    call: Option<LongCall>,
}

impl Answer {
    /// Wraps the response body of the slow `call`.
    pub fn new(body: Body, store: StoreHandle, call: LongCall) -> Self {
        Self { body, store, call: Some(call) }
    }

    fn tell(&mut self, first: Option<&Bytes>) {
        if let Some(call) = self.call.take() {
            self.store.metrics().long_call(call, first);
        }
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        self.tell(None);
    }
}

impl HttpBody for Answer {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        if let Poll::Ready(Some(Ok(frame))) = &polled
            && let Some(piece) = frame.data_ref()
        {
            self.tell(Some(piece));
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
