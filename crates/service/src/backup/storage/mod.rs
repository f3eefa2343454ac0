//! The storages that stores and commands open.

mod folder;
mod patient;

use std::path::Path;
use std::sync::Arc;

use external::Storage;
use proto::backup::StorageBackend;
use proto::backup::storage_backend::Backend;

pub use self::folder::Folder;
pub(super) use self::folder::meant_name;
pub use self::patient::{OnWait, Patient};
use crate::driver::link::PlacementLink;

/// The storage that a request to this store names; `None` for `noop://`. An error is a text for the
/// client, which looks in the text for "io" with "notfound": no word of ours is written so.
pub(super) fn open(
    link: &PlacementLink,
    backend: Option<&StorageBackend>,
) -> Result<Option<Arc<dyn Storage>>, String> {
    let store = link.host().store();
    match backend.and_then(|backend| backend.backend.as_ref()) {
        Some(Backend::Noop(_)) => Ok(None),
        Some(Backend::Local(local)) => {
            let path = Path::new(&local.path);
            let disk = store.snapshots().shared_disk();
            if !path.is_absolute() || disk.available(path).is_err() {
                return Err(format!("{:?} is no folder that this store sees", local.path));
            }
            Ok(Some(Arc::new(Folder::new(disk, store.runtime().clone(), path))))
        }
        Some(bucket) => link.network().storage(bucket).map(Some),
        None => Err("bad storage backend: none is named".to_owned()),
    }
}

/// The same for a request that reads or keeps files.
pub(super) fn open_files(
    link: &PlacementLink,
    backend: Option<&StorageBackend>,
) -> Result<Arc<dyn Storage>, String> {
    open(link, backend)?.ok_or_else(|| "bad storage backend: noop:// has no files".to_owned())
}
