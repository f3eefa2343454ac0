//! Bodies of requests, cut into pieces of any size, on their way through a server.

use std::collections::VecDeque;
use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::StreamExt;
use node::memory::{LARGE_BYTES, MemoryBudget};
use prost::Message as _;
use proto::raft_serverpb::{Done, SnapshotChunk};
use proto::tikvpb::tikv_server::{Tikv, TikvServer};
use runtime::Runtime;
use runtime::clock::Clock;
use tonic::codec::CompressionEncoding;
use tonic::{Code, Request, Response, Streaming};
use tower::ServiceExt;

use super::*;
use crate::memory::Memory;

const LIMIT: usize = 8 << 20;

struct Pieces(VecDeque<Bytes>);

impl Body for Pieces {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        Poll::Ready(self.0.pop_front().map(|piece| Ok(Frame::data(piece))))
    }
}

/// Fails its call with the lengths of the chunks that it has read.
struct Lengths;

#[tonic::async_trait]
impl Tikv for Lengths {
    async fn snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<Done>, Status> {
        let mut chunks = request.into_inner();
        let mut lengths = Vec::new();
        while let Some(chunk) = chunks.next().await {
            let data = chunk?.data;
            assert!(data.iter().all(|byte| *byte == 7));
            lengths.push(data.len());
        }
        Err(Status::aborted(format!("{lengths:?}")))
    }
}

fn message(data_bytes: usize, is_packed: bool) -> Vec<u8> {
    let chunk = SnapshotChunk { data: vec![7; data_bytes].into(), ..Default::default() };
    let mut bytes = chunk.encode_to_vec();
    if is_packed {
        let mut packer = GzEncoder::new(Vec::new(), Compression::fast());
        packer.write_all(&bytes).unwrap();
        bytes = packer.finish().unwrap();
    }
    [&[u8::from(is_packed)][..], &(bytes.len() as u32).to_be_bytes(), &bytes].concat()
}

async fn status_of(body: &[u8], piece_bytes: usize) -> Status {
    let budget = MemoryBudget::default();
    budget.set(LIMIT as u64, LIMIT as u64);
    let memory = Memory::new(budget, Runtime::tokio(Clock::start()));
    let uri = hyper::Uri::from_static("/tikvpb.Tikv/Snapshot");
    let call = Call { memory, uri: uri.clone(), is_gzip: true, slot: Default::default() };
    let parcel = Parcel::default();
    let pieces = Pieces(body.chunks(piece_bytes).map(Bytes::copy_from_slice).collect());
    let body = tonic::body::Body::new(Intake::new(pieces, call, parcel.clone()));
    let request = hyper::Request::post(uri).header("grpc-encoding", "gzip").extension(parcel);
    let server = TikvServer::new(Lengths).accept_compressed(CompressionEncoding::Gzip);
    let response = server.oneshot(request.body(body).unwrap()).await.unwrap();
    Status::from_header_map(response.headers()).expect("the call fails")
}

#[tokio::test]
async fn messages_arrive_whole_and_in_order_however_the_body_is_cut() {
    let lengths = [3, COUNTED_BYTES, 0, 0, 9, COUNTED_BYTES - 9, LARGE_BYTES + 7, 0];
    for packed in [0, 0b1010_1010, 0b0101_0101] {
        let is_packed = |at: usize| packed >> at & 1 == 1;
        let messages = lengths.iter().enumerate().map(|(at, bytes)| message(*bytes, is_packed(at)));
        let body = messages.collect::<Vec<_>>().concat();
        for piece_bytes in [2, 7, 16 << 10, body.len()] {
            let status = status_of(&body, piece_bytes).await;
            assert_eq!(status.message(), format!("{lengths:?}"), "pieces of {piece_bytes} bytes");
        }
    }
}

#[tokio::test]
async fn a_message_above_a_quarter_of_the_limit_is_refused_packed_or_plain() {
    for is_packed in [false, true] {
        let status = status_of(&message(LIMIT / 4, is_packed), 16 << 10).await;
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert!(status.message().contains("memory-limit"), "{status}");
    }
}

#[tokio::test]
async fn a_message_that_is_cut_off_or_lies_about_its_length_is_refused() {
    let whole = message(LARGE_BYTES, false);
    for end in [3, whole.len() - 1] {
        assert!(status_of(&whole[..end], 1_000).await.message().contains("ends within"));
    }
    let mut bomb = message(LIMIT, true);
    *bomb.last_chunk_mut().unwrap() = 100u32.to_le_bytes();
    assert!(status_of(&bomb, 1_000).await.message().contains("cannot be unpacked"));
}
