//! Shares a single query among concurrent callers.

use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Mutex;

/// Lets callers share answers. No caller gets one to a question that was begun before its call.
#[derive(Debug)]
pub(super) struct Joined<T> {
    /// Questions that were begun.
    begun: AtomicU64,
    /// The number of the last question that was answered, and what with: nothing if it failed.
    last: Mutex<(u64, Option<T>)>,
}

impl<T> Default for Joined<T> {
    fn default() -> Self {
        Self { begun: AtomicU64::new(0), last: Mutex::new((0, None)) }
    }
}

impl<T: Copy> Joined<T> {
    /// The answer to `question`, or to that of another caller. `None` if it failed.
    pub(super) async fn ask(&self, question: impl Future<Output = Option<T>>) -> Option<T> {
        let earlier = self.begun.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if last.0 > earlier {
            return last.1;
        }
        let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
        *last = (number, question.await);
        last.1
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future;

    use super::*;

    #[tokio::test]
    async fn callers_share_an_answer_to_a_question_that_is_newer_than_their_call() {
        let joined = Joined::default();
        let clock = AtomicU64::new(0);
        let question = || async {
            let asked = clock.fetch_add(1, Ordering::SeqCst);
            tokio::task::yield_now().await;
            Some(asked)
        };
        assert_eq!(joined.ask(question()).await, Some(0));
        let answers = future::join_all((0..100).map(|_| joined.ask(question()))).await;
        // The others called when the first one's question had begun.
        assert_eq!(answers[0], Some(1));
        assert!(answers[1..].iter().all(|answer| *answer == Some(2)), "{answers:?}");
        assert_eq!(joined.ask(question()).await, Some(3));
    }

    #[tokio::test]
    async fn callers_share_a_failure_too() {
        let joined = Joined::<u64>::default();
        let asked = AtomicU64::new(0);
        let question = || async {
            asked.fetch_add(1, Ordering::SeqCst);
            tokio::task::yield_now().await;
            None
        };
        let answers = future::join_all((0..100).map(|_| joined.ask(question()))).await;
        assert_eq!((answers, asked.into_inner()), (vec![None; 100], 2));
    }
}
