//! Reads a configuration file as people have it: saved by any editor, numbers in quotes, or written
//! for TiKV or PD.

use std::ops::Range;
use std::path::Path;

use base::text;
use toml::Value;
use toml::de::{DeTable, DeValue, Error};

use super::aliases::{self, ALIASES};
use super::{Variables, protection, unknown_keys};
use crate::setup::ForeignPlaces;
use crate::{
    ApiVersionName, Config, ConfigError, CoprocessorConfig, GcConfig, GcLifeTime, Ignored, Setup,
    keys,
};

/// With API version 1 this key of TiKV's section `storage` says that raw values can expire.
const ENABLE_TTL: &str = "enable-ttl";

/// Marks of a text that was copied from a page or a terminal, and their names.
const PASTED: [(&[&str], &str); 4] = [
    (&["\u{a0}"], "a no-break space"),
    (&["```", "~~~"], "a fence of Markdown"),
    (&["\u{1b}"], "a terminal's colour codes"),
    (&["“", "”", "„", "‘", "’"], "typographic quotes"),
];

impl Setup {
    /// Reads a file, which may be written for TiKV or PD. A key that has no effect is
    /// [ignored](Self::ignored), unless it may be meant to protect data or to decide their place:
    /// that is an error.
    pub fn from_file(path: &Path) -> Result<Self, ConfigError> {
        Self::from_file_with_text(path).map(|(setup, _)| setup)
    }

    /// The settings of the variables, and else of the file. The caller obeys the variables of the
    /// `flags`. The error is one line that names the file or the variable.
    pub fn from_sources(
        file: Option<&Path>,
        variables: &Variables,
        flags: &[&str],
    ) -> Result<Self, String> {
        let read = file.map(Self::from_file_with_text).transpose().map_err(|it| it.to_string())?;
        let text = read.map(|(_, text)| text).unwrap_or_default();
        variables.over(&text, flags).map_err(|cause| without_secrets(&cause))
    }

    fn from_file_with_text(path: &Path) -> Result<(Self, String), ConfigError> {
        base::may_wait();
        let bytes = std::fs::read(path)
            .map_err(|cause| ConfigError::Read { path: path.to_owned(), cause })?;
        let text = text::decode(&bytes).map_err(|error| error.to_string());
        text.and_then(|text| Ok((Self::from_text(&text)?, text.to_string()))).map_err(|cause| {
            ConfigError::Parse { path: path.to_owned(), cause: without_secrets(&cause) }
        })
    }

    /// The same for the text of a file. The error is one line, without the file's name.
    pub(crate) fn from_text(text: &str) -> Result<Self, String> {
        let text = unquote(text).map_err(|error| one_line(text, error))?;
        let mut given: toml::Table =
            toml::from_str(&text).map_err(|error| one_line(&text, error))?;
        let mut config: Config = toml::from_str(&text).map_err(|error| one_line(&text, error))?;
        let known = known_keys();
        let strays = unknown_keys::judge(&given, &known)?;
        protection::check(&given, &known)?;
        config.security.normalise();
        if config.data_dir.as_os_str().is_empty() {
            config.data_dir = Config::default().data_dir;
        }
        match keys::take(&mut given, &format!("storage.{ENABLE_TTL}")) {
            Some(Value::Boolean(true)) if config.storage.api_version == ApiVersionName::V1 => {
                config.storage.api_version = ApiVersionName::V1Ttl;
            }
            None | Some(Value::Boolean(_)) => {}
            Some(other) => return Err(format!("storage.{ENABLE_TTL} = {other}: true or false")),
        }
        let applied = aliases::apply(&mut config, &mut given)?;
        let is_foreign = |key| applied.keys.contains(&key);
        let foreign = ForeignPlaces {
            data_dir: is_foreign("data-dir").then(|| config.data_dir.clone()),
            advertise: config.advertise.clone().filter(|_| is_foreign("advertise")),
            join: if is_foreign("join") { config.join.clone() } else { Vec::new() },
        };
        let mut setup = Self::take(config, &mut given)?;
        let jobs = "storage.background-jobs";
        setup.names_background_jobs = is_foreign(jobs) || keys::get(&given, jobs).is_some();
        setup.names_api_version = keys::get(&given, "storage.api-version").is_some();
        setup.foreign = foreign;
        let ignored = applied.ignored.into_iter().chain(strays);
        setup.ignored = ignored.map(|(key, hint)| Ignored { key, hint }).collect();
        Ok(setup)
    }

    /// The configuration, and the keys that are ignored.
    fn into_config(self) -> (Config, Vec<String>) {
        let config = self.without_own_endpoints();
        let of_cluster = self.cluster.settings.into_iter().map(|(key, _)| key);
        (config, self.ignored.into_iter().map(|ignored| ignored.key).chain(of_cluster).collect())
    }
}

impl Config {
    /// Reads a file as [`Setup::from_file`] does. Returns the keys that are ignored, to warn about;
    /// the settings of the cluster are among them, because only a `Setup` holds those.
    pub fn from_file(path: &Path) -> Result<(Self, Vec<String>), ConfigError> {
        Setup::from_file(path).map(Setup::into_config)
    }

    #[cfg(test)]
    pub(crate) fn from_text(text: &str) -> Result<(Self, Vec<String>), String> {
        Setup::from_text(text).map(Setup::into_config)
    }

    /// A file with every key.
    pub(crate) fn all_keys() -> toml::Table {
        let complete = Self {
            advertise: Some(String::new()),
            coprocessor: CoprocessorConfig::complete(),
            gc: GcConfig { life_time: Some(GcLifeTime::Never), ..Default::default() },
            ..Self::default()
        };
        toml::Table::try_from(complete).expect("a config is a table")
    }
}

/// The keys that have an effect, without other names for them.
pub(crate) fn own_keys() -> Vec<String> {
    let all = Config::all_keys();
    let of_config = keys::leaves(&all).into_iter().map(|(key, _)| key);
    of_config.chain(["server.labels".to_owned()]).chain(Setup::keys()).collect()
}

/// The keys that have an effect, the own keys first.
pub(crate) fn known_keys() -> Vec<String> {
    let all = Config::all_keys();
    let own = keys::leaves(&all).into_iter().map(|(key, _)| key);
    let aliases = ALIASES.iter().map(|(key, ..)| *key);
    let others = aliases.chain(["server.labels", "security.cacert-path"]).map(str::to_owned);
    own.chain(others).chain([format!("storage.{ENABLE_TTL}")]).chain(Setup::keys()).collect()
}

/// An error quotes a value of the wrong form, and a long run of hex digits may be a master key.
fn without_secrets(cause: &str) -> String {
    let cause = net::secret::hide(cause);
    let hide = |piece: &str| match piece.trim_start_matches(|it: char| it.is_ascii_hexdigit()) {
        rest if piece.len() - rest.len() >= 32 => format!("***{rest}"),
        _ => piece.to_owned(),
    };
    cause.split_inclusive(|it: char| !it.is_ascii_hexdigit()).map(hide).collect()
}

/// Line, cause and key of an error.
fn one_line(text: &str, mut error: Error) -> String {
    let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
    let line = before.matches('\n').count() + 1;
    // With its text the error is a drawing of several lines, without it names the key.
    error.set_input(None);
    let cause = error.to_string().trim_end().replace('\n', " ");
    let found = text.lines().nth(line - 1).unwrap_or_default();
    let mark = PASTED.iter().find(|(marks, _)| marks.iter().any(|mark| found.contains(mark)));
    match (mark, key_of_value(before.rsplit('\n').next().unwrap_or_default())) {
        (Some((_, name)), _) => format!("line {line}: {cause} (the line has {name})"),
        // A fault of syntax has no key, and the parser takes a bare `two` for a misspelt `true`.
        (None, Some(key)) if !cause.contains(" in `") => {
            format!(
                "line {line}: the value of `{key}` cannot be read (a text needs quotes): {cause}"
            )
        }
        (None, _) => format!("line {line}: {cause}"),
    }
}

/// The key of a line, if its value begins right behind `start_of_line`.
fn key_of_value(start_of_line: &str) -> Option<&str> {
    let key = start_of_line.trim_end().strip_suffix('=')?.trim();
    key.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it)).then_some(key)
}

/// The text with its numbers and switches out of quotes. They are as long as before, so that all
/// else stays in its place.
fn unquote(text: &str) -> Result<String, Error> {
    let mut known = Config::all_keys();
    if let Some(Value::Table(storage)) = known.get_mut("storage") {
        storage.insert(ENABLE_TTL.to_owned(), Value::Boolean(false));
    }
    let mut found = Vec::new();
    quoted(DeTable::parse(text)?.get_ref(), &known, &mut found);
    let mut plain = text.to_owned();
    for (place, value) in found {
        let width = place.len();
        plain.replace_range(place, &format!("{value:width$}"));
    }
    Ok(plain)
}

/// Where a text stands for a number or a switch, and which.
fn quoted(given: &DeTable<'_>, known: &toml::Table, found: &mut Vec<(Range<usize>, String)>) {
    for (key, value) in given.iter() {
        let plain = match (value.get_ref(), known.get(&key.get_ref()[..])) {
            (DeValue::Table(given), Some(Value::Table(known))) => {
                quoted(given, known, found);
                continue;
            }
            (DeValue::String(text), Some(Value::Integer(_))) => {
                text.trim().parse::<i64>().ok().map(|number| number.to_string())
            }
            (DeValue::String(text), Some(Value::Boolean(_))) => {
                text.trim().parse::<bool>().ok().map(|switch| switch.to_string())
            }
            _ => None,
        };
        found.extend(plain.map(|plain| (value.span(), plain)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLEAN: &str = "data-dir = 'd'\njoin-timeout-s = 7\n[raft]\ntick-ms = 70\n\
                         [raftstore]\nhibernate-regions = false\n[server]\n\
                         labels = { zone = 'Köln' }\n";

    fn read(bytes: &[u8]) -> Result<(Config, Vec<String>), ConfigError> {
        let file = tempfile::NamedTempFile::new().expect("a file can be made");
        std::fs::write(file.path(), bytes).expect("it can be written");
        Config::from_file(file.path())
    }

    fn error(text: &str) -> String {
        let error = read(text.as_bytes()).expect_err(text).to_string();
        assert!(!error.contains('\n'), "{error}");
        error
    }

    #[test]
    fn a_file_is_read_in_every_encoding_and_with_all_line_ends() {
        let (clean, unknown) = read(CLEAN.as_bytes()).expect("it is clean");
        assert_eq!((clean.raft.tick_ms, &clean.server.labels["zone"][..]), (70, "Köln"));
        assert_eq!(unknown, Vec::<String>::new());
        let marked = format!("\u{feff}{CLEAN}");
        let utf16 = |bytes_of: fn(u16) -> [u8; 2]| -> Vec<u8> {
            marked.encode_utf16().flat_map(bytes_of).collect()
        };
        for file in [
            marked.clone().into_bytes(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
            CLEAN.replace('\n', "\r\n").into_bytes(),
            CLEAN.replace('\n', "\r").into_bytes(),
        ] {
            let (config, unknown) = read(&file).expect("it says the same");
            assert_eq!((config, unknown), (clean.clone(), vec![]), "{file:?}");
        }
        let windows = b"# Pontoon\n# f\xfcr K\xf6ln\n";
        let error = read(windows).expect_err("that is a Windows code page").to_string();
        assert!(error.contains("line 2: neither UTF-8"), "{error}");
    }

    #[test]
    fn numbers_and_switches_may_stand_in_quotes() {
        let quoted = "data-dir = 'd'\njoin-timeout-s = \"7\"\n[raft]\ntick-ms = ' 070 '\n\
                      [raftstore]\nhibernate-regions = \"false\"\n[server]\n\
                      labels = { zone = 'Köln' }\n";
        assert_eq!(read(quoted.as_bytes()).expect("valid"), read(CLEAN.as_bytes()).expect("valid"));
        let (config, _) = read(b"storage = { enable-ttl = 'true' }").expect("valid");
        assert_eq!(config.storage.api_version, ApiVersionName::V1Ttl);
    }

    #[test]
    fn a_file_error_is_one_line_that_names_the_setting() {
        for (text, line, named) in [
            ("[raft]\n\ntick-ms = \"x\"", "line 3: ", "raft.tick-ms"),
            ("[raft]\ntick-ms = 5.5", "line 2: ", "raft.tick-ms"),
            ("[storage]\napi-version = 3", "line 2: ", "storage.api-version"),
            ("server = { labels = { rack = 1 } }", "line 1: ", "server.labels.rack"),
            ("[raft]\nsafe-ts-interval = 20", "line 2: ", "raft.safe-ts-interval"),
            ("[storage]\nenable-ttl = 'yes'", "", "storage.enable-ttl"),
            ("[raft]\ntick-ms =\nx = 1", "line 2: ", "`tick-ms`"),
            ("cores = two", "line 1: the value of `cores`", "a text needs quotes"),
            ("[log]\n level=info # more", "line 2: the value of `level`", "a text needs quotes"),
            ("[raft]\ntick-ms\u{a0}= 50", "line 2: ", "no-break space"),
            ("```toml\n[raft]\n```", "line 1: ", "a fence of Markdown"),
            ("\u{1b}[1mcores\u{1b}[0m = 2", "line 1: ", "colour codes"),
            ("data-dir = “d”", "line 1: ", "typographic quotes"),
        ] {
            let error = error(text);
            assert!(error.contains(line) && error.contains(named), "{text}: {error}");
        }
    }
}
