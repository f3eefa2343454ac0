//! The shards and the appliers of a node, and which of them takes the next turn. Each rests now and
//! then, as a thread does that has no core, so that the others overtake it.

use std::time::Duration;

use base::{Instant, Prng};
use store::{Applier, ApplyInput, ApplyOutbox, Due, Outbox, Shard, ShardInput};

/// After one turn in so many a shard or applier rests ...
const TURNS_A_REST: u64 = 8;

/// ... for up to one of these microseconds.
const REST_MICROS: [u64; 4] = [100, 1_000, 5_000, 30_000];

/// Until when each of several actors rests.
struct Rests(Vec<Instant>);

impl Rests {
    /// Chooses an actor that has work and does not rest.
    fn choose(&mut self, busy: &[usize], now: Instant, prng: &mut Prng) -> Option<usize> {
        let ready: Vec<_> = busy.iter().filter(|at| self.0[**at] <= now).collect();
        if ready.is_empty() {
            return None;
        }
        let chosen = *ready[prng.below(ready.len() as u64) as usize];
        if prng.one_in(TURNS_A_REST) {
            let longest = REST_MICROS[prng.below(REST_MICROS.len() as u64) as usize];
            self.0[chosen] = now + Duration::from_micros(prng.below(longest));
        }
        Some(chosen)
    }

    fn first_end(&self, busy: &[usize]) -> Option<Instant> {
        busy.iter().map(|at| self.0[*at]).min()
    }
}

pub(crate) struct Shards {
    all: Vec<Shard>,
    rests: Rests,
    next_tick: Instant,
}

impl Shards {
    pub(crate) fn new(all: Vec<Shard>) -> Self {
        Self { rests: Rests(vec![Instant::ZERO; all.len()]), all, next_tick: Instant::ZERO }
    }

    pub(crate) fn tell(&mut self, input: ShardInput) {
        input.deal(self.all.len(), |at, input| self.all[at].inbox().push(input));
    }

    pub(crate) fn tell_all(&mut self, input: ShardInput) {
        Shard::tell_all(&mut self.all.iter_mut().collect::<Vec<_>>(), input);
    }

    pub(crate) fn waiting(&mut self) -> usize {
        self.all.iter_mut().map(|shard| shard.inbox().len()).sum()
    }

    fn busy(&self) -> Vec<usize> {
        (0..self.all.len()).filter(|at| self.all[*at].due() != Due::Nothing).collect()
    }

    /// From when on a shard with work can take a turn.
    pub(crate) fn ready_at(&self) -> Option<Instant> {
        self.rests.first_end(&self.busy())
    }

    /// Takes a turn at the node's time `local`, and returns the node's time of the next tick.
    pub(crate) fn turn(
        &mut self,
        (now, local): (Instant, Instant),
        prng: &mut Prng,
        out: &mut Outbox,
    ) -> Instant {
        if self.all.len() > 1 && local < self.next_tick {
            let Some(at) = self.rests.choose(&self.busy(), now, prng) else {
                return self.next_tick;
            };
            self.all[at].own_turn(local, out);
            // The outbox is delivered before the joint turn, and other shards may come first.
            if !out.is_empty() || self.all[at].due() != Due::Joint {
                return self.next_tick;
            }
        }
        self.next_tick =
            Shard::joint_turn(&mut self.all.iter_mut().collect::<Vec<_>>(), local, out);
        self.next_tick
    }
}

pub(crate) struct Appliers {
    all: Vec<Applier>,
    inboxes: Vec<Vec<ApplyInput>>,
    rests: Rests,
}

impl Appliers {
    pub(crate) fn new(all: Vec<Applier>) -> Self {
        let inboxes = all.iter().map(|_| Vec::new()).collect();
        Self { inboxes, rests: Rests(vec![Instant::ZERO; all.len()]), all }
    }

    pub(crate) fn tell(&mut self, input: ApplyInput) {
        self.inboxes[input.applier(self.all.len())].push(input);
    }

    pub(crate) fn waiting(&self) -> usize {
        self.inboxes.iter().map(Vec::len).sum()
    }

    fn busy(&self) -> Vec<usize> {
        (0..self.all.len()).filter(|at| !self.inboxes[*at].is_empty()).collect()
    }

    /// From when on an applier with work can take a turn.
    pub(crate) fn ready_at(&self) -> Option<Instant> {
        self.rests.first_end(&self.busy())
    }

    pub(crate) fn turn(&mut self, now: Instant, prng: &mut Prng, out: &mut ApplyOutbox) {
        if let [only] = &mut self.all[..] {
            return only.turn(&mut self.inboxes[0], out);
        }
        let Some(at) = self.rests.choose(&self.busy(), now, prng) else { return };
        let inbox = &mut self.inboxes[at];
        let before = inbox.len();
        self.all[at].own_turn(inbox, out);
        if inbox.len() == before {
            Applier::joint_turn(&mut self.all.iter_mut().collect::<Vec<_>>(), inbox, out);
        }
    }
}
