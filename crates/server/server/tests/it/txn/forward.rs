//! A client that cannot reach a store has another one pass its calls on.

use futures_util::stream;
use pontoon_server::Node;
use proto::kvrpcpb;
use proto::tikvpb::BatchCommandsRequest;
use proto::tikvpb::batch_commands_request::Request as BatchRequest;
use proto::tikvpb::batch_commands_request::request::Cmd as Command;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use proto::tikvpb::tikv_client::TikvClient;
use tonic::{Code, Request};

use super::bench::{Client, config};

fn meant_for<T>(address: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("tikv-forwarded-host", address.parse().unwrap());
    request
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_are_passed_on_to_the_store_that_a_client_names() {
    let first = Node::open(config("forward-1", None)).await.unwrap();
    let second = Node::open(config("forward-2", Some(first.address()))).await.unwrap();
    let mut client = Client::of(&first, &first, b"").await;
    client.put("k", "v").await;
    let there = first.address().to_string();
    let mut other = TikvClient::connect(format!("http://{}", second.address())).await.unwrap();
    let get = kvrpcpb::GetRequest {
        context: client.context(),
        key: "k".into(),
        version: u64::MAX,
        ..Default::default()
    };
    let refused = other.kv_get(get.clone()).await.unwrap().into_inner();
    assert!(refused.region_error.unwrap().store_not_match.is_some(), "it is for another store");
    let found = other.kv_get(meant_for(&there, get.clone())).await.unwrap().into_inner();
    assert_eq!((found.region_error, &found.value[..]), (None, &b"v"[..]));
    let message = BatchCommandsRequest {
        requests: vec![BatchRequest { cmd: Some(Command::Get(get.clone())) }],
        request_ids: vec![7],
        ..Default::default()
    };
    let messages = meant_for(&there, stream::iter([message]));
    let mut answers = other.batch_commands(messages).await.unwrap().into_inner();
    let answer = answers.message().await.unwrap().unwrap();
    let Some(Answer::Get(found)) = &answer.responses[0].cmd else { panic!("{answer:?}") };
    assert_eq!((answer.request_ids[0], &found.value[..]), (7, &b"v"[..]));

    let unserved = other.kv_gc(meant_for(&there, kvrpcpb::GcRequest::default())).await;
    assert_eq!(unserved.unwrap_err().code(), Code::Unimplemented, "refusals come back as well");
    let here = second.address().to_string();
    let refused = other.kv_get(meant_for(&here, get.clone())).await.unwrap().into_inner();
    assert!(refused.region_error.unwrap().store_not_match.is_some(), "its own name is no other");

    // Calls go to stores of the cluster alone.
    let stranger = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = stranger.local_addr().unwrap().to_string();
    let refused = other.kv_get(meant_for(&address, get)).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert!(refused.message().contains(&address), "{refused}");
    let called = futures_util::FutureExt::now_or_never(stranger.accept());
    assert!(called.is_none(), "{called:?}");
    second.stop().await;
    first.stop().await;
}
