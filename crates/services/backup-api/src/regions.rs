//! Reads of a region's data for backups.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use base::{KeyRange, Region, TimeStamp};
use kv::raw::RawService;
use kv::txn::TxnService;
use node::StoreHandle;
use node::errors::Refusal;
use proto::backup::{Error, error};
use proto::kvrpcpb::{Context, KeyError};
use store::import::ImportDir;
use tonic::Status;
use txn::mvcc::{ReadOptions, Reader};
use txn::raw::{RawError, View};
use txn::{ApiVersion, TxnError};

use crate::import::OUTGOING;

/// The way to the data of regions. Cheap to clone.
#[derive(Clone)]
pub struct Backups {
    raw: RawService,
    txn: TxnService,
    folder: ImportDir,
}

impl Backups {
    /// Of the store that these transactions are on.
    pub fn new(txn: &TxnService) -> Self {
        let folder = ImportDir::new(txn.store().snapshots());
        Self { raw: RawService::new(txn.store().clone()), txn: txn.clone(), folder }
    }

    /// The store.
    pub fn store(&self) -> &StoreHandle {
        self.txn.store()
    }

    /// A new folder for files on their way to a bucket. Leftovers are removed at the next start.
    pub fn new_folder(&self) -> io::Result<PathBuf> {
        let folder = self.folder.begin().with_extension(OUTGOING);
        self.store().snapshots().shared_disk().create_dir(&folder)?;
        Ok(folder)
    }

    /// Runs `read` on the region that the context names, as of `ts`, on a thread where it may take
    /// long. Transactions that may commit below `ts` are kept from it first.
    pub async fn read_txn<T: Send + 'static>(
        &self,
        context: &Context,
        range: &KeyRange,
        ts: TimeStamp,
        read: impl FnOnce(&mut Reader<'_>, &ReadOptions) -> Result<T, TxnError> + Send + 'static,
    ) -> Result<T, Error> {
        self.txn.read_range(context, range, ts, read).await.map_err(told)
    }

    /// The same for raw keys, as they are now.
    pub async fn read_raw<T: Send + 'static>(
        &self,
        context: &Context,
        read: impl FnOnce(&View<'_>) -> Result<T, RawError> + Send + 'static,
    ) -> Result<T, Error> {
        self.view(context, read).await.map_err(told)
    }

    pub(crate) async fn view<T: Send + 'static>(
        &self,
        context: &Context,
        read: impl FnOnce(&View<'_>) -> Result<T, RawError> + Send + 'static,
    ) -> Result<T, Refusal> {
        let api_version = if self.store().api_version() == ApiVersion::V2 { 2 } else { 0 };
        self.raw.read_region(&Context { api_version, ..context.clone() }, read).await
    }

    pub(crate) fn txn(&self) -> &TxnService {
        &self.txn
    }
}

/// The region's own peer and epoch in a context.
pub fn address(context: &Context, region: &Arc<Region>, store: &StoreHandle) -> Context {
    let peer = region.peers.iter().find(|peer| peer.store_id == store.store_id());
    Context {
        region_id: region.id.0,
        region_epoch: Some(proto::epoch_to_proto(region.epoch)),
        peer: peer.map(proto::peer_to_proto),
        ..context.clone()
    }
}

/// A refusal in the words of backups.
fn told(refusal: Refusal) -> Error {
    let (msg, detail) = match refusal {
        Refusal::Call(status) => (Status::message(&status).to_owned(), None),
        Refusal::Region(error) => (error.message.clone(), Some(error::Detail::RegionError(*error))),
        Refusal::Key(error) => (key_error_text(&error), Some(error::Detail::KvError(*error))),
        Refusal::Text(text) => (text, None),
    };
    Error { msg, detail }
}

/// The cause of a key error, for people.
pub(crate) fn key_error_text(error: &KeyError) -> String {
    match &error.locked {
        Some(lock) => format!("a key is locked by transaction {}", lock.lock_version),
        None if !error.abort.is_empty() => error.abort.clone(),
        None if !error.retryable.is_empty() => error.retryable.clone(),
        None => format!("{error:?}"),
    }
}
