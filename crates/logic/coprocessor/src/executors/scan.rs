//! The first executor: rows of a table or of an index.

use base::KeyRange;
use bytes::Bytes;

use super::{Executor, Run};
use crate::columns::{Batch, Column};
use crate::error::Result;
use crate::rows::{IndexRows, PREFIX, TableRows, check_columns};
use crate::source::{Pair, Source, is_prefix_range};
use crate::tipb;
use crate::types::{FieldType, Kind};
use crate::values::Decimal;

/// Rows of the first batch. Later ones are larger: a LIMIT may need few rows.
const FIRST_ROWS: usize = 32;

/// Rows of the largest batch.
pub const ROWS_MAX: usize = 1024;

/// Bytes of keys and values after which a batch ends: rows may have megabytes each.
pub(super) const BATCH_BYTES_MAX: usize = 1 << 20;

/// Which ranges over all keys with a prefix hold no key but the prefix. TiDB asks so for one key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Points {
    /// None are known to.
    #[default]
    None,
    /// Those of whole integer handles.
    Handles,
    /// All: the ranges give each column of a unique index.
    All,
}

impl Points {
    fn has(self, range: &KeyRange) -> bool {
        let is_whole = match self {
            Self::None => false,
            Self::Handles => range.start.len() == PREFIX + size_of::<i64>(),
            Self::All => true,
        };
        range.end.strip_suffix(&[0]) == Some(&range.start[..])
            || is_whole && is_prefix_range(&range.start, &range.end)
    }
}

/// Walks over the ranges of a request, and knows how far it is.
pub struct Scanner<'a> {
    source: &'a mut dyn Source,
    ranges: &'a [KeyRange],
    reverse: bool,
    points: Points,
    /// Ranges that are done, and whether the next one is begun.
    done: usize,
    is_begun: bool,
    /// The last key of the last batch, unless that went to the end.
    last: Option<Vec<u8>>,
    /// Keys that may still be read; `None`: any number.
    keys_left: Option<u64>,
    /// Keys of each range.
    counts: Vec<i64>,
    /// Bytes of all keys and values.
    bytes: u64,
}

impl<'a> Scanner<'a> {
    /// Over these ranges, from the last one if `reverse`. Ranges are in the order of their keys.
    pub fn new(
        source: &'a mut dyn Source,
        ranges: &'a [KeyRange],
        reverse: bool,
        keys_left: Option<u64>,
    ) -> Self {
        let done = 0;
        let is_begun = false;
        let last = None;
        let counts = vec![0; ranges.len()];
        let bytes = 0;
        let points = Points::None;
        Self { source, ranges, reverse, points, done, is_begun, last, keys_left, counts, bytes }
    }

    /// Lets the scanner read the ranges of `points` as single keys.
    #[must_use]
    pub fn with_points(self, points: Points) -> Self {
        Self { points, ..self }
    }

    /// The source, for keys outside of the ranges.
    pub fn source(&mut self) -> &mut dyn Source {
        self.source
    }

    /// Reads up to `most` pairs, fewer if they are long. Returns false behind the last one.
    pub fn read(
        &mut self,
        most: usize,
        mut take: impl FnMut(Pair<'_>) -> Result<()>,
    ) -> Result<bool> {
        self.last = None;
        let most = self.keys_left.map_or(most, |left| most.min(left as usize));
        let mut count = 0;
        let mut bytes = 0;
        while self.done < self.ranges.len() {
            let index = if self.reverse { self.ranges.len() - 1 - self.done } else { self.done };
            let range = &self.ranges[index];
            let before = count;
            let last = &mut self.last;
            let take = &mut |pair: Pair<'_>| {
                count += 1;
                bytes += pair.key.len() + pair.value.len();
                let is_full = count == most || bytes >= BATCH_BYTES_MAX;
                if is_full {
                    *last = Some(pair.key.to_vec());
                }
                take(pair)?;
                Ok(is_full)
            };
            let was_begun = std::mem::replace(&mut self.is_begun, true);
            let is_full = if self.points.has(range) {
                !was_begun && self.source.get(&range.start, take)?
            } else {
                if !was_begun {
                    self.source.begin(range, self.reverse)?;
                }
                self.source.each(take)?
            };
            self.counts[index] += (count - before) as i64;
            if is_full {
                self.bytes += bytes as u64;
                self.keys_left = self.keys_left.map(|left| left - count as u64);
                return Ok(true);
            }
            (self.done, self.is_begun) = (self.done + 1, false);
        }
        Ok(false)
    }

    /// No more pairs are left, as far as the ranges tell.
    fn pairs_at_most(&self) -> usize {
        match self.ranges {
            [range] if self.points.has(range) => 1,
            _ => usize::MAX,
        }
    }

    /// Whether the request may read no more keys.
    pub fn is_exhausted(&self) -> bool {
        self.keys_left == Some(0)
    }

    /// Bytes of the keys and values of all batches, the last one aside.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How many pairs each range had.
    pub fn counts(&self) -> &[i64] {
        &self.counts
    }

    /// The key range that is completely scanned so far. `None` stands for the whole request.
    pub fn covered(&self) -> Option<KeyRange> {
        let last = self.last.as_ref()?;
        let first_range = self.ranges.first()?;
        let last_range = self.ranges.last()?;
        if self.reverse {
            return Some(KeyRange::new(last.clone(), last_range.end.clone()));
        }
        let behind = [&last[..], &[0]].concat();
        Some(KeyRange::new(first_range.start.clone(), behind))
    }
}

/// How pairs become columns.
#[derive(Debug)]
pub enum Rows {
    /// Records.
    Table(TableRows),
    /// Index entries.
    Index(IndexRows),
}

/// Scans a table or an index.
#[derive(Debug)]
pub struct Scan {
    rows: Rows,
    schema: Vec<FieldType>,
    first_size: usize,
    next_size: usize,
    /// Rows of the largest batch of this scan.
    size_max: usize,
    is_done: bool,
}

impl Scan {
    /// A scan of these columns.
    pub fn new(rows: Rows, columns: &[tipb::ColumnInfo]) -> Result<Self> {
        check_columns(columns)?;
        let schema: Vec<_> = columns.iter().map(FieldType::from).collect();
        // NULLs and default values take room in a batch, but none in the stored rows.
        let slots = schema.iter().map(|field| match field.kind() {
            Kind::Decimal => size_of::<Decimal>(),
            _ => size_of::<i64>(),
        });
        let defaults = columns.iter().filter_map(|column| column.default_val.as_ref());
        let row_bytes: usize = slots.chain(defaults.map(Bytes::len)).sum();
        let size_max = (BATCH_BYTES_MAX / row_bytes.max(1)).clamp(1, ROWS_MAX);
        let (first_size, next_size) = (FIRST_ROWS, FIRST_ROWS);
        Ok(Self { rows, schema, first_size, next_size, size_max, is_done: false })
    }

    /// Reads full-size batches from the start, for a parent that consumes all rows before returning
    /// any.
    #[must_use]
    pub fn for_all_rows(self, is_so: bool) -> Self {
        let size = if is_so { ROWS_MAX } else { self.first_size };
        Self { first_size: size, next_size: size, ..self }
    }

    /// A scan of these columns of a table: see [`TableRows::new`].
    pub fn table(columns: &[tipb::ColumnInfo], primary: &[i64], changed: &[i64]) -> Result<Self> {
        let rows = Rows::Table(TableRows::new(columns, primary, changed));
        Self::new(rows, columns)
    }
}

impl Executor for Scan {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn is_done(&self) -> bool {
        self.is_done
    }

    fn rewind(&mut self) -> bool {
        (self.next_size, self.is_done) = (self.first_size, false);
        true
    }

    fn next(&mut self, run: &mut Run<'_>) -> Result<Option<Batch>> {
        if self.is_done {
            return Ok(None);
        }
        let size = self.next_size.min(self.size_max);
        self.next_size = size * 2;
        let room = run.scanner.pairs_at_most().min(size);
        let column = |field: &FieldType| Column::new(field.kind(), room);
        let mut columns: Vec<Column> = self.schema.iter().map(column).collect();
        let mut rows = 0;
        let context = run.context;
        let more = match &mut self.rows {
            _ if self.schema.is_empty() => run.scanner.read(size, |_| {
                rows += 1;
                Ok(())
            }),
            Rows::Table(table) => run.scanner.read(size, |pair| {
                rows += 1;
                table.read(&pair, context, &mut columns).map_err(|error| error.at_key(pair.key))
            }),
            Rows::Index(index) => run.scanner.read(size, |pair| {
                rows += 1;
                index.read(&pair, context, &mut columns).map_err(|error| error.at_key(pair.key))
            }),
        }?;
        self.is_done = !more;
        let batch = Batch { columns, rows };
        context.allowance.begin_batch(batch.memory() + rows)?;
        Ok(Some(batch))
    }
}
