//! Encryption at rest, as a node runs it: the owner of the key file, and of the count of files.
//!
//! ```text
//!   start: settings ── master ──> key file ──> Keyring ──> engine, raft log, snapshots
//!   later: the key's age, SIGHUP, POST /encryption/rotate ──> key file ──> Keyring
//!          POST /encryption/rewrite ──> the "reclaim" thread writes old files again
//! ```
//!
//! Invariant: the key file has a key before the keyring has it. So a change that fails leaves the
//! node on its old keys, and the node goes on.

mod keys;
mod master;
mod pages;
mod start;

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use base::RegionId;
use config::{EncryptionConfig, Source};
use encryption::{Keyring, MasterKey};
use node::StoreHandle;
use node::metrics::jobs::BackgroundJob;
use storage::disk::RealDisk;
use storage::encrypted::{Census, CountedFile};
use store::import::ImportDir;

use self::keys::Keys;
pub(crate) use self::start::Unlocked;

/// The age of the data key is looked at, and the files are counted, this often.
const LOOK_INTERVAL: Duration = Duration::from_secs(60);

const IS_OFF: &str = "encryption is off: set [security.encryption], and restart the node";

/// The encryption of a data folder, on or off. Cheap to clone.
#[derive(Clone)]
pub struct Encryption(Arc<Shared>);

struct Shared {
    /// `None`: the folder has no key file.
    keyring: Option<Arc<Keyring>>,
    keys: Option<Mutex<Keys>>,
    /// A copy for readers that must not wait for a write of the key file.
    reloaded: Mutex<Option<EncryptionConfig>>,
    census: Mutex<Census>,
    /// The result of the last census.
    counted: Mutex<Counted>,
    is_rewriting: AtomicBool,
}

/// The files of a folder by their keys.
#[derive(Clone, Copy, Default)]
struct Counted {
    current_bytes: u64,
    old_bytes: u64,
    plain_bytes: u64,
    encrypted_files: u64,
    /// Files that are not as a new file would be, and their bytes.
    left_files: u64,
    left_bytes: u64,
    /// A region that keeps such a file for an import.
    importing: Option<RegionId>,
}

/// New settings, with their master key at hand.
pub struct Reload {
    settings: EncryptionConfig,
    /// `None`: the master key stays.
    master: Option<MasterKey>,
}

impl fmt::Debug for Encryption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Encryption").field("has_keys", &self.0.keys.is_some()).finish()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Checks the files of master keys as a start would. A KMS is not asked.
pub fn check_master_key(settings: &EncryptionConfig) -> Result<(), String> {
    match settings.master_key.source {
        Source::File => master::from_file(&settings.master_key).map(drop),
        Source::Plaintext | Source::Kms => Ok(()),
    }
}

impl Encryption {
    /// Of a folder without a key file.
    pub(crate) fn off(census: Census) -> Self {
        Self::new(None, census)
    }

    /// Of a locked folder. `is_marked`: the folder says that it is encrypted.
    pub(crate) fn open(
        unlocked: Unlocked,
        folder: &Path,
        is_marked: bool,
        mut census: Census,
    ) -> Result<Self, String> {
        Ok(Self::new(unlocked.settle(folder, is_marked, &mut census)?, census))
    }

    fn new(keys: Option<Keys>, census: Census) -> Self {
        Self(Arc::new(Shared {
            keyring: keys.as_ref().map(|keys| keys.keyring.clone()),
            keys: keys.map(Mutex::new),
            reloaded: Mutex::default(),
            census: Mutex::new(census),
            counted: Mutex::default(),
            is_rewriting: AtomicBool::new(false),
        }))
    }

    /// `None`: every file is plain, and stays so while the node runs.
    pub fn keyring(&self) -> Option<Arc<Keyring>> {
        self.0.keyring.clone()
    }

    fn keys(&self) -> Result<MutexGuard<'_, Keys>, String> {
        self.0.keys.as_ref().map(lock).ok_or_else(|| IS_OFF.to_owned())
    }

    /// Runs `work` on a thread that may wait for the disk.
    async fn block<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let this = self.clone();
        let done = tokio::task::spawn_blocking(move || work(&this)).await;
        done.unwrap_or_else(|_| Err("the node stops".to_owned()))
    }

    /// Rotates the data key and counts the files, for as long as the future is polled.
    pub async fn look_after(self, store: StoreHandle) {
        if self.0.keys.is_none() {
            return;
        }
        let period = |this: &Self| Ok(this.keys()?.settings.data_key_rotation_period.0);
        while let Ok(period) = self.block(period).await {
            let error = self.block(|this| this.keys()?.rotate_if_old()).await.err();
            let now = store.runtime().now();
            store.metrics().jobs().tried(BackgroundJob::KeyRotation, None, error.as_ref(), now);
            if let Some(error) = error {
                tracing::warn!(error, "the data key stays, and its rotation will be tried again");
            }
            if let Err(fault) = self.block(|this| this.keys()?.check_master()).await {
                tracing::warn!("{fault}");
            }
            if let Err(error) = self.block(Self::count).await {
                tracing::warn!(error, "the encrypted files are not counted");
            }
            tokio::time::sleep(LOOK_INTERVAL.min(period)).await;
        }
    }

    /// Reaches the master key of new settings. `None`: such settings need a restart.
    pub async fn prepare(&self, settings: &EncryptionConfig) -> Result<Option<Reload>, String> {
        if self.0.keys.is_none() || settings.master_key.source == Source::Plaintext {
            return Ok(None);
        }
        let in_force = self.block(|this| Ok(this.keys()?.settings.master_key.clone())).await?;
        // A file may have got a new content, and an alias another key.
        let is_fixed = in_force.source == Source::Kms && !in_force.is_alias();
        let master = match settings.master_key == in_force && is_fixed {
            true => None,
            false => Some(master::obtain(&settings.master_key).await?),
        };
        Ok(Some(Reload { settings: settings.clone(), master }))
    }

    /// Puts prepared settings in force.
    pub async fn follow(&self, Reload { settings, master }: Reload) -> Result<(), String> {
        let shown = settings.clone();
        self.block(|this| this.keys()?.follow(settings, master)).await?;
        *lock(&self.0.reloaded) = Some(shown);
        Ok(())
    }

    fn count(&self) -> Result<Counted, String> {
        self.files_left().map_err(|error| error.to_string())?;
        Ok(*lock(&self.0.counted))
    }

    /// Takes a census, and returns the files that are not as a new file would be.
    pub fn files_left(&self) -> io::Result<Vec<CountedFile>> {
        let mut census = lock(&self.0.census);
        let mut files = census.take(&RealDisk)?;
        let current = self.0.keyring.as_ref().and_then(|keyring| keyring.current_id());
        let mut counted = Counted::default();
        for file in &files {
            *match file.key {
                None => &mut counted.plain_bytes,
                key if key == current => &mut counted.current_bytes,
                Some(_) => &mut counted.old_bytes,
            } += file.bytes;
            counted.encrypted_files += u64::from(file.key.is_some());
        }
        files.retain(|file| file.key != current);
        counted.left_files = files.len() as u64;
        counted.left_bytes = files.iter().map(|file| file.bytes).sum();
        counted.importing = files.iter().find_map(|file| ImportDir::region_of(&file.path));
        *lock(&self.0.counted) = counted;
        Ok(files)
    }

    /// Whether an operator has asked for a rewrite, which has not ended.
    pub fn is_rewriting(&self) -> bool {
        self.0.is_rewriting.load(Ordering::Relaxed)
    }

    /// Starts or ends the rewrite of files that lack the current data key.
    pub fn set_rewriting(&self, is_rewriting: bool) {
        self.0.is_rewriting.store(is_rewriting, Ordering::Relaxed);
    }
}
