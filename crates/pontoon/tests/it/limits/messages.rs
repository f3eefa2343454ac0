//! Requests that are large when they arrive, or when they are unpacked or decoded.

use std::cell::Cell;
use std::io::Write;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::kvrpcpb;
use proto::tikvpb::batch_commands_request::request::Cmd;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use tonic::Status;
use tonic::codegen::{Service, http};

use crate::limits::node::{Node, refused_for};
use crate::limits::scans::message;
use crate::patience::until;

/// Sends an encoded message, and returns the head of the answer. As a struct the message would not
/// fit the memory of this test.
async fn send(node: &Node, call: &str, is_packed: bool, message: &[u8]) -> String {
    let head = [&[u8::from(is_packed)][..], &(message.len() as u32).to_be_bytes()].concat();
    let body = tonic::body::Body::new(axum::body::Body::from([&head, message].concat()));
    let request = http::Request::post(format!("/tikvpb.Tikv/{call}"))
        .header("content-type", "application/grpc")
        .header("grpc-encoding", "gzip");
    let mut channel = node.server.channel().await;
    std::future::poll_fn(|context| channel.poll_ready(context)).await.expect("a connection");
    let answer = channel.call(request.body(body).expect("a request")).await.expect("an answer");
    Status::from_header_map(answer.headers()).map_or("answered".to_owned(), |it| it.to_string())
}

pub async fn packed_puts(node: &Node) -> Result<String, String> {
    const VALUE_MIB: usize = 200;
    let context = Some(node.store.context());
    let put = kvrpcpb::RawPutRequest { context, key: "z".into(), ..Default::default() };
    let mut head = put.encode_to_vec();
    encode_key(3, WireType::LengthDelimited, &mut head);
    encode_varint((VALUE_MIB << 20) as u64, &mut head);
    let packed = tokio::task::spawn_blocking(move || {
        let mut packer = GzEncoder::new(Vec::new(), Compression::fast());
        let zeros = vec![0; 1 << 20];
        let mut parts = [&head].into_iter().chain([&zeros; VALUE_MIB]);
        parts.try_for_each(|part| packer.write_all(part)).and_then(|()| packer.finish())
    });
    let packed = packed.await.expect("no panic").expect("memory takes all bytes");
    let answers = join_all([(); 3].map(|()| send(node, "RawPut", true, &packed))).await;
    // Where there is room the put is read, and is too large for the log.
    let fits = VALUE_MIB << 20 < node.limit_bytes / 4;
    let check = |answer| match fits {
        true if answer == "answered" => Ok(answer),
        true => Err(answer),
        false => refused_for("memory-limit", answer),
    };
    answers.into_iter().map(check).reduce(Result::and).expect("three answers")
}

pub async fn many_keys(node: &Node) -> Result<String, String> {
    let context = Some(node.store.context());
    let get = kvrpcpb::RawBatchGetRequest { context, ..Default::default() };
    let key = kvrpcpb::RawBatchGetRequest { keys: vec!["z".into()], ..Default::default() };
    let message = [get.encode_to_vec(), key.encode_to_vec().repeat(8_000_000)].concat();
    refused_for("memory-limit", send(node, "RawBatchGet", false, &message).await)
}

/// Together the messages of the open streams had twice the limit.
pub async fn idle_streams(node: &Node) -> Result<String, String> {
    const STREAMS: usize = 16;
    let value = Bytes::from(vec![0; (node.limit_bytes / 8).min(64 << 20)]);
    let context = Some(node.store.context());
    let put = kvrpcpb::RawPutRequest { context, key: "z".into(), value, ..Default::default() };
    let mut open = Vec::new();
    for _ in 0..STREAMS {
        // The small message follows, so that this client's buffer does not keep the large size.
        let messages = stream::iter([message([Cmd::RawPut(put.clone())]), message([])]);
        let answers =
            node.store.client.clone().batch_commands(messages.chain(stream::pending())).await;
        let mut answers = answers.expect("a stream").into_inner();
        answers.message().await.map_err(|status| status.to_string())?.expect("an answer");
        open.push(answers);
    }
    Ok(format!("{} streams are open", open.len()))
}

/// As TiKV's Go client sends them: one message, whatever the size of its commands; and again if the
/// node was busy for all of them.
pub async fn large_batch(node: &Node) -> Result<String, String> {
    let mut outcome = send_large_batch(node).await;
    for _ in 0..3 {
        if outcome.as_ref().is_err_and(|text| text.starts_with("0 puts")) {
            outcome = send_large_batch(node).await;
        }
    }
    outcome
}

async fn send_large_batch(node: &Node) -> Result<String, String> {
    let value = Bytes::from(vec![0; 1 << 20]);
    let context = Some(node.store.context());
    let put = kvrpcpb::RawPutRequest { context, key: "z".into(), value, ..Default::default() };
    let mut client = node.server.connect().await.client;
    let answers = client.batch_commands(stream::iter([message(vec![Cmd::RawPut(put); 128])])).await;
    let mut answers = answers.expect("a stream").into_inner();
    let (mut taken, mut busy) = (0, 0);
    while let Some(message) = answers.message().await.map_err(|status| status.to_string())? {
        for response in message.responses {
            let Some(Answer::RawPut(put)) = response.cmd else { panic!("not a put") };
            taken += usize::from(put == kvrpcpb::RawPutResponse::default());
            busy += usize::from(put.region_error.is_some_and(|it| it.server_is_busy.is_some()));
        }
    }
    let text = format!("{taken} puts taken, {busy} refused as busy");
    if taken > 0 && taken + busy == 128 { Ok(text) } else { Err(text) }
}

/// No put is large by itself. How many are refused as busy depends on the disk's speed, so each is
/// sent again until it is taken, as clients do.
pub async fn many_puts(node: &Node) -> Result<String, String> {
    let (context, value) = (Some(node.store.context()), bytes::Bytes::from(vec![7; 200_000]));
    let put = kvrpcpb::RawPutRequest { context, key: "many".into(), value, ..Default::default() };
    let sent = Cell::new(0);
    let three = async |_| {
        let client = node.server.connect().await.client;
        let is_taken = async || {
            sent.set(sent.get() + 1);
            let answer = client.clone().raw_put(put.clone()).await;
            answer.is_ok_and(|answer| answer.get_ref().region_error.is_none())
        };
        join_all([(); 3].map(|()| until("a put is taken", is_taken))).await;
    };
    join_all((0..200).map(three)).await;
    Ok(format!("all taken, after {} refusals", sent.get() - 600))
}
