//! `Apply`: the changes in the files of a log backup become writes of a region, through its log.
//!
//! A file has changes of one family, and either puts or deletions. Of several versions of a key the
//! newest is enough, as the restore wants the last state.
//!
//! The limit on the size of such a file is set here.

use std::collections::BTreeMap;

use base::{KeyRange, TimeStamp};
use bytes::{Buf, Bytes};
use external::Storage;
use node::errors::{Refusal, check_cluster};
use node::memory::{Admission, LARGE_BYTES};
use proto::backup::CompressionType;
use proto::import_sstpb as wire;
use sha2::{Digest, Sha256};
use storage::engine::Cf;
use store::{RequestHeader, Writes};
use txn::mvcc::{Write, split_versioned};

use super::ImportService;
use super::data_key::GivenKeys;
use super::rewrite::{Entry, Form, Rewrite};

/// Files of log backups are much smaller.
const FILE_BYTES_MAX: u64 = 1 << 30;

/// A part is in memory packed, plain, and as changes, which take twice the bytes of short rows.
const PART_COPIES: u64 = 4;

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
        let storage =
            self.storage(request.storage_backend.as_ref()).await.map_err(Refusal::Text)?;
        let keys = self.given_keys(&request).await?;
        // Older clients send a single file and a single rule.
        let metas: Vec<_> = request.metas.into_iter().chain(request.meta).collect();
        let rules: Vec<_> = request.rewrite_rules.into_iter().chain(request.rewrite_rule).collect();
        let mut written: Option<wire::Range> = None;
        for (number, meta) in metas.into_iter().enumerate() {
            let rule = rules.get(number).cloned().unwrap_or_default();
            let _admission = self.admit(&meta).await.map_err(Refusal::Text)?;
            let bytes = self.part_of(&*storage, &meta).await.map_err(Refusal::Text)?;
            let keys = keys.clone();
            let read = self.store().runtime().block(move || read(bytes, &meta, &rule, &keys)).await;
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

    async fn given_keys(&self, request: &wire::ApplyRequest) -> Result<GivenKeys, Refusal> {
        let (data_key, master_keys) = (request.cipher_info.clone(), request.master_keys.clone());
        let (disk, has_files) = (self.store().snapshots().shared_disk(), !master_keys.is_empty());
        let read = move || GivenKeys::read(data_key, &master_keys, &*disk);
        if !has_files {
            return Ok(read());
        }
        self.store().runtime().outside("master keys", read).await.map_err(Refusal::Text)
    }

    /// The most bytes of a part, packed or plain.
    fn part_bytes_max(&self) -> u64 {
        FILE_BYTES_MAX.min(self.store().memory().request_max() / PART_COPIES)
    }

    /// Waits for the memory of a part.
    async fn admit(&self, meta: &wire::KvMeta) -> Result<Option<Admission>, String> {
        let most = self.part_bytes_max();
        let bytes = match meta.length.max(meta.range_length) {
            0 => most,
            bytes => bytes,
        };
        if bytes > most {
            return Err(format!(
                "{}: a part of {bytes} bytes is too large; this store's memory-limit allows {most}",
                meta.name
            ));
        }
        let bytes = (bytes * PART_COPIES) as usize;
        let admit = || self.store().memory().admit(bytes, self.store().runtime());
        Ok(if bytes < LARGE_BYTES { None } else { Some(admit().await) })
    }

    /// The bytes of a file, or of the part of it that is wanted.
    async fn part_of(&self, storage: &dyn Storage, meta: &wire::KvMeta) -> Result<Bytes, String> {
        let most = self.part_bytes_max();
        let length = if meta.range_length == 0 { most + 1 } else { meta.range_length };
        let part = meta.range_offset..meta.range_offset.saturating_add(length);
        self.spend(meta.length).await;
        if part.is_empty() {
            return Err(format!("{}: no file reaches offset {}", meta.name, part.start));
        }
        let read = storage.get(&meta.name, part).await;
        let bytes = read.map_err(|why| format!("{}: {why}", meta.name))?.bytes;
        if bytes.len() as u64 > most {
            let name = &meta.name;
            return Err(format!(
                "{name}: too large; this store's memory-limit allows {most} bytes"
            ));
        }
        Ok(bytes)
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
        match (cf, changes.first(), changes.last()) {
            (Cf::Write, Some((first, _)), Some((last, _))) => {
                self.shared.txn.report_import(first, last).await
            }
            _ => Ok(()),
        }
    }
}

/// The changes of a file that the region is to have, in key order.
fn read(
    bytes: Bytes,
    meta: &wire::KvMeta,
    rule: &wire::RewriteRule,
    keys: &GivenKeys,
) -> Result<(Cf, Vec<Change>), String> {
    let named = |why: String| format!("{}: {why}", meta.name);
    let cf = if meta.cf.is_empty() { Cf::Default.name() } else { &meta.cf };
    let cf = Cf::from_name(cf).filter(|cf| matches!(cf, Cf::Default | Cf::Write));
    let cf = cf.ok_or_else(|| named(format!("there is no family {:?} in backups", meta.cf)))?;
    let compression = CompressionType::try_from(meta.compression_type)
        .map_err(|_| named(format!("unknown compression {}", meta.compression_type)))?;
    let is_encrypted =
        meta.file_encryption_info.as_ref().is_some_and(|it| it.encryption_method > 1);
    let damaged = |why: String| match is_encrypted {
        true => named(format!("wrong encryption key, or a damaged file: {why}")),
        false => named(why),
    };
    let bytes = decrypt(bytes, meta, keys).map_err(named)?;
    let bytes = match compression {
        CompressionType::Unknown => bytes,
        CompressionType::Zstd => unpack(&bytes, meta.length).map_err(damaged)?,
        other => return Err(named(format!("stores read no changes packed by {other:?}"))),
    };
    if !meta.sha256.is_empty() && Sha256::digest(&bytes)[..] != meta.sha256[..] {
        return Err(damaged("the checksum differs".to_owned()));
    }
    changes(bytes, meta, rule, cf).map(|changes| (cf, changes)).map_err(named)
}

fn decrypt(bytes: Bytes, meta: &wire::KvMeta, keys: &GivenKeys) -> Result<Bytes, String> {
    let Some(part) = &meta.file_encryption_info else { return Ok(bytes) };
    let Some(key) = keys.key_of(part)? else { return Ok(bytes) };
    if !part.checksum.is_empty() && Sha256::digest(&bytes)[..] != part.checksum[..] {
        return Err("the checksum of the encrypted bytes differs".to_owned());
    }
    let mut bytes = Vec::from(bytes);
    key.apply(&part.file_iv, 0, &mut bytes)?;
    Ok(bytes.into())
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
        let (cf, changes) =
            read(packed.clone(), &meta, &Default::default(), &Default::default()).expect("whole");
        assert_eq!((cf, changes.len()), (Cf::Write, 1));
        meta.length = 3;
        assert!(read(packed, &meta, &Default::default(), &Default::default()).is_err());
        meta.compression_type = 99;
        let refused = read(file.into(), &meta, &Default::default(), &Default::default()).err();
        assert_eq!(refused.as_deref(), Some(": unknown compression 99"));
    }

    #[test]
    fn an_encrypted_part_is_decrypted_before_it_is_unpacked() {
        let file = entry("a", 9, WriteKind::Put);
        let mut sealed = zstd::bulk::compress(&file, 0).expect("packed");
        let key = backup::format::ctr::CtrKey::new(2, &vec![1; 16].into()).expect("16 bytes");
        key.expect("AES-128").apply(&[9; 16], 0, &mut sealed).expect("16 bytes");
        let info = proto::encryptionpb::FileEncryptionInfo {
            encryption_method: 2,
            file_iv: vec![9; 16].into(),
            checksum: Sha256::digest(&sealed).to_vec().into(),
            mode: None,
        };
        let meta = wire::KvMeta {
            cf: "write".to_owned(),
            length: file.len() as u64,
            compression_type: CompressionType::Zstd.into(),
            file_encryption_info: Some(info),
            ..Default::default()
        };
        let with = |key: Vec<u8>| {
            let mut keys = GivenKeys::default();
            keys.data_key =
                Some(proto::backup::CipherInfo { cipher_type: 2, cipher_key: key.into() });
            read(sealed.clone().into(), &meta, &Default::default(), &keys).map(|it| it.1.len())
        };
        assert_eq!(with(vec![1; 16]), Ok(1));
        assert!(with(vec![2; 16]).is_err_and(|why| why.contains("wrong encryption key")));
        assert!(with(Vec::new()).is_err_and(|why| why.contains("has no key")));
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
