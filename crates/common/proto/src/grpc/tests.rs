use std::pin::pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use prost::Message;
use tonic::body::Body;
use tonic::codec::{CompressionEncoding, EncodeBody};
use tonic::codegen::tokio_stream::{self, StreamExt};
use tonic::codegen::{BoxStream, Service, http};
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_prost::{ProstDecoder, ProstEncoder};

use crate::coprocessor;
use crate::kvrpcpb::{RawGetRequest, RawGetResponse, RawPutRequest, RawPutResponse};
use crate::raft_serverpb::{Done, RaftMessage};
use crate::tikvpb::tikv_server::{Tikv, TikvServer};
use crate::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};

/// Has one call of each shape.
struct Echo;

#[tonic::async_trait]
impl Tikv for Echo {
    async fn raw_get(
        &self,
        request: Request<RawGetRequest>,
    ) -> Result<Response<RawGetResponse>, Status> {
        let value = request.into_inner().key;
        Ok(Response::new(RawGetResponse { value, ..Default::default() }))
    }

    /// Says how far apart key and value lie in memory.
    async fn raw_put(
        &self,
        request: Request<RawPutRequest>,
    ) -> Result<Response<RawPutResponse>, Status> {
        let RawPutRequest { key, value, .. } = request.into_inner();
        let error = (value.as_ptr() as usize).wrapping_sub(key.as_ptr() as usize).to_string();
        Ok(Response::new(RawPutResponse { error, ..Default::default() }))
    }

    /// Repeats the data three times.
    async fn coprocessor_stream(
        &self,
        request: Request<coprocessor::Request>,
    ) -> Result<Response<BoxStream<coprocessor::Response>>, Status> {
        let reply = coprocessor::Response { data: request.into_inner().data, ..Default::default() };
        let replies = vec![Ok(reply); 3];
        Ok(Response::new(Box::pin(tokio_stream::iter(replies))))
    }

    /// Fails with the sum of the regions' ids.
    async fn raft(
        &self,
        request: Request<Streaming<RaftMessage>>,
    ) -> Result<Response<Done>, Status> {
        let mut messages = request.into_inner();
        let mut sum = 0;
        while let Some(message) = messages.message().await? {
            sum += message.region_id;
        }
        Err(Status::aborted(sum.to_string()))
    }

    async fn batch_commands(
        &self,
        request: Request<Streaming<BatchCommandsRequest>>,
    ) -> Result<Response<BoxStream<BatchCommandsResponse>>, Status> {
        let replies = request.into_inner().map(|request| {
            let request_ids = request?.request_ids;
            Ok(BatchCommandsResponse { request_ids, ..Default::default() })
        });
        Ok(Response::new(Box::pin(replies)))
    }
}

/// Runs a future that never waits.
fn finish<F: Future>(future: F) -> F::Output {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("everything that it needs is there"),
    }
}

fn server() -> TikvServer<Echo> {
    TikvServer::new(Echo)
}

/// Calls `method` with all messages, and reads the replies up to the status.
fn call<R: Message + Default + 'static>(
    server: TikvServer<Echo>,
    method: &str,
    requests: Vec<impl Message + 'static>,
    compression: Option<CompressionEncoding>,
) -> (Vec<R>, Code, String) {
    let requests = tokio_stream::iter(requests.into_iter().map(Ok));
    let body = EncodeBody::new_client(ProstEncoder::default(), requests, compression, None);
    let mut request = http::Request::post(format!("/tikvpb.Tikv/{method}"));
    if compression.is_some() {
        request = request.header("grpc-encoding", "gzip");
    }
    respond(server, request.body(Body::new(body)).unwrap())
}

fn respond<R: Message + Default + 'static>(
    mut server: TikvServer<Echo>,
    request: http::Request<Body>,
) -> (Vec<R>, Code, String) {
    let Ok(response) = finish(server.call(request));
    assert_eq!(response.headers()["content-type"], "application/grpc");
    if let Some(status) = Status::from_header_map(response.headers()) {
        return (Vec::new(), status.code(), status.message().to_owned());
    }
    let (head, body) = response.into_parts();
    let decoder = ProstDecoder::<R>::default();
    let mut stream = Streaming::new_response(decoder, body, head.status, None, None);
    let mut replies = Vec::new();
    loop {
        match finish(stream.message()) {
            Ok(Some(reply)) => replies.push(reply),
            Ok(None) => return (replies, Code::Ok, String::new()),
            Err(status) => return (replies, status.code(), status.message().to_owned()),
        }
    }
}

fn get(key: impl Into<Bytes>) -> RawGetRequest {
    RawGetRequest { key: key.into(), ..Default::default() }
}

#[test]
fn a_unary_call_is_answered() {
    let (replies, code, _) = call::<RawGetResponse>(server(), "RawGet", vec![get("k")], None);
    assert_eq!(code, Code::Ok);
    assert_eq!(replies, [RawGetResponse { value: "k".into(), ..Default::default() }]);
}

#[test]
fn a_call_is_answered_with_a_stream() {
    let request = coprocessor::Request { data: "d".into(), ..Default::default() };
    let (replies, code, _) =
        call::<coprocessor::Response>(server(), "CoprocessorStream", vec![request], None);
    assert_eq!(code, Code::Ok);
    assert_eq!(replies.iter().map(|reply| &reply.data[..]).collect::<Vec<_>>(), [b"d"; 3]);
}

#[test]
fn a_stream_of_requests_gets_the_status_of_the_method() {
    let messages = (1..=3).map(|region_id| RaftMessage { region_id, ..Default::default() });
    let answer = call::<Done>(server(), "Raft", messages.collect(), None);
    assert_eq!(answer, (Vec::new(), Code::Aborted, "6".to_owned()));
}

#[test]
fn a_stream_of_requests_is_answered_with_a_stream() {
    let batch = |id| BatchCommandsRequest { request_ids: vec![id], ..Default::default() };
    let requests = vec![batch(7), batch(8)];
    let (replies, code, _) =
        call::<BatchCommandsResponse>(server(), "BatchCommands", requests, None);
    assert_eq!(code, Code::Ok);
    let ids: Vec<_> = replies.into_iter().flat_map(|reply| reply.request_ids).collect();
    assert_eq!(ids, [7, 8]);
}

#[test]
fn keys_and_values_share_the_buffer_of_their_request() {
    let key = Bytes::from(vec![b'k'; 100]);
    let request = RawPutRequest { key, value: vec![b'v'; 5000].into(), ..Default::default() };
    let (replies, _, _) = call::<RawPutResponse>(server(), "RawPut", vec![request], None);
    // The key, then the tag and the length of the value.
    assert_eq!(replies[0].error, (100 + 1 + 2).to_string());
}

#[test]
fn unknown_calls_and_calls_that_are_left_out_are_unimplemented() {
    for method in ["RawGets", "KvGet"] {
        let (_, code, _) = call::<RawGetResponse>(server(), method, vec![get("k")], None);
        assert_eq!(code, Code::Unimplemented, "{method}");
    }
}

#[test]
fn a_request_over_the_limit_is_refused() {
    let limited = || server().max_decoding_message_size(1000);
    let (_, code, _) = call::<RawGetResponse>(limited(), "RawGet", vec![get(vec![0; 900])], None);
    assert_eq!(code, Code::Ok);
    let (_, code, text) =
        call::<RawGetResponse>(limited(), "RawGet", vec![get(vec![0; 1000])], None);
    assert_eq!(code, Code::OutOfRange, "{text}");
    let (_, code, _) =
        call::<RawGetResponse>(server(), "RawGet", vec![get(vec![0; 4 << 20])], None);
    assert_eq!(code, Code::OutOfRange);
}

#[test]
fn compressed_requests_are_read_if_the_server_accepts_them() {
    let gzip = Some(CompressionEncoding::Gzip);
    let (_, code, _) = call::<RawGetResponse>(server(), "RawGet", vec![get("k")], gzip);
    assert_eq!(code, Code::Unimplemented);
    let accepting = server().accept_compressed(CompressionEncoding::Gzip);
    let (replies, code, _) = call::<RawGetResponse>(accepting, "RawGet", vec![get("k")], gzip);
    assert_eq!((code, &replies[0].value[..]), (Code::Ok, &b"k"[..]));
}

#[test]
fn a_request_that_does_not_decode_is_an_internal_error() {
    // Not compressed, two bytes: a key of nine bytes that are not there.
    let frame = "\0\0\0\0\x02\x12\x09";
    for method in ["RawGet", "CoprocessorStream", "Raft"] {
        let request = http::Request::post(format!("/tikvpb.Tikv/{method}"));
        let request = request.body(Body::new(frame.to_owned())).unwrap();
        let (_, code, text) = respond::<RawGetResponse>(server(), request);
        assert_eq!(code, Code::Internal, "{method}: {text}");
    }
}
