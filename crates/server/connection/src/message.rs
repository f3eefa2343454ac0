//! A large or packed message of a request, from its head until it may be decoded.

use std::io::Read;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use flate2::bufread::GzDecoder;
use hyper::Uri;
use node::memory::{ADMITTED_BYTES, Admission, AdmissionSlot};
use proto::weight::WEIGHTS;
use tonic::Status;

use crate::BATCH_COMMANDS;
use crate::memory::Memory;
use crate::thinning::{SPARE_BYTES, Thinning};

/// The calls between stores. Writes hold their memory until these messages have arrived, so these
/// messages wait for none; the transport bounds them.
const BETWEEN_STORES: [&str; 3] =
    ["/tikvpb.Tikv/Raft", "/tikvpb.Tikv/BatchRaft", "/tikvpb.Tikv/Snapshot"];

/// A lighter message waits for no memory beside that of its bytes: a full batch of small commands.
const FREE_WEIGHT: u64 = 1 << 20;

/// Weighing or decoding a heavier message, or unpacking more bytes, takes over a millisecond, and
/// is kept away from the threads of the network.
const HEAVY_WEIGHT: u64 = 4 << 20;
const HEAVY_PACKED_BYTES: usize = 256 << 10;

/// The state that the messages of a call share. Cheap to clone.
#[derive(Clone)]
pub struct Call {
    /// The memory account of the call's connection.
    pub memory: Arc<Memory>,
    /// Names the gRPC method.
    pub uri: Uri,
    /// Compressed messages of this call use gzip.
    pub is_gzip: bool,
    /// Hands the admission of a message over to the service.
    pub slot: AdmissionSlot,
}

pub(crate) struct Message {
    call: Call,
    bytes: Vec<u8>,
    /// Bytes that have not arrived yet.
    missing: usize,
    thinning: Option<Thinning>,
    is_packed: bool,
    /// The longest message that the call's server takes, unpacked.
    bytes_max: usize,
    admission: Option<Admission>,
}

impl Message {
    /// Waits until a message of `length` bytes may be read.
    pub(crate) async fn admit(
        call: Call,
        length: usize,
        is_packed: bool,
        bytes_max: usize,
    ) -> Result<Box<Self>, Status> {
        // A service that leaves the admission in the slot is done with its last message.
        call.slot.replace(None);
        // A quarter of a request's memory is left for the weight of a batch.
        let room = usize::try_from(call.memory.budget.request_max() / 4 * 3).unwrap_or(usize::MAX);
        // Writes lie in memory four times until they are applied, and all commands of a batch may
        // be writes: together they get an eighth of the node's limit.
        let together = room / 3 * 2;
        let is_thinned = length > together && !is_packed && call.uri.path() == BATCH_COMMANDS;
        let thinning = is_thinned.then(|| Thinning::new(room, together));
        let kept = if is_thinned { length.min(room + SPARE_BYTES) } else { length };
        let (bytes, missing) = (Vec::new(), length);
        let mut message = Box::new(Self {
            call,
            bytes,
            missing,
            thinning,
            is_packed,
            bytes_max,
            admission: None,
        });
        message.reach(kept as u64).await?;
        message.bytes.reserve_exact(kept);
        Ok(message)
    }

    /// Takes the bytes of this message from the front of `received`.
    pub(crate) fn gather(&mut self, received: &mut Bytes) {
        let piece = &received[..received.len().min(self.missing)];
        match &mut self.thinning {
            Some(thinning) => thinning.take(piece, &mut self.bytes),
            None => self.bytes.extend_from_slice(piece),
        }
        self.missing -= piece.len();
        received.advance(piece.len());
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.missing == 0
    }

    /// Waits until the message may be decoded. Returns its plain bytes, and whether decoding them
    /// takes long.
    pub(crate) async fn open(mut self: Box<Self>) -> Result<(Bytes, bool), Status> {
        let mut bytes = Bytes::from(std::mem::take(&mut self.bytes));
        if let (Some(thinning), Some(admission)) = (self.thinning.take(), &mut self.admission) {
            let most = self.call.memory.budget.request_max();
            admission.left_out = thinning.finish().ok_or_else(|| too_large(most))?;
        }
        if self.is_packed {
            bytes = self.unpack(bytes).await?;
        }
        let (uri, message) = (self.call.uri.clone(), bytes.clone());
        let weigh = move |most| WEIGHTS.weigh(uri.path(), &message, most);
        let mut weight = weigh(HEAVY_WEIGHT);
        if weight > HEAVY_WEIGHT {
            let most = self.call.memory.budget.request_max();
            weight = aside(move || weigh(most)).await?;
        }
        if weight > FREE_WEIGHT {
            self.reach(bytes.len() as u64 + weight).await?;
        }
        self.call.slot.replace(self.admission.take());
        Ok((bytes, weight > HEAVY_WEIGHT))
    }

    async fn unpack(&mut self, packed: Bytes) -> Result<Bytes, Status> {
        // gzip ends with the length of the plain bytes (RFC 1952, ISIZE).
        let length = packed.last_chunk().map_or(0, |length| u32::from_le_bytes(*length) as usize);
        if length > self.bytes_max {
            let most = self.bytes_max;
            let text = format!("the request has {length} bytes unpacked, the limit is {most}");
            return Err(Status::resource_exhausted(text));
        }
        self.reach((packed.len() + length) as u64).await?;
        match packed.len() + length > HEAVY_PACKED_BYTES {
            true => aside(move || gunzip(&packed, length)).await?,
            false => gunzip(&packed, length),
        }
    }

    /// Waits until the message may take `bytes` in all.
    async fn reach(&mut self, bytes: u64) -> Result<(), Status> {
        let Memory { budget, runtime, .. } = &*self.call.memory;
        if bytes > budget.request_max() {
            return Err(too_large(budget.request_max()));
        }
        if bytes < ADMITTED_BYTES as u64 || BETWEEN_STORES.contains(&self.call.uri.path()) {
            return Ok(());
        }
        match &self.admission {
            Some(admission) => admission.reach(bytes).await,
            None => self.admission = Some(budget.admit(bytes as usize, runtime).await),
        }
        Ok(())
    }
}

fn too_large(bytes_max: u64) -> Status {
    Status::resource_exhausted(format!(
        "the request would take more than {bytes_max} bytes, a quarter of the node's \
         memory-limit: send fewer keys or smaller values at a time"
    ))
}

/// Unpacks no more than the `length` that was admitted.
fn gunzip(packed: &[u8], length: usize) -> Result<Bytes, Status> {
    let damaged = |why| Status::internal(format!("the request cannot be unpacked: {why}"));
    let mut plain = Vec::with_capacity(length + 1);
    let read = GzDecoder::new(packed).take(length as u64 + 1).read_to_end(&mut plain);
    match read.map_err(|error| damaged(error.to_string()))? == length {
        true => Ok(plain.into()),
        false => Err(damaged("its length is not the length that it names".to_owned())),
    }
}

async fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    tokio::task::spawn_blocking(work).await.map_err(|_| Status::unavailable("the node stops"))
}
