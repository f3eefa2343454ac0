//! Requests whose `:authority` is a URL, as clients of etcd send them. No client in Rust does, so
//! the frames are written by hand.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::etcd::Cluster;
use crate::patience::PATIENCE;

const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags, 0, 0, 0, stream], payload].concat()
}

/// A name of the table that all clients share, or a new one, and a value.
fn field(name: Result<u8, &str>, value: &str) -> Vec<u8> {
    let text = |text: &str| [&[u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
    match name {
        Ok(place) => [vec![0x40 | place], text(value)].concat(),
        Err(name) => [vec![0x40], text(name), text(value)].concat(),
    }
}

/// Asks for the status of a member twice, the second time with what both sides remember of the
/// first request. Returns the kinds of the frames that answer each.
async fn answers(address: std::net::SocketAddr, authority: &str) -> Vec<u8> {
    let mut socket = TcpStream::connect(address).await.unwrap();
    let head = [
        vec![0x83, 0x86],
        field(Ok(4), "/etcdserverpb.Maintenance/Status"),
        field(Ok(1), authority),
        field(Err("te"), "trailers"),
        field(Err("content-type"), "application/grpc"),
    ];
    // The last four of the table: the newest entry is 62.
    let again = [0x83, 0x86, 0x80 | 65, 0x80 | 64, 0x80 | 63, 0x80 | 62];
    let body = [0; 5];
    let sent = [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(4, 0, 0, &[]),
        frame(HEADERS, 4, 1, &head.concat()),
        frame(0, 1, 1, &body),
        frame(HEADERS, 4, 3, &again),
        frame(0, 1, 3, &body),
    ];
    socket.write_all(&sent.concat()).await.unwrap();
    let mut kinds = Vec::new();
    let read = async {
        while kinds.len() < 2 {
            let mut head = [0; 9];
            socket.read_exact(&mut head).await.unwrap();
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
            let mut payload = vec![0; length as usize];
            socket.read_exact(&mut payload).await.unwrap();
            // The head of an answer, not its trailers.
            let is_first = head[3] == HEADERS && head[4] & 1 == 0;
            if is_first || head[3] == RST_STREAM {
                kinds.push(head[3]);
            }
        }
    };
    tokio::time::timeout(PATIENCE, read).await.expect("no answer");
    kinds
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_whose_authority_is_a_url_are_answered() {
    let cluster = Cluster::start("authority", 1).await;
    let address = cluster.addresses[0];
    for authority in [
        address.to_string(),
        format!("http://{address}"),
        format!("#initially=[http://{address};http://{address}]"),
    ] {
        assert_eq!(answers(address, &authority).await, [HEADERS, HEADERS], "{authority}");
    }
    cluster.stop().await;
}
