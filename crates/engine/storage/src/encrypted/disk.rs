//! A disk that encrypts the files of one folder.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use encryption::header::{self, Header};
use encryption::{KeyStream, Keyring};

use crate::disk::{Disk, DiskFile};

const HEADER: u64 = header::BYTES as u64;

/// Encrypts new files below a folder, and reads old files there by their headers. An encrypted file
/// is written once, from its start to its end. Files elsewhere, like backups, stay plain.
pub struct EncryptedDisk {
    disk: Arc<dyn Disk>,
    folder: PathBuf,
    keys: Arc<Keyring>,
}

impl EncryptedDisk {
    /// `folder` is spelled as in the paths of later calls.
    pub fn new(disk: Arc<dyn Disk>, folder: &Path, keys: Arc<Keyring>) -> Self {
        Self { disk, folder: folder.to_owned(), keys }
    }

    fn by_header(&self, path: &Path, file: Arc<dyn DiskFile>) -> io::Result<Arc<dyn DiskFile>> {
        if !path.starts_with(&self.folder) {
            return Ok(file);
        }
        let stream = match header::decode(&file.read_vec(0, HEADER)?) {
            Header::Plain => return Ok(file),
            Header::Cut => None,
            Header::Sealed(seal) => Some(self.keys.stream(&seal).map_err(io::Error::other)?),
            Header::Damaged => {
                let text = "the header of the encrypted file is damaged";
                return Err(io::Error::new(ErrorKind::InvalidData, text));
            }
        };
        // A crash may have cut off bytes that were on the disk, so the whole stream counts as used.
        Ok(Arc::new(EncryptedFile { file, stream, used: AtomicU64::new(u64::MAX) }))
    }
}

impl Disk for EncryptedDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.disk.create(path)?;
        let stream = path.starts_with(&self.folder).then(|| self.keys.new_stream());
        let Some(stream) = stream.flatten() else { return Ok(file) };
        let written = file.write_at(&header::encode(&stream.seal()), 0);
        written.inspect_err(|_| drop(self.disk.remove(path)))?;
        Ok(Arc::new(EncryptedFile { file, stream: Some(stream), used: AtomicU64::new(0) }))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.by_header(path, self.disk.open(path)?)
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.by_header(path, self.disk.open_to_read(path)?)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    /// The lengths include the headers.
    fn entries(&self, dir: &Path) -> io::Result<Vec<(String, Option<u64>)>> {
        self.disk.entries(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn remove_empty_dir(&self, dir: &Path) -> bool {
        self.disk.remove_empty_dir(dir)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.remove_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn available(&self, dir: &Path) -> io::Result<u64> {
        self.disk.available(dir)
    }

    fn space(&self, dir: &Path) -> Option<crate::disk::Space> {
        self.disk.space(dir)
    }
}

struct EncryptedFile {
    file: Arc<dyn DiskFile>,
    /// `None`: the file ends inside its header.
    stream: Option<KeyStream>,
    /// The stream is used up to here, also by writes that failed.
    used: AtomicU64,
}

fn written_once() -> io::Error {
    io::Error::new(ErrorKind::Unsupported, "an encrypted file is written once")
}

impl DiskFile for EncryptedFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.size()?.saturating_sub(HEADER))
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        if buf.is_empty() {
            return Ok(());
        }
        let stream = self.stream.as_ref().ok_or(ErrorKind::UnexpectedEof)?;
        self.file.read_at(buf, offset.saturating_add(HEADER))?;
        stream.apply(offset, buf);
        Ok(())
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let is_unused = self.used.fetch_max(offset + data.len() as u64, Ordering::SeqCst) <= offset;
        let stream = self.stream.as_ref().filter(|_| is_unused).ok_or_else(written_once)?;
        let mut hidden = data.to_vec();
        stream.apply(offset, &mut hidden);
        self.file.write_at(&hidden, HEADER + offset)
    }

    fn preallocate(&self, _: u64) -> io::Result<()> {
        Err(written_once())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn leave_cache(&self) {
        self.file.leave_cache();
    }
}
