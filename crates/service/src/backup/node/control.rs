//! The tasks of a backup or a restore at the placement driver.

use placement::PlacementError;
use proto::pdpb;
use proto::pontoonpb::control_request::Task;
use proto::pontoonpb::{ControlRequest, ControlResponse};
use tonic::Status;

use crate::driver::host::{HostError, PlacementHost};
use crate::driver::link::header;
use crate::pd::split_regions;

/// Answers a request. A node that does not lead the placement driver fails the call.
pub(super) async fn answer(
    host: &PlacementHost,
    request: ControlRequest,
) -> Result<ControlResponse, Status> {
    let refusal = match request.task {
        _ if request.cluster_id != host.cluster_id().0 => "the node is of another cluster".into(),
        None => "the task is of a later release".to_owned(),
        Some(task) => match run(host, task).await {
            Ok(answer) => return Ok(answer),
            Err(HostError::Placement(error)) if error != PlacementError::NotBootstrapped => {
                error.to_string()
            }
            Err(error) => return Err(Status::unavailable(error.to_string())),
        },
    };
    Ok(ControlResponse { refusal, ..ControlResponse::default() })
}

async fn run(host: &PlacementHost, task: Task) -> Result<ControlResponse, HostError> {
    // A former leader gives no timestamp, and must not answer from its memory either.
    host.timestamps(1).await?;
    let time_ms = host.time_ms().await;
    let mut answer = ControlResponse::default();
    match task {
        Task::Describe(_) => {
            if !host.read(|placement| placement.is_bootstrapped())? {
                return Err(PlacementError::NotBootstrapped.into());
            }
            let mut description = host.read(|placement| placement.describe())?;
            description.api_version = host.store().api_version().number().into();
            answer.description = Some(description);
        }
        Task::Hold(hold) => answer = host.write(|placement| placement.hold(&hold, time_ms)).await?,
        Task::LookAtHold(name) => {
            answer.hold_ends_ms = host.read(|placement| placement.hold_ends_ms(&name, time_ms))?;
        }
        Task::Export(page) => answer = host.read(|placement| placement.export(&page))??,
        Task::Adopt(page) => {
            answer = host.write(|placement| placement.adopt(&page, time_ms)).await?
        }
        Task::Mark(mark) => {
            answer = host.write(|placement| Ok(placement.mark_restore(&mark))).await?
        }
        Task::Split(split) => {
            let header = header(host.cluster_id());
            let regions_id = split_regions(host, header.as_ref(), split.borders).await?.new;
            if !regions_id.is_empty() {
                let request = pdpb::ScatterRegionRequest { header, regions_id, ..<_>::default() };
                host.update(|placement| placement.scatter_region(&request))??;
            }
        }
    }
    Ok(answer)
}
