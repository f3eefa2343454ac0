//! The service `resource_manager.ResourceManager`: resource groups and what they may spend.
//!
//! These messages have no headers, so a refusal is a gRPC status. Only the leader of the placement
//! driver answers; other nodes refuse with `not leader`, as the other services of the placement
//! driver do.

use std::sync::Arc;

use node::pd::host::HostError;
use node::pd::status::status;
use placement::{Change, Placement, PlacementError};
use proto::resource_manager as wire;
use proto::resource_manager::resource_manager_server::{ResourceManager, ResourceManagerServer};
use tokio::sync::watch;
use tonic::codec::CompressionEncoding;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use crate::{PdService, REQUEST_BYTES_MAX};

/// PD's answer to a change.
const DONE: &str = "Success!";

/// The service.
pub struct ResourceManagerService {
    pd: Arc<PdService>,
    closed: watch::Receiver<bool>,
}

/// The service for a server. Streams end when `closed` turns true.
pub fn server(
    pd: Arc<PdService>,
    closed: watch::Receiver<bool>,
) -> ResourceManagerServer<ResourceManagerService> {
    ResourceManagerServer::new(ResourceManagerService { pd, closed })
        .accept_compressed(CompressionEncoding::Gzip)
        .max_decoding_message_size(REQUEST_BYTES_MAX)
}

impl ResourceManagerService {
    async fn read<R>(&self, read: impl FnOnce(&Placement) -> R) -> Result<R, Status> {
        self.pd.host.wait_until_founded().await;
        self.pd.host.read(read).map_err(|error| status(&error.into()))
    }

    async fn change(
        &self,
        plan: impl FnOnce(&Placement) -> Result<Change<()>, PlacementError>,
    ) -> Result<String, Status> {
        self.pd.host.write(plan).await.map_err(|error| status(&error))?;
        Ok(DONE.to_owned())
    }

    async fn put(
        &self,
        request: Request<wire::PutResourceGroupRequest>,
        plan: fn(&Placement, wire::ResourceGroup) -> Result<Change<()>, PlacementError>,
    ) -> Result<Response<wire::PutResourceGroupResponse>, Status> {
        let group = request.into_inner().group.unwrap_or_default();
        let body = self.change(|placement| plan(placement, group)).await?;
        Ok(Response::new(wire::PutResourceGroupResponse { error: None, body }))
    }
}

#[tonic::async_trait]
impl ResourceManager for ResourceManagerService {
    async fn list_resource_groups(
        &self,
        request: Request<wire::ListResourceGroupsRequest>,
    ) -> Result<Response<wire::ListResourceGroupsResponse>, Status> {
        let wire::ListResourceGroupsRequest { with_ru_stats, keyspace_id } = request.into_inner();
        let list = |p: &Placement| p.resource_groups(keyspace_id.as_ref(), with_ru_stats);
        let groups = self.read(list).await?;
        Ok(Response::new(wire::ListResourceGroupsResponse { error: None, groups }))
    }

    async fn get_resource_group(
        &self,
        request: Request<wire::GetResourceGroupRequest>,
    ) -> Result<Response<wire::GetResourceGroupResponse>, Status> {
        let wire::GetResourceGroupRequest { resource_group_name, with_ru_stats, keyspace_id } =
            request.into_inner();
        let name = resource_group_name;
        let keyspace = keyspace_id.as_ref();
        let found = self.read(|p| p.resource_group(keyspace, &name, with_ru_stats)).await?;
        let group = Some(found.map_err(|error| status(&HostError::from(error)))?);
        Ok(Response::new(wire::GetResourceGroupResponse { error: None, group }))
    }

    async fn add_resource_group(
        &self,
        request: Request<wire::PutResourceGroupRequest>,
    ) -> Result<Response<wire::PutResourceGroupResponse>, Status> {
        self.put(request, Placement::add_resource_group).await
    }

    async fn modify_resource_group(
        &self,
        request: Request<wire::PutResourceGroupRequest>,
    ) -> Result<Response<wire::PutResourceGroupResponse>, Status> {
        self.put(request, Placement::modify_resource_group).await
    }

    async fn delete_resource_group(
        &self,
        request: Request<wire::DeleteResourceGroupRequest>,
    ) -> Result<Response<wire::DeleteResourceGroupResponse>, Status> {
        let wire::DeleteResourceGroupRequest { resource_group_name, keyspace_id } =
            request.into_inner();
        let name = resource_group_name;
        let keyspace = keyspace_id.as_ref();
        let body = self.change(|p| p.delete_resource_group(keyspace, &name)).await?;
        Ok(Response::new(wire::DeleteResourceGroupResponse { error: None, body }))
    }

    async fn acquire_token_buckets(
        &self,
        request: Request<Streaming<wire::TokenBucketsRequest>>,
    ) -> Result<Response<BoxStream<wire::TokenBucketsResponse>>, Status> {
        let host = self.pd.host.clone();
        let answer = move |request| {
            let now = host.now();
            let granted = host.update(|placement| placement.acquire_tokens(&request, now));
            granted.map_err(|error| status(&error.into()))
        };
        let answers = crate::answers(request, &self.pd.host, &self.closed, answer);
        Ok(Response::new(Box::pin(answers)))
    }
}
