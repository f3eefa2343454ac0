//! The node as a client of its cluster, and its cache of keyspace names.

mod gets;
mod link;
mod timestamps;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::{ApiVersion, DbOptions, Keys, Link};
use kv::KvService;
use membership::Remote;
use node::network::Failure;
use node::{PlacementLink, StoreHandle};
use pd_api::PdService;
use proto::keyspacepb::keyspace_meta::Keyspace;
use proto::keyspacepb::{KeyspaceMeta, KeyspaceState};
use tokio::sync::watch;

pub(crate) use self::gets::Gets;
use self::link::NodeLink;
use crate::error::{ApiError, Code};
use crate::limits;

pub(crate) type Db = client::Db<NodeLink>;
pub(crate) type Snapshot = client::Snapshot<NodeLink>;
pub(crate) type Watch = client::Watch<NodeLink>;

/// A keyspace that is disabled is served for at most so long.
const KEYSPACE_TTL: Duration = Duration::from_secs(2);

pub(crate) struct Cluster {
    db: Db,
    version: ApiVersion,
    store: StoreHandle,
    /// Only names that exist, each with its id and the time of the lookup.
    keyspaces: Mutex<BTreeMap<Bytes, (u32, Instant)>>,
    /// Dropping it ends the link's tasks, which would keep the engine open.
    _alive: watch::Sender<()>,
}

impl Cluster {
    pub(crate) fn new(
        kv: Arc<KvService>,
        pd: Arc<PdService>,
        placement: PlacementLink,
        remote: Remote,
    ) -> Self {
        let store = placement.host().store().clone();
        let version = match store.api_version() {
            txn::ApiVersion::V1 => ApiVersion::V1,
            txn::ApiVersion::V1Ttl => ApiVersion::V1Ttl,
            txn::ApiVersion::V2 => ApiVersion::V2,
        };
        let alive = watch::Sender::new(());
        let link = NodeLink::new(kv, pd, placement, remote, alive.subscribe());
        let db = Db::new(link, DbOptions { api_version: version, patience: limits::RETRY_TIMEOUT });
        Self { db, version, store, keyspaces: Mutex::default(), _alive: alive }
    }

    pub(crate) fn store(&self) -> &StoreHandle {
        &self.store
    }

    /// The client of a keyspace, and the form in which stores and permissions have its keys.
    pub(crate) fn client(&self, keyspace: u32) -> (Db, Keys) {
        (self.db.in_keyspace(keyspace), Keys::of_transactions(self.version).in_keyspace(keyspace))
    }

    /// The id of the keyspace that a request names.
    pub(crate) async fn keyspace(&self, name: Option<Bytes>) -> Result<u32, ApiError> {
        let refuse = |why| Err(Code::Invalid.because(why));
        let name = match (self.version, name.filter(|name| name != "DEFAULT")) {
            (ApiVersion::V1Ttl, _) => return refuse("API version 1 with TTL has no transactions"),
            (_, None) => return Ok(0),
            (ApiVersion::V1, _) => return refuse("keyspaces need a cluster with API version 2"),
            (ApiVersion::V2, Some(name)) => name,
        };
        let cached = self.keyspaces().get(&name).copied();
        if let Some((id, _)) = cached.filter(|(_, at)| at.elapsed() < KEYSPACE_TTL) {
            return Ok(id);
        }
        let id = Box::pin(self.look_up(&String::from_utf8_lossy(&name))).await?;
        self.keyspaces().insert(name, (id, Instant::now()));
        Ok(id)
    }

    async fn look_up(&self, name: &str) -> Result<u32, ApiError> {
        let began = Instant::now();
        let why = loop {
            match self.db.link().load_keyspace(name).await {
                Ok(Some(it)) if it.state() != KeyspaceState::Enabled => break "is not enabled",
                Ok(Some(KeyspaceMeta { keyspace: Some(Keyspace::Id(id)), .. })) => return Ok(id),
                Ok(_) | Err(Failure::Refused(_)) => break "does not exist",
                Err(Failure::Passing(why)) if began.elapsed() > limits::RETRY_TIMEOUT => {
                    return Err(ApiError::unavailable(&why));
                }
                Err(Failure::Passing(_)) => self.db.link().wait(limits::RETRY_LONGEST).await,
            }
        };
        Err(Code::Invalid.because(format!("the keyspace {name:?} {why}")))
    }

    fn keyspaces(&self) -> MutexGuard<'_, BTreeMap<Bytes, (u32, Instant)>> {
        self.keyspaces.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
