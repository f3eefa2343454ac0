//! Files that lie ready on all stores of a region become a part of it.
//!
//! Imports and restores are refused as busy here while level 0 has too many SST files.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use base::{Peer, Region, TimeStamp};
use futures_util::future::try_join_all;
use node::errors::{self, Refusal, check_cluster};
use proto::{errorpb, import_sstpb as wire, kvrpcpb};
use storage::engine::{Cf, EngineProperties};
use store::import::{ImportedFile, newest_record};
use store::{ImportRequest, ReadFrom, RegionError, RequestHeader, ShardInput};
use tonic::Status;

use super::{ImportService, Shared, form};

/// Timeout for asking another store whether the files are there.
const LOOK_TIMEOUT: Duration = Duration::from_secs(5);

/// Imports wait from so many files in level 0 of a family on: half of the number at which RocksDB
/// slows down the writes of all clients.
const LEVEL0_FILES_MAX: u64 = 10;

/// The refusal of tables whose fence is down. They are not ingested, and never will be.
pub(crate) const FENCE_IS_DOWN: &str = "a transaction has met the keys of the tables";

/// Whether the engine is so far behind that another file would soon hold up clients.
fn must_yield(engine: &EngineProperties) -> bool {
    engine.level0_files_of_family >= LEVEL0_FILES_MAX
        || engine.delayed_write_rate > 0
        || engine.write_stopped
}

/// A call's claim on the files being ingested; other calls for the files are refused meanwhile.
struct Claim {
    shared: Arc<Shared>,
    ids: Vec<[u8; 16]>,
}

impl Claim {
    /// `None` if another call has claimed any of the files.
    fn of(shared: &Arc<Shared>, files: &[ImportedFile]) -> Option<Self> {
        let mut ids: Vec<_> = files.iter().map(|file| file.id).collect();
        ids.sort_unstable();
        // Both files of one call to Write have the same number.
        ids.dedup();
        let mut claimed = shared.claimed.lock().unwrap_or_else(PoisonError::into_inner);
        if ids.iter().any(|id| claimed.contains(id)) {
            return None;
        }
        claimed.extend(&ids);
        drop(claimed);
        Some(Self { shared: shared.clone(), ids })
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut claimed = self.shared.claimed.lock().unwrap_or_else(PoisonError::into_inner);
        claimed.retain(|id| !self.ids.contains(id));
    }
}

impl ImportService {
    /// `Ingest` and `MultiIngest`. Without files it says whether the store has time for any.
    ///
    /// With `replica_read` in its context it is another store that asks whether the files are here.
    pub(crate) async fn take_in(
        &self,
        context: kvrpcpb::Context,
        metas: &[wire::SstMeta],
    ) -> Result<wire::IngestResponse, Status> {
        self.take_in_behind(None, context, metas).await
    }

    /// The same, but only if `fence` still stands.
    pub(crate) async fn take_in_behind(
        &self,
        fence: Option<TimeStamp>,
        context: kvrpcpb::Context,
        metas: &[wire::SstMeta],
    ) -> Result<wire::IngestResponse, Status> {
        let error = match self.try_take_in(fence, context, metas).await {
            Ok(()) => None,
            Err(refusal) => Some(error_of(refusal)?),
        };
        Ok(wire::IngestResponse { error })
    }

    async fn try_take_in(
        &self,
        fence: Option<TimeStamp>,
        context: kvrpcpb::Context,
        metas: &[wire::SstMeta],
    ) -> Result<(), Refusal> {
        if let Some(rest) = self.shared.guards.paused(self.store().runtime().now()) {
            return Err(Refusal::Region(Box::new(errors::imports_wait(rest))));
        }
        if must_yield(&self.store().engine().properties()) {
            let reason = "too many sst files are ingesting".to_owned();
            return Err(RegionError::ServerIsBusy { reason }.into());
        }
        if metas.is_empty() {
            return Ok(());
        }
        let files = metas.iter().map(|meta| self.file_of(meta)).collect::<Result<Vec<_>, _>>()?;
        if context.replica_read {
            return self.look_here(&context, files).await;
        }
        let claim = Claim::of(&self.shared, &files);
        let claim = claim.ok_or_else(|| text("ingest file conflict"))?;
        // A client that goes away does not end it: nobody else may take the files in before it is
        // known what became of them.
        let service = self.clone();
        let work = async move {
            let _claim = claim;
            service.import(fence, &context, files).await
        };
        self.store().runtime().finish(work).await.unwrap_or_else(|| Err(unfinished()))
    }

    /// The file that a client means. TiKV finds a file without its range, so clients write the
    /// range in several ways.
    fn file_of(&self, meta: &wire::SstMeta) -> Result<ImportedFile, Refusal> {
        let unnamed = || text("a file has no number of 16 bytes, or an unknown family");
        let file = self.shared.folder.as_kept(ImportedFile::from_proto(meta).ok_or_else(unnamed)?);
        let fits = form::check_version(
            self.store().api_version(),
            meta.api_version,
            [&file.first, &file.last],
        );
        fits.map(|()| file).map_err(|why| Refusal::Call(Status::unknown(why)))
    }

    async fn import(
        &self,
        fence: Option<TimeStamp>,
        context: &kvrpcpb::Context,
        files: Vec<ImportedFile>,
    ) -> Result<(), Refusal> {
        let store = self.store();
        check_cluster(context, store.cluster_id())?;
        let header = RequestHeader::of(context);
        let guard = store.guard(&header, ReadFrom::Leader).await?;
        let region = guard.region().clone();
        let only_in_term = guard.view().term;
        // Not before: what an earlier leader proposed is applied now, and the files that it took in
        // are gone.
        if !self.has_all(files.clone()).await? {
            return Err(RegionError::StaleCommand(region.id).into());
        }
        self.look_elsewhere(context, &region, &files).await?;
        let import = |reply| {
            let files = files.clone();
            ShardInput::Import(ImportRequest { header, files, only_in_term, reply })
        };
        let known = self.shared.folder.newest(&files);
        let shut = |id| {
            let shut = self.shared.txn.shut_fence(id, guard.view(), known.unwrap_or_default());
            shut.ok_or_else(|| text(FENCE_IS_DOWN))
        };
        let _shut = fence.map(shut).transpose()?;
        let outcome = store.ask(import).await;
        // Record the import even if the outcome is unknown.
        let records = files.iter().filter(|file| file.cf == Cf::Write && fence.is_none());
        let first = records.clone().map(|file| file.first.clone()).min();
        let unfenced = first.zip(records.map(|file| file.last.clone()).max());
        let engine = store.engine().clone();
        let newest = match known {
            Some(newest) => newest,
            None => self.on_pool(move || Ok(newest_record(&*engine, &files)?)).await?,
        };
        self.shared.txn.imported(region.id, newest);
        if let (Some((first, last)), Ok(()) | Err(RegionError::Undetermined)) = (unfenced, &outcome)
        {
            self.shared.txn.report_import(&first, &last).await?;
        }
        Ok(outcome?)
    }

    async fn has_all(&self, files: Vec<ImportedFile>) -> Result<bool, Refusal> {
        let folder = self.shared.folder.clone();
        self.on_pool(move || {
            for file in &files {
                if !folder.has(file).map_err(|error| text(error.to_string()))? {
                    return Ok(false);
                }
            }
            Ok(true)
        })
        .await
    }

    /// Whether the replica here has its files, once it has applied all that is committed: an entry
    /// that is applied later could take them away.
    async fn look_here(
        &self,
        context: &kvrpcpb::Context,
        files: Vec<ImportedFile>,
    ) -> Result<(), Refusal> {
        check_cluster(context, self.store().cluster_id())?;
        let header = RequestHeader::of(context);
        self.store().read_after_index(&header, ReadFrom::Replica).await?;
        match self.has_all(files).await? {
            true => Ok(()),
            false => Err(RegionError::StaleCommand(header.region_id).into()),
        }
    }

    /// Asks the other stores of the region the same. A replica without its files could not go on
    /// behind the entry that names them.
    async fn look_elsewhere(
        &self,
        context: &kvrpcpb::Context,
        region: &Region,
        files: &[ImportedFile],
    ) -> Result<(), Refusal> {
        let us = self.store().store_id();
        let others = region.peers.iter().filter(|peer| peer.store_id != us);
        try_join_all(others.map(|peer| self.ask(context, peer, files))).await.map(drop)
    }

    async fn ask(
        &self,
        context: &kvrpcpb::Context,
        peer: &Peer,
        files: &[ImportedFile],
    ) -> Result<(), Refusal> {
        let context = kvrpcpb::Context {
            region_id: context.region_id,
            region_epoch: context.region_epoch,
            peer: Some(proto::peer_to_proto(peer)),
            replica_read: true,
            cluster_id: self.store().cluster_id().0,
            ..Default::default()
        };
        let ssts = files.iter().map(ImportedFile::to_proto).collect();
        let request = wire::MultiIngestRequest { context: Some(context), ssts };
        let network = self.shared.link.network();
        match network.has_files(peer.store_id, request, LOOK_TIMEOUT).await {
            Ok(answer) => match answer.error {
                None => Ok(()),
                Some(error) => Err(Refusal::Region(Box::new(error))),
            },
            Err(cause) => {
                let store = peer.store_id;
                let reason = format!("store {store} does not say if it has the files: {cause}");
                Err(RegionError::ServerIsBusy { reason }.into())
            }
        }
    }

    /// Runs `work` where it may wait for the disk.
    pub(crate) async fn on_pool<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        self.store().runtime().block(work).await.unwrap_or_else(|| Err(unfinished()))
    }
}

/// The refusal as answers hold it; the status if it is not for an answer.
pub(super) fn error_of(refusal: Refusal) -> Result<errorpb::Error, Status> {
    match refusal {
        Refusal::Call(status) => Err(status),
        Refusal::Region(error) => Ok(*error),
        Refusal::Text(message) => Ok(errorpb::Error { message, ..Default::default() }),
        Refusal::Key(error) => {
            Ok(errorpb::Error { message: format!("{error:?}"), ..Default::default() })
        }
    }
}

fn text(message: impl Into<String>) -> Refusal {
    Refusal::Text(message.into())
}

/// The work was cut off: the node stops, or has a defect.
fn unfinished() -> Refusal {
    Refusal::Call(Status::internal("the request was not finished"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imports_wait_before_the_writes_of_clients_are_slowed_down() {
        let with_files = |level0_files_of_family| EngineProperties {
            level0_files: 4 * level0_files_of_family,
            level0_files_of_family,
            ..Default::default()
        };
        assert!(!must_yield(&with_files(9)) && must_yield(&with_files(10)));
        assert!(must_yield(&EngineProperties { delayed_write_rate: 1, ..with_files(0) }));
    }
}
