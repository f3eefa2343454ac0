//! A storage in memory, for tests and the simulator.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::Prng;
use bytes::Bytes;
use futures_util::future::ready;

use crate::{Answer, Entry, Page, Part, Storage, StorageError};

type Objects = BTreeMap<String, Bytes>;

/// Objects in memory. Clones share the objects.
#[derive(Clone)]
pub struct MemoryStorage {
    state: Arc<Mutex<State>>,
    /// Stands before each name.
    folder: String,
    page_entries: usize,
}

impl Default for MemoryStorage {
    /// Pages as S3 has them.
    fn default() -> Self {
        Self::with_pages_of(1_000)
    }
}

#[derive(Default)]
struct State {
    objects: Objects,
    /// One call in so many fails.
    faults: Option<(u64, Prng)>,
}

impl MemoryStorage {
    /// An empty storage that lists so many entries at a time.
    pub fn with_pages_of(page_entries: usize) -> Self {
        Self { state: Arc::default(), folder: String::new(), page_entries }
    }

    /// From now on one call in `one_in` fails, half of them after taking effect. 0 ends the faults.
    pub fn fail(&self, one_in: u64, seed: u64) {
        self.state().faults = (one_in > 0).then(|| (one_in, Prng::new(seed)));
    }

    /// The objects in a folder of this storage.
    #[must_use]
    pub fn within(&self, folder: &str) -> Self {
        Self { folder: self.path(&format!("{folder}/")), ..self.clone() }
    }

    fn path(&self, name: &str) -> String {
        format!("{}{name}", self.folder)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn call<T: Send + 'static>(
        &self,
        act: impl FnOnce(&mut Objects) -> Result<T, StorageError>,
    ) -> Answer<'static, T> {
        let mut state = self.state();
        let fault = state
            .faults
            .as_mut()
            .and_then(|(one_in, prng)| prng.one_in(*one_in).then(|| prng.one_in(2)));
        let outcome = match fault {
            None => act(&mut state.objects),
            Some(false) => Err(StorageError::Passing("the request was lost".to_owned())),
            Some(true) => {
                drop(act(&mut state.objects));
                Err(StorageError::Passing("the answer was lost".to_owned()))
            }
        };
        Box::pin(ready(outcome))
    }
}

impl Storage for MemoryStorage {
    fn get<'a>(&'a self, name: &'a str, range: Range<u64>) -> Answer<'a, Part> {
        self.call(|objects| {
            let object = objects.get(&self.path(name)).ok_or(StorageError::Missing)?;
            let size = object.len() as u64;
            let bytes = object.slice(range.start.min(size) as usize..range.end.min(size) as usize);
            Ok(Part { bytes, size })
        })
    }

    fn put<'a>(&'a self, name: &'a str, chunks: Vec<Bytes>) -> Answer<'a, ()> {
        self.call(|objects| {
            objects.insert(self.path(name), chunks.concat().into());
            Ok(())
        })
    }

    fn put_new<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        self.call(|objects| {
            if objects.contains_key(&self.path(name)) {
                return Err(StorageError::Exists);
            }
            objects.insert(self.path(name), bytes);
            Ok(())
        })
    }

    fn page<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        token: Option<&'a str>,
    ) -> Answer<'a, Page> {
        let prefix = if folder.is_empty() { self.path("") } else { self.within(folder).folder };
        self.call(|objects| {
            let mut entries = Vec::new();
            let mut from = token.map_or_else(|| format!("{prefix}{after}\0"), str::to_owned);
            while let Some((path, bytes)) = objects.range(from.clone()..).next()
                && let Some(name) = path.strip_prefix(&prefix)
            {
                if entries.len() == self.page_entries {
                    return Ok(Page::new(entries, Some(from)));
                }
                let (name, size, end) = match name.split_once('/') {
                    // The character after the slash.
                    Some((folder, _)) => (folder, None, '0'),
                    None => (name, Some(bytes.len() as u64), '\0'),
                };
                from = format!("{prefix}{name}{end}");
                entries.push(Entry { name: name.to_owned(), size });
            }
            Ok(Page::new(entries, None))
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> Answer<'a, ()> {
        self.call(|objects| {
            objects.remove(&self.path(name));
            Ok(())
        })
    }
}
