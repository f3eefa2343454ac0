//! The data keys of a store.

use std::num::{NonZeroU32, NonZeroU64};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard};

use base::Prng;
use ring::rand::{SecureRandom, SystemRandom};

use crate::key::DataKey;
use crate::{KeyId, KeyStream, Method, Seal};

/// Data keys as the [key file](crate::KeyFile) has them.
#[derive(Clone, Default)]
pub struct KeyList {
    /// The oldest key first.
    pub(crate) keys: Vec<Arc<DataKey>>,
    /// Whether new files get the last key. Otherwise they are plain.
    pub(crate) is_on: bool,
}

impl KeyList {
    fn current(&self) -> Option<&Arc<DataKey>> {
        self.keys.last().filter(|_| self.is_on)
    }
}

/// The key of new files, without its secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CurrentKey {
    /// Its name.
    pub id: KeyId,
    /// Its cipher.
    pub method: Method,
    /// When the key was drawn, in ms since 1970.
    pub created_ms: u64,
}

/// A file names a key that the keyring lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the file is encrypted with data key {0}, which the key file lacks")]
pub struct UnknownKey(pub KeyId);

/// The keys in use, for all threads. The default has no keys, and leaves new files plain.
#[derive(Default)]
pub struct Keyring {
    list: RwLock<KeyList>,
    /// Takes the place of the system's random numbers.
    seeded: Option<Mutex<Prng>>,
}

impl Keyring {
    /// A keyring for simulations, whose secrets follow from the seed.
    pub fn seeded(seed: u64) -> Self {
        Self { list: RwLock::default(), seeded: Some(Mutex::new(Prng::new(seed))) }
    }

    fn read(&self) -> RwLockReadGuard<'_, KeyList> {
        self.list.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn random<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        match &self.seeded {
            None => SystemRandom::new().fill(&mut bytes).expect("the system has random numbers"),
            Some(prng) => {
                let mut prng = prng.lock().unwrap_or_else(PoisonError::into_inner);
                bytes.fill_with(|| prng.next_u64() as u8);
            }
        }
        bytes
    }

    /// The keys in use.
    pub fn list(&self) -> KeyList {
        self.read().clone()
    }

    /// The keys in use, and a new current key. With [`Method::Plaintext`] no key is current.
    pub fn rotated(&self, method: Method, now_ms: u64) -> KeyList {
        let id = KeyId(NonZeroU64::MIN | u64::from_le_bytes(self.random()));
        let key = DataKey::new(id, method, now_ms, self.random()).map(Arc::new);
        let mut list = self.list();
        list.is_on = key.is_some();
        list.keys.extend(key);
        list
    }

    /// Puts a list in use. The list must be durable.
    pub fn adopt(&self, list: KeyList) {
        *self.list.write().unwrap_or_else(PoisonError::into_inner) = list;
    }

    /// How many keys there are.
    pub fn count(&self) -> usize {
        self.read().keys.len()
    }

    /// The names of all keys.
    pub fn ids(&self) -> Vec<KeyId> {
        self.read().keys.iter().map(|key| key.id).collect()
    }

    /// `None`: new files are plain.
    pub fn current(&self) -> Option<CurrentKey> {
        let list = self.read();
        let DataKey { id, method, created_ms, .. } = **list.current()?;
        Some(CurrentKey { id, method, created_ms })
    }

    /// The name of the [current](Self::current) key.
    pub fn current_id(&self) -> Option<KeyId> {
        self.read().current().map(|key| key.id)
    }

    /// The stream for a new file. `None`: the file is plain.
    pub fn new_stream(&self) -> Option<KeyStream> {
        let key = self.read().current()?.clone();
        Some(KeyStream { key, start: u128::from_le_bytes(self.random()) })
    }

    /// A random number for [`KeyStream::branch`].
    pub fn new_branch(&self) -> NonZeroU32 {
        loop {
            if let Some(number) = NonZeroU32::new(u32::from_le_bytes(self.random())) {
                return number;
            }
        }
    }

    /// The stream of an existing file.
    pub fn stream(&self, seal: &Seal) -> Result<KeyStream, UnknownKey> {
        let key = self.read().keys.iter().rev().find(|key| key.id == seal.key).cloned();
        Ok(KeyStream { key: key.ok_or(UnknownKey(seal.key))?, start: seal.start })
    }
}
