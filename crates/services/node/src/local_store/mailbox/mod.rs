//! The way in to the store: requests wait here until the store's actors take them.
//!
//! Beyond a limit on the waiting requests, those of clients are refused as `ServerIsBusy`.

pub mod channel;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use store::{RaftMessage, ShardInput};
use tokio::sync::OwnedSemaphorePermit;

use self::channel::{Sender, Sleep, Taker, Woken, channel};

/// Requests that may wait for one shard; beyond that those of clients are refused as busy.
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

/// The way in to the store: a queue for each shard. Cheap to clone.
#[derive(Clone)]
pub struct Mailbox {
    queues: Arc<[Queue]>,
}

struct Queue {
    inputs: Sender<StoreInput>,
    /// Requests in `inputs`.
    requests: Arc<AtomicUsize>,
}

/// The end from which a shard takes.
pub struct ShardEnd {
    taker: Taker<StoreInput>,
    requests: Arc<AtomicUsize>,
}

impl ShardEnd {
    /// See [`Taker::wait`].
    pub fn wait(&self, sleep: Sleep, timeout: Option<Duration>) -> Woken {
        self.taker.wait(sleep, timeout)
    }

    /// Moves all that waits to the end of `inbox`, by way of the buffer `taken`. Returns whether
    /// the store is to end.
    pub fn take(&self, taken: &mut Vec<StoreInput>, inbox: &mut Vec<ShardInput>) -> bool {
        self.taker.take(usize::MAX, taken);
        let (mut requests, mut ends) = (0, false);
        for input in taken.drain(..) {
            match input {
                StoreInput::Shard(input) => {
                    requests += usize::from(input.is_request());
                    inbox.push(input);
                }
                StoreInput::Messages(messages, _credit) => {
                    inbox.extend(messages.into_iter().map(ShardInput::Message));
                }
                StoreInput::Stop => ends = true,
            }
        }
        self.requests.fetch_sub(requests, Ordering::Relaxed);
        ends
    }
}

impl Mailbox {
    /// A new mailbox of a store with one shard, and the end from which the store takes.
    pub fn new() -> (Self, Taker<StoreInput>) {
        let (mailbox, mut ends) = Self::of_shards(1);
        (mailbox, ends.remove(0).taker)
    }

    /// A new mailbox, and the ends of so many shards.
    pub fn of_shards(count: usize) -> (Self, Vec<ShardEnd>) {
        let queue = |_| {
            let ((inputs, taker), requests) = (channel(), Arc::<AtomicUsize>::default());
            (Queue { inputs, requests: requests.clone() }, ShardEnd { taker, requests })
        };
        let (queues, ends): (Vec<_>, _) = (0..count).map(queue).unzip();
        (Self { queues: queues.into() }, ends)
    }

    /// A mailbox from which the caller takes one input after the other.
    pub fn with_taker() -> (Self, impl FnMut() -> Option<ShardInput>) {
        let (mailbox, taker) = Self::new();
        let requests = mailbox.requests().clone();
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

    /// The first shard's way in, without a limit.
    pub fn inputs(&self) -> &Sender<StoreInput> {
        &self.queues[0].inputs
    }

    /// How many requests wait for the first shard, which counts down when it takes them.
    pub fn requests(&self) -> &Arc<AtomicUsize> {
        &self.queues[0].requests
    }

    /// The ways in of all shards, for the store's own threads.
    pub fn shards(&self) -> impl ExactSizeIterator<Item = &Sender<StoreInput>> {
        self.queues.iter().map(|queue| &queue.inputs)
    }

    /// Hands a client's request over, or gives it back and says why: too many wait already, or the
    /// store has stopped.
    pub fn request(&self, input: ShardInput) -> Result<(), (Box<ShardInput>, &'static str)> {
        if self.queue_of(&input).requests.load(Ordering::Relaxed) >= REQUESTS_MAX {
            return Err((Box::new(input), "the store's mailbox is full"));
        }
        self.tell(input).map_err(|input| (input, "the store has stopped"))
    }

    /// Hands over what must not be refused, however much waits. Gives it back if the store has
    /// stopped.
    pub fn tell(&self, input: ShardInput) -> Result<(), Box<ShardInput>> {
        let Queue { inputs, requests } = self.queue_of(&input);
        // The store takes off what it takes out.
        let counted = usize::from(input.is_request());
        requests.fetch_add(counted, Ordering::Relaxed);
        inputs.send(StoreInput::Shard(input)).map_err(|unsent| {
            requests.fetch_sub(counted, Ordering::Relaxed);
            match unsent {
                StoreInput::Shard(input) => Box::new(input),
                _ => unreachable!("what was sent comes back"),
            }
        })
    }

    /// Hands over notices of the log writer or of an applier. Notices of an applier wake only a
    /// shard that sleeps lightly. A store that has stopped needs no notice.
    pub fn notify(&self, notices: ShardInput) {
        notices.deal(self.queues.len(), |at, notices| {
            let inputs = &self.queues[at].inputs;
            let _ = match notices {
                ShardInput::Applied(_) => inputs.push_without_wake(StoreInput::Shard(notices)),
                _ => inputs.send(StoreInput::Shard(notices)),
            };
        });
    }

    /// Hands over messages of other stores. Each shard returns its share of the credit.
    pub fn messages(&self, messages: Vec<RaftMessage>, mut credit: OwnedSemaphorePermit) {
        let mut left = messages.len();
        for (at, part) in store::parts(messages, self.queues.len(), |message| message.region_id) {
            let share = credit.split(credit.num_permits() * part.len() / left);
            left -= part.len();
            let share = share.expect("a share is no more than the whole");
            let _ = self.queues[at].inputs.send(StoreInput::Messages(part, share));
        }
    }

    /// Tells every shard to end.
    pub fn stop(&self) {
        // A shard may have ended by itself.
        self.shards().for_each(|inputs| _ = inputs.send(StoreInput::Stop));
    }

    /// Whether the store has stopped, and will not run again.
    pub fn is_closed(&self) -> bool {
        self.inputs().is_closed()
    }

    fn queue_of(&self, input: &ShardInput) -> &Queue {
        &self.queues[input.shard(self.queues.len())]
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
