//! A shard: the owner of a part of a store's replicas, driven by messages and by being told the
//! time.
//!
//! Writes, reads, raft's messages and their notices concern a single replica. A shard takes such
//! inputs in an *own turn* (`own_turn.rs`), beside the other shards. Ticks and the remaining inputs
//! need a *joint turn*, for which the shards lend their replicas to the coordinator.
//!
//! An own turn ends before the first input that needs a joint turn. So an input overtakes only
//! inputs of other shards, and a store with many shards does nothing that a store with one shard
//! could not do. Splits and merges need no protocol between shards.
//!
//! A turn takes everything that waits, lets each touched replica turn it into raft's work once, and
//! publishes what changed. So load makes batches bigger and idleness makes them smaller; there is
//! no batching timer.

use std::ops::DerefMut;
use std::sync::Arc;

use base::Instant;
use base::rule::{Rule, keep};
use storage::log::LogReader;

use crate::config::ShardConfig;
use crate::coordinator::Coordinator;
use crate::input::ShardInput;
use crate::outbox::Outbox;
use crate::own_turn::Replicas;
use crate::read::RegionViews;

/// Inputs that one turn takes; more stay for the next.
const TURN_INPUTS_MAX: usize = 16_384;

/// Bytes of proposals in one turn, which the last of them may pass: a turn is one record of the
/// log.
const TURN_BYTES_MAX: usize = 64 << 20;

/// The owner of the replicas of one [place](crate::place_of).
pub struct Shard {
    replicas: Replicas,
    inbox: Vec<ShardInput>,
    /// Inputs for this shard may lie in the first shard's inbox, so no own turn is taken.
    is_held: bool,
    /// The first shard keeps the coordinator.
    coordinator: Option<Box<Coordinator>>,
}

/// The turn that a shard's inputs wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// No input waits.
    Nothing,
    /// [`Shard::own_turn`].
    Own,
    /// [`Shard::joint_turn`].
    Joint,
}

impl Shard {
    /// The only shard of a store, without replicas. `log` reads the log whose writer takes this
    /// shard's [`Outbox::log`]; `views` is where the replicas are made known.
    pub fn new(config: ShardConfig, log: LogReader, views: Arc<RegionViews>) -> Self {
        Self::several(1, config, log, views).remove(0)
    }

    /// All shards of a store, in the order of their places.
    pub fn several(
        count: usize,
        config: ShardConfig,
        log: LogReader,
        views: Arc<RegionViews>,
    ) -> Vec<Self> {
        assert!(count > 0, "a store has a shard");
        let replicas: Vec<_> = (0..count).map(|_| Replicas::new(views.clone())).collect();
        let mut coordinator = Some(Box::new(Coordinator::new(config, log, views)));
        let shard = |replicas| Self {
            replicas,
            inbox: Vec::new(),
            is_held: false,
            coordinator: coordinator.take(),
        };
        replicas.into_iter().map(shard).collect()
    }

    /// The turn of a store's only shard. Takes everything in `inbox` at `now`, adds what must be
    /// done to `out`, and says when to come back at the latest, if nothing arrives before. After a
    /// turn that set `fatal` no shard of the store must be used again.
    pub fn turn(&mut self, now: Instant, inbox: &mut Vec<ShardInput>, out: &mut Outbox) -> Instant {
        Self::lend(&mut [self], |coordinator| coordinator.turn(now, inbox.drain(..), out))
    }

    /// The inputs that wait for an own or a joint turn. The host adds to the end.
    pub fn inbox(&mut self) -> &mut Vec<ShardInput> {
        &mut self.inbox
    }

    /// Whether inputs of a joint turn are left over. The host then adds no more from its queues.
    pub fn is_held(&self) -> bool {
        self.is_held
    }

    /// The turn that comes next, apart from ticks.
    pub fn due(&self) -> Due {
        match self.inbox.first() {
            _ if self.is_held => Due::Joint,
            None => Due::Nothing,
            Some(input) if self.replicas.can_take(input) => Due::Own,
            Some(_) => Due::Joint,
        }
    }

    /// Takes the inputs up to the first that needs a joint turn. `out` must be delivered before
    /// this shard takes part in another turn.
    pub fn own_turn(&mut self, now: Instant, out: &mut Outbox) {
        if self.is_held {
            return;
        }
        let count = fitting(self.inbox.iter().take_while(|input| self.replicas.can_take(input)));
        self.replicas.turn(now, self.inbox.drain(..count), out);
    }

    /// Like [`turn`](Self::turn), for all shards of a store and their inboxes.
    pub fn joint_turn(
        shards: &mut [impl DerefMut<Target = Self>],
        now: Instant,
        out: &mut Outbox,
    ) -> Instant {
        Self::gather(shards);
        let mut inbox = std::mem::take(&mut shards[0].inbox);
        let inputs = inbox.drain(..fitting(inbox.iter()));
        let wake = Self::lend(shards, |coordinator| coordinator.turn(now, inputs, out));
        shards.iter_mut().for_each(|shard| shard.is_held = !inbox.is_empty());
        shards[0].inbox = inbox;
        wake
    }

    /// Puts an input behind all that waits in any inbox, and before all that comes later (see
    /// [`Effect::AllShards`](crate::Effect::AllShards)). A joint turn is due.
    pub fn tell_all(shards: &mut [impl DerefMut<Target = Self>], input: ShardInput) {
        if keep(Rule::ChangesFollowAllNotices) {
            Self::gather(shards);
        }
        shards[0].inbox.push(input);
        shards.iter_mut().for_each(|shard| shard.is_held = keep(Rule::ChangesHoldShards));
    }

    /// Whether anything waits for the applier: a read for its index, a new leader for the first
    /// entry of its term, a replica for a step of its life. Otherwise the next
    /// [`ShardInput::Applied`] may come late.
    pub fn awaits_applied(&self) -> bool {
        self.replicas.awaits_applied()
    }

    /// How many replicas of the store tick, as the first shard knows.
    pub fn awake(&self) -> usize {
        self.coordinator.as_ref().map_or(0, |coordinator| coordinator.awake())
    }

    fn gather(shards: &mut [impl DerefMut<Target = Self>]) {
        let (first, others) = shards.split_first_mut().expect("a store has a shard");
        others.iter_mut().for_each(|other| first.inbox.append(&mut other.inbox));
    }

    /// The coordinator has all replicas while `turn` runs.
    fn lend(
        shards: &mut [impl DerefMut<Target = Self>],
        turn: impl FnOnce(&mut Coordinator) -> Instant,
    ) -> Instant {
        let mut coordinator = shards[0].coordinator.take().expect("the first shard comes first");
        shards.iter_mut().for_each(|shard| coordinator.borrow(&mut shard.replicas));
        let wake = turn(&mut coordinator);
        shards.iter_mut().rev().for_each(|shard| coordinator.give_back(&mut shard.replicas));
        shards[0].coordinator = Some(coordinator);
        wake
    }
}

/// How many of these inputs one turn takes.
fn fitting<'a>(inputs: impl Iterator<Item = &'a ShardInput>) -> usize {
    let mut bytes = 0;
    let fits = |input: &&ShardInput| {
        let fits = bytes < TURN_BYTES_MAX;
        if let ShardInput::Propose(proposal) = input {
            bytes += proposal.writes.byte_size();
        }
        fits
    };
    inputs.take(TURN_INPUTS_MAX).take_while(fits).count()
}
