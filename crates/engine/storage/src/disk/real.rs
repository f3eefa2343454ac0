//! The real file system.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;

use rustix::buffer::spare_capacity;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use super::{Disk, DiskFile, Space};

/// Zeros are written in pieces of this many bytes. Linux caches a piece as one folio, and ext4
/// walks all blocks of a folio for each later write into it, and again for the sync.
const ZEROS: usize = 32 << 10;

/// Bits of a folder's mode: new entries get its group; users remove only their own, as in `/tmp`.
const SETGID: u32 = 0o2000;
const STICKY: u32 = 0o1000;

/// The machine's own file system. Has no state: any number of them are the same disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl RealDisk {
    /// The file system.
    pub fn new() -> Self {
        Self
    }

    /// Makes each missing folder by `make`, and syncs the new name in its parent, from the top
    /// down.
    fn make_dirs(&self, dir: &Path, make: fn(&Path) -> io::Result<()>) -> io::Result<()> {
        base::may_wait();
        if dir.is_dir() {
            return Ok(());
        }
        if let Some(parent) = dir.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            self.make_dirs(parent, make)?;
        }
        match make(dir) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && dir.is_dir() => {}
            other => other?,
        }
        self.sync_dir(dir.parent().unwrap_or(Path::new(".")))
    }
}

/// The permissions of the folder in which `path` lies.
fn mode_around(path: &Path) -> io::Result<u32> {
    base::may_wait();
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    Ok(fs::metadata(parent.unwrap_or(Path::new(".")))?.permissions().mode())
}

/// A parent with the setgid bit passes on the rights of its group.
fn make_private_dir(dir: &Path) -> io::Result<()> {
    base::may_wait();
    let around = mode_around(dir)?;
    DirBuilder::new().mode(0o700).create(dir)?;
    if around & SETGID != 0 {
        // Not every file system has permissions.
        let _ = fs::set_permissions(dir, Permissions::from_mode(SETGID | 0o700 | around & 0o070));
    }
    Ok(())
}

/// The permissions of a private file in a folder of this mode. Users who may write to the folder
/// share it on purpose, as a command and the stores do, and must read each other's files.
fn private_mode(around: u32) -> u32 {
    let is_shared = around & 0o022 != 0 && around & STICKY == 0;
    let is_for_group = around & 0o003 == 0o001 || around & (SETGID | 0o002) == SETGID;
    match (is_shared, is_for_group) {
        (false, _) => 0o600,
        (true, true) => 0o640,
        (true, false) => 0o644,
    }
}

impl Disk for RealDisk {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        base::may_wait();
        self.make_dirs(dir, |dir| fs::create_dir(dir))
    }

    fn create_private_dir(&self, dir: &Path) -> io::Result<()> {
        self.make_dirs(dir, make_private_dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        base::may_wait();
        let mut names = Vec::new();
        for item in fs::read_dir(dir)? {
            let item = item?;
            if item.file_type()?.is_file() {
                // Pontoon creates no file names that are not UTF-8, so skip such files.
                names.extend(item.file_name().into_string().ok());
            }
        }
        names.sort();
        Ok(names)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        base::may_wait();
        let file = OpenOptions::new().read(true).write(true).create_new(true).open(path)?;
        Ok(Arc::new(RealFile { file }))
    }

    fn create_private(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        base::may_wait();
        let mode = private_mode(mode_around(path)?);
        let file = File::options().read(true).write(true).create_new(true).mode(mode).open(path)?;
        // A strict umask must not lock other writers out. Some file systems have no permissions.
        let _ = file.set_permissions(Permissions::from_mode(mode));
        Ok(Arc::new(RealFile { file }))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        base::may_wait();
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        Ok(Arc::new(RealFile { file }))
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        base::may_wait();
        // Opening a pipe would wait for a writer.
        if !fs::metadata(path)?.is_file() {
            return Err(io::Error::other("it is no regular file"));
        }
        Ok(Arc::new(RealFile { file: File::open(path)? }))
    }

    fn entries_after(
        &self,
        dir: &Path,
        after: &str,
        limit: usize,
    ) -> io::Result<Vec<(String, Option<u64>)>> {
        base::may_wait();
        let mut later = Vec::new();
        for item in fs::read_dir(dir)? {
            let exact = item?.file_name();
            let name = exact.to_string_lossy().into_owned();
            later.extend((name[..] > *after).then_some((name, exact)));
        }
        later.sort();
        // An entry may go between the two calls.
        let sized = later.into_iter().filter_map(|(name, exact)| {
            let about = fs::metadata(dir.join(exact)).ok()?;
            Some((name, (!about.is_dir()).then_some(about.len())))
        });
        Ok(sized.take(limit).collect())
    }

    fn entries(&self, dir: &Path) -> io::Result<Vec<(String, Option<u64>)>> {
        self.entries_after(dir, "", usize::MAX)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        base::may_wait();
        assert_eq!(from.parent(), to.parent(), "a file is renamed within its folder");
        fs::rename(from, to)
    }

    /// NFS has links and no such rename, FAT and SMB the other way round, and some FUSE neither.
    fn rename_new(&self, from: &Path, to: &Path) -> io::Result<()> {
        base::may_wait();
        let is_settled = |error: &io::Error| {
            matches!(error.kind(), io::ErrorKind::AlreadyExists | io::ErrorKind::NotFound)
        };
        match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE).map_err(io::Error::from) {
            Err(error) if !is_settled(&error) => {}
            outcome => return outcome,
        }
        match fs::hard_link(from, to) {
            Ok(()) => fs::remove_file(from),
            Err(error) if is_settled(&error) => Err(error),
            Err(_) if to.exists() => Err(io::ErrorKind::AlreadyExists.into()),
            Err(_) => fs::rename(from, to),
        }
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        base::may_wait();
        fs::remove_file(path)
    }

    fn remove_empty_dir(&self, dir: &Path) -> bool {
        base::may_wait();
        fs::remove_dir(dir).is_ok()
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        base::may_wait();
        fs::remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        base::may_wait();
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        File::open(dir)?.sync_all()
    }

    fn available(&self, dir: &Path) -> io::Result<u64> {
        base::may_wait();
        let system = rustix::fs::statvfs(dir)?;
        Ok(system.f_bavail.saturating_mul(system.f_frsize))
    }

    fn space(&self, dir: &Path) -> Option<Space> {
        base::may_wait();
        let (device, system) = (fs::metadata(dir).ok()?.dev(), rustix::fs::statvfs(dir).ok()?);
        let [capacity, available] =
            [system.f_blocks, system.f_bavail].map(|it| it.saturating_mul(system.f_frsize));
        (capacity > 0).then_some(Space { device, capacity, available })
    }
}

struct RealFile {
    file: File,
}

impl DiskFile for RealFile {
    fn size(&self) -> io::Result<u64> {
        base::may_wait();
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        base::may_wait();
        self.file.read_exact_at(buf, offset)
    }

    /// Without zeros first, which cost a third of a read from the cache.
    fn read_vec(&self, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        let length = length.min(self.size()?.saturating_sub(offset)) as usize;
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            let at = offset + bytes.len() as u64;
            match rustix::io::pread(&self.file, spare_capacity(&mut bytes), at) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        bytes.truncate(length);
        Ok(bytes)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        base::may_wait();
        self.file.write_all_at(data, offset)
    }

    fn preallocate(&self, size: u64) -> io::Result<()> {
        let zeros = vec![0; ZEROS.min(usize::try_from(size).unwrap_or(ZEROS))];
        let mut end = self.size()?;
        while end < size {
            let piece = zeros.len().min(usize::try_from(size - end).unwrap_or(ZEROS));
            self.file.write_all_at(&zeros[..piece], end)?;
            end += piece as u64;
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        base::may_wait();
        self.file.sync_data()
    }

    fn leave_cache(&self) {
        base::may_wait();
        // The advice may fail without harm.
        let _ = rustix::fs::fadvise(&self.file, 0, None, rustix::fs::Advice::DontNeed);
    }
}
