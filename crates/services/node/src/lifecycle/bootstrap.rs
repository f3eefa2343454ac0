//! The first start: a cluster is founded, its first region made. [`FirstRegion`] decides, and
//! [`Bootstrap`] carries it out.

use std::time::Duration;

use base::{ClusterId, Instant, Region, RegionId, StoreId};
use placement::PlacementError;
use proto::{metapb, pdpb};
use storage::engine::{Engine, EngineError};
use storage::log::{LogBatch, LogError, RaftLog};
use store::bootstrap::{self, Action, BootstrapError, Event, FirstRegion, Outcome};
use store::{Recovered, ReplicaStart, ShardInput, StoreIdent};
use tokio::sync::oneshot;

use crate::local_store::mailbox::Mailbox;
use crate::pd::link::{LinkError, PlacementLink};

/// How long the placement driver may take to answer a call.
const CALL_BUDGET: Duration = Duration::from_secs(10);

/// Why a store does not get through its first start.
#[derive(Debug, thiserror::Error)]
pub enum ClusterBootstrapError {
    /// The engine fails.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The raft log fails.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The store's first records cannot be written or read.
    #[error(transparent)]
    Identity(#[from] BootstrapError),
    /// The data are of another API version.
    #[error("the data folder holds data of API version {found}, but {asked} is asked for")]
    ApiVersion {
        /// The API version of the data.
        found: &'static str,
        /// The configured API version.
        asked: &'static str,
    },
    /// The data are of an API version that this program does not know.
    #[error("the data folder holds data of the unknown API version {0}")]
    UnknownApiVersion(i32),
    /// The placement driver did not answer in time.
    #[error("the first region could not be bootstrapped: {0}")]
    Bootstrap(String),
    /// The store stopped meanwhile.
    #[error("the store stopped")]
    Stopped,
}

/// The identity of the store in the folder, if it has one, checked against what the configuration
/// asks for.
pub fn identity(
    engine: &dyn Engine,
    api_version: txn::ApiVersion,
) -> Result<Option<StoreIdent>, ClusterBootstrapError> {
    let Some(ident) = bootstrap::store_ident(engine)? else {
        return Ok(None);
    };
    let found = u8::try_from(ident.api_version).ok().and_then(txn::ApiVersion::from_number);
    match found {
        Some(found) if found == api_version => Ok(Some(ident)),
        Some(found) => {
            let found = found.name();
            let asked = api_version.name();
            Err(ClusterBootstrapError::ApiVersion { found, asked })
        }
        None => Err(ClusterBootstrapError::UnknownApiVersion(ident.api_version)),
    }
}

/// The identity of a store that founds a cluster.
pub fn founder(cluster_id: ClusterId, api_version: txn::ApiVersion) -> StoreIdent {
    let api_version = i32::from(api_version.number());
    StoreIdent { cluster_id, store_id: StoreId::FOUNDER, api_version }
}

/// Makes the system region if the founder's first start did not come that far. The log comes first:
/// until the region's states are there the region does not exist, and this is done again.
pub fn system_region(
    engine: &dyn Engine,
    log: &mut RaftLog,
    ident: &StoreIdent,
) -> Result<(), ClusterBootstrapError> {
    if ident.store_id != StoreId::FOUNDER || bootstrap::has_system_region(engine)? {
        return Ok(());
    }
    let mut batch = LogBatch::new();
    bootstrap::initial_log(&mut batch, RegionId::SYSTEM);
    log.write(&batch)?;
    log.sync()?;
    bootstrap::write_system_region(engine)?;
    Ok(())
}

/// The first region's bootstrap, and the components that it acts on.
pub struct Bootstrap<'a> {
    /// The way to the placement driver.
    pub link: &'a PlacementLink,
    /// The way in to the store.
    pub mailbox: &'a Mailbox,
    /// The store's record, as announced to the placement driver.
    pub store: metapb::Store,
}

impl Bootstrap<'_> {
    /// Runs the remaining steps of the first region's bootstrap. If the region belongs to this
    /// store, the region is created and its id is returned.
    pub async fn run(
        &self,
        recovered: &Recovered,
    ) -> Result<Option<RegionId>, ClusterBootstrapError> {
        let mut decision = FirstRegion::new(StoreId(self.store.id));
        let mut event = Event::Started { prepared: recovered.prepared.clone() };
        loop {
            let action = decision.next(self.now(), event);
            event = match action {
                Action::Finish(Outcome::Ours(region)) => {
                    let id = region.id;
                    self.tell(ShardInput::Create(ReplicaStart::initial(region)))?;
                    return Ok(Some(id));
                }
                Action::Finish(Outcome::Others) => return Ok(None),
                Action::Finish(Outcome::GaveUp(cause)) => {
                    return Err(ClusterBootstrapError::Bootstrap(cause));
                }
                Action::WaitUntil(instant) => {
                    let wait = instant.since(self.now()).max(Duration::from_millis(1));
                    self.link.host().store().runtime().sleep(wait).await;
                    Event::TimeHasCome
                }
                Action::Prepare(region) => self.prepare(&region).await?,
                Action::Clear => {
                    bootstrap::clear_prepared(self.engine())?;
                    Event::Written
                }
                Action::Remove(region) => self.remove(region).await?,
                call @ (Action::AskBootstrapped
                | Action::AllocId
                | Action::Bootstrap(_)
                | Action::AskFirstRegion) => {
                    self.call(call).await.unwrap_or_else(|e| Event::CallFailed(e.to_string()))
                }
            };
        }
    }

    async fn prepare(&self, region: &Region) -> Result<Event, ClusterBootstrapError> {
        bootstrap::prepare_region(self.engine(), region)?;
        let mut batch = LogBatch::new();
        bootstrap::initial_log(&mut batch, region.id);
        self.write_log(batch).await
    }

    async fn remove(&self, region: RegionId) -> Result<Event, ClusterBootstrapError> {
        let mut batch = LogBatch::new();
        batch.remove(region);
        let written = self.write_log(batch).await?;
        bootstrap::remove_prepared(self.engine(), region)?;
        Ok(written)
    }

    async fn write_log(&self, batch: LogBatch) -> Result<Event, ClusterBootstrapError> {
        let (send, receive) = oneshot::channel();
        let done = Box::new(move || {
            // The waiter may have given up.
            let _ = send.send(());
        });
        self.tell(ShardInput::Log(batch, done))?;
        receive.await.map_err(|_| ClusterBootstrapError::Stopped)?;
        Ok(Event::Written)
    }

    fn tell(&self, input: ShardInput) -> Result<(), ClusterBootstrapError> {
        self.mailbox.tell(input).map_err(|_| ClusterBootstrapError::Stopped)
    }

    /// The calls to placement.
    async fn call(&self, action: Action) -> Result<Event, LinkError> {
        match action {
            Action::AskBootstrapped => {
                Ok(Event::Bootstrapped(self.link.is_bootstrapped(CALL_BUDGET).await?))
            }
            Action::AllocId => Ok(Event::Id(self.link.alloc_id(CALL_BUDGET).await?)),
            Action::Bootstrap(region) => {
                let region = Some(proto::region_to_proto(&region));
                let header = self.link.header();
                let store = Some(self.store.clone());
                let request = pdpb::BootstrapRequest { header, store, region };
                match self.link.bootstrap(request, CALL_BUDGET).await {
                    Err(LinkError::Refused(e)) if is_already_bootstrapped(&e) => {
                        Ok(Event::AlreadyBootstrapped)
                    }
                    result => result.map(|()| Event::Accepted),
                }
            }
            Action::AskFirstRegion => {
                let region = self.link.region_of_key(b"", CALL_BUDGET).await?.region;
                let region = region.as_ref().map(proto::region_from_proto);
                let unknown = || Event::CallFailed("placement has no first region".to_owned());
                Ok(region.map_or_else(unknown, Event::PlacementRegion))
            }
            other => unreachable!("{other:?} is no call"),
        }
    }

    fn now(&self) -> Instant {
        self.link.host().now()
    }

    fn engine(&self) -> &dyn Engine {
        &**self.link.host().store().engine()
    }
}

fn is_already_bootstrapped(error: &PlacementError) -> bool {
    error.in_header().is_some_and(|error| error.r#type() == pdpb::ErrorType::AlreadyBootstrapped)
}
