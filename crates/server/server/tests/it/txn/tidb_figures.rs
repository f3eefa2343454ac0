//! Measures point selects, and point reads beside long scans, through a node. The figures are
//! printed, not asserted: `./x bench coprocessor`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::stream;
use pontoon_server::Node;
use proto::tikvpb::BatchCommandsRequest;
use proto::tikvpb::batch_commands_request::Request;
use proto::tikvpb::batch_commands_request::request::Cmd as Command;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use proto::{coprocessor as cop, kvrpcpb};
use tokio::runtime::{Builder, Runtime};

use super::bench::{Client, config};
use super::tidb_table::{entry, handles, insert, request, rows, scan, send};

const ROWS: i64 = 200_000;
const SCANS: usize = 10;

/// Reads in a message of `BatchCommands`, by which TiDB sends both kinds. The reads of a message
/// share work, so the ratio depends on this number.
const BATCHES: [usize; 2] = [1, 32];

/// The time of each measurement, and how often each is repeated.
const ROUND: Duration = Duration::from_secs(1);
const ROUNDS: usize = 3;

/// Processor seconds of all threads but the calling one, on which the client runs.
fn processor_time_of_node() -> f64 {
    let own = std::fs::canonicalize("/proc/thread-self").unwrap();
    let threads = std::fs::read_dir("/proc/self/task").unwrap().map(|thread| thread.unwrap());
    let others = threads.filter(|thread| Some(&*thread.file_name()) != own.file_name());
    let texts = others.flat_map(|thread| std::fs::read_to_string(thread.path().join("schedstat")));
    texts.map(|text| text.split(' ').next().unwrap().parse::<f64>().unwrap() / 1e9).sum()
}

/// The index entries in an order that jumps through the table.
fn scattered() -> impl Iterator<Item = Vec<u8>> {
    (0..).map(|count: i64| entry(count * 7_919 % ROWS))
}

fn get(client: &Client, key: Vec<u8>, version: u64) -> kvrpcpb::GetRequest {
    let context = client.context();
    kvrpcpb::GetRequest { context, key: key.into(), version, ..Default::default() }
}

/// The node's processor time for a read, in microseconds.
async fn cost_us(client: &Client, batch: usize, read: impl Fn(Vec<u8>) -> Command) -> f64 {
    let mut reads = scattered().map(|key| Request { cmd: Some(read(key)) });
    let (messages, mut queue) = tokio::sync::mpsc::channel(1);
    let queue = stream::poll_fn(move |context| queue.poll_recv(context));
    let mut answers = client.kv.clone().batch_commands(queue).await.unwrap().into_inner();
    let before = processor_time_of_node();
    let began = Instant::now();
    let mut answered = 0;
    while began.elapsed() < ROUND {
        let end = answered + batch as u64;
        let requests = reads.by_ref().take(batch).collect();
        let request_ids = (answered..end).collect();
        let message = BatchCommandsRequest { requests, request_ids, ..Default::default() };
        messages.send(message).await.unwrap();
        while answered < end {
            for answer in answers.message().await.unwrap().unwrap().responses {
                match answer.cmd {
                    Some(Answer::Get(answer)) => assert_eq!(answer.value.len(), 8),
                    Some(Answer::Coprocessor(answer)) => assert_eq!(handles(&answer.data).len(), 1),
                    other => panic!("{other:?}"),
                }
                answered += 1;
            }
        }
    }
    (processor_time_of_node() - before) * 1e6 / answered as f64
}

async fn print_point_costs(client: &Client, batch: usize, ts: u64) {
    let plan = scan(true);
    let select = |key: Vec<u8>| {
        let value = i64::from_be_bytes(*key.last_chunk().unwrap()) ^ i64::MIN;
        let range = cop::KeyRange { start: key.into(), end: entry(value + 1).into() };
        Command::Coprocessor(request(client, &plan, range, ts))
    };
    let mut of_get = f64::MAX;
    let mut of_select = f64::MAX;
    for _ in 0..ROUNDS {
        of_get = of_get.min(cost_us(client, batch, |key| Command::Get(get(client, key, ts))).await);
        of_select = of_select.min(cost_us(client, batch, select).await);
    }
    let ratio = of_select / of_get;
    println!("reads in a message: {batch}");
    println!("a transactional get                {of_get:>8.2} µs of the node's processor");
    println!("a point select by a unique index   {of_select:>8.2} µs, {ratio:.2} times the get");
}

/// The 99th percentile of gets that are sent one after the other, in microseconds.
async fn p99_us(client: &Client, ts: u64) -> f64 {
    let mut kv = client.kv.clone();
    let began = Instant::now();
    let mut times = Vec::new();
    for key in scattered().take_while(|_| began.elapsed() < ROUND * ROUNDS as u32) {
        let sent = Instant::now();
        let answer = kv.kv_get(get(client, key, ts)).await.unwrap().into_inner();
        times.push(sent.elapsed());
        assert_eq!(answer.value.len(), 8);
    }
    times.sort_unstable();
    times[times.len() * 99 / 100].as_secs_f64() * 1e6
}

/// Scans the whole table again and again, and returns how often. The answers have no columns, so
/// that the client takes no processor time from the node.
async fn scan_until(stop: Arc<AtomicBool>, client: Client, ts: u64) -> u64 {
    let mut plan = scan(false);
    plan.output_offsets.clear();
    let mut scans = 0;
    while !stop.load(Ordering::Relaxed) {
        let answer = send(&client, request(&client, &plan, rows(0..ROWS), ts)).await;
        let read = answer.exec_details_v2.and_then(|details| details.scan_detail_v2);
        assert_eq!(read.unwrap().processed_versions, ROWS as u64);
        scans += 1;
    }
    scans
}

#[test]
#[ignore = "it measures: ./x bench coprocessor"]
fn measure_point_reads_and_long_scans() {
    let of_node = Runtime::new().unwrap();
    let node = of_node.block_on(Node::open(config("tidb-figures", None))).unwrap();
    Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let mut client = Client::of(&node, &node, b"").await;
        insert(&mut client, 0..ROWS).await;
        let ts = client.ts().await;
        for batch in BATCHES {
            print_point_costs(&client, batch, ts).await;
        }
        let alone = p99_us(&client, ts).await;
        println!("p99 of point reads alone           {alone:>8.0} µs");

        let stop = Arc::new(AtomicBool::new(false));
        let scanner = Client::of(&node, &node, b"").await;
        let spawn = |_| tokio::spawn(scan_until(stop.clone(), scanner.clone(), ts));
        let scanners: Vec<_> = (0..SCANS).map(spawn).collect();
        let beside = p99_us(&client, ts).await;
        stop.store(true, Ordering::Relaxed);
        let mut scans = 0;
        for scanner in scanners {
            scans += scanner.await.unwrap();
        }
        let ratio = beside / alone;
        println!("p99 beside {SCANS} long scans           {beside:>8.0} µs, {ratio:.2} times");
        println!("scans of {ROWS} rows meanwhile     {scans:>8}");
    });
    of_node.block_on(node.stop());
}
