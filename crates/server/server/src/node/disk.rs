//! Opens a node's on-disk state and reconciles its parts.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::limits::RAFT_INIT_LOG_INDEX;
use base::{ClusterId, Prng, RegionId, StoreId};
use config::{ApiVersionName, Config, Cores, join_login_warning};
use data_dir::DataDir;
use membership::bootstrap::{Discovery, Failure};
use membership::{Joiner, KnownMembers};
use node::lifecycle::bootstrap::{founder, identity, system_region};
use node::local_store::Gc;
use resources::disk_space::DiskMonitor;
use resources::open_files::OpenFiles;
use runtime::clock::Clock;
use storage::disk::{Disk as Medium, MemoryDisk, RealDisk};
use storage::encrypted::EncryptedDisk;
use storage::engine::{
    BlockCache, Engine, EngineError, EngineErrorKind, MemoryEngine, RocksEngine, RocksOptions,
};
use storage::log::{LogOptions, RaftLog};
use store::snapshot::SnapshotDir;
use store::{LocalState, RecoverError, Recovered, ReplicaStart, StoreIdent, bootstrap};
use threads::step_aside;

use super::{NodeAddresses, StartError, listen_error};

/// Engine and log, open.
pub(super) struct Disk {
    pub(super) engine: Arc<dyn Engine>,
    /// None for data in memory.
    pub(super) rocks: Option<RocksEngine>,
    gc: Gc,
    disk: Arc<dyn Medium>,
    log: RaftLog,
}

/// A disk for files, the engine, and the same engine if it is RocksDB.
type Media = (Arc<dyn Medium>, Arc<dyn Engine>, Option<RocksEngine>);

/// The opened and checked on-disk state.
pub(super) struct Opened {
    pub(super) engine: Arc<dyn Engine>,
    pub(super) gc: Gc,
    pub(super) log: RaftLog,
    pub(super) recovered: Recovered,
    pub(super) snapshots: SnapshotDir,
}

impl Opened {
    /// A node without a port refuses data that other nodes share: it never hears of them, and no
    /// replica would lead. A store that has joined others has no system region before it has a
    /// share.
    pub(super) fn reachable(self, has_port: bool) -> Result<Self, StartError> {
        let is_live = |start: &&ReplicaStart| start.local != LocalState::Tombstone;
        let mut live = self.recovered.starts.iter().filter(is_live);
        let has_system = live.clone().any(|start| start.region.id.is_system());
        match has_port || has_system && live.all(|start| start.region.peers.len() == 1) {
            true => Ok(self),
            false => Err(StartError::Shared),
        }
    }
}

impl Disk {
    pub(super) fn open(
        config: &Config,
        cores: Cores,
        folder: &DataDir,
        clock: &Clock,
    ) -> Result<Self, StartError> {
        let gc = Gc::new();
        let (disk, engine, rocks) = Self::media(config, cores, folder, &gc)?;
        gc.state().recall(&*engine)?;
        let log_options = LogOptions { salt: random(clock), ..LogOptions::default() };
        let log_options = DiskMonitor::of(config, folder).fit_log(log_options);
        let keys = folder.encryption.keyring().unwrap_or_default();
        let log = RaftLog::open_with_keys(disk.clone(), keys, &folder.log(), log_options)?;
        let disk = Self { engine, rocks, gc, disk, log };
        if let Some(missing) = disk.missing_first_records()? {
            return Err(disk.blame(&folder.engine(), &format!("the engine lacks {missing}")));
        }
        Ok(disk)
    }

    /// The records of a store's first start are in no log. A store without them would bootstrap
    /// again, over its own data.
    fn missing_first_records(&self) -> Result<Option<&'static str>, StartError> {
        let (engine, log) = (&*self.engine, self.log.reader());
        let Some(ident) = bootstrap::store_ident(engine)? else {
            return Ok((!log.regions().is_empty()).then_some("the store's identity"));
        };
        let is_used = |id: &RegionId| log.last_index(*id) > RAFT_INIT_LOG_INDEX;
        if ident.store_id != StoreId::FOUNDER {
            return Ok(None);
        }
        if is_used(&RegionId::SYSTEM) && !bootstrap::has_system_region(engine)? {
            return Ok(Some("the system region"));
        }
        let mut used = log.regions().into_iter().filter(|id| !id.is_system() && is_used(id));
        let lacks_first = used.next().is_some() && !bootstrap::has_data_region(engine)?;
        Ok(lacks_first.then_some("the first region"))
    }

    /// Names the cause of a contradiction between the engine and the raft log: the damaged WAL if
    /// there is one, else the directory that has lost synced writes.
    fn blame(&self, behind: &Path, contradiction: &str) -> StartError {
        let error = match self.rocks.as_ref().and_then(RocksEngine::wal_damage) {
            Some(wal) => {
                EngineError { cause: format!("{}; {contradiction}", wal.cause), ..wal.clone() }
            }
            None => EngineError {
                kind: EngineErrorKind::Corrupt,
                operation: "use",
                path: behind.to_owned(),
                cause: format!("files are missing or have lost their ends; {contradiction}"),
            },
        };
        error.into()
    }

    /// The engine's memory for blocks. None for data in memory.
    pub(super) fn cache(&self) -> Option<BlockCache> {
        self.rocks.as_ref().map(RocksEngine::block_cache)
    }

    /// Opens the storage media: on disk, or in memory.
    fn media(
        config: &Config,
        cores: Cores,
        folder: &DataDir,
        gc: &Gc,
    ) -> Result<Media, StartError> {
        if folder.is_in_memory() {
            let disk = Arc::new(MemoryDisk::new());
            return Ok((disk.clone(), Arc::new(MemoryEngine::with_disk(disk)), None));
        }
        let options = DiskMonitor::of(config, folder).fit(rocks(config, gc));
        let keys = folder.encryption.keyring();
        let disk: Arc<dyn Medium> = match keys.clone() {
            Some(keys) => {
                Arc::new(EncryptedDisk::new(Arc::new(RealDisk), &folder.snapshots(), keys))
            }
            None => Arc::new(RealDisk),
        };
        let engine = RocksEngine::open_with_keys(cores.places(), &folder.engine(), &options, keys)?;
        Ok((disk, Arc::new(engine.clone()), Some(engine)))
    }

    /// Puts the API version of the folder's data into `config`.
    fn adopt_version(&self, config: &mut Config) -> Result<(), StartError> {
        if let Some(ident) = bootstrap::store_ident(&*self.engine)? {
            let names = [ApiVersionName::V1, ApiVersionName::V1Ttl, ApiVersionName::V2];
            let is_recorded =
                |it: &ApiVersionName| ident.api_version == i32::from(it.version().number());
            // An unknown version is refused with the identity.
            config.storage.api_version = names.into_iter().find(is_recorded).unwrap_or(names[0]);
        }
        Ok(())
    }

    /// The identity of the local store. An empty store joins the cluster that the configuration
    /// names, or else founds a cluster. Also returns whether the store has just joined.
    pub(super) async fn identity(
        &self,
        config: &mut Config,
        folder: &DataDir,
        clock: &Clock,
        reach: &NodeAddresses,
    ) -> Result<(StoreIdent, bool), StartError> {
        if reach.takes_recorded_version {
            self.adopt_version(config)?;
        }
        let api_version = config.storage.api_version.version();
        let joiner = Joiner {
            targets: &config.join,
            timeout: Duration::from_secs(config.join_timeout_s.into()),
            listen: reach.listen,
            advertise: &reach.advertise,
            dialer: &reach.dialer,
            api_version,
        };
        let ident = identity(&*self.engine, api_version)?;
        match config.security.join_login() {
            Ok(None) => {}
            Ok(Some((user, password))) => reach.dialer.log_in(&user, &password),
            Err(error) if ident.is_none() && !config.join.is_empty() => return Err(error.into()),
            Err(error) => tracing::warn!("{}", join_login_warning(&error)),
        }
        if let Some(ident) = ident {
            let known = KnownMembers::open(folder.members(), &[]).addresses();
            joiner.check_cluster(&ident, &known).await?;
            return Ok((ident, false));
        }
        let joined = match (reach.gathers, config.join.is_empty()) {
            (true, _) => {
                let gathered = Box::pin(Discovery::new(&joiner).run(|| random(clock))).await;
                gathered.map_err(|failure| match failure {
                    Failure::Listen(cause) => listen_error(reach.listen, cause),
                    Failure::Join(error) => error.into(),
                })?
            }
            (false, true) => None,
            (false, false) => Some(joiner.run().await?),
        };
        let joins = joined.is_some();
        let ident = joined.unwrap_or_else(|| founder(new_cluster_id(clock), api_version));
        bootstrap::bootstrap_store(&*self.engine, &ident)?;
        Ok((ident, joins))
    }

    /// Brings engine and log together.
    pub(super) fn recover(
        mut self,
        folder: &DataDir,
        ident: &StoreIdent,
    ) -> Result<Opened, StartError> {
        system_region(&*self.engine, &mut self.log, ident)?;
        let recovered = store::recover(&*self.engine, &self.log.reader(), ident.store_id);
        let recovered = recovered.map_err(|error| match error {
            RecoverError::LostEntry { index, first, .. } if index < first => {
                self.blame(&folder.engine(), &error.to_string())
            }
            RecoverError::LostEntry { .. } | RecoverError::Missing { .. } => {
                self.blame(&folder.log(), &error.to_string())
            }
            error => error.into(),
        })?;
        if let Some(error) = self.rocks.as_ref().and_then(RocksEngine::wal_damage) {
            tracing::warn!(%error, "the raft log replaces the writes of a damaged WAL");
        }
        let Self { engine, gc, disk, mut log, .. } = self;
        recovered.repair(&mut log)?;
        let snapshots = SnapshotDir::open(disk, &folder.snapshots(), &recovered.installing())?;
        Ok(Opened { engine, gc, log, recovered, snapshots })
    }
}

/// A cluster is known by a number that no other has: drawn once, from everything at hand that
/// differs.
fn new_cluster_id(clock: &Clock) -> ClusterId {
    // Clients of some languages read it as a signed number; some take zero for "none".
    ClusterId((random(clock) >> 1).max(1))
}

/// An unpredictable number.
fn random(clock: &Clock) -> u64 {
    use std::hash::{BuildHasher, RandomState};
    Prng::new(RandomState::new().hash_one(clock.wall_ms())).next_u64()
}

fn rocks(config: &Config, gc: &Gc) -> RocksOptions {
    let storage = &config.storage;
    RocksOptions {
        block_cache_bytes: (storage.block_cache_mib as usize) << 20,
        write_buffer_bytes: (storage.write_buffer_mib as usize) << 20,
        background_jobs: storage.background_jobs as usize,
        open_files_max: OpenFiles::now().tables,
        garbage: gc.rule(),
        before_compaction: step_aside,
        ..RocksOptions::default()
    }
}
