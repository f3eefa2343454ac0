//! The global config, whose messages have no request header. Its values are keys of etcd.

use std::future::ready;

use etcd_api::{for_clients_of_pd, status_of};
use futures_util::StreamExt;
use node::pd::status::status;
use placement::etcd::{EtcdKeys, EtcdWrite};
use placement::{ConfigPath, PlacementError, config_changes, config_event, config_values, header};
use proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use proto::pdpb::{self, ErrorType};
use tonic::codegen::BoxStream;
use tonic::{Response, Status};

use crate::PdService;

impl PdService {
    pub(crate) async fn store_config(
        &self,
        request: &pdpb::StoreGlobalConfigRequest,
    ) -> Result<Response<pdpb::StoreGlobalConfigResponse>, Status> {
        let txn = config_changes(request).map_err(invalid)?;
        self.host.move_old_config().await.map_err(|error| status(&error))?;
        self.etcd.queue().write(EtcdWrite::Txn(txn)).await.map_err(status_of)?;
        Ok(Response::new(pdpb::StoreGlobalConfigResponse::default()))
    }

    pub(crate) async fn load_config(
        &self,
        request: &pdpb::LoadGlobalConfigRequest,
    ) -> Result<Response<pdpb::LoadGlobalConfigResponse>, Status> {
        self.host.move_old_config().await.map_err(|error| status(&error))?;
        let keys: EtcdKeys = self.etcd.queue().keys().await.map_err(|error| status(&error))?;
        config_values(&keys, request).map(Response::new).map_err(invalid)
    }

    pub(crate) async fn watch_config(
        &self,
        request: &pdpb::WatchGlobalConfigRequest,
    ) -> Result<Response<BoxStream<pdpb::WatchGlobalConfigResponse>>, Status> {
        let (key, range_end) = ConfigPath::new(&request.config_path).map_err(invalid)?.keys();
        self.host.move_old_config().await.map_err(|error| status(&error))?;
        let start_revision = request.revision;
        let watch = WatchCreateRequest {
            key,
            range_end,
            start_revision,
            prev_kv: true,
            ..Default::default()
        };
        let cluster_id = self.host.cluster_id();
        let told = self.etcd.watch_one(watch, None).filter_map(move |told| {
            ready(match told {
                Ok(told) => changes(told, header::success(cluster_id)).map(Ok),
                Err(error) => Some(Err(for_clients_of_pd(error))),
            })
        });
        Ok(Response::new(Box::pin(told)))
    }
}

/// Converts a watch response for a config watcher. `None` if no event concerns the config.
fn changes(
    told: WatchResponse,
    mut header: pdpb::ResponseHeader,
) -> Option<pdpb::WatchGlobalConfigResponse> {
    let revision = told.header.as_ref().map_or(0, |header| header.revision);
    if told.canceled {
        // Clients load all anew then.
        let message = format!("history before revision {} is compacted", told.compact_revision);
        header.error = Some(pdpb::Error { r#type: ErrorType::DataCompacted.into(), message });
        let header = Some(header);
        return Some(pdpb::WatchGlobalConfigResponse { header, revision, changes: Vec::new() });
    }
    let changes: Vec<_> = told.events.into_iter().filter_map(config_event).collect();
    let header = Some(header);
    (!changes.is_empty()).then_some(pdpb::WatchGlobalConfigResponse { changes, revision, header })
}

fn invalid(error: PlacementError) -> Status {
    Status::invalid_argument(error.to_string())
}
