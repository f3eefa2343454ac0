//! Limits of an HTTP/2 connection, on the server side and the client side. The limit of connections
//! and their idle timeouts are in `server/listener.rs`.
//!
//! The h2 library closes a whole connection, with all its calls, as soon as a limit is exceeded
//! (`GOAWAY`, `ENHANCE_YOUR_CALM`). The limits guard against floods, and some defaults are so low
//! that a busy client reaches them. The low limits are raised here to fit a busy client. The
//! remaining defaults suit all our clients: frames of 16 KiB, 16 KiB of metadata in a call.

use std::ops::RangeInclusive;
use std::time::Duration;

use config::{ByteSize, Config, MemoryLimit};
use hyper_util::server::conn::auto::Http2Builder;
use proto::connection::CONNECTION_WINDOW_BYTES;
pub use proto::connection::outbound;

/// Unread bytes that a client may have in flight on a stream: from HTTP/2's default, 64 KiB, to
/// the size that keeps a fast network busy.
const STREAM_WINDOW_BYTES: RangeInclusive<u64> = 64 << 10..=1 << 20;

/// Calls that were given up before they were taken up. After a pause of the server a client that
/// gives up 10,000 calls a second has as many there; h2's default is 20.
const GIVEN_UP_MAX: usize = 1 << 16;

/// The limits of the connections that a node serves.
#[derive(Clone, Copy, Debug)]
pub struct Inbound {
    streams_max: u32,
    stream_window_bytes: u32,
    /// A client that was silent for so long is pinged: after a power loss it sends no reset.
    keep_alive: Duration,
}

impl Inbound {
    /// The windows of all streams of a connection take at most a quarter of the memory limit,
    /// because requests that wait for memory leave their windows full.
    pub fn new(config: &Config) -> Self {
        let streams_max = config.server.streams_max;
        let window = match config.memory_limit {
            MemoryLimit::Size(ByteSize(limit)) => limit / 4 / u64::from(streams_max),
            MemoryLimit::Percent(_) => u64::MAX,
        };
        let window = window.clamp(*STREAM_WINDOW_BYTES.start(), *STREAM_WINDOW_BYTES.end());
        let keep_alive = config.server.grpc_keepalive_time.0;
        Self { streams_max, stream_window_bytes: window as u32, keep_alive }
    }

    /// Sets the limits of a connection.
    pub fn apply<E>(&self, http2: &mut Http2Builder<'_, E>) {
        http2
            .max_concurrent_streams(self.streams_max)
            .max_pending_accept_reset_streams(GIVEN_UP_MAX)
            // h2 counts these over the whole life of a connection, so a busy connection reaches
            // any number: data on a call that was refused early counts as an error, too.
            .max_local_error_reset_streams(None)
            .keep_alive_interval(self.keep_alive)
            .keep_alive_timeout(self.keep_alive)
            .initial_stream_window_size(self.stream_window_bytes)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    }
}
