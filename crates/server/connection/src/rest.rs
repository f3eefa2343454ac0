//! A connection that has sent something rests until its thread has run the other tasks.
//!
//! Tokio runs a woken task directly behind the task that woke it. So each answer of a batch would
//! get a turn of its connection, and a system call. After a rest they leave together. The first
//! answer does not wait, and a thread with nothing else to do ends the rest at once.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// The rests of one task.
pub(crate) struct Rest {
    state: Arc<State>,
    /// Ends a rest.
    end: Waker,
}

#[derive(Default)]
struct State {
    lasts: AtomicBool,
    /// Set only if the task was woken during the rest, so that an idle task is not polled again.
    task: AtomicWaker,
}

impl Rest {
    pub(crate) fn new() -> Self {
        let state = Arc::<State>::default();
        Self { end: state.clone().into(), state }
    }

    pub(crate) fn begin(&self) {
        self.state.lasts.store(true, Ordering::SeqCst);
        // Tokio wakes those that yield when the thread runs out of tasks, or after a few dozen.
        if pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&self.end)).is_ready() {
            self.end.wake_by_ref();
        }
    }

    pub(crate) fn poll_end(&self, context: &Context<'_>) -> Poll<()> {
        let lasts = || self.state.lasts.load(Ordering::SeqCst);
        if lasts() {
            self.state.task.register(context.waker());
        }
        if lasts() { Poll::Pending } else { Poll::Ready(()) }
    }
}

impl Wake for State {
    fn wake(self: Arc<Self>) {
        self.lasts.store(false, Ordering::SeqCst);
        self.task.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[tokio::test]
    async fn a_rest_lasts_until_the_waiting_tasks_have_run() {
        let connection = async {
            let rest = Rest::new();
            for _ in 0..3 {
                let others = Vec::from_iter((0..10).map(|_| tokio::spawn(async {})));
                rest.begin();
                poll_fn(|context| rest.poll_end(context)).await;
                assert!(others.iter().all(|other| other.is_finished()));
            }
        };
        tokio::spawn(connection).await.unwrap();
    }

    #[test]
    fn a_rest_ends_at_once_without_a_runtime() {
        let rest = Rest::new();
        rest.begin();
        assert!(rest.poll_end(&Context::from_waker(Waker::noop())).is_ready());
    }
}
