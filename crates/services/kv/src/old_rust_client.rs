//! Raw scans of the Python package `tikv-client`, and of the old client-rust that it is built on.
//!
//! These clients read no error of a `RawScan`'s reply, not even the region's, and would take each
//! refusal for a region without keys. Only a gRPC status reaches the program. They use no streams,
//! so the status fails no other call.

use proto::kvrpcpb::RawScanResponse;
use tonic::{Extensions, Status};

/// Marks a call of such a client.
#[derive(Clone, Copy, Debug)]
pub struct OldRustClient;

impl OldRustClient {
    /// Whether a call with this `user-agent` is from such a client. Version 0.4, which retries
    /// after a region error, has the same agent but is known by its `grpc-accept-encoding`.
    pub fn is_caller(agent: &[u8], accepts_compression: bool) -> bool {
        agent.starts_with(b"tonic/0.10.") && !accepts_compression
    }
}

/// The reply in a form that the caller with these `extensions` understands.
pub(crate) fn scan_reply(
    extensions: &Extensions,
    reply: RawScanResponse,
) -> Result<RawScanResponse, Status> {
    match (&reply.region_error, extensions.get::<OldRustClient>()) {
        (Some(error), Some(_)) => Err(Status::unknown(error.message.clone())),
        _ => Ok(reply),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_old_clients_get_a_region_error_as_a_status() {
        assert!(OldRustClient::is_caller(b"tonic/0.10.2", false));
        assert!(!OldRustClient::is_caller(b"tonic/0.10.2", true));
        assert!(!OldRustClient::is_caller(b"tonic/0.14.9", false));

        let error = proto::errorpb::Error { message: "not leader".into(), ..Default::default() };
        let refused = RawScanResponse { region_error: Some(error), ..Default::default() };
        let mut extensions = Extensions::new();
        assert_eq!(scan_reply(&extensions, refused.clone()).expect("a reply"), refused);
        extensions.insert(OldRustClient);
        assert_eq!(scan_reply(&extensions, refused).expect_err("a status").message(), "not leader");
        assert!(scan_reply(&extensions, RawScanResponse::default()).is_ok());
    }
}
