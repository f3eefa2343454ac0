//! The keys of a running node, and their changes. Every method here may wait for the disk.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use config::{EncryptionConfig, Source};
use encryption::{KeyList, Keyring, MasterKey, Method};
use storage::disk::RealDisk;
use storage::encrypted::key_file;

use super::master;

/// The only writer of a folder's key file.
pub(super) struct Keys {
    pub(super) folder: PathBuf,
    pub(super) keyring: Arc<Keyring>,
    pub(super) settings: EncryptionConfig,
    /// The key under which the key file lies.
    pub(super) master: MasterKey,
}

pub(super) fn of_key_file(error: io::Error) -> String {
    format!("{}: {error}", key_file::NAME)
}

/// Operators wait for this line before they destroy the old master key.
pub(super) fn tell_of_new_master(settings: &EncryptionConfig) {
    let master_key = settings.master_key.to_string();
    tracing::info!(master_key, "the key file lies under the new master key");
}

fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64)
}

impl Keys {
    /// The cipher of new files.
    pub(super) fn method(&self) -> Method {
        self.keyring.current().map_or(Method::Plaintext, |key| key.method)
    }

    /// The age of the current key. A key from the future counts by its distance, so a clock that
    /// was wrong once does not stop rotations.
    pub(super) fn age(&self) -> Option<Duration> {
        Some(Duration::from_millis(self.keyring.current()?.created_ms.abs_diff(now_ms())))
    }

    /// Fails if the master key's file would not open the key file at the next start.
    pub(super) fn check_master(&self) -> Result<(), String> {
        let config = &self.settings.master_key;
        let fault = match (config.source == Source::File).then(|| master::from_file(config)) {
            Some(Err(fault)) => fault,
            Some(Ok(key)) if key != self.master => format!("the master key ({config}) has changed"),
            _ => return Ok(()),
        };
        Err(format!(
            "{fault}, so the next start would fail: put the key back, or write a new key and \
             send SIGHUP, which makes the file's key the master key"
        ))
    }

    /// The keys in use, with a new key if `settings` name another cipher.
    pub(super) fn wanted_list(&self, settings: &EncryptionConfig) -> KeyList {
        match settings.data_encryption_method {
            method if method == self.method() => self.keyring.list(),
            method => self.keyring.rotated(method, now_ms()),
        }
    }

    pub(super) fn write(&self, list: KeyList, master: &MasterKey) -> Result<(), String> {
        let written = key_file::replace(&RealDisk, &self.folder, (list, master), &self.keyring);
        written.map_err(of_key_file)
    }

    /// Gives new files a new data key.
    pub(super) fn rotate(&self) -> Result<(), String> {
        self.write(self.keyring.rotated(self.method(), now_ms()), &self.master)?;
        let key = self.keyring.current_id().map(tracing::field::display);
        tracing::info!(key, "new files get a new data key");
        Ok(())
    }

    pub(super) fn rotate_if_old(&self) -> Result<(), String> {
        let is_old = self.age().is_some_and(|age| age >= self.settings.data_key_rotation_period.0);
        if is_old { self.rotate() } else { Ok(()) }
    }

    /// Puts new settings in force, with their master key if that is another.
    pub(super) fn follow(
        &mut self,
        settings: EncryptionConfig,
        master: Option<MasterKey>,
    ) -> Result<(), String> {
        let master = master.filter(|master| *master != self.master);
        let method = settings.data_encryption_method;
        let is_new_method = method != self.method();
        if master.is_some() || is_new_method {
            self.write(self.wanted_list(&settings), master.as_ref().unwrap_or(&self.master))?;
        }
        if master.is_some() {
            tell_of_new_master(&settings);
        }
        if is_new_method {
            tracing::info!(method = method.name(), "new files get another method");
        }
        if let Some(warning) = settings.warning(&self.folder) {
            tracing::warn!("{warning}");
        }
        self.master = master.unwrap_or_else(|| self.master.clone());
        self.settings = settings;
        Ok(())
    }
}
