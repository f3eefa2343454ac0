use base::Prng;
use bytes::Bytes;
use store::raft_message_to_proto;
use tokio::net::TcpStream;
use tonic::metadata::MetadataMap;

use super::*;
use crate::wire::{self, FrameReader, FrameWriter};

fn proposal(number: u64, bytes: usize) -> RaftMessage {
    let mut data = number.to_be_bytes().to_vec();
    data.resize(8 + bytes, number as u8);
    message(1, 2, Body::Propose { data: data.into() })
}

async fn wire_to(server: &Server, cluster: &str) -> (FrameReader, FrameWriter) {
    let mut metadata = MetadataMap::new();
    metadata.insert(CLUSTER_ID, cluster.parse().unwrap());
    let stream = net::Stream::Plain(TcpStream::connect(server.address).await.unwrap());
    wire::offer(stream, "127.0.0.1", metadata).await.expect("the store agrees")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_and_large_messages_stay_in_order_with_and_without_a_wire() {
    for knows_wires in [true, false] {
        let addresses = Addresses::default();
        let (one, two) =
            (Site::new(1, &addresses), Site { knows_wires, ..Site::new(2, &addresses) });
        let server = two.serve().await;
        addresses.set(2, server.address);
        let mut prng = Prng::new(1);
        let mut size = || if prng.one_in(20) { 1 << 20 } else { prng.below(20_000) as usize };
        let sent: Vec<_> = (0..400).map(|number| proposal(number, size())).collect();
        one.send([sent[0].clone()]);
        two.inbox.wait("the first", |seen| seen.messages.first().map(drop)).await;
        sent[1..].iter().for_each(|message| one.send([message.clone()]));
        let all = |seen: &Seen| (seen.messages.len() == sent.len()).then(|| seen.messages == sent);
        assert!(two.inbox.wait("all", all).await, "wires: {knows_wires}");
        assert_eq!(one.inbox.unreachable(), []);
    }
}

/// The link's task cannot run between two lines of this test.
#[tokio::test]
async fn a_shard_writes_few_bytes_itself_and_leaves_many_to_the_link() {
    let addresses = Addresses::default();
    let (one, two) = (Site::new(1, &addresses), Site::new(2, &addresses));
    let server = two.serve().await;
    addresses.set(2, server.address);
    one.send([heartbeat(0)]);
    two.inbox.wait_rounds(1).await;
    one.send([heartbeat(1)]);
    assert_eq!(one.transport.depth(StoreId(2)).0, 0);
    one.send([proposal(2, 1 << 20)]);
    one.send([heartbeat(3)]);
    assert_eq!(one.transport.depth(StoreId(2)).0, 2);
    two.inbox.wait("all", |seen| seen.messages.get(3).map(drop)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_caller_is_told_why() {
    let two = Site::new(2, &Addresses::default());
    two.memory.set(4 << 20, 4 << 20);
    let server = two.serve().await;
    let batch = |msgs| BatchRaftMessage { msgs, ..Default::default() };
    let to = |store| batch(vec![raft_message_to_proto(heartbeat_to(1, store, 0))]);
    let heavy = batch(vec![raft_serverpb::RaftMessage::default(); 100_000]);
    for (cluster, batch, why) in [
        ("78", to(2), "mismatch cluster id, need 77 but got 78"),
        ("77", to(3), "a message for store 3, but this is store 2"),
        ("77", heavy, "a batch of messages would take more than 1048576 bytes"),
    ] {
        let (reader, mut writer) = wire_to(&server, cluster).await;
        writer.push(&batch);
        writer.flush().await.unwrap();
        let told = wire::await_end(reader).await;
        assert!(told.ends_with(why), "{told}");
    }
    // Field 1 is no list of messages.
    let (reader, mut writer) = wire_to(&server, "77").await;
    writer.push(&Bytes::from_static(b"\xff"));
    writer.flush().await.unwrap();
    let told = wire::await_end(reader).await;
    assert!(told.contains("failed to decode"), "{told}");
    assert!(two.inbox.seen.borrow().messages.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_callee_is_given_up_and_an_idle_callee_is_not() {
    let addresses = Addresses::default();
    let sites: Vec<_> = (1..=3).map(|id| Site::new(id, &addresses)).collect();
    let (idle, frozen) = (sites[1].serve().await, sites[2].serve().await);
    addresses.set(2, idle.address);
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    addresses.set(3, proxy.local_addr().unwrap());
    sites[0].send([heartbeat_to(1, 2, 0)]);
    sites[1].inbox.wait_rounds(1).await;
    sites[0].send([heartbeat_to(1, 3, 0)]);
    let (mut near, _) = proxy.accept().await.unwrap();
    let mut far = TcpStream::connect(frozen.address).await.unwrap();
    tokio::select! {
        _ = tokio::io::copy_bidirectional(&mut near, &mut far) => panic!("the wire has ended"),
        _ = sites[2].inbox.wait_rounds(1) => {}
    }
    sites[0].inbox.wait_unreachable(1).await;
    assert_eq!(sites[0].inbox.unreachable(), [StoreId(3)]);
}

#[tokio::test]
async fn a_frame_beyond_the_memory_is_refused_by_its_length() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let site = Site::new(2, &Addresses::default());
    site.memory.set(128 << 20, 128 << 20);
    let server = site.serve().await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    let upgrade = "connection: upgrade\r\nupgrade: pontoon-raft/1";
    let head = format!("GET /raft HTTP/1.1\r\nhost: a\r\n{upgrade}\r\n{CLUSTER_ID}: 77\r\n\r\n");
    stream.write_all(&[head.as_bytes(), &(33_u32 << 20).to_be_bytes()].concat()).await.unwrap();
    let mut answer = Vec::new();
    while !String::from_utf8_lossy(&answer).contains("would take more than 33554432 bytes") {
        assert!(stream.read_buf(&mut answer).await.unwrap() > 0, "{}", answer.escape_ascii());
    }
}
