//! Clients that flood a node with large values.

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use proto::kvrpcpb;
use proto::tikvpb::BatchCommandsRequest;
use proto::tikvpb::batch_commands_request::Request;
use proto::tikvpb::batch_commands_request::request::Cmd;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;

use crate::bad_input::server::{Server, Store};
use crate::metrics::counter;
use crate::patience::until;

const LIMIT_MIB: u64 = 192;

/// Together the clients have more than the limit under way.
const CLIENTS: usize = 300;
const VALUE_BYTES: usize = 1 << 20;

fn key(client: usize) -> Bytes {
    format!("k{client:03}").into()
}

fn is_busy(error: Option<&proto::errorpb::Error>) -> bool {
    let busy = error.map(|error| error.server_is_busy.as_ref().expect("only busy is allowed"));
    busy.inspect(|busy| assert!(busy.backoff_ms > 0, "{busy:?}")).is_some()
}

/// Puts by a single call, or as the only message of a stream.
async fn put(store: &mut Store, key: Bytes, value: Bytes, in_stream: bool) -> bool {
    let context = Some(store.context());
    let put = kvrpcpb::RawPutRequest { context, key, value, ..Default::default() };
    let answer = if in_stream {
        let requests = vec![Request { cmd: Some(Cmd::RawPut(put)) }];
        let message = BatchCommandsRequest { requests, request_ids: vec![1], ..Default::default() };
        let answers = store.client.batch_commands(tokio_stream::iter([message])).await;
        // Read to the end: h2 closes a connection on which many streams were abandoned.
        let mut messages: Vec<_> = answers.expect("a stream").into_inner().collect().await;
        match messages.remove(0).expect("no error").responses.remove(0).cmd {
            Some(Answer::RawPut(answer)) => answer,
            other => panic!("not the answer to a put: {other:?}"),
        }
    } else {
        store.client.raw_put(put).await.expect("an answer").into_inner()
    };
    assert_eq!(answer.error, "");
    !is_busy(answer.region_error.as_ref())
}

async fn get(store: &mut Store, key: Bytes) -> Option<Bytes> {
    let request =
        kvrpcpb::RawGetRequest { context: Some(store.context()), key, ..Default::default() };
    let answer = store.client.raw_get(request).await.expect("an answer").into_inner();
    (!is_busy(answer.region_error.as_ref())).then_some(answer.value)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_values_of_many_clients_stay_within_the_memory_limit() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let config = folder.path().join("config");
    // A single region, so that the clients need not follow splits.
    let text = "[coprocessor]\nregion-max-size = \"4GiB\"\nregion-split-size = \"2GiB\"\n";
    std::fs::write(&config, text).expect("a file can be written");
    let limit = format!("{LIMIT_MIB}MiB");
    let flags = ["--memory-limit", &limit, "--config", config.to_str().expect("text")];
    let server = Server::start(&folder.path().join("data"), &flags);
    let mut store = server.connect().await;
    let mut prng = base::Prng::new(1);
    let letters: Bytes = (0..VALUE_BYTES + CLIENTS).map(|_| prng.next_u64() as u8).collect();
    let value = move |client: usize| letters.slice(client..client + VALUE_BYTES);

    let write = async |client| {
        let mut store = store.clone();
        let in_stream = client % 2 == 0;
        let put = async || put(&mut store, key(client), value(client), in_stream).await;
        until("the put is taken", put).await;
    };
    join_all((0..CLIENTS).map(write)).await;
    for client in [0, 1, CLIENTS - 1] {
        let is_there = async || get(&mut store, key(client)).await == Some(value(client));
        until("the value is read", is_there).await;
    }

    let scan = kvrpcpb::RawScanRequest {
        context: Some(store.context()),
        limit: 1_000,
        ..Default::default()
    };
    until("a scan of all values is refused with its cause", async || {
        let answer = store.client.raw_scan(scan.clone()).await.expect("an answer").into_inner();
        assert!(answer.kvs.iter().all(|pair| pair.value.is_empty()), "the scan returned values");
        format!("{answer:?}").contains("ask for fewer keys")
    })
    .await;
    // A container has a third more than the limit.
    let peak = server.peak_memory_mib();
    println!("{peak} MiB at most, with a limit of {LIMIT_MIB}");
    assert!(peak < LIMIT_MIB * 4 / 3, "{peak} MiB");
}

#[tokio::test]
async fn a_kill_loses_no_write_that_only_the_raft_log_holds() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let server = Server::start(folder.path(), &[]);
    let mut store = server.connect().await;
    let unlogged = async || counter(server.address(), "pontoon_engine_unlogged_bytes_total").await;
    store.must_put(b"k", b"logged").await;
    assert_eq!(unlogged().await, 0);

    // More than a write buffer, and than a region's log: a flush and a cut of the log lie between.
    let value = |round: usize| vec![round as u8; VALUE_BYTES];
    let mut rounds = 0;
    until("the engine's log stays off", async || {
        for client in 0..8 {
            store.must_put(&key(client), &value(rounds + client)).await;
        }
        rounds += 1;
        unlogged().await > 80 << 20
    })
    .await;
    store.must_put(b"k", b"unlogged").await;
    drop(server);

    let server = Server::start(folder.path(), &[]);
    let mut store = server.connect().await;
    assert_eq!(store.must_get(b"k").await, b"unlogged");
    for client in 0..8 {
        assert!(store.must_get(&key(client)).await == value(rounds - 1 + client), "{client}");
    }
}
