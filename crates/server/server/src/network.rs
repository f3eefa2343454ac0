//! Other nodes, as the services call them: [`Network`] over gRPC. And the buckets of backups.

mod buckets;
mod split_keys;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::{ClusterId, StoreId};
use client::LinkError;
use external::Storage;
use futures_util::future::BoxFuture;
use membership::{KnownMembers, LocalMembers, Pd, Remote};
use net::host_and_port;
use node::Network;
use node::network::{Failure, Inbound, PlacementAnswer, PlacementCall};
use node::pd::host::FOLLOW_WAIT;
use proto::calls::{StoreReply, StoreRequest};
use proto::deadlock::deadlock_client::DeadlockClient;
use proto::deadlock::{DeadlockRequest, DeadlockResponse};
use proto::import_sstpb::import_sst_client::ImportSstClient;
use proto::pontoonpb::access_client::AccessClient;
use proto::pontoonpb::backups_client::BackupsClient;
use proto::pontoonpb::{FollowRequest, FollowResponse, WorkRequest, WorkResponse};
use proto::tikvpb::tikv_client::TikvClient;
use proto::{SignedChannel, backup, import_sstpb, kvrpcpb, metapb, pdpb};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};
use transport::{Resolver, channel_to, sign};

/// The largest answer: a page of locks, each with the keys of its transaction.
const ANSWER_BYTES_MAX: usize = 256 << 20;

/// A machine that is there takes a connection within this time: groups whose leader may be gone do
/// not wait for longer.
const LOOK_BUDGET: Duration = Duration::from_millis(150);

/// The way to other nodes.
pub(crate) struct GrpcNetwork {
    cluster_id: ClusterId,
    resolver: Resolver,
    remote: Remote,
    members: LocalMembers,
    /// Where the addresses of nodes are kept for the next start.
    known: KnownMembers,
    /// False for a store within another program.
    has_port: bool,
    /// Connections to other stores.
    stores: Mutex<BTreeMap<StoreId, SignedChannel>>,
    buckets: buckets::Buckets,
}

impl GrpcNetwork {
    /// `resolver` knows where stores are, `remote` the placement driver.
    pub(crate) fn new(
        resolver: &Resolver,
        remote: &Remote,
        members: &LocalMembers,
        known: &KnownMembers,
        has_port: bool,
    ) -> Self {
        Self {
            cluster_id: remote.cluster_id(),
            resolver: resolver.clone(),
            remote: remote.clone(),
            members: members.clone(),
            known: known.clone(),
            has_port,
            stores: Mutex::default(),
            buckets: buckets::Buckets::default(),
        }
    }

    fn stores(&self) -> MutexGuard<'_, BTreeMap<StoreId, SignedChannel>> {
        self.stores.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A connection to a store, kept for the next call.
    async fn connected(&self, store: StoreId) -> Result<SignedChannel, LinkError> {
        if let Some(channel) = self.stores().get(&store) {
            return Ok(channel.clone());
        }
        let channel = channel_to(&self.resolver, store).await;
        let channel = channel.map_err(|error| LinkError::Unsent(error.to_string()))?;
        self.stores().insert(store, channel.clone());
        Ok(channel)
    }

    async fn ask<R, F>(
        &self,
        store: StoreId,
        patience: Duration,
        call: impl FnOnce(SignedChannel) -> F,
    ) -> Result<R, LinkError>
    where
        F: Future<Output = Result<R, Status>>,
    {
        let answer = async {
            let channel = self.connected(store).await?;
            call(channel).await.map_err(|status| LinkError::from(&status))
        };
        let late = |_| Err(LinkError::Lost(format!("store {store} does not answer")));
        let answer = tokio::time::timeout(patience, answer).await.unwrap_or_else(late);
        if answer.is_err() {
            // The store may have moved: the next call asks for its address.
            self.stores().remove(&store);
        }
        answer
    }
}

impl Network for GrpcNetwork {
    fn storage(
        &self,
        backend: &backup::storage_backend::Backend,
    ) -> Result<Arc<dyn Storage>, String> {
        self.buckets.open(backend)
    }

    fn store(
        &self,
        to: StoreId,
        request: StoreRequest,
        patience: Duration,
    ) -> BoxFuture<'_, Result<StoreReply, LinkError>> {
        let call = |channel| async move { request.send(&mut tikv(channel)).await };
        Box::pin(self.ask(to, patience, call))
    }

    fn check_leaders(
        &self,
        to: StoreId,
        claims: kvrpcpb::CheckLeaderRequest,
        patience: Duration,
    ) -> BoxFuture<'_, Option<kvrpcpb::CheckLeaderResponse>> {
        let request = sign(Request::new(claims), self.cluster_id);
        let call = |channel| async move {
            tikv(channel).check_leader(request).await.map(Response::into_inner)
        };
        Box::pin(async move { self.ask(to, patience, call).await.ok() })
    }

    fn has_files(
        &self,
        to: StoreId,
        files: import_sstpb::MultiIngestRequest,
        patience: Duration,
    ) -> BoxFuture<'_, Result<import_sstpb::IngestResponse, LinkError>> {
        let call = |channel| async move {
            ImportSstClient::new(channel).multi_ingest(files).await.map(Response::into_inner)
        };
        Box::pin(self.ask(to, patience, call))
    }

    fn work(
        &self,
        to: StoreId,
        task: WorkRequest,
        patience: Duration,
    ) -> BoxFuture<'_, Result<WorkResponse, LinkError>> {
        let call = |channel| async move {
            let mut store = BackupsClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
            store.work(task).await.map(Response::into_inner)
        };
        Box::pin(self.ask(to, patience, call))
    }

    fn detector(
        &self,
        at: StoreId,
        reports: mpsc::Receiver<DeadlockRequest>,
    ) -> BoxFuture<'_, Option<Inbound<DeadlockResponse>>> {
        Box::pin(async move {
            let channel = channel_to(&self.resolver, at).await.ok()?;
            let request = sign(Request::new(ReceiverStream::new(reports)), self.cluster_id);
            let answers = DeadlockClient::new(channel).detect(request).await.ok()?.into_inner();
            Some(Box::pin(answers) as Inbound<_>)
        })
    }

    fn placement(
        &self,
        call: PlacementCall,
        patience: Duration,
    ) -> BoxFuture<'_, Result<PlacementAnswer, Failure>> {
        Box::pin(self.remote.call(|pd| send(pd, call), PlacementAnswer::header, patience))
    }

    fn region_heartbeats(
        &self,
        heartbeats: mpsc::Receiver<pdpb::RegionHeartbeatRequest>,
    ) -> BoxFuture<'_, Result<Inbound<pdpb::RegionHeartbeatResponse>, String>> {
        Box::pin(async move {
            let mut leader = self.remote.leader().await?;
            let answers = leader.region_heartbeat(ReceiverStream::new(heartbeats)).await;
            let answers = answers.map_err(|status| status.message().to_owned())?.into_inner();
            Ok(Box::pin(answers) as Inbound<_>)
        })
    }

    fn follow_access(
        &self,
        request: FollowRequest,
        patience: Duration,
    ) -> BoxFuture<'_, Result<FollowResponse, String>> {
        let follow = move |leader: Pd| async move {
            let mut leader: AccessClient<Channel> = leader.of_service();
            match leader.follow(request).await {
                // A leader of an earlier release has no users.
                Err(status) if status.code() == Code::Unimplemented => {
                    tokio::time::sleep(FOLLOW_WAIT * u32::from(request.waits)).await;
                    Ok(Response::new(FollowResponse::default()))
                }
                answer => answer,
            }
        };
        Box::pin(async move {
            self.remote.call(follow, |_| None, patience).await.map_err(|failure| match failure {
                Failure::Passing(why) => why,
                Failure::Refused(why) => why.to_string(),
            })
        })
    }

    fn forget_placement_leader(&self) {
        self.remote.forget_leader();
    }

    fn is_there(&self, store: StoreId) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let connected = async {
                let place = (self.resolver)(store).await?;
                TcpStream::connect(host_and_port(&place.address)).await.ok()
            };
            matches!(tokio::time::timeout(LOOK_BUDGET, connected).await, Ok(Some(_)))
        })
    }

    fn allows_raw_borders(&self) -> BoxFuture<'_, Result<Option<bool>, String>> {
        match self.has_port {
            true => Box::pin(split_keys::allows_raw(&self.members, self.cluster_id)),
            false => Box::pin(std::future::ready(Ok(None))),
        }
    }

    fn remember(&self, stores: Vec<metapb::Store>) -> BoxFuture<'_, ()> {
        Box::pin(async move { self.members.remember(&self.known, &stores).await })
    }
}

fn tikv(channel: SignedChannel) -> TikvClient<Channel> {
    TikvClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)
}

async fn send(mut pd: Pd, call: PlacementCall) -> Result<Response<PlacementAnswer>, Status> {
    use PlacementAnswer as Answer;
    use PlacementCall as Call;
    Ok(match call {
        Call::IsBootstrapped(call) => pd.is_bootstrapped(call).await?.map(Answer::IsBootstrapped),
        Call::AllocId(call) => pd.alloc_id(call).await?.map(Answer::AllocId),
        Call::Bootstrap(call) => pd.bootstrap(call).await?.map(Answer::Bootstrap),
        Call::PutStore(call) => pd.put_store(call).await?.map(Answer::PutStore),
        Call::StoreHeartbeat(call) => pd.store_heartbeat(call).await?.map(Answer::StoreHeartbeat),
        Call::GetRegion(call) => pd.get_region(call).await?.map(Answer::GetRegion),
        Call::GetRegionById(call) => pd.get_region_by_id(call).await?.map(Answer::GetRegionById),
        Call::GetAllStores(call) => pd.get_all_stores(call).await?.map(Answer::GetAllStores),
        Call::AskBatchSplit(call) => pd.ask_batch_split(call).await?.map(Answer::AskBatchSplit),
        Call::GetMinTs(call) => pd.get_min_ts(call).await?.map(Answer::GetMinTs),
        Call::Control(call) => {
            let mut leader: BackupsClient<Channel> = pd.of_service();
            leader.control(call).await?.map(Box::new).map(Answer::Control)
        }
        Call::GetAllKeyspacesGcStates(call) => {
            pd.get_all_keyspaces_gc_states(call).await?.map(Answer::GetAllKeyspacesGcStates)
        }
    })
}
