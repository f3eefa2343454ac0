//! Threads for calls to places outside of the node, which may never return.
//!
//! Each call has a thread of its own, so a dead mount takes no thread that reads for clients, and
//! the end of the process waits for none.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio::sync::oneshot;

/// A place with so many abandoned calls gets no further call until one has returned.
const ABANDONED_A_PLACE: usize = 8;

/// The bound on abandoned calls for all places together.
const ABANDONED_MAX: usize = 512;

/// The calls whose callers have given up, by their places. A call's thread holds the token.
static ABANDONED: Mutex<Vec<(String, Weak<()>)>> = Mutex::new(Vec::new());

fn abandoned() -> MutexGuard<'static, Vec<(String, Weak<()>)>> {
    let mut calls = ABANDONED.lock().unwrap_or_else(PoisonError::into_inner);
    calls.retain(|(_, token)| token.strong_count() > 0);
    calls
}

/// Notes a call as abandoned, if it still runs when this is dropped.
struct Waiting<'a>(&'a str, Weak<()>);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if self.1.strong_count() > 0 {
            abandoned().push((self.0.to_owned(), self.1.clone()));
        }
    }
}

fn has_room(place: &str) -> bool {
    let calls = abandoned();
    let here = calls.iter().filter(|(at, _)| at == place).count();
    here < ABANDONED_A_PLACE && calls.len() < ABANDONED_MAX
}

pub(crate) async fn run<T: Send + 'static>(
    place: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    if !has_room(place) {
        return Err("earlier calls to the file system have not returned".to_owned());
    }
    let (token, (send, receive)) = (Arc::new(()), oneshot::channel());
    let _waiting = Waiting(place, Arc::downgrade(&token));
    let call = move || {
        let outcome = work();
        drop(token);
        drop(send.send(outcome));
    };
    let thread = std::thread::Builder::new().name("outside".to_owned()).spawn(call);
    thread.map_err(|why| format!("no thread can be started: {why}"))?;
    receive.await.map_err(|_| "the call was not finished".to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_dead_place_takes_few_threads_and_is_used_again_when_it_answers() {
        let mount = Arc::new(Barrier::new(ABANDONED_A_PLACE + 1));
        for _ in 0..ABANDONED_A_PLACE {
            let mount = mount.clone();
            assert!(run("dead", move || mount.wait().is_leader()).now_or_never().is_none());
        }
        assert!(run("dead", || 1).await.is_err_and(|why| why.contains("have not returned")));
        assert_eq!(run("other", || 1).await, Ok(1));
        mount.wait();
        while run("dead", || 1).await.is_err() {
            std::thread::yield_now();
        }
    }
}
