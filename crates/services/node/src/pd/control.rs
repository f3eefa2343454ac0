//! The tasks of backups, restores and listeners at the placement driver.

use base::TimeStamp;
use bytes::Bytes;
use placement::backup::{Subject, adopt_keys, has_only_keys, plan_fill, row_subject};
use placement::etcd::EtcdKeys;
use placement::{Change, Placement, PlacementError};
use proto::pdpb;
use proto::pontoonpb::control_request::Task;
use proto::pontoonpb::{Adopt, ControlRequest, ControlResponse, Description, Schedule};
use tonic::Status;

use crate::pd::holds;
use crate::pd::host::{HostError, LogStatuses, NotPlacementLeader, PlacementHost};
use crate::pd::link::header;
use crate::pd::split::split;

/// Answers a request. A node that does not lead the placement driver fails the call.
pub async fn answer(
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
    let now = host.timestamps(1).await?;
    let time_ms = host.time_ms().await;
    let mut answer = ControlResponse::default();
    match task {
        Task::Describe(_) => answer.description = Some(describe(host)?),
        Task::Hold(hold) => {
            let header = header(host.cluster_id());
            answer = host.write(|placement| holds::plan(placement, header, hold, time_ms)).await?;
        }
        Task::LookAtHold(name) => {
            answer.hold_ends_ms = host.read(|placement| placement.hold_ends_ms(&name, time_ms))?;
            answer.timestamp = host.read(|it| it.held(&name, time_ms))?.unwrap_or_default().0;
        }
        Task::Tick(after) => answer = host.tick(after).await?,
        Task::Rewrite(rewrite) => answer = host.note_rewrite(rewrite).await?,
        Task::Schedule(schedule) => {
            let schedule = Schedule { timestamp: now.0, ..schedule };
            answer = host.write(|placement| Ok(placement.set_backup_schedule(&schedule))).await?;
            answer.timestamp = now.0;
        }
        Task::LookAtLog(_) => {
            let without_secrets = |it: Schedule| Schedule {
                is_encrypted: !it.key.is_empty(),
                backend: None,
                key: <_>::default(),
                ..it
            };
            answer.schedule = host.read(Placement::backup_schedule)?.map(without_secrets);
            let LogStatuses { scheduled, of_br } = host.log_statuses().clone();
            (answer.scheduled_log, answer.log_of_br, answer.timestamp) = (scheduled, of_br, now.0);
        }
        Task::Export(page) => {
            let finish = host.read(|placement| placement.export(&page))?;
            answer = host.runtime().block(finish).await.ok_or(NotPlacementLeader)??;
        }
        Task::Adopt(page) => answer = adopt(host, page, time_ms).await?,
        Task::Fill(step) => {
            // The mark changes only in the turn of a write, as the keys do.
            let marks = host.clone();
            let plan = move |keys: &EtcdKeys| {
                Ok(plan_fill(keys, marks.read(Placement::fill_mark)?.as_deref(), &step)?)
            };
            answer = write_keys(host, plan).await?
        }
        Task::Mark(mark) => {
            answer = host.write(|placement| Ok(placement.mark_restore(&mark))).await?
        }
        Task::Split(at) => split_and_scatter(host, at.borders).await?,
    }
    Ok(answer)
}

async fn adopt(
    host: &PlacementHost,
    page: Adopt,
    time_ms: u64,
) -> Result<ControlResponse, HostError> {
    if page.after_timestamp > 0 {
        let mut answer = ControlResponse::default();
        match host.pass_backup(TimeStamp(page.after_timestamp)).await {
            Err(HostError::Placement(_)) => answer.notices.push(format!(
                "the backup's timestamp {} lies far in the future, and the cluster's stay below \
                 it: check the clocks, or POST /pd/api/v1/admin/reset-ts",
                page.after_timestamp
            )),
            passed => passed?,
        }
        return Ok(answer);
    }
    if has_only_keys(&page) {
        return write_keys(host, move |keys| Ok(adopt_keys(keys, &page)?)).await;
    }
    let answer = host.write(|placement| placement.adopt(&page, time_ms)).await?;
    if page.rows.iter().any(|row| row_subject(&row.key) == Some(Subject::Users)) {
        host.spread_access().await?;
    }
    Ok(answer)
}

fn describe(host: &PlacementHost) -> Result<Description, HostError> {
    if !host.read(|placement| placement.is_bootstrapped())? {
        return Err(PlacementError::NotBootstrapped.into());
    }
    let api_version = host.store().api_version().number().into();
    Ok(Description { api_version, ..host.read(|placement| placement.describe())? })
}

async fn split_and_scatter(host: &PlacementHost, borders: Vec<Bytes>) -> Result<(), HostError> {
    let header = header(host.cluster_id());
    let regions_id = split(host, header.as_ref(), borders).await?.new;
    if !regions_id.is_empty() {
        let request = pdpb::ScatterRegionRequest { header, regions_id, ..<_>::default() };
        host.update(|placement| placement.scatter_region(&request))??;
    }
    Ok(())
}

/// Plans on a thread of its own, without the placement driver's lock, which timestamps need.
async fn write_keys(
    host: &PlacementHost,
    plan: impl FnOnce(&EtcdKeys) -> Result<Change<ControlResponse>, HostError> + Send + 'static,
) -> Result<ControlResponse, HostError> {
    let planned = |keys| async move {
        host.runtime().block(move || plan(&keys)).await.ok_or(NotPlacementLeader)?
    };
    host.write_keys(planned).await
}
