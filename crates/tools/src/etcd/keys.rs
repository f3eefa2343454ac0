//! The keys of a snapshot as of its last revision, in key order.
//!
//! The file has events in revision order. Only the keys and the places of the events are sorted, in
//! a temporary file; the values are read from the snapshot when they are needed.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};

use backup::format::Row;
use etcd_snapshot::{Contents, Entry, FileError, RESIDENT_BYTES_MAX, SnapshotFile, is_local};
use prost::Message;
use proto::mvccpb::KeyValue;
use tempfile::SpooledTempFile;

use crate::CommandError;
use crate::backup::one_line;
use crate::data::sort::Sorter;

/// Bytes of keys and values in one request, about; and of a page of the sorter.
const PAGE_BYTES: u64 = 1 << 20;

/// A key's cost in a page beyond its bytes.
const KEY_BYTES: u64 = 128;

/// Counts of the keys.
#[derive(Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) keys: u64,
    /// Of keys and values.
    pub(super) bytes: u64,
    /// The part of them that a node keeps in memory.
    pub(super) resident_bytes: u64,
    /// Keys that are left out, because they steer the garbage collection of another cluster.
    pub(super) local: u64,
    /// Keys that lose their lease, because the file lacks that lease.
    pub(super) unleased: u64,
}

pub(super) struct Keys {
    path: PathBuf,
    folder: PathBuf,
    file: SnapshotFile<File>,
    /// Lists of entries. A length stands before every list and every entry.
    pages: SpooledTempFile,
    page_count: u64,
    pub(super) counts: Counts,
}

fn unusable(path: &Path, why: impl Into<FileError>) -> CommandError {
    CommandError::new(one_line(&format!("{}: {}", path.display(), why.into())))
}

fn unsorted(folder: &Path, why: &io::Error) -> CommandError {
    let text = format!("cannot sort in {}: {why}: name another folder", folder.display());
    CommandError::new(one_line(&format!("{text} with --temp-dir")))
}

impl Keys {
    /// Reads and checks the whole file.
    pub(super) fn read(path: &Path, folder: PathBuf) -> Result<Self, CommandError> {
        // Opening a pipe would wait for its writer.
        let kind = std::fs::metadata(path).map_err(|why| unusable(path, why))?;
        if !kind.is_file() {
            let folder = "this is a folder; etcd keeps its keys in the file member/snap/db";
            let why = if kind.is_dir() { folder } else { "this is no regular file; save it first" };
            return Err(unusable(path, FileError::Foreign(why)));
        }
        let file = File::open(path).map_err(FileError::from).and_then(SnapshotFile::open);
        let mut file = file.map_err(|why| unusable(path, why))?;
        let mut sorter = Sorter::new(folder.clone(), PAGE_BYTES as usize);
        while let Some((key, entry)) = file.next_event().map_err(|why| unusable(path, why))? {
            let row = Row { key: &key, value: &entry.encode_to_vec(), expiry_s: 0 };
            sorter.push(&row).map_err(|why| unsorted(&folder, &why))?;
        }
        let pages = tempfile::spooled_tempfile_in(PAGE_BYTES as usize, &folder);
        let (path, counts) = (path.to_owned(), Counts::default());
        let mut keys = Self { path, folder, file, pages, page_count: 0, counts };
        keys.choose(sorter).map_err(|why| unsorted(&keys.folder, &why))?;
        Ok(keys)
    }

    /// Keeps the last event of each key, if that is a put or in the last revision: a watch may
    /// begin there.
    fn choose(&mut self, sorter: Sorter) -> io::Result<()> {
        let (mut merge, _) = sorter.finish()?;
        let (mut page, mut bytes) = (Vec::new(), 0);
        while let Some(rows) = merge.page()? {
            let mut rows = &rows[..];
            while let Some(Row { key, value, .. }) = Row::take(&mut rows) {
                let entry = Entry::decode(value)?;
                if is_local(key) {
                    self.counts.local += u64::from(entry.deleted_at == 0);
                } else if [0, self.contents().revision].contains(&entry.deleted_at) {
                    let size = key.len() as u64 + entry.value_bytes;
                    self.counts.keys += u64::from(entry.deleted_at == 0);
                    self.counts.bytes += size;
                    let is_resident = entry.value_bytes <= RESIDENT_BYTES_MAX as u64;
                    self.counts.resident_bytes += if is_resident { size } else { key.len() as u64 };
                    self.counts.unleased += u64::from(self.lacks(entry.lease));
                    page.extend(entry.encode_length_delimited_to_vec());
                    bytes += size + KEY_BYTES;
                }
                if bytes >= PAGE_BYTES {
                    self.add_page(&std::mem::take(&mut page))?;
                    bytes = 0;
                }
            }
        }
        self.add_page(&page)
    }

    fn add_page(&mut self, page: &[u8]) -> io::Result<()> {
        self.page_count += 1;
        self.pages.write_all(&page.len().to_le_bytes())?;
        self.pages.write_all(page)
    }

    fn lacks(&self, lease: i64) -> bool {
        lease != 0 && !self.contents().leases.contains_key(&lease)
    }

    pub(super) fn contents(&self) -> &Contents {
        self.file.contents()
    }

    /// Goes to the first page, and returns the number of pages. Only the last may be empty.
    pub(super) fn rewind(&mut self) -> Result<u64, CommandError> {
        self.pages.rewind().map_err(|why| unsorted(&self.folder, &why))?;
        Ok(self.page_count)
    }

    /// The keys of the next page. A deletion has version 0.
    pub(super) fn page(&mut self) -> Result<Vec<KeyValue>, CommandError> {
        let entries = self.entries().map_err(|why| unsorted(&self.folder, &why))?;
        let read = |entry: &Entry| {
            let kv = self.file.read(entry).map_err(|why| unusable(&self.path, why))?;
            Ok(if self.lacks(kv.lease) { KeyValue { lease: 0, ..kv } } else { kv })
        };
        entries.iter().map(read).collect()
    }

    fn entries(&mut self) -> io::Result<Vec<Entry>> {
        let mut length = [0; size_of::<usize>()];
        self.pages.read_exact(&mut length)?;
        let mut page = vec![0; usize::from_le_bytes(length)];
        self.pages.read_exact(&mut page)?;
        let (mut rest, mut entries) = (&page[..], Vec::new());
        while !rest.is_empty() {
            entries.push(Entry::decode_length_delimited(&mut rest)?);
        }
        Ok(entries)
    }
}
