//! The way of a backup or a restore to its cluster, over gRPC. Has the timeouts of connecting and
//! of a store's task.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use backup::job::Cluster;
use client::remote::{CALL_TIMEOUT, GrpcLink};
use client::{
    ApiVersion, ClientError, Link, LinkError, PlacementReply, PlacementRequest, StoreReply,
    StoreRequest, Task,
};
use proto::pdpb;
use proto::pontoonpb::backups_client::BackupsClient;
use proto::pontoonpb::{
    ControlRequest, ControlResponse, Description, Hold, StoreRoom, WorkRequest, WorkResponse,
    control_request,
};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// A store that stands still is noticed within twice this time.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// A task may wait for others, and for a few requests to a slow bucket.
const WORK_TIMEOUT: Duration = Duration::from_secs(900);

/// A page travels without waiting for acknowledgements on a fast line.
const STREAM_WINDOW_BYTES: u32 = 8 << 20;

pub(crate) struct GrpcCluster {
    link: GrpcLink,
    /// The longest wait for the placement driver.
    ask_timeout: Duration,
    stores: Mutex<BTreeMap<u64, BackupsClient<Channel>>>,
}

impl GrpcCluster {
    pub(crate) fn new(link: GrpcLink, patience: Duration) -> Self {
        Self { link, ask_timeout: patience.max(CONNECT_TIMEOUT), stores: Mutex::default() }
    }

    pub(crate) fn link(&self) -> &GrpcLink {
        &self.link
    }

    fn stores(&self) -> MutexGuard<'_, BTreeMap<u64, BackupsClient<Channel>>> {
        self.stores.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn connected(&self, store_id: u64) -> Result<BackupsClient<Channel>, LinkError> {
        if let Some(client) = self.stores().get(&store_id) {
            return Ok(client.clone());
        }
        let address = self.link.address_of(store_id).await.map_err(unsent)?;
        let settle = |to: Endpoint| {
            to.connect_timeout(CONNECT_TIMEOUT)
                .http2_keep_alive_interval(KEEPALIVE)
                .keep_alive_timeout(KEEPALIVE)
                .initial_stream_window_size(STREAM_WINDOW_BYTES)
        };
        let channel = self.link.placement().dialer().signed_channel(&address, settle).await;
        let channel =
            channel.map_err(|why| LinkError::Unsent(format!("cannot reach {address}: {why}")))?;
        let client = BackupsClient::new(channel).max_decoding_message_size(usize::MAX);
        self.stores().insert(store_id, client.clone());
        Ok(client)
    }

    /// The tasks of a backup at a placement driver of an earlier release, by PD's calls.
    async fn control_older(
        &self,
        task: Option<control_request::Task>,
    ) -> Result<ControlResponse, LinkError> {
        let mut answer = ControlResponse::default();
        match task {
            Some(control_request::Task::Describe(_)) => {
                answer.description = Some(self.describe().await?)
            }
            Some(control_request::Task::Hold(hold)) => {
                answer.hold_ends_ms = self.hold(hold).await?
            }
            // The renewals of another run cannot be seen: that run counts as alive.
            Some(control_request::Task::LookAtHold(_)) => {
                answer.hold_ends_ms =
                    SystemTime::UNIX_EPOCH.elapsed().map_or(1, |it| it.as_millis() as u64);
            }
            Some(control_request::Task::Export(_)) => answer.notices.push(
                "not in the backup, as the cluster runs an earlier release: names of keyspaces, \
                 settings, placement rules, resource groups, etcd's keys"
                    .to_owned(),
            ),
            _ => {
                answer.refusal = "the cluster runs an earlier release: restore with that release's \
                                   `pontoon ctl`, or upgrade the cluster"
                    .to_owned()
            }
        }
        Ok(answer)
    }

    async fn describe(&self) -> Result<Description, LinkError> {
        let unknown =
            || LinkError::Unsent("no store says which version of the API it serves".into());
        let api_version = match self.link.api_version().await.ok_or_else(unknown)? {
            ApiVersion::V1 => 0,
            ApiVersion::V1Ttl => 1,
            ApiVersion::V2 => 2,
        };
        let stores = self.link.placement().stores().await.map_err(unsent)?;
        let stores =
            stores.iter().map(|store| StoreRoom { id: store.id, available: None }).collect();
        Ok(Description { api_version, stores, ..Description::default() })
    }

    /// 1 if the versions are held, else 0.
    async fn hold(
        &self,
        Hold { name: barrier_id, timestamp, seconds }: Hold,
    ) -> Result<u64, LinkError> {
        let placement = self.link.placement();
        let (mut leader, header) = (placement.leader(), placement.header());
        if seconds == 0 {
            let request = pdpb::DeleteGlobalGcBarrierRequest { header, barrier_id };
            return placement.try_once(leader.delete_global_gc_barrier(request)).await.map(|_| 0);
        }
        let ttl_seconds = seconds.into();
        let request = pdpb::SetGlobalGcBarrierRequest {
            header,
            barrier_id,
            barrier_ts: timestamp,
            ttl_seconds,
        };
        let answer = placement.try_once(leader.set_global_gc_barrier(request)).await?;
        Ok(answer.get_ref().new_barrier_info.is_some().into())
    }
}

fn unsent(error: ClientError) -> LinkError {
    LinkError::Unsent(error.to_string())
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let late = |_| Err(Status::deadline_exceeded("no answer in time"));
    tokio::time::timeout(limit, call).await.unwrap_or_else(late)
}

impl Cluster for GrpcCluster {
    async fn work(
        &self,
        store_id: u64,
        request: WorkRequest,
    ) -> Result<Option<WorkResponse>, LinkError> {
        let mut store = self.connected(store_id).await?;
        match within(WORK_TIMEOUT, store.work(request)).await {
            Ok(answer) => Ok(Some(answer.into_inner())),
            Err(status) if status.code() == Code::Unimplemented => Ok(None),
            Err(status) => {
                // The store may have another address by now.
                self.stores().remove(&store_id);
                Err(LinkError::from(&status))
            }
        }
    }

    async fn control(&self, request: ControlRequest) -> Result<ControlResponse, LinkError> {
        let placement = self.link.placement();
        let task = request.task.clone();
        let mut leader =
            BackupsClient::new(placement.leader_channel()).max_decoding_message_size(usize::MAX);
        match within(CALL_TIMEOUT, leader.control(request)).await {
            Ok(answer) => Ok(answer.into_inner()),
            Err(status) if status.code() == Code::Unimplemented => self.control_older(task).await,
            Err(status) => {
                placement.find_leader().await;
                Err(LinkError::from(&status))
            }
        }
    }
}

impl Link for GrpcCluster {
    fn cluster_id(&self) -> u64 {
        self.link.cluster_id()
    }

    async fn store(&self, store_id: u64, request: StoreRequest) -> Result<StoreReply, LinkError> {
        self.link.store(store_id, request).await
    }

    async fn placement(&self, request: PlacementRequest) -> Result<PlacementReply, LinkError> {
        let answer = Link::placement(&self.link, request);
        let Ok(answer) = tokio::time::timeout(self.ask_timeout, answer).await else {
            self.link.placement().find_leader().await;
            return Err(LinkError::Lost("no answer in time".to_owned()));
        };
        answer
    }

    fn now(&self) -> base::Instant {
        self.link.now()
    }

    async fn wait(&self, duration: Duration) {
        self.link.wait(duration).await;
    }

    fn seed(&self) -> u64 {
        self.link.seed()
    }

    fn spawn(&self, task: Task) {
        self.link.spawn(task);
    }
}
