//! The list of a backup's files, written when all files are there. Refuses an unencrypted backup
//! when a key is given (`--allow-plain`).
//!
//! Each line is JSON: what the backup is of; its scope; a line for each file; a line for each
//! piece; last the totals and the checksum of all lines before. So a list that was cut off is no
//! list. In an encrypted backup only the first line is plain.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use txn::ApiVersion;

use super::cipher::{Cipher, GivenKeys};
use super::file::{Listed, line};
use super::hex;
use super::rows::Sum;
use super::span::{Kind, Scope, Span};

/// The name of the list.
pub const MANIFEST: &str = "manifest.jsonl";

/// The format of new backups.
pub(crate) const FORMAT: u32 = 3;

/// Describes a backup and its source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The number of the format.
    pub format: u32,
    /// Name and version of the program.
    pub program: String,
    /// The backup's id: 16 hex digits, never reused.
    pub id: String,
    /// The cluster that was backed up.
    pub cluster_id: u64,
    /// `1`, `1ttl` or `2`.
    pub api_version: String,
    /// The backup has the transactions that were committed up to here.
    pub timestamp: u64,
    /// The backup before, if this backup has only the changes since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Since>,
    /// Tells the right key of an encrypted backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_check: Option<String>,
    /// A restore into the cluster was begun and not finished.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub half_restored: bool,
}

/// An earlier backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Since {
    /// The backup's id.
    pub id: String,
    /// Where the backup lay: a URL, or a path seen from the place of the later backup.
    pub place: String,
}

/// A key range and the sum of its rows, those in earlier backups included.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    #[serde(flatten)]
    pub(crate) span: Span,
    pub(crate) sum: Sum,
}

/// The table of contents of a backup. It is written last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The first line, which can be read alone.
    pub head: Head,
    /// The keys that the backup covers.
    pub scope: Scope,
    /// By kind and first key. No two overlap.
    pub files: Vec<Listed>,
    /// The scope without a gap, in order. Empty before format 3.
    pub pieces: Vec<Piece>,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Line {
    File(Listed),
    Piece { piece: Piece },
    Scope { scope: Scope },
}

/// The last line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Totals {
    files: u64,
    rows: u64,
    bytes: u64,
    #[serde(with = "hex::short")]
    crc32: u32,
}

/// Why a list is of no use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BadManifest {
    #[error("it is damaged or was cut off")]
    Damaged,
    #[error("it has format {0}, and this program knows formats up to {FORMAT}: use a newer one")]
    Newer(u64),
    #[error("it lists {0:?}, which cannot be a file of a backup")]
    Foreign(String),
    #[error("the backup is encrypted: --key-file names the key")]
    NoKey,
    #[error("wrong key: the backup is encrypted with another key")]
    WrongKey,
    #[error(
        "the backup is not encrypted, though a key is given, so it may have been replaced: \
         --allow-plain reads it all the same"
    )]
    Plain,
}

/// The version of the API as a manifest has it.
pub fn version_name(version: ApiVersion) -> &'static str {
    match version {
        ApiVersion::V1 => "1",
        ApiVersion::V1Ttl => "1ttl",
        ApiVersion::V2 => "2",
    }
}

impl Head {
    /// The first line of a list.
    pub(crate) fn decode(text: &[u8]) -> Result<Self, BadManifest> {
        let first = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
        let first: Value = serde_json::from_slice(first).map_err(|_| BadManifest::Damaged)?;
        if let Some(format) = first["format"].as_u64().filter(|format| *format > FORMAT.into()) {
            return Err(BadManifest::Newer(format));
        }
        let head: Self = serde_json::from_value(first).map_err(|_| BadManifest::Damaged)?;
        head.known_api().map(|_| head.clone()).ok_or(BadManifest::Damaged)
    }

    fn known_api(&self) -> Option<ApiVersion> {
        let all = [ApiVersion::V1, ApiVersion::V1Ttl, ApiVersion::V2];
        all.into_iter().find(|version| version_name(*version) == self.api_version)
    }

    pub(crate) fn api(&self) -> ApiVersion {
        self.known_api().expect("a head is decoded only with a known version")
    }

    /// The backup's key, from the one of `keys` that fits; `None` if the backup is plain.
    pub(crate) fn cipher(&self, keys: &GivenKeys) -> Result<Option<Cipher>, BadManifest> {
        let Some(check) = &self.key_check else {
            return if keys.refuses_plain() { Err(BadManifest::Plain) } else { Ok(None) };
        };
        let mut ciphers = keys.iter().map(|key| key.for_backup(&self.id, self.timestamp));
        let failure = keys.iter().next().map_or(BadManifest::NoKey, |_| BadManifest::WrongKey);
        ciphers.find(|cipher| cipher.check() == *check).map(Some).ok_or(failure)
    }
}

impl Manifest {
    /// The files with rows of clients.
    pub(crate) fn data_files(&self) -> impl Iterator<Item = &Listed> {
        self.files.iter().filter(|file| file.about.kind != Kind::Cluster)
    }

    /// The files that may have keys of the span.
    pub(crate) fn files_in(&self, span: &Span) -> &[Listed] {
        let range = span.range();
        let is_before =
            |file: &Listed| (file.about.kind, &file.about.last) < (span.kind, &span.start);
        let rest = &self.files[self.files.partition_point(is_before)..];
        &rest[..rest.partition_point(|file| file.about.kind == span.kind && file.touches(&range))]
    }

    /// The file's bytes: lines of JSON, with the totals and a checksum behind the entries.
    pub fn encode(&self, cipher: Option<&Cipher>) -> Bytes {
        let mut text = line(&self.head);
        let head = text.len();
        text.extend(line(&Line::Scope { scope: self.scope.clone() }));
        self.files.iter().for_each(|file| text.extend(line(file)));
        self.pieces.iter().for_each(|it| text.extend(line(&Line::Piece { piece: it.clone() })));
        text.extend(line(&self.totals(crc32fast::hash(&text))));
        if let Some(cipher) = cipher {
            let body = text.split_off(head);
            text.extend(cipher.seal(MANIFEST, &text, body.into()).concat());
        }
        text.into()
    }

    fn totals(&self, crc32: u32) -> Totals {
        let total = |of: fn(&Listed) -> u64| self.files.iter().map(of).fold(0, u64::wrapping_add);
        let (rows, bytes) = (total(|file| file.about.rows), total(|file| file.about.bytes));
        Totals { files: self.files.len() as u64, rows, bytes, crc32 }
    }

    pub(crate) fn decode(text: &Bytes, cipher: Option<&Cipher>) -> Result<Self, BadManifest> {
        let head = Head::decode(text)?;
        let first = text.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
        let body = match cipher {
            Some(cipher) => cipher.open(MANIFEST, text.clone(), first.len()),
            None => Some(text.slice(first.len()..)),
        };
        let manifest = body.and_then(|body| Self::of_lines(head, first, &body));
        let manifest = manifest.ok_or(BadManifest::Damaged)?;
        if let Some(file) = manifest.files.iter().find(|file| !file.is_sound()) {
            return Err(BadManifest::Foreign(file.name.clone()));
        }
        if manifest.is_in_order() { Ok(manifest) } else { Err(BadManifest::Damaged) }
    }

    fn of_lines(head: Head, first: &[u8], body: &[u8]) -> Option<Self> {
        let mut lines = body.split_inclusive(|byte| *byte == b'\n');
        let last = lines.next_back().filter(|last| last.ends_with(b"\n"))?;
        let mut crc32 = crc32fast::Hasher::new();
        crc32.update(first);
        crc32.update(&body[..body.len() - last.len()]);
        let scope = Scope::all(head.api());
        let mut manifest = Self { head, scope, files: Vec::new(), pieces: Vec::new() };
        for line in lines {
            match serde_json::from_slice(line).ok()? {
                Line::File(file) => manifest.files.push(file),
                Line::Piece { piece } => manifest.pieces.push(piece),
                Line::Scope { scope } => manifest.scope = scope,
            }
        }
        let totals: Totals = serde_json::from_slice(last).ok()?;
        (totals == manifest.totals(crc32.finalize())).then_some(manifest)
    }

    /// Whether files and pieces are as their fields say.
    pub(crate) fn is_in_order(&self) -> bool {
        let is_before =
            |a: &Listed, b: &Listed| (a.about.kind, &a.about.last) < (b.about.kind, &b.about.first);
        let mut joined = Vec::<Span>::new();
        for Piece { span, .. } in &self.pieces {
            match joined.last_mut() {
                Some(last)
                    if last.kind == span.kind && !last.end.is_empty() && last.end == span.start =>
                {
                    last.end = span.end.clone();
                }
                _ => joined.push(span.clone()),
            }
        }
        let all = Scope::all(self.head.api());
        self.files.is_sorted_by(is_before)
            && self.scope.0.iter().all(|span| all.covers(span))
            && (self.head.format < FORMAT || joined == self.scope.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::rows::{Row, Rows};

    fn manifest() -> Manifest {
        let head = Head {
            format: FORMAT,
            program: "pontoon 0.1.0".to_owned(),
            id: "0123456789abcdef".to_owned(),
            cluster_id: u64::MAX,
            api_version: "1".to_owned(),
            timestamp: 469_000_000_000_000_000,
            since: Some(Since { id: "1".to_owned(), place: "../a".to_owned() }),
            key_check: None,
            half_restored: false,
        };
        let file = |(kind, key): (Kind, &str)| {
            let mut bytes = Vec::new();
            Row::deleted(key.as_bytes()).append_to(&mut bytes);
            Listed::make(format!("{key}.rows"), kind, Rows::appended(bytes), None).expect("a row").0
        };
        let scope = Scope::all(ApiVersion::V1);
        let sum = Sum::of(&Row::deleted(b"k"));
        let pieces = scope.0.iter().map(|span| Piece { span: span.clone(), sum }).collect();
        let files = [(Kind::Raw, "a"), (Kind::Raw, "c"), (Kind::Txn, "b")].map(file).into();
        Manifest { head, scope, files, pieces }
    }

    #[test]
    fn a_list_comes_back_and_no_changed_byte_is_missed() {
        for cipher in [None, Some(&Cipher("key".into()))] {
            let text = manifest().encode(cipher);
            assert_eq!(Manifest::decode(&text, cipher), Ok(manifest()));
            for at in 0..text.len() {
                let mut damaged = text.to_vec();
                damaged[at] ^= 1;
                assert!(Manifest::decode(&damaged.into(), cipher).is_err(), "byte {at}");
                let cut = Manifest::decode(&text.slice(..at), cipher);
                assert_eq!(cut, Err(BadManifest::Damaged), "cut at {at}");
            }
        }
    }

    #[test]
    fn a_list_with_a_gap_or_a_foreign_name_is_refused() {
        let changed = |change: fn(&mut Manifest)| {
            let mut manifest = manifest();
            change(&mut manifest);
            Manifest::decode(&manifest.encode(None), None).expect_err("it is not sound")
        };
        assert_eq!(changed(|it| drop(it.pieces.pop())), BadManifest::Damaged);
        assert_eq!(changed(|it| it.files.swap(0, 1)), BadManifest::Damaged);
        let foreign = changed(|it| it.files[0].name = "../a".to_owned());
        assert_eq!(foreign, BadManifest::Foreign("../a".to_owned()));
        assert_eq!(changed(|it| it.head.format = 4), BadManifest::Newer(4));
    }

    #[test]
    fn the_files_of_a_span_are_found() {
        let names = |kind, start: &'static str, end: &'static str| {
            let manifest = manifest();
            let files = manifest.files_in(&Span::new(kind, base::KeyRange::new(start, end)));
            files.iter().map(|file| &file.name[..1]).collect::<String>()
        };
        assert_eq!([names(Kind::Raw, "", ""), names(Kind::Txn, "", "")], ["ac", "b"]);
        assert_eq!([names(Kind::Raw, "a", "c"), names(Kind::Raw, "b", "d")], ["a", "c"]);
    }
}
