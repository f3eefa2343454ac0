//! Reads the metrics of a node.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The whole answer of the node at `host:port` to a GET.
pub async fn page(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("it serves");
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await.expect("it is taken");
    let mut text = String::new();
    stream.read_to_string(&mut text).await.expect("it answers");
    text
}

/// The value of a counter that the node at `host:port` exports under `/metrics`.
pub async fn counter(address: &str, name: &str) -> u64 {
    let text = page(address, "/metrics").await;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no {name} in {text}")).parse().expect("a number")
}
