//! Large requests go past tonic's buffer.
//!
//! tonic reads all messages of a stream into one buffer, which never shrinks: a stream would keep
//! the memory of its largest message for life. So the host may read a message by itself, put the
//! message into the call's [`Parcel`], and hand tonic an empty message in its place.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

/// The place for the next message of a call, an extension of its request. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Parcel(Arc<Mutex<Contents>>);

#[derive(Debug, Default)]
struct Contents {
    bytes_max: Option<usize>,
    message: Option<(Bytes, bool)>,
}

impl Parcel {
    /// The largest message that the call's server takes. `None`: nobody looks into this parcel, as
    /// when the call is forwarded.
    pub fn bytes_max(&self) -> Option<usize> {
        self.contents().bytes_max
    }

    /// Lets `message` stand for the next empty message. A message that `is_heavy` takes long to
    /// decode.
    pub fn put(&self, message: Bytes, is_heavy: bool) {
        self.contents().message = Some((message, is_heavy));
    }

    pub(super) fn expect(&self, bytes_max: usize) {
        self.contents().bytes_max = Some(bytes_max);
    }

    pub(super) fn take(&self) -> Option<(Bytes, bool)> {
        self.contents().message.take()
    }

    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
