//! Estimates how many bytes of a file are dead: deleted, overwritten, or garbage by the rule.
//!
//! The estimate reads the file at a few places, evenly spaced by bytes and not by keys, so that
//! a few large values count as much as many small values. It needs no memory of deletions, and so
//! finds those from before a restart too. The blobs of a file are drawn from its pointers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base::Prng;
use rocksdb::{DBRawIterator, Range, ReadOptions, SizeApproximationFlags};
use shim::blobs::Pointer;

use super::Tables;
use super::tables::behind;
use crate::engine::garbage::goes;
use crate::engine::{Cf, Engine, EngineError, GarbageWalk, RocksEngine, Snapshot};

/// Places at which a file is read.
const PLACES: u32 = 16;

/// A place has at most so many records, ...
const PLACE_RECORDS: usize = 16;
/// ... which lie within so many bytes, or within so many times the size of the records around.
const PLACE_BYTES: u64 = 8 << 10;
const PLACE_LARGE_RECORDS: u64 = 4;

/// Blobs are drawn until they have about so many bytes, within these bounds of their number.
const BLOB_SAMPLE_BYTES: u64 = 8 << 20;
const BLOB_SAMPLES_MIN: u64 = 16;
const BLOB_SAMPLES_MAX: u64 = 128;

/// A file or its blobs are not read if the other has so many times the bytes.
const NEGLECT_FACTOR: u64 = 16;

/// Halvings on the way to a place, for keys that halve badly.
const HALVINGS_MAX: u32 = 48;

/// A file whose keys span more bytes is not read: each seek would open all files in that span. Such
/// files lie in the upper levels of a large store, and hold little of its data.
const SPAN_BYTES_MAX: u64 = 8 << 30;

/// The name of the database in files that were ingested (`table/sst_file_writer.cc`). Such a file
/// does not know its own number.
const INGESTED: &[u8] = b"SST Writer";

/// The estimate for some files.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Survey {
    /// The share of dead bytes, of the files and their blobs, from 0 to 1.
    pub dead: f64,
    /// Whether records were seen that will be garbage later without any write.
    pub expires: bool,
}

/// A key of the file, and the bytes of its record.
#[derive(Clone)]
struct Mark(Vec<u8>, u64);

struct Surveyor<'a> {
    engine: &'a RocksEngine,
    cf: Cf,
    records: DBRawIterator<'a>,
    now: Arc<dyn Snapshot>,
    walk: Option<Box<dyn GarbageWalk>>,
    found: Survey,
}

impl RocksEngine {
    /// Samples the files. Records whose deletion is still in memory are not found.
    pub fn survey(&self, tables: &Tables) -> Result<Survey, EngineError> {
        let cf = tables.cf;
        if tables.blobs.is_some_and(|blobs| !blobs.is_noted) {
            // Only a rewrite makes the blobs count in the sizes of regions.
            return Ok(Survey { dead: 1.0, expires: false });
        }
        if self.table_bytes_in(cf, &tables.range())? > SPAN_BYTES_MAX {
            return Ok(Survey::default());
        }
        let records = self.records_of(tables);
        let ((now, sequence), walk) = (self.numbered_snapshot(), self.garbage_walk(cf));
        let found = Survey::default();
        let mut surveyor = Surveyor { engine: self, cf, records, now, walk, found };
        let (own, blobs) = (tables.bytes, tables.blob_bytes());
        let blob_share = blobs as f64 / (own + blobs) as f64;
        if own * NEGLECT_FACTOR >= blobs {
            surveyor.read_files()?;
            surveyor.found.dead *= 1.0 - blob_share;
        }
        if blobs * NEGLECT_FACTOR >= own {
            let pointers = self.pointers_of(tables)?.unwrap_or_default();
            let dead = surveyor.read_blobs(&pointers, Prng::new(sequence))?;
            surveyor.found.dead += dead * blob_share;
        }
        assert!((0.0..1.001).contains(&surveyor.found.dead), "a share: {:?}", surveyor.found);
        Ok(surveyor.found)
    }

    /// The rule that a compaction of the family would follow now.
    pub(super) fn garbage_walk(&self, cf: Cf) -> Option<Box<dyn GarbageWalk>> {
        self.garbage().compaction().filter(|_| matches!(cf, Cf::Default | Cf::Write))
    }

    /// A cursor on the first record of `tables`, which sees no other file. It does see memory, and
    /// all ingested files if `tables` were ingested, so it serves for estimates only.
    pub(super) fn records_of(&self, tables: &Tables) -> DBRawIterator<'_> {
        let number = |name: &String| name.trim_matches(|c: char| !c.is_ascii_digit()).parse().ok();
        let numbers: Vec<u64> = tables.names.iter().filter_map(number).collect();
        assert_eq!(numbers.len(), tables.names.len(), "{:?} are numbered", tables.names);
        let is_met = Arc::new(AtomicBool::new(false));
        let open = |is_ingested: bool| {
            let (numbers, is_met) = (numbers.clone(), is_met.clone());
            let mut reads = ReadOptions::default();
            reads.set_table_filter(move |table| {
                let is_wanted = match table.db_id() == INGESTED {
                    true => is_ingested,
                    false => numbers.contains(&table.orig_file_number()),
                };
                is_met.fetch_or(is_wanted, Ordering::Relaxed);
                is_wanted
            });
            // The range deletions of a skipped file would still hide records (`db/table_cache.cc`).
            #[expect(deprecated, reason = "deprecated as a way to save time, and still obeyed")]
            reads.set_ignore_range_deletions(true);
            reads.set_iterate_range(tables.first.clone()..behind(&tables.last));
            reads.fill_cache(false);
            let mut records = self.db().raw_iterator_cf_opt(self.family(tables.cf), reads);
            records.seek_to_first();
            records
        };
        let records = open(false);
        if is_met.load(Ordering::Relaxed) { records } else { open(true) }
    }
}

impl Surveyor<'_> {
    fn read_files(&mut self) -> Result<(), EngineError> {
        let first = self.mark()?;
        self.records.seek_to_last();
        let (Some(first), Some(last)) = (first, self.mark()?) else { return Ok(()) };
        let bytes = self.bytes(&first.0, &behind(&last.0));
        let place = |number| (f64::from(number) + 0.5) / f64::from(PLACES);
        let places: Vec<_> = (0..PLACES).map(place).collect();
        self.visit([first, last], bytes, &places, HALVINGS_MAX)
    }

    /// The share of dead bytes. The blobs are divided into stretches of equal bytes, and one of
    /// each is drawn: even steps could miss that every third key was deleted.
    fn read_blobs(&mut self, pointers: &[Pointer], mut prng: Prng) -> Result<f64, EngineError> {
        let bytes: u64 = pointers.iter().map(|pointer| pointer.bytes).sum();
        let samples = BLOB_SAMPLE_BYTES * pointers.len() as u64 / bytes.max(1);
        let samples = samples.clamp(BLOB_SAMPLES_MIN, BLOB_SAMPLES_MAX);
        let stretch = (bytes / samples).max(1);
        let mut places = (0..samples).map(|at| at * stretch + prng.below(stretch)).peekable();
        let (mut end, mut dead) = (0, 0);
        for pointer in pointers {
            end += pointer.bytes;
            let hits = std::iter::from_fn(|| places.next_if(|place| *place < end)).count();
            if hits > 0 && (pointer.is_overwritten || self.is_gone_or_dead(&pointer.key)?) {
                dead += hits;
            }
        }
        Ok(dead as f64 / samples as f64)
    }

    fn is_gone_or_dead(&mut self, key: &[u8]) -> Result<bool, EngineError> {
        self.records.seek(key);
        Ok(self.mark()?.is_none_or(|mark| mark.0 != key) || self.is_dead()?)
    }

    /// Whether the record under the cursor is dead. Notes a live record that will expire.
    fn is_dead(&mut self) -> Result<bool, EngineError> {
        let (key, value) = self.records.item().expect("the cursor stands on a record");
        let is_garbage =
            self.walk.as_mut().is_some_and(|walk| goes(&mut **walk, self.cf, key, value));
        if is_garbage || self.now.get_aside(self.cf, key)?.as_deref() != Some(value) {
            return Ok(true);
        }
        if self.cf == Cf::Default {
            self.found.expires |= self.walk.as_ref().is_some_and(|it| it.expires(key, value));
        }
        Ok(false)
    }

    /// The record under the cursor; `None` at the end.
    fn mark(&self) -> Result<Option<Mark>, EngineError> {
        self.records.status().map_err(|error| self.engine.fail("read a file of", error))?;
        Ok(self.records.item().map(|(key, value)| Mark(key.to_vec(), size(key, value))))
    }

    fn bytes(&self, from: &[u8], to: &[u8]) -> u64 {
        let family = self.engine.family(self.cf);
        let (files, range) = (SizeApproximationFlags::INCLUDE_FILES, Range::new(from, to));
        let sizes = self.engine.db().get_approximate_sizes_cf_with_flags(family, files, &[range]);
        sizes.into_iter().flatten().sum()
    }

    /// Reads at `places`, which are shares of the `bytes` from the first mark to the second.
    fn visit(
        &mut self,
        [first, last]: [Mark; 2],
        bytes: u64,
        places: &[f64],
        halvings: u32,
    ) -> Result<(), EngineError> {
        if places.is_empty() {
            return Ok(());
        }
        let is_small = bytes <= PLACE_BYTES.max(PLACE_LARGE_RECORDS * first.1.min(last.1));
        if is_small || halvings == 0 || first.0 >= last.0 {
            return self.read(&first.0, &last.0, places.len());
        }
        self.records.seek(middle(&first.0, &last.0));
        let Some(above) = self.mark()? else { return Ok(()) };
        self.records.prev();
        let Some(below) = self.mark()? else { return Ok(()) };
        let left_bytes = self.bytes(&first.0, &above.0).min(bytes);
        let border = left_bytes as f64 / bytes as f64;
        let (left, right) = places.split_at(places.partition_point(|place| *place < border));
        let left: Vec<_> = left.iter().map(|place| place / border).collect();
        let right: Vec<_> = right.iter().map(|place| (place - border) / (1.0 - border)).collect();
        self.visit([first, below], left_bytes, &left, halvings - 1)?;
        self.visit([above, last], bytes - left_bytes, &right, halvings - 1)
    }

    /// Reads the records from `first` to `last`, which stand for so many places.
    fn read(&mut self, first: &[u8], last: &[u8], places: usize) -> Result<(), EngineError> {
        let (mut all, mut dead) = (0, 0);
        self.records.seek(first);
        for _ in 0..PLACE_RECORDS * places {
            let Some((key, value)) = self.records.item() else { break };
            let (bytes, is_last) = (size(key, value), key >= last);
            all += bytes;
            dead += if self.is_dead()? { bytes } else { 0 };
            if is_last {
                break;
            }
            self.records.next();
        }
        self.found.dead += dead as f64 / all.max(1) as f64 * places as f64 / f64::from(PLACES);
        Ok(())
    }
}

pub(super) fn size(key: &[u8], value: &[u8]) -> u64 {
    (key.len() + value.len()) as u64
}

/// A key above `low` and not above `high`, half-way at the first byte in which they differ.
fn middle(low: &[u8], high: &[u8]) -> Vec<u8> {
    assert!(low < high, "a range with two keys is halved");
    let common = low.iter().zip(high).take_while(|(low, high)| low == high).count();
    let mut middle = high[..=common].to_vec();
    if let Some(low) = low.get(common) {
        middle[common] = low + (high[common] - low).div_ceil(2);
    }
    middle
}
