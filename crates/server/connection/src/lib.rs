//! TODO

pub mod answer;
pub mod authority;
pub mod begun;
pub mod cork;
pub mod http2;
pub mod intake;
pub mod memory;
pub mod message;
pub mod origin;
pub mod refusals;
mod rest;
pub mod side_port;
pub mod stream_tasks;
mod thinning;

use std::net::SocketAddr;

use tokio::net::TcpSocket;

/// The stream of commands, whose service takes each admission out of the slot.
pub const BATCH_COMMANDS: &str = "/tikvpb.Tikv/BatchCommands";

/// Takes the address, and refuses connections until the socket listens. A client of a node that still
/// recovers then asks another node at once; a connection that is taken would keep it waiting.
pub fn bind(address: SocketAddr) -> std::io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // A node that is started again takes its address although old connections linger.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}
