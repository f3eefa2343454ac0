//! Sends the small writes of one turn of a connection together.
//!
//! h2 writes and flushes each DATA frame of 256 bytes or more by itself, so a hundred events for a
//! hundred watches were a hundred system calls. Only the connection's task knows when a turn ends.
//!
//! Invariant: bytes are held back only during a turn of [`Cork::drive`]. Bytes that the stream does
//! not take at the end of a turn go before any later write, flush or shutdown.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::rest::Rest;

/// A larger write is worth its own system call, and is not copied.
const SMALL_BYTES_MAX: usize = 4 << 10;

/// No more than this is held back.
const HELD_BYTES_MAX: usize = 64 << 10;

/// A stream with a cork. A copy is the same stream.
pub struct Cork<S>(Arc<Mutex<Corked<S>>>);

struct Corked<S> {
    stream: S,
    is_in_turn: bool,
    held: Vec<u8>,
    /// How many of the held bytes the stream has taken.
    sent: usize,
    /// Whether a flush was answered, and has not reached the stream yet.
    owes_flush: bool,
}

impl<S> Clone for Cork<S> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<S> Cork<S> {
    /// Wraps `stream`. Writes pass through until [`Cork::drive`] runs.
    pub fn new(stream: S) -> Self {
        let held = Vec::new();
        let corked = Corked { stream, is_in_turn: false, held, sent: 0, owes_flush: false };
        Self(Arc::new(Mutex::new(corked)))
    }

    fn lock(&self) -> MutexGuard<'_, Corked<S>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<S: AsyncWrite + Unpin> Cork<S> {
    /// Runs the connection that uses a copy of this stream. The end of the connection waits for no
    /// held bytes, since the peer may have stopped reading.
    pub async fn drive<F: Future>(&self, mut connection: Pin<&mut F>) -> io::Result<F::Output> {
        let rest = Rest::new();
        poll_fn(|context| {
            ready!(rest.poll_end(context));
            self.lock().is_in_turn = true;
            let ended = connection.as_mut().poll(context);
            let mut corked = self.lock();
            if !corked.held.is_empty() {
                rest.begin();
            }
            match corked.poll_end_turn(context) {
                Poll::Ready(Err(error)) if ended.is_pending() => Poll::Ready(Err(error)),
                _ => ended.map(Ok),
            }
        })
        .await
    }
}

impl<S: AsyncWrite + Unpin> Corked<S> {
    fn poll_end_turn(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_in_turn = false;
        ready!(self.poll_send_held(context))?;
        if self.owes_flush {
            ready!(Pin::new(&mut self.stream).poll_flush(context))?;
            self.owes_flush = false;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_send_held(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.sent < self.held.len() {
            let rest = &self.held[self.sent..];
            match ready!(Pin::new(&mut self.stream).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                taken => self.sent += taken,
            }
        }
        // An idle connection keeps no buffer.
        (self.held, self.sent) = (Vec::new(), 0);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Cork<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.lock().stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Cork<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut corked = self.lock();
        let bytes = parts.iter().map(|part| part.len()).sum();
        let is_held = corked.is_in_turn && bytes <= SMALL_BYTES_MAX;
        if !is_held || corked.held.len() + bytes > HELD_BYTES_MAX {
            ready!(corked.poll_send_held(context))?;
        }
        if !is_held {
            return Pin::new(&mut corked.stream).poll_write_vectored(context, parts);
        }
        corked.held.reserve(SMALL_BYTES_MAX);
        parts.iter().for_each(|part| corked.held.extend_from_slice(part));
        Poll::Ready(Ok(bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut corked = self.lock();
        corked.owes_flush = true;
        if corked.is_in_turn { Poll::Ready(Ok(())) } else { corked.poll_end_turn(context) }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut corked = self.lock();
        ready!(corked.poll_end_turn(context))?;
        Pin::new(&mut corked.stream).poll_shutdown(context)
    }

    fn is_write_vectored(&self) -> bool {
        self.lock().stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use base::Prng;
    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn small_writes_leave_together_when_the_turn_ends() {
        let (near, mut far) = duplex(1 << 20);
        let cork = Cork::new(near);
        let mut stream = cork.clone();
        let mut came = [0; 16];
        let connection = async {
            for frame in [b"one", b"two"] {
                stream.write_all(frame).await.unwrap();
                stream.flush().await.unwrap();
            }
            assert!(far.read(&mut came).now_or_never().is_none());
            far.read(&mut came).await.unwrap()
        };
        let count = cork.drive(pin!(connection)).await.unwrap();
        assert_eq!(&came[..count], b"onetwo");

        // As after an upgrade.
        stream.write_all(b"three").await.unwrap();
        assert_eq!(far.read(&mut came).now_or_never().unwrap().unwrap(), 5);
    }

    #[tokio::test]
    async fn writes_of_any_size_reach_a_slow_reader_whole_and_in_order() {
        for seed in 0..20 {
            let mut prng = Prng::new(seed);
            let (near, mut far) = duplex(1 + prng.below(10_000) as usize);
            let sizes: Vec<_> = (0..200).map(|_| prng.below(5_000) as usize).collect();
            let frames: Vec<_> = (0..).zip(sizes).map(|(i, size)| vec![i as u8; size]).collect();
            let cork = Cork::new(near);
            let writer = async {
                let mut stream = cork.clone();
                let connection = async {
                    for frame in &frames {
                        stream.write_all(frame).await.unwrap();
                        assert!(cork.lock().held.len() <= HELD_BYTES_MAX);
                    }
                    stream.shutdown().await.unwrap();
                };
                cork.drive(pin!(connection)).await.unwrap();
            };
            let mut came = Vec::new();
            tokio::join!(writer, far.read_to_end(&mut came)).1.unwrap();
            assert!(came == frames.concat(), "seed {seed}");
        }
    }
}
