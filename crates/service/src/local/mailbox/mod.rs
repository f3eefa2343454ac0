//! The way in to the store: requests wait here until the store's actors take them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use store::{RaftMessage, ShardInput};
use tokio::sync::OwnedSemaphorePermit;

use self::channel::{Sender, Taker, channel};

pub mod channel;

/// Requests that may wait in the mailbox; beyond that those of clients are refused as busy.
const REQUESTS_MAX: usize = 65_536;

/// An item of the mailbox.
pub enum StoreInput {
    /// For the shard.
    Shard(ShardInput),
    /// Messages from other stores. The credit is returned by the turn that takes the messages.
    Messages(Vec<RaftMessage>, OwnedSemaphorePermit),
    /// The store ends.
    Stop,
}

/// The way in to the store. Cheap to clone.
#[derive(Clone)]
pub struct Mailbox {
    inputs: Sender<StoreInput>,
    /// Requests in `inputs`.
    requests: Arc<AtomicUsize>,
}

impl Mailbox {
    /// A new mailbox, and the end from which the store takes.
    pub fn new() -> (Self, Taker<StoreInput>) {
        let (inputs, taker) = channel();
        (Self { inputs, requests: Arc::default() }, taker)
    }

    /// A mailbox from which the caller takes one input after the other.
    pub fn with_taker() -> (Self, impl FnMut() -> Option<ShardInput>) {
        let (mailbox, taker) = Self::new();
        let requests = mailbox.requests.clone();
        let next = move || {
            let mut taken = Vec::new();
            taker.take(1, &mut taken);
            match taken.pop()? {
                StoreInput::Shard(input) => {
                    requests.fetch_sub(usize::from(input.is_request()), Ordering::Relaxed);
                    Some(input)
                }
                StoreInput::Messages(..) | StoreInput::Stop => None,
            }
        };
        (mailbox, next)
    }

    /// The way in without a limit, for the store's own threads.
    pub fn inputs(&self) -> &Sender<StoreInput> {
        &self.inputs
    }

    /// How many requests wait. The store counts down when it takes one.
    pub fn requests(&self) -> &Arc<AtomicUsize> {
        &self.requests
    }

    /// Hands a client's request over, or gives it back and says why: too many wait already, or the
    /// store has stopped.
    pub fn request(&self, input: ShardInput) -> Result<(), (Box<ShardInput>, &'static str)> {
        if self.requests.load(Ordering::Relaxed) >= REQUESTS_MAX {
            return Err((Box::new(input), "the store's mailbox is full"));
        }
        self.tell(input).map_err(|input| (input, "the store has stopped"))
    }

    /// Hands over what must not be refused, however much waits. Gives it back if the store has
    /// stopped.
    pub fn tell(&self, input: ShardInput) -> Result<(), Box<ShardInput>> {
        // The store takes off what it takes out.
        let counted = usize::from(input.is_request());
        self.requests.fetch_add(counted, Ordering::Relaxed);
        self.inputs.send(StoreInput::Shard(input)).map_err(|unsent| {
            self.requests.fetch_sub(counted, Ordering::Relaxed);
            match unsent {
                StoreInput::Shard(input) => Box::new(input),
                _ => unreachable!("what was sent comes back"),
            }
        })
    }

    /// Whether the store has stopped, and will not run again.
    pub fn is_closed(&self) -> bool {
        self.inputs.is_closed()
    }
}

#[cfg(test)]
mod tests {
    use base::RegionId;
    use store::{InspectReply, Inspection, RegionError};

    use super::*;

    #[test]
    fn a_store_that_has_stopped_is_not_taken_for_a_busy_one() {
        let refusal = |mailbox: &Mailbox| {
            let reply = InspectReply::new(|_| ());
            let inspection = Inspection { region_id: RegionId(1), reply };
            let (input, reason) = mailbox.request(ShardInput::Inspect(inspection)).err()?;
            input.refuse(RegionError::ServerIsBusy { reason: reason.to_owned() });
            Some(reason)
        };
        let (busy, _thread) = Mailbox::new();
        assert!((0..REQUESTS_MAX).all(|_| refusal(&busy).is_none()));
        assert_eq!(refusal(&busy), Some("the store's mailbox is full"));

        let (stopped, thread) = Mailbox::new();
        drop(thread);
        // However often it is asked.
        assert!((0..=REQUESTS_MAX).all(|_| refusal(&stopped) == Some("the store has stopped")));
    }
}
