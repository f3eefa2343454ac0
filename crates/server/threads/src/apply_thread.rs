//! The apply threads: each drives an applier, and takes the joint turns that its inputs need.

use std::sync::{Arc, Weak};

use node::local_store::mailbox::channel::{Sleep, Taker, Woken};
use store::{Applier, ApplyInput, ApplyOutbox, Effect, Host, Router, Stopped};

use crate::Wiring;
use crate::store_thread::Shards;
use crate::thread_pool::ThreadPool;

/// Tasks that one turn takes; more stay for the next.
const TURN_INPUTS_MAX: usize = 1_024;

pub(crate) struct ApplyThread {
    pub(crate) at: usize,
    pub(crate) appliers: Arc<ThreadPool<Applier>>,
    pub(crate) inbox: Taker<ApplyInput>,
    /// The shards end first, and then need no notices.
    pub(crate) shards: Weak<Shards>,
    pub(crate) wiring: Arc<Wiring>,
}

impl ApplyThread {
    /// Runs until every sender is gone and everything they sent is applied.
    pub(crate) fn run(mut self) -> Result<(), Stopped> {
        let (appliers, wiring) = (self.appliers.clone(), self.wiring.clone());
        let mut inputs = Vec::new();
        let mut out = ApplyOutbox::default();
        while self.inbox.wait(Sleep::Deeply, None) != Woken::Ended {
            self.inbox.take(TURN_INPUTS_MAX, &mut inputs);
            wiring.metrics.applier_begins(self.at, wiring.clock.now());
            if appliers.len() > 1 {
                let mut applier = appliers.one(self.at)?;
                let before = applier.keys_written();
                applier.own_turn(&mut inputs, &mut out);
                self.deliver(applier.keys_written() - before, &mut out)?;
            }
            if !inputs.is_empty() {
                let mut all = appliers.all()?;
                let before = all[0].keys_written();
                Applier::joint_turn(&mut all, &mut inputs, &mut out);
                self.deliver(all[0].keys_written() - before, &mut out)?;
            }
            wiring.metrics.applier_ends(self.at, wiring.clock.now());
        }
        Ok(())
    }

    /// Delivers the outbox while the appliers are in hand, so that each region's notices stay in
    /// order.
    fn deliver(&mut self, keys: u64, out: &mut ApplyOutbox) -> Result<(), Stopped> {
        self.wiring.metrics.more_keys_written(keys);
        let delivered = Router::new(self).after_applier(out);
        delivered.inspect_err(|_| self.appliers.fail())
    }
}

impl Host for ApplyThread {
    fn deliver(&mut self, effect: Effect<'_>) {
        match effect {
            // A single queue is in order by itself, and its shard may be asleep in the log's sync.
            Effect::AllShards(notices) if self.wiring.mailbox.shards().len() == 1 => {
                self.wiring.mailbox.notify(notices);
            }
            Effect::AllShards(notices) => {
                self.shards.upgrade().inspect(|shards| shards.tell_all(notices, &self.wiring));
            }
            effect => self.wiring.deliver(effect),
        }
    }
}
