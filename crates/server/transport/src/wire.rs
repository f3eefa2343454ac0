//! The wire: a connection of its own for the raft messages of one store to another.
//!
//! ```text
//!   caller ── GET /raft, Upgrade: pontoon-raft/1, cluster, caller ──► callee
//!          ◄─ 101 ─────────────────────────────────────────────────
//!          ── frames: `BatchRaftMessage` ─────────────────────────►
//!          ◄─ a last frame: why the callee ends, as text ──────────
//! ```
//!
//! A frame is its length in four bytes, big endian, and so many bytes. Both sides send an empty
//! frame now and then, as a sign of life: a machine that lost its power says nothing by itself.
//!
//! A gRPC stream passes each message through three tasks and HTTP/2's accounting. A frame is a
//! single system call, which the shard makes itself. TCP's window is the flow control.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Body;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt, future, stream};
use hyper::client::conn::http1;
use hyper::header::{CONNECTION, HOST, HeaderValue, UPGRADE};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use prost::Message;
use tokio::io::{AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_util::codec::{Decoder, FramedRead};
use tonic::Status;
use tonic::metadata::MetadataMap;

/// A change of the frames needs a new name: the callee then declines, and the caller uses gRPC.
const PROTOCOL: HeaderValue = HeaderValue::from_static("pontoon-raft/1");

/// The time between two signs of life.
pub(crate) const BEAT: Duration = Duration::from_secs(2);

/// A caller gives up a callee after so many beats without a frame. Beats are counted rather than
/// seconds, so that a pause of the caller's own process is not blamed on the callee.
const CALLEE_SILENT_BEATS_MAX: u32 = 3;
pub(crate) const CALLEE_SILENCE_MAX: Duration = BEAT.saturating_mul(CALLEE_SILENT_BEATS_MAX);

/// A callee gives up a caller after so many beats without a frame. A caller's sign of life may
/// stand behind a large frame on a slow link.
const CALLER_SILENT_BEATS_MAX: u32 = 15;

/// A caller has so long to read why the callee ends.
const FAREWELL_TIMEOUT: Duration = Duration::from_secs(1);

/// Far above a batch, which ends with the message that takes it past a mebibyte.
const FRAME_BYTES_MAX: u64 = 256 << 20;

/// The large frames of all wires together may have the bytes of the largest request. A frame takes
/// its share of so many turns.
pub(crate) const GATHERING_TURNS: usize = 64;

/// A larger frame waits for its turn, and its buffer is given back afterwards.
const BUFFER_KEPT: usize = 2 << 20;

type Socket = TokioIo<Upgraded>;

pub(crate) type FrameReader = FramedRead<ReadHalf<Socket>, Framing>;

pub enum Piece {
    Frame(Bytes),
    /// A large frame of so many bytes follows, and has taken no memory yet.
    Announced(u64),
}

/// Cuts bytes into frames.
#[derive(Default)]
pub(crate) struct Framing {
    is_announced: bool,
}

impl Decoder for Framing {
    type Item = Piece;
    type Error = io::Error;

    fn decode(&mut self, bytes: &mut BytesMut) -> io::Result<Option<Piece>> {
        let Some(head) = bytes.first_chunk() else { return Ok(None) };
        let length = u32::from_be_bytes(*head) as usize;
        let (is_large, whole) = (length > BUFFER_KEPT, size_of::<u32>() + length);
        if is_large && !std::mem::replace(&mut self.is_announced, true) {
            return Ok(Some(Piece::Announced(length as u64)));
        }
        if bytes.len() < whole {
            bytes.reserve(whole - bytes.len());
            return Ok(None);
        }
        bytes.advance(size_of::<u32>());
        let frame = bytes.split_to(length).freeze();
        if std::mem::take(&mut self.is_announced) {
            *bytes = BytesMut::from(&bytes[..]);
        }
        Ok(Some(Piece::Frame(frame)))
    }
}

pub(crate) struct FrameWriter {
    socket: WriteHalf<Socket>,
    unsent: BytesMut,
}

impl FrameWriter {
    /// Adds a frame for the next [`flush`](Self::flush).
    pub(crate) fn push(&mut self, message: &impl Message) {
        let length = message.encoded_len();
        self.begin(length);
        message.encode_raw(&mut self.unsent);
    }

    pub(crate) fn push_beat(&mut self) {
        self.begin(0);
    }

    fn push_text(&mut self, text: &str) {
        self.begin(text.len());
        self.unsent.put_slice(text.as_bytes());
    }

    fn begin(&mut self, length: usize) {
        self.unsent.reserve(size_of::<u32>() + length);
        self.unsent.put_u32(u32::try_from(length).expect("a frame is below 4 GiB"));
    }

    pub(crate) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// May be given up at any time: the next call goes on with the rest.
    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        let is_large = self.unsent.len() > BUFFER_KEPT;
        self.socket.write_all_buf(&mut self.unsent).await?;
        if is_large {
            self.unsent = BytesMut::new();
        }
        self.socket.flush().await
    }
}

fn halves(upgraded: Upgraded) -> (FrameReader, FrameWriter) {
    let (reading, socket) = tokio::io::split(TokioIo::new(upgraded));
    (FramedRead::new(reading, Framing::default()), FrameWriter { socket, unsent: BytesMut::new() })
}

/// Makes a wire of a new connection to `host`. `None`: the callee does not agree, as 8e9631b and
/// proxies for gRPC do not.
pub(crate) async fn offer(
    stream: net::Stream,
    host: &str,
    metadata: MetadataMap,
) -> Option<(FrameReader, FrameWriter)> {
    let request = Request::get("/raft").header(HOST, host).header(CONNECTION, "upgrade");
    let mut request = request.header(UPGRADE, PROTOCOL).body(Body::empty()).ok()?;
    request.headers_mut().extend(metadata.into_headers());
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.ok()?;
    let upgrade = async move { hyper::upgrade::on(sender.send_request(request).await?).await };
    let (upgraded, _) = future::try_join(upgrade, connection.with_upgrades()).await.ok()?;
    Some(halves(upgraded))
}

/// Reads the callee's frames, and returns why the wire is at its end.
pub(crate) async fn await_end(mut reader: FrameReader) -> String {
    let mut silent = 0;
    while silent < CALLEE_SILENT_BEATS_MAX {
        match timeout(BEAT, reader.next()).await {
            Ok(Some(Ok(Piece::Frame(frame)))) if frame.is_empty() => silent = 0,
            Ok(Some(Ok(Piece::Frame(text)))) => return String::from_utf8_lossy(&text).into_owned(),
            Ok(Some(Ok(Piece::Announced(_)))) => return "the other end is no store".to_owned(),
            Ok(Some(Err(error))) => return error.to_string(),
            Ok(None) => return "the other end closed the connection".to_owned(),
            Err(_) => silent += 1,
        }
    }
    format!("no sign of life for {CALLEE_SILENCE_MAX:?}")
}

/// A caller's request for a wire.
pub struct Offer {
    metadata: MetadataMap,
    upgrade: OnUpgrade,
}

/// The frames of a caller, without its signs of life.
pub(crate) type Frames<'a> = BoxStream<'a, Result<Bytes, Status>>;

impl Offer {
    /// Whether a request asks for a wire.
    pub fn is_in<B>(request: &Request<B>) -> bool {
        request.headers().get(UPGRADE) == Some(&PROTOCOL)
    }

    /// Accepts a request for a wire. The connection becomes the wire when the answer is sent.
    pub fn accept<B>(request: &mut Request<B>) -> Option<(Self, Response<Body>)> {
        let upgrade = Self::is_in(request).then(|| request.extensions_mut().remove())??;
        let metadata = MetadataMap::from_headers(std::mem::take(request.headers_mut()));
        let answer = Response::builder().status(StatusCode::SWITCHING_PROTOCOLS);
        let answer = answer.header(CONNECTION, "upgrade").header(UPGRADE, PROTOCOL);
        Some((Self { metadata, upgrade }, answer.body(Body::empty()).expect("the head is valid")))
    }

    /// Runs the wire until the caller goes, or until `take` fails: then the caller is told why.
    /// Frames may have `bytes_max`, and large ones share the [`GATHERING_TURNS`] of `gathering`.
    pub(crate) async fn serve(
        self,
        bytes_max: u64,
        gathering: &Semaphore,
        take: impl AsyncFnOnce(MetadataMap, Frames<'_>) -> Result<(), Status>,
    ) {
        let Ok(upgraded) = self.upgrade.await else { return };
        let (mut reader, mut writer) = halves(upgraded);
        let is_heard = AtomicBool::new(false);
        let frames = stream::try_unfold(&mut reader, async |reader| {
            let frame = next_frame(reader, bytes_max.min(FRAME_BYTES_MAX), gathering).await?;
            Ok(frame.map(|frame| (frame, reader)))
        });
        let frames = frames.try_filter(|frame| {
            is_heard.store(true, Ordering::Relaxed);
            future::ready(!frame.is_empty())
        });
        let refusal = tokio::select! {
            biased;
            // First, because a busy caller's frames use up the task's whole budget of polls.
            _ = beat(&mut writer, &is_heard) => None,
            taken = take(self.metadata, frames.boxed()) => taken.err(),
        };
        if let Some(status) = refusal {
            let _ = timeout(FAREWELL_TIMEOUT, refuse(reader, writer, &status)).await;
        }
    }
}

/// A frame is refused by its length, before it takes memory.
async fn next_frame(
    reader: &mut FrameReader,
    bytes_max: u64,
    gathering: &Semaphore,
) -> Result<Option<Bytes>, Status> {
    let mut _turns = None;
    loop {
        match reader.try_next().await? {
            None => return Ok(None),
            Some(Piece::Frame(frame)) => return Ok(Some(frame)),
            Some(Piece::Announced(bytes)) if bytes > bytes_max => {
                let text = format!("a batch of messages would take more than {bytes_max} bytes");
                return Err(Status::resource_exhausted(text));
            }
            Some(Piece::Announced(bytes)) => {
                let turns = (bytes * GATHERING_TURNS as u64).div_ceil(bytes_max) as u32;
                _turns = gathering.acquire_many(turns).await.ok();
            }
        }
    }
}

/// Sends signs of life for as long as the caller is heard.
async fn beat(writer: &mut FrameWriter, is_heard: &AtomicBool) -> io::Result<()> {
    let mut silent = 0;
    while silent < CALLER_SILENT_BEATS_MAX {
        sleep(BEAT).await;
        silent = if is_heard.swap(false, Ordering::Relaxed) { 0 } else { silent + 1 };
        writer.push_beat();
        writer.flush().await?;
    }
    Ok(())
}

/// Reads on until the caller closes: unread bytes would reset the connection before the text.
async fn refuse(reader: FrameReader, mut writer: FrameWriter, why: &Status) -> io::Result<u64> {
    writer.push_text(&format!("{}: {}", why.code(), why.message()));
    writer.flush().await?;
    tokio::io::copy(&mut reader.into_inner(), &mut tokio::io::sink()).await
}
