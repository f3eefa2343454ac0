//! Errors of the placement driver's host as gRPC statuses.

use placement::PlacementError;
use tonic::Status;

use crate::pd::host::HostError;

/// The status of a call that has no answer. Clients look for the words `not leader` and then ask
/// the members anew; so they should when the leadership was lost while the call was written.
pub fn status(error: &HostError) -> Status {
    match error {
        HostError::NotLeader(error) => Status::unavailable(error.to_string()),
        HostError::Placement(error @ PlacementError::ClusterMismatch { .. }) => {
            Status::failed_precondition(error.to_string())
        }
        HostError::Placement(error) => Status::unknown(error.to_string()),
        HostError::Region(error) => Status::unavailable(format!("not leader: {error}")),
        HostError::Engine(_) | HostError::Index(_) => Status::unknown(error.to_string()),
    }
}
