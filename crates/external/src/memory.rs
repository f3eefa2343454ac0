//! A storage in memory, for tests and the simulator.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::Prng;
use bytes::Bytes;
use futures_util::future::ready;

use crate::{Answer, Entry, Part, Storage, StorageError};

type Objects = BTreeMap<String, Bytes>;

/// Objects in memory, without folders. Clones share the objects.
#[derive(Clone, Default)]
pub struct MemoryStorage(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    objects: Objects,
    /// One call in so many fails.
    faults: Option<(u64, Prng)>,
}

impl MemoryStorage {
    /// From now on one call in `one_in` fails, half of them after taking effect. 0 ends the faults.
    pub fn fail(&self, one_in: u64, seed: u64) {
        self.state().faults = (one_in > 0).then(|| (one_in, Prng::new(seed)));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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
            let object = objects.get(name).ok_or(StorageError::Missing)?;
            let size = object.len() as u64;
            let bytes = object.slice(range.start.min(size) as usize..range.end.min(size) as usize);
            Ok(Part { bytes, size })
        })
    }

    fn put<'a>(&'a self, name: &'a str, chunks: Vec<Bytes>) -> Answer<'a, ()> {
        self.call(|objects| {
            objects.insert(name.to_owned(), chunks.concat().into());
            Ok(())
        })
    }

    fn put_new<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        self.call(|objects| {
            if objects.contains_key(name) {
                return Err(StorageError::Exists);
            }
            objects.insert(name.to_owned(), bytes);
            Ok(())
        })
    }

    fn list(&self) -> Answer<'_, Vec<Entry>> {
        let entry = |(name, bytes): (&String, &Bytes)| Entry {
            name: name.clone(),
            size: Some(bytes.len() as u64),
        };
        self.call(|objects| Ok(objects.iter().map(entry).collect()))
    }

    fn delete<'a>(&'a self, name: &'a str) -> Answer<'a, ()> {
        self.call(|objects| {
            objects.remove(name);
            Ok(())
        })
    }
}
