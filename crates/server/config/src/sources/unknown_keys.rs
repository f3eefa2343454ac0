//! Keys that no setting has. Most belong to TiKV or PD and have no equivalent; others are misspelt,
//! or stand in the wrong section.
//!
//! Invariant: a stray key that may be meant to protect data or to decide their place fails the
//! start. A warning would leave a node that serves plain text, or founds a cluster of its own.

use toml::{Table, Value};

use crate::keys;

/// The keys for the protection and the place of data, each with likely synonyms.
const GUARDED: [(&str, &[&str]); 19] = [
    ("data-dir", &["dir", "path", "store", "data", "datapath", "datafolder", "datadirectory"]),
    ("join", &["peers", "seeds", "members", "pd"]),
    ("pd.endpoints", &[]),
    ("security.ca-path", &["ca", "cacert", "cafile"]),
    ("security.cacert-path", &[]),
    ("security.cert-path", &["cert", "certfile"]),
    ("security.key-path", &["key", "keyfile", "privatekey"]),
    ("security.cert-allowed-cn", &[]),
    ("security.cert-allowed-san", &[]),
    ("security.client-cert-optional", &[]),
    ("security.join-login-path", &[]),
    ("security.redact-info-log", &[]),
    ("storage.api-version", &[]),
    ("storage.enable-ttl", &[]),
    ("gc.life-time", &["gclifetime"]),
    ("server.labels", &[]),
    ("replication.max-replicas", &["replicas"]),
    ("replication.location-labels", &[]),
    ("replication.isolation-level", &[]),
];

/// A stray key with one of these words asks for protection.
const PROTECTING_WORDS: [&str; 9] =
    ["security", "tls", "ssl", "ca", "cacert", "cert", "certificate", "encryption", "password"];

/// Sections of TiKV and PD whose many keys are not taken for misspellings.
const FOREIGN_SECTIONS: &str = "backup causal-ts cdc controller coprocessor-v2 dashboard import \
    in-memory-engine keyspace label-property log-backup memory metric micro-service \
    pessimistic-txn quota raft-engine raftdb readpool replication-mode resolved-ts \
    resource-control resource-metering rocksdb security";

const ONE_FOLDER: &str = "all files of a node lie in data-dir";
const ONE_PORT: &str = "one port carries all services";
const STDERR: &str = "the log goes to standard error";

/// Keys of TiKV and PD without an equivalent, whose absence a user would notice.
const REMARKS: [(&str, &str); 13] = [
    ("raftstore.raftdb-path", ONE_FOLDER),
    ("raft-engine.dir", ONE_FOLDER),
    ("rocksdb.wal-dir", ONE_FOLDER),
    ("raftdb.wal-dir", ONE_FOLDER),
    ("raftstore.capacity", "a store may fill its whole disk, except for storage.reserve-mib"),
    ("server.status-addr", "one port carries all services; status-listen opens one for probes"),
    ("server.advertise-status-addr", ONE_PORT),
    ("peer-urls", ONE_PORT),
    ("advertise-peer-urls", ONE_PORT),
    ("log-file", STDERR),
    ("log.file.filename", STDERR),
    ("slow-log-file", STDERR),
    ("force-new-cluster", "pontoon ctl recover goes on without a majority"),
];

/// The keys of `given` that are not among the `known`, each with a hint or an empty text. A section
/// without any known key is named once.
pub(crate) fn judge(given: &Table, known: &[String]) -> Result<Vec<(String, String)>, String> {
    let mut strays = Vec::new();
    for (key, value) in keys::leaves(given) {
        if known.contains(&key) {
            continue;
        }
        let is_in_use = !keys::is_empty(value) && *value != Value::Boolean(false);
        let guard = guard(&key);
        if let Some(hint) = guard.as_ref().filter(|_| is_in_use) {
            return Err(format!("{key} is no setting: {hint}"));
        }
        // The labels are the user's own, and `protection` judges the other section.
        if is_label(&key) || key.starts_with("security.") {
            continue;
        }
        let remark = REMARKS.iter().find(|(known, _)| *known == key && is_in_use);
        let remark = remark.map(|(_, remark)| (*remark).to_owned());
        let stray = match guard.or(remark).or_else(|| nearest(&key, known).map(did_you_mean)) {
            Some(hint) => (key, hint),
            None => (unknown_part(&key, known).to_owned(), String::new()),
        };
        if !strays.contains(&stray) {
            strays.push(stray);
        }
    }
    Ok(strays)
}

/// A hint, if the key may be meant to protect data or to decide their place.
fn guard(key: &str) -> Option<String> {
    let name = squeezed(name_of(key));
    // Lines that are appended to a file land in its last section, whichever that is.
    let is_strict = is_foreign(key) || is_label(key);
    let is_meant = |(known, other_names): &&(&str, &[&str])| match is_strict {
        true if key.strip_suffix(name_of(key)) == Some("security.") => {
            is_near(&name, &squeezed(name_of(known)))
        }
        true => name == squeezed(name_of(known)),
        false => resembles(key, known) || other_names.contains(&&name[..]),
    };
    // Labels are a table, so the slip is in the name of the section.
    let is_table = |name: &str| is_near(&squeezed(name), "labels");
    if !is_strict && key.rsplit('.').nth(1).is_some_and(is_table) {
        return Some(did_you_mean("server.labels"));
    }
    let meant = GUARDED.iter().filter(is_meant).map(|(known, _)| *known);
    if let Some(meant) = meant.min_by_key(|known| distance(key, known)) {
        return Some(did_you_mean(meant));
    }
    let is_protecting = |word: &str| {
        let word = word.to_ascii_lowercase();
        PROTECTING_WORDS.contains(&&word[..]) || is_near(&word, "security")
    };
    let asks = match is_strict {
        true => name == "dataencryptionmethod" && !key.starts_with("security."),
        false => key.split(|letter: char| !letter.is_ascii_alphanumeric()).any(is_protecting),
    };
    let place = match key.to_ascii_lowercase().contains("encryption") {
        true => "encryption is set in [security.encryption]",
        false => "protection is set in [security], by ca-path, cert-path and key-path",
    };
    asks.then(|| place.to_owned())
}

fn nearest<'a>(key: &str, known: &'a [String]) -> Option<&'a str> {
    // Short names such as `capacity` and `level` occur in many sections.
    let is_telling = |known: &str| !known.contains('.') || name_of(known).contains('-');
    let is_meant = |known: &&str| match is_foreign(key) {
        true => !known.contains('.') && squeezed(name_of(key)) == squeezed(known),
        false if is_telling(known) => resembles(key, known),
        false => is_near(&squeezed(key), &squeezed(known)),
    };
    known.iter().map(String::as_str).filter(is_meant).min_by_key(|known| distance(key, known))
}

fn resembles(key: &str, known: &str) -> bool {
    squeezed(key) == squeezed(known) || is_near(&squeezed(name_of(key)), &squeezed(name_of(known)))
}

/// One slip in a short name, or two in a long name.
pub(crate) fn is_near(name: &str, known: &str) -> bool {
    let most = if known.len() < 10 { 1 } else { 2 };
    name.len().abs_diff(known.len()) <= most && slips(name, known) <= most
}

/// The letters that must be added, dropped, changed or swapped to make `a` into `b`.
pub(crate) fn slips(a: &str, b: &str) -> usize {
    let (a, b) = (a.as_bytes(), b.as_bytes());
    // `rows[i][j]` is the result for the first `i` letters of `a` and the first `j` of `b`.
    let mut rows = vec![(0..=b.len()).collect::<Vec<_>>()];
    for i in 0..a.len() {
        let mut row = vec![i + 1];
        for j in 0..b.len() {
            let changed = rows[i][j] + usize::from(a[i] != b[j]);
            let is_swap = i > 0 && j > 0 && a[i] == b[j - 1] && a[i - 1] == b[j];
            let swapped = if is_swap { rows[i - 1][j - 1] + 1 } else { changed };
            row.push(changed.min(swapped).min(row[j] + 1).min(rows[i][j + 1] + 1));
        }
        rows.push(row);
    }
    rows[a.len()][b.len()]
}

/// The names count before the sections.
fn distance(key: &str, known: &str) -> (usize, usize) {
    let between = |a: &str, b: &str| slips(&squeezed(a), &squeezed(b));
    (between(name_of(key), name_of(known)), between(key, known))
}

fn did_you_mean(key: &str) -> String {
    match key.rsplit_once('.') {
        Some((section, name)) => format!("did you mean {name} in [{section}]?"),
        None => format!("did you mean {key}, above the first section?"),
    }
}

fn is_foreign(key: &str) -> bool {
    let section = key.split_once('.').map(|(section, _)| section);
    FOREIGN_SECTIONS.split_whitespace().any(|foreign| Some(foreign) == section)
}

fn is_label(key: &str) -> bool {
    key.starts_with("server.labels.") || key.starts_with("labels.")
}

fn name_of(key: &str) -> &str {
    key.rsplit('.').next().unwrap_or(key)
}

/// Small letters and digits only.
pub(crate) fn squeezed(text: &str) -> String {
    text.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect()
}

/// The key up to its first section in which no key is known.
fn unknown_part<'a>(key: &'a str, known: &[String]) -> &'a str {
    let mut sections = key.match_indices('.').map(|(at, _)| at);
    let is_unknown = |at: &usize| !known.iter().any(|known| known.starts_with(&key[..=*at]));
    sections.find(is_unknown).map_or(key, |at| &key[..at])
}
