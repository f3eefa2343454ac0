//! How long reads wait for a thread, and who goes first.
//!
//! Reads that may take long run on the runtime's pool of blocking threads, no more than
//! [`THREADS`] at a time, and the others wait in the order of [`Waiters`]. So the number of threads
//! does not grow with that of clients, and disks with many requests under way gain nothing from
//! more. Reads whose data are in memory are not among them: the thread that took the request
//! answers it.
//!
//! The time that is told here is measured, not foretold: a read that comes now stands behind one
//! that has waited for so long already.
//!
//! Reads marked `CommandPri::Low`, by which clients list or collect much, run one at a time. Each
//! begins when no other read waits for a thread and a core is free. On a store that is always busy
//! it begins after [`LOW_WAIT_MAX`] as soon as there is a thread.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::Instant;
use runtime::Runtime;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

use crate::priority::{Priority, Ticket, Waiters};

/// A read of low priority waits no longer for a free core.
const LOW_WAIT_MAX: Duration = Duration::from_millis(200);

/// Reads that run at a time.
const THREADS: usize = 32;

/// The reads of a store that need a thread. Cheap to clone.
#[derive(Clone)]
pub struct ReadQueue(Arc<Shared>);

struct Shared {
    runtime: Runtime,
    reads: Mutex<Reads>,
    /// Some read has got its thread, or is done.
    moved: Notify,
    /// The turn of the one read of low priority that may run.
    low_turn: Arc<Semaphore>,
    threads: Mutex<Threads>,
    cores: usize,
}

#[derive(Debug, Default)]
struct Reads {
    /// When those came that wait for a thread, by the number of their place.
    waiting: BTreeMap<u64, Instant>,
    places: u64,
    /// How many wait or run, those of low priority aside.
    ordinary: usize,
}

#[derive(Debug, Default)]
struct Threads {
    /// The threads that reads may have, as the latest read was told.
    allowed: usize,
    in_use: usize,
    waiters: Waiters<oneshot::Sender<()>>,
}

impl Threads {
    fn hand_out(&mut self) {
        while self.in_use < self.allowed
            && let Some(waiter) = self.waiters.pop()
        {
            self.in_use += 1;
            // A read that has stopped waiting is about to give the thread back.
            let _ = waiter.send(());
        }
    }
}

impl ReadQueue {
    /// A queue without reads.
    pub(crate) fn new(runtime: Runtime) -> Self {
        let moved = Notify::new();
        let low_turn = Arc::new(Semaphore::new(1));
        let cores = runtime.cores().count();
        let threads = Mutex::default();
        Self(Arc::new(Shared { runtime, reads: Mutex::default(), moved, low_turn, threads, cores }))
    }

    /// How many reads wait for a thread.
    pub(crate) fn waiting(&self) -> usize {
        self.reads().waiting.len()
    }

    /// About how long a read waits that comes now: as long as the oldest waiting read has.
    pub fn wait(&self) -> Duration {
        let first = self.reads().waiting.values().next().copied();
        first.map_or(Duration::ZERO, |came| self.0.runtime.now().since(came))
    }

    /// Counts a read, which waits for a thread until its place is told that it
    /// [begins](ReadSlot::begin).
    pub fn enter(&self, is_low: bool) -> ReadSlot {
        let mut reads = self.reads();
        reads.places += 1;
        let number = reads.places;
        reads.waiting.insert(number, self.0.runtime.now());
        reads.ordinary += usize::from(!is_low);
        drop(reads);
        ReadSlot { queue: self.clone(), number, is_low, waits: true }
    }

    /// Waits until a read of low priority may enter. The read keeps the turn that is returned until
    /// its end.
    pub async fn wait_behind_others(&self) -> OwnedSemaphorePermit {
        let turn = self.0.low_turn.clone().acquire_owned().await.expect("it is never closed");
        let has_core = |reads: &Reads| reads.waiting.is_empty() && reads.ordinary < self.0.cores;
        let _ = self.0.runtime.timeout(LOW_WAIT_MAX, self.until(has_core)).await;
        self.until(|reads| reads.waiting.is_empty()).await;
        turn
    }

    /// Waits until a read may have a thread, which the read keeps with the returned value. A node
    /// with little memory runs at most `threads_max` reads at a time.
    pub(crate) async fn thread(&self, threads_max: u64, priority: Priority) -> ReadThread {
        let (given, is_given) = oneshot::channel();
        let thread = {
            let mut threads = self.threads();
            threads.allowed = threads_max.clamp(2, THREADS as u64) as usize;
            let ticket = threads.waiters.push(priority, given);
            threads.hand_out();
            ReadThread { queue: self.clone(), ticket }
        };
        let _ = is_given.await;
        thread
    }

    fn threads(&self) -> MutexGuard<'_, Threads> {
        self.0.threads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn until(&self, is_so: impl Fn(&Reads) -> bool) {
        loop {
            let moved = self.0.moved.notified();
            if is_so(&self.reads()) {
                return;
            }
            moved.await;
        }
    }

    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.0.reads.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A read's right to a thread, or its wait for that right.
#[must_use = "the thread goes to the next read when this is dropped"]
pub struct ReadThread {
    queue: ReadQueue,
    ticket: Ticket,
}

impl Drop for ReadThread {
    fn drop(&mut self) {
        let mut threads = self.queue.threads();
        if threads.waiters.remove(self.ticket).is_none() {
            threads.in_use -= 1;
            threads.hand_out();
        }
    }
}

/// The place of a read, until it is done.
#[must_use = "a read counts for as long as it has its place"]
pub struct ReadSlot {
    queue: ReadQueue,
    number: u64,
    is_low: bool,
    waits: bool,
}

impl ReadSlot {
    /// The read has a thread now.
    pub fn begin(&mut self) {
        if std::mem::take(&mut self.waits) {
            self.queue.reads().waiting.remove(&self.number);
            self.queue.0.moved.notify_waiters();
        }
    }
}

impl Drop for ReadSlot {
    fn drop(&mut self) {
        self.begin();
        self.queue.reads().ordinary -= usize::from(!self.is_low);
        self.queue.0.moved.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use runtime::clock::Clock;

    use super::*;

    fn new_queue() -> ReadQueue {
        ReadQueue::new(Runtime::tokio(Clock::start()))
    }

    #[tokio::test]
    async fn the_estimated_wait_is_the_wait_of_the_next_queued_read() {
        let queue = new_queue();
        assert_eq!(queue.wait(), Duration::ZERO, "nobody waits");
        let start = queue.0.runtime.now();
        let since_start = || queue.0.runtime.now().since(start);
        let mut first = queue.enter(false);
        let second = queue.enter(false);
        let before = queue.wait();
        assert!(queue.wait() >= before && before <= since_start());
        first.begin();
        assert!(queue.wait() <= since_start());
        drop(second);
        assert_eq!(queue.wait(), Duration::ZERO, "all are served");
    }

    #[tokio::test]
    async fn no_more_reads_run_than_the_memory_allows() {
        for threads_max in [2, 3, 17, 32] {
            let queue = new_queue();
            let threads: Vec<_> =
                std::iter::from_fn(|| queue.thread(threads_max, Priority::MEDIUM).now_or_never())
                    .collect();
            let count = threads.len() as u64;
            assert!(count <= threads_max && count > threads_max / 2, "{count} of {threads_max}");
        }
    }

    #[tokio::test]
    async fn a_free_thread_goes_to_the_highest_priority() {
        let queue = new_queue();
        let wait = |priority| Box::pin(queue.thread(2, priority));
        let [mut running, _other] = [wait(Priority::LOW).await, wait(Priority::LOW).await];
        let priorities = [Priority::LOW, Priority::MEDIUM, Priority::HIGH, Priority::MEDIUM];
        let mut waits: Vec<_> = priorities.map(wait).into_iter().enumerate().collect();
        assert!(waits.iter_mut().all(|(_, wait)| wait.now_or_never().is_none()));
        assert!(wait(Priority::HIGH).now_or_never().is_none(), "this one gives up");
        for expected in [2, 1, 3, 0] {
            drop(running);
            let served =
                waits.iter_mut().find_map(|(number, wait)| Some((*number, wait.now_or_never()?)));
            let (number, thread) = served.expect("a thread is free");
            assert_eq!(number, expected);
            waits.retain(|(other, _)| *other != number);
            running = thread;
        }
        assert_eq!(queue.threads().in_use, 2);
    }

    #[tokio::test]
    async fn reads_of_low_priority_begin_behind_others_and_one_at_a_time() {
        let queue = new_queue();
        let first = queue.wait_behind_others().now_or_never().expect("nobody else reads");
        assert!(queue.wait_behind_others().now_or_never().is_none(), "it is not done");
        drop(first);
        let mut others: Vec<_> = (0..queue.0.cores).map(|_| queue.enter(false)).collect();
        let mut low = Box::pin(queue.wait_behind_others());
        let early = tokio::time::timeout(2 * LOW_WAIT_MAX, &mut low).await;
        assert!(early.is_err(), "others wait for a thread");
        others.iter_mut().for_each(ReadSlot::begin);
        let _turn = low.await;
    }

    #[tokio::test]
    async fn a_read_of_low_priority_begins_at_once_when_a_core_is_free() {
        let queue = new_queue();
        let mut others: Vec<_> = (0..queue.0.cores).map(|_| queue.enter(false)).collect();
        others.iter_mut().for_each(ReadSlot::begin);
        let mut low = Box::pin(queue.wait_behind_others());
        assert!((&mut low).now_or_never().is_none(), "all cores are busy");
        others.pop();
        assert!((&mut low).now_or_never().is_some());
    }
}
