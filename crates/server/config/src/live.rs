//! The settings that can change while a node runs, read by the rules of the file.

use node::metrics::slow::KeysInLog;
use serde_json::json;
use toml::{Table, Value};
use txn::gc::RATIO_THRESHOLD;

use crate::setup::SCRUB_INTERVAL;
use crate::sources::aliases::{self, ALIASES};
use crate::{Config, EtcdQuota, GcLifeTime, Interval, SecurityConfig, Setup, keys};

const LOG_LEVEL: &str = "log.level";
const GC_LIFE_TIME: &str = "gc.life-time";
const GC_RATIO: &str = "gc.ratio-threshold";
const SLOW_LOG_THRESHOLD: &str = "slow-log-threshold";
const BLOCK_CACHE: &str = "storage.block-cache-mib";
const REDACT_LOG: &str = "security.redact-info-log";
const ETCD_QUOTA: &str = crate::etcd::KEYS[0];

/// In the order in which they are put in force: those that can fail come first.
const NAMES: [&str; 7] =
    [LOG_LEVEL, GC_LIFE_TIME, GC_RATIO, SLOW_LOG_THRESHOLD, BLOCK_CACHE, REDACT_LOG, ETCD_QUOTA];

/// Each line of the log is matched against the filter.
const FILTER_BYTES_MAX: usize = 4 << 10;

/// A setting that can change while the node runs, with a value.
#[derive(Clone, Debug, PartialEq)]
pub enum Setting {
    /// A level or a filter. Only the program that keeps the log can judge it.
    LogLevel(String),
    /// How long old versions are kept.
    GcLifeTime(GcLifeTime),
    /// `gc.ratio-threshold`, as in TiKV.
    GcRatio(f64),
    /// Requests that take this long are logged.
    SlowLogThreshold(Interval),
    /// The size of the block cache; 0 derives it from the memory limit.
    BlockCacheMib(u32),
    /// Whether and how keys appear in the log.
    RedactLog(KeysInLog),
    /// The most data that etcd's API may store.
    EtcdQuota(EtcdQuota),
}

impl Setting {
    /// Reads the names and values of a request. An error names the first setting that is refused.
    pub fn parse_all(given: &[(String, String)]) -> Result<Vec<Self>, String> {
        let mut all: Vec<Self> = Vec::new();
        for (name, text) in given {
            let setting = Self::parse(name, text.trim())?;
            if all.iter().any(|other| other.name() == setting.name()) {
                return Err(format!("{} is given twice", setting.name()));
            }
            all.push(setting);
        }
        all.sort_by_key(|setting| NAMES.iter().position(|name| *name == setting.name()));
        Ok(all)
    }

    fn parse(given: &str, text: &str) -> Result<Self, String> {
        let name = given.trim().to_ascii_lowercase().replace('_', "-");
        let alias = ALIASES.iter().find(|(alias, ..)| *alias == name);
        let own = alias.map_or(&name[..], |(_, own, _)| own);
        let wrong = |why: String| format!("{given}: {why}");
        let read = |convert: aliases::Convert| {
            let value = alias.map_or(convert, |(.., convert)| *convert)(&text.into());
            let config = value.and_then(|value| aliases::with(&Config::default(), own, value));
            config.map(Option::unwrap_or_default).map_err(wrong)
        };
        Ok(match own {
            // BR puts an empty text back where it found no value.
            GC_RATIO if text.is_empty() => Self::GcRatio(RATIO_THRESHOLD),
            GC_RATIO => match text.parse::<f64>() {
                Ok(ratio) if ratio.is_finite() => Self::GcRatio(ratio),
                _ => return Err(wrong(format!("{text:?} is no number"))),
            },
            LOG_LEVEL | "log-level" => match text.len() {
                1..=FILTER_BYTES_MAX => Self::LogLevel(text.to_owned()),
                _ => return Err(wrong("a level or a filter of up to 4 KiB is needed".to_owned())),
            },
            GC_LIFE_TIME => {
                Self::GcLifeTime(read(aliases::as_is)?.gc.life_time.expect("it was just set"))
            }
            SLOW_LOG_THRESHOLD => Self::SlowLogThreshold(read(aliases::as_is)?.slow_log_threshold),
            BLOCK_CACHE => Self::BlockCacheMib(read(aliases::number)?.storage.block_cache_mib),
            REDACT_LOG => Self::RedactLog(read(aliases::as_is)?.security.redact_info_log),
            _ if crate::etcd::KEYS.contains(&own) => Self::EtcdQuota(text.parse().map_err(wrong)?),
            _ => return Err(cannot_change(given, own)),
        })
    }

    /// The key in the file.
    pub fn name(&self) -> &'static str {
        match self {
            Self::LogLevel(_) => LOG_LEVEL,
            Self::GcLifeTime(_) => GC_LIFE_TIME,
            Self::GcRatio(_) => GC_RATIO,
            Self::SlowLogThreshold(_) => SLOW_LOG_THRESHOLD,
            Self::BlockCacheMib(_) => BLOCK_CACHE,
            Self::RedactLog(_) => REDACT_LOG,
            Self::EtcdQuota(_) => ETCD_QUOTA,
        }
    }

    /// The value as `/config` shows it.
    pub fn value(&self) -> serde_json::Value {
        match self {
            Self::LogLevel(level) => json!(level),
            Self::GcLifeTime(time) => json!(time),
            Self::GcRatio(ratio) => json!(ratio),
            Self::SlowLogThreshold(time) => json!(time),
            Self::BlockCacheMib(mib) => json!(mib),
            Self::EtcdQuota(quota) => json!(quota.0),
            Self::RedactLog(keys) => {
                let mut security = SecurityConfig::default();
                security.redact_info_log = *keys;
                json!(security)["redact-info-log"].take()
            }
        }
    }
}

fn cannot_change(given: &str, own: &str) -> String {
    let is_known = crate::sources::known_keys().iter().any(|known| known == own);
    let why = match own.split_once('.') {
        Some(("schedule" | "replication" | "pd-server", _)) if is_known => {
            "is a setting of the cluster, which POST /pd/api/v1/config changes"
        }
        _ if is_known || own.starts_with("server.labels.") => "cannot change while the node runs",
        _ => "is no setting of a node",
    };
    format!("{given} {why}; a running node takes {}", NAMES.join(", "))
}

impl Config {
    /// The settings among these that can change while the node runs.
    #[doc(hidden)]
    pub fn live_settings(&self) -> Vec<Setting> {
        let always = [
            Setting::SlowLogThreshold(self.slow_log_threshold),
            Setting::BlockCacheMib(self.storage.block_cache_mib),
            Setting::RedactLog(self.security.redact_info_log),
        ];
        self.gc.life_time.map(Setting::GcLifeTime).into_iter().chain(always).collect()
    }
}

impl Setup {
    /// The keys that only a start reads, and whose values differ in `other`.
    #[doc(hidden)]
    pub fn fixed_differences(&self, other: &Self) -> Vec<String> {
        let (ours, theirs) = (self.as_table(), other.as_table());
        let (ours, theirs) = (keys::leaves(&ours), keys::leaves(&theirs));
        let differ = ours.iter().chain(&theirs);
        let differ = differ.filter(|leaf| !ours.contains(leaf) || !theirs.contains(leaf));
        let mut keys: Vec<_> = differ.map(|(key, _)| key.clone()).collect();
        keys.retain(|key| !NAMES.contains(&&key[..]));
        keys.sort();
        keys.dedup();
        keys
    }

    fn as_table(&self) -> Table {
        let mut config = self.config.clone();
        // A path may be any bytes, TOML is text.
        for path in config.paths() {
            *path = path.to_string_lossy().into_owned().into();
        }
        let mut table = Table::try_from(config).unwrap_or_default();
        table.insert("cores".to_owned(), self.cores().to_string().into());
        table.extend(
            self.bootstrap_expect.map(|it| ("bootstrap-expect".into(), it.to_string().into())),
        );
        table.extend(self.status_listen.map(|it| ("status-listen".into(), it.to_string().into())));
        table.insert(SCRUB_INTERVAL.to_owned(), format!("{:?}", self.scrub_interval()).into());
        let log = Table::from_iter([("format".to_owned(), Value::from(self.logs_json()))]);
        table.insert("log".to_owned(), log.into());
        table
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(given: &[(&str, &str)]) -> Result<String, String> {
        let given: Vec<_> = given.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let show = |setting: &Setting| format!("{}={}", setting.name(), setting.value());
        Ok(Setting::parse_all(&given)?.iter().map(show).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn a_setting_is_known_by_the_names_of_the_file_and_of_tikv() {
        for (name, text, expected) in [
            ("log-level", " debug ", r#"log.level="debug""#),
            ("GC.Life_Time", "never", r#"gc.life-time="never""#),
            ("server.end-point-slow-log-threshold", "300ms", r#"slow-log-threshold="300ms""#),
            ("storage.block-cache.capacity", "1GiB", "storage.block-cache-mib=1024"),
            ("storage.block-cache-mib", "64", "storage.block-cache-mib=64"),
            ("security.redact-info-log", "marker", r#"security.redact-info-log="marker""#),
        ] {
            assert_eq!(parse(&[(name, text)]).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn a_refusal_names_the_setting_and_the_cause() {
        for (name, text, cause) in [
            ("raft.tick-ms", "20", "cannot change while the node runs"),
            ("raftstore.raft-heartbeat-ticks", "1", "cannot change while the node runs"),
            ("log.format", "json", "cannot change while the node runs"),
            ("replication.max-replicas", "5", "a setting of the cluster"),
            ("rocksdb.titan.enabled", "true", "no setting"),
            ("slow-log-threshold", "2h", "1ms to 1h"),
            ("gc.life-time", "", "never"),
            ("gc.ratio-threshold", "NaN", "no number"),
            ("storage.block-cache-mib", "-1", "-1"),
            ("log.level", "", "a level"),
        ] {
            let error = parse(&[(name, text)]).expect_err(name);
            assert!(error.starts_with(name) && error.contains(cause), "{error}");
        }
        let twice = parse(&[("log.level", "info"), ("log-level", "warn")]);
        assert_eq!(twice, Err("log.level is given twice".to_owned()));
    }

    #[test]
    fn only_fixed_keys_need_a_restart() {
        let read = |text| Setup::from_text(text).expect("valid");
        let before = read("advertise = 'a:1'\n[raft]\ntick-ms = 70");
        let after = read(
            "cores = 999\nslow-log-threshold = '2s'\n[log]\nlevel = 'warn'\nformat = 'json'\n\
             [gc]\nlife-time = '2h'",
        );
        let expected = ["advertise", "cores", "log.format", "raft.tick-ms"];
        assert_eq!(before.fixed_differences(&after), expected);
    }
}
