//! Messages between their own type and the bytes of a body.

use std::any::Any;

use bytes::{Buf, Bytes, BytesMut};
use prost::{DecodeError, Message};
use tokio::runtime::{Handle, RuntimeFlavor};
use tonic::codec::{self, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Response, Status};

use super::parcel::Parcel;

/// Copying so many bytes into fresh memory takes about five milliseconds.
const HEAVY_BYTES: usize = 8 << 20;

/// Runs `work` on this thread. If the work `is_heavy`, the thread first hands its other tasks and
/// the sockets to a new thread, and the rest of the current poll holds up nobody either.
fn run<T>(is_heavy: bool, work: impl FnOnce() -> T) -> T {
    let has_threads = |handle: Handle| handle.runtime_flavor() == RuntimeFlavor::MultiThread;
    match is_heavy && Handle::try_current().is_ok_and(has_threads) {
        true => run_aside(work),
        false => work(),
    }
}

/// Behind a pointer, so that tokio's part is compiled once and not for each type of message.
fn run_aside<T>(work: impl FnOnce() -> T) -> T {
    let (mut work, mut result) = (Some(work), None);
    let once: &mut dyn FnMut() = &mut || result = work.take().map(|work| work());
    tokio::task::block_in_place(once);
    result.expect("the work has run")
}

/// A message that was read, of the type that its reader expects.
pub(super) struct Incoming(Box<dyn Any + Send + Sync>);

impl Incoming {
    /// Reads a message of the type `M`.
    pub(super) fn read<M: Message + Default + 'static>(bytes: Bytes) -> Result<Self, DecodeError> {
        Ok(Self(Box::new(read::<M>(bytes)?)))
    }

    /// The message. It was read as an `M`.
    pub(super) fn typed<M: 'static>(self) -> M {
        *self.0.downcast().expect("a message is read as the type of its call")
    }
}

/// The length of a reply that is encoded while other calls go on, as an extension of its response.
#[derive(Clone, Copy, Debug)]
pub struct HeavyReply(pub usize);

/// A message of any type, to be written, and its length.
pub(super) struct Outgoing(Box<dyn Write>, usize);

impl Outgoing {
    pub(super) fn new<M: Message + 'static>(message: M) -> Self {
        let bytes = message.encoded_len();
        Self(Box::new(message), bytes)
    }

    /// A single reply. A heavy reply carries its size as a [`HeavyReply`].
    pub(super) fn reply<M: Message + 'static>(response: Response<M>) -> Response<Self> {
        let mut response = response.map(Self::new);
        if let bytes @ HEAVY_BYTES.. = response.get_ref().len() {
            response.extensions_mut().insert(HeavyReply(bytes));
        }
        response
    }

    /// The length of the encoded message.
    pub(super) fn len(&self) -> usize {
        self.1
    }

    /// Appends the message, whose [`len`](Self::len) is `bytes`.
    pub(super) fn write(&self, bytes: usize, buffer: &mut BytesMut) {
        run(bytes >= HEAVY_BYTES, || self.0.append(buffer));
    }
}

trait Write: Send + Sync {
    fn write(&self, buffer: &mut EncodeBuf<'_>);
    fn append(&self, buffer: &mut BytesMut);
}

impl<M: Message> Write for M {
    fn write(&self, buffer: &mut EncodeBuf<'_>) {
        self.encode_raw(buffer);
    }

    fn append(&self, buffer: &mut BytesMut) {
        self.encode_raw(buffer);
    }
}

/// Reads a message. Its fields of the type `Bytes` share the memory of the encoded message.
pub(super) type Read<M> = fn(Bytes) -> Result<M, DecodeError>;

/// See [`Read`].
pub(super) fn read<M: Message + Default>(bytes: Bytes) -> Result<M, DecodeError> {
    M::decode(bytes)
}

/// Reads messages as `M`, which may be [`Incoming`], and writes messages of any type.
pub(super) struct Codec<M> {
    read: Read<M>,
    parcel: Option<Parcel>,
}

impl<M> Codec<M> {
    pub(super) fn new(read: Read<M>) -> Self {
        Self { read, parcel: None }
    }

    /// Takes the messages that the host puts into `parcel`.
    pub(super) fn with(self, parcel: Option<Parcel>) -> Self {
        Self { parcel, ..self }
    }
}

impl<M: Send + 'static> codec::Codec for Codec<M> {
    type Encode = Outgoing;
    type Decode = M;
    type Encoder = Writer;
    type Decoder = Self;

    fn encoder(&mut self) -> Writer {
        Writer
    }

    fn decoder(&mut self) -> Self {
        Self { read: self.read, parcel: self.parcel.take() }
    }
}

impl<M> Decoder for Codec<M> {
    type Item = M;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<M>, Status> {
        let parcel = self.parcel.as_ref().filter(|_| !buffer.has_remaining());
        let in_buffer = || (buffer.copy_to_bytes(buffer.remaining()), false);
        let (bytes, is_heavy) = parcel.and_then(Parcel::take).unwrap_or_else(in_buffer);
        // gRPC prescribes INTERNAL for a message that does not decode.
        let message = run(is_heavy, || (self.read)(bytes));
        message.map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}

/// The half of [`Codec`] that writes.
pub(super) struct Writer;

impl Encoder for Writer {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, message: Outgoing, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        // prost reserves nothing: a large message would be copied at each doubling of the buffer.
        let bytes = message.len();
        buffer.reserve(bytes);
        run(bytes >= HEAVY_BYTES, || message.0.write(buffer));
        Ok(())
    }
}
