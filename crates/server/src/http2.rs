//! Limits of an HTTP/2 connection, on the server side and the client side.
//!
//! The h2 library closes a whole connection, with all its calls, as soon as a limit is exceeded
//! (`GOAWAY`, `ENHANCE_YOUR_CALM`). The limits guard against floods, and some defaults are so low
//! that a busy client reaches them. The low limits are raised here to fit a busy client. The
//! remaining defaults suit all our clients: frames of 16 KiB, 16 KiB of metadata in a call.

use std::time::Duration;

use hyper_util::server::conn::auto::Http2Builder;
use proto::connection::CONNECTION_WINDOW_BYTES;
pub use proto::connection::outbound;

/// Unread bytes that a client may have in flight on a stream: a batch of the largest entries.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;

/// Calls that were given up before they were taken up. After a pause of the server a client that
/// gives up 10,000 calls a second has as many there; h2's default is 20.
const GIVEN_UP_MAX: usize = 1 << 16;

/// Sets the limits of an inbound connection. A client is pinged after `keep_alive` of silence,
/// because a client that lost power never closes its connection.
pub(crate) fn inbound<E>(http2: &mut Http2Builder<'_, E>, streams_max: u32, keep_alive: Duration) {
    http2
        .max_concurrent_streams(streams_max)
        .max_pending_accept_reset_streams(GIVEN_UP_MAX)
        // Counted over the life of a connection, so a busy connection reaches any limit some day:
        // data sent on a call that was refused before it was complete count as an error, too.
        .max_local_error_reset_streams(None)
        .keep_alive_interval(keep_alive)
        .keep_alive_timeout(keep_alive)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
}
