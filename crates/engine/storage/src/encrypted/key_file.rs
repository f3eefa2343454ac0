//! The key file on the disk.

use std::io::{self, ErrorKind};
use std::path::Path;

use base::rule::{Rule, keep};
use encryption::{KeyFile, KeyList, Keyring, MasterKey};

use crate::disk::Disk;

/// Its name in a data folder.
pub const NAME: &str = "KEYS";

const NEXT: &str = "KEYS.next";

/// Weekly keys of 6,000 years.
const BYTES_MAX: u64 = 16 << 20;

/// The key file of a folder, if there is one.
pub fn read(disk: &dyn Disk, folder: &Path) -> io::Result<Option<KeyFile>> {
    let bytes = match disk.open_to_read(&folder.join(NAME)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file?.read_vec(0, BYTES_MAX)?,
    };
    KeyFile::decode(&bytes).map(Some).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
}

/// Puts the list of the folder's key file in use. The process that wrote the file may have ended
/// before the file's name was durable.
pub fn adopt(disk: &dyn Disk, folder: &Path, list: KeyList, keys: &Keyring) -> io::Result<()> {
    if keep(Rule::SyncKeyFile) {
        disk.sync_dir(folder)?;
    }
    keys.adopt(list);
    Ok(())
}

/// Replaces the key file, and then puts `list` in use. After an error or a crash the file is the
/// old or the new file, and `keys` is unchanged.
pub fn replace(
    disk: &dyn Disk,
    folder: &Path,
    (list, master): (KeyList, &MasterKey),
    keys: &Keyring,
) -> io::Result<()> {
    let (next, bytes) = (folder.join(NEXT), KeyFile::close(&list, master, keys).encode());
    if bytes.len() as u64 > BYTES_MAX {
        return Err(io::Error::other("the key file holds no further key"));
    }
    remove_if_there(disk, &next)?;
    let file = disk.create(&next)?;
    file.write_at(&bytes, 0)?;
    file.sync_data()?;
    disk.rename(&next, &folder.join(NAME))?;
    adopt(disk, folder, list, keys)
}

/// Removes the key file of a folder in which no file is encrypted.
pub fn remove(disk: &dyn Disk, folder: &Path) -> io::Result<()> {
    [NEXT, NAME].iter().try_for_each(|name| remove_if_there(disk, &folder.join(name)))?;
    disk.sync_dir(folder)
}

fn remove_if_there(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match disk.remove(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
