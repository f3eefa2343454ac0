//! Plans that compute for long take turns, so that ten of them leave a core to short reads.
//!
//! A plan begins at once, and most are done in no time. One that goes on needs a turn: there is one
//! for each core but the last, and they go round in the order of [`Waiters`]. Between two pieces of
//! its work a plan lets other threads go first.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::Instant;
use node::priority::{Priority, Waiters};
use runtime::Runtime;

/// A plan computes for so long before it takes turns.
const FREE: Duration = Duration::from_millis(2);

/// A turn, if others wait.
const TURN: Duration = Duration::from_millis(10);

/// The turns of a store, as plans of one priority take them. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Turns {
    shared: Arc<Shared>,
    priority: Priority,
}

#[derive(Debug)]
struct Shared {
    queue: Mutex<Queue>,
    moved: Condvar,
}

#[derive(Debug)]
struct Queue {
    /// Turns that no plan has. Zero while plans wait.
    free: usize,
    waiters: Waiters<()>,
}

impl Turns {
    /// So many plans at a time, but at least one.
    pub(crate) fn new(places: usize) -> Self {
        let queue = Mutex::new(Queue { free: places.max(1), waiters: Waiters::default() });
        let shared = Arc::new(Shared { queue, moved: Condvar::new() });
        Self { shared, priority: Priority::default() }
    }

    /// The same turns, for plans of this priority.
    pub(crate) fn with_priority(&self, priority: Priority) -> Self {
        Self { priority, ..self.clone() }
    }

    /// For a plan that begins now.
    pub(crate) fn begin(&self, now: Instant) -> Turn {
        Turn { turns: self.clone(), since: now, is_mine: false }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.shared.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for a turn. A plan that `has_one` stands in line before it gives its turn back, so it
    /// keeps the turn from plans of a lower priority.
    fn take(&self, has_one: bool) {
        let mut queue = self.queue();
        let ticket = queue.waiters.push(self.priority, ());
        self.hand_out(&mut queue, usize::from(has_one));
        while queue.waiters.contains(ticket) {
            queue = self.shared.moved.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
    }

    fn give_back(&self) {
        self.hand_out(&mut self.queue(), 1);
    }

    fn hand_out(&self, queue: &mut Queue, given_back: usize) {
        queue.free += given_back;
        while queue.free > 0 && queue.waiters.pop().is_some() {
            queue.free -= 1;
            self.shared.moved.notify_all();
        }
    }

    fn waiting(&self) -> usize {
        self.queue().waiters.len()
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
            true if time < TURN || self.turns.waiting() == 0 => {
                return Runtime::yield_processor();
            }
            _ => {}
        }
        self.turns.take(self.is_mine);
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
            while turns.waiting() == 0 {
                thread::yield_now();
            }
            first.pause(at(60));
            assert_eq!(order.fetch_add(1, Ordering::SeqCst), 1, "the other one had its turn");
        });
        drop(first);
        assert_eq!(turns.queue().free, 1);
    }

    #[test]
    fn a_plan_of_high_priority_goes_first_and_starves_no_other() {
        let turns = Turns::new(1);
        let mut first = turns.begin(at(0)());
        first.pause(at(5));
        let order = Mutex::new(String::new());
        let run = |priority, name, pieces| {
            let mut turn = turns.with_priority(priority).begin(at(0)());
            for piece in 1..=pieces {
                turn.pause(at(100 * piece));
                order.lock().expect("no plan panics").push(name);
            }
        };
        thread::scope(|scope| {
            let plans = [(Priority::LOW, 'l', 4), (Priority::HIGH, 'H', 16)];
            for (before, (priority, name, pieces)) in plans.into_iter().enumerate() {
                scope.spawn(move || run(priority, name, pieces));
                while turns.waiting() == before {
                    thread::yield_now();
                }
            }
            drop(first);
        });
        assert_eq!(*order.lock().expect("no plan panics"), "HHHHHHHlHHHHHHHHlHll");
    }
}
