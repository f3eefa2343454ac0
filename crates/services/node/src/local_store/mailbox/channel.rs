//! A channel from many threads to one.
//!
//! ```text
//!   Sender::send ──> [ all that waits ] ── take, wait ──> Taker
//!   Sender::push_without_wake ─┘ wakes the thread only if it asked for that
//! ```
//!
//! The threads of a store go to sleep thousands of times a second, and find more than one thing
//! when they wake. So all is taken under one lock, and a thread that finds nothing sleeps at once.
//! The channels of the usual crates spin and yield first: on a machine whose cores are busy that is
//! a twentieth of what a replicated write costs, and saves no time.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::lock::Account;

/// A new channel, empty and without a bound: its senders have bounds of their own.
pub fn channel<T>() -> (Sender<T>, Taker<T>) {
    let waiting = Waiting { items: VecDeque::new(), sleeps: None, senders: 1, is_gone: false };
    let shared = Arc::new(Shared {
        waiting: Mutex::new(waiting),
        filled: Condvar::new(),
        account: Account::new("queue"),
    });
    (Sender { shared: shared.clone() }, Taker { shared })
}

struct Shared<T> {
    waiting: Mutex<Waiting<T>>,
    filled: Condvar,
    account: Account,
}

struct Waiting<T> {
    items: VecDeque<T>,
    /// How the thread sleeps, while it does.
    sleeps: Option<Sleep>,
    senders: usize,
    /// The taker is gone.
    is_gone: bool,
}

/// Selects the messages that wake a sleeping thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sleep {
    /// Wake for any message.
    Lightly,
    /// Wake for messages from `send`, but not from `push_without_wake`.
    Deeply,
}

/// Why a thread is awake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Woken {
    /// There may be something to take.
    Filled,
    /// The time is over.
    Timeout,
    /// There is nothing, and no sender is left.
    Ended,
}

impl<T> Shared<T> {
    fn lock(&self) -> MutexGuard<'_, Waiting<T>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn push(&self, item: T, wakes: impl Fn(Sleep) -> bool) -> Result<(), T> {
        let mut waiting = self.account.hold(self.lock());
        if waiting.is_gone {
            return Err(item);
        }
        waiting.items.push_back(item);
        let woken = waiting.sleeps.take_if(|sleep| wakes(*sleep)).is_some();
        drop(waiting);
        if woken {
            self.filled.notify_one();
        }
        Ok(())
    }
}

/// The way in. Cheap to clone.
pub struct Sender<T> {
    shared: Arc<Shared<T>>,
}

impl<T> Sender<T> {
    /// Hands something over and wakes the thread. Gives it back if that has ended.
    pub fn send(&self, item: T) -> Result<(), T> {
        self.shared.push(item, |_| true)
    }

    /// Whether the thread has ended: nothing is taken any more.
    pub fn is_closed(&self) -> bool {
        self.shared.lock().is_gone
    }

    /// Wakes the thread if there is something.
    pub fn wake(&self) {
        let mut waiting = self.shared.lock();
        let woken = !waiting.items.is_empty() && waiting.sleeps.take().is_some();
        drop(waiting);
        if woken {
            self.shared.filled.notify_one();
        }
    }

    /// Hands something over that can wait until the thread is awake, unless it sleeps lightly.
    /// Gives it back if the thread has ended.
    pub fn push_without_wake(&self, item: T) -> Result<(), T> {
        self.shared.push(item, |sleep| sleep == Sleep::Lightly)
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.shared.lock().senders += 1;
        Self { shared: self.shared.clone() }
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut waiting = self.shared.lock();
        waiting.senders -= 1;
        let was_last = waiting.senders == 0;
        drop(waiting);
        if was_last {
            self.shared.filled.notify_one();
        }
    }
}

/// The way out, for one thread.
pub struct Taker<T> {
    shared: Arc<Shared<T>>,
}

impl<T> Taker<T> {
    /// Adds what waits to `items`, in order, at most `max` of it.
    pub fn take(&self, max: usize, items: &mut impl Extend<T>) {
        let mut waiting = self.shared.account.hold(self.shared.lock());
        let count = waiting.items.len().min(max);
        items.extend(waiting.items.drain(..count));
    }

    /// Sleeps until there is something; for `timeout` at most, if there is one.
    pub fn wait(&self, sleep: Sleep, timeout: Option<Duration>) -> Woken {
        let mut waiting = self.shared.lock();
        if !waiting.items.is_empty() {
            return Woken::Filled;
        }
        if waiting.senders == 0 {
            return Woken::Ended;
        }
        waiting.sleeps = Some(sleep);
        let (mut waiting, is_over) = match timeout {
            None => {
                let waiting = self.shared.filled.wait(waiting);
                (waiting.unwrap_or_else(PoisonError::into_inner), false)
            }
            Some(timeout) => {
                let woken = self.shared.filled.wait_timeout(waiting, timeout);
                let (waiting, result) = woken.unwrap_or_else(PoisonError::into_inner);
                (waiting, result.timed_out())
            }
        };
        waiting.sleeps = None;
        if is_over { Woken::Timeout } else { Woken::Filled }
    }
}

impl<T> Drop for Taker<T> {
    fn drop(&mut self) {
        let mut waiting = self.shared.lock();
        waiting.is_gone = true;
        let lost = std::mem::take(&mut waiting.items);
        // Dropping the messages tells waiters that no answer will come. Drop outside the lock.
        drop(waiting);
        drop(lost);
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    const LONG: Option<Duration> = Some(Duration::from_secs(60));

    /// Returns once the taker's thread sleeps.
    fn until_asleep<T>(sender: &Sender<T>) {
        while sender.shared.lock().sleeps.is_none() {
            thread::yield_now();
        }
    }

    #[test]
    fn messages_are_taken_in_order_up_to_a_limit() {
        let (sender, taker) = channel();
        (0..5).for_each(|number| sender.send(number).expect("there is a taker"));
        sender.push_without_wake(5).expect("there is a taker");
        let mut taken = Vec::new();
        assert_eq!(taker.wait(Sleep::Deeply, LONG), Woken::Filled);
        taker.take(4, &mut taken);
        assert_eq!(taken, [0, 1, 2, 3]);
        taker.take(4, &mut taken);
        assert_eq!(taken, [0, 1, 2, 3, 4, 5]);
    }

    #[test]
    fn a_left_message_wakes_a_light_sleeper_but_not_a_deep_sleeper() {
        let (sender, taker) = channel();
        thread::scope(|scope| {
            let sleeper = scope.spawn(|| {
                let mut taken = Vec::new();
                for depth in [Sleep::Lightly, Sleep::Deeply, Sleep::Deeply] {
                    assert_eq!(taker.wait(depth, LONG), Woken::Filled);
                    taker.take(9, &mut taken);
                    taken.push(0);
                }
                taken
            });
            until_asleep(&sender);
            sender.push_without_wake(1).expect("there is a taker");
            until_asleep(&sender);
            sender.push_without_wake(2).expect("there is a taker");
            assert!(sender.shared.lock().sleeps.is_some(), "nobody wakes for it");
            sender.send(3).expect("there is a taker");
            until_asleep(&sender);
            sender.push_without_wake(4).expect("there is a taker");
            sender.wake();
            assert_eq!(sleeper.join().expect("it wakes three times"), [1, 0, 2, 3, 0, 4, 0]);
        });
    }

    #[test]
    fn each_end_learns_that_the_other_is_gone() {
        let (sender, taker) = channel::<u8>();
        let other = sender.clone();
        thread::scope(|scope| {
            let sleeper = scope.spawn(move || {
                assert_eq!(taker.wait(Sleep::Deeply, None), Woken::Filled, "it looks again");
                assert_eq!(taker.wait(Sleep::Deeply, None), Woken::Ended);
            });
            until_asleep(&sender);
            drop((sender, other));
            sleeper.join().expect("it ends");
        });
        let (sender, taker) = channel();
        sender.send(1).expect("there is a taker");
        drop(taker);
        assert_eq!(sender.send(2), Err(2));
    }
}
