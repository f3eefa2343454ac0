//! A clock that jumps, and a bucket that is slow and ages its objects.

use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use backup::storage::RetryPolicy;
use backup::{BackupError, Destination, Destinations};
use base::{Instant, TimeStamp};
use bytes::Bytes;
use external::{Answer, MemoryStorage, Page, Part, Storage, StorageError};
use futures_util::FutureExt;
use runtime::{Runtime, SimulatedMachine, Task};
use tokio::sync::oneshot;

pub(super) const REQUEST_TIME: Duration = Duration::from_millis(50);

/// 2026-01-01 00:10 UTC.
const BEGINNING_MS: u64 = 1_767_226_200_000;

#[derive(Default)]
pub(super) struct State {
    elapsed: Duration,
    sleepers: BTreeMap<(Duration, u64), oneshot::Sender<()>>,
    sleeps: u64,
    /// When each object was written.
    written: BTreeMap<String, Duration>,
    pub(super) requests: u64,
    /// Older objects cannot be read.
    pub(super) archives_after: Option<Duration>,
    pub(super) is_token_expired: bool,
}

/// Clones are the same world.
#[derive(Clone, Default)]
pub(super) struct World {
    state: Arc<Mutex<State>>,
    pub(super) objects: MemoryStorage,
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl World {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("one thread")
    }

    pub(super) fn runtime(&self) -> Runtime {
        Runtime::simulated(Arc::new(self.clone()))
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.state().elapsed
    }

    pub(super) fn timestamp(&self) -> TimeStamp {
        TimeStamp::compose(self.wall_ms(), 0)
    }

    /// Returns after so much simulated time.
    pub(super) fn pass(&self, time: Duration) -> Task {
        let ((send, receive), mut state) = (oneshot::channel(), self.state());
        state.sleeps += 1;
        let turn = (state.elapsed + time, state.sleeps);
        state.sleepers.insert(turn, send);
        Box::pin(receive.map(drop))
    }

    /// The paths of the objects that begin so.
    pub(super) fn paths(&self, prefix: &str) -> Vec<String> {
        self.state().written.keys().filter(|it| it.starts_with(prefix)).cloned().collect()
    }

    pub(super) fn remove(&self, path: &str) {
        self.state().written.remove(path).expect("the object is there");
        self.objects.delete(path).now_or_never();
    }

    /// A lifecycle rule that expires objects.
    pub(super) fn expire(&self, age: Duration) {
        let is_old = |path: &String| self.elapsed() - self.state().written[path] > age;
        self.paths("").into_iter().filter(is_old).for_each(|path| self.remove(&path));
    }

    /// Whenever `future` waits, the time jumps to the end of the next sleep.
    pub(super) fn run<T>(&self, future: impl Future<Output = T>) -> T {
        let (woken, mut future) = (Arc::new(Woken::default()), pin!(future));
        let waker = Waker::from(woken.clone());
        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }
            while !woken.0.swap(false, Ordering::Relaxed) {
                let mut state = self.state();
                let ((at, _), sleeper) = state.sleepers.pop_first().expect("something sleeps");
                state.elapsed = at;
                let _ = sleeper.send(());
            }
        }
    }
}

impl SimulatedMachine for World {
    fn now(&self) -> Instant {
        Instant::ZERO + self.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        BEGINNING_MS + self.elapsed().as_millis() as u64
    }

    fn stamp_ms(&self, time_ms: u64) -> u64 {
        time_ms
    }

    fn sleep(&self, time: Duration) -> Task {
        self.pass(time)
    }

    fn spawn(&self, _: Task) {
        unreachable!("the work on a place spawns nothing");
    }

    fn block(&self, work: Box<dyn FnOnce() + Send>) {
        work();
    }
}

impl Destinations for World {
    fn open(&self, address: &str) -> Result<Destination, BackupError> {
        let path = address.trim_matches('/');
        let (prefix, objects) = match path {
            "" => (String::new(), self.objects.clone()),
            _ => (format!("{path}/"), self.objects.within(path)),
        };
        Ok(Destination {
            name: format!("bucket/{path}"),
            address: format!("/{prefix}"),
            storage: Arc::new(Bucket { world: self.clone(), prefix, objects }),
            backend: <_>::default(),
            runtime: self.runtime(),
            patience: RetryPolicy::of(Duration::from_secs(2)),
            on_wait: Arc::new(|_| {}),
        })
    }
}

struct Bucket {
    world: World,
    prefix: String,
    objects: MemoryStorage,
}

impl Bucket {
    /// `call` gets the object's whole path, when the request has arrived.
    fn request<'a, T: Send + 'a>(
        &'a self,
        name: &'a str,
        call: impl FnOnce(&mut State, String) -> Answer<'a, T> + Send + 'a,
    ) -> Answer<'a, T> {
        Box::pin(async move {
            self.world.pass(REQUEST_TIME).await;
            let answer = {
                let mut state = self.world.state();
                state.requests += 1;
                if state.is_token_expired {
                    return Err(StorageError::Refused("ExpiredToken".to_owned()));
                }
                call(&mut state, format!("{}{name}", self.prefix))
            };
            answer.await
        })
    }
}

impl Storage for Bucket {
    fn get<'a>(&'a self, name: &'a str, range: Range<u64>) -> Answer<'a, Part> {
        self.request(name, move |state, path| {
            let age = state.written.get(&path).map(|at| state.elapsed - *at);
            match age.zip(state.archives_after).is_some_and(|(age, limit)| age > limit) {
                true => Box::pin(async { Err(StorageError::Refused(external::ARCHIVED.into())) }),
                false => self.objects.get(name, range),
            }
        })
    }

    fn put<'a>(&'a self, name: &'a str, chunks: Vec<Bytes>) -> Answer<'a, ()> {
        self.request(name, move |state, path| {
            state.written.insert(path, state.elapsed);
            self.objects.put(name, chunks)
        })
    }

    fn put_new<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        self.request(name, move |state, path| {
            state.written.entry(path).or_insert(state.elapsed);
            self.objects.put_new(name, bytes)
        })
    }

    fn page<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        token: Option<&'a str>,
    ) -> Answer<'a, Page> {
        self.request(folder, move |_, _| self.objects.page(folder, after, token))
    }

    fn delete<'a>(&'a self, name: &'a str) -> Answer<'a, ()> {
        self.request(name, move |state, path| {
            state.written.remove(&path);
            self.objects.delete(name)
        })
    }
}
