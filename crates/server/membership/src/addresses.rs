//! Resolves the addresses of other stores for the transport, before a connection is made.
//!
//! A store that calls this store sends its own address, and that address is used
//! (`transport::Callers`). The addresses of other stores are looked up.
//!
//! The transport must find the members before there is a leader, since they have to talk to elect a
//! leader. So the local replica of the system region is read first: its rows are on this disk. A
//! node without such a replica asks the placement driver. If a lookup finds nothing, the last known
//! address is used.
//!
//! While the system region has no leader its rows may be outdated: members that were restarted
//! under other addresses must find each other before they can write the new addresses. Then every
//! node that `--join` or the file of known members names is asked for its identity: a member
//! reports its current address, and a node that answers at the address it reports is taken to be
//! there.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use base::{RegionId, StoreId};
use futures_util::{FutureExt, future};
use proto::pdpb;
use storage::engine::Engine;
use store::RegionViews;
use transport::{Resolver, StoreAddress};

use crate::members::stores;
use crate::remote_pd::{CALL_TIMEOUT, Pd, Remote, addresses_of, ask_members, cluster_of};

/// Interval at which the known nodes are asked while the system region has no leader.
const ASK_INTERVAL: Duration = Duration::from_secs(1);

/// The way to addresses.
pub struct AddressBook {
    engine: Arc<dyn Engine>,
    views: Arc<RegionViews>,
    remote: Remote,
    last: Mutex<BTreeMap<StoreId, String>>,
    /// Where members said that they are, and when they were last asked.
    told: tokio::sync::Mutex<Told>,
}

#[derive(Default)]
struct Told {
    addresses: BTreeMap<StoreId, String>,
    asked_at: Option<Instant>,
}

impl AddressBook {
    /// Looks addresses up in the local replica of the system region, and else at `remote`.
    pub fn new(engine: Arc<dyn Engine>, views: Arc<RegionViews>, remote: Remote) -> Self {
        let last = Mutex::default();
        let told = tokio::sync::Mutex::default();
        Self { engine, views, remote, last, told }
    }

    /// As the transport takes it.
    pub fn resolver(self) -> Resolver {
        let book = Arc::new(self);
        Arc::new(move |id| {
            let book = book.clone();
            async move {
                let address = book.find(id).await?;
                let dialer = book.remote.dialer().clone();
                Some(StoreAddress { address, dialer })
            }
            .boxed()
        })
    }

    async fn find(&self, id: StoreId) -> Option<String> {
        let address = match self.remote.callers().address(id) {
            Some(address) => Some(address),
            None => self.look_up(id).await,
        };
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(address) = &address {
            last.insert(id, address.clone());
        }
        address.or_else(|| last.get(&id).cloned())
    }

    async fn look_up(&self, id: StoreId) -> Option<String> {
        match self.in_rows(id) {
            Some(address) if self.has_leader() => Some(address),
            Some(address) => Some(self.where_it_says(id).await.unwrap_or(address)),
            None => self.ask(id).await,
        }
    }

    fn has_leader(&self) -> bool {
        self.views.get(RegionId::SYSTEM).is_some_and(|view| view.leader.is_some())
    }

    /// The address that the member reports for itself.
    async fn where_it_says(&self, id: StoreId) -> Option<String> {
        let mut told = self.told.lock().await;
        if told.asked_at.is_none_or(|at| at.elapsed() >= ASK_INTERVAL) {
            told.asked_at = Some(Instant::now());
            let known = self.remote.known_addresses();
            let dialer = self.remote.dialer();
            let asked = known.iter().map(|address| ask_members(dialer, address));
            let answers = future::join_all(asked).await;
            for (asked, answer) in known.into_iter().zip(answers) {
                let Ok(members) = answer else { continue };
                let ours = cluster_of(&members) == self.remote.cluster_id();
                let at = addresses_of(&members).into_iter().find(|(_, at)| *at == asked);
                if let (true, Some((store, address))) = (ours, at) {
                    told.addresses.insert(StoreId(store), address);
                }
            }
        }
        told.addresses.get(&id).cloned()
    }

    fn in_rows(&self, id: StoreId) -> Option<String> {
        self.views.get(RegionId::SYSTEM)?;
        let stores = stores(&*self.engine);
        stores.into_iter().find(|store| store.id == id.0).map(|store| store.address)
    }

    async fn ask(&self, id: StoreId) -> Option<String> {
        let header = crate::header(self.remote.cluster_id());
        let request = pdpb::GetStoreRequest { header, store_id: id.0 };
        let call = |mut pd: Pd| async move { pd.get_store(request).await };
        let answer = self.remote.call(call, |answer| answer.header.as_ref(), CALL_TIMEOUT).await;
        let store = answer.inspect_err(|error| {
            tracing::debug!(store = %id, ?error, "no address");
        });
        Some(store.ok()?.store?.address)
    }
}
