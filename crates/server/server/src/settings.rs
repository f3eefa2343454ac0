//! The owner of the settings that change while the node runs. The warning that a reloaded setting
//! needs a restart is in `setup`.
//!
//! ```text
//!   POST /config ◄── pontoon ctl set ─┐
//!   POST /pd/api/v1/config, admin/log ┼─► Setting ─► LiveSettings ─► log, collector, cache, ...
//!   SIGHUP: the file, read again ─────┘
//! ```
//!
//! Invariant: changes are made one request at a time, and a request whole or not at all. Every
//! value is read before the first is put in force, and a step that fails takes the earlier steps
//! back.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use config::{ByteSize, Config, EtcdQuota, GcLifeTime, Setting, Setup};
use data_dir::key_manager::Encryption;
use diagnostics::log;
use futures_util::future::BoxFuture;
use membership::PlacementLink;
use node::StoreHandle;
use placement::GC_LIFE_TIME_LABEL;
use proto::{metapb, pdpb};
use resources::memory::{self, CacheSize};
use serde_json::Value;
use web::{NodeSettings, NotChanged};

/// The placement driver has so long to take a life time.
const PLACEMENT_BUDGET: Duration = Duration::from_secs(3);

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct LiveSettings(Arc<Shared>);

struct Shared {
    link: PlacementLink,
    /// None for a node within another program.
    cache: Option<CacheSize>,
    encryption: Encryption,
    /// As the node was started, with all sizes filled in.
    started: Config,
    /// The values that have no other owner to ask.
    in_force: Mutex<Vec<Setting>>,
    /// Held for the whole of a change.
    changing: tokio::sync::Mutex<()>,
}

impl LiveSettings {
    pub(crate) fn new(
        config: &Config,
        link: &PlacementLink,
        cache: Option<CacheSize>,
        encryption: Encryption,
    ) -> Self {
        let (link, started) = (link.clone(), config.clone());
        let in_force = Mutex::new(config.live_settings());
        Self(Arc::new(Shared {
            link,
            cache,
            encryption,
            started,
            in_force,
            changing: <_>::default(),
        }))
    }

    /// The owner of the settings of encryption, which only the file changes: a master key that the
    /// file does not name would fail the next start.
    pub(crate) fn encryption(&self) -> &Encryption {
        &self.0.encryption
    }

    /// Gives the settings the values that a start with `setup` would give them. Returns how many
    /// have changed.
    pub(crate) async fn follow(&self, setup: &Setup) -> Result<usize, NotChanged> {
        let _changing = self.0.changing.lock().await;
        let level = log::level().map(|_| Setting::LogLevel(log::level_of(setup).to_owned()));
        let ratio = setup.gc_ratio.filter(|ratio| !stays_paused(self.store(), *ratio));
        let wanted = level.into_iter().chain(setup.config.live_settings());
        let wanted = wanted.chain([Setting::EtcdQuota(setup.etcd_quota())]);
        let wanted = wanted.chain(ratio.map(Setting::GcRatio)).map(|it| self.settled(it));
        let in_force = self.all();
        let changes: Vec<_> = wanted.filter(|setting| !in_force.contains(setting)).collect();
        self.put_all(&changes).await.map(|()| changes.len())
    }

    async fn put_all(&self, changes: &[Setting]) -> Result<(), NotChanged> {
        let in_force = self.all();
        let before = |change: &Setting| in_force.iter().find(|old| old.name() == change.name());
        for (done, change) in changes.iter().enumerate() {
            let Err(error) = self.put(change).await else { continue };
            for old in changes[..done].iter().rev().filter_map(before) {
                if let Err(error) = self.put(old).await {
                    tracing::error!(%error, "a refused change is not taken back");
                }
            }
            return Err(error);
        }
        for change in changes.iter().filter(|change| before(change) != Some(*change)) {
            let from = before(change).map(|old| tracing::field::display(old.value()));
            let (key, to) = (change.name(), change.value());
            tracing::info!(key, from, %to, "a setting has changed");
        }
        Ok(())
    }

    async fn put(&self, setting: &Setting) -> Result<(), NotChanged> {
        let named = |why: String| format!("{} = {}: {why}", setting.name(), setting.value());
        let refused = |why| NotChanged::Refused(named(why));
        let failed = |why| NotChanged::Failed(named(why));
        match setting {
            Setting::LogLevel(level) => return log::set_level(level).map_err(refused),
            Setting::GcRatio(ratio) => {
                return gc::set_ratio_threshold(self.store(), *ratio).await.map_err(failed);
            }
            Setting::EtcdQuota(quota) => {
                self.0.link.host().limit_etcd(quota.limits(&self.0.started));
                return Ok(());
            }
            Setting::GcLifeTime(time) => self.tell_life_time(*time).await.map_err(failed)?,
            Setting::SlowLogThreshold(time) => self.store().metrics().slow().tell_from(time.0),
            Setting::BlockCacheMib(mib) => match &self.0.cache {
                Some(cache) => cache.set(*mib),
                None => return Err(refused("an embedded node keeps its cache".to_owned())),
            },
            Setting::RedactLog(keys) => keys.set(),
        }
        let mut in_force = self.kept();
        in_force.retain(|old| old.name() != setting.name());
        in_force.push(setting.clone());
        Ok(())
    }

    /// Sets the store's label, as a start does. Success needs the placement driver's word: a user
    /// who lengthens the life time relies on it.
    async fn tell_life_time(&self, time: GcLifeTime) -> Result<(), String> {
        let (key, value) = (GC_LIFE_TIME_LABEL.to_owned(), time.life_time().to_string());
        let labels = vec![metapb::StoreLabel { key, value }];
        let store = metapb::Store { id: self.store().store_id().0, labels, ..Default::default() };
        let header = node::pd::link::header(self.store().cluster_id());
        let request = pdpb::PutStoreRequest { header, store: Some(store) };
        let told = self.0.link.put_store(&request, PLACEMENT_BUDGET).await;
        told.map_err(|error| format!("the placement driver has not confirmed it: {error}"))
    }

    /// The setting with the value that a start makes of it.
    fn settled(&self, setting: Setting) -> Setting {
        let Setting::BlockCacheMib(mib) = setting else { return setting };
        let mut config = self.0.started.clone();
        config.storage.block_cache_mib = mib;
        match self.0.cache {
            Some(_) => memory::size_caches(&mut config),
            None => memory::size_caches_embedded(&mut config.storage),
        }
        Setting::BlockCacheMib(config.storage.block_cache_mib)
    }

    /// The values in force.
    fn all(&self) -> Vec<Setting> {
        let mut all = self.kept().clone();
        all.push(Setting::GcRatio(self.store().gc().state().ratio_threshold()));
        let quota = self.0.link.host().etcd().limits().quota;
        all.push(Setting::EtcdQuota(EtcdQuota(ByteSize(quota as u64))));
        all.extend(log::level().map(Setting::LogLevel));
        all
    }

    fn kept(&self) -> MutexGuard<'_, Vec<Setting>> {
        self.0.in_force.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn store(&self) -> &StoreHandle {
        self.0.link.host().store()
    }
}

/// Whether a file's `ratio` is ignored. A restore switches collection off, and a restart or a
/// reload meanwhile must not switch it on.
pub(crate) fn stays_paused(store: &StoreHandle, ratio: f64) -> bool {
    let stays = store.gc().state().is_paused() && ratio >= 0.0;
    if stays {
        tracing::warn!("gc.ratio-threshold stays negative until POST /config sets it");
    }
    stays
}

impl NodeSettings for LiveSettings {
    fn in_force(&self) -> Vec<(&'static str, Value)> {
        let format = log::format().map(|format| ("log.format", format.into()));
        let encryption = self.0.encryption.settings().map(|it| ("security.encryption", it));
        let all = self.all().into_iter().map(|setting| (setting.name(), setting.value()));
        all.chain(format).chain(encryption).collect()
    }

    fn change(&self, given: Vec<(String, String)>) -> BoxFuture<'static, Result<(), NotChanged>> {
        let settings = self.clone();
        // A task of its own, so that a client that leaves does not leave half of a change.
        let change = tokio::spawn(async move {
            let changes = Setting::parse_all(&given).map_err(NotChanged::Refused)?;
            let changes: Vec<_> = changes.into_iter().map(|it| settings.settled(it)).collect();
            let _changing = settings.0.changing.lock().await;
            settings.put_all(&changes).await
        });
        Box::pin(async { change.await.map_err(|_| NotChanged::Failed("the node stops".into()))? })
    }
}
