//! A bucket as a node reaches it.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use external::{Answer, Page, Part, Storage, StorageError};
use node::PlacementLink;
use proto::backup::storage_backend::Backend;
use tokio::sync::OnceCell;

/// Opened by the first call, on a thread that may wait: certificates and credentials lie in files.
pub(super) struct Bucket {
    link: PlacementLink,
    backend: Backend,
    opened: OnceCell<Arc<dyn Storage>>,
}

impl Bucket {
    pub(super) fn new(link: &PlacementLink, backend: &Backend) -> Self {
        Self { link: link.clone(), backend: backend.clone(), opened: OnceCell::new() }
    }

    /// Fails if the settings make no request. No request is sent.
    pub(super) async fn opened(&self) -> Result<&Arc<dyn Storage>, StorageError> {
        let open = async || {
            let (link, backend) = (self.link.clone(), self.backend.clone());
            let open = move || link.network().storage(&backend);
            let opened = self.link.host().runtime().outside("buckets", open).await;
            opened.map_err(StorageError::Passing)?.map_err(StorageError::Refused)
        };
        self.opened.get_or_try_init(open).await
    }
}

impl Storage for Bucket {
    fn get<'a>(&'a self, name: &'a str, range: Range<u64>) -> Answer<'a, Part> {
        Box::pin(async move { self.opened().await?.get(name, range).await })
    }

    fn put<'a>(&'a self, name: &'a str, chunks: Vec<Bytes>) -> Answer<'a, ()> {
        Box::pin(async move { self.opened().await?.put(name, chunks).await })
    }

    fn put_new<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        Box::pin(async move { self.opened().await?.put_new(name, bytes).await })
    }

    fn page<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        token: Option<&'a str>,
    ) -> Answer<'a, Page> {
        Box::pin(async move { self.opened().await?.page(folder, after, token).await })
    }

    fn delete<'a>(&'a self, name: &'a str) -> Answer<'a, ()> {
        Box::pin(async move { self.opened().await?.delete(name).await })
    }
}
