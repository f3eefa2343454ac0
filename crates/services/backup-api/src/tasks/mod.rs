//! The service `pontoonpb.Backups`: the cluster's side of Pontoon's own backups and restores.
//!
//! A task covers one page of one region, and the store remembers nothing of it. So a command can
//! send any task again, to whichever store has the region by then.

mod authorization;
mod credentials;
mod load;
mod read;

use std::sync::Arc;
use std::time::Duration;

use backup::format::{Archive, Cipher, Kind, Layer, Layers, Listed, Scope, Span, Unread};
use backup::job::PAGES_MAX;
use backup::storage::RetryPolicy;
use base::{Region, RegionId, TimeStamp};
use kv::txn::TxnService;
use node::errors::{Refusal, check_cluster};
use node::pd::control;
use node::{PlacementLink, StoreHandle};
use proto::backup::backup_server::BackupServer;
use proto::errorpb;
use proto::kvrpcpb::Context;
use proto::pontoonpb::backups_server::{self, BackupsServer};
use proto::pontoonpb::work_request::Task;
use proto::pontoonpb::{
    self as wire, ControlRequest, ControlResponse, WorkRequest, WorkResponse, control_request,
};
use store::RegionError;
use tokio::sync::Semaphore;
use tonic::codec::CompressionEncoding;
use tonic::{Request, Response, Status};

use crate::export::ExportService;
use crate::import::ImportService;
use crate::regions::{Backups, key_error_text};
use crate::storage;

/// The pages take at most one part in so many of the node's memory, and their copies as much again.
const PAGE_PARTS: u64 = 8;
const PAGE_BYTES: usize = 16 << 20;

/// The weight of a page. A task that builds tables beside its page weighs a third more, and a task
/// that merges files twice as much.
const PAGE_WEIGHT: u32 = 3;

/// A request holds the rows of a file, or the ranges of very many tables.
const REQUEST_BYTES_MAX: usize = 256 << 20;

/// For a command of an earlier release, which names no patience.
const PATIENCE: RetryPolicy = RetryPolicy::of(Duration::from_secs(10));

/// The services of a store for backups. Cheap to clone.
#[derive(Clone)]
pub struct BackupService {
    link: PlacementLink,
    regions: Backups,
    import: ImportService,
    pages: Arc<Semaphore>,
}

/// Why a task was not done.
enum Undone {
    Refused(Refusal),
    /// The command may be able to use the storage.
    Storage(String),
}

impl From<Refusal> for Undone {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<RegionError> for Undone {
    fn from(error: RegionError) -> Self {
        Self::Refused(error.into())
    }
}

impl From<Unread> for Undone {
    fn from(unread: Unread) -> Self {
        match unread.to_string() {
            // The command does not know the store's reserve, and must not write in its place.
            why if why.contains(backup::storage::NO_ROOM) => refused(why),
            why => Self::Storage(why),
        }
    }
}

fn refused(why: impl Into<String>) -> Undone {
    Undone::Refused(Refusal::Text(why.into()))
}

fn busy() -> Undone {
    let message = "other tasks of backups or restores take all turns".to_owned();
    Undone::Refused(Refusal::Region(Box::new(errorpb::Error { message, ..<_>::default() })))
}

/// The parts of a request that all tasks share.
struct Work {
    context: Context,
    /// With the span of the task.
    layers: Layers,
    horizon_s: u64,
    patience: RetryPolicy,
}

impl BackupService {
    /// A store has one such service, and no [`import::server`](crate::import::server) beside it.
    pub fn new(txn: &TxnService, link: &PlacementLink) -> Self {
        Self {
            link: link.clone(),
            regions: Backups::new(txn),
            import: ImportService::new(txn, link),
            pages: Arc::new(Semaphore::new(PAGES_MAX * PAGE_WEIGHT as usize)),
        }
    }

    /// `pontoonpb.Backups` on a port.
    pub fn server(&self) -> BackupsServer<Self> {
        BackupsServer::new(self.clone()).max_decoding_message_size(REQUEST_BYTES_MAX)
    }

    /// `backup.Backup` on a port.
    pub fn export_server(&self) -> BackupServer<ExportService> {
        BackupServer::new(ExportService { regions: self.regions.clone(), link: self.link.clone() })
            .accept_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(REQUEST_BYTES_MAX)
    }

    /// The store's service for imports.
    pub fn import(&self) -> &ImportService {
        &self.import
    }

    fn store(&self) -> &StoreHandle {
        self.regions.store()
    }

    async fn try_work(&self, mut request: WorkRequest) -> Result<WorkResponse, Undone> {
        let task = request.task.take().ok_or_else(|| refused("the task is of a later release"))?;
        let work = self.understand(request).await?;
        let weight = match &task {
            Task::Ingest(_) | Task::Discard(_) | Task::Fence(_) => 0,
            Task::Read(read) if read.compares => 2 * PAGE_WEIGHT,
            _ if work.layers.layers.len() > 1 => 2 * PAGE_WEIGHT,
            Task::Load(_) => PAGE_WEIGHT + 1,
            _ => PAGE_WEIGHT,
        };
        // With little memory a task takes the turns of several.
        let pages = self.store().memory().part(PAGE_PARTS, PAGES_MAX * PAGE_BYTES) / PAGE_BYTES;
        let weight = weight * (PAGES_MAX / pages.max(1)) as u32;
        let room = self.pages.acquire_many(weight.min(PAGES_MAX as u32 * PAGE_WEIGHT));
        let room = self.store().runtime().timeout(work.patience.wait_max(), room).await;
        let _room = room.ok_or_else(busy)?;
        if matches!(task, Task::Load(_)) {
            // The page of the task before.
            self.store().memory().freed_much();
        }
        match task {
            Task::Read(read) => self.read(work, read).await,
            Task::Check(check) => {
                Ok(work.layers.check(work.horizon_s, check.has_keyspaces).await?.into_wire())
            }
            Task::Load(load) => self.load(work, load).await,
            Task::Ingest(tables) => self.ingest(work.context, &tables).await,
            Task::Fence(id) => self.fence(work, TimeStamp(id)).await,
            Task::Discard(tables) => self.discard(&tables.tables).await,
        }
    }

    async fn understand(&self, request: WorkRequest) -> Result<Work, Undone> {
        let WorkRequest { context, kind, start, end, layers, prefix, horizon_s, patience, .. } =
            request;
        let patience = patience.map_or(PATIENCE, RetryPolicy::from_wire);
        let context = context.unwrap_or_default();
        check_cluster(&context, self.store().cluster_id())?;
        let span = Kind::named(&kind).map(|kind| Span { kind, start, end });
        let is_known = |span: &Span| {
            let has_prefix = [0, 4].contains(&prefix.len()) && span.start.starts_with(&prefix);
            has_prefix && Scope::all(self.store().api_version()).covers(span)
        };
        let span = span.filter(|span| !span.range().is_empty() && is_known(span));
        let span =
            span.ok_or_else(|| refused(format!("the store has no such keys of kind {kind:?}")))?;
        let mut opened = Vec::new();
        for layer in layers {
            let files: Option<_> = layer.files.iter().map(|line| Listed::parse(line)).collect();
            let files = files.ok_or_else(|| refused("a file is not described as in a manifest"))?;
            opened.push(Layer { archive: self.archive(layer.archive, patience).await?, files });
        }
        let (layers, runtime) = (opened, self.store().runtime().clone());
        Ok(Work { context, layers: Layers { span, prefix, layers, runtime }, horizon_s, patience })
    }

    async fn archive(
        &self,
        archive: Option<wire::Archive>,
        patience: RetryPolicy,
    ) -> Result<Archive, Undone> {
        let wire::Archive { backend, key } = archive.unwrap_or_default();
        let storage = storage::open_files(&self.link, backend.as_ref(), patience).await;
        Ok(Archive {
            storage: storage.map_err(Undone::Storage)?,
            backend: backend.unwrap_or_default(),
            cipher: (!key.is_empty()).then_some(Cipher(key)),
            runtime: self.store().runtime().clone(),
            label: String::new(),
        })
    }

    /// The region of the task, if the replica here has the epoch that the command knows, and the
    /// span begins in the region.
    fn region_of(&self, work: &Work) -> Result<Arc<Region>, RegionError> {
        let id = RegionId(work.context.region_id);
        let view = self.store().views().get(id).filter(|_| !id.is_system());
        let region = view.ok_or(RegionError::RegionNotFound(id))?.region.clone();
        if work.context.region_epoch != Some(proto::epoch_to_proto(region.epoch)) {
            return Err(RegionError::EpochNotMatch { current: vec![region] });
        }
        let span = &work.layers.span;
        let key = span.kind.region_key(self.store().api_version(), &span.start);
        if region.range.contains(&key) {
            Ok(region)
        } else {
            Err(RegionError::KeyNotInRegion { key, region })
        }
    }
}

#[tonic::async_trait]
impl backups_server::Backups for BackupService {
    async fn work(&self, request: Request<WorkRequest>) -> Result<Response<WorkResponse>, Status> {
        authorization::check_work(&request)?;
        let mut answer = WorkResponse::default();
        match self.try_work(request.into_inner()).await {
            Ok(done) => answer = done,
            Err(Undone::Storage(why)) => answer.storage_error = why,
            Err(Undone::Refused(Refusal::Call(status))) => return Err(status),
            Err(Undone::Refused(Refusal::Region(error))) => answer.region_error = Some(*error),
            Err(Undone::Refused(Refusal::Key(error))) if error.locked.is_some() => {
                answer.locks.push(*error);
            }
            Err(Undone::Refused(Refusal::Key(error))) => answer.refusal = key_error_text(&error),
            Err(Undone::Refused(Refusal::Text(why))) => answer.refusal = why,
        }
        Ok(Response::new(answer))
    }

    async fn control(
        &self,
        request: Request<ControlRequest>,
    ) -> Result<Response<ControlResponse>, Status> {
        let (_, extensions, mut request) = request.into_parts();
        let mut notice = authorization::check_control(&extensions, &mut request)?;
        let adopts =
            matches!(&request.task, Some(control_request::Task::Adopt(page)) if !page.is_trial);
        if let Some(control_request::Task::Split(at)) = &mut request.task {
            node::splitter::round_for_transactions(&self.link, &mut at.borders).await;
        }
        let is_look = matches!(request.task, Some(control_request::Task::LookAtLog(_)));
        if let Some(control_request::Task::Schedule(schedule)) = &mut request.task
            && *self.link.host().leads().borrow()
        {
            notice = credentials::prefer_own_credentials(&self.link, schedule).await.or(notice);
        }
        let mut answer = control::answer(self.link.host(), request).await?;
        authorization::restrict_description(&extensions, &mut answer);
        if is_look && let Ok(Some(schedule)) = self.link.host().read(|it| it.backup_schedule()) {
            answer.notices.extend(credentials::warn_of_expiry(&schedule));
        }
        if adopts {
            authorization::note_added_users(&extensions, &answer.notices);
        }
        answer.notices.extend(notice);
        Ok(Response::new(answer))
    }
}
