//! The service `import_sstpb.ImportSST`: many sorted rows at once, past the log. ADD INDEX, IMPORT
//! INTO and restores use it.
//!
//! ```text
//!   Write, RawWrite  to every store of a region: pairs become files           files, staging
//!   Download         the same with a part of a backup's file         download, form, rewrite
//!   MultiIngest      to the leader: all stores have them? then one entry names them   ingest
//!   Apply            changes of a log backup, through the log                 apply, data_key
//!   DuplicateDetect  which keys have several versions since a timestamp           duplicates
//! ```
//!
//! Clients see to it that nobody else writes the same keys meanwhile: no latch is taken, and no
//! lock looked at. The page of [`store::import`] follows the files into the engine. Calls that are
//! hints to an engine of another kind are taken, and change nothing.

mod apply;
mod data_key;
mod download;
mod duplicates;
mod files;
mod form;
mod guards;
mod ingest;
mod rewrite;
mod staging;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use backup::storage::RetryPolicy;
use external::Storage;
use kv::txn::TxnService;
use node::{PlacementLink, StoreHandle};
use proto::backup::StorageBackend;
use proto::import_sstpb as wire;
use proto::import_sstpb::import_sst_server::{ImportSst, ImportSstServer};
use store::import::ImportDir;
use tokio::sync::{Semaphore, watch};
use tonic::codec::CompressionEncoding;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

pub(crate) use self::form::Content;
use self::guards::Guards;
pub(crate) use self::ingest::FENCE_IS_DOWN;
pub(crate) use self::staging::{NO_ROOM, RecordEncoder, Staging};
use crate::storage;

/// Downloads at a time; others wait. BR reads the number as `import.num-threads`, and sends eight
/// times as many.
pub const DOWNLOADS_MAX: usize = 8;

/// How long a store goes on with a bucket that fails for BR. TiKV tries for about five minutes.
pub(crate) const STORAGE_PATIENCE: RetryPolicy = RetryPolicy::of(Duration::from_secs(300));

/// The end of the names of folders that [`Backups::new_folder`](crate::Backups::new_folder) makes.
pub(crate) const OUTGOING: &str = "outgoing";

/// The largest message that is read, unpacked.
const REQUEST_BYTES_MAX: usize = 256 << 20;

/// How often files are looked for that nobody will take in any more.
const SWEEP_INTERVAL: Duration = Duration::from_secs(600);

/// The service. Cheap to clone.
#[derive(Clone)]
pub struct ImportService {
    shared: Arc<Shared>,
}

struct Shared {
    txn: TxnService,
    link: PlacementLink,
    folder: ImportDir,
    /// The numbers of files that are being taken in.
    claimed: Mutex<BTreeSet<[u8; 16]>>,
    guards: Guards,
    downloads: Semaphore,
    /// The mode that a client has asked for last. The engine has only one.
    is_in_import_mode: AtomicBool,
}

/// The service for a server.
pub fn server(txn: &TxnService, link: &PlacementLink) -> ImportSstServer<ImportService> {
    ImportService::new(txn, link).server()
}

/// Removes files that nobody will take in any more, until `closed` turns true.
pub async fn sweep(store: StoreHandle, mut closed: watch::Receiver<bool>) {
    let folder = ImportDir::new(store.snapshots());
    loop {
        tokio::select! {
            () = store.runtime().sleep(SWEEP_INTERVAL) => {}
            _ = closed.wait_for(|closed| *closed) => return,
        }
        let folder = folder.clone();
        let engine = store.engine().clone();
        match store.runtime().block(move || folder.sweep(&*engine)).await {
            Some(Ok(0)) | None => {}
            Some(Ok(count)) => {
                tracing::info!(count, "files of imports that came to nothing are gone")
            }
            Some(Err(error)) => tracing::warn!(%error, "files of imports stay for now"),
        }
    }
}

impl ImportService {
    /// A store has one such service, which removes what earlier processes left half written.
    pub(crate) fn new(txn: &TxnService, link: &PlacementLink) -> Self {
        let folder = ImportDir::new(link.host().store().snapshots());
        if let Err(error) = folder.drop_all_unfinished() {
            tracing::warn!(%error, "half-written files of imports stay for now");
        }
        let shared = Shared {
            txn: txn.clone(),
            link: link.clone(),
            folder,
            claimed: Mutex::default(),
            guards: Guards::default(),
            downloads: Semaphore::new(DOWNLOADS_MAX),
            is_in_import_mode: AtomicBool::new(false),
        };
        Self { shared: Arc::new(shared) }
    }

    /// The service on a port.
    pub fn server(&self) -> ImportSstServer<Self> {
        ImportSstServer::new(self.clone())
            .accept_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(REQUEST_BYTES_MAX)
    }

    /// Whether the last `SwitchMode` asked for the mode of imports.
    pub fn is_in_import_mode(&self) -> bool {
        self.shared.is_in_import_mode.load(Ordering::Relaxed)
    }

    pub(crate) fn store(&self) -> &StoreHandle {
        self.shared.link.host().store()
    }

    pub(crate) fn folder(&self) -> &ImportDir {
        &self.shared.folder
    }

    /// The storage that a request names. An error is a text for the client.
    async fn storage(&self, backend: Option<&StorageBackend>) -> Result<Arc<dyn Storage>, String> {
        storage::open_files(&self.shared.link, backend, STORAGE_PATIENCE).await
    }

    /// Waits until so many bytes may come in.
    async fn spend(&self, mut bytes: u64) {
        let (runtime, guards) = (self.store().runtime(), &self.shared.guards);
        while bytes > 0 {
            let part = guards.next_part(bytes, runtime.now());
            let Some(due) = guards.spend(part, runtime.now()) else { return };
            runtime.sleep_until(Some(due)).await;
            bytes -= part;
        }
    }
}

#[tonic::async_trait]
impl ImportSst for ImportService {
    async fn write(
        &self,
        request: Request<Streaming<wire::WriteRequest>>,
    ) -> Result<Response<wire::WriteResponse>, Status> {
        let metas = self.make_files(request.into_inner(), files::read_write, false).await?;
        Ok(Response::new(wire::WriteResponse { error: None, metas }))
    }

    async fn raw_write(
        &self,
        request: Request<Streaming<wire::RawWriteRequest>>,
    ) -> Result<Response<wire::RawWriteResponse>, Status> {
        let metas = self.make_files(request.into_inner(), files::read_raw_write, true).await?;
        Ok(Response::new(wire::RawWriteResponse { error: None, metas }))
    }

    async fn multi_ingest(
        &self,
        request: Request<wire::MultiIngestRequest>,
    ) -> Result<Response<wire::IngestResponse>, Status> {
        let wire::MultiIngestRequest { context, ssts } = request.into_inner();
        self.take_in(context.unwrap_or_default(), &ssts).await.map(Response::new)
    }

    async fn ingest(
        &self,
        request: Request<wire::IngestRequest>,
    ) -> Result<Response<wire::IngestResponse>, Status> {
        let wire::IngestRequest { context, sst } = request.into_inner();
        let ssts: Vec<_> = sst.into_iter().collect();
        self.take_in(context.unwrap_or_default(), &ssts).await.map(Response::new)
    }

    async fn download(
        &self,
        request: Request<wire::DownloadRequest>,
    ) -> Result<Response<wire::DownloadResponse>, Status> {
        Ok(Response::new(self.fetch(request.into_inner()).await))
    }

    async fn apply(
        &self,
        request: Request<wire::ApplyRequest>,
    ) -> Result<Response<wire::ApplyResponse>, Status> {
        Ok(Response::new(self.apply_changes(request.into_inner()).await))
    }

    /// Nothing is kept of the files that `Apply` read.
    async fn clear_files(
        &self,
        _request: Request<wire::ClearRequest>,
    ) -> Result<Response<wire::ClearResponse>, Status> {
        Ok(Response::new(wire::ClearResponse { error: None }))
    }

    async fn duplicate_detect(
        &self,
        request: Request<wire::DuplicateDetectRequest>,
    ) -> Result<Response<BoxStream<wire::DuplicateDetectResponse>>, Status> {
        self.duplicates(request.into_inner()).await.map(Response::new)
    }

    async fn set_download_speed_limit(
        &self,
        request: Request<wire::SetDownloadSpeedLimitRequest>,
    ) -> Result<Response<wire::SetDownloadSpeedLimitResponse>, Status> {
        let wire::SetDownloadSpeedLimitRequest { speed_limit, task_id, ttl_seconds } =
            request.into_inner();
        let now = self.store().runtime().now();
        let set = self.shared.guards.limit(task_id, speed_limit, ttl_seconds, now);
        set.map_err(Status::invalid_argument)?;
        Ok(Response::new(wire::SetDownloadSpeedLimitResponse {}))
    }

    async fn suspend_import_rpc(
        &self,
        request: Request<wire::SuspendImportRpcRequest>,
    ) -> Result<Response<wire::SuspendImportRpcResponse>, Status> {
        let wire::SuspendImportRpcRequest { should_suspend_imports, duration_in_secs, caller } =
            request.into_inner();
        let seconds = if should_suspend_imports { duration_in_secs } else { 0 };
        tracing::info!(seconds, caller, "imports stand still");
        let lasts = Duration::from_secs(seconds);
        let now = self.store().runtime().now();
        let already_suspended = self.shared.guards.pause(lasts, now);
        Ok(Response::new(wire::SuspendImportRpcResponse { already_suspended }))
    }

    /// The engine compacts by itself.
    async fn compact(
        &self,
        _request: Request<wire::CompactRequest>,
    ) -> Result<Response<wire::CompactResponse>, Status> {
        Ok(Response::new(wire::CompactResponse {}))
    }

    async fn switch_mode(
        &self,
        request: Request<wire::SwitchModeRequest>,
    ) -> Result<Response<wire::SwitchModeResponse>, Status> {
        let is_import = request.get_ref().mode() == wire::SwitchMode::Import;
        self.shared.is_in_import_mode.store(is_import, Ordering::Relaxed);
        Ok(Response::new(wire::SwitchModeResponse {}))
    }

    async fn add_force_partition_range(
        &self,
        _request: Request<wire::AddPartitionRangeRequest>,
    ) -> Result<Response<wire::AddPartitionRangeResponse>, Status> {
        Ok(Response::new(wire::AddPartitionRangeResponse {}))
    }

    async fn remove_force_partition_range(
        &self,
        _request: Request<wire::RemovePartitionRangeRequest>,
    ) -> Result<Response<wire::RemovePartitionRangeResponse>, Status> {
        Ok(Response::new(wire::RemovePartitionRangeResponse {}))
    }
}
