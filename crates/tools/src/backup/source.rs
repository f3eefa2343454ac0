//! Reads the rows of a cluster through the leaders of its regions.
//!
//! In API V1 raw keys and transactions have the same key space, and long values of transactions lie
//! among the raw keys, each under its key's encoding and a timestamp. They are told apart by that
//! form where there are transactions at all; then raw values are asked for only where there are raw
//! keys.

use base::{KeyRange, RawRow, TimeStamp, codec};
use bytes::Bytes;
use client::{ApiVersion, ClientError, Db, DbOptions, Pair, Raw, Snapshot};

use super::Way;
use super::files::Kind;
use super::plan::{self, Part};
use crate::CommandError;
use crate::remote::{GrpcLink, Placement};

/// Pages have this many bytes, about.
const PAGE_BYTES: usize = 1 << 20;

/// Rows of the first page, as nobody knows yet how large they are, and of any.
const FIRST_ROWS: usize = 16;
const ROWS_MAX: usize = 4096;

/// The rows of a cluster as of one timestamp. Cheap to clone.
#[derive(Clone)]
pub(super) struct Source {
    served: ApiVersion,
    /// One for each version in which requests have to be made.
    readers: Vec<Reader>,
    /// Whether values of transactions may lie among the raw keys.
    has_txn: bool,
    /// Whether the stores send rows. TiKV does not: its raw keys of API V1 are read with scans.
    sends_rows: bool,
}

#[derive(Clone)]
struct Reader {
    version: ApiVersion,
    db: Db<GrpcLink>,
    raw: Raw<GrpcLink>,
    snapshot: Snapshot<GrpcLink>,
}

/// A walk over the rows of a part.
pub(super) struct Walk<'a> {
    source: &'a Source,
    part: &'a Part,
    /// Changes of transactions count after this; 0: all keys with a value.
    since: TimeStamp,
    /// Where the next page begins; none at the end.
    next: Option<Bytes>,
    /// Rows of the next page.
    rows: usize,
}

impl Source {
    /// The cluster as it is now.
    pub(super) async fn open(way: &Way<'_>) -> Result<Self, CommandError> {
        let (link, served) = way.open().await?;
        let mut links = vec![(served, link)];
        if served == ApiVersion::V2 {
            links.push((ApiVersion::V1, way.link().await?));
        }
        let mut readers = Vec::new();
        let mut ts = None;
        for (version, link) in links {
            let options = DbOptions { api_version: version, patience: way.patience };
            let db = Db::new(link, options);
            let ts = *ts.get_or_insert(db.timestamp().await?);
            let snapshot = db.snapshot_at(ts).in_all_keyspaces().aside();
            readers.push(Reader { version, raw: db.raw().in_all_keyspaces(), snapshot, db });
        }
        let mut source = Self { served, readers, has_txn: false, sends_rows: true };
        if served == ApiVersion::V1 {
            source.has_txn = !source.readers[0].snapshot.scan(b"", b"", 1).await?.is_empty();
            source.sends_rows = match source.readers[0].raw.rows(b"", b"\0").await {
                Ok(_) => true,
                Err(ClientError::Refused { .. }) => false,
                Err(error) => return Err(error.into()),
            };
        }
        Ok(source)
    }

    /// The version of the API that the cluster serves.
    pub(super) fn served(&self) -> ApiVersion {
        self.served
    }

    /// The timestamp at which transactional data are read.
    pub(super) fn timestamp(&self) -> TimeStamp {
        self.readers[0].snapshot.timestamp()
    }

    /// A timestamp above all that was read.
    pub(super) async fn new_timestamp(&self) -> Result<TimeStamp, ClientError> {
        self.readers[0].db.timestamp().await
    }

    /// The cluster's placement driver.
    pub(super) fn placement(&self) -> &Placement {
        self.readers[0].db.link().placement()
    }

    fn reader(&self, part: &Part) -> &Reader {
        let reader = self.readers.iter().find(|reader| reader.version == part.version);
        reader.expect("there is one for each version that parts have")
    }

    /// The rows of a part, page by page.
    pub(super) fn walk<'a>(&'a self, part: &'a Part) -> Walk<'a> {
        self.walk_since(part, TimeStamp(0))
    }

    /// A walk that skips transactional changes before `since`. Deleted keys are among the rows.
    pub(super) fn walk_since<'a>(&'a self, part: &'a Part, since: TimeStamp) -> Walk<'a> {
        let next = Some(part.range.start.clone());
        Walk { source: self, part, since, next, rows: FIRST_ROWS }
    }

    /// Finds a key in the range that has a value. Leftovers of transactions do not count.
    pub(super) async fn any_key(&self, range: &KeyRange) -> Result<Option<Bytes>, ClientError> {
        let source = Self { has_txn: true, ..self.clone() };
        for space in plan::spaces(self.served) {
            let part = Part { range: space.range.intersect(range), ..space };
            let mut walk = source.walk(&part);
            while !part.range.is_empty() && !walk.is_over() {
                if let Some(row) = walk.page().await?.first() {
                    return Ok(Some(row.key.clone()));
                }
            }
        }
        Ok(None)
    }
}

impl Walk<'_> {
    /// Whether all rows were read.
    pub(super) fn is_over(&self) -> bool {
        self.next.is_none()
    }

    /// The key at which the walk resumes, after the rows read; `None` at the end.
    pub(super) fn goes_on_at(&self) -> Option<&[u8]> {
        self.next.as_deref()
    }

    /// The next rows. There may be none although others follow.
    pub(super) async fn page(&mut self) -> Result<Vec<RawRow>, ClientError> {
        let Some(start) = self.next.take() else { return Ok(Vec::new()) };
        let reader = self.source.reader(self.part);
        let end = &self.part.range.end;
        if self.part.kind == Kind::Txn {
            let (rows, next) = reader.snapshot.changes(&start, end, self.since).await?;
            self.next = next;
            return Ok(rows);
        }
        if self.source.has_txn && self.source.served == ApiVersion::V1 {
            return self.raw_among_versions(&start).await;
        }
        if self.source.sends_rows {
            let (rows, next) = reader.raw.rows(&start, end).await?;
            self.next = next;
            return Ok(rows);
        }
        let pairs = reader.raw.scan(&start, end, self.rows).await?;
        self.go_on_behind(pairs.last().map(|pair| &pair.key), pairs.len());
        let bytes: usize = pairs.iter().map(|pair| pair.key.len() + pair.value.len()).sum();
        if !pairs.is_empty() {
            let fitting = PAGE_BYTES * pairs.len() / bytes.max(1);
            self.rows = fitting.clamp(1, ROWS_MAX).min(self.rows * 8);
        }
        Ok(pairs.into_iter().map(row).collect())
    }

    /// Raw rows where most of what raw calls see may be values of transactions.
    async fn raw_among_versions(&mut self, start: &Bytes) -> Result<Vec<RawRow>, ClientError> {
        let raw = &self.source.reader(self.part).raw;
        let end = &self.part.range.end;
        let keys = raw.scan_keys(start, end, self.rows).await?;
        if keys.iter().all(|key| is_version(key)) {
            self.go_on_behind(keys.last(), keys.len());
            self.rows = ROWS_MAX.min(self.rows * 8);
            return Ok(Vec::new());
        }
        let (mut rows, next) = raw.rows(start, end).await?;
        (self.next, self.rows) = (next, FIRST_ROWS);
        rows.retain(|row| !is_version(&row.key));
        Ok(rows)
    }

    /// A page of fewer rows than were asked for is the last one.
    fn go_on_behind(&mut self, last: Option<&Bytes>, count: usize) {
        let last = last.filter(|_| count >= self.rows);
        self.next = last.map(|last| [last, &[0][..]].concat().into());
    }
}

fn row(pair: Pair) -> RawRow {
    RawRow { key: pair.key, value: pair.value, expiry_s: 0 }
}

/// Whether a raw key has the form under which a transaction's long value lies: an encoded key, then
/// the inverse of a timestamp that a clock of our time gave.
fn is_version(key: &[u8]) -> bool {
    /// 2010 and 2200, in milliseconds since 1970.
    const TIME: std::ops::Range<u64> = 1_262_304_000_000..7_258_118_400_000;
    let Some((encoded, ts)) = key.split_last_chunk::<8>() else { return false };
    let ts = TimeStamp(!u64::from_be_bytes(*ts));
    TIME.contains(&ts.physical_ms())
        && codec::decode_bytes(encoded).is_some_and(|(_, taken)| taken == encoded.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_transactions_are_told_from_raw_keys() {
        let ts = TimeStamp::compose(1_750_000_000_000, 7);
        let version = |key: &[u8], ts: TimeStamp| {
            [&codec::encode_bytes(key)[..], &(!ts.0).to_be_bytes()].concat()
        };
        assert!(is_version(&version(b"", ts)) && is_version(&version(b"a key of some length", ts)));
        assert!(!is_version(&version(b"k", TimeStamp(5))), "no time at all");
        for raw in [&b""[..], b"k", b"12345678", b"seventeen letters", &codec::encode_bytes(b"k")] {
            assert!(!is_version(raw), "{raw:?}");
        }
    }
}
