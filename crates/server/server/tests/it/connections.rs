//! One connection carries many calls: what becomes of some of them leaves the others alone. Frames
//! of HTTP/2 are written by hand, as it matters which of them come together.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use connection::http2;
use pontoon_server::{Config, Node};
use prost::Message;
use proto::pdpb;
use proto::pdpb::pd_client::PdClient;
use proto::tikvpb::batch_commands_request::Request;
use proto::tikvpb::batch_commands_request::request::Cmd;
use proto::tikvpb::{BatchCommandsEmptyRequest, BatchCommandsRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::Endpoint;

/// Every response arrives within this time, on a busy machine too.
const PATIENCE: Duration = Duration::from_secs(60);

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Kinds of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const GO_AWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

/// Flags of frames.
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

const CANCEL: [u8; 4] = [0, 0, 0, 8];

struct Frame {
    kind: u8,
    flags: u8,
    stream: u32,
    payload: Vec<u8>,
}

impl Frame {
    fn encode(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    }

    async fn read(from: &mut TcpStream) -> Self {
        let mut head = [0; 9];
        from.read_exact(&mut head).await.unwrap();
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        let mut payload = vec![0; length as usize];
        from.read_exact(&mut payload).await.unwrap();
        let stream = u32::from_be_bytes(head[5..].try_into().unwrap());
        Self { kind: head[3], flags: head[4], stream, payload }
    }

    fn ends_stream(&self) -> bool {
        self.kind == RESET || matches!(self.kind, DATA | HEADERS) && self.flags & END_STREAM > 0
    }
}

/// Headers, none of them compressed.
fn block(fields: &[(&str, &str)]) -> Vec<u8> {
    let text = |text: &str| [&[u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
    fields.iter().flat_map(|(name, value)| [vec![0], text(name), text(value)].concat()).collect()
}

fn request(path: &str) -> Vec<u8> {
    block(&[
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", "node"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ])
}

fn message(message: &impl Message) -> Vec<u8> {
    let bytes = message.encode_to_vec();
    [&[0][..], &u32::try_from(bytes.len()).unwrap().to_be_bytes(), &bytes].concat()
}

/// A client that reads no answer for which it did not make room.
struct Client {
    connection: TcpStream,
    last_stream: u32,
    /// Remaining bytes of the server's flow-control window for the connection.
    room: usize,
}

impl Client {
    async fn connect(node: &Node) -> Self {
        let mut connection = TcpStream::connect(node.address()).await.unwrap();
        let no_window = [0, 4, 0, 0, 0, 0];
        let hello = [PREFACE, &Frame::encode(SETTINGS, 0, 0, &no_window)].concat();
        connection.write_all(&hello).await.unwrap();
        let mut client = Self { connection, last_stream: 0, room: 65_535 };
        client.frame(|frame| frame.kind == SETTINGS).await;
        client
    }

    async fn write(&mut self, bytes: &[u8]) {
        self.connection.write_all(bytes).await.unwrap();
    }

    fn next_stream(&mut self) -> u32 {
        self.last_stream = if self.last_stream == 0 { 1 } else { self.last_stream + 2 };
        self.last_stream
    }

    /// Begins a call.
    async fn open(&mut self, path: &str) -> u32 {
        let stream = self.next_stream();
        self.write(&Frame::encode(HEADERS, END_HEADERS, stream, &request(path))).await;
        stream
    }

    /// The next frame that is wanted.
    async fn frame(&mut self, is_wanted: impl Fn(&Frame) -> bool) -> Frame {
        let wanted = async {
            loop {
                let frame = Frame::read(&mut self.connection).await;
                let text = String::from_utf8_lossy(&frame.payload);
                assert_ne!(frame.kind, GO_AWAY, "the connection was ended: {text}");
                if (frame.kind, frame.stream) == (WINDOW_UPDATE, 0) {
                    let more = u32::from_be_bytes(frame.payload[..].try_into().unwrap());
                    self.room += more as usize;
                }
                if is_wanted(&frame) {
                    return frame;
                }
            }
        };
        tokio::time::timeout(PATIENCE, wanted).await.expect("the server answers")
    }

    /// Sends these as a frame each, as soon as the server has room for them.
    async fn send(&mut self, stream: u32, messages: &[Vec<u8>]) {
        let size = messages.iter().map(Vec::len).sum();
        while self.room < size {
            self.frame(|frame| (frame.kind, frame.stream) == (WINDOW_UPDATE, 0)).await;
        }
        self.room -= size;
        let frames = messages.iter().flat_map(|message| Frame::encode(DATA, 0, stream, message));
        self.write(&frames.collect::<Vec<_>>()).await;
    }

    /// Asks for a timestamp on a stream of them, and gets one.
    async fn stamp(&mut self, stream: u32, node: &Node) {
        let cluster_id = node.cluster_id().0;
        let header = Some(pdpb::RequestHeader { cluster_id, ..Default::default() });
        let request = pdpb::TsoRequest { header, count: 1, ..Default::default() };
        self.send(stream, &[message(&request)]).await;
        self.write(&Frame::encode(WINDOW_UPDATE, 0, stream, &1_000_u32.to_be_bytes())).await;
        self.frame(|frame| (frame.kind, frame.stream) == (DATA, stream)).await;
    }
}

async fn start(name: &str) -> Node {
    let data_dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("connections-{name}"));
    let _ = std::fs::remove_dir_all(&data_dir);
    let listen = SocketAddr::from(([127, 0, 0, 1], 0));
    Node::open(Config { data_dir, listen, ..Config::default() }).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_that_are_given_up_end_no_other_call() {
    let node = start("given-up").await;
    let mut client = Client::connect(&node).await;
    let stamps = client.open("/pdpb.PD/Tso").await;
    client.stamp(stamps, &node).await;
    let given_up = |stream| {
        let begin = Frame::encode(HEADERS, END_HEADERS, stream, &request("/pdpb.PD/GetMembers"));
        [begin, Frame::encode(RESET, 0, stream, &CANCEL)].concat()
    };
    let all: Vec<u8> = (0..5_000).flat_map(|_| given_up(client.next_stream())).collect();
    client.write(&all).await;
    client.stamp(stamps, &node).await;
    node.stop().await;
}

/// The rest of a request that was refused before it was complete is on its way already.
#[tokio::test(flavor = "multi_thread")]
async fn calls_that_are_refused_early_end_no_other_call() {
    let node = start("refused").await;
    let mut client = Client::connect(&node).await;
    let stamps = client.open("/pdpb.PD/Tso").await;
    for _ in 0..4 {
        let mut streams = Vec::new();
        for _ in 0..400 {
            streams.push(client.open("/pdpb.PD/NoSuchCall").await);
        }
        for _ in &streams {
            client.frame(|frame| frame.kind == HEADERS && frame.ends_stream()).await;
        }
        for stream in streams {
            client.send(stream, &[vec![0; 10]]).await;
        }
    }
    client.stamp(stamps, &node).await;
    node.stop().await;
}

/// A client that reads no answers is not read from. Its other calls are.
#[tokio::test(flavor = "multi_thread")]
async fn streams_that_stand_still_hold_up_no_other_call() {
    let node = start("still").await;
    let mut client = Client::connect(&node).await;
    let stamps = client.open("/pdpb.PD/Tso").await;
    let empty = Cmd::Empty(BatchCommandsEmptyRequest { test_id: 1, delay_time: 0 });
    let requests = vec![Request { cmd: Some(empty) }];
    let small = BatchCommandsRequest { request_ids: vec![1], requests, ..Default::default() };
    let small = vec![message(&small); 1_000];
    let bytes: usize = small.iter().map(Vec::len).sum();
    for _ in 0..6 {
        let stream = client.open("/tikvpb.Tikv/BatchCommands").await;
        for _ in 0..(1 << 20) / bytes {
            client.send(stream, &small).await;
        }
    }
    client.stamp(stamps, &node).await;
    node.stop().await;
}

/// A node may answer calls that the client has cancelled meanwhile.
#[tokio::test]
async fn late_answers_end_no_other_call() {
    const CALLS: usize = 300;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (all_came, mut came) = tokio::sync::mpsc::channel(1);
    let server = tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.unwrap();
        client.read_exact(&mut [0; PREFACE.len()]).await.unwrap();
        client.write_all(&Frame::encode(SETTINGS, 0, 0, &[])).await.unwrap();
        let end = block(&[(":status", "200"), ("grpc-status", "12")]);
        let mut calls = 0;
        let mut given_up = Vec::new();
        loop {
            let frame = Frame::read(&mut client).await;
            assert_ne!(frame.kind, GO_AWAY, "{:?}", String::from_utf8_lossy(&frame.payload));
            let answer = |stream| Frame::encode(HEADERS, END_HEADERS | END_STREAM, stream, &end);
            if frame.kind == HEADERS {
                calls += 1;
                if calls > 5 * CALLS {
                    client.write_all(&answer(frame.stream)).await.unwrap();
                } else if calls % CALLS == 0 {
                    all_came.send(()).await.unwrap();
                }
            } else if frame.kind == RESET && frame.payload == CANCEL {
                given_up.push(frame.stream);
                if given_up.len() == CALLS {
                    let answers: Vec<u8> = given_up.drain(..).flat_map(answer).collect();
                    client.write_all(&answers).await.unwrap();
                }
            }
        }
    });
    let endpoint = http2::outbound(Endpoint::from_shared(url).unwrap());
    let client = PdClient::new(endpoint.connect().await.unwrap());
    let ask = || {
        let mut client = client.clone();
        async move { client.get_members(pdpb::GetMembersRequest::default()).await }
    };
    for _ in 0..5 {
        let calls: Vec<_> = (0..CALLS).map(|_| tokio::spawn(ask())).collect();
        came.recv().await.unwrap();
        calls.iter().for_each(tokio::task::JoinHandle::abort);
    }
    let answer = tokio::time::timeout(PATIENCE, ask()).await.expect("the server answers");
    assert_eq!(answer.unwrap_err().code(), tonic::Code::Unimplemented);
    server.abort();
}
