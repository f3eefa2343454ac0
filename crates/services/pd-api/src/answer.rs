//! How a result travels: in an answer, in an answer's header, or as a gRPC status.

use node::PlacementHost;
use node::pd::host::HostError;
use node::pd::status::status;
use placement::header;
use proto::pdpb;
use tonic::{Response, Status};

/// The header of an answer, in the form in which messages have it.
pub(crate) type Header = Option<pdpb::ResponseHeader>;

/// The answer; or, if the placement driver refused in a way that travels in a header, what
/// `refused` makes of that header.
pub(crate) fn answer<R>(
    host: &PlacementHost,
    result: Result<R, HostError>,
    refused: impl FnOnce(Header) -> R,
) -> Result<Response<R>, Status> {
    let error = match result {
        Ok(reply) => return Ok(Response::new(reply)),
        Err(error) => error,
    };
    if let HostError::Placement(refusal) = &error
        && let Some(header) = header::refusal(host.cluster_id(), refusal)
    {
        return Ok(Response::new(refused(Some(header))));
    }
    Err(status(&error))
}
