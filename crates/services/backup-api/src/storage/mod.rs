//! The storages that stores and commands open.
//!
//! Invariant: no call to a storage runs on a thread that serves clients, or reads for them.

mod bucket;
mod folder;
mod patient;
mod room;

use std::path::Path;
use std::sync::Arc;

use external::{Storage, StorageError};
use proto::backup::StorageBackend;
use proto::backup::storage_backend::Backend;

use self::bucket::Bucket;
pub use self::folder::Folder;
pub(super) use self::folder::meant_name;
pub use self::patient::{OnWait, Patience, Patient};
pub(super) use self::room::NO_ROOM;
use crate::driver::link::PlacementLink;

fn folder(link: &PlacementLink, path: &str) -> Result<Folder, String> {
    let path = Path::new(path);
    let folder = || Folder::of_store(link.host().store(), path);
    path.is_absolute().then(folder).ok_or_else(|| unseen(path))
}

fn unseen(path: &Path) -> String {
    format!("{path:?} is no folder that this store sees")
}

/// The storage at a place that need not be there yet. Each call is tried once.
pub(super) fn at(link: &PlacementLink, backend: &Backend) -> Result<Arc<dyn Storage>, String> {
    Ok(match backend {
        Backend::Local(local) => Arc::new(folder(link, &local.path)?),
        bucket => Arc::new(Bucket::new(link, bucket)),
    })
}

/// The storage that a request to this store names; `None` for `noop://`. An error is a text for the
/// client, which looks in the text for "io" with "notfound": no word of ours is written so.
pub(super) async fn open(
    link: &PlacementLink,
    backend: Option<&StorageBackend>,
    patience: Patience,
) -> Result<Option<Arc<dyn Storage>>, String> {
    let patient = |storage| Patient {
        storage,
        runtime: link.host().runtime().clone(),
        patience,
        on_wait: Arc::new(|why| tracing::warn!(why, "the storage of a backup fails")),
    };
    let patient = match backend.and_then(|backend| backend.backend.as_ref()) {
        Some(Backend::Noop(_)) => return Ok(None),
        Some(Backend::Local(local)) => {
            let folder = Arc::new(folder(link, &local.path)?);
            let patient = patient(folder.clone() as _);
            patient.again(0, || folder.look()).await.map_err(|why| match why {
                StorageError::Missing => unseen(local.path.as_ref()),
                why => format!("{}: {why}", unseen(local.path.as_ref())),
            })?;
            patient
        }
        Some(bucket) => {
            let bucket = Arc::new(Bucket::new(link, bucket));
            let patient = patient(bucket.clone() as _);
            patient.again(0, || Box::pin(bucket.opened())).await.map_err(|why| why.to_string())?;
            patient
        }
        None => return Err("bad storage backend: none is named".to_owned()),
    };
    Ok(Some(Arc::new(patient)))
}

/// The same for a request that reads or keeps files.
pub(super) async fn open_files(
    link: &PlacementLink,
    backend: Option<&StorageBackend>,
    patience: Patience,
) -> Result<Arc<dyn Storage>, String> {
    let storage = open(link, backend, patience).await?;
    storage.ok_or_else(|| "bad storage backend: noop:// has no files".to_owned())
}
