//! The memory of requests: a large message waits for its bytes before it is read, and for its
//! weight before it is decoded.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use runtime::Runtime;
use tokio::sync::{mpsc, oneshot};

use super::MemoryBudget;

/// A request gives its memory back after this time even if it has no answer yet, so that a stalled
/// client or a region without a majority does not block the large writes of all others.
const HOLD_MAX: Duration = Duration::from_secs(5);

/// The memory of a large request, given back when this value is dropped.
#[derive(Debug)]
pub struct Admission {
    /// The bytes that the request needs in all, and the signal that they are given.
    needs: mpsc::UnboundedSender<(u64, oneshot::Sender<()>)>,
    /// The commands of a batch that were dropped as they arrived, in their order.
    pub left_out: Vec<LeftOut>,
}

/// A command for which there was no memory. Its message has an empty command of the same kind.
#[derive(Clone, Copy, Debug)]
pub struct LeftOut {
    /// The place among the commands of the message.
    pub command: usize,
    /// The bytes that the command had.
    pub bytes: usize,
    /// The command would not fit into a message of its own either.
    pub is_too_large: bool,
}

impl MemoryBudget {
    /// Waits until a large request of `bytes` may be read. Requests enter in the order of arrival.
    pub async fn admit(&self, bytes: usize, runtime: &Runtime) -> Admission {
        let (needs, mut needed) = mpsc::unbounded_channel::<(u64, oneshot::Sender<()>)>();
        let (claim, budget, timer) = (self.0.requests.join(), self.clone(), runtime.clone());
        let is_given = claim.try_reach(bytes as u64);
        // A task holds the claim: the caller may not be polled while its client does not read.
        runtime.spawn(async move {
            loop {
                let (bytes, mut admit) = match timer.timeout(HOLD_MAX, needed.recv()).await {
                    Some(Some(need)) => need,
                    Some(None) => return,
                    None => {
                        claim.release();
                        continue;
                    }
                };
                tokio::select! {
                    biased;
                    () = admit.closed() => return,
                    () = claim.reach(bytes) => budget.make_room(bytes),
                }
                let _ = admit.send(());
            }
        });
        let admission = Admission { needs, left_out: Vec::new() };
        match is_given {
            true => self.make_room(bytes as u64),
            false => admission.reach(bytes as u64).await,
        }
        admission
    }
}

impl Admission {
    /// Waits until the request may have `bytes` in all.
    pub async fn reach(&self, bytes: u64) {
        let (admit, admitted) = oneshot::channel();
        // Both fail only when the node stops.
        let _ = self.needs.send((bytes, admit));
        let _ = admitted.await;
    }
}

/// Passes the admission of a call's newest message from the connection to the service. Cheap to
/// clone.
#[derive(Clone, Debug, Default)]
pub struct AdmissionSlot(Arc<Mutex<Option<Admission>>>);

impl AdmissionSlot {
    /// Puts `admission` into the slot, and returns the admission that was there.
    pub fn replace(&self, admission: Option<Admission>) -> Option<Admission> {
        std::mem::replace(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner), admission)
    }
}

#[cfg(test)]
mod tests {
    use runtime::clock::Clock;

    use super::*;

    const MIB: usize = 1 << 20;

    #[tokio::test]
    async fn a_large_request_waits_until_an_earlier_request_is_answered() {
        let runtime = Runtime::tokio(Clock::start());
        let budget = MemoryBudget::default();
        budget.set(256 << 20, 100 << 20);
        let first = budget.admit(8 * MIB, &runtime).await;
        let _second = budget.admit(8 * MIB, &runtime).await;
        let mut third = Box::pin(budget.admit(MIB, &runtime));
        let early = runtime.timeout(Duration::from_millis(20), &mut third).await;
        assert!(early.is_none(), "16 MiB are in progress");
        drop(first);
        assert!(runtime.timeout(HOLD_MAX / 2, third).await.is_some());
    }
}
