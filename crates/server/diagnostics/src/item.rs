//! An item of `server_info`, and the forms in which Linux gives the figures for it.

use std::path::Path;

use proto::diagnosticspb::{ServerInfoItem, ServerInfoPair};

/// TiDB makes a row of each pair.
pub(crate) fn item<K: Into<String>>(
    tp: &str,
    name: &str,
    pairs: impl IntoIterator<Item = (K, String)>,
) -> ServerInfoItem {
    let pairs = pairs.into_iter().map(|(key, value)| ServerInfoPair { key: key.into(), value });
    ServerInfoItem { tp: tp.to_owned(), name: name.to_owned(), pairs: pairs.collect() }
}

/// The text of a file without the space around it; empty if the file cannot be read.
pub(crate) fn read(path: impl AsRef<Path>) -> String {
    base::may_wait();
    String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).trim().to_owned()
}

/// The values of the lines `NAME: VALUE` with this name.
pub(crate) fn values<'a>(text: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    let lines = text.lines().filter_map(|line| line.split_once(':'));
    lines.filter(move |(key, _)| key.trim() == name).map(|(_, value)| value.trim())
}

/// A part of a whole as a share of 1. The Dashboard drops a host whose share is no number.
pub(crate) fn share(part: u64, whole: u64) -> String {
    format!("{:.2}", part as f64 / whole.max(1) as f64)
}

/// The pairs of a disk or of memory, in bytes.
pub(crate) fn space(total: u64, free: u64) -> [(&'static str, String); 5] {
    let used = total.saturating_sub(free);
    [
        ("total", total.to_string()),
        ("used", used.to_string()),
        ("free", free.to_string()),
        ("used-percent", share(used, total)),
        ("free-percent", share(free, total)),
    ]
}
