//! A look at the message of a call, which leaves the request's body as it was.

use std::pin::Pin;

use axum::body::Body;
use bytes::Bytes;
use futures_util::StreamExt;
use node::memory::COUNTED_BYTES;
use prost::Message;
use proto::HEAD_BYTES;
use proto::etcdserverpb::AlarmRequest;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::request_op::Request as Op;

/// The message of a Put, DeleteRange or Txn, if it is small and plain, and has come in one piece.
pub(super) async fn operation(request: &mut hyper::Request<Body>) -> Option<Op> {
    let read: fn(Bytes) -> Option<Op> = match request.uri().path() {
        "/etcdserverpb.KV/Put" => |it| Message::decode(it).ok().map(Op::RequestPut),
        "/etcdserverpb.KV/DeleteRange" => |it| Message::decode(it).ok().map(Op::RequestDeleteRange),
        super::TXN => |it| Message::decode(it).ok().map(Op::RequestTxn),
        _ => return None,
    };
    read(message(request).await?)
}

/// Whether the call is an Alarm that raises or disarms.
pub(super) async fn sets_alarm(request: &mut hyper::Request<Body>) -> bool {
    request.uri().path() == "/etcdserverpb.Maintenance/Alarm"
        && (message(request).await.and_then(|it| AlarmRequest::decode(it).ok()))
            .is_some_and(|alarm| alarm.action() != AlarmAction::Get)
}

async fn message(request: &mut hyper::Request<Body>) -> Option<Bytes> {
    let mut data = std::mem::take(request.body_mut()).into_data_stream().peekable();
    let first = Pin::new(&mut data).peek().await;
    let message = first.and_then(|first| whole_message(first.as_ref().ok()?));
    *request.body_mut() = Body::from_stream(data);
    message
}

fn whole_message(data: &Bytes) -> Option<Bytes> {
    let ([0, length @ ..], message) = data.split_first_chunk::<HEAD_BYTES>()? else { return None };
    let is_whole = u32::from_be_bytes(*length) as usize == message.len();
    (is_whole && message.len() < COUNTED_BYTES).then(|| data.slice(HEAD_BYTES..))
}
