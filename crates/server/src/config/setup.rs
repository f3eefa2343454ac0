//! Everything that a node is started with.

use std::fmt;
use std::path::{Path, PathBuf};

use service::runtime::Cores;
use toml::Table;

use super::cluster::ClusterSettings;
use super::{Config, ConfigError, background_jobs, keys};
use crate::data_folder::DataFolder;

const LOG_LEVEL: [&str; 2] = ["log.level", "log-level"];
const LOG_FORMAT: [&str; 2] = ["log.format", "log-format"];
const CORES: &str = "cores";
const GC_RATIO: &str = "gc.ratio-threshold";

/// A [`Config`], and the settings that have no field there. Programs build a `Config` from its
/// fields, so that struct cannot grow; a new setting is a private field of this one.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    /// The settings of the node.
    pub config: Config,
    pub(crate) cluster: ClusterSettings,
    /// `None`: those of the machine.
    cores: Option<Cores>,
    /// The file gives `storage.background-jobs`, which otherwise follows the cores.
    pub(super) names_background_jobs: bool,
    pub(crate) gc_ratio: Option<f64>,
    log_level: Option<&'static str>,
    logs_json: bool,
    pub(super) ignored: Vec<Ignored>,
    /// The values that TiKV's and PD's keys gave; a flag may replace them in `config`.
    pub(super) foreign: ForeignPlaces,
}

/// The places that a file names by a key of TiKV or PD.
#[derive(Clone, Debug, Default)]
pub(super) struct ForeignPlaces {
    pub(super) data_dir: Option<PathBuf>,
    pub(super) advertise: Option<String>,
    pub(super) join: Vec<String>,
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
        Self { config, ..Self::default() }
    }
}

impl Setup {
    /// The keys of the file that have no effect.
    pub fn ignored(&self) -> &[Ignored] {
        &self.ignored
    }

    /// The cores that the node is sized for.
    pub fn cores(&self) -> Cores {
        self.cores.unwrap_or_default()
    }

    /// Sizes the node for so many cores.
    pub fn set_cores(&mut self, cores: Cores) {
        self.cores = Some(cores);
    }

    /// A warning if the node is sized for more cores than it can get.
    pub(crate) fn cores_warning(&self) -> Option<String> {
        let (cores, most) = (self.cores(), Cores::of_machine());
        (cores > most).then(|| {
            let remedy = "fewer threads would take less processor time for a call";
            format!("cores = {cores}, but the machine or container gives {most}: {remedy}")
        })
    }

    /// The level of the log, if the file names a level.
    pub fn log_level(&self) -> Option<&str> {
        self.log_level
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
        if let Some(cores) = self.cores.filter(|_| !self.names_background_jobs) {
            config.storage.background_jobs = background_jobs(cores);
        }
        config.check()?;
        if DataFolder::holds_data(&config.data_dir) {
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

    /// The files of a PD and a TiKV on one machine, joined, name the node as its own PD.
    pub(super) fn without_own_endpoints(&self) -> Config {
        let mut config = self.config.clone();
        let is_own = |target: &String| {
            Some(target) == config.advertise.as_ref() || *target == config.listen.to_string()
        };
        if config.join == self.foreign.join && config.join.iter().all(is_own) {
            config.join.clear();
        }
        config
    }

    /// Earlier releases ignored `storage.data-dir`, and kept the data in the default folder.
    pub(super) fn check_no_data_left_behind(&self, default: &Path) -> Result<(), ConfigError> {
        let is_foreign = self.foreign.data_dir.as_ref() == Some(&self.config.data_dir);
        if !is_foreign || !DataFolder::holds_data(default) {
            return Ok(());
        }
        let rule = "this folder has no data, but ./pontoon-data has, where earlier releases kept \
                    them in spite of this key: move them here, or choose a folder with --data-dir";
        let value = self.config.data_dir.display().to_string();
        Err(ConfigError::Range { key: "storage.data-dir", value, rule })
    }

    /// The keys of the settings that have no field in [`Config`].
    pub(super) fn keys() -> Vec<String> {
        let own =
            LOG_LEVEL.into_iter().chain(LOG_FORMAT).chain([CORES, GC_RATIO]).map(str::to_owned);
        own.chain(ClusterSettings::keys()).collect()
    }

    /// Takes those settings out of `given`.
    pub(super) fn take(config: Config, given: &mut Table) -> Result<Self, String> {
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
            cluster,
            cores: cores.transpose()?,
            gc_ratio: gc_ratio.transpose()?,
            log_level: log_level.transpose()?,
            logs_json: logs_json.transpose()?.unwrap_or(false),
            ..Self::from(config)
        })
    }
}
