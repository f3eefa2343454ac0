//! Finds rows with the same key, in bounded memory, by sorting each key together with its line.

use std::io;
use std::path::PathBuf;

use backup::format::Row;
use base::Readable;

use super::sort::Sorter;

/// The keys of a file.
pub(super) struct Duplicates(Sorter);

impl Duplicates {
    pub(super) fn new(directory: PathBuf, page_bytes: usize) -> Self {
        Self(Sorter::new(directory, page_bytes))
    }

    pub(super) fn push(&mut self, key: &str, line: u64) -> io::Result<()> {
        // UTF-8 has no 0xff, so no longer key sorts between two lines of this key.
        let entry = [key.as_bytes(), &[0xff], &line.to_be_bytes()].concat();
        self.0.push(&Row { key: &entry, value: &[], expiry_s: 0 })
    }

    /// A message that names the first line which repeats a key, if there is one.
    pub(super) fn find(self) -> io::Result<Option<String>> {
        let (mut merge, _) = self.0.finish()?;
        let (mut last_key, mut last_line) = (Vec::new(), 0);
        let mut first: Option<(u64, u64, Vec<u8>)> = None;
        let mut count = 0_u64;
        while let Some(page) = merge.page()? {
            let mut rest = &page[..];
            while let Some(row) = Row::take(&mut rest) {
                let (marked, line) = row.key.split_last_chunk::<8>().expect("push adds the line");
                let (key, line) = (&marked[..marked.len() - 1], u64::from_be_bytes(*line));
                if last_key != key {
                    (last_key, last_line) = (key.to_vec(), line);
                    continue;
                }
                count += 1;
                if first.as_ref().is_none_or(|(earliest, ..)| line < *earliest) {
                    first = Some((line, last_line, key.to_vec()));
                }
            }
        }
        Ok(first.map(|(line, earlier, key)| {
            format!(
                "line {line}: duplicate key '{}', first in line {earlier} (duplicates in the file: \
                 {count}): remove them, or add a column to --key",
                Readable::new(&key)
            )
        }))
    }
}
