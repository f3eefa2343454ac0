//! The service `keyspacepb.Keyspace`: names and ids of keyspaces, for clients of API V2.
//!
//! The errors travel as in [`crate`], whose headers these messages share.

use std::sync::Arc;

use node::pd::status::status;
use placement::Placement;
use proto::keyspacepb;
use proto::keyspacepb::keyspace_server::{Keyspace, KeyspaceServer};
use tokio::sync::watch;
use tonic::codec::CompressionEncoding;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use crate::{PdService, REQUEST_BYTES_MAX};

/// The service.
pub struct KeyspaceService {
    /// Calls are answered as PD's are.
    pd: Arc<PdService>,
    /// Told when a keyspace was changed through this service.
    changed: Arc<watch::Sender<()>>,
    closed: watch::Receiver<bool>,
}

/// The service for a server. Streams end when `closed` turns true.
pub fn server(
    pd: Arc<PdService>,
    closed: watch::Receiver<bool>,
) -> KeyspaceServer<KeyspaceService> {
    let changed = Arc::new(watch::Sender::new(()));
    KeyspaceServer::new(KeyspaceService { pd, changed, closed })
        .accept_compressed(CompressionEncoding::Gzip)
        .max_decoding_message_size(REQUEST_BYTES_MAX)
}

#[tonic::async_trait]
impl Keyspace for KeyspaceService {
    async fn load_keyspace(
        &self,
        request: Request<keyspacepb::LoadKeyspaceRequest>,
    ) -> Result<Response<keyspacepb::LoadKeyspaceResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| keyspacepb::LoadKeyspaceResponse { header, keyspace: None };
        self.pd.read(|placement| placement.load_keyspace(&request), refused)
    }

    async fn load_keyspace_by_id(
        &self,
        request: Request<keyspacepb::LoadKeyspaceByIdRequest>,
    ) -> Result<Response<keyspacepb::LoadKeyspaceResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| keyspacepb::LoadKeyspaceResponse { header, keyspace: None };
        self.pd.read(|placement| placement.load_keyspace_by_id(&request), refused)
    }

    async fn lookup_keyspace(
        &self,
        request: Request<keyspacepb::LookupKeyspaceRequest>,
    ) -> Result<Response<keyspacepb::LookupKeyspaceResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| keyspacepb::LookupKeyspaceResponse { header, ..Default::default() };
        self.pd.read(|placement| placement.lookup_keyspace(&request), refused)
    }

    async fn get_all_keyspaces(
        &self,
        request: Request<keyspacepb::GetAllKeyspacesRequest>,
    ) -> Result<Response<keyspacepb::GetAllKeyspacesResponse>, Status> {
        let request = request.into_inner();
        let refused = |header| keyspacepb::GetAllKeyspacesResponse { header, ..Default::default() };
        self.pd.read(|placement| placement.get_all_keyspaces(&request), refused)
    }

    async fn update_keyspace_state(
        &self,
        request: Request<keyspacepb::UpdateKeyspaceStateRequest>,
    ) -> Result<Response<keyspacepb::UpdateKeyspaceStateResponse>, Status> {
        let request = request.into_inner();
        let wall_ms = self.pd.host.wall_ms();
        let plan = |placement: &Placement| placement.update_keyspace_state(&request, wall_ms);
        let refused = |header| keyspacepb::UpdateKeyspaceStateResponse { header, keyspace: None };
        let response = self.pd.write(plan, refused).await?;
        self.changed.send_replace(());
        Ok(response)
    }

    async fn watch_keyspaces(
        &self,
        request: Request<keyspacepb::WatchKeyspacesRequest>,
    ) -> Result<Response<BoxStream<keyspacepb::WatchKeyspacesResponse>>, Status> {
        let header = request.into_inner().header;
        placement::header::check(self.pd.host.cluster_id(), header.as_ref())
            .map_err(|error| status(&error.into()))?;
        let mut seen = 0;
        let changed = move |placement: &Placement| {
            let (changes, now) = placement.keyspace_changes(seen);
            seen = now;
            (!changes.keyspaces.is_empty()).then_some(changes)
        };
        let wake = self.changed.subscribe();
        let stream = crate::changes(self.pd.host.clone(), wake, self.closed.clone(), changed);
        Ok(Response::new(Box::pin(stream)))
    }
}
