//! Which ends of a gRPC call are worth another try.

use std::error::Error;

use tonic::{Code, Status};

/// Whether a later try, at this or another node, may succeed. A status with a source is no answer
/// of a node: the connection has broken, whichever code the transport gives to that.
pub fn is_passing(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled)
        || status.source().is_some()
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn a_broken_connection_passes_and_an_answer_with_its_code_does_not() {
        let reset = Status::from_error(io::Error::from(io::ErrorKind::ConnectionReset).into());
        assert_eq!(reset.code(), Code::Unknown);
        assert!(is_passing(&reset) && is_passing(&Status::unavailable("no leader")));
        assert!(!is_passing(&Status::unknown("no such key")));
    }
}
