//! Tells systemd the state of a unit of `Type=notify`: one datagram to the socket that
//! `NOTIFY_SOCKET` names, as sd_notify(3) describes.

use std::ffi::OsStr;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Sends a state such as `READY=1`, if a service manager listens.
pub(super) fn notify(state: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|it| !it.is_empty()) else {
        return;
    };
    let send = |to| UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &to);
    if let Err(error) = address(&socket).and_then(send) {
        tracing::warn!(?socket, state, %error, "the service manager was not told");
    }
}

fn address(socket: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(socket)
}
