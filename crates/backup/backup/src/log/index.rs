//! The index of a segment: BR's `Metadata`, and behind that a tail with what only Pontoon reads.
//!
//! BR takes the timestamps in an index's name for bounds. Here they are the segment's very span, so
//! a listing shows every gap.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;

use base::{TimeStamp, codec};
use bytes::{Buf, Bytes};
use external::Storage;
use prost::Message;
use proto::backup::{DataFileGroup, DataFileInfo, MetaVersion, Metadata};
use proto::pontoonpb::IndexTail;
use sha2::{Digest, Sha256};
use storage::engine::Cf;
use txn::mvcc::{Write, WriteKind, split_versioned};
use xxhash_rust::xxh3::xxh3_64;

use super::keys::{LogKey, LogKeys};
use crate::BackupError;
use crate::destination::Destination;

/// The folder of the indexes, within a log.
pub(super) const INDEXES: &str = "v1/backupmeta";

/// An index or a part is read into memory. A part has one transaction at least.
const BYTES_MAX: u64 = 4 << 30;

/// BR's flags in a name: no part has keys of schemas; there is no part at all.
const NO_SCHEMAS: u64 = 1;
const NO_PARTS: u64 = 2;

/// The facts in the name of an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IndexName {
    /// The span begins above this timestamp, ...
    pub after: TimeStamp,
    /// ... and ends with this one.
    pub until: TimeStamp,
    pub(super) store: u64,
    least_start_ts: u64,
    flags: u64,
}

impl IndexName {
    /// `None` for any other file, such as an index of TiKV's.
    pub(super) fn parse(name: &str) -> Option<Self> {
        let number = |at: usize| u64::from_str_radix(name.get(at..at + 16)?, 16).ok();
        let (until, after) = (TimeStamp(number(0)?), TimeStamp(number(51)?.checked_sub(1)?));
        let parsed = Self {
            after,
            until,
            store: number(16)?,
            least_start_ts: number(34)?,
            flags: number(85)?,
        };
        (after < until && parsed.to_string() == name).then_some(parsed)
    }

    /// The path within the log.
    pub fn path(&self) -> String {
        format!("{INDEXES}/{self}")
    }

    /// Whether an object may have keys of TiDB's schemas.
    pub(super) fn has_schemas(&self) -> bool {
        self.flags == 0
    }

    /// The name of an empty index of a span, for tests.
    pub fn of_span((after, until): (u64, u64)) -> Self {
        Index::new(1, vec![], IndexTail { after, until, ..<_>::default() }, None).name()
    }

    /// Whether nothing has happened in the span.
    pub fn is_blank(&self) -> bool {
        self.flags & NO_PARTS != 0
    }
}

impl fmt::Display for IndexName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { store, least_start_ts: start, flags, .. } = self;
        let (first, until) = (self.after.0 + 1, self.until.0);
        write!(
            f,
            "{until:016X}{store:016X}-d{start:016X}l{first:016X}u{until:016X}p{flags:016X}.meta"
        )
    }
}

/// The change of a key in a segment.
#[derive(Clone)]
pub struct LoggedChange {
    pub(crate) commit_ts: TimeStamp,
    pub(crate) key: Bytes,
    /// None for a deletion.
    pub value: Option<Bytes>,
}

/// The list of a segment's parts. A segment exists once its index does.
pub struct Index {
    /// What BR reads.
    pub metadata: Metadata,
    /// What only Pontoon reads.
    pub tail: IndexTail,
}

impl Index {
    /// The index of parts that `store` wrote, sealed with `key` if there is one.
    pub fn new(
        store: u64,
        file_groups: Vec<DataFileGroup>,
        tail: IndexTail,
        key: Option<&LogKey>,
    ) -> Self {
        let metadata = Metadata {
            store_id: store as i64,
            resolved_ts: tail.after,
            min_ts: file_groups.iter().map(|group| group.min_ts).min().unwrap_or(0),
            max_ts: file_groups.iter().map(|group| group.max_ts).max().unwrap_or(0),
            meta_version: MetaVersion::V2.into(),
            file_groups,
            ..Metadata::default()
        };
        let mut index = Self { metadata, tail };
        index.tail.seal = key.map(|key| key.sign(&index.encode())).unwrap_or_default();
        index.tail.checksum = xxh3_64(&index.encode());
        index
    }

    pub(super) fn encode(&self) -> Bytes {
        [self.metadata.encode_to_vec(), self.tail.encode_to_vec()].concat().into()
    }

    fn parts(&self) -> impl Iterator<Item = &DataFileInfo> {
        self.metadata.file_groups.iter().flat_map(|group| &group.data_files_info)
    }

    /// The name under which the index is stored, which tells its span.
    pub fn name(&self) -> IndexName {
        let IndexTail { after, until, .. } = self.tail;
        let has_notes = !self.tail.deletions.is_empty() || !self.tail.doubts.is_empty();
        let flags = match self.parts().any(|part| part.is_meta) {
            true => 0,
            false if self.metadata.file_groups.is_empty() && !has_notes => NO_PARTS,
            false => NO_SCHEMAS,
        };
        let least_start_ts =
            self.parts().map(|it| it.min_begin_ts_in_default_cf).fold(after + 1, u64::min);
        let (after, until, store) =
            (TimeStamp(after), TimeStamp(until), self.metadata.store_id as u64);
        IndexName { after, until, store, least_start_ts, flags }
    }

    /// Reads an index of the log at `log`.
    pub async fn read(log: &Destination, name: IndexName) -> Result<Self, BackupError> {
        let path = name.path();
        let failed = |why: &dyn fmt::Display| log.failed(format_args!("{path}: {why}"));
        let bytes = log.whole(&path, BYTES_MAX).await.map_err(|why| failed(&why))?;
        let decoded = Metadata::decode(bytes.clone()).ok().zip(IndexTail::decode(bytes).ok());
        let sound = decoded.and_then(|(metadata, tail)| {
            let (checksum, tail) = (tail.checksum, IndexTail { checksum: 0, ..tail });
            let index = Self { metadata, tail };
            (xxh3_64(&index.encode()) == checksum && index.name() == name).then_some(index)
        });
        sound.ok_or_else(|| failed(&"it is damaged"))
    }

    /// Fails if the index has a seal that none of the keys made, or lacks a seal that is required.
    pub fn check_seal(&self, log: &Destination, keys: &LogKeys) -> Result<(), BackupError> {
        let tail = IndexTail { seal: Bytes::new(), checksum: 0, ..self.tail.clone() };
        let signed = [self.metadata.encode_to_vec(), tail.encode_to_vec()].concat();
        let why = match self.tail.seal.is_empty() {
            true if keys.refuses_plain => {
                "it has no seal of a key, though a key is given, so it may have been replaced: \
                 --allow-plain reads it all the same"
            }
            false if keys.keys.iter().all(|key| key.sign(&signed) != self.tail.seal) => {
                "it is encrypted, and no --key-file has its key, or it was changed"
            }
            _ => return Ok(()),
        };
        Err(log.failed(format_args!("{}: {why}", self.name().path())))
    }

    /// About the memory that the segment takes when it is read.
    pub fn bytes(&self) -> usize {
        let parts = self.parts().map(|part| part.length.min(BYTES_MAX)).sum::<u64>();
        parts as usize + self.metadata.encoded_len() + self.tail.encoded_len()
    }

    /// The changes within `times`, and perhaps others, in the order of their timestamps. Each of
    /// `keys` is tried. Damage to the other parts of a merged segment does no harm.
    pub async fn changes(
        &self,
        log: &Destination,
        keys: &LogKeys,
        times: &RangeInclusive<TimeStamp>,
    ) -> Result<Vec<LoggedChange>, BackupError> {
        self.check_seal(log, keys)?;
        let has_commits = |part: &&DataFileInfo| {
            part.cf == Cf::Write.name()
                && part.min_ts <= times.end().0
                && part.max_ts >= times.start().0
        };
        // A long value was flushed with its commit, and the parts of a flush share this timestamp.
        let flushes: BTreeSet<_> =
            self.parts().filter(has_commits).map(|it| it.resolved_ts).collect();
        let mut changes = Vec::new();
        for group in &self.metadata.file_groups {
            let mut parts = group.data_files_info.clone();
            parts.retain(|part| flushes.contains(&part.resolved_ts));
            if parts.is_empty() {
                continue;
            }
            let (object, keys) = (object_of(log, group).await?, keys.keys.clone());
            let read = log.runtime.block(move || changes_of(&object, &parts, &keys)).await;
            let failed = |why| log.failed(format_args!("{}: {why}", group.path));
            changes.extend(read.unwrap_or(Err("the program stops")).map_err(failed)?);
        }
        changes.sort_by_key(|change| change.commit_ts);
        Ok(changes)
    }
}

/// The bytes of a group's object, unchecked.
pub async fn object_of(log: &Destination, group: &DataFileGroup) -> Result<Bytes, BackupError> {
    let object = log.patient().get(&group.path, 0..group.length.max(1)).await;
    Ok(object.map_err(|why| log.failed(format_args!("{}: {why}", group.path)))?.bytes)
}

const DAMAGED: &str = "it is damaged";

fn changes_of(
    object: &Bytes,
    parts: &[DataFileInfo],
    keys: &[LogKey],
) -> Result<Vec<LoggedChange>, &'static str> {
    let (mut long_values, mut records) = (BTreeMap::new(), Vec::new());
    for part in parts {
        let mut entries = unpack(object, part, keys)?;
        while !entries.is_empty() {
            let mut take = || {
                let length = entries.try_get_u32_le().ok()? as usize;
                (length <= entries.len()).then(|| entries.split_to(length))
            };
            let (versioned, value) = take().zip(take()).ok_or(DAMAGED)?;
            let (encoded, ts) = split_versioned(&versioned).map_err(|_| DAMAGED)?;
            let key = Bytes::from(codec::decode_bytes(encoded).ok_or(DAMAGED)?.0);
            match part.cf == Cf::Default.name() {
                true => drop(long_values.insert((key, ts), value)),
                false => records.push((key, ts, Write::decode(&value).map_err(|_| DAMAGED)?)),
            }
        }
    }
    let change = |(key, commit_ts, write): (Bytes, _, Write)| {
        let long = || long_values.get(&(key.clone(), write.start_ts)).cloned();
        let value = match write.kind {
            WriteKind::Put => Some(write.short_value.clone().or_else(long).ok_or(DAMAGED)?),
            _ => None,
        };
        Ok(LoggedChange { commit_ts, key, value })
    };
    records.into_iter().map(change).collect()
}

fn unpack(object: &Bytes, part: &DataFileInfo, keys: &[LogKey]) -> Result<Bytes, &'static str> {
    let from = object.get(part.range_offset as usize..);
    let packed = from.and_then(|rest| rest.get(..part.range_length as usize)).ok_or(DAMAGED)?;
    let plain = |packed: &[u8]| {
        let plain = zstd::bulk::decompress(packed, part.length.min(BYTES_MAX) as usize).ok()?;
        (Sha256::digest(&plain)[..] == part.sha256[..]).then(|| Bytes::from(plain))
    };
    let Some(sealed) = &part.file_encryption_info else { return plain(packed).ok_or(DAMAGED) };
    if Sha256::digest(packed)[..] != sealed.checksum[..] {
        return Err(DAMAGED);
    }
    let open = |key: &LogKey| {
        let mut bytes = packed.to_vec();
        key.apply(&sealed.file_iv, &mut bytes).ok().and_then(|()| plain(&bytes))
    };
    keys.iter().find_map(open).ok_or("it is encrypted, and no --key-file has its key")
}
