//! Node configuration and its defaults: one struct, read from one file and overridden by flags.
//!
//! ```text
//!   file ── own keys ─────────────────────────────▶ Config ──┐
//!        ├─ keys of TiKV and PD: `aliases` ────────▶          ├─▶ Setup
//!        ├─ `cluster`, the log ──────────────────────────────┘
//!        └─ all others: `unknown_keys` ───────────▶ a warning, or an error
//! ```
//!
//! | module | what |
//! | --- | --- |
//! | this file, `setup` | [`Config`] and its sections; [`Setup`] has the settings beyond it |
//! | `sources`, `keys` | reading files and environment variables |
//! | `addresses`, `cluster`, `etcd`, `gc_life_time`, `memory`, `split` | settings, by subject |
//! | `security`, `encryption` | TLS, and encryption at rest |
//! | `live` | the settings that can change while a node runs |
//! | [`machine`], [`budget`], [`queues`] | the available memory, and how it is divided |
//! | [`data_files`] | the names in a data directory |
//!
//! Layer `server`: it may use all lower layers. It uses no crate of its own layer. `server::config`
//! re-exports the stable part; fields and methods of those types that only the sibling crates need
//! are `#[doc(hidden)]`.
//!
//! Where to start: [`Config`], then [`Setup::from_sources`].

mod addresses;
pub mod budget;
mod cluster;
pub mod data_files;
mod encryption;
mod etcd;
mod gc_life_time;
mod keys;
mod live;
pub mod machine;
mod memory;
pub mod queues;
mod security;
mod setup;
mod sources;
mod split;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

pub use runtime::Cores;
use serde::{Deserialize, Serialize};
use store::ShardConfig;
use txn::ApiVersion;

pub use self::addresses::{listen_address, named_nodes};
pub use self::encryption::{EncryptionConfig, MasterKeyConfig, Source};
pub use self::etcd::EtcdQuota;
pub use self::gc_life_time::GcLifeTime;
pub use self::live::Setting;
pub use self::memory::MemoryLimit;
pub use self::queues::Queues;
pub use self::security::{SecurityConfig, join_login_warning};
pub use self::setup::{Ignored, Setup};
pub use self::sources::Variables;
pub use self::split::{ByteSize, CoprocessorConfig, Interval, LoadConfig, RaftstoreConfig};

/// Everything a node can be told. Absent keys of the file have the defaults given here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct Config {
    /// Folder of everything the node keeps. Default `pontoon-data`.
    pub data_dir: PathBuf,
    /// Listen address for all services. Port 0 picks a free port. Default `127.0.0.1:2379`.
    #[serde(deserialize_with = "addresses::listen")]
    pub listen: SocketAddr,
    /// `host:port` at which clients and peers reach the node. Default: the listen address. Required
    /// if the listen address is a wildcard such as `0.0.0.0`.
    #[serde(deserialize_with = "addresses::advertise")]
    pub advertise: Option<String>,
    /// `host:port` of nodes of a cluster that an empty data folder joins; without any it founds a
    /// cluster of its own. A store that has joined does not need them again. Default: none.
    #[serde(deserialize_with = "addresses::join")]
    pub join: Vec<String>,
    /// Seconds after which a node gives up to join, 1 to 86,400. Default 60.
    pub join_timeout_s: u32,
    /// Memory limit of the node: a size of at least 128 MiB, or a share of the machine's memory.
    /// Default `75%`, which is also the maximum, so that the system keeps memory for its page
    /// cache.
    pub memory_limit: MemoryLimit,
    /// Requests that take so long are written into the log, one line each, `1ms` to `1h`. Default
    /// `1s`, as in TiKV.
    pub slow_log_threshold: Interval,
    /// Storage settings.
    pub storage: StorageConfig,
    /// Raft settings.
    pub raft: RaftConfig,
    /// Size of regions.
    pub coprocessor: CoprocessorConfig,
    /// How often regions are looked at, and whether idle ones sleep.
    pub raftstore: RaftstoreConfig,
    /// Regions that are asked much.
    pub split: LoadConfig,
    /// Settings of the placement driver, for the time in which it runs here.
    pub placement: PlacementConfig,
    /// Collection of old versions.
    pub gc: GcConfig,
    /// Limits of the server.
    pub server: ServerConfig,
    /// Certificates, and encryption at rest.
    pub security: SecurityConfig,
}

/// Data and disk settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct StorageConfig {
    /// Mode of raw data: `1` (plain), `1ttl` (values can expire) or `2` (keyspaces). Chosen at the
    /// first start and kept in the store; a later start with another one is refused. Default `1`.
    /// As in TiKV's file it may be a number, and 1 with `enable-ttl = true` is `1ttl`.
    pub api_version: ApiVersionName,
    /// Memory for blocks of table files, in MiB, up to 1,048,576. Default 0: three fifths of what
    /// the node may use.
    pub block_cache_mib: u32,
    /// Memory in which writes are collected before they become a table file, in MiB, up to 4,096.
    /// Default 0: a 64th of what the node may use, but no more than 32.
    pub write_buffer_mib: u32,
    /// Compactions at a time, 1 to 64. Default: as many as there are cores, at least 2.
    pub background_jobs: u32,
    /// Free space on the disk below which writes are refused, in MiB. Default 256, but never more
    /// than a tenth of the disk and never less than four write buffers.
    pub reserve_mib: u32,
}

/// How the API version is written in files and flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "TextOrNumber")]
pub enum ApiVersionName {
    /// Plain keys and values.
    #[serde(rename = "1")]
    V1,
    /// Plain keys, values with a time to live.
    #[serde(rename = "1ttl")]
    V1Ttl,
    /// Keyspaces, values with a time to live.
    #[serde(rename = "2")]
    V2,
}

/// A value that people write with quotes or without.
#[derive(Deserialize)]
#[serde(untagged)]
enum TextOrNumber {
    Text(String),
    Number(i64),
}

impl TextOrNumber {
    fn into_text(self) -> String {
        match self {
            Self::Text(text) => text,
            Self::Number(number) => number.to_string(),
        }
    }
}

impl TryFrom<TextOrNumber> for ApiVersionName {
    type Error = &'static str;

    fn try_from(given: TextOrNumber) -> Result<Self, Self::Error> {
        given.into_text().parse()
    }
}

impl FromStr for ApiVersionName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "1" => Ok(Self::V1),
            "1ttl" => Ok(Self::V1Ttl),
            "2" => Ok(Self::V2),
            _ => Err("1, 1ttl or 2"),
        }
    }
}

/// Settings of the Raft groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct RaftConfig {
    /// Length of a tick in milliseconds, 10 to 10,000. Default 50.
    pub tick_ms: u32,
    /// Ticks without a leader before an election, 5 to 1,000. Default 10.
    pub election_ticks: u32,
    /// Ticks between heartbeats; at most a fifth of `election-ticks`. Default 2.
    pub heartbeat_ticks: u32,
    /// A region's log is compacted when it holds so many applied entries. Default 200,000.
    pub log_entries_max: u64,
    /// ... or so many MiB. Default 32.
    pub log_mib_max: u64,
    /// MiB that the logs of all regions of the store may hold, 4 to 1,048,576; the files take up to
    /// twice as much. From half the limit on, regions drop the entries that all live members have.
    /// Beyond the limit they also drop entries that some members lack, and those members get a
    /// snapshot. Default 1,024.
    pub log_store_mib_max: u64,
    /// Time between two steps of the timestamp up to which followers answer reads of the past,
    /// `100ms` to `1h`. Default `20s`.
    pub safe_ts_interval: Interval,
}

/// Replica placement settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct PlacementConfig {
    /// Replicas on a store that was silent for so many seconds are replaced, 10 to 8,640,000.
    /// Default 1,800.
    pub max_store_down_s: u32,
}

/// Settings for garbage collection of old versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct GcConfig {
    /// How often the store asks for the safe point. Versions below it are dropped one interval
    /// later, so an interval must be longer than a request takes. `100ms` to `1h`. Default `10s`.
    pub poll_interval: Interval,
    /// How long versions stay after something newer was written over them, where no client moves
    /// the safe point: `1s` to `3650d`, or `never` if they stay for ever. The longest one that any
    /// node of the cluster was started with counts. Default: none. If no node has one, that is `1h`
    /// in a cluster that this release or a later one has founded, else `never`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub life_time: Option<GcLifeTime>,
}

/// Connection settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct ServerConfig {
    /// Connections that may be open at once; more are closed at once. Default 16,384.
    pub connections_max: usize,
    /// Calls that may be in progress on one connection. Default 1,024.
    pub streams_max: u32,
    /// A connection on which nothing came for so long is asked whether anybody is there, and closed
    /// if nobody says so within the same time again, `100ms` to `1h`. Default `10s`.
    pub grpc_keepalive_time: Interval,
    /// Where this store is, such as `zone = "a"`: clients that name the same labels read from it
    /// rather than from a store farther away. Default none. One that was told stays until it is
    /// given an empty value.
    #[serde(deserialize_with = "addresses::labels")]
    pub labels: BTreeMap<String, String>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            data_dir: PathBuf::from("pontoon-data"),
            listen: SocketAddr::from(([127, 0, 0, 1], 2379)),
            advertise: None,
            join: Vec::new(),
            join_timeout_s: 60,
            memory_limit: MemoryLimit::Percent(75),
            slow_log_threshold: Interval(Duration::from_secs(1)),
            storage: StorageConfig::default(),
            raft: RaftConfig::default(),
            coprocessor: CoprocessorConfig::default(),
            raftstore: RaftstoreConfig::default(),
            split: LoadConfig::default(),
            placement: PlacementConfig::default(),
            gc: GcConfig::default(),
            server: ServerConfig::default(),
            security: SecurityConfig::default(),
        }
    }
}

fn background_jobs(cores: Cores) -> u32 {
    u32::try_from(cores.count().clamp(2, 64)).expect("at most 64")
}

impl Default for StorageConfig {
    fn default() -> Self {
        Self {
            api_version: ApiVersionName::V1,
            block_cache_mib: 0,
            write_buffer_mib: 0,
            background_jobs: background_jobs(Cores::of_machine()),
            reserve_mib: 256,
        }
    }
}

impl Default for RaftConfig {
    fn default() -> Self {
        let shard = ShardConfig::default();
        Self {
            tick_ms: u32::try_from(shard.tick.as_millis()).expect("the default tick is short"),
            election_ticks: shard.election_ticks,
            heartbeat_ticks: shard.heartbeat_ticks,
            log_entries_max: shard.log_entries_max,
            log_mib_max: shard.log_bytes_max >> 20,
            log_store_mib_max: shard.log_store_bytes_max >> 20,
            safe_ts_interval: Interval(Duration::from_secs(20)),
        }
    }
}

impl Default for PlacementConfig {
    fn default() -> Self {
        let seconds = placement::Settings::default().max_store_down.as_secs();
        Self { max_store_down_s: u32::try_from(seconds).expect("the default is some minutes") }
    }
}

impl Default for GcConfig {
    fn default() -> Self {
        Self { poll_interval: Interval(Duration::from_secs(10)), life_time: None }
    }
}

impl Default for ServerConfig {
    fn default() -> Self {
        let grpc_keepalive_time = Interval(Duration::from_secs(10));
        let labels = BTreeMap::new();
        Self { connections_max: 16_384, streams_max: 1_024, grpc_keepalive_time, labels }
    }
}

/// An error in a configuration.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("config file {path}: {cause}")]
    Read {
        /// The file.
        path: PathBuf,
        /// Why not.
        cause: std::io::Error,
    },
    /// It is not TOML, a value has the wrong type, or a setting asks for what is not there.
    #[error("config file {path}: {cause}")]
    Parse {
        /// The file.
        path: PathBuf,
        /// Where and why.
        cause: String,
    },
    /// A value is out of range.
    #[error("config: {key} = {value}: {rule}")]
    Range {
        /// The key, with its sections.
        key: &'static str,
        /// The rejected value.
        value: String,
        /// A description of the allowed values.
        rule: &'static str,
    },
}

impl Config {
    /// The paths among the settings.
    #[doc(hidden)]
    pub fn paths(&mut self) -> [&mut PathBuf; 7] {
        let SecurityConfig { ca_path, cert_path, key_path, join_login_path, encryption, .. } =
            &mut self.security;
        let EncryptionConfig { master_key, previous_master_key: previous, .. } = encryption;
        [
            &mut self.data_dir,
            ca_path,
            cert_path,
            key_path,
            join_login_path,
            &mut master_key.path,
            &mut previous.path,
        ]
    }

    fn check_addresses(&self) -> Result<(), ConfigError> {
        let rule = "HOST:PORT is needed";
        if let Some(target) = self.join.iter().find(|target| !is_host_and_port(target)) {
            return Err(ConfigError::Range { key: "join", value: target.clone(), rule });
        }
        // Clients go where the placement driver sends them: to what is advertised.
        match &self.advertise {
            Some(address) if !is_host_and_port(address) => {
                Err(ConfigError::Range { key: "advertise", value: address.clone(), rule })
            }
            None if self.listen.ip().is_unspecified() => {
                let rule = "clients need an address that leads here: add --advertise HOST:PORT";
                Err(ConfigError::Range { key: "listen", value: self.listen.to_string(), rule })
            }
            Some(_) | None => Ok(()),
        }
    }

    fn check_times(&self) -> Result<(), ConfigError> {
        let second = Duration::from_secs(1);
        let range = Interval(second / 10)..=Interval(3_600 * second);
        let rule = "100ms to 1h";
        in_range("raft.safe-ts-interval", self.raft.safe_ts_interval, range.clone(), rule)?;
        let slow = self.slow_log_threshold;
        let any = Interval(second / 1_000)..=Interval(3_600 * second);
        in_range("slow-log-threshold", slow, any, "1ms to 1h")?;
        in_range("gc.poll-interval", self.gc.poll_interval, range.clone(), rule)?;
        self.gc.life_time.map_or(Ok(()), GcLifeTime::check)?;
        let keepalive = self.server.grpc_keepalive_time;
        in_range("server.grpc-keepalive-time", keepalive, range, rule)
    }

    /// Whether every value is in its range.
    pub fn check(&self) -> Result<(), ConfigError> {
        self.check_numbers()?;
        self.check_addresses()?;
        self.security.encryption.check()?;
        self.check_security()
    }

    /// The checks that no flag for an address or a file can change.
    fn check_numbers(&self) -> Result<(), ConfigError> {
        self.memory_limit.check()?;
        let storage = &self.storage;
        let raft = &self.raft;
        in_range("storage.block-cache-mib", storage.block_cache_mib, 0..=1 << 20, "up to 1048576")?;
        in_range("storage.write-buffer-mib", storage.write_buffer_mib, 0..=4096, "up to 4096")?;
        in_range("storage.background-jobs", storage.background_jobs, 1..=64, "1 to 64")?;
        in_range("raft.tick-ms", raft.tick_ms, 10..=10_000, "10 to 10000")?;
        in_range("raft.election-ticks", raft.election_ticks, 5..=1000, "5 to 1000")?;
        let heartbeats = 1..=raft.election_ticks / 5;
        let rule = "1 to a fifth of raft.election-ticks";
        in_range("raft.heartbeat-ticks", raft.heartbeat_ticks, heartbeats, rule)?;
        in_range("raft.log-entries-max", raft.log_entries_max, 10..=u64::MAX, "at least 10")?;
        in_range("join-timeout-s", self.join_timeout_s, 1..=86_400, "1 to 86400")?;
        let max_store_down_s = self.placement.max_store_down_s;
        let rule = "10 to 8640000";
        in_range("placement.max-store-down-s", max_store_down_s, 10..=8_640_000, rule)?;
        self.check_split()?;
        in_range("raft.log-mib-max", raft.log_mib_max, 1..=1 << 20, "1 to 1048576")?;
        let log_store = raft.log_store_mib_max;
        let rule = "4 to 1048576";
        in_range("raft.log-store-mib-max", log_store, 4..=1 << 20, rule)?;
        self.check_times()?;
        in_range(
            "server.connections-max",
            self.server.connections_max,
            1..=1 << 20,
            "1 to 1048576",
        )?;
        in_range("server.streams-max", self.server.streams_max, 1..=1 << 20, "1 to 1048576")
    }
}

/// Whether `text` is `host:port`, without a scheme. The host is not resolved.
pub fn is_host_and_port(text: &str) -> bool {
    let port = |(host, port): (&str, &str)| !host.is_empty() && port.parse::<u16>().is_ok();
    !text.contains("://") && text.rsplit_once(':').is_some_and(port)
}

fn in_range<T: PartialOrd + ToString>(
    key: &'static str,
    value: T,
    range: std::ops::RangeInclusive<T>,
    rule: &'static str,
) -> Result<(), ConfigError> {
    if range.contains(&value) {
        return Ok(());
    }
    Err(ConfigError::Range { key, value: value.to_string(), rule })
}

impl ApiVersionName {
    /// The API version that the name stands for.
    pub fn version(self) -> ApiVersion {
        match self {
            Self::V1 => ApiVersion::V1,
            Self::V1Ttl => ApiVersion::V1Ttl,
            Self::V2 => ApiVersion::V2,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_file_is_the_default_and_unknown_keys_are_named() {
        let (config, unknown) = Config::from_text("").expect("valid");
        assert_eq!((config, unknown), (Config::default(), vec![]));
        let text = "listen = '127.0.0.1:1'\nadvertise = 'x:1'\nlease = 3\n\
                    [storage]\napi-version = '2'\nscheduler-concurrency = 7\n[raftdb]\nx = 1";
        let (config, unknown) = Config::from_text(text).expect("valid");
        assert_eq!(config.storage.api_version, ApiVersionName::V2);
        assert_eq!(unknown, ["lease", "raftdb", "storage.scheduler-concurrency"]);
    }

    #[test]
    fn the_page_of_all_keys_is_true() {
        let page = include_str!("../../../../docs/config.md");
        let (_, block) = page.split_once("```toml\n").expect("it has the file");
        let (text, _) = block.split_once("```").expect("the file ends");
        let (config, unknown) = Config::from_text(text).expect("valid");
        assert_eq!(unknown, Vec::<String>::new());
        let (all, shown) = (Config::all_keys(), toml::from_str(text).expect("valid"));
        let all = keys::leaves(&all).into_iter().map(|(key, _)| key);
        let absent: Vec<_> = all.filter(|key| keys::get(&shown, key).is_none()).collect();
        assert_eq!(absent, Vec::<String>::new());
        for (key, own, _) in sources::aliases::ALIASES {
            let is_row =
                |line: &str| [key, own].iter().all(|key| line.contains(&format!("`{key}`")));
            assert!(page.lines().any(is_row), "{key} has no row");
        }
        assert_eq!(format!("{:?}", config.split()), format!("{:?}", Config::default().split()));
        let background_jobs = Config::default().storage.background_jobs;
        let in_new_clusters = GcLifeTime::After(Interval(Duration::from_secs(3_600)));
        assert_eq!(config.gc.life_time, Some(in_new_clusters));
        let depends = Config {
            advertise: None,
            gc: GcConfig { life_time: None, ..config.gc.clone() },
            coprocessor: CoprocessorConfig::default(),
            storage: StorageConfig { background_jobs, ..config.storage.clone() },
            ..config
        };
        assert_eq!(depends, Config::default());
    }

    #[test]
    fn a_store_may_have_any_labels() {
        let (config, unknown) =
            Config::from_text("[server]\nlabels = { zone = 'a' }").expect("valid");
        assert_eq!((&config.server.labels["zone"][..], unknown), ("a", vec![]));
    }

    /// The suites of TiKV's clients come with such files.
    #[test]
    fn the_api_version_is_understood_as_tikv_spells_it() {
        for (storage, version) in [
            ("api-version = 1", ApiVersionName::V1),
            ("api-version = 1\nenable-ttl = false", ApiVersionName::V1),
            ("api-version = 1\nenable-ttl = true", ApiVersionName::V1Ttl),
            ("enable-ttl = true", ApiVersionName::V1Ttl),
            ("api-version = 2\nenable-ttl = true", ApiVersionName::V2),
            ("api-version = '1ttl'", ApiVersionName::V1Ttl),
        ] {
            let (config, unknown) =
                Config::from_text(&format!("[storage]\n{storage}")).expect("valid");
            assert_eq!((config.storage.api_version, unknown), (version, vec![]), "{storage}");
        }
        let error = Config::from_text("[storage]\napi-version = 3").expect_err("there is none");
        assert!(error.contains("1, 1ttl or 2"), "{error}");
    }

    #[test]
    fn values_out_of_range_are_named() {
        Config::default().check().expect("the defaults are in range");
        let mut config = Config::default();
        config.raft.heartbeat_ticks = 3;
        let error = config.check().expect_err("3 is more than a fifth of 10");
        assert!(error.to_string().contains("raft.heartbeat-ticks = 3"), "{error}");
    }

    #[test]
    fn an_unreachable_address_is_not_advertised() {
        let check = |listen: &str, advertise: Option<&str>| {
            let listen = listen.parse().expect("valid");
            let advertise = advertise.map(str::to_owned);
            Config { listen, advertise, ..Config::default() }.check().map_err(|e| e.to_string())
        };
        for (listen, advertise) in [
            ("0.0.0.0:2379", Some("db-1:2379")),
            ("[::]:2379", Some("[2001:db8::1]:2379")),
            ("192.0.2.1:2379", None),
        ] {
            assert_eq!(check(listen, advertise), Ok(()));
        }
        for (listen, advertise, named) in [
            ("0.0.0.0:2379", None, "--advertise HOST:PORT"),
            ("[::]:2379", None, "--advertise HOST:PORT"),
            ("127.0.0.1:2379", Some("myhost"), "advertise = myhost"),
            ("127.0.0.1:2379", Some("http://myhost:2379"), "HOST:PORT"),
        ] {
            let error = check(listen, advertise).expect_err("nobody finds the way");
            assert!(error.contains(named), "{error}");
        }
    }
}
