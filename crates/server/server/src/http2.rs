//! Limits of an HTTP/2 connection, on the server side and the client side.
//!
//! The h2 library closes a whole connection, with all its calls, as soon as a limit is exceeded
//! (`GOAWAY`, `ENHANCE_YOUR_CALM`). The limits guard against floods, and some defaults are so low
//! that a busy client reaches them. The low limits are raised here to fit a busy client. The
//! remaining defaults suit all our clients: frames of 16 KiB, 16 KiB of metadata in a call.

pub use connection::http2::outbound;
