//! Small files in the data directory, which are replaced as a whole.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// A damaged file may have grown to any size.
const BYTES_MAX: u64 = 64 << 10;

/// The text of the file, as far as it can be read.
pub(super) fn read(folder: &Path, name: &str) -> String {
    base::may_wait();
    let mut bytes = Vec::new();
    let _ = File::open(folder.join(name)).and_then(|it| it.take(BYTES_MAX).read_to_end(&mut bytes));
    String::from_utf8_lossy(&bytes).into_owned()
}

/// After a crash the file is the old or the new file. Only the owner may read the file.
pub(super) fn replace(folder: &Path, name: &str, text: &str) -> io::Result<()> {
    base::may_wait();
    let new = folder.join(name).with_extension("new");
    let mut file =
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(new, folder.join(name))?;
    File::open(folder)?.sync_all()
}

/// Removes the file durably, if it is there.
pub(super) fn remove(folder: &Path, name: &str) -> io::Result<()> {
    base::may_wait();
    match fs::remove_file(folder.join(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| File::open(folder)?.sync_all()),
    }
}
