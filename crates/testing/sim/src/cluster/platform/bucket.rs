//! The bucket of a run: slow, with lost requests and answers, and at times away for seconds.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use base::{Instant, Prng};
use bytes::Bytes;
use external::{Answer, MemoryStorage, Page, Part, Storage, StorageError};

use super::executor::Port;
use super::ms;

/// One call in so many begins an outage, where there are faults at all.
const OUTAGES: u64 = 300;

/// Files come and go between the pages of a listing.
const PAGE_ENTRIES: usize = 10;

/// The places of a run, by prefix. Clones are the same bucket.
#[derive(Clone)]
pub(crate) struct Bucket(Arc<Mutex<State>>);

struct State {
    places: BTreeMap<String, MemoryStorage>,
    prng: Prng,
    /// One call in so many fails; none if zero.
    faults: u64,
    away_until: Instant,
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Bucket")
    }
}

impl Bucket {
    pub(crate) fn new(mut prng: Prng) -> Self {
        let faults = [0, 10, 50][prng.below(3) as usize];
        Self(Arc::new(Mutex::new(State {
            places: BTreeMap::new(),
            prng,
            faults,
            away_until: Instant::ZERO,
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("one thread")
    }

    /// The time of the next cluster begins anew.
    pub(crate) fn end_outage(&self) {
        self.state().away_until = Instant::ZERO;
    }

    pub(crate) fn prefixes(&self) -> Vec<String> {
        self.state().places.keys().cloned().collect()
    }

    /// A place, as the owner of `port` reaches it.
    pub(crate) fn open(&self, prefix: &str, port: &Port) -> Arc<dyn Storage> {
        let State { places, prng, faults, .. } = &mut *self.state();
        let (place, folder) = prefix.split_once('/').unwrap_or((prefix, ""));
        let objects = places.entry(place.to_owned()).or_insert_with(|| {
            let objects = MemoryStorage::with_pages_of(PAGE_ENTRIES);
            objects.fail(*faults, prng.next_u64());
            objects
        });
        let objects = if folder.is_empty() { objects.clone() } else { objects.within(folder) };
        Arc::new(Remote { objects, bucket: self.clone(), port: port.clone() })
    }

    /// How long a message takes, and whether the bucket is there.
    fn weather(&self, now: Instant) -> (Duration, bool) {
        let state = &mut *self.state();
        if state.faults > 0 && state.prng.one_in(OUTAGES) {
            state.away_until = now + ms(state.prng.below(5_000));
        }
        let most_ms = if state.prng.one_in(50) { 2_000 } else { 10 };
        (ms(1 + state.prng.below(most_ms)), now >= state.away_until)
    }
}

struct Remote {
    objects: MemoryStorage,
    bucket: Bucket,
    port: Port,
}

impl Remote {
    fn travel<'a, T: Send + 'a>(
        &'a self,
        call: impl FnOnce() -> Answer<'a, T> + Send + 'a,
    ) -> Answer<'a, T> {
        Box::pin(async move {
            let (delay, is_there) = self.bucket.weather(self.port.now());
            self.port.sleep(delay).await;
            if !is_there {
                return Err(StorageError::Passing("the bucket is away".to_owned()));
            }
            let outcome = call().await;
            self.port.sleep(delay).await;
            outcome
        })
    }
}

impl Storage for Remote {
    fn get<'a>(&'a self, name: &'a str, range: Range<u64>) -> Answer<'a, Part> {
        self.travel(move || self.objects.get(name, range))
    }

    fn put<'a>(&'a self, name: &'a str, chunks: Vec<Bytes>) -> Answer<'a, ()> {
        self.travel(move || self.objects.put(name, chunks))
    }

    fn put_new<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        self.travel(move || self.objects.put_new(name, bytes))
    }

    fn page<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        token: Option<&'a str>,
    ) -> Answer<'a, Page> {
        self.travel(move || self.objects.page(folder, after, token))
    }

    fn delete<'a>(&'a self, name: &'a str) -> Answer<'a, ()> {
        self.travel(move || self.objects.delete(name))
    }
}
