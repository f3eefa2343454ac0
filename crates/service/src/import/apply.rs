//! `Apply`: the changes in the files of a log backup become writes of a region, through its log.
//!
//! A file has changes of one family, and either puts or deletions. Of several versions of a key the
//! newest is enough, as the restore wants the last state.

use std::collections::BTreeMap;

use base::{KeyRange, TimeStamp};
use bytes::{Buf, Bytes};
use proto::backup::CompressionType;
use proto::import_sstpb as wire;
use sha2::{Digest, Sha256};
use storage::engine::Cf;
use store::{RequestHeader, Writes};
use txn::mvcc::{Write, split_versioned};

use super::ImportService;
use super::rewrite::{Entry, Form, Rewrite};
use crate::errors::{Refusal, check_cluster};
use crate::external::Storage;

/// Files of log backups are much smaller.
const FILE_BYTES_MAX: u64 = 1 << 30;

/// Bytes of one proposal, about.
const PROPOSAL_BYTES: usize = 1 << 20;

/// Marks what no user wrote: TiDB's change feeds leave it out.
const BULK_IMPORT: u64 = 1 << 16;

/// A change as the region takes it. No value: the key goes.
type Change = (Bytes, Option<Bytes>);

impl ImportService {
    /// `Apply`.
    pub(super) async fn apply_changes(&self, request: wire::ApplyRequest) -> wire::ApplyResponse {
        let error = match self.try_apply(request).await {
            Ok(range) => return wire::ApplyResponse { range, error: None },
            Err(Refusal::Call(status)) => {
                wire::Error { message: status.message().to_owned(), store_error: None }
            }
            Err(Refusal::Region(error)) => {
                wire::Error { message: error.message.clone(), store_error: Some(*error) }
            }
            Err(Refusal::Text(message)) => wire::Error { message, store_error: None },
            Err(Refusal::Key(error)) => {
                wire::Error { message: format!("{error:?}"), store_error: None }
            }
        };
        wire::ApplyResponse { range: None, error: Some(error) }
    }

    async fn try_apply(&self, request: wire::ApplyRequest) -> Result<Option<wire::Range>, Refusal> {
        let context = request.context.clone().unwrap_or_default();
        check_cluster(&context, self.store().cluster_id())?;
        let header = RequestHeader::of(&context);
        let storage = self.storage(request.storage_backend.as_ref()).map_err(Refusal::Text)?;
        // Older clients send a single file and a single rule.
        let metas: Vec<_> = request.metas.into_iter().chain(request.meta).collect();
        let rules: Vec<_> = request.rewrite_rules.into_iter().chain(request.rewrite_rule).collect();
        let mut written: Option<wire::Range> = None;
        for (number, meta) in metas.into_iter().enumerate() {
            let rule = rules.get(number).cloned().unwrap_or_default();
            let bytes = self.part_of(&storage, &meta).await.map_err(Refusal::Text)?;
            let read = self.store().runtime().block(move || read(bytes, &meta, &rule)).await;
            let lost = || Err("the request was not finished".to_owned());
            let (cf, changes) = read.unwrap_or_else(lost).map_err(Refusal::Text)?;
            if let (Some((first, _)), Some((last, _))) = (changes.first(), changes.last()) {
                let range = written
                    .get_or_insert_with(|| wire::Range { start: first.clone(), end: last.clone() });
                range.start = range.start.clone().min(first.clone());
                range.end = range.end.clone().max(last.clone());
            }
            self.write_changes(header, cf, &changes).await?;
        }
        Ok(written)
    }

    /// The bytes of a file, or of the part of it that is wanted.
    async fn part_of(&self, storage: &Storage, meta: &wire::KvMeta) -> Result<Bytes, String> {
        let length = if meta.range_length == 0 { FILE_BYTES_MAX } else { meta.range_length };
        if length > FILE_BYTES_MAX {
            return Err(format!("{}: a part of {length} bytes is too large", meta.name));
        }
        let part = meta.range_offset..meta.range_offset + length;
        self.spend(meta.length).await;
        let read = storage.read(self.store().runtime(), &meta.name, part).await;
        read.map_err(|why| format!("{}: {why}", meta.name))
    }

    async fn write_changes(
        &self,
        header: RequestHeader,
        cf: Cf,
        changes: &[Change],
    ) -> Result<(), Refusal> {
        let mut writes = Writes::new();
        let mut newest = TimeStamp(0);
        for (number, (key, value)) in changes.iter().enumerate() {
            match value {
                Some(value) => writes.put(cf, key, value),
                None => writes.delete(cf, key),
            }
            if cf == Cf::Write
                && let Ok((_, ts)) = split_versioned(key)
            {
                newest = newest.max(ts);
            }
            if writes.byte_size() >= PROPOSAL_BYTES || number + 1 == changes.len() {
                let outcome = self.store().write(header, std::mem::take(&mut writes), None).await;
                // Also after a write with an unknown outcome.
                self.shared.txn.imported(header.region_id, newest);
                outcome?;
            }
        }
        Ok(())
    }
}

/// The changes of a file that the region is to have, in key order.
fn read(
    bytes: Bytes,
    meta: &wire::KvMeta,
    rule: &wire::RewriteRule,
) -> Result<(Cf, Vec<Change>), String> {
    let named = |why: String| format!("{}: {why}", meta.name);
    let cf = if meta.cf.is_empty() { Cf::Default.name() } else { &meta.cf };
    let cf = Cf::from_name(cf).filter(|cf| matches!(cf, Cf::Default | Cf::Write));
    let cf = cf.ok_or_else(|| named(format!("there is no family {:?} in backups", meta.cf)))?;
    let compression = CompressionType::try_from(meta.compression_type)
        .map_err(|_| named(format!("unknown compression {}", meta.compression_type)))?;
    let bytes = match compression {
        CompressionType::Unknown => bytes,
        CompressionType::Zstd => unpack(&bytes, meta.length).map_err(named)?,
        other => return Err(named(format!("stores read no changes packed by {other:?}"))),
    };
    let encryption = meta.file_encryption_info.as_ref();
    if encryption.is_some_and(|info| info.encryption_method > 1) {
        return Err(named("stores read changes without encryption only".to_owned()));
    }
    if !meta.sha256.is_empty() && Sha256::digest(&bytes)[..] != meta.sha256[..] {
        return Err(named("the checksum differs".to_owned()));
    }
    changes(bytes, meta, rule, cf).map(|changes| (cf, changes)).map_err(named)
}

/// `length` is that of the plain bytes.
fn unpack(bytes: &[u8], length: u64) -> Result<Bytes, String> {
    let length = usize::try_from(length).ok().filter(|length| *length as u64 <= FILE_BYTES_MAX);
    let length = length.ok_or("its unpacked size is too large")?;
    zstd::bulk::decompress(bytes, length).map(Bytes::from).map_err(|error| error.to_string())
}

/// The same of the file's bytes: pure.
fn changes(
    mut bytes: Bytes,
    meta: &wire::KvMeta,
    rule: &wire::RewriteRule,
    cf: Cf,
) -> Result<Vec<Change>, String> {
    let rule = wire::RewriteRule {
        ignore_before_timestamp: meta.start_ts,
        ignore_after_timestamp: meta.restore_ts,
        ..rule.clone()
    };
    let form = Form::Versions { plain_prefixes: false };
    let rewrite = Rewrite::new(&wire::SstMeta::default(), rule, cf, form)?;
    let range = KeyRange::new(meta.start_key.clone(), meta.end_key.clone());
    let mut newest: BTreeMap<Bytes, Change> = BTreeMap::new();
    while !bytes.is_empty() {
        let (key, value) = take_pair(&mut bytes).ok_or("an entry was cut off")?;
        let Some(Entry { key, .. }) = rewrite.apply(&key, &value)? else { continue };
        let (place, _) = split_versioned(&key).map_err(|why| why.to_string())?;
        if !range.contains(place) {
            continue;
        }
        let place = match cf {
            Cf::Write => Bytes::copy_from_slice(place),
            _ => Bytes::copy_from_slice(&key),
        };
        let value = match (meta.is_delete, cf) {
            (true, _) => None,
            (false, Cf::Write) => {
                let write = Write::decode(&value).map_err(|why| why.to_string())?;
                if !write.kind.is_change() {
                    continue;
                }
                let source = write.source | BULK_IMPORT;
                // A gc fence names a newer version, which may stay behind, and would hide the
                // record.
                let write = Write::new(write.kind, write.start_ts, write.short_value);
                Some(Write { source, ..write }.encode().into())
            }
            (false, _) => Some(value),
        };
        let change = (Bytes::from(key), value);
        // A newer version has a smaller key.
        let is_older = newest.get(&place).is_some_and(|known| known.0 < change.0);
        if !is_older {
            newest.insert(place, change);
        }
    }
    Ok(newest.into_values().collect())
}

fn take_pair(bytes: &mut Bytes) -> Option<(Bytes, Bytes)> {
    let mut take = || {
        let length = bytes.try_get_u32_le().ok()? as usize;
        (length <= bytes.len()).then(|| bytes.split_to(length))
    };
    Some((take()?, take()?))
}

#[cfg(test)]
mod tests {
    use txn::mvcc::{Key, WriteKind};

    use super::*;

    fn entry(key: &str, ts: u64, kind: WriteKind) -> Vec<u8> {
        let key = Key::new(key.to_owned()).versioned_region(TimeStamp(ts));
        let value = Write::new(kind, TimeStamp(ts - 1), None).encode();
        let part = |bytes: &[u8]| [&(bytes.len() as u32).to_le_bytes()[..], bytes].concat();
        [part(&key), part(&value)].concat()
    }

    #[test]
    fn packed_files_are_read_and_no_larger_than_they_say() {
        let file = entry("a", 9, WriteKind::Put);
        let packed = Bytes::from(zstd::bulk::compress(&file, 0).expect("packed"));
        let mut meta = wire::KvMeta {
            cf: "write".to_owned(),
            length: file.len() as u64,
            restore_ts: 20,
            sha256: Sha256::digest(&file).to_vec().into(),
            ..Default::default()
        };
        meta.set_compression_type(CompressionType::Zstd);
        let (cf, changes) = read(packed.clone(), &meta, &Default::default()).expect("whole");
        assert_eq!((cf, changes.len()), (Cf::Write, 1));
        meta.length = 3;
        assert!(read(packed, &meta, &Default::default()).is_err());
        meta.compression_type = 99;
        let refused = read(file.into(), &meta, &Default::default()).err();
        assert_eq!(refused.as_deref(), Some(": unknown compression 99"));
    }

    #[test]
    fn the_newest_changes_of_the_region_are_taken() {
        let file = [
            entry("a", 9, WriteKind::Put),
            entry("b", 5, WriteKind::Put),
            entry("b", 7, WriteKind::Delete),
            entry("b", 30, WriteKind::Put),
            entry("c", 6, WriteKind::Rollback),
            entry("d", 6, WriteKind::Put),
            entry("e", 6, WriteKind::Put),
        ]
        .concat();
        let bound = |key: &str| Key::new(key.to_owned()).region();
        let meta = wire::KvMeta {
            start_key: bound("b"),
            end_key: bound("e"),
            start_ts: 5,
            restore_ts: 20,
            ..Default::default()
        };
        let rule = wire::RewriteRule::default();
        let found = changes(file.clone().into(), &meta, &rule, Cf::Write).expect("whole");
        let shown = found.iter().map(|(key, value)| {
            let (place, ts) = split_versioned(key).expect("a version");
            let write = Write::decode(value.as_ref().expect("a record")).expect("a record");
            assert_eq!(write.source, BULK_IMPORT);
            (base::codec::first_from(place), ts.0, write.kind)
        });
        let expected = [(b"b".to_vec(), 7, WriteKind::Delete), (b"d".to_vec(), 6, WriteKind::Put)];
        assert_eq!(shown.collect::<Vec<_>>(), expected);
        let cut = Bytes::from(file).slice(..40);
        assert!(changes(cut, &meta, &rule, Cf::Write).is_err());
    }
}
