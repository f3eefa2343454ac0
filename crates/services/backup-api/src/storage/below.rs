//! The destinations of a continuous backup: the directories below one storage.

use std::sync::Arc;
use std::time::Duration;

use backup::storage::RetryPolicy;
use backup::{BackupError, Destination, Destinations};
use node::PlacementLink;
use proto::backup::StorageBackend;
use proto::backup::storage_backend::Backend;

use crate::storage;

/// A storage that fails for longer is reported, and tried again from the last index on.
const STORAGE_PATIENCE: RetryPolicy = RetryPolicy::of(Duration::from_secs(10));

/// The folders below a storage, by paths from `/` on.
pub(crate) struct Below {
    link: PlacementLink,
    name: String,
    root: Option<Backend>,
}

impl Below {
    /// `name` is the storage's, for people.
    pub(crate) fn new(link: &PlacementLink, name: &str, root: Option<StorageBackend>) -> Self {
        let root = root.and_then(|root| root.backend);
        Self { link: link.clone(), name: name.trim_end_matches('/').to_owned(), root }
    }
}

impl Destinations for Below {
    fn open(&self, address: &str) -> Result<Destination, BackupError> {
        let path = address.trim_end_matches('/');
        let name = format!("{}{path}", self.name);
        let failed = |why: &str| BackupError(format!("{name}: {why}"));
        let mut backend = self.root.clone().ok_or_else(|| failed("no storage is named"))?;
        let prefix = match &mut backend {
            Backend::Local(local) => &mut local.path,
            Backend::S3(s3) => &mut s3.prefix,
            Backend::Gcs(gcs) => &mut gcs.prefix,
            Backend::AzureBlobStorage(azure) => &mut azure.prefix,
            _ => return Err(failed("a log needs a folder, S3, GCS or Azure")),
        };
        *prefix = match prefix.is_empty() {
            true => path.trim_start_matches('/').to_owned(),
            false => format!("{}{path}", prefix.trim_end_matches('/')),
        };
        let runtime = self.link.host().runtime().clone();
        let storage = storage::at(&self.link, &backend).map_err(|why| failed(&why))?;
        let (backend, address) = (StorageBackend { backend: Some(backend) }, format!("{path}/"));
        let on_wait = Arc::new(|_: &str| {});
        Ok(Destination {
            name,
            address,
            storage,
            backend,
            runtime,
            patience: STORAGE_PATIENCE,
            on_wait,
        })
    }
}
