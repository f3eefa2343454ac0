//! Locks that many requests pass, and how long they are held.
//!
//! A lock that is held for a twentieth of a node's work stops the node at twenty cores. A machine
//! with few cores cannot show that, so the locks can count the time themselves (`./x bench cores`).
//! Unless [`time_locks`] was called, an account costs one comparison.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

/// One hold in so many is timed, since the clock costs more than most holds. A prime, so that the
/// sample does not follow the steps of a request.
const HOLDS_A_SAMPLE: u64 = 31;

static TIMING: OnceLock<Timing> = OnceLock::new();

struct Timing {
    clock: fn() -> Duration,
    /// The time between two readings of the clock.
    reading: Duration,
    accounts: Mutex<Vec<(&'static str, Arc<Sums>)>>,
}

#[derive(Debug, Default)]
struct Sums {
    holds: AtomicU64,
    nanos: AtomicU64,
}

/// Locks that are made from now on count their holds by `clock`, the processor time of the calling
/// thread: a holder that loses its core counts no longer for that.
pub fn time_locks(clock: fn() -> Duration) {
    let mut readings =
        [(); 101].map(|()| clock()).windows(2).map(|two| two[1] - two[0]).collect::<Vec<_>>();
    readings.sort_unstable();
    let _ = TIMING.set(Timing { clock, reading: readings[50], accounts: Mutex::default() });
}

/// The name of each timed lock, and about how long the lock has been held.
pub fn held_times() -> Vec<(&'static str, Duration)> {
    let Some(timing) = TIMING.get() else { return Vec::new() };
    let accounts = timing.accounts.lock().unwrap_or_else(PoisonError::into_inner);
    let held =
        |sums: &Sums| Duration::from_nanos(sums.nanos.load(Ordering::Relaxed) * HOLDS_A_SAMPLE);
    accounts.iter().map(|(name, sums)| (*name, held(sums))).collect()
}

/// The time for which one lock is held.
#[derive(Debug)]
pub struct Account(Option<Arc<Sums>>);

impl Account {
    /// Several locks may have one name.
    pub fn new(name: &'static str) -> Self {
        Self(TIMING.get().map(|timing| {
            let sums = Arc::<Sums>::default();
            timing
                .accounts
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push((name, sums.clone()));
            sums
        }))
    }

    /// Counts the time until the lock's `guard` is dropped.
    pub fn hold<G>(&self, guard: G) -> Held<'_, G> {
        let is_due = |sums: &&Sums| {
            sums.holds.fetch_add(1, Ordering::Relaxed).is_multiple_of(HOLDS_A_SAMPLE)
        };
        let sample = self.0.as_deref().filter(is_due).and_then(|sums| {
            let timing = TIMING.get()?;
            Some(Sample { sums, timing, since: (timing.clock)() })
        });
        Held { _sample: sample, guard }
    }
}

struct Sample<'a> {
    sums: &'a Sums,
    timing: &'a Timing,
    since: Duration,
}

impl Drop for Sample<'_> {
    fn drop(&mut self) {
        let held = (self.timing.clock)().saturating_sub(self.since + self.timing.reading);
        self.sums.nanos.fetch_add(held.as_nanos() as u64, Ordering::Relaxed);
    }
}

/// The guard of a lock with an [`Account`].
pub struct Held<'a, G> {
    // Dropped first: waking the next holder is no part of the hold.
    _sample: Option<Sample<'a>>,
    guard: G,
}

impl<G: Deref> Deref for Held<'_, G> {
    type Target = G::Target;

    fn deref(&self) -> &G::Target {
        &self.guard
    }
}

impl<G: DerefMut> DerefMut for Held<'_, G> {
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.guard
    }
}

/// A mutex with an [`Account`], aligned so that two share no line of a processor's cache. Poison is
/// ignored, because a panic ends the process.
#[derive(Debug)]
#[repr(align(128))]
pub struct Lock<T> {
    mutex: Mutex<T>,
    account: Account,
}

/// The guard of a [`Lock`].
pub type Locked<'a, T> = Held<'a, MutexGuard<'a, T>>;

impl<T> Lock<T> {
    /// A lock of this name around `value`.
    pub fn new(name: &'static str, value: T) -> Self {
        Self { mutex: Mutex::new(value), account: Account::new(name) }
    }

    /// Waits for the lock.
    pub fn lock(&self) -> Locked<'_, T> {
        self.account.hold(self.mutex.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    thread_local!(static NANOS: Cell<u64> = const { Cell::new(0) });

    fn pass(nanos: u64) -> Duration {
        NANOS.set(NANOS.get() + nanos);
        Duration::from_nanos(NANOS.get())
    }

    #[test]
    fn a_lock_counts_its_holds_without_the_cost_of_the_clock() {
        let untimed = Lock::new("earlier", ());
        time_locks(|| pass(200));
        let lock = Lock::new("timed", ());
        for _ in 0..10 * HOLDS_A_SAMPLE {
            let _held = (untimed.lock(), lock.lock());
            pass(1_000);
        }
        assert_eq!(held_times(), [("timed", Duration::from_micros(10 * HOLDS_A_SAMPLE))]);
    }
}
