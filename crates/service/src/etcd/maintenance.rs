//! `etcdserverpb.Maintenance`: what `etcdctl endpoint` asks a member.
//!
//! There are no alarms to be set or cleared: a store that is full says so to each write and takes
//! writes again as soon as there is room. Nor is there anything to defragment.

use base::{KeyRange, RegionId};
use placement::etcd::{REVISION_ROWS, known_revision};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::maintenance_server::Maintenance;
use proto::etcdserverpb::{
    AlarmRequest, AlarmResponse, DefragmentRequest, DefragmentResponse, HashKvRequest,
    HashKvResponse, HashRequest, HashResponse, SnapshotRequest, SnapshotResponse, StatusRequest,
    StatusResponse,
};
use storage::engine::{Cf, EngineError};
use storage::keys;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::status::{no_leader, of_host, refused};
use super::{COMPATIBLE_ETCD, Etcd, ROWS};
use crate::driver::host::last_row;

impl Etcd {
    async fn hash(&self, revision: i64) -> Result<HashKvResponse, Status> {
        let keys = self.queue.keys().await.map_err(|error| of_host(&error))?;
        let compact_revision = keys.compacted();
        let newest = keys.revision();
        // All keys are read, by a thread that serves nobody else meanwhile.
        let hash = self.runtime().block(move || keys.hash(revision)).await;
        let hash = hash.expect("a read does not panic, and is not cancelled").map_err(refused)?;
        let mut header = self.header();
        header.get_or_insert_default().revision = newest;
        Ok(HashKvResponse { header, hash, compact_revision })
    }

    /// The newest revision that this node knows of, and about how many bytes all keys take. However
    /// many there are, that costs the same: monitoring asks for it all the time.
    fn extent(&self) -> Result<(i64, u64), EngineError> {
        if let Ok(keys) = self.queue.keys_soon() {
            return Ok((keys.revision(), keys.size().bytes as u64));
        }
        let engine = self.queue.host().store().engine();
        let mut newest = Vec::new();
        for (start, end) in REVISION_ROWS {
            newest.extend(last_row(&**engine, &KeyRange::new(start, end))?);
        }
        let (start, end) = keys::data_range(RegionId::SYSTEM, &KeyRange::new(ROWS.0, ROWS.1));
        let bytes = engine.approximate_size(Cf::Default, &KeyRange::new(start, end))?;
        Ok((known_revision(newest.iter().map(|(key, value)| (key, value))), bytes))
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
        let extent = view.and_then(|_| self.extent().ok());
        let (revision, bytes) = extent.unwrap_or_default();
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let mut header = self.header();
        header.get_or_insert_default().revision = revision;
        let errors = if leader == 0 { vec![no_leader().message().to_owned()] } else { vec![] };
        Ok(Response::new(StatusResponse {
            header,
            version: COMPATIBLE_ETCD.to_owned(),
            db_size: bytes,
            db_size_in_use: bytes,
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
        if request.into_inner().action() == AlarmAction::Activate {
            return Err(Status::unimplemented("alarms cannot be raised by hand"));
        }
        Ok(Response::new(AlarmResponse { header: self.header(), alarms: Vec::new() }))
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

    async fn snapshot(
        &self,
        _: Request<SnapshotRequest>,
    ) -> Result<Response<BoxStream<SnapshotResponse>>, Status> {
        Err(Status::unimplemented("there is no snapshot of etcd's keys alone"))
    }
}
