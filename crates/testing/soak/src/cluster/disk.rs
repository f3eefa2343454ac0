//! The disk of a node: a tmpfs, or ext4 on a loop device whose image lies in a tmpfs.
//!
//! Only ext4 can lose its power. `mount -o loop` frees the device with the mount, so no device
//! outlives the run's namespace.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::machines::{output_of, succeed};
use crate::journal::Stuck;

/// Shuts down the file system at the first argument: `EXT4_IOC_SHUTDOWN`, with the flag for no
/// flush of the journal. On another file system that would take down the machine, so the descriptor
/// that gets the ioctl is first compared with the loop device in the second argument.
const SHUT_DOWN: &str = r#"
import fcntl, os, stat, struct, sys
directory = os.open(sys.argv[1], os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
device = os.stat(sys.argv[2])
is_loop = stat.S_ISBLK(device.st_mode) and os.major(device.st_rdev) == 7
if not is_loop or os.fstat(directory).st_dev != device.st_rdev:
    sys.exit(sys.argv[1] + " is not on the loop device " + sys.argv[2])
fcntl.ioctl(directory, 0x8004587D, struct.pack("I", 2))
"#;

/// The kind of the disks of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileSystem {
    Tmpfs,
    Ext4,
}

/// A file system in memory, until it is dropped.
pub struct Disk {
    /// Dropped before the image.
    mount: Mount,
    image: Option<Mount>,
}

struct Mount(PathBuf);

impl Disk {
    pub fn mount(path: PathBuf, mib: u64, kind: FileSystem) -> Result<Self, Stuck> {
        if kind == FileSystem::Tmpfs {
            return Ok(Self { mount: Mount::tmpfs(path, mib)?, image: None });
        }
        let image = Mount::tmpfs(path.with_extension("image"), mib + 1)?;
        File::create_new(image.file())?.set_len(mib << 20)?;
        // The tests' nodes run as root here, and must not get blocks that statvfs does not show.
        let flags = ["-q", "-m", "0", "-b", "4096", "-E", "lazy_itable_init=0"];
        succeed(Command::new("mkfs.ext4").args(flags).arg(image.file()))?;
        fs::create_dir_all(&path)?;
        mount_image(&image.file(), &path)?;
        Ok(Self { mount: Mount(path), image: Some(image) })
    }

    /// Checks that this process can make disks of ext4 in `folder`, and cut their power.
    pub fn try_power_cut(folder: &Path) -> Result<(), Stuck> {
        let disk = Self::mount(folder.join("disk-trial"), 16, FileSystem::Ext4)?;
        disk.cut_power()?;
        disk.mount_again()
    }

    pub fn path(&self) -> &Path {
        &self.mount.0
    }

    /// Loses the unsynced writes. The disk then refuses everything until it is
    /// [mounted again](Self::mount_again).
    pub fn cut_power(&self) -> Result<(), Stuck> {
        let list = ["--list", "--noheadings", "--output", "NAME", "--associated"];
        let device = output_of(Command::new("losetup").args(list).arg(self.image()?))?;
        let mut python = Command::new("python3");
        succeed(python.args(["-I", "-c", SHUT_DOWN]).arg(self.path()).arg(device.trim()))
    }

    /// Replays the journal. No process may use the disk.
    pub fn mount_again(&self) -> Result<(), Stuck> {
        let image = self.image()?;
        succeed(Command::new("umount").arg(self.path()))?;
        mount_image(&image, self.path())
    }

    fn image(&self) -> Result<PathBuf, Stuck> {
        self.image.as_ref().map(Mount::file).ok_or(Stuck("a tmpfs cannot lose power".to_owned()))
    }

    /// Takes all room but `left_bytes`, as another program on the machine might.
    pub fn fill(&self, left_bytes: u64) -> Result<(), Stuck> {
        let ballast = File::create(self.path().join("ballast"))?;
        // ext4 frees the blocks of an earlier ballast when its journal is committed.
        ballast.sync_all()?;
        // The node writes meanwhile, so room that was free may be gone: the next turn takes less.
        for _ in 0..10 {
            let space = rustix::fs::statvfs(self.path())?;
            let excess = (space.f_bavail * space.f_frsize).saturating_sub(left_bytes);
            let (flags, end) = (rustix::fs::FallocateFlags::empty(), ballast.metadata()?.len());
            if excess == 0 || rustix::fs::fallocate(&ballast, flags, end, excess).is_ok() {
                break;
            }
        }
        Ok(())
    }

    pub fn free(&self) -> Result<(), Stuck> {
        Ok(fs::remove_file(self.path().join("ballast"))?)
    }
}

/// With `discard`, the memory of deleted files goes back to the machine.
fn mount_image(image: &Path, path: &Path) -> Result<(), Stuck> {
    succeed(Command::new("mount").args(["-t", "ext4", "-o", "loop,discard"]).arg(image).arg(path))
}

impl Mount {
    fn tmpfs(path: PathBuf, mib: u64) -> Result<Self, Stuck> {
        fs::create_dir_all(&path)?;
        let size = format!("size={mib}m");
        succeed(Command::new("mount").args(["-t", "tmpfs", "-o", &size, "soak"]).arg(&path))?;
        Ok(Self(path))
    }

    /// The image in this tmpfs.
    fn file(&self) -> PathBuf {
        self.0.join("ext4")
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // At the latest the mount ends with the namespace.
        let _ = succeed(Command::new("umount").arg("--lazy").arg(&self.0));
    }
}
