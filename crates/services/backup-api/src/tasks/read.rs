//! A page of a region's rows: summed, compared with earlier backups, and written to a file.

use backup::format::{Archive, Kind, Listed, Page, ROW_HEAD, Row, Rows, Sum};
use base::{KeyRange, TimeStamp};
use bytes::Bytes;
use external::StorageError;
use node::errors::Refusal;
use proto::kvrpcpb::{CommandPri, Context};
use proto::pontoonpb::{NewFile, Read, WorkResponse};
use txn::mvcc::{Earlier, KeyState, Owners, ReadOptions, Reader};
use txn::raw::{Pass, RawError, View};
use txn::{ApiVersion, KeyError, TxnError};

use super::{BackupService, Undone, Work, refused};

/// A page ends here at the latest, whatever the command asks for.
const BYTES_MAX: u64 = 16 << 20;

/// Room for the row that takes a page beyond its size.
const LAST_ROW_BYTES: usize = 64 << 10;

/// Locks that are reported at once.
const LOCKS_MAX: usize = 256;

/// Gathers a page.
struct Collector {
    page: Page,
    /// `None`: only the sums are wanted.
    rows: Option<Vec<u8>>,
    /// Bytes that may still be read.
    room: usize,
    horizon_s: u64,
}

impl Collector {
    /// Counts a key with `bytes` of values. Returns false if the page ends before the key.
    fn admits(&mut self, key: &[u8], bytes: usize) -> bool {
        if self.room == 0 {
            self.page.next = Some(Bytes::copy_from_slice(key));
        }
        self.room = self.room.saturating_sub(ROW_HEAD + key.len() + bytes);
        self.page.next.is_none()
    }

    fn keep(&mut self, row: &Row<'_>) {
        let Some(rows) = &mut self.rows else { return };
        if rows.is_empty() {
            rows.reserve_exact(self.room + row.value.len() + LAST_ROW_BYTES);
        }
        row.append_to(rows);
    }

    /// With `only_changes` the page has the rows that differ from the earlier state.
    fn add_state(&mut self, state: &KeyState<'_>, only_changes: bool) -> bool {
        let KeyState { key, value, earlier } = state;
        if !self.admits(key, value.map_or(0, <[u8]>::len)) {
            return false;
        }
        let row = |value| Row { key, value, expiry_s: 0 };
        let sum = value.map(|value| self.page.tally.add(&row(value), self.horizon_s));
        match (earlier, value) {
            (Earlier::Same, _) => self.page.before += sum.unwrap_or_default(),
            (Earlier::Was(Some(was)), _) => self.page.before += Sum::of(&row(was)),
            (Earlier::Was(None), _) => {}
        }
        match (earlier, value) {
            (Earlier::Same, _) if only_changes => {}
            (_, Some(value)) => self.keep(&row(value)),
            (Earlier::Was(Some(_)), None) => self.keep(&Row::deleted(key)),
            (_, None) => {}
        }
        true
    }

    fn finish(self) -> Page {
        Page { rows: Rows::appended(self.rows.unwrap_or_default()), ..self.page }
    }
}

impl BackupService {
    pub(super) async fn read(&self, work: Work, mut read: Read) -> Result<WorkResponse, Undone> {
        let region = self.region_of(&work)?;
        let Work { context, layers, horizon_s, patience } = work;
        let target = match read.file.take() {
            Some(file) => {
                let archive = self.archive(file.archive.clone(), patience).await?;
                Some(Target::claimed(archive, file).await?)
            }
            None => None,
        };
        let (api, span) = (self.store().api_version(), layers.span.clone());
        let kind = span.kind;
        let range = span.region_range(api).intersect(&region.range);
        let collector = Collector {
            page: Page::default(),
            rows: (!read.only_sums).then(Vec::new),
            room: read.bytes_max.clamp(1, BYTES_MAX) as usize,
            horizon_s,
        };
        // Backup reads have low priority and do not evict other reads' data from the cache.
        let context = Context { not_fill_cache: true, priority: CommandPri::Low.into(), ..context };
        let mut page = if kind == Kind::Txn {
            let (ts, since, bounds) =
                (TimeStamp(read.timestamp), TimeStamp(read.since), range.clone());
            let scan = move |reader: &mut Reader<'_>, options: &ReadOptions| {
                scan_txn(reader, options, &bounds, since, collector)
            };
            match self.regions.txn().read_range(&context, &range, ts, scan).await? {
                Ok(page) => page,
                Err(locks) => return Ok(locked(locks)),
            }
        } else {
            self.regions.view(&context, move |view| scan_raw(view, kind, &range, collector)).await?
        };
        page.next = page.next.or_else(|| span.inside(kind.key_from(api, &region.range.end)));
        if read.compares {
            page = layers.compare(page).await?;
        }
        if let Some(target) = target {
            // A command that goes away must not keep the store from looking at the claim again.
            let written = target.write(kind, std::mem::take(&mut page.rows));
            page.file = self
                .store()
                .runtime()
                .finish(written)
                .await
                .ok_or_else(|| refused("the node stops"))??;
        }
        Ok(page.into_wire())
    }
}

fn locked(locks: Vec<KeyError>) -> WorkResponse {
    let on_the_wire = |lock| match Refusal::from(lock) {
        Refusal::Key(error) => *error,
        _ => unreachable!("a lock is an error of its key"),
    };
    WorkResponse { locks: locks.into_iter().map(on_the_wire).collect(), ..<_>::default() }
}

/// The page, or the locks that are in its way.
fn scan_txn(
    reader: &Reader<'_>,
    options: &ReadOptions,
    range: &KeyRange,
    since: TimeStamp,
    mut collector: Collector,
) -> Result<Result<Page, Vec<KeyError>>, TxnError> {
    let locks = reader.locks_in_the_way(range, options, LOCKS_MAX)?;
    if !locks.is_empty() {
        return Ok(Err(locks));
    }
    let only_changes = since.0 > 0;
    let earlier = if only_changes { since } else { options.ts };
    reader
        .for_each_state(range, options.ts, earlier, |it| collector.add_state(&it, only_changes))?;
    Ok(Ok(collector.finish()))
}

fn scan_raw(
    view: &View<'_>,
    kind: Kind,
    range: &KeyRange,
    mut collector: Collector,
) -> Result<Page, RawError> {
    let cf = kind.family();
    let mut add = |key: &[u8], value: &[u8], expiry_s, is_raw| {
        let is_admitted = collector.admits(key, value.len());
        if is_admitted && is_raw {
            let row = Row { key, value, expiry_s };
            collector.page.tally.add(&row, collector.horizon_s);
            collector.keep(&row);
        }
        is_admitted
    };
    if view.api == ApiVersion::V1 {
        // Raw keys lie among the entries of transactions in every family. These end a page too.
        let mut owners = Owners::new(view.snapshot);
        view.try_each_entry(cf, range, Pass::Uncached, |key, value| {
            Ok(add(key, value, 0, !owners.is_of_transaction(cf, key, value)?))
        })?;
    } else {
        view.for_each_row(cf, range, Pass::Uncached, |key, value, at| add(key, value, at, true))?;
    }
    Ok(collector.finish())
}

/// A new file in a place where this store has found the backup's claim. That shows a folder to be
/// the command's, and not another folder of the same name.
struct Target {
    archive: Archive,
    file: NewFile,
}

impl Target {
    async fn claimed(archive: Archive, file: NewFile) -> Result<Self, Undone> {
        let target = Self { archive, file };
        match target.has_claim().await {
            Ok(true) => Ok(target),
            Ok(false) => Err(Undone::Storage("the store does not see the backup's place".into())),
            Err(error) => Err(Undone::Storage(error.to_string())),
        }
    }

    async fn has_claim(&self) -> Result<bool, StorageError> {
        let NewFile { claim_name, claim, .. } = &self.file;
        match self.archive.storage.get(claim_name, 0..claim.len() as u64 + 1).await {
            Ok(found) => Ok(!claim.is_empty() && found.bytes == claim),
            Err(StorageError::Missing) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// A run that ends removes its claim before it looks for files to delete. A file that comes too
    /// late for that look is deleted here.
    async fn write(self, kind: Kind, rows: Rows) -> Result<Option<Listed>, Undone> {
        let written = self.archive.write(self.file.name.clone(), kind, rows).await;
        // A failed write has used up the patience.
        if matches!(written, Ok(Some(_))) && self.has_claim().await == Ok(false) {
            // The place is taken for used if the file stays, which loses nothing.
            let _ = self.archive.storage.delete(&self.file.name).await;
            return Err(Undone::Storage("the backup's claim is gone".to_owned()));
        }
        Ok(written?)
    }
}
