//! The service `debugpb.Debug`, as far as tools of imports need it. Other calls are UNIMPLEMENTED.

use backup_api::import::ImportService;
use node::StoreHandle;
use proto::debugpb::debug_server::{Debug, DebugServer};
use proto::debugpb::{GetMetricsRequest, GetMetricsResponse};
use tonic::{Request, Response, Status};

/// `tidb-lightning-ctl --fetch-mode` reads the mode from this series: 0 is the mode of imports.
const MODE: &str =
    r#"tikv_config_rocksdb{cf="default",name="hard_pending_compaction_bytes_limit"}"#;

/// RocksDB's default for that limit.
const NORMAL_LIMIT: u64 = 256 << 30;

/// Answers the calls of `debugpb.Debug` that import tools make.
pub struct DebugService {
    store: StoreHandle,
    import: ImportService,
}

/// The service, ready to be added to a router.
pub fn server(store: &StoreHandle, import: &ImportService) -> DebugServer<DebugService> {
    DebugServer::new(DebugService { store: store.clone(), import: import.clone() })
}

#[tonic::async_trait]
impl Debug for DebugService {
    async fn get_metrics(
        &self,
        _: Request<GetMetricsRequest>,
    ) -> Result<Response<GetMetricsResponse>, Status> {
        let store = &self.store;
        let metrics = store.metrics().text(&store.engine().properties(), store.runtime().now());
        let limit = if self.import.is_in_import_mode() { 0 } else { NORMAL_LIMIT };
        Ok(Response::new(GetMetricsResponse {
            prometheus: format!("{MODE} {limit}\n{metrics}"),
            store_id: store.store_id().0,
            ..GetMetricsResponse::default()
        }))
    }
}
