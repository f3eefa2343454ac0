//! Settings and flags from the environment: `gc.life-time` is `PONTOON_GC_LIFE_TIME`, and
//! `--data-dir` is `PONTOON_DATA_DIR`.
//!
//! As in a file, a misspelt name or an unknown name for protection fails the start, and any other
//! unknown name gives a warning.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};

use toml::{Table, Value};

use super::{file, unknown_keys};
use crate::{Config, Ignored, Setup, keys};

const PREFIX: &str = "PONTOON_";

/// Variables of the tools, and of this project's build and tests.
const NOT_FOR_NODES: &str = "ADDR COMMIT NODES OLD PASSWORD RELEASED SMALL_DISK SOAK_ISOLATED USER";

/// An unknown name of several words, among them one of these, asks for protection.
const PROTECTING_WORDS: &str = "SECURITY TLS SSL CA CERT CERTS CERTIFICATE ENCRYPTION";

const TLS_HINT: &str = "TLS is set by PONTOON_CA, PONTOON_CERT and PONTOON_KEY";

const ENCRYPTION_HINT: &str = "encryption is set in [security.encryption] of the configuration";

/// Names that other programs have for a flag.
const SYNONYMS: [(&str, &str); 15] = [
    ("BOOTSTRAP", "BOOTSTRAP_EXPECT"),
    ("DATA", "DATA_DIR"),
    ("DATA_PATH", "DATA_DIR"),
    ("INITIAL_CLUSTER", "JOIN"),
    ("PEERS", "JOIN"),
    ("SEEDS", "JOIN"),
    ("PD_ENDPOINTS", "JOIN"),
    ("ADDRESS", "ADDR"),
    ("ENDPOINTS", "ADDR"),
    ("CACERT", "CA"),
    ("CA_FILE", "CA"),
    ("CA_PATH", "CA"),
    ("CERT_FILE", "CERT"),
    ("CERT_PATH", "CERT"),
    ("KEY_FILE", "KEY"),
];

/// The variables whose names begin with `PONTOON_`. An empty variable counts as unset.
#[derive(Clone, Debug, Default)]
pub struct Variables(BTreeMap<String, OsString>);

impl FromIterator<(OsString, OsString)> for Variables {
    fn from_iter<All: IntoIterator<Item = (OsString, OsString)>>(all: All) -> Self {
        let own = all.into_iter().filter_map(|(name, value)| {
            let name = name.to_string_lossy().into_owned();
            // A file of variables from Windows leaves a carriage return on each value.
            let value = value.to_str().map_or_else(|| value.clone(), |text| text.trim().into());
            let is_own = Self::is_own(OsStr::new(&name)) && !is_service_link(&name, &value);
            (is_own && !value.is_empty()).then_some((name, value))
        });
        Self(own.collect())
    }
}

impl Variables {
    /// The variables of this process.
    pub fn of_process() -> Self {
        std::env::vars_os().collect()
    }

    /// Whether the name has Pontoon's prefix, in any case.
    pub fn is_own(name: &OsStr) -> bool {
        name.as_encoded_bytes().to_ascii_uppercase().starts_with(PREFIX.as_bytes())
    }

    /// The name of the variable for a flag without its dashes, or for a key with its sections.
    pub fn name(key: &str) -> String {
        format!("{PREFIX}{}", key.to_ascii_uppercase().replace(['.', '-'], "_"))
    }

    /// The value for a flag or a key.
    pub fn get(&self, key: &str) -> Option<&OsStr> {
        self.0.get(&Self::name(key)).map(OsString::as_os_str)
    }

    /// A line for each variable that seems to be meant for one of the `flags`, and is misspelt.
    pub fn misspelt(&self, flags: &[&str]) -> Vec<String> {
        let known: Vec<_> = flags.iter().map(|flag| Self::name(flag)).collect();
        let of_tls = |name: &str| {
            let asks = ["TLS_", "SSL_"].iter().any(|it| name[PREFIX.len()..].starts_with(it));
            asks.then(|| format!("{name} is no setting: {TLS_HINT}"))
        };
        let lines = self.unknown(&known).map(|name| misspelling(name, &known).or(of_tls(name)));
        lines.flatten().collect()
    }

    fn unknown<'a>(&'a self, known: &'a [String]) -> impl Iterator<Item = &'a String> {
        self.0.keys().filter(|name| !known.contains(name))
    }

    /// The settings of a file's `text` with the variables put over them. The variables of the
    /// `flags` are left to the caller. An error begins with the variable's name.
    pub(crate) fn over(&self, text: &str, flags: &[&str]) -> Result<Setup, String> {
        let mut setup = Setup::from_text(text)?;
        let mut given: Table = toml::from_str(text).map_err(|error| error.message().to_owned())?;
        let mut known: Vec<_> = flags.iter().map(|flag| Self::name(flag)).collect();
        for key in file::own_keys() {
            let name = Self::name(&key);
            if let Some(value) = self.get(&key).filter(|_| !known.contains(&name)) {
                let put = put(&mut given, &key, value);
                setup = put.map_err(|cause| format!("{name}: {cause}"))?;
            }
            known.push(name);
        }
        for name in self.unknown(&known) {
            setup.ignored.extend(stray(name, &known)?);
        }
        Ok(setup)
    }
}

/// Sets a key, and reads the result as a file.
fn put(given: &mut Table, key: &str, value: &OsStr) -> Result<Setup, String> {
    let text = value.to_str().ok_or("the value is not UTF-8")?;
    let value = match keys::get(&Config::all_keys(), key) {
        Some(Value::Array(_)) => text.split(',').map(str::trim).collect::<Vec<_>>().into(),
        _ => text.into(),
    };
    let (sections, name) = key.rsplit_once('.').unwrap_or(("", key));
    let mut table = &mut *given;
    for section in sections.split_terminator('.') {
        let inner = table.entry(section).or_insert_with(|| Table::new().into()).as_table_mut();
        table = inner.ok_or_else(|| format!("{section} is no section in the file"))?;
    }
    table.insert(name.to_owned(), value);
    // The lines are those of a text that the user has never seen.
    Setup::from_text(&given.to_string()).map_err(|cause| match cause.split_once(": ") {
        Some((line, rest)) if line.starts_with("line ") => rest.to_owned(),
        _ => cause,
    })
}

/// The warning for an unknown variable, if it needs one.
fn stray(name: &str, known: &[String]) -> Result<Option<Ignored>, String> {
    let short = &name[PREFIX.len()..];
    if NOT_FOR_NODES.split(' ').any(|other| other == short) {
        return Ok(None);
    }
    if let Some(line) = misspelling(name, known) {
        return Err(line);
    }
    // Without its list, a node would found a cluster of its own.
    if short.split('_').any(|word| word == "JOIN") {
        return Err(format!("{name} is no setting: did you mean {PREFIX}JOIN?"));
    }
    let protects = short.split('_').any(|word| PROTECTING_WORDS.split(' ').any(|it| it == word));
    let hint = match protects {
        _ if short.contains("ENCRYPT") || short.contains("MASTER_KEY") => ENCRYPTION_HINT,
        true => TLS_HINT,
        false => "no flag or setting has this variable",
    };
    if protects && short.contains('_') {
        return Err(format!("{name} is no setting: {hint}"));
    }
    Ok(Some(Ignored { key: name.to_owned(), hint: hint.to_owned() }))
}

fn misspelling(name: &str, known: &[String]) -> Option<String> {
    let short = name[PREFIX.len()..].to_ascii_uppercase();
    let synonym = SYNONYMS.iter().find(|(other, _)| *other == short);
    let given = unknown_keys::squeezed(synonym.map_or(&short[..], |(_, own)| own));
    let squeezed = |known: &str| unknown_keys::squeezed(&known[PREFIX.len()..]);
    let is_meant = |known: &&String| match squeezed(known) {
        // Any two letters are near two other letters.
        known if known.len() <= 2 => known == given,
        known => unknown_keys::is_near(&given, &known),
    };
    let meant =
        known.iter().filter(is_meant).min_by_key(|it| unknown_keys::slips(&given, &squeezed(it)));
    meant.map(|meant| format!("{name} is no setting: did you mean {meant}?"))
}

/// Kubernetes gives each pod these variables for every service whose name begins with `pontoon`:
/// `_SERVICE_HOST`, `_SERVICE_PORT`, `_SERVICE_PORT_GRPC`, `_PORT`, `_PORT_2379_TCP_ADDR`.
fn is_service_link(name: &str, value: &OsStr) -> bool {
    let is_numbered = |(at, word): (usize, &str)| {
        name[at + word.len()..].starts_with(|letter: char| letter.is_ascii_digit())
    };
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.match_indices("_PORT_").any(is_numbered)
        || (name.ends_with("_PORT") && value.to_string_lossy().contains("://"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLAGS: [&str; 4] = ["join", "data-dir", "ca", "cert"];

    /// `pairs` are `NAME=VALUE`, with spaces between them.
    fn over(text: &str, pairs: &str) -> Result<Setup, String> {
        let pairs = pairs.split(' ').filter_map(|pair| pair.split_once('='));
        let variables: Variables = pairs.map(|(name, it)| (name.into(), it.into())).collect();
        variables.over(text, &FLAGS)
    }

    #[test]
    fn variables_override_the_file_and_keep_its_other_keys() {
        let setup = over(
            "join-timeout-s = 7\nlease = 3\n[raft]\ntick-ms = 70\nelection-ticks = 20",
            "PONTOON_RAFT_TICK_MS=80\r PONTOON_JOIN_TIMEOUT_S= PONTOON_GC_LIFE_TIME=never \
             PONTOON_RAFTSTORE_HIBERNATE_REGIONS=false PONTOON_SECURITY_CERT_ALLOWED_CN=a,b \
             PONTOON_SERVER_LABELS=zone=\"a\"[x] PONTOON_REPLICATION_MAX_REPLICAS=5",
        )
        .unwrap();
        let config = &setup.config;
        assert_eq!((config.raft.tick_ms, config.raft.election_ticks), (80, 20));
        assert_eq!((config.join_timeout_s, config.raftstore.hibernate_regions), (7, false));
        assert_eq!(config.gc.life_time, Some(crate::GcLifeTime::Never));
        assert_eq!(config.security.cert_allowed_cn, ["a", "b"]);
        assert_eq!(config.server.labels["zone"], "\"a\"[x]");
        assert_eq!(setup.cluster_settings(), [("replication.max-replicas", "5")]);
        assert!(matches!(setup.ignored(), [ignored] if ignored.key == "lease"));
    }

    #[test]
    fn every_key_takes_its_value_from_a_variable() {
        for (key, value) in keys::leaves(&Config::all_keys()) {
            let pair = format!("{}={}", Variables::name(&key), keys::text(value));
            assert_eq!(over("", &pair).expect(&pair).ignored(), [], "{pair}");
        }
    }

    #[test]
    fn a_wrong_name_or_value_is_named() {
        for (pair, said) in [
            ("PONTOON_JION=a:1", "did you mean PONTOON_JOIN?"),
            ("PONTOON_JOIN_ADDR=a:1", "did you mean PONTOON_JOIN?"),
            ("PONTOON_PEERS=a:1", "did you mean PONTOON_JOIN?"),
            ("PONTOON_DATA=d", "did you mean PONTOON_DATA_DIR?"),
            ("pontoon_join=a:1", "did you mean PONTOON_JOIN?"),
            ("PONTOON_DATADIR=d", "did you mean PONTOON_DATA_DIR?"),
            ("PONTOON_GC_LIFETIME=1h", "did you mean PONTOON_GC_LIFE_TIME?"),
            ("PONTOON_CACERT=f", "did you mean PONTOON_CA?"),
            ("PONTOON_TLS_CERT=f", "TLS is set by"),
            ("PONTOON_DATA_ENCRYPTION_METHOD=aes256-ctr", "[security.encryption]"),
            ("PONTOON_RAFT_TICK_MS=soon", "raft.tick-ms"),
        ] {
            let error = over("", pair).expect_err(pair);
            let (name, _) = pair.split_once('=').unwrap();
            assert!(error.starts_with(name) && error.contains(said), "{error}");
            assert!(!error.contains("line"), "{error}");
        }
    }

    #[test]
    fn variables_of_others_break_no_start() {
        let of_kubernetes = "PONTOON_SERVICE_HOST=10.0.0.1 PONTOON_SERVICE_PORT=2379 \
            PONTOON_SERVICE_PORT_TLS=2379 PONTOON_PORT=tcp://10.0.0.1:2379 \
            PONTOON_PORT_2379_TCP_ADDR=10.0.0.1 PONTOON_CERT_SERVICE_HOST=10.0.0.2 \
            PONTOON_ADDR=a:1 PONTOON_NODES=3 PONTOON=program";
        assert_eq!(over("", of_kubernetes).unwrap().ignored(), []);
        let setup = over("", "PONTOON_PORT=2379 PONTOON_CI=1 PONTOON_TLS=folder").unwrap();
        let warned: Vec<_> = setup.ignored().iter().map(|ignored| &ignored.key[..]).collect();
        assert_eq!(warned, ["PONTOON_CI", "PONTOON_PORT", "PONTOON_TLS"]);
    }
}
