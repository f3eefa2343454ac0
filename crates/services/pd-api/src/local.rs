//! The calls of a client in the same process.

use client::{PlacementReply, PlacementRequest};
use node::pd::status::status;
use placement::header;
use proto::pdpb;
use proto::pdpb::pd_server::Pd;
use tonic::{Request, Status};

use crate::PdService;

impl PdService {
    /// Answers a client that does not call over a connection.
    pub async fn answer(&self, request: PlacementRequest) -> Result<PlacementReply, Status> {
        Ok(match request {
            PlacementRequest::Tso(request) => {
                let count = request.count.max(1);
                let last = self.host.timestamps(count).await.map_err(|error| status(&error))?;
                PlacementReply::Tso(pdpb::TsoResponse {
                    header: Some(header::success(self.host.cluster_id())),
                    count,
                    timestamp: Some(header::timestamp(last)),
                })
            }
            PlacementRequest::GetRegion(request) => PlacementReply::GetRegion(
                self.get_region(Request::new(request)).await?.into_inner(),
            ),
            PlacementRequest::GetPrevRegion(request) => PlacementReply::GetPrevRegion(
                self.get_prev_region(Request::new(request)).await?.into_inner(),
            ),
            PlacementRequest::ScanRegions(request) => PlacementReply::ScanRegions(
                self.scan_regions(Request::new(request)).await?.into_inner(),
            ),
        })
    }
}
