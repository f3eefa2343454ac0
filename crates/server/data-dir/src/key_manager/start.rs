//! The keys at a start. [`Unlocked::get`] reaches the master key and writes nothing, so a start
//! that fails there leaves no trace. [`Unlocked::settle`] runs under the folder's lock.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use config::{EncryptionConfig, Source};
use encryption::{KeyFile, KeyList, Keyring, MasterKey, Method};
use storage::disk::RealDisk;
use storage::encrypted::{Census, key_file};

use super::keys::{Keys, of_key_file, tell_of_new_master};
use super::master::{self, Tried};

const KEY_FILE_REMEDY: &str = "put back a copy of the file. Without a copy, run `pontoon ctl \
    remove-store STORE --destroyed` and start the node with --join on an empty directory, or \
    restore a backup into an empty directory";

/// The findings of a start before the folder is locked.
pub(crate) struct Unlocked {
    settings: EncryptionConfig,
    file: Option<KeyFile>,
    /// `None`: the settings name no master key.
    keys: Option<(MasterKey, KeyList)>,
    /// The key file is not under that master key yet.
    is_new_master: bool,
}

impl Unlocked {
    /// Opens the key file of `folder`, which need not exist.
    pub(crate) async fn get(settings: &EncryptionConfig, folder: &Path) -> Result<Self, String> {
        let (current, previous) = (&settings.master_key, &settings.previous_master_key);
        let file = read(folder)?;
        let found = |keys, is_new_master| {
            Ok(Self { settings: settings.clone(), file: file.clone(), keys, is_new_master })
        };
        let Some(file) = &file else {
            return match settings.data_encryption_method {
                Method::Plaintext => found(None, false),
                _ => found(Some((master::obtain(current).await?, KeyList::default())), true),
            };
        };
        let refusal = match master::open(current, file).await? {
            Tried::Opens(master, list) => return found(Some((master, list)), false),
            Tried::Wrong => None,
            Tried::Refused(why) => Some(why),
        };
        let opened = match (open_as_before(settings, file).await, refusal) {
            (Ok(None) | Err(_), Some(why)) => return Err(why),
            (opened, _) => opened?,
        };
        match (opened, current.source, previous.source) {
            (Some(keys), Source::Plaintext, _) => found(Some(keys), false),
            (Some((_, list)), ..) => found(Some((master::obtain(current).await?, list)), true),
            (None, Source::Plaintext, Source::Plaintext) => found(None, false),
            (None, _, Source::Plaintext) => Err(format!(
                "the master key ({current}) is wrong: it does not open {}. To change the master \
                 key, name the old key as previous-master-key",
                key_file::NAME
            )),
            (None, ..) => Err(format!(
                "the master key ({current}) and the previous master key ({previous}) are both \
                 wrong: neither opens {}",
                key_file::NAME
            )),
        }
    }

    /// Makes the key file fit the settings. `is_marked`: the folder says that it is encrypted.
    pub(super) fn settle(
        self,
        folder: &Path,
        is_marked: bool,
        census: &mut Census,
    ) -> Result<Option<Keys>, String> {
        let Self { settings, file, keys, is_new_master } = self;
        if read(folder)? != file {
            return Err("in use by another process".to_owned());
        }
        let name = key_file::NAME;
        let lack = match (&file, &keys) {
            (Some(_), None) => Some("[security.encryption.master-key] is not set".to_owned()),
            (None, _) if is_marked => {
                Some(format!("its key file {name} is missing: {KEY_FILE_REMEDY}"))
            }
            _ => None,
        };
        if let Some(lack) = lack {
            // A file whose removal is not durable could come back, and need its key.
            let files = census.sync(&RealDisk).and_then(|()| census.take(&RealDisk));
            if files.map_err(|error| error.to_string())?.iter().any(|file| file.key.is_some()) {
                return Err(format!("holds encrypted files, and {lack}"));
            }
            key_file::remove(&RealDisk, folder).map_err(of_key_file)?;
        }
        if let Some(warning) = settings.warning(folder) {
            tracing::warn!("{warning}");
        }
        let Some((master, list)) = keys else { return Ok(None) };
        let keyring = Arc::new(Keyring::default());
        // Nothing else uses the keyring before the key file is under this master key.
        key_file::adopt(&RealDisk, folder, list, &keyring).map_err(of_key_file)?;
        check_has_all(&keyring, census)?;
        let keys = Keys { folder: folder.to_owned(), keyring, settings, master };
        if is_new_master || keys.method() != keys.settings.data_encryption_method {
            keys.write(keys.wanted_list(&keys.settings), &keys.master)?;
        }
        if is_new_master && file.is_some() {
            tell_of_new_master(&keys.settings);
        }
        Ok(Some(keys))
    }
}

/// Tries the previous master key, and the key that an alias stood for when the file was written.
async fn open_as_before(
    settings: &EncryptionConfig,
    file: &KeyFile,
) -> Result<Option<(MasterKey, KeyList)>, String> {
    let previous = master::open(&settings.previous_master_key, file).await;
    if !matches!(previous, Ok(Tried::Opens(..)))
        && settings.master_key.is_alias()
        && let Ok(Tried::Opens(master, list)) =
            master::open(&settings.master_key.any_key(), file).await
    {
        return Ok(Some((master, list)));
    }
    match previous {
        Ok(Tried::Opens(master, list)) => Ok(Some((master, list))),
        Ok(Tried::Wrong) => Ok(None),
        Ok(Tried::Refused(why)) | Err(why) => {
            Err(why.replacen("master key", "previous master key", 1))
        }
    }
}

/// An old copy of the key file must stop the start before a key is added: files under that key
/// would be lost when the right key file is put back.
fn check_has_all(keyring: &Keyring, census: &Census) -> Result<(), String> {
    match census.with_unknown_key(&RealDisk, &BTreeSet::from_iter(keyring.ids())) {
        None => Ok(()),
        Some(file) => Err(format!(
            "its key file {} is too old or another node's: it lacks the data key of {}",
            key_file::NAME,
            file.display()
        )),
    }
}

fn read(folder: &Path) -> Result<Option<KeyFile>, String> {
    base::may_wait();
    // The folder's own checks name a path that is no folder.
    if !folder.is_dir() {
        return Ok(None);
    }
    key_file::read(&RealDisk, folder).map_err(|error| {
        let is_eio = error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error());
        match is_eio || error.kind() == ErrorKind::InvalidData {
            true => format!("{}: {KEY_FILE_REMEDY}", of_key_file(error)),
            false => of_key_file(error),
        }
    })
}
