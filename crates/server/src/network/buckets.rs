//! Buckets that clients name for backups.

use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use external::Storage;
use net::bucket::Bucket;
use proto::backup::storage_backend::Backend;

/// A bucket's connections and credentials are kept so long for the next requests of a job.
const KEPT: Duration = Duration::from_secs(60);

/// The buckets that were opened lately. Opening one reads the machine's certificate authorities.
#[derive(Default)]
pub(super) struct Buckets(Mutex<Vec<(Backend, Weak<Bucket>)>>);

impl Buckets {
    /// The way to a bucket. An error is a text for the client.
    pub(super) fn open(&self, backend: &Backend) -> Result<Arc<dyn Storage>, String> {
        let mut open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|(_, bucket)| bucket.strong_count() > 0);
        let known = open.iter().find(|(known, _)| known == backend);
        if let Some(bucket) = known.and_then(|(_, bucket)| bucket.upgrade()) {
            return Ok(bucket);
        }
        let bucket = Arc::new(Bucket::of(backend)?);
        open.push((backend.clone(), Arc::downgrade(&bucket)));
        let kept = bucket.clone();
        tokio::spawn(async move {
            tokio::time::sleep(KEPT).await;
            drop(kept);
        });
        Ok(bucket)
    }
}
