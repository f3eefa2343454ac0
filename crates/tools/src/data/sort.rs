//! Sorts any number of rows in bounded memory: sorted runs in one temporary file, then a merge.
//! Of rows with one key the last survives.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Cursor, Read, Seek, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

use backup::format::Row;
use bytes::{Buf, Bytes};

/// A run has so many pages, and so has a region that the import makes.
const PAGES_A_RUN: usize = 8;

/// Keys that a full run contributes to the choice of borders.
const SAMPLES_A_RUN: usize = 32;

/// The buffers of all runs during the merge, and the bounds of each.
const MERGE_BYTES: usize = 16 << 20;
const BUFFER_BYTES_MIN: usize = 4 << 10;
const BUFFER_BYTES_MAX: usize = 256 << 10;

/// The lengths and the expiry time before a row's key.
const HEAD_BYTES: usize = 16;

/// Eight bytes of a row's key, which decide most comparisons, and the row's offset.
type Entry = (u64, usize);

/// Gathers rows.
pub(crate) struct Sorter {
    folder: PathBuf,
    page_bytes: usize,
    /// The rows of the present run, in the order of the file.
    rows: Vec<u8>,
    entries: Vec<Entry>,
    /// Has no name, so it goes with the process.
    file: Option<Arc<File>>,
    runs: Vec<Range<u64>>,
    samples: Vec<Bytes>,
}

fn row_at(rows: &[u8], offset: usize) -> (Row<'_>, &[u8]) {
    let mut rest = &rows[offset..];
    let row = Row::take(&mut rest).expect("an entry points at a whole row");
    (row, &rows[offset..rows.len() - rest.len()])
}

impl Sorter {
    pub(crate) fn new(folder: PathBuf, page_bytes: usize) -> Self {
        let rows = Vec::with_capacity((PAGES_A_RUN + 2) * page_bytes);
        let (entries, runs, samples) = Default::default();
        Self { folder, page_bytes, rows, entries, file: None, runs, samples }
    }

    pub(crate) fn push(&mut self, row: &Row<'_>) -> io::Result<()> {
        self.entries.push((0, self.rows.len()));
        row.append_to(&mut self.rows);
        if self.rows.len() + size_of_val(&self.entries[..]) >= PAGES_A_RUN * self.page_bytes {
            self.spill()?;
        }
        Ok(())
    }

    fn spill(&mut self) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file.clone(),
            None => self.file.insert(Arc::new(tempfile::tempfile_in(&self.folder)?)).clone(),
        };
        let mut out = BufWriter::with_capacity(BUFFER_BYTES_MAX, &*file);
        let start = out.stream_position()?;
        self.write_run(&mut out)?;
        self.runs.push(start..out.stream_position()?);
        Ok(())
    }

    /// Writes the gathered rows in key order, each key once, and forgets them.
    fn write_run(&mut self, out: &mut impl Write) -> io::Result<()> {
        let rows = &self.rows[..];
        let key = |entry: &Entry| row_at(rows, entry.1).0.key;
        let shared = self.entries.iter().map(key).reduce(common_start).map_or(0, <[u8]>::len);
        for entry in &mut self.entries {
            let (rest, mut bytes) = (&key(entry)[shared..], [0; 8]);
            bytes[..rest.len().min(8)].copy_from_slice(&rest[..rest.len().min(8)]);
            entry.0 = u64::from_be_bytes(bytes);
        }
        let by_key = |a: &Entry, b: &Entry| a.0.cmp(&b.0).then_with(|| key(a).cmp(key(b)));
        self.entries.sort_unstable_by(|a, b| by_key(a, b).then(b.1.cmp(&a.1)));
        self.entries.dedup_by(|a, b| by_key(a, b).is_eq());
        let (step, mut bytes) = (self.page_bytes * PAGES_A_RUN / SAMPLES_A_RUN, 0);
        for (_, offset) in self.entries.drain(..) {
            let (row, encoded) = row_at(rows, offset);
            out.write_all(encoded)?;
            bytes += encoded.len();
            while bytes >= step {
                self.samples.push(Bytes::copy_from_slice(row.key));
                bytes -= step;
            }
        }
        self.rows.clear();
        Ok(())
    }

    /// Returns the sorted rows, and keys that cut them into parts of a region's size.
    pub(crate) fn finish(mut self) -> io::Result<(Merge, Vec<Bytes>)> {
        let mut inputs: Vec<Box<dyn BufRead + Send>> = Vec::new();
        // A small import needs no folder.
        let mut last = Vec::new();
        if self.rows.len() <= self.page_bytes {
            self.write_run(&mut last)?
        } else {
            self.spill()?
        }
        if let Some(file) = &self.file {
            let room = (MERGE_BYTES / self.runs.len()).clamp(BUFFER_BYTES_MIN, BUFFER_BYTES_MAX);
            for left in self.runs {
                let part = Part { file: file.clone(), left };
                inputs.push(Box::new(BufReader::with_capacity(room, part)));
            }
        }
        inputs.push(Box::new(Cursor::new(last)));
        let mut runs = BinaryHeap::new();
        for (number, input) in inputs.into_iter().enumerate() {
            let mut run = Run { key: Vec::new(), number, head: [0; HEAD_BYTES], input };
            if run.advance()? {
                runs.push(run);
            }
        }
        self.samples.sort_unstable();
        let borders = self.samples.into_iter().step_by(SAMPLES_A_RUN).skip(1).collect();
        let page_bytes = self.page_bytes;
        Ok((Merge { runs, page_bytes, last_key: None, now_s: 0, rows: 0 }, borders))
    }
}

fn common_start<'a>(a: &'a [u8], b: &'a [u8]) -> &'a [u8] {
    if b.starts_with(a) { a } else { &a[..a.iter().zip(b).take_while(|(a, b)| a == b).count()] }
}

/// A run in the temporary file.
struct Part {
    file: Arc<File>,
    left: Range<u64>,
}

impl Read for Part {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let wanted = (self.left.end - self.left.start).min(out.len() as u64) as usize;
        self.file.read_exact_at(&mut out[..wanted], self.left.start)?;
        self.left.start += wanted as u64;
        Ok(wanted)
    }
}

/// A run during the merge. Its input stands before the value of its first row, so that large values
/// are not in memory for all runs at once.
struct Run {
    key: Vec<u8>,
    number: usize,
    head: [u8; HEAD_BYTES],
    input: Box<dyn BufRead + Send>,
}

impl Run {
    /// Reads the next row's key. Returns false at the end.
    fn advance(&mut self) -> io::Result<bool> {
        if self.input.fill_buf()?.is_empty() {
            return Ok(false);
        }
        self.input.read_exact(&mut self.head)?;
        self.key.resize((&self.head[..]).get_u32_le() as usize, 0);
        self.input.read_exact(&mut self.key).map(|()| true)
    }

    fn copy_row(&mut self, page: &mut Vec<u8>) -> io::Result<()> {
        page.extend_from_slice(&self.head);
        page.extend_from_slice(&self.key);
        let start = page.len();
        page.resize(start + (&self.head[4..]).get_u32_le() as usize, 0);
        self.input.read_exact(&mut page[start..])
    }
}

/// The greatest run has the smallest key, and is the latest of those with that key.
impl Ord for Run {
    fn cmp(&self, other: &Self) -> Ordering {
        other.key.cmp(&self.key).then(self.number.cmp(&other.number))
    }
}

impl PartialOrd for Run {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Run {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Run {}

/// All rows in key order.
pub(crate) struct Merge {
    runs: BinaryHeap<Run>,
    page_bytes: usize,
    last_key: Option<Vec<u8>>,
    now_s: u64,
    rows: u64,
}

impl Merge {
    /// Leaves out the keys whose last row has expired at this time.
    pub(crate) fn unexpired_at(self, now_s: u64) -> Self {
        Self { now_s, ..self }
    }

    /// The rows of all pages so far.
    pub(crate) fn rows(&self) -> u64 {
        self.rows
    }

    /// The next page; `None` behind the last.
    pub(crate) fn page(&mut self) -> io::Result<Option<Bytes>> {
        let mut page = Vec::with_capacity(self.page_bytes + self.page_bytes / 8);
        while page.len() < self.page_bytes
            && let Some(mut run) = self.runs.peek_mut()
        {
            let start = page.len();
            run.copy_row(&mut page)?;
            let is_replaced = self.last_key.as_ref() == Some(&run.key);
            if is_replaced || (1..=self.now_s).contains(&(&run.head[8..]).get_u64_le()) {
                page.truncate(start);
            } else {
                self.rows += 1;
            }
            std::mem::swap(self.last_key.get_or_insert_default(), &mut run.key);
            if !run.advance()? {
                PeekMut::pop(run);
            }
        }
        Ok((!page.is_empty()).then(|| page.into()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use base::Prng;

    use super::*;

    #[test]
    fn rows_come_in_key_order_and_the_last_of_a_key_survives() {
        for seed in 0..40 {
            let mut prng = Prng::new(seed);
            let mut sorter = Sorter::new(std::env::temp_dir(), 256);
            let mut model = BTreeMap::new();
            for number in 0..seed * seed {
                // Keys that are prefixes of each other, with zeros, beyond eight bytes.
                let tail = (0..prng.below(12)).map(|_| prng.below(8) as u8 / 7);
                let key: Vec<u8> = vec![7; seed as usize % 3].into_iter().chain(tail).collect();
                let value = number.to_string().into_bytes();
                sorter.push(&Row { key: &key, value: &value, expiry_s: number }).expect("room");
                model.insert(key, (value, number));
            }
            let (mut merge, borders) = sorter.finish().expect("the folder has room");
            let pages: Vec<_> = std::iter::from_fn(|| merge.page().expect("read")).collect();
            let mut expected = Vec::new();
            for (key, (value, expiry_s)) in &model {
                Row { key, value, expiry_s: *expiry_s }.append_to(&mut expected);
            }
            assert_eq!((pages.concat(), merge.rows()), (expected, model.len() as u64), "{seed}");
            assert!(borders.is_sorted() && (seed < 30 || !borders.is_empty()), "{seed}");
        }
    }
}
