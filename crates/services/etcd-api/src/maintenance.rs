//! `etcdserverpb.Maintenance`: what `etcdctl endpoint` asks a member.

use base::{RegionId, StoreId};
use node::users::AuthInfo;
use placement::etcd::EtcdKeys;
use proto::etcdserverpb::maintenance_server::Maintenance;
use proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, DefragmentRequest, DefragmentResponse, HashKvRequest,
    HashKvResponse, HashRequest, HashResponse, MoveLeaderRequest, MoveLeaderResponse,
    SnapshotRequest, SnapshotResponse, StatusRequest, StatusResponse,
};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use crate::status::{no_leader, refused, stopped};
use crate::{COMPATIBLE_ETCD, Etcd};

/// The least size that Status tells. etcd's file is never empty, and `etcdctl` divides by its size.
const PAGE_BYTES: usize = 4 << 10;

impl Etcd {
    /// The keys of this replica, with values that stay readable for as long as the keys live.
    /// For a thread that may wait.
    pub(crate) async fn pinned_keys(&self) -> Result<EtcdKeys, Status> {
        Ok(self.replica().pinned(self.local_keys().await?))
    }

    /// The hash of this member's own rows.
    async fn hash(&self, revision: i64) -> Result<HashKvResponse, Status> {
        let mut keys = self.pinned_keys().await?;
        if revision > keys.revision() && self.newest_keys(&<_>::default()).await.is_ok() {
            keys = self.pinned_keys().await?;
        }
        // As in etcd, -1 before the first compaction.
        let compact_revision = Some(keys.compacted()).filter(|it| *it > 0).unwrap_or(-1);
        let newest = keys.revision();
        let _permit = self.long_reads.acquire().await;
        let hash = self.runtime().block(move || keys.hash(revision)).await;
        let hash = hash.ok_or_else(stopped)?.map_err(refused)?;
        let mut header = self.header();
        header.get_or_insert_default().revision = newest;
        Ok(HashKvResponse { header, hash, compact_revision })
    }
}

#[tonic::async_trait]
impl Maintenance for Etcd {
    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let members = self.members.now().await;
        let leader = members.and_then(|members| members.leader).map_or(0, |leader| leader.0);
        let view = self.queue.host().store().views().get(RegionId::SYSTEM);
        let applied = view.as_ref().map_or(0, |view| view.applied);
        // A node without a replica knows of no revision.
        let keys = self.replica().keys();
        let (revision, size) = keys.map(|keys| (keys.revision(), keys.size())).unwrap_or_default();
        let mut header = self.header();
        header.get_or_insert_default().revision = revision;
        let mut errors = Vec::from_iter((leader == 0).then(|| no_leader().message().to_owned()));
        // etcd's text of an alarm, which scripts look for.
        let told = |alarm: &AlarmMember| {
            format!("memberID:{} alarm:{} ", alarm.member_id, alarm.alarm().as_str_name())
        };
        errors.extend(self.alarms().await?.iter().map(told));
        Ok(Response::new(StatusResponse {
            header,
            version: COMPATIBLE_ETCD.to_owned(),
            db_size: size.bytes.max(PAGE_BYTES) as i64,
            db_size_in_use: size.live_bytes.max(PAGE_BYTES) as i64,
            leader,
            raft_index: applied,
            raft_applied_index: applied,
            raft_term: self.term(),
            errors,
            is_learner: self.learns(self.queue.host().store().store_id()),
        }))
    }

    async fn alarm(
        &self,
        request: Request<AlarmRequest>,
    ) -> Result<Response<AlarmResponse>, Status> {
        let alarms =
            self.answer_alarm(AuthInfo::of(request.extensions()), *request.get_ref()).await?;
        Ok(Response::new(AlarmResponse { header: self.header(), alarms }))
    }

    async fn defragment(
        &self,
        _: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        Ok(Response::new(DefragmentResponse { header: self.header() }))
    }

    async fn hash(&self, _: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        let HashKvResponse { header, hash, .. } = self.hash(0).await?;
        Ok(Response::new(HashResponse { header, hash }))
    }

    async fn hash_kv(
        &self,
        request: Request<HashKvRequest>,
    ) -> Result<Response<HashKvResponse>, Status> {
        Ok(Response::new(self.hash(request.into_inner().revision).await?))
    }

    async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        self.hand_over(StoreId(request.into_inner().target_id)).await?;
        Ok(Response::new(MoveLeaderResponse::default()))
    }

    async fn snapshot(
        &self,
        _: Request<SnapshotRequest>,
    ) -> Result<Response<BoxStream<SnapshotResponse>>, Status> {
        self.snapshot_stream().await.map(Response::new)
    }
}
