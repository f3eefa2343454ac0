//! `v3electionpb.Election`: a lock whose owner publishes a value.

use bytes::Bytes;
use futures_util::stream;
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest};
use proto::mvccpb::event::EventType;
use proto::v3electionpb::election_server::Election;
use proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::keys::{Changes, Keys};
use super::{Contests, queue};

#[tonic::async_trait]
impl Election for Contests {
    async fn campaign(
        &self,
        request: Request<CampaignRequest>,
    ) -> Result<Response<CampaignResponse>, Status> {
        let (CampaignRequest { name, lease, value }, keys) = self.open(request)?;
        let won = queue::contend(keys, name, lease, Some(value)).await?;
        Ok(Response::new(CampaignResponse { header: won.entered, leader: Some(won.place) }))
    }

    async fn proclaim(
        &self,
        request: Request<ProclaimRequest>,
    ) -> Result<Response<ProclaimResponse>, Status> {
        let (ProclaimRequest { leader, value }, keys) = self.open(request)?;
        let mut place = required(leader)?;
        place.lease = keys.lease(place.lease).await?;
        Ok(Response::new(ProclaimResponse { header: queue::proclaim(&keys, &place, value).await? }))
    }

    async fn resign(
        &self,
        request: Request<ResignRequest>,
    ) -> Result<Response<ResignResponse>, Status> {
        let (ResignRequest { leader }, keys) = self.open(request)?;
        Ok(Response::new(ResignResponse {
            header: queue::resign(&keys, &required(leader)?).await?,
        }))
    }

    async fn leader(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<LeaderResponse>, Status> {
        let (LeaderRequest { name }, keys) = self.open(request)?;
        let leader = leader(&keys, &name).await?;
        if leader.kv.is_none() {
            return Err(Status::unknown("election: no leader"));
        }
        Ok(Response::new(leader))
    }

    async fn observe(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<BoxStream<LeaderResponse>>, Status> {
        let (LeaderRequest { name }, keys) = self.open(request)?;
        let observer = Observer { keys, name, changes: None, is_vacant: false, told: 0 };
        let leaders = stream::try_unfold(observer, |mut observer| async move {
            Ok(Some((observer.next().await?, observer)))
        });
        Ok(Response::new(Box::pin(leaders)))
    }
}

fn required(leader: Option<LeaderKey>) -> Result<LeaderKey, Status> {
    leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))
}

/// Without a key if there is no candidate.
async fn leader(keys: &Keys, name: &[u8]) -> Result<LeaderResponse, Status> {
    let mut answer = keys.range(&queue::oldest(name)).await?;
    Ok(LeaderResponse { header: answer.header, kv: answer.kvs.pop() })
}

/// Follows the leader of an election.
struct Observer {
    keys: Keys,
    name: Bytes,
    /// Of the leader's key; of all keys of the name while the name `is_vacant`. `None`: the leader
    /// must be looked up.
    changes: Option<Changes>,
    is_vacant: bool,
    /// The revision of the last value that the client got.
    told: i64,
}

impl Observer {
    /// Waits for a leader or a value that the client has not got yet.
    async fn next(&mut self) -> Result<LeaderResponse, Status> {
        loop {
            let seen = match self.changes.take() {
                Some(changes) => self.hear(changes).await?,
                None => self.look().await?,
            };
            // A look after a compaction may find the value that was told last.
            if let Some(kv) = seen.kv.as_ref().filter(|kv| kv.mod_revision != self.told) {
                self.told = kv.mod_revision;
                return Ok(seen);
            }
        }
    }

    async fn look(&mut self) -> Result<LeaderResponse, Status> {
        loop {
            match leader(&self.keys, &self.name).await {
                Ok(seen) => return Ok(self.follow(seen)),
                Err(failure) => self.keys.outlast(failure).await?,
            }
        }
    }

    async fn hear(&mut self, mut changes: Changes) -> Result<LeaderResponse, Status> {
        let heard = changes.next().await?.filter(|(_, event)| event.r#type() == EventType::Put);
        let Some((header, event)) = heard else { return Ok(LeaderResponse::default()) };
        let mut seen = LeaderResponse { header, kv: event.kv };
        if !self.is_vacant {
            self.changes = Some(changes);
            return Ok(seen);
        }
        if let (Some(header), Some(kv)) = (&mut seen.header, &seen.kv) {
            header.revision = kv.mod_revision;
        }
        Ok(self.follow(seen))
    }

    /// Watches from behind what was `seen`, and returns it.
    fn follow(&mut self, seen: LeaderResponse) -> LeaderResponse {
        let RangeRequest { key, range_end, .. } = match &seen.kv {
            Some(kv) => RangeRequest { key: kv.key.clone(), ..Default::default() },
            None => queue::oldest(&self.name),
        };
        let start_revision = queue::revision(seen.header) + 1;
        let watch = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        self.changes = Some(self.keys.changes(watch));
        self.is_vacant = seen.kv.is_none();
        seen
    }
}
