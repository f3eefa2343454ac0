//! `Download`: the part of a backup's file that belongs to a region becomes a file of this store,
//! ready to be taken in.

use backup::format::ctr::CtrKey;
use base::TimeStamp;
use bytes::Bytes;
use proto::import_sstpb as wire;
use storage::engine::Cf;
use storage::keys;
use store::import::ImportedFile;
use txn::ApiVersion;
use txn::mvcc::split_versioned;

use super::ImportService;
use super::form::{self, Content};
use super::rewrite::{self, Entry, Form, Rewrite};
use super::staging::{NO_ROOM, Staging};
use crate::sst::{Source, TableReader};

const UNFINISHED: &str = "the request was not finished";

impl ImportService {
    /// `Download`.
    pub(super) async fn fetch(&self, request: wire::DownloadRequest) -> wire::DownloadResponse {
        let name = request.name.clone();
        self.try_fetch(request).await.unwrap_or_else(|why| {
            // Clients look at the first words of these two.
            let is_known = [NO_ROOM, rewrite::WRONG_PREFIX].iter().any(|it| why.starts_with(it));
            let message = if is_known { why } else { format!("{name}: {why}") };
            let error = Some(wire::Error { message, store_error: None });
            wire::DownloadResponse { error, ..Default::default() }
        })
    }

    async fn try_fetch(
        &self,
        request: wire::DownloadRequest,
    ) -> Result<wire::DownloadResponse, String> {
        let store = self.store();
        if store.views().is_disk_full() {
            return Err(format!("{NO_ROOM}: the disk is full"));
        }
        let sst = request.sst.clone().unwrap_or_default();
        let unnamed = "the file has no number of 16 bytes, or an unknown family";
        let file = ImportedFile::from_proto(&sst).ok_or(unnamed)?;
        let source = Source {
            storage: self.storage(request.storage_backend.as_ref()).await?,
            runtime: store.runtime().clone(),
            name: request.name.clone(),
            size: sst.length,
            cipher: CtrKey::of(request.cipher_info.as_ref())?.zip(Some(sst.cipher_iv.clone())),
        };
        self.spend(sst.length).await;
        let _turn = self.shared.downloads.acquire().await;
        let mut table =
            TableReader::open(source, &keys::data_key(&rewrite::lowest_key(&request))).await?;
        let mut copy = Copy {
            api: store.api_version(),
            content: table.content.as_deref().and_then(Content::named),
            staging: Staging::new(store, &self.shared.folder),
            request,
            file,
            rewrite: None,
            ends: None,
            newest: TimeStamp(0),
        };
        while let Some(blocks) = table.next_blocks().await? {
            let step =
                move || blocks.for_each(|key, value| copy.add(key, value)).map(|it| (copy, it));
            let goes_on;
            (copy, goes_on) = store.runtime().block(step).await.ok_or(UNFINISHED)??;
            if !goes_on {
                break;
            }
        }
        store.runtime().block(move || copy.finish()).await.ok_or(UNFINISHED)?
    }
}

/// A file that is written from the entries of another.
struct Copy {
    api: ApiVersion,
    content: Option<Content>,
    request: wire::DownloadRequest,
    file: ImportedFile,
    staging: Staging,
    /// Chosen at the first entry.
    rewrite: Option<Rewrite>,
    /// The first and the last key that were written.
    ends: Option<(Vec<u8>, Vec<u8>)>,
    /// The timestamp of the newest record.
    newest: TimeStamp,
}

impl Copy {
    /// Returns whether later entries may be for the region.
    fn add(&mut self, key: &[u8], value: &[u8]) -> Result<bool, String> {
        let key = keys::origin_key(key).ok_or("a key of the file is not one of clients")?;
        let cf = self.file.cf;
        let rewrite = match &mut self.rewrite {
            Some(rewrite) => rewrite,
            none => {
                let form = form::choose(self.api, &self.request, cf, self.content, key)?;
                let sst = self.request.sst.clone().unwrap_or_default();
                let rule = self.request.rewrite_rule.clone().unwrap_or_default();
                none.insert(Rewrite::new(&sst, rule, cf, form)?)
            }
        };
        let Some(Entry { key: place, value: changed }) = rewrite.apply(key, value)? else {
            return Ok(!rewrite.is_behind(key));
        };
        let value = changed.as_deref().unwrap_or(value);
        if self.content != Some(Content::Raw(self.api)) {
            form::check_entry(self.api, rewrite.form(), cf, &place, value)?;
        }
        // Of the versions that TiKV keeps of a raw key, the newest comes first.
        let is_older = self.ends.as_ref().is_some_and(|(_, last)| *last == place);
        if is_older && rewrite.form() == Form::VersionedRaw {
            return Ok(true);
        }
        self.staging.put(cf, &place, value)?;
        if cf == Cf::Write
            && let Ok((encoded, ts)) = split_versioned(&place)
            && base::is_border(encoded)
        {
            self.newest = self.newest.max(ts);
        }
        let first = self.ends.take().map_or_else(|| place.clone(), |(first, _)| first);
        self.ends = Some((first, place));
        Ok(true)
    }

    fn finish(self) -> Result<wire::DownloadResponse, String> {
        let (Some((first, last)), Some(rewrite)) = (self.ends, self.rewrite) else {
            return Ok(wire::DownloadResponse { is_empty: true, ..Default::default() });
        };
        let said = self.request.sst.map_or(0, |sst| sst.api_version);
        form::check_version(self.api, said, [&first, &last])?;
        // Regions are split between keys, not between versions.
        let has_versions = matches!(rewrite.form(), Form::Versions { .. });
        let place =
            |key: &[u8]| Bytes::copy_from_slice(&key[..key.len() - 8 * usize::from(has_versions)]);
        let file = ImportedFile { first: place(&first), last: place(&last), ..self.file };
        let length = self.staging.finish(&file, self.newest)?.iter().map(|file| file.bytes).sum();
        let range = Some(wire::Range { start: first.into(), end: last.into() });
        Ok(wire::DownloadResponse { range, length, ..Default::default() })
    }
}
