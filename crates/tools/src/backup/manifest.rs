//! The list of a backup's files, written when all of them are there.
//!
//! Each line is JSON: first what the backup is of, then one line a file, then how many there were
//! and the checksum of all lines before. So a list that was cut off is no list.

use client::ApiVersion;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::files::{About, checksum, line};

/// The name of the list.
pub(super) const NAME: &str = "manifest.jsonl";

/// The number of lists that go on from another backup. A program that knows only whole ones does
/// not take such a list for one.
pub(super) const FORMAT_SINCE: u32 = 2;

/// Describes a backup and its source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) format: u32,
    /// Name and version of the program.
    pub(super) program: String,
    /// The backup's id: 16 hex digits, never reused.
    pub(super) id: String,
    pub(super) cluster_id: u64,
    /// `1`, `1ttl` or `2`.
    pub(super) api_version: String,
    /// All transactions that were committed up to here are in it.
    pub(super) timestamp: u64,
    /// The backup before, if only what changed since is in this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) since: Option<Since>,
}

/// An earlier backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Since {
    /// The backup's id.
    pub(super) id: String,
    /// Where it lay: a URL, or a path seen from the folder of the later one.
    pub(super) place: String,
}

/// A file and a description of its contents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Listed {
    pub(super) name: String,
    #[serde(flatten)]
    pub(super) about: About,
}

/// The list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Manifest {
    pub(super) head: Head,
    /// By kind and first key.
    pub(super) files: Vec<Listed>,
}

/// The last line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Sum {
    files: u64,
    rows: u64,
    bytes: u64,
    #[serde(with = "checksum")]
    crc32: u32,
}

/// Why a list is of no use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum BadManifest {
    #[error("it is damaged or was cut off")]
    Damaged,
    #[error(
        "it has format {0}, and this program knows formats up to {FORMAT_SINCE}: use a newer one"
    )]
    Newer(u64),
}

impl Manifest {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut text = line(&self.head);
        self.files.iter().for_each(|file| text.extend(line(file)));
        let sum = self.sum(&text);
        text.extend(line(&sum));
        text
    }

    fn sum(&self, lines: &[u8]) -> Sum {
        let total = |of: fn(&About) -> u64| self.files.iter().map(|file| of(&file.about)).sum();
        Sum {
            files: self.files.len() as u64,
            rows: total(|about| about.rows),
            bytes: total(|about| about.bytes),
            crc32: crc32fast::hash(lines),
        }
    }

    pub(super) fn decode(text: &[u8]) -> Result<Self, BadManifest> {
        let damaged = BadManifest::Damaged;
        let mut lines: Vec<&[u8]> = text.split_inclusive(|byte| *byte == b'\n').collect();
        let first: Value =
            lines.first().and_then(|line| serde_json::from_slice(line).ok()).ok_or(damaged)?;
        if let Some(format) =
            first["format"].as_u64().filter(|format| *format > FORMAT_SINCE.into())
        {
            return Err(BadManifest::Newer(format));
        }
        let head = serde_json::from_value(first).map_err(|_| damaged)?;
        let last = lines.pop().filter(|last| last.ends_with(b"\n")).ok_or(damaged)?;
        let files = lines.iter().skip(1).map(|line| serde_json::from_slice(line));
        let files = files.collect::<Result<_, _>>().map_err(|_| damaged)?;
        let manifest = Self { head, files };
        let above = &text[..text.len() - last.len()];
        let sum = serde_json::from_slice::<Sum>(last).map_err(|_| damaged)?;
        if sum == manifest.sum(above) { Ok(manifest) } else { Err(damaged) }
    }
}

/// The version of the API as a manifest has it.
pub(super) fn version_name(version: ApiVersion) -> &'static str {
    match version {
        ApiVersion::V1 => "1",
        ApiVersion::V1Ttl => "1ttl",
        ApiVersion::V2 => "2",
    }
}

#[cfg(test)]
mod tests {
    use super::super::files::{FORMAT, Kind};
    use super::*;

    fn manifest() -> Manifest {
        let head = Head {
            format: FORMAT,
            program: "pontoon 0.1.0".to_owned(),
            id: "0123456789abcdef".to_owned(),
            cluster_id: u64::MAX,
            api_version: "1".to_owned(),
            timestamp: 469_000_000_000_000_000,
            since: None,
        };
        let about = |kind, first: &'static str| About {
            format: FORMAT,
            kind,
            first: first.into(),
            last: "z".into(),
            rows: 3,
            bytes: 80,
            crc32: 0xabc,
        };
        let file = |name: &str, about| Listed { name: name.to_owned(), about };
        let files = [
            file("raw-000001.rows", about(Kind::Raw, "a")),
            file("txn-000002.rows", about(Kind::Txn, "")),
        ];
        Manifest { head, files: files.into() }
    }

    #[test]
    fn a_list_comes_back_and_no_changed_byte_is_missed() {
        let text = manifest().encode();
        assert_eq!(Manifest::decode(&text), Ok(manifest()));
        for at in 0..text.len() {
            let mut damaged = text.clone();
            damaged[at] ^= 1;
            assert!(Manifest::decode(&damaged).is_err(), "byte {at}");
            assert_eq!(Manifest::decode(&text[..at]), Err(BadManifest::Damaged), "cut at {at}");
        }
        let since = Some(Since { id: "1".to_owned(), place: "../a".to_owned() });
        let head = Head { format: FORMAT_SINCE, since, ..manifest().head };
        let later = Manifest { head, ..manifest() };
        assert_eq!(Manifest::decode(&later.encode()), Ok(later));
        let none = Manifest { files: Vec::new(), ..manifest() };
        assert_eq!(Manifest::decode(&none.encode()), Ok(none), "an empty cluster");
    }

    #[test]
    fn a_newer_format_is_named() {
        let text = b"{\"format\":3,\"whatever\":[]}\n\x00\x01";
        assert_eq!(Manifest::decode(text), Err(BadManifest::Newer(3)));
    }
}
