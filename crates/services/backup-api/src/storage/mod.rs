//! The storages that a store opens.
//!
//! Invariant: no call to a storage runs on a thread that serves clients, or reads for them.

mod below;
mod bucket;

use std::path::Path;
use std::sync::Arc;

use backup::storage::{Directory, RetryPolicy, Retrying};
use external::{Storage, StorageError};
use node::PlacementLink;
use proto::backup::StorageBackend;
use proto::backup::storage_backend::Backend;

pub(crate) use self::below::Below;
use self::bucket::Bucket;

fn folder(link: &PlacementLink, path: &str) -> Result<Directory, String> {
    let path = Path::new(path);
    if !path.is_absolute() {
        return Err(unseen(path));
    }
    let store = link.host().store();
    let snapshots = store.snapshots().clone();
    let folder = Directory::new(snapshots.shared_disk(), store.runtime().clone(), path);
    Ok(folder.leaving(Arc::new(move |device| snapshots.kept_on(device))))
}

fn unseen(path: &Path) -> String {
    format!("{path:?} is no folder that this store sees")
}

/// The storage at a place that need not be there yet. Each call is tried once.
pub(crate) fn at(link: &PlacementLink, backend: &Backend) -> Result<Arc<dyn Storage>, String> {
    Ok(match backend {
        Backend::Local(local) => Arc::new(folder(link, &local.path)?),
        bucket => Arc::new(Bucket::new(link, bucket)),
    })
}

/// The storage that a request to this store names; `None` for `noop://`. An error is a text for the
/// client, which looks in the text for "io" with "notfound": no word of ours is written so.
pub(crate) async fn open(
    link: &PlacementLink,
    backend: Option<&StorageBackend>,
    patience: RetryPolicy,
) -> Result<Option<Arc<dyn Storage>>, String> {
    let patient = |storage| Retrying {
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
pub(crate) async fn open_files(
    link: &PlacementLink,
    backend: Option<&StorageBackend>,
    patience: RetryPolicy,
) -> Result<Arc<dyn Storage>, String> {
    let storage = open(link, backend, patience).await?;
    storage.ok_or_else(|| "bad storage backend: noop:// has no files".to_owned())
}
