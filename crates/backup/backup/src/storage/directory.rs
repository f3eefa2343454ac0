//! A folder as a storage.

use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use external::{Answer, Entry, Page, Part, Storage, StorageError, check_name};
use runtime::Runtime;
use storage::disk::{Disk, DiskFile};
use xxhash_rust::xxh3::xxh3_64;

use super::space::{self, Reserve};

/// The end of a file's name while the file is written.
const UNFINISHED: &str = ".part";

/// A file goes to the disk in such pieces. The folder may share its disk with a raft log, whose
/// syncs wait behind all that the disk was given.
const SYNC_BYTES: usize = 1 << 20;

/// A page reads all names of a folder, and the lengths of so many files: on a network file system
/// each length is a request.
const PAGE_ENTRIES: usize = 5_000;

/// Files below a folder, which is made by the first write.
pub struct Directory {
    disk: Arc<dyn Disk>,
    runtime: Runtime,
    path: PathBuf,
    /// Of the store that writes here.
    own: Option<Reserve>,
}

impl Directory {
    /// The folder at `path` of the disk.
    pub fn new(disk: Arc<dyn Disk>, runtime: Runtime, path: &Path) -> Self {
        Self { disk, runtime, path: path.to_owned(), own: None }
    }

    /// The same directory for a store, whose reserve it leaves free.
    #[must_use]
    pub fn leaving(self, reserve: Reserve) -> Self {
        Self { own: Some(reserve), ..self }
    }

    /// Fails unless the folder is there.
    pub fn look(&self) -> Answer<'_, u64> {
        let (disk, path) = (self.disk.clone(), self.path.clone());
        Box::pin(self.block(move || disk.available(&path).map_err(|error| failed(&error))))
    }

    /// Runs `work` on the file of this name, where `work` may wait for the disk.
    fn on_file<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce(&dyn Disk, &Path) -> io::Result<T> + Send + 'static,
    ) -> Answer<'_, T> {
        let (disk, path, allowed) = (self.disk.clone(), self.path.join(name), check_name(name));
        Box::pin(async move {
            allowed?;
            self.block(move || work(&*disk, &path).map_err(|error| failed(&error))).await
        })
    }

    async fn block<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let place = self.path.to_string_lossy();
        self.runtime.outside(&place, work).await.map_err(StorageError::Passing)?
    }
}

impl Storage for Directory {
    fn get<'a>(&'a self, name: &'a str, range: Range<u64>) -> Answer<'a, Part> {
        self.on_file(name, move |disk, path| {
            let file = disk.open_to_read(path)?;
            let bytes = file.read_vec(range.start, range.end - range.start)?;
            Ok(Part { bytes: bytes.into(), size: file.size()? })
        })
    }

    fn put<'a>(&'a self, name: &'a str, chunks: Vec<Bytes>) -> Answer<'a, ()> {
        let own = self.own.clone();
        self.on_file(name, move |disk, path| {
            let part = write_beside(disk, path, "", &chunks, own.as_ref())?;
            disk.rename(&part, path)?;
            disk.sync_dir(parent(path))
        })
    }

    fn put_new<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        let own = self.own.clone();
        self.on_file(name, move |disk, path| {
            // Rivals for a name write different bytes.
            let mark = format!("~{:016x}", xxh3_64(&bytes));
            let part = write_beside(disk, path, &mark, &[bytes], own.as_ref())?;
            disk.rename_new(&part, path).inspect_err(|_| drop(disk.remove(&part)))?;
            disk.sync_dir(parent(path))
        })
    }

    fn page<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        token: Option<&'a str>,
    ) -> Answer<'a, Page> {
        let allowed = if folder.is_empty() { Ok(()) } else { check_name(folder) };
        let (disk, path) = (self.disk.clone(), self.path.join(folder));
        let after = token.unwrap_or(after).to_owned();
        Box::pin(self.block(move || {
            allowed?;
            let found = match disk.entries_after(&path, &after, PAGE_ENTRIES) {
                Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
                found => found.map_err(|error| failed(&error))?,
            };
            let token = found.get(PAGE_ENTRIES - 1).map(|(name, _)| name.clone());
            Ok(Page::new(
                found.into_iter().map(|(name, size)| Entry { name, size }).collect(),
                token,
            ))
        }))
    }

    fn delete<'a>(&'a self, name: &'a str) -> Answer<'a, ()> {
        // As in a bucket, the folders in a name go with their last file.
        let folders = name.matches('/').count();
        self.on_file(name, move |disk, path| {
            remove(disk, path)?;
            path.ancestors().skip(1).take(folders).all(|folder| disk.remove_empty_dir(folder));
            Ok(())
        })
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().expect("a name was joined to the folder")
}

/// The name that a half-written file was to get; `None` for any other file.
pub fn meant_name(name: &str) -> Option<&str> {
    name.strip_suffix(UNFINISHED)?.split('~').next()
}

/// Writes the file for `path` under a name of its own, with `mark` in that name. A file that cannot
/// be finished is removed.
fn write_beside(
    disk: &dyn Disk,
    path: &Path,
    mark: &str,
    chunks: &[Bytes],
    own: Option<&Reserve>,
) -> io::Result<PathBuf> {
    let mut part = path.to_owned();
    part.as_mut_os_string().extend([mark, UNFINISHED].map(OsStr::new));
    // `AlreadyExists` is kept for the file itself.
    let unmade = |why| io::Error::other(format!("cannot make {}: {why}", parent(path).display()));
    disk.create_private_dir(parent(path)).map_err(unmade)?;
    remove(disk, &part)?;
    let file = disk.create_private(&part)?;
    let has_room = |bytes| space::check(disk, parent(path), bytes, own);
    fill(&*file, chunks, has_room).inspect_err(|_| drop(disk.remove(&part)))?;
    Ok(part)
}

fn fill(
    file: &dyn DiskFile,
    chunks: &[Bytes],
    has_room: impl Fn(u64) -> io::Result<()>,
) -> io::Result<()> {
    let (mut offset, mut synced) = (0, 0);
    let bytes: u64 = chunks.iter().map(|chunk| chunk.len() as u64).sum();
    has_room(bytes)?;
    for piece in chunks.iter().flat_map(|chunk| chunk.chunks(SYNC_BYTES)) {
        if offset - synced >= SYNC_BYTES as u64 {
            file.sync_data()?;
            synced = offset;
            has_room(bytes - offset)?;
        }
        file.write_at(piece, offset)?;
        offset += piece.len() as u64;
    }
    file.sync_data()?;
    file.leave_cache();
    Ok(())
}

fn remove(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match disk.remove(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

/// Callers name the file.
fn failed(error: &io::Error) -> StorageError {
    let text = error.to_string();
    match error.kind() {
        ErrorKind::NotFound => StorageError::Missing,
        ErrorKind::AlreadyExists => StorageError::Exists,
        // A network file system whose server is away.
        ErrorKind::TimedOut | ErrorKind::StaleNetworkFileHandle => StorageError::Passing(text),
        _ => StorageError::Refused(text),
    }
}
