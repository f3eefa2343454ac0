//! The service `logbackup.LogBackup`. One node writes the whole log, so every store tells the
//! global checkpoint, for all keys.

use std::time::Duration;

use base::RegionId;
use futures_util::stream::{self, BoxStream};
use node::PlacementLink;
use proto::errorpb;
use proto::logbackup::log_backup_server::{LogBackup, LogBackupServer};
use proto::logbackup::{
    FlushEvent, FlushNowRequest, FlushNowResponse, FlushResult, GetLastFlushTsOfRegionRequest,
    GetLastFlushTsOfRegionResponse, RegionCheckpoint, RegionIdentity, SubscribeFlushEventRequest,
    SubscribeFlushEventResponse,
};
use proto::pontoonpb::control_request::Task;
use proto::pontoonpb::{ControlResponse, Describe};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

/// One try to reach the placement driver.
const BUDGET: Duration = Duration::from_secs(2);

/// Between two looks at the checkpoint.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// `FlushNow` waits for so many looks, which is time for several flushes.
const FLUSH_LOOKS: usize = 30;

/// The progress of BR's task.
#[derive(Clone)]
pub struct LogService {
    link: PlacementLink,
    closed: watch::Receiver<bool>,
}

/// `logbackup.LogBackup` on a port. Streams end when `closed` turns true.
pub fn server(link: PlacementLink, closed: watch::Receiver<bool>) -> LogBackupServer<LogService> {
    LogBackupServer::new(LogService { link, closed })
}

impl LogService {
    async fn look(&self) -> Result<ControlResponse, Status> {
        let answer = self.link.control(Task::LookAtLog(Describe {}), BUDGET).await;
        answer.map_err(|error| Status::unavailable(error.to_string()))
    }

    /// The checkpoint, once it lies above `known`.
    async fn next_checkpoint(&self, known: u64) -> u64 {
        loop {
            let status = self.look().await.ok().and_then(|answer| answer.log_of_br);
            match status.filter(|status| status.checkpoint > known) {
                Some(status) => return status.checkpoint,
                None => self.link.host().runtime().sleep(LOOK_INTERVAL).await,
            }
        }
    }

    fn of_region(&self, asked: RegionIdentity, checkpoint: Option<u64>) -> RegionCheckpoint {
        let view =
            self.link.host().store().views().get(RegionId(asked.id)).filter(|it| it.is_leader());
        let mut answer = RegionCheckpoint { region: Some(asked), ..RegionCheckpoint::default() };
        let mut error = errorpb::Error::default();
        match view.map(|view| view.region.epoch.version).zip(checkpoint) {
            Some((version, checkpoint)) if version == asked.epoch_version => {
                return RegionCheckpoint { checkpoint, ..answer };
            }
            Some((epoch_version, _)) => {
                answer.region = Some(RegionIdentity { epoch_version, ..asked });
                error.epoch_not_match = Some(errorpb::EpochNotMatch::default());
            }
            None => {
                error.not_leader = Some(errorpb::NotLeader { region_id: asked.id, leader: None })
            }
        }
        RegionCheckpoint { err: Some(error), ..answer }
    }
}

#[tonic::async_trait]
impl LogBackup for LogService {
    async fn get_last_flush_ts_of_region(
        &self,
        request: Request<GetLastFlushTsOfRegionRequest>,
    ) -> Result<Response<GetLastFlushTsOfRegionResponse>, Status> {
        let checkpoint = self.look().await?.log_of_br.map(|status| status.checkpoint);
        let regions = request.into_inner().regions.into_iter();
        let checkpoints = regions.map(|region| self.of_region(region, checkpoint)).collect();
        Ok(Response::new(GetLastFlushTsOfRegionResponse { checkpoints }))
    }

    /// The advancer never subscribes again after an end with OK, so the stream ends with an error.
    async fn subscribe_flush_event(
        &self,
        _: Request<SubscribeFlushEventRequest>,
    ) -> Result<Response<BoxStream<'static, Result<SubscribeFlushEventResponse, Status>>>, Status>
    {
        let events = stream::unfold(Some((self.clone(), 0)), |state| async move {
            let (service, known) = state?;
            let mut closed = service.closed.clone();
            let checkpoint = tokio::select! {
                biased;
                _ = closed.wait_for(|is_closed| *is_closed) => None,
                checkpoint = service.next_checkpoint(known) => Some(checkpoint),
            };
            let Some(checkpoint) = checkpoint else {
                return Some((Err(Status::unavailable("the node stops")), None));
            };
            let events = vec![FlushEvent { checkpoint, ..FlushEvent::default() }];
            Some((Ok(SubscribeFlushEventResponse { events }), Some((service, checkpoint))))
        });
        Ok(Response::new(Box::pin(events)))
    }

    async fn flush_now(
        &self,
        _: Request<FlushNowRequest>,
    ) -> Result<Response<FlushNowResponse>, Status> {
        let first = self.look().await?;
        let mut status = first.log_of_br;
        for _ in 0..FLUSH_LOOKS {
            if status.as_ref().is_none_or(|status| status.checkpoint >= first.timestamp) {
                break;
            }
            self.link.host().runtime().sleep(LOOK_INTERVAL).await;
            status = self.look().await?.log_of_br;
        }
        let results = status.map(|status| FlushResult {
            success: status.checkpoint >= first.timestamp,
            task_name: status.name,
            error_message: status.trouble,
        });
        Ok(Response::new(FlushNowResponse { results: results.into_iter().collect() }))
    }
}
