//! Rows of a backup go into a region: as tables that every store of the region stages, or through
//! the leader's log, which needs a majority alone.

use backup::format::{Kind, Page, Row, Rows, Tally};
use base::{Region, TimeStamp};
use bytes::Bytes;
use node::errors::Refusal;
use proto::import_sstpb::SstMeta;
use proto::kvrpcpb::Context;
use proto::pontoonpb::{Load, Tables, WorkResponse};
use storage::engine::Cf;
use store::import::ImportedFile;
use store::{RegionError, RequestHeader, Writes};
use txn::ApiVersion;

use super::{BackupService, Undone, Work, refused};
use crate::import::{FENCE_IS_DOWN, NO_ROOM, RecordEncoder, Staging};

/// Bytes of rows in a proposal, unless one row is larger.
const PROPOSAL_BYTES: usize = 1 << 20;

/// Turns rows into entries of the engine.
struct Encoder {
    api: ApiVersion,
    kind: Kind,
    ts: TimeStamp,
    records: RecordEncoder,
}

impl Encoder {
    /// Gives `put` the family, the key in region form and the value of each entry.
    fn encode(
        &mut self,
        row: &Row<'_>,
        mut put: impl FnMut(Cf, &[u8], &[u8]) -> Result<(), String>,
    ) -> Result<(), String> {
        if row.expiry_s != 0 && (self.kind == Kind::Txn || !self.api.has_ttl()) {
            return Err("a row has an expiry time, which the cluster cannot keep".to_owned());
        }
        match (self.kind, self.api) {
            (Kind::Txn, _) => self.records.encode(row.key, Some(row.value), self.ts, put),
            (kind, ApiVersion::V1) => put(kind.family(), row.key, row.value),
            (kind, api) => {
                let value = api.encode_raw_value(Bytes::copy_from_slice(row.value), row.expiry_s);
                put(kind.family(), &kind.region_key(api, row.key), &value)
            }
        }
    }

    /// The timestamp of the newest record.
    fn newest(&self) -> TimeStamp {
        if self.kind == Kind::Txn { self.ts } else { TimeStamp(0) }
    }
}

impl BackupService {
    /// Rows that expire up to the horizon are left out.
    pub(super) async fn load(&self, work: Work, load: Load) -> Result<WorkResponse, Undone> {
        let store = self.store();
        let region = self.region_of(&work)?;
        if store.views().is_disk_full() {
            return Err(RegionError::DiskFull(store.store_id()).into());
        }
        let (api, span) = (store.api_version(), &work.layers.span);
        let is_beyond = span.inside(span.kind.key_from(api, &region.range.end)).is_some();
        if is_beyond || span.kind == Kind::Txn && load.timestamp == 0 {
            return Err(refused("the rows reach beyond the region, or have no timestamp"));
        }
        let Page { rows, next, .. } = work.layers.page().await?;
        let given = Rows::checked(load.rows).ok_or_else(|| refused("the rows cannot be read"))?;
        let rows = rows.under(given.within(&span.until(next.as_ref()).range()));
        let (ts, records) = (TimeStamp(load.timestamp), RecordEncoder::of_source(0));
        let encoder = Encoder { api, kind: span.kind, ts, records };
        let (tally, tables) = match load.table_id[..].try_into() {
            Ok(id) if matches!(span.kind, Kind::Raw | Kind::Txn) => {
                self.stage(&region, id, rows, encoder, work.horizon_s).await?
            }
            _ if load.table_id.is_empty() => {
                (self.propose(&work, rows, encoder).await?, Vec::new())
            }
            _ => return Err(refused("such rows are not staged, or the id has not 16 bytes")),
        };
        Ok(WorkResponse { tables, ..Page { tally, next, ..Page::default() }.into_wire() })
    }

    async fn stage(
        &self,
        region: &Region,
        id: [u8; 16],
        rows: Rows,
        mut encoder: Encoder,
        horizon_s: u64,
    ) -> Result<(Tally, Vec<SstMeta>), Undone> {
        let mut staging = Staging::new(self.store(), self.import.folder());
        let (region, epoch, store) = (region.id, region.epoch, self.store().store_id());
        let stage = move || -> Result<_, String> {
            let mut tally = Tally::default();
            let mut last = None;
            for row in rows.iter().filter(|row| row.outlasts(horizon_s)) {
                encoder.encode(&row, |cf, key, value| staging.put(cf, key, value))?;
                tally.count(&row);
                last = Some(row.key);
            }
            let place =
                |key: Option<&[u8]>| encoder.kind.region_key(encoder.api, key.unwrap_or_default());
            let (first, last) = (place(tally.first_key.as_deref()), place(last));
            let file =
                ImportedFile { id, region, epoch, cf: Cf::Default, first, last, keys: 0, bytes: 0 };
            let files = staging.finish(&file, encoder.newest())?;
            Ok((tally, files.iter().map(ImportedFile::to_proto).collect()))
        };
        let refusal = move |why: String| match why.starts_with(NO_ROOM) {
            true => RegionError::DiskFull(store).into(),
            false => Refusal::Text(why),
        };
        Ok(self.import.on_pool(move || stage().map_err(refusal)).await?)
    }

    async fn propose(
        &self,
        work: &Work,
        mut rows: Rows,
        mut encoder: Encoder,
    ) -> Result<Tally, Undone> {
        let header = RequestHeader::of(&work.context);
        let mut tally = Tally::default();
        let keys = rows.iter().next().zip(rows.iter().last()).filter(|_| encoder.kind == Kind::Txn);
        let keys = keys.map(|(first, last)| [first.key, last.key].map(base::codec::encode_bytes));
        while !rows.bytes().is_empty() {
            let mut writes = Writes::new();
            for row in
                rows.take_front(PROPOSAL_BYTES).iter().filter(|row| row.outlasts(work.horizon_s))
            {
                let put = |cf, key: &[u8], value: &[u8]| {
                    writes.put(cf, key, value);
                    Ok(())
                };
                encoder.encode(&row, put).map_err(refused)?;
                tally.count(&row);
            }
            if writes.is_empty() {
                continue;
            }
            let outcome = self.store().write(header, writes, None).await;
            // Also after a write with an unknown outcome.
            self.regions.txn().imported(header.region_id, encoder.newest());
            outcome?;
        }
        if let Some([first, last]) = keys {
            self.regions.txn().report_import(&first, &last).await?;
        }
        Ok(tally)
    }

    /// Raises a fence around the span's keys in the region.
    pub(super) async fn fence(&self, work: Work, id: TimeStamp) -> Result<WorkResponse, Undone> {
        let region = self.region_of(&work)?;
        let range = work.layers.span.region_range(self.store().api_version());
        let raised =
            self.regions.txn().raise_fence(&work.context, range.intersect(&region.range), id);
        Ok(WorkResponse { is_contended: !raised.await?, ..WorkResponse::default() })
    }

    pub(super) async fn ingest(
        &self,
        context: Context,
        Tables { tables, fence }: &Tables,
    ) -> Result<WorkResponse, Undone> {
        let context = Context { replica_read: false, ..context };
        let fence = (*fence != 0).then_some(TimeStamp(*fence));
        let answer = self.import.take_in_behind(fence, context, tables).await;
        let error = answer.map_err(Refusal::Call)?.error;
        let is_contended = error.as_ref().is_some_and(|error| error.message == FENCE_IS_DOWN);
        let region_error = error.filter(|_| !is_contended);
        Ok(WorkResponse { region_error, is_contended, ..WorkResponse::default() })
    }

    pub(super) async fn discard(&self, tables: &[SstMeta]) -> Result<WorkResponse, Undone> {
        let files: Vec<_> = tables.iter().filter_map(ImportedFile::from_proto).collect();
        let folder = self.import.folder().clone();
        let remove = move || {
            let removed = files.iter().try_for_each(|file| folder.remove(file));
            removed.map_err(|error| Refusal::Text(error.to_string()))
        };
        self.import.on_pool(remove).await?;
        Ok(WorkResponse::default())
    }
}
