//! The layers between a client's socket and the services: HTTP/2 limits, batched writes, and
//! admission of large messages against the node's memory. The listener of crate `server` stacks
//! them; none of them handles a call.
//!
//! | module | what |
//! | --- | --- |
//! | [`http2`], [`stream_tasks`], `rest` | limits of a connection; scheduling of its tasks |
//! | [`cork`] | sends small writes together |
//! | [`authority`] | repairs an invalid `:authority` |
//! | [`origin`] | refuses cross-site requests that change something |
//! | [`intake`], [`message`], `thinning` | large requests wait for memory before they are read |
//! | [`memory`] | accounts for large responses until they are sent |
//! | [`begun`], [`answer`] | what the slow log needs of a request and its response |
//! | [`refusals`] | the final status of a refused call |
//! | [`side_port`] | a minimal HTTP/1 server for a few small pages |
//!
//! Layer `server`: it may use all lower layers. Of its own layer it uses `config`.
//!
//! Where to start: [`intake`] for the way in, [`cork`] for the way out.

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

/// Takes the address, and refuses connections until the socket listens. A client of a node that
/// still recovers then asks another node at once; a connection that is taken would keep it waiting.
pub fn bind(address: SocketAddr) -> std::io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // A node that is started again takes its address although old connections linger.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}
