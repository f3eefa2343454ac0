//! The calls between stores: `Raft`, `BatchRaft` and `Snapshot` of `tikvpb.Tikv`, and the wire,
//! which carries the batches of `BatchRaft`.
//!
//! ```text
//!   BatchRaft ── cluster? ── each message: store? sense? ── credit ──> mailbox of the store thread
//!   Snapshot  ── cluster? ── one of few at once? ── files to disk, checked ── message ──> mailbox
//! ```
//!
//! A stream of messages is answered when it ends, and ends when the caller goes, this node stops or
//! something is wrong:
//!
//! | error | status |
//! | --- | --- |
//! | no cluster id in the metadata, or none that is a number | INVALID_ARGUMENT |
//! | another cluster's | FAILED_PRECONDITION |
//! | a message for another store | INVALID_ARGUMENT |
//! | too many snapshots at once | RESOURCE_EXHAUSTED |
//! | the same snapshot is being received already | ABORTED |
//! | the snapshot's files are not what the message promises | DATA_LOSS |
//! | the disk here | UNAVAILABLE |
//!
//! A message that makes no sense is counted and skipped: what is behind it may be fine.
//!
//! Bound: messages that the store thread has not looked at yet hold a credit of their size. With
//! none left the stream is not read from, and what the caller cannot send it drops.

use std::sync::Arc;
use std::time::Duration;

use base::{ClusterId, StoreId};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt};
use node::memory::{COUNTED_BYTES, MemoryBudget};
use node::metrics::Metrics;
use node::network::{caller_in, check_cluster};
use prost::Message;
use proto::raft_serverpb::{self, Done, SnapshotChunk};
use proto::tikvpb::BatchRaftMessage;
use proto::tikvpb::tikv_server::Tikv;
use proto::weight::WEIGHTS;
use raft::Body;
use store::snapshot::{SnapshotDir, SnapshotError};
use store::{
    RaftMessage, ShardConfig, ShardInput, alive_from_proto, credit_from_proto,
    raft_message_from_proto, receiver_of,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Response, Status, Streaming};

use crate::{Callers, Frames, GATHERING_TURNS, Inbox, Offer, weight};

/// The call whose messages a wire carries.
const BATCH_RAFT: &str = "/tikvpb.Tikv/BatchRaft";

/// Chunks of one snapshot between the network and the disk.
const CHUNKS_WAITING_MAX: usize = 2;

/// The sender of a snapshot must send the next chunk within this time.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

type Messages = Vec<raft_serverpb::RaftMessage>;

/// The messages of a caller.
trait Batches: Stream<Item = Result<Messages, Status>> + Unpin {}

impl<S: Stream<Item = Result<Messages, Status>> + Unpin> Batches for S {}

/// How much may be on its way in.
#[derive(Clone, Copy, Debug)]
pub struct RaftLimits {
    /// Messages that the store thread has not looked at yet may have this size together, about.
    pub waiting_kib_max: u32,
    /// Snapshots that are received at once, from all stores.
    pub snapshots_max: usize,
}

impl Default for RaftLimits {
    fn default() -> Self {
        // A slot per credit, plus a slot for the placement driver's snapshot, which needs no
        // credit.
        let snapshots_max = ShardConfig::default().snapshots_in_max + 1;
        Self { waiting_kib_max: 64 << 10, snapshots_max }
    }
}

/// The dependencies of the service.
pub struct RaftParts {
    /// The cluster that this store belongs to.
    pub cluster_id: ClusterId,
    /// This store.
    pub store_id: StoreId,
    /// Where received messages go.
    pub inbox: Arc<dyn Inbox>,
    /// Where the files of snapshots go.
    pub snapshots: SnapshotDir,
    /// Where received messages are counted.
    pub metrics: Arc<Metrics>,
    /// The node's budget, from which large messages take their memory.
    pub memory: MemoryBudget,
    /// Records the addresses of calling stores.
    pub callers: Callers,
    /// Streams end when it turns true.
    pub closed: watch::Receiver<bool>,
    /// Bounds on incoming messages and snapshots.
    pub limits: RaftLimits,
}

/// The receiving end of the other stores' transports. Cheap to clone.
#[derive(Clone)]
pub struct RaftService {
    parts: Arc<RaftParts>,
    /// In KiB.
    credit: Arc<Semaphore>,
    /// The turns of large frames that are still arriving, on all wires.
    gathering: Arc<Semaphore>,
    receiving: Arc<Semaphore>,
}

impl RaftService {
    /// All streams of the service share the limits of `parts`.
    pub fn new(parts: RaftParts) -> Self {
        let credit = Arc::new(Semaphore::new(parts.limits.waiting_kib_max as usize));
        let receiving = Arc::new(Semaphore::new(parts.limits.snapshots_max));
        let gathering = Arc::new(Semaphore::new(GATHERING_TURNS));
        Self { parts: Arc::new(parts), credit, gathering, receiving }
    }

    /// Takes the messages of a caller that has asked for a wire.
    pub async fn serve_wire(&self, offer: Offer) {
        let decode = |frame: Result<Bytes, Status>| self.decode(frame?);
        let take =
            async |metadata, frames: Frames<'_>| self.serve(&metadata, frames.map(decode)).await;
        offer.serve(self.parts.memory.request_max(), &self.gathering, take).await;
    }

    fn decode(&self, frame: Bytes) -> Result<Messages, Status> {
        let most = self.parts.memory.request_max();
        if frame.len() >= COUNTED_BYTES && WEIGHTS.weigh(BATCH_RAFT, &frame, most) > most {
            let text = format!("a batch of messages would take more than {most} bytes");
            return Err(Status::resource_exhausted(text));
        }
        let batch = BatchRaftMessage::decode(frame);
        batch.map(|batch| batch.msgs).map_err(|error| Status::internal(error.to_string()))
    }

    async fn serve(&self, metadata: &MetadataMap, batches: impl Batches) -> Result<(), Status> {
        self.check_cluster(metadata)?;
        let _caller = self.parts.callers.enter(metadata);
        let mut closed = self.parts.closed.clone();
        tokio::select! {
            biased;
            _ = closed.wait_for(|closed| *closed) => Err(stopping()),
            taken = self.take_all(batches) => taken,
        }
    }

    async fn take_all(&self, mut batches: impl Batches) -> Result<(), Status> {
        let mut is_first_refusal = true;
        while let Some(batch) = batches.try_next().await? {
            let (messages, bytes) = self.sort(batch, &mut is_first_refusal)?;
            if !messages.is_empty() {
                self.parts.inbox.messages(messages, self.credit(bytes).await);
            }
        }
        Ok(())
    }

    /// The messages that make sense, and their size.
    fn sort(
        &self,
        messages: Messages,
        is_first_refusal: &mut bool,
    ) -> Result<(Vec<RaftMessage>, usize), Status> {
        let counters = self.parts.metrics.transport();
        let mut sound = Vec::with_capacity(messages.len());
        let mut bytes = 0;
        for message in messages {
            self.check_store(&message)?;
            if let Some(alive) = alive_from_proto(&message) {
                self.parts.inbox.tell(ShardInput::Alive(alive));
                continue;
            }
            if let Some(credit) = credit_from_proto(&message) {
                self.parts.inbox.tell(ShardInput::Credit(credit));
                continue;
            }
            let refusal = match raft_message_from_proto(message) {
                Ok(message) if matches!(message.message.body, Body::Snapshot { .. }) => {
                    "a snapshot without its files".to_owned()
                }
                Ok(message) => {
                    bytes += weight(&message);
                    sound.push(message);
                    continue;
                }
                Err(error) => error.to_string(),
            };
            counters.refused.add(1);
            if std::mem::take(is_first_refusal) {
                tracing::warn!("another store sends what makes no sense: {refusal}");
            }
        }
        counters.received.add(sound.len());
        counters.received_bytes.add(bytes);
        Ok((sound, bytes))
    }

    async fn credit(&self, bytes: usize) -> OwnedSemaphorePermit {
        let kib = u32::try_from(bytes.div_ceil(1 << 10)).unwrap_or(u32::MAX);
        let kib = kib.min(self.parts.limits.waiting_kib_max);
        let credit = self.credit.clone().acquire_many_owned(kib).await;
        credit.expect("the semaphore is never closed")
    }

    /// Whether the caller is of this cluster.
    fn check_cluster(&self, metadata: &MetadataMap) -> Result<(), Status> {
        check_cluster(self.parts.cluster_id, metadata).inspect_err(|_| {
            if let Some((_, address)) = caller_in(metadata) {
                self.parts.callers.suspect(address);
            }
        })
    }

    fn check_store(&self, message: &raft_serverpb::RaftMessage) -> Result<(), Status> {
        let ours = self.parts.store_id;
        match receiver_of(message) {
            Some(theirs) if theirs != ours => {
                let text = format!("a message for store {theirs}, but this is store {ours}");
                Err(Status::invalid_argument(text))
            }
            // A message for nobody makes no sense; that is for the next check to say.
            _ => Ok(()),
        }
    }

    async fn receive(&self, chunks: &mut Streaming<SnapshotChunk>) -> Result<Done, Status> {
        let head = next_chunk(chunks).await?.and_then(|chunk| chunk.message);
        let head = head.ok_or_else(|| Status::invalid_argument("a snapshot without a message"))?;
        self.check_store(&head)?;
        let message = raft_message_from_proto(head)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let Body::Snapshot { snapshot, .. } = &message.message.body else {
            return Err(Status::invalid_argument("a message of another kind than Snapshot"));
        };
        let region = message.region_id;
        let pos = snapshot.pos;
        match self.receive_files(message, chunks).await {
            Ok(()) => Ok(Done {}),
            Err(Received::Cut(status)) => {
                tracing::warn!(%region, %pos, error = status.message(), "a snapshot was cut off");
                Err(status)
            }
            Err(Received::Refused(error)) => {
                tracing::warn!(%region, %pos, %error, "a snapshot was not received");
                Err(Status::new(code_of(&error), error.to_string()))
            }
        }
    }

    /// Passes chunks to a thread that may block on the disk. If this future ends early, the thread
    /// ends too, unless the thread already has the whole snapshot.
    async fn receive_files(
        &self,
        message: RaftMessage,
        chunks: &mut Streaming<SnapshotChunk>,
    ) -> Result<(), Received> {
        let parts = self.parts.clone();
        let (pieces, waiting) = mpsc::channel(CHUNKS_WAITING_MAX);
        let writing = tokio::task::spawn_blocking(move || parts.write_files(message, waiting));
        loop {
            let (piece, is_end) = match next_chunk(chunks).await.map_err(Received::Cut)? {
                Some(chunk) => (Piece::Data(chunk.data), false),
                None => (Piece::End, true),
            };
            if let Piece::Data(data) = &piece {
                self.parts.metrics.transport().snapshot_bytes.add(data.len());
            }
            // If nobody takes it the writer has failed, and says why.
            if pieces.send(piece).await.is_err() || is_end {
                break;
            }
        }
        drop(pieces);
        match writing.await {
            Ok(written) => written.map_err(Received::Refused),
            Err(error) => Err(Received::Cut(Status::internal(error.to_string()))),
        }
    }
}

#[tonic::async_trait]
impl Tikv for RaftService {
    async fn raft(
        &self,
        request: Request<Streaming<raft_serverpb::RaftMessage>>,
    ) -> Result<Response<Done>, Status> {
        let (metadata, _, messages) = request.into_parts();
        self.serve(&metadata, messages.map_ok(|message| vec![message])).await?;
        Ok(Response::new(Done {}))
    }

    async fn batch_raft(
        &self,
        request: Request<Streaming<BatchRaftMessage>>,
    ) -> Result<Response<Done>, Status> {
        let (metadata, _, batches) = request.into_parts();
        self.serve(&metadata, batches.map_ok(|batch| batch.msgs)).await?;
        Ok(Response::new(Done {}))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<Done>, Status> {
        self.check_cluster(request.metadata())?;
        let Ok(_receiving) = self.receiving.try_acquire() else {
            return Err(Status::resource_exhausted("too many snapshots at once"));
        };
        let mut chunks = request.into_inner();
        let mut closed = self.parts.closed.clone();
        tokio::select! {
            done = self.receive(&mut chunks) => done.map(Response::new),
            _ = closed.wait_for(|closed| *closed) => Err(stopping()),
        }
    }
}

impl RaftParts {
    /// Writes what comes, and hands the message over once all of it is here: the caller may be gone
    /// by then, and files of which nobody knows would stay.
    fn write_files(
        &self,
        message: RaftMessage,
        mut waiting: mpsc::Receiver<Piece>,
    ) -> Result<(), SnapshotError> {
        let Body::Snapshot { snapshot, .. } = &message.message.body else { return Ok(()) };
        let region = message.region_id;
        let pos = snapshot.pos;
        match self.snapshots.writer(region, snapshot) {
            Ok(mut writer) => loop {
                match waiting.blocking_recv() {
                    Some(Piece::Data(data)) => writer.write(&data)?,
                    Some(Piece::End) => {
                        writer.finish()?;
                        break;
                    }
                    None => return Ok(()),
                }
            },
            // It came before, and the answer was lost.
            Err(SnapshotError::Taken { complete: true, .. }) => {}
            Err(error) => return Err(error),
        }
        tracing::info!(%region, %pos, store = %message.from.store_id, "snapshot received");
        self.metrics.transport().snapshots_received.add(1);
        self.inbox.tell(ShardInput::Message(message));
        Ok(())
    }
}

/// A message to the writer thread.
enum Piece {
    Data(Bytes),
    /// The caller has sent everything; without it the stream was cut.
    End,
}

/// Why a snapshot is not here.
enum Received {
    Cut(Status),
    Refused(SnapshotError),
}

async fn next_chunk(
    chunks: &mut Streaming<SnapshotChunk>,
) -> Result<Option<SnapshotChunk>, Status> {
    let next = tokio::time::timeout(CHUNK_TIMEOUT, chunks.message()).await;
    next.unwrap_or_else(|_| Err(Status::deadline_exceeded("no piece of the snapshot came")))
}

fn code_of(error: &SnapshotError) -> Code {
    match error {
        SnapshotError::Taken { .. } => Code::Aborted,
        error if error.is_damage() => Code::DataLoss,
        _ => Code::Unavailable,
    }
}

fn stopping() -> Status {
    Status::unavailable("the called node stops")
}
