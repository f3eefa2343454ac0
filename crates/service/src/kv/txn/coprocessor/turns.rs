//! Plans that compute for long take turns, so that ten of them leave a core to short reads.
//!
//! A plan begins at once, and most are done in no time. One that goes on needs a turn: there is one
//! for each core but the last, and they go round. Between two pieces of its work a plan lets other
//! threads go first.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::Instant;

use crate::runtime::Runtime;

/// A plan computes for so long before it takes turns.
const FREE: Duration = Duration::from_millis(2);

/// A turn, if others wait.
const TURN: Duration = Duration::from_millis(10);

/// The turns of a store. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Turns(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// Turns at a time.
    places: u64,
    queue: Mutex<Queue>,
    moved: Condvar,
}

/// Those who come are numbered: number n has its turn when all but `places` before it are done.
#[derive(Debug, Default)]
struct Queue {
    came: u64,
    done: u64,
}

impl Turns {
    /// So many plans at a time, but at least one.
    pub(crate) fn new(places: usize) -> Self {
        let places = places.max(1) as u64;
        let queue = Mutex::default();
        Self(Arc::new(Shared { places, queue, moved: Condvar::new() }))
    }

    /// For a plan that begins now.
    pub(crate) fn begin(&self, now: Instant) -> Turn {
        Turn { turns: self.clone(), since: now, is_mine: false }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.0.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self) {
        let mut queue = self.queue();
        let number = queue.came;
        queue.came += 1;
        while number >= queue.done + self.0.places {
            queue = self.0.moved.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
    }

    fn give_back(&self) {
        self.queue().done += 1;
        self.0.moved.notify_all();
    }

    fn somebody_waits(&self) -> bool {
        let queue = self.queue();
        queue.came > queue.done + self.0.places
    }
}

/// The turn of a plan.
#[derive(Debug)]
pub(crate) struct Turn {
    turns: Turns,
    since: Instant,
    is_mine: bool,
}

impl Turn {
    /// Between two pieces of work: waits if it is the turn of others. `now` tells the time.
    pub(crate) fn pause(&mut self, now: impl Fn() -> Instant) {
        let time = now().since(self.since);
        match self.is_mine {
            false if time < FREE => return,
            true if time < TURN || !self.turns.somebody_waits() => {
                return Runtime::yield_processor();
            }
            _ => {}
        }
        if std::mem::take(&mut self.is_mine) {
            self.turns.give_back();
        }
        self.turns.take();
        (self.since, self.is_mine) = (now(), true);
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if self.is_mine {
            self.turns.give_back();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use std::thread;

    use super::*;

    fn at(ms: u64) -> impl Fn() -> Instant {
        move || Instant::default() + Duration::from_millis(ms)
    }

    #[test]
    fn a_long_plan_gives_its_turn_to_the_next() {
        let turns = Turns::new(1);
        let mut first = turns.begin(at(0)());
        let mut second = turns.begin(at(0)());
        first.pause(at(1));
        assert!(!first.is_mine, "short plans need none");
        first.pause(at(5));
        first.pause(at(50));
        assert!(first.is_mine, "nobody else wants it");
        let order = AtomicUsize::new(0);
        thread::scope(|scope| {
            scope.spawn(|| {
                second.pause(at(50));
                assert_eq!(order.fetch_add(1, Ordering::SeqCst), 0);
                drop(second);
            });
            while !turns.somebody_waits() {
                thread::yield_now();
            }
            first.pause(at(60));
            assert_eq!(order.fetch_add(1, Ordering::SeqCst), 1, "the other one had its turn");
        });
        drop(first);
        let queue = turns.queue();
        assert_eq!(queue.came, queue.done);
    }
}
