//! A segment: the changes of a span of time, as BR's data objects and their index.
//!
//! ```text
//!   entry = length of the key (u32 LE) | key | length of the value (u32 LE) | value
//!   part  = AES-CTR(ZSTD(entries of one table and family))      object = part part …
//! ```
//!
//! Only committed records and their long values are written, so there are no parts of deletions.

use std::collections::BTreeMap;

use base::{TimeStamp, codec};
use bytes::{BufMut, Bytes};
use client::{Change, Commit};
use proto::backup::{CompressionType, DataFileGroup, DataFileInfo, FileType};
use proto::pontoonpb::{Doubt, IndexTail, Rewrite};
use sha2::{Digest, Sha256};
use storage::engine::Cf;
use txn::mvcc::{SHORT_VALUE_MAX, Write, WriteKind};
use txn::raw::Crc64;

use super::index::Index;
use super::keys::LogKey;

/// ZSTD's quickest usual level: the log is written beside the clients' work.
const LEVEL: i32 = 1;

/// The folder of the objects with TiDB's schemas, within that of the other objects.
pub(super) const SCHEMAS: &str = "schema-meta";

/// The folder of the objects of a segment that ends at `until`.
pub fn folder_of(until: TimeStamp, store: u64) -> String {
    let time = jiff::Timestamp::from_millisecond(until.physical_ms() as i64).unwrap_or_default();
    format!("v1/{}/{store}", time.strftime("%Y%m%d/%H"))
}

/// The path of an object. `id` keeps the objects of two writers apart.
pub fn object_path(
    until: TimeStamp,
    (store, id): (u64, u64),
    has_schemas: bool,
    min_ts: u64,
) -> String {
    let folder = if has_schemas { format!("{SCHEMAS}/") } else { String::new() };
    format!("{}/{folder}{min_ts}-{id:016x}{:016x}.log", folder_of(until, store), until.0)
}

/// The end of an object's segment, from the object's name.
pub fn until_of(name: &str) -> Option<u64> {
    let stem = name.strip_suffix(".log")?;
    u64::from_str_radix(stem.get(stem.len().checked_sub(16)?..)?, 16).ok()
}

/// Whether the keys are TiDB's schemas, the table, and the family.
type Subject = (bool, i64, Cf);

fn subject_of(key: &[u8], cf: Cf) -> Subject {
    let id = key.strip_prefix(b"t").and_then(|rest| rest.first_chunk());
    (key.starts_with(b"m"), id.map_or(0, |id| i64::from_be_bytes(*id) ^ i64::MIN), cf)
}

/// The entries of one subject.
#[derive(Default)]
struct Part {
    entries: Vec<u8>,
    /// All but the place, the sums and the bounds of the keys.
    info: DataFileInfo,
    first: Vec<u8>,
    last: Vec<u8>,
}

impl Part {
    fn add(&mut self, key: &[u8], ts: TimeStamp, start_ts: TimeStamp, value: &[u8]) {
        let Self { entries, info, first, last } = self;
        entries.put_u32_le((codec::encoded_len(key.len()) + 8) as u32);
        let at = entries.len();
        codec::encode_bytes_to(key, entries);
        entries.put_u64(!ts.0);
        let (key, is_first) = (&entries[at..], info.number_of_entries == 0);
        if is_first || key < &first[..] {
            key.clone_into(first);
        }
        if key > &last[..] {
            key.clone_into(last);
        }
        info.crc64xor ^= Crc64::new().update(key).update(value).finish();
        let least = |so_far: u64, ts: TimeStamp| if is_first { ts.0 } else { so_far.min(ts.0) };
        (info.min_ts, info.max_ts) = (least(info.min_ts, ts), info.max_ts.max(ts.0));
        info.min_begin_ts_in_default_cf = least(info.min_begin_ts_in_default_cf, start_ts);
        info.number_of_entries += 1;
        entries.put_u32_le(value.len() as u32);
        entries.extend_from_slice(value);
    }

    /// Appends the part to an object.
    fn pack(self, subject: Subject, key: Option<&LogKey>, object: &mut Vec<u8>) -> DataFileInfo {
        let mut packed =
            zstd::bulk::compress(&self.entries, LEVEL).expect("memory takes all bytes");
        let file_encryption_info = key.map(|key| key.seal(&mut packed));
        let shown = |bound: Vec<u8>| {
            if key.is_some_and(|it| it.hides_keys) { Bytes::new() } else { bound.into() }
        };
        let range_offset = object.len() as u64;
        object.extend_from_slice(&packed);
        DataFileInfo {
            sha256: Sha256::digest(&self.entries).to_vec().into(),
            length: self.entries.len() as u64,
            range_length: packed.len() as u64,
            start_key: shown(self.first),
            end_key: shown(self.last),
            is_meta: subject.0,
            table_id: subject.1,
            cf: subject.2.name().to_owned(),
            r#type: FileType::Put.into(),
            compression_type: CompressionType::Zstd.into(),
            range_offset,
            file_encryption_info,
            ..self.info
        }
    }
}

/// The changes above a timestamp that are gathered so far.
pub struct Segment {
    /// All changes were committed above this timestamp.
    pub after: TimeStamp,
    parts: BTreeMap<Subject, Part>,
    /// The ranges that were deleted.
    pub deletions: Vec<Rewrite>,
    /// Spans of time in which the log may lack the changes of a deleted range.
    pub doubts: Vec<Doubt>,
    /// Of the keys and values added.
    pub bytes: usize,
}

impl Segment {
    /// An empty segment for the changes above `after`.
    pub fn new(after: TimeStamp) -> Self {
        Self { after, parts: BTreeMap::new(), deletions: Vec::new(), doubts: Vec::new(), bytes: 0 }
    }

    /// Whether there is no change, deletion or doubt.
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty() && self.deletions.is_empty() && self.doubts.is_empty()
    }

    /// Adds a transaction's changes, which must be committed above `after`.
    pub fn add(&mut self, Commit { start_ts, commit_ts, changes }: Commit) {
        assert!(commit_ts > self.after, "a watch hands out changes in order");
        for Change { key, value, .. } in changes {
            self.bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
            let mut add = |cf, ts, value: &[u8]| {
                self.parts.entry(subject_of(&key, cf)).or_default().add(&key, ts, start_ts, value);
            };
            let write = match value {
                None => Write::new(WriteKind::Delete, start_ts, None),
                Some(short) if short.len() <= SHORT_VALUE_MAX => {
                    Write::new(WriteKind::Put, start_ts, Some(short))
                }
                Some(long) => {
                    add(Cf::Default, start_ts, &long);
                    Write::new(WriteKind::Put, start_ts, None)
                }
            };
            add(Cf::Write, commit_ts, &write.encode());
        }
    }

    /// The objects with their names, and their index. `id` tells writers apart.
    pub fn finish(
        self,
        until: TimeStamp,
        (store, id): (u64, u64),
        key: Option<&LogKey>,
    ) -> (Vec<(String, Bytes)>, Index) {
        let (of_schemas, of_tables): (Vec<_>, Vec<_>) =
            self.parts.into_iter().partition(|it| it.0.0);
        let (mut objects, mut groups) = (Vec::new(), Vec::new());
        for (has_schemas, parts) in [(false, of_tables), (true, of_schemas)] {
            let mut object = Vec::new();
            let pack = |(subject, part): (Subject, Part)| DataFileInfo {
                resolved_ts: self.after.0,
                ..part.pack(subject, key, &mut object)
            };
            let data_files_info: Vec<_> = parts.into_iter().map(pack).collect();
            let Some(min_ts) = data_files_info.iter().map(|it| it.min_ts).min() else { continue };
            let max_ts = data_files_info.iter().map(|it| it.max_ts).fold(min_ts, u64::max);
            let path = object_path(until, (store, id), has_schemas, min_ts);
            let (length, min_resolved_ts) = (object.len() as u64, self.after.0);
            objects.push((path.clone(), object.into()));
            groups.push(DataFileGroup {
                path,
                data_files_info,
                min_ts,
                max_ts,
                min_resolved_ts,
                length,
            });
        }
        let Self { after, deletions, doubts, .. } = self;
        let tail =
            IndexTail { after: after.0, until: until.0, deletions, doubts, ..<_>::default() };
        (objects, Index::new(store, groups, tail, key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::to_hex;

    fn commit(key: &'static [u8], value: Option<Bytes>) -> Commit {
        let changes = vec![Change { key: key.into(), value, old_value: None }];
        Commit { start_ts: TimeStamp(5), commit_ts: TimeStamp(7), changes }
    }

    #[test]
    fn an_entry_has_the_bytes_of_tikvs() {
        let mut segment = Segment::new(TimeStamp(1));
        segment.add(commit(b"a", Some("v".into())));
        let entries = &segment.parts[&(false, 0, Cf::Write)].entries;
        assert_eq!(to_hex(entries), "110000006100000000000000f8fffffffffffffff8050000005005760176");
    }

    #[test]
    fn each_table_and_family_has_a_part_and_schemas_have_an_object() {
        let mut segment = Segment::new(TimeStamp(1));
        segment.add(commit(b"t\x80\0\0\0\0\0\0\x2a_r1", Some(vec![7; 256].into())));
        segment.add(commit(b"t\x80\0\0\0\0\0\0\x2b_r1", None));
        segment.add(commit(b"mDB:1", Some("schema".into())));
        let (objects, index) = segment.finish(TimeStamp(9), (4, 0), None);
        let parts = index.metadata.file_groups.iter().flat_map(|group| &group.data_files_info);
        let parts: Vec<_> =
            parts.map(|it| (it.is_meta, it.table_id, &it.cf[..], it.min_ts)).collect();
        let wanted = [
            (false, 42, "default", 5),
            (false, 42, "write", 7),
            (false, 43, "write", 7),
            (true, 0, "write", 7),
        ];
        assert_eq!(parts, wanted);
        assert!(objects[1].0.starts_with("v1/19700101/00/4/schema-meta/7-"), "{}", objects[1].0);
        assert_eq!(until_of(&objects[0].0), Some(9));
        let name = "00000000000000090000000000000004-d0000000000000002l0000000000000002\
                    u0000000000000009p0000000000000000.meta";
        assert_eq!(index.name().to_string(), name);
    }
}
