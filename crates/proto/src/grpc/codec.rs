//! Messages between their own type and the bytes of a body.

use std::any::Any;

use prost::Message;
use tonic::Status;
use tonic::codec::{self, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic_prost::ProstDecoder;

/// A message that was read, of the type that its reader expects.
pub(super) struct Incoming(Box<dyn Any + Send + Sync>);

impl Incoming {
    /// Reads a message of the type `M`.
    pub(super) fn read<M: Message + Default + 'static>(
        buffer: &mut DecodeBuf<'_>,
    ) -> Result<Option<Self>, Status> {
        let message = read::<M>(buffer)?;
        Ok(message.map(|message| Self(Box::new(message))))
    }

    /// The message. It was read as an `M`.
    pub(super) fn typed<M: 'static>(self) -> M {
        *self.0.downcast().expect("a message is read as the type of its call")
    }
}

/// A message of any type, to be written.
pub(super) struct Outgoing(Box<dyn Write>);

impl Outgoing {
    pub(super) fn new<M: Message + 'static>(message: M) -> Self {
        Self(Box::new(message))
    }
}

trait Write: Send + Sync {
    fn write(&self, buffer: &mut EncodeBuf<'_>);
}

impl<M: Message> Write for M {
    fn write(&self, buffer: &mut EncodeBuf<'_>) {
        // prost reserves nothing: a large message would be copied at each doubling of the buffer.
        buffer.reserve(self.encoded_len());
        self.encode_raw(buffer);
    }
}

/// Reads the message that a buffer holds. Its fields of the type `Bytes` share the buffer's memory.
pub(super) type Read<M> = fn(&mut DecodeBuf<'_>) -> Result<Option<M>, Status>;

/// See [`Read`].
pub(super) fn read<M: Message + Default>(buffer: &mut DecodeBuf<'_>) -> Result<Option<M>, Status> {
    ProstDecoder::default().decode(buffer)
}

/// Reads messages as `M`, which may be [`Incoming`], and writes messages of any type.
pub(super) struct Codec<M>(pub(super) Read<M>);

impl<M: Send + 'static> codec::Codec for Codec<M> {
    type Encode = Outgoing;
    type Decode = M;
    type Encoder = Writer;
    type Decoder = Self;

    fn encoder(&mut self) -> Writer {
        Writer
    }

    fn decoder(&mut self) -> Self {
        Self(self.0)
    }
}

impl<M> Decoder for Codec<M> {
    type Item = M;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<M>, Status> {
        (self.0)(buffer)
    }
}

/// The half of [`Codec`] that writes.
pub(super) struct Writer;

impl Encoder for Writer {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, message: Outgoing, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.0.write(buffer);
        Ok(())
    }
}
