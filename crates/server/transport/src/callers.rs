//! Addresses of the stores that call this store. A caller sends its address with every call.
//!
//! A store that comes back at another address writes the address into the placement driver's rows.
//! But the group that holds the rows may need the store to elect a leader, and a lagging replica
//! learns of a new row only when its leader hears its answers. So a caller sends its address, which
//! overrides the recorded address for as long as the call lasts.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::StoreId;
use config::is_host_and_port;
use node::network::caller_in;
use tokio::sync::Notify;
use tonic::metadata::MetadataMap;

/// The stores that have a stream of messages open to this one. Clones are the same.
#[derive(Clone, Default)]
pub struct Callers(Arc<Mutex<Open>>, Arc<Notify>);

#[derive(Default)]
struct Open {
    /// Number of the latest stream of each, and the address that came with it.
    streams: BTreeMap<StoreId, (u64, String)>,
    /// Streams so far.
    count: u64,
    /// The address of the latest caller that may be of another cluster.
    suspect: Option<String>,
}

/// A stream of messages from another store, while it is open.
pub(crate) struct Caller {
    callers: Callers,
    store: StoreId,
    number: u64,
}

impl Callers {
    /// A stream begins, with this metadata. `None` if the caller does not say who it is.
    pub(crate) fn enter(&self, metadata: &MetadataMap) -> Option<Caller> {
        let (store, address) = caller_in(metadata)?;
        let mut open = self.open();
        open.count += 1;
        let number = open.count;
        open.streams.insert(store, (number, address.to_owned()));
        Some(Caller { callers: self.clone(), store, number })
    }

    /// Where `store` is reached, if it speaks to this one now.
    pub fn address(&self, store: StoreId) -> Option<String> {
        self.open().streams.get(&store).map(|(_, address)| address.clone())
    }

    /// The addresses of the stores with an open stream to this store.
    pub fn addresses(&self) -> Vec<String> {
        self.open().streams.values().map(|(_, address)| address.clone()).collect()
    }

    /// The caller at this address may be of another cluster.
    pub fn suspect(&self, address: &str) {
        if is_host_and_port(address) {
            self.open().suspect = Some(address.to_owned());
            self.1.notify_one();
        }
    }

    /// Waits for a suspect, and returns its address.
    pub async fn next_suspect(&self) -> String {
        loop {
            self.1.notified().await;
            if let Some(address) = self.open().suspect.take() {
                return address;
            }
        }
    }

    fn open(&self) -> MutexGuard<'_, Open> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        let mut open = self.callers.open();
        // The store may have called again before the end of its last process was noticed.
        if open.streams.get(&self.store).is_some_and(|(number, _)| *number == self.number) {
            open.streams.remove(&self.store);
        }
    }
}
