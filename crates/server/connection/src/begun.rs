//! The first bytes of a request, kept for the log should the request turn out to be slow.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};

/// Where they are kept.
#[derive(Clone, Default)]
pub struct Begun(Arc<OnceLock<Bytes>>);

impl Begun {
    /// The same body, of which the first piece is kept as well.
    pub fn watch<B>(&self, body: B) -> Watched<B> {
        Watched { body, begun: self.clone() }
    }

    /// The first piece of the body, if a piece has arrived.
    pub fn get(&self) -> Option<&Bytes> {
        self.0.get()
    }
}

/// A request's body.
pub struct Watched<B> {
    body: B,
    begun: Begun,
}

impl<B: Body<Data = Bytes> + Unpin> Body for Watched<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        if let Poll::Ready(Some(Ok(frame))) = &polled
            && let Some(piece) = frame.data_ref()
        {
            // The first one stays.
            let _ = self.begun.0.set(piece.clone());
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
