//! The store threads: each drives a shard, and takes the joint turns that its shard needs. The
//! first also takes those of the ticks. Logs the warning that the node "stood still".

use std::sync::Arc;
use std::time::Duration;

use base::Instant;
use node::local_store::mailbox::channel::{Sender, Sleep, Woken};
use node::local_store::mailbox::{ShardEnd, StoreInput};
use store::{ApplyInput, Due, Effect, Host, Outbox, Router, Shard, ShardInput, Stopped};

use crate::Wiring;
use crate::log_thread::{Log, LogQueue};
use crate::thread_pool::{Joint, ThreadPool};

/// A tick that is so late is worth a warning: other stores have given this store up meanwhile.
const STOOD_STILL: Duration = Duration::from_secs(3);

/// So much is left to an apply thread for when it is awake, before it is woken.
const LEFT_MAX: usize = 16;

/// The shards of the store and their ends of the mailbox, which closes when this is dropped.
pub(crate) struct Shards {
    pub(crate) crew: ThreadPool<Shard>,
    pub(crate) ends: Vec<ShardEnd>,
}

impl Shards {
    /// Moves all that waits in the mailbox into the inboxes. The first queue is emptied last: a
    /// replica that was created before a message came is then created before the message is taken.
    fn fill(&self, all: &mut Joint<'_, Shard>, taken: &mut Vec<StoreInput>) -> bool {
        let shards = self.ends.iter().zip(all.iter_mut()).rev();
        shards.fold(false, |ends, (end, shard)| end.take(taken, shard.inbox()) | ends)
    }

    /// See [`Effect::AllShards`].
    pub(crate) fn tell_all(&self, input: ShardInput, wiring: &Wiring) {
        let Ok(mut all) = self.crew.all() else { return };
        if self.fill(&mut all, &mut Vec::new()) {
            wiring.mailbox.stop();
        }
        Shard::tell_all(&mut all, input);
        drop(all);
        rouse(wiring.mailbox.inputs());
    }
}

/// Has a store thread look at its shard again.
fn rouse(thread: &Sender<StoreInput>) {
    let _ = thread.send(StoreInput::Shard(ShardInput::Persisted(Vec::new())));
}

/// Where a store thread's log writes go.
pub(crate) enum LogWay {
    Own(Box<Log>),
    Shared(LogQueue),
}

pub(crate) struct StoreThread {
    at: usize,
    host: ShardHost,
    out: Outbox,
    taken: Vec<StoreInput>,
    /// Of the shard, as of the end of the last turn.
    due: Due,
    awaits_applied: bool,
    /// The first thread's next tick.
    next_tick: Option<Instant>,
    is_stopping: bool,
}

struct ShardHost {
    wiring: Arc<Wiring>,
    log: LogWay,
    appliers: Vec<Sender<ApplyInput>>,
    /// The inputs queued for each apply thread since this thread last woke it.
    left: Vec<usize>,
}

impl StoreThread {
    pub(crate) fn new(
        at: usize,
        wiring: Arc<Wiring>,
        log: LogWay,
        appliers: Vec<Sender<ApplyInput>>,
    ) -> Self {
        let next_tick = (at == 0).then(|| wiring.clock.now());
        Self {
            at,
            host: ShardHost { wiring, log, left: vec![0; appliers.len()], appliers },
            out: Outbox::default(),
            taken: Vec::new(),
            due: Due::Nothing,
            awaits_applied: false,
            next_tick,
            is_stopping: false,
        }
    }

    pub(crate) fn run(mut self, shards: &Shards) {
        let _ = self.take_turns(shards);
        // The others have failed with this thread, or it has taken their word to stop.
        self.host.wiring.mailbox.stop();
    }

    fn take_turns(&mut self, shards: &Shards) -> Result<(), Stopped> {
        while !self.is_stopping || self.due != Due::Nothing {
            if self.due == Due::Nothing {
                self.wait(shards)?;
            }
            self.turn(shards)?;
        }
        match &mut self.host.log {
            LogWay::Own(log) => log.idle(),
            LogWay::Shared(log) => {
                log.wait_written();
                self.turn(shards)
            }
        }
    }

    /// Sleeps until there is work. An apply result wakes the thread only if the shard waits for it.
    fn wait(&mut self, shards: &Shards) -> Result<(), Stopped> {
        let timeout = self.next_tick.map(|tick| tick.since(self.now()));
        if timeout == Some(Duration::ZERO) {
            return Ok(());
        }
        let sleep = if self.awaits_applied { Sleep::Lightly } else { Sleep::Deeply };
        match (shards.ends[self.at].wait(sleep, timeout), &mut self.host.log) {
            (Woken::Timeout, LogWay::Own(log)) => log.idle()?,
            (Woken::Ended, _) => self.is_stopping = true,
            _ => {}
        }
        Ok(())
    }

    fn turn(&mut self, shards: &Shards) -> Result<(), Stopped> {
        let came = self.now();
        self.host.wiring.metrics.store_takes(came);
        if let LogWay::Shared(log) = &self.host.log {
            log.keep_pace(came);
        }
        let ticks = self.next_tick.is_some_and(|tick| tick <= came);
        if let Some(tick) = self.next_tick.filter(|tick| came.since(*tick) >= STOOD_STILL) {
            let seconds = came.since(tick).as_secs();
            tracing::warn!(seconds, "this node stood still: a pause of its process or its disk");
        }
        let is_joint = ticks || self.due == Due::Joint || shards.crew.len() == 1;
        let began = if is_joint { self.joint_turn(shards)? } else { self.own_turn(shards)? };
        self.host.wiring.metrics.store_turn(self.now().since(began));
        // Followers apply their share of the writes some milliseconds later, many at once: with a
        // wake-up and a batch for each message it costs them a tenth more.
        for (applier, left) in self.host.appliers.iter().zip(&mut self.host.left) {
            if ticks || *left > LEFT_MAX || *left > 0 && self.awaits_applied {
                *left = 0;
                applier.wake();
            }
        }
        Ok(())
    }

    /// Returns when the turn began, as does `joint_turn`.
    fn own_turn(&mut self, shards: &Shards) -> Result<Instant, Stopped> {
        let mut shard = shards.crew.one(self.at)?;
        if shard.due() == Due::Nothing {
            self.is_stopping |= shards.ends[self.at].take(&mut self.taken, shard.inbox());
        }
        // The time is read with the shard in hand, so that a shard's time never goes back.
        let began = self.now();
        shard.own_turn(began, &mut self.out);
        self.deliver(shards)?;
        self.note(&shard);
        Ok(began)
    }

    fn joint_turn(&mut self, shards: &Shards) -> Result<Instant, Stopped> {
        let mut all = shards.crew.all()?;
        if !all[0].is_held() {
            self.is_stopping |= shards.fill(&mut all, &mut self.taken);
        }
        let began = self.now();
        let next_tick = Shard::joint_turn(&mut all, began, &mut self.out);
        self.next_tick = self.next_tick.map(|_| next_tick);
        self.deliver(shards)?;
        if let LogWay::Own(log) = &mut self.host.log {
            let notices = log.write().inspect_err(|_| shards.crew.fail())?;
            all[0].inbox().extend(notices);
        }
        self.note(&all[self.at]);
        // The other threads chose how to sleep before this turn.
        for (at, thread) in self.host.wiring.mailbox.shards().enumerate() {
            if at != self.at && all[at].awaits_applied() {
                rouse(thread);
            }
        }
        Ok(began)
    }

    /// Delivers the outbox while the shards are in hand, so that each region's outputs stay in
    /// order.
    fn deliver(&mut self, shards: &Shards) -> Result<(), Stopped> {
        if !self.out.apply.is_empty() {
            self.host.wiring.metrics.applier_awaited(self.now());
        }
        Router::new(&mut self.host).after_shard(&mut self.out).inspect_err(|_| shards.crew.fail())
    }

    fn now(&self) -> Instant {
        self.host.wiring.clock.now()
    }

    fn note(&mut self, shard: &Shard) {
        let awaited = std::mem::replace(&mut self.awaits_applied, shard.awaits_applied());
        self.due = shard.due();
        if self.awaits_applied && !awaited {
            // Another thread's joint turn may have left inputs of this shard with an applier.
            self.host.left.iter_mut().for_each(|left| *left += 1);
        }
    }
}

impl Host for ShardHost {
    fn deliver(&mut self, effect: Effect<'_>) {
        match (effect, &mut self.log) {
            (Effect::Applier(input), _) => {
                let at = input.applier(self.appliers.len());
                let (applier, left) = (&self.appliers[at], &mut self.left[at]);
                // The applier outlives this thread, unless the applier has failed and told why.
                let _ = match input.can_wait() {
                    true => applier.push_without_wake(input).map(|()| *left += 1),
                    false => applier.send(input).map(|()| *left = 0),
                };
            }
            (Effect::LogWriter(write), LogWay::Own(log)) => log.writes.push(write),
            (Effect::LogWriter(write), LogWay::Shared(log)) => log.send(write),
            (effect, _) => self.wiring.deliver(effect),
        }
    }
}
