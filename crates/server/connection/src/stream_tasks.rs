//! The tasks of HTTP/2 streams, which wake themselves.
//!
//! A task that wants to send on a stream asks h2 for capacity, and h2 grants it by waking the task
//! while the task still runs. Tokio treats a task that is woken while running as yielding: the task
//! goes to the back of the run queue, and another thread is woken to help with the queue. So each
//! response woke a second thread needlessly, at a tenth of a transaction's processor time. This
//! module polls such a task again at once instead.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// So often in a row a task goes on before it stands back after all, for the sake of others.
const ROUNDS_MAX: u32 = 4;

/// Runs what hyper begins on the tokio runtime.
#[derive(Clone, Copy, Debug)]
pub struct StreamExecutor;

impl<F> hyper::rt::Executor<F> for StreamExecutor
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn execute(&self, stream: F) {
        tokio::spawn(StreamTask::new(stream));
    }
}

struct StreamTask<F> {
    stream: Pin<Box<F>>,
    bell: Arc<Bell>,
    /// Rings the bell.
    waker: Waker,
}

/// Takes the wake-ups of a stream. Invariant: one that comes while the stream runs makes it run
/// again, and any other reaches the runtime.
#[derive(Default)]
struct Bell {
    state: AtomicU8,
    task: AtomicWaker,
}

/// States of a bell: the stream rests; it runs; it was woken and will run, perhaps once more.
const RESTS: u8 = 0;
const RUNS: u8 = 1;
const RUNS_AGAIN: u8 = 2;

impl<F> StreamTask<F> {
    fn new(stream: F) -> Self {
        let bell = Arc::<Bell>::default();
        Self { stream: Box::pin(stream), waker: bell.clone().into(), bell }
    }
}

impl<F: Future> Future for StreamTask<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<F::Output> {
        let Self { stream, bell, waker } = &mut *self;
        bell.task.register(task.waker());
        for _ in 0..ROUNDS_MAX {
            bell.state.swap(RUNS, Ordering::SeqCst);
            let output = stream.as_mut().poll(&mut Context::from_waker(waker));
            let rests =
                bell.state.compare_exchange(RUNS, RESTS, Ordering::SeqCst, Ordering::SeqCst);
            if output.is_ready() || rests.is_ok() {
                return output;
            }
        }
        bell.state.swap(RESTS, Ordering::SeqCst);
        task.waker().wake_by_ref();
        Poll::Pending
    }
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // Written in any case: so whatever was done before this is seen by the next round.
        if self.state.swap(RUNS_AGAIN, Ordering::SeqCst) == RESTS {
            self.task.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::sync::atomic::AtomicUsize;

    use super::*;

    /// How often the runtime was woken.
    #[derive(Default)]
    struct Runtime(AtomicUsize);

    impl Wake for Runtime {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Polls a stream that wakes itself `times` times in a row, once; how often it ran, and how
    /// often that woke the runtime.
    fn poll_once(times: usize) -> (usize, usize) {
        let runtime = Arc::<Runtime>::default();
        let waker = runtime.clone().into();
        let mut rounds = 0;
        let mut task = StreamTask::new(poll_fn(|context| {
            rounds += 1;
            if rounds <= times {
                context.waker().wake_by_ref();
            }
            Poll::<()>::Pending
        }));
        assert!(Pin::new(&mut task).poll(&mut Context::from_waker(&waker)).is_pending());
        drop(task);
        (rounds, runtime.0.load(Ordering::SeqCst))
    }

    #[test]
    fn a_self_waking_task_is_polled_again_up_to_a_limit() {
        assert_eq!(poll_once(0), (1, 0));
        assert_eq!(poll_once(2), (3, 0));
        assert_eq!(poll_once(100), (ROUNDS_MAX as usize, 1));
    }

    #[test]
    fn an_idle_task_is_woken_by_the_runtime() {
        let runtime = Arc::<Runtime>::default();
        let mut inner = None;
        let waker = runtime.clone().into();
        let mut task = StreamTask::new(poll_fn(|context| {
            inner = Some(context.waker().clone());
            Poll::<()>::Pending
        }));
        assert!(Pin::new(&mut task).poll(&mut Context::from_waker(&waker)).is_pending());
        drop(task);
        inner.expect("it ran").wake();
        assert_eq!(runtime.0.load(Ordering::SeqCst), 1);
    }
}
