//! Limits of a connection to a node.

use tonic::transport::Endpoint;

/// The limit on unread bytes in flight over all streams of a connection. The limit is large enough
/// for every stream to fill its own window, so that an unread stream does not block other streams.
/// h2 closes a connection on which many small frames wait to be read; a larger window allows more
/// such frames.
pub const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;

/// Sets the limits of a connection that is made to a node.
pub fn outbound(endpoint: Endpoint) -> Endpoint {
    endpoint
        .tcp_nodelay(true)
        // An answer to a call that was given up is an error for h2, and after 1,024 of them the
        // connection ends.
        .http2_max_local_error_reset_streams(None)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
}
