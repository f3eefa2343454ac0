//! Actors that take turns side by side, each on its thread, and now and then all together.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use base::lock::{Lock, Locked};
use store::Stopped;

/// The shards of a store, or its appliers.
pub(crate) struct ThreadPool<T> {
    seats: Vec<Seat<T>>,
    /// Held during a joint turn. Mutexes are not fair: without the gate a busy thread would take
    /// its seat again and again before the caller of a joint turn gets the seat.
    gate: Lock<()>,
    is_called: AtomicBool,
    /// A turn has failed, so no actor must be used again.
    has_failed: AtomicBool,
}

/// Aligned so that two seats share no line of a processor's cache.
#[repr(align(128))]
struct Seat<T>(Mutex<T>);

/// All actors, in the order of their places.
pub(crate) struct Joint<'a, T> {
    actors: Vec<MutexGuard<'a, T>>,
    is_called: &'a AtomicBool,
    _gate: Locked<'a, ()>,
}

impl<T> ThreadPool<T> {
    pub(crate) fn new(name: &'static str, actors: Vec<T>) -> Self {
        Self {
            seats: actors.into_iter().map(|actor| Seat(Mutex::new(actor))).collect(),
            gate: Lock::new(name, ()),
            is_called: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.seats.len()
    }

    /// One actor, for an own turn.
    pub(crate) fn one(&self, at: usize) -> Result<MutexGuard<'_, T>, Stopped> {
        if self.is_called.load(Ordering::Relaxed) {
            drop(self.gate.lock());
        }
        let actor = lock(&self.seats[at].0);
        self.works().map(|()| actor)
    }

    /// Waits until all own turns have ended. The caller must hold no actor of this crew.
    pub(crate) fn all(&self) -> Result<Joint<'_, T>, Stopped> {
        let gate = self.gate.lock();
        self.is_called.store(true, Ordering::Relaxed);
        let actors = self.seats.iter().map(|seat| lock(&seat.0)).collect();
        let joint = Joint { actors, is_called: &self.is_called, _gate: gate };
        self.works().map(|()| joint)
    }

    /// To be called before the actor of the failed turn is let go.
    pub(crate) fn fail(&self) {
        self.has_failed.store(true, Ordering::Relaxed);
    }

    fn works(&self) -> Result<(), Stopped> {
        if self.has_failed.load(Ordering::Relaxed) { Err(Stopped) } else { Ok(()) }
    }
}

impl<'a, T> Deref for Joint<'a, T> {
    type Target = [MutexGuard<'a, T>];

    fn deref(&self) -> &Self::Target {
        &self.actors
    }
}

impl<T> DerefMut for Joint<'_, T> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.actors
    }
}

impl<T> Drop for Joint<'_, T> {
    fn drop(&mut self) {
        self.is_called.store(false, Ordering::Relaxed);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn a_joint_turn_gets_its_actors_from_threads_that_never_rest() {
        let crew = ThreadPool::new("counters", vec![0_u64; 3]);
        thread::scope(|scope| {
            for at in 0..3 {
                let crew = &crew;
                scope.spawn(move || {
                    while let Ok(mut turns) = crew.one(at) {
                        *turns += 1;
                    }
                });
            }
            while crew.all().expect("nothing has failed").iter().any(|turns| **turns < 1_000) {}
            let joint = crew.all().expect("nothing has failed");
            let turns: Vec<u64> = joint.iter().map(|turns| **turns).collect();
            crew.fail();
            drop(joint);
            assert!(crew.all().is_err());
            let after = crew.seats.iter().map(|seat| *lock(&seat.0));
            assert_eq!(after.collect::<Vec<_>>(), turns, "no turn follows a failure");
        });
    }
}
