//! The calls that the client makes, as values: what a [`Link`](crate::Link) carries.
//!
//! The names are those of the protocol. A reply is of the kind of its request; one of another kind
//! is a broken server.

use proto::calls::ErrorField;
pub use proto::calls::{StoreReply, StoreRequest};
use proto::pdpb;

/// A request to the placement driver.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "each is named after its call, which the protocol describes")]
pub enum PlacementRequest {
    Tso(pdpb::TsoRequest),
    GetRegion(pdpb::GetRegionRequest),
    GetPrevRegion(pdpb::GetRegionRequest),
    ScanRegions(pdpb::ScanRegionsRequest),
}

/// The placement driver's answer.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "each is named after its call, which the protocol describes")]
pub enum PlacementReply {
    Tso(pdpb::TsoResponse),
    GetRegion(pdpb::GetRegionResponse),
    GetPrevRegion(pdpb::GetRegionResponse),
    ScanRegions(pdpb::ScanRegionsResponse),
}

/// Whether a request is sent again when its answer was lost. Sent twice it does the same as sent
/// once or, if it writes raw keys, takes back what others wrote in between.
pub(crate) fn is_repeatable(request: &StoreRequest) -> bool {
    !matches!(request, StoreRequest::RawCompareAndSwap(_))
}

/// Whether a request's writes are visible at once. A transaction's writes take effect only through
/// its commit.
pub(crate) fn writes_raw(request: &StoreRequest) -> bool {
    matches!(
        request,
        StoreRequest::RawPut(_)
            | StoreRequest::RawBatchPut(_)
            | StoreRequest::RawDelete(_)
            | StoreRequest::RawBatchDelete(_)
            | StoreRequest::RawDeleteRange(_)
            | StoreRequest::RawCompareAndSwap(_)
    )
}

/// Takes the words out of a reply with which the request itself was refused; empty if it was not.
/// Transactions have typed errors instead, which stay where they are.
pub(crate) fn take_refusal(reply: &mut StoreReply) -> String {
    match reply.fields().error() {
        ErrorField::Text(text) => std::mem::take(text),
        ErrorField::Pairs(pairs) => {
            let in_pair = pairs.first_mut().and_then(|pair| pair.error.as_mut());
            in_pair.map_or_else(String::new, |error| std::mem::take(&mut error.abort))
        }
        _ => String::new(),
    }
}

impl PlacementRequest {
    /// The name of the call.
    pub fn name(&self) -> &'static str {
        match self {
            PlacementRequest::Tso(_) => "Tso",
            PlacementRequest::GetRegion(_) => "GetRegion",
            PlacementRequest::GetPrevRegion(_) => "GetPrevRegion",
            PlacementRequest::ScanRegions(_) => "ScanRegions",
        }
    }

    pub(crate) fn set_header(&mut self, header: pdpb::RequestHeader) {
        let slot = match self {
            PlacementRequest::Tso(request) => &mut request.header,
            PlacementRequest::GetRegion(request) => &mut request.header,
            PlacementRequest::GetPrevRegion(request) => &mut request.header,
            PlacementRequest::ScanRegions(request) => &mut request.header,
        };
        *slot = Some(header);
    }
}

impl PlacementReply {
    pub(crate) fn header(&self) -> Option<&pdpb::ResponseHeader> {
        match self {
            PlacementReply::Tso(reply) => reply.header.as_ref(),
            PlacementReply::GetRegion(reply) => reply.header.as_ref(),
            PlacementReply::GetPrevRegion(reply) => reply.header.as_ref(),
            PlacementReply::ScanRegions(reply) => reply.header.as_ref(),
        }
    }
}
