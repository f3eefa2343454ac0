//! Files and folders, as the raft log sees them.
//!
//! Everything the log writes goes through [`Disk`] and [`DiskFile`], so that a test or the
//! simulator can put a disk under it that loses what was not synced, tears writes, flips bits or
//! fills up. There are exactly two implementations:
//!
//! ```text
//!    raft log ──▶ dyn Disk ─┬─ RealDisk     std::fs, positioned writes, fdatasync, fsync of dirs
//!                           └─ MemoryDisk   bytes in memory, faults on demand, by seed
//! ```
//!
//! Callers may rely on these guarantees only:
//! 1. Bytes written before [`DiskFile::sync_data`] returned `Ok` survive a power loss. Those
//!    written after it may be there, may be absent, or in part: sector by sector (512 bytes,
//!    [`SECTOR`]), in any order. A sector is either the old or the new one.
//! 2. A file that was created, renamed or removed is so after a power loss only once
//!    [`Disk::sync_dir`] of its folder returned `Ok`.
//! 3. A failed `sync_data` leaves the disk's content unknown and must not be retried: the system
//!    may have forgotten which pages were dirty, and would then report a false success.
//!
//! Where to start: the two traits below; then `memory.rs` for the faults.

mod memory;
mod real;
#[cfg(test)]
mod tests;

use std::io;
use std::path::Path;
use std::sync::Arc;

pub use memory::{DiskCounts, MemoryDisk};
pub use real::RealDisk;

/// The unit that a disk writes atomically, in bytes.
pub const SECTOR: u64 = 512;

/// A long file is synced at intervals of this many bytes: a single sync of a whole gibibyte would
/// delay all other syncs on the same disk.
pub const LONG_FILE_SYNC_BYTES: u64 = 8 << 20;

/// Folders and names.
pub trait Disk: Send + Sync {
    /// Makes `dir` and its parents where they are missing, durably. It is no error if it exists.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// Names of the files in `dir`, sorted. `NotFound` if there is no such folder.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Makes an empty file. `AlreadyExists` if there is one of this name.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// As [`create_dir`](Self::create_dir), for rows outside of the data folder: other users get no
    /// rights, unless the parent is shared with them.
    fn create_private_dir(&self, dir: &Path) -> io::Result<()> {
        self.create_dir(dir)
    }

    /// As [`create`](Self::create), with the rights of such a folder.
    fn create_private(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.create(path)
    }

    /// Opens a file to read and write. `NotFound` if there is none.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens a file that is only read, and may be on a disk that allows no more.
    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open(path)
    }

    /// The first `limit` of the [`entries`](Self::entries) whose names sort after `after`.
    fn entries_after(
        &self,
        dir: &Path,
        after: &str,
        limit: usize,
    ) -> io::Result<Vec<(String, Option<u64>)>> {
        let later = self.entries(dir)?.into_iter().filter(|(name, _)| name[..] > *after);
        Ok(later.take(limit).collect())
    }

    /// Names of all entries of `dir`, sorted, with the length of each file; a folder has none.
    fn entries(&self, dir: &Path) -> io::Result<Vec<(String, Option<u64>)>> {
        let sized = |name: String| {
            let size = self.open_to_read(&dir.join(&name))?.size()?;
            Ok((name, Some(size)))
        };
        self.list(dir)?.into_iter().map(sized).collect()
    }

    /// Gives a file another name in the same folder; a file that had that name is gone.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Gives a file a name that is free, in the same folder. `AlreadyExists` if the name is taken.
    fn rename_new(&self, from: &Path, to: &Path) -> io::Result<()> {
        match self.open_to_read(to) {
            Ok(_) => Err(io::ErrorKind::AlreadyExists.into()),
            Err(_) => self.rename(from, to),
        }
    }

    /// Removes a file. Open handles can still read the file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Removes a folder with its files.
    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.list(dir)?.iter().try_for_each(|name| self.remove(&dir.join(name)))
    }

    /// Removes a folder if nothing is in it. Returns whether the folder went.
    fn remove_empty_dir(&self, _dir: &Path) -> bool {
        false
    }

    /// Makes the names in `dir` durable: creations, renames and removals up to now.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Bytes that can still be written to the file system that holds `dir`.
    fn available(&self, dir: &Path) -> io::Result<u64>;

    /// The file system that holds `dir`, if that tells its size.
    fn space(&self, _dir: &Path) -> Option<Space> {
        None
    }
}

/// A file system, and its room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Space {
    /// Tells the file systems of a machine apart.
    pub device: u64,
    /// Its bytes.
    pub capacity: u64,
    /// The bytes that can still be written.
    pub available: u64,
}

/// An open file. All methods may be called from any thread.
pub trait DiskFile: Send + Sync {
    /// Its length in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Fills `buf` from `offset` on. `UnexpectedEof` if the file ends before that.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()>;

    /// Writes all of `data` at `offset`, making the file longer if need be. `StorageFull` if the
    /// disk is full; then some of its sectors may have been written.
    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()>;

    /// Makes the file at least `size` bytes long by writing zeros after its end. Written ones and
    /// not a hole, so that later writes into it change no metadata and [`DiskFile::sync_data`] has
    /// only data to wait for.
    fn preallocate(&self, size: u64) -> io::Result<()>;

    /// Waits until all bytes written so far survive a power loss.
    fn sync_data(&self) -> io::Result<()>;

    /// The synced file is not read soon: its pages need not push other files out of the cache.
    fn leave_cache(&self) {}

    /// Up to `length` bytes from `offset` on.
    fn read_vec(&self, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length.min(self.size()?.saturating_sub(offset)) as usize];
        if !bytes.is_empty() {
            self.read_at(&mut bytes, offset)?;
        }
        Ok(bytes)
    }
}

/// Whether a failed read tells of damage: a bad sector, or a checksum of the file system or ours.
pub fn is_damage(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let errno = Errno::from_io_error(error);
    error.kind() == io::ErrorKind::InvalidData
        || matches!(errno, Some(Errno::IO | Errno::BADMSG | Errno::UCLEAN))
}
