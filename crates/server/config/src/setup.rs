//! Everything that a node is started with. Also the warning about the configured number of cores.

use std::fmt;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use runtime::Cores;
use toml::Table;

use crate::cluster::ClusterSettings;
use crate::data_files::holds_data;
use crate::etcd::{self, EtcdQuota};
use crate::{
    ApiVersionName, Config, ConfigError, background_jobs, keys, listen_address, named_nodes,
};

const LOG_LEVEL: [&str; 2] = ["log.level", "log-level"];
const LOG_FORMAT: [&str; 2] = ["log.format", "log-format"];
const BOOTSTRAP_EXPECT: &str = "bootstrap-expect";
const STATUS_LISTEN: &str = "status-listen";
const CORES: &str = "cores";
pub(crate) const SCRUB_INTERVAL: &str = "storage.scrub-interval";
const GC_RATIO: &str = "gc.ratio-threshold";

/// A [`Config`], and the settings that have no field there. Programs build a `Config` from its
/// fields, so that struct cannot grow; a new setting is a private field of this one.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    /// The settings of the node.
    pub config: Config,
    pub(crate) bootstrap_expect: Option<NonZeroUsize>,
    /// The address of a plain-text port for probes and metrics, if there is one.
    #[doc(hidden)]
    pub status_listen: Option<SocketAddr>,
    /// The initial settings of a cluster that this node bootstraps.
    #[doc(hidden)]
    pub cluster: ClusterSettings,
    /// `None`: those of the machine that fit into the memory limit.
    cores: Option<Cores>,
    /// The file gives `storage.background-jobs`, which otherwise follows the cores.
    pub(crate) names_background_jobs: bool,
    /// A flag, the file or a program has chosen the API version.
    pub(crate) names_api_version: bool,
    /// `gc.ratio-threshold`, if it is given.
    #[doc(hidden)]
    pub gc_ratio: Option<f64>,
    etcd_quota: EtcdQuota,
    /// The interval of progress notifications on etcd's watches, if it is given.
    #[doc(hidden)]
    pub etcd_progress: Option<Duration>,
    scrub_interval: Option<Duration>,
    log_level: Option<String>,
    logs_json: bool,
    pub(crate) ignored: Vec<Ignored>,
    /// The values that TiKV's and PD's keys gave; a flag may replace them in `config`.
    pub(crate) foreign: ForeignPlaces,
}

/// The places that a file names by a key of TiKV or PD.
#[derive(Clone, Debug, Default)]
pub(crate) struct ForeignPlaces {
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) advertise: Option<String>,
    pub(crate) join: Vec<String>,
}

/// A key of the file that has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ignored {
    /// The key with its sections, or a whole section.
    pub key: String,
    /// The reason, or the key that may be meant. May be empty.
    pub hint: String,
}

impl fmt::Display for Ignored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.hint[..] {
            "" => write!(f, "{} is ignored", self.key),
            hint => write!(f, "{} is ignored: {hint}", self.key),
        }
    }
}

impl From<Config> for Setup {
    fn from(config: Config) -> Self {
        Self { config, names_api_version: true, ..Self::default() }
    }
}

impl Setup {
    /// The keys of the file that have no effect.
    pub fn ignored(&self) -> &[Ignored] {
        &self.ignored
    }

    /// The cores that the node is sized for.
    pub fn cores(&self) -> Cores {
        self.cores.unwrap_or_else(|| self.config.fitting_cores())
    }

    /// The most data that etcd's API may store.
    #[doc(hidden)]
    pub fn etcd_quota(&self) -> EtcdQuota {
        self.etcd_quota
    }

    /// The time between two scrubs of the store's files, as configured or by default.
    #[doc(hidden)]
    pub fn scrub_interval(&self) -> Duration {
        self.scrub_interval.unwrap_or(node::background::scrub::INTERVAL_DEFAULT)
    }

    /// Sizes the node for so many cores.
    pub fn set_cores(&mut self, cores: Cores) {
        self.cores = Some(cores);
    }

    /// Lets the nodes of `join`, which must be so many, found a cluster once all of them are empty.
    pub fn set_bootstrap_expect(&mut self, nodes: NonZeroUsize) {
        self.bootstrap_expect = Some(nodes);
    }

    /// Whether the nodes of `join` may found a cluster.
    pub fn may_found_together(&self) -> bool {
        self.bootstrap_expect.is_some()
    }

    /// Chooses the API version. A data folder of another version is refused.
    pub fn set_api_version(&mut self, version: ApiVersionName) {
        (self.config.storage.api_version, self.names_api_version) = (version, true);
    }

    /// Whether a data folder's own API version counts, because none was chosen.
    pub fn takes_recorded_version(&self) -> bool {
        !self.names_api_version && self.config.storage.api_version == ApiVersionName::V1
    }

    /// Opens a port in plain text for probes and metrics.
    pub fn set_status_listen(&mut self, address: SocketAddr) {
        self.status_listen = Some(address);
    }

    /// A warning if the node is sized for more cores than it can get.
    #[doc(hidden)]
    pub fn cores_warning(&self) -> Option<String> {
        let (cores, most) = (self.cores(), Cores::of_machine());
        (cores > most).then(|| {
            let remedy = "fewer threads would take less processor time for a call";
            format!("cores = {cores}, but the machine or container gives {most}: {remedy}")
        })
    }

    /// The level of the log, if the file names a level.
    pub fn log_level(&self) -> Option<&str> {
        self.log_level.as_deref()
    }

    /// Overrides the file's level of the log, by a level or a filter.
    pub fn set_log_level(&mut self, level: &str) {
        self.log_level = Some(level.to_owned());
    }

    /// Overrides the file's form of the log.
    pub fn set_logs_json(&mut self, is_json: bool) {
        self.logs_json = is_json;
    }

    /// Whether the file asks for a log in JSON.
    pub fn logs_json(&self) -> bool {
        self.logs_json
    }

    /// The keys and values that count when the node founds a cluster.
    pub fn cluster_settings(&self) -> Vec<(&str, &str)> {
        self.cluster.changes()
    }

    /// Forgets the addresses that keys of TiKV or PD gave: several nodes share the file, and flags
    /// say where each node belongs.
    pub fn forget_foreign_addresses(&mut self) {
        self.config.advertise.take_if(|given| Some(&*given) == self.foreign.advertise.as_ref());
        self.config.join.retain(|target| !self.foreign.join.contains(target));
        self.cluster.founded_elsewhere = None;
    }

    /// The configuration to start with, once all flags are in `config`. Looks at the data folder,
    /// and changes nothing there.
    pub fn settled(&self) -> Result<Config, ConfigError> {
        let mut config = self.without_own_endpoints();
        // A program that names no cores may have chosen the jobs in its `Config`.
        let is_default = config.storage.background_jobs == background_jobs(Cores::of_machine());
        if !self.names_background_jobs && (self.cores.is_some() || is_default) {
            config.storage.background_jobs = background_jobs(self.cores());
        }
        config.check()?;
        self.check_beside(&config)?;
        if holds_data(&config.data_dir) {
            return Ok(config);
        }
        let no_folder = |rule| {
            let value = config.data_dir.display().to_string();
            Err(ConfigError::Range { key: "data-dir", value, rule })
        };
        if config.data_dir.ancestors().any(Path::is_file) {
            return no_folder("a file is in the way of this folder");
        }
        if config.data_dir.starts_with("~") {
            return no_folder("only a shell knows what ~ stands for: write the whole path");
        }
        if let (Some((key, value)), []) = (&self.cluster.founded_elsewhere, &config.join[..]) {
            let rule = "another node founds this cluster: name its client address in join";
            return Err(ConfigError::Range { key, value: value.clone(), rule });
        }
        self.check_no_data_left_behind(&Config::default().data_dir).map(|()| config)
    }

    /// The checks of the settings that depend on the addresses in `config`.
    fn check_beside(&self, config: &Config) -> Result<(), ConfigError> {
        let named = named_nodes(&config.join).len();
        if let Some(nodes) = self.bootstrap_expect.filter(|nodes| nodes.get() != named) {
            let value = format!("{nodes}, but join names {named}");
            let rule = "join must name each of these nodes, this node too";
            return Err(ConfigError::Range { key: BOOTSTRAP_EXPECT, value, rule });
        }
        let is_unusable = |at: &SocketAddr| at.port() == 0 || *at == config.listen;
        if let Some(address) = self.status_listen.filter(is_unusable) {
            let rule = "a fixed port other than that of listen is needed";
            return Err(ConfigError::Range {
                key: STATUS_LISTEN,
                value: address.to_string(),
                rule,
            });
        }
        Ok(())
    }

    /// The files of a PD and a TiKV on one machine, joined, name the node as its own PD.
    pub(crate) fn without_own_endpoints(&self) -> Config {
        let mut config = self.config.clone();
        let is_own = |target: &String| {
            Some(target) == config.advertise.as_ref() || *target == config.listen.to_string()
        };
        let is_foreign = config.join == self.foreign.join && self.bootstrap_expect.is_none();
        if is_foreign && config.join.iter().all(is_own) {
            config.join.clear();
        }
        config
    }

    /// Earlier releases ignored `storage.data-dir`, and kept the data in the default folder.
    pub(crate) fn check_no_data_left_behind(&self, default: &Path) -> Result<(), ConfigError> {
        let is_foreign = self.foreign.data_dir.as_ref() == Some(&self.config.data_dir);
        if !is_foreign || !holds_data(default) {
            return Ok(());
        }
        let rule = "this folder has no data, but ./pontoon-data has, where earlier releases kept \
                    them in spite of this key: move them here, or choose a folder with --data-dir";
        let value = self.config.data_dir.display().to_string();
        Err(ConfigError::Range { key: "storage.data-dir", value, rule })
    }

    /// The keys of the settings that have no field in [`Config`].
    pub(crate) fn keys() -> Vec<String> {
        let own =
            LOG_LEVEL.into_iter().chain(LOG_FORMAT).chain([CORES, GC_RATIO]).map(str::to_owned);
        let own = own.chain([BOOTSTRAP_EXPECT, STATUS_LISTEN, SCRUB_INTERVAL].map(str::to_owned));
        let own = own.chain(etcd::KEYS.into_iter().chain(etcd::PROGRESS_KEYS).map(str::to_owned));
        own.chain(ClusterSettings::keys()).collect()
    }

    /// Takes those settings out of `given`.
    pub(crate) fn take(config: Config, given: &mut Table) -> Result<Self, String> {
        let cluster = ClusterSettings::take(given)?;
        let mut take = |names: &[&'static str]| {
            let found = names.iter().filter_map(|key| Some((*key, keys::take(given, key)?)));
            let found: Vec<_> = found.collect();
            found.first().map(|(key, value)| (*key, keys::text(value).to_ascii_lowercase()))
        };
        let gc_ratio = take(&[GC_RATIO]).map(|(key, text)| {
            let ratio = text.parse().ok().filter(|ratio: &f64| ratio.is_finite());
            ratio.ok_or_else(|| format!("{key}: a number is needed"))
        });
        let cores = take(&[CORES])
            .map(|(key, text)| text.parse().map_err(|why| format!("{key} = {text}: {why}")));
        let etcd_quota = take(&etcd::KEYS)
            .map(|(key, text)| text.parse().map_err(|why| format!("{key}: {why}")));
        let etcd_progress = take(&etcd::PROGRESS_KEYS).map(|(key, text)| {
            etcd::progress_interval(&text).map_err(|why| format!("{key}: {why}"))
        });
        let scrub_interval = take(&[SCRUB_INTERVAL]).map(|(key, text)| {
            let interval = base::parse_duration(&text).map_err(|why| format!("{key}: {why}"))?;
            let is_usable = interval.is_zero() || interval >= Duration::from_secs(1);
            is_usable.then_some(interval).ok_or(format!("{key}: at least 1s, or 0s for no scrub"))
        });
        let bootstrap_expect = take(&[BOOTSTRAP_EXPECT]).map(|(key, text)| {
            text.parse().map_err(|_| format!("{key}: a number of nodes is needed"))
        });
        let status_listen = take(&[STATUS_LISTEN])
            .map(|(key, text)| listen_address(&text).map_err(|why| format!("{key}: {why}")));
        let log_level = take(&LOG_LEVEL).map(|(key, text)| match &text[..] {
            "warning" => Ok("warn"),
            "critical" | "fatal" | "panic" => Ok("error"),
            level => ["trace", "debug", "info", "warn", "error", "off"]
                .into_iter()
                .find(|known| *known == level)
                .ok_or_else(|| format!("{key}: trace, debug, info, warn, error or off")),
        });
        let logs_json = take(&LOG_FORMAT).map(|(key, text)| match &text[..] {
            "json" => Ok(true),
            "text" | "console" => Ok(false),
            _ => Err(format!("{key}: text or json")),
        });
        Ok(Self {
            bootstrap_expect: bootstrap_expect.transpose()?,
            status_listen: status_listen.transpose()?,
            cluster,
            cores: cores.transpose()?,
            gc_ratio: gc_ratio.transpose()?,
            etcd_quota: etcd_quota.transpose()?.unwrap_or_default(),
            etcd_progress: etcd_progress.transpose()?,
            scrub_interval: scrub_interval.transpose()?,
            log_level: log_level.transpose()?.map(str::to_owned),
            logs_json: logs_json.transpose()?.unwrap_or(false),
            ..Self::from(config)
        })
    }
}
