//! What a seed decides about transactions.

use std::time::Duration;

use base::Prng;

use crate::cluster::platform::ms;

/// The parameters of transactions that the seed decides.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TxnPlan {
    pub(crate) clients: usize,
    /// Clients pause no longer than raw clients, and no longer than this limit.
    pub(crate) think_max: Duration,
    /// The lifetime of a lock without a heartbeat.
    pub(crate) lock_ttl: Duration,
    /// Bytes of pessimistic locks that a region may have in memory.
    pub(crate) memory_bytes: usize,
    /// A client is killed about this often; never if zero.
    pub(crate) kill_interval: Duration,
    /// Versions live so long; for ever if zero.
    pub(crate) version_life: Duration,
    /// One request to a store in so many, reads aside, is late, beside what the network does; none
    /// if zero.
    pub(crate) late: u64,
    /// At most by so much: others may have seen to it meanwhile that it comes too late.
    pub(crate) late_by: Duration,
    /// Timestamps follow the clock in steps of so many milliseconds. Within one they are numbers
    /// without a gap, so that a commit timestamp that a store computes is often somebody's start.
    pub(crate) stamp_step_ms: u64,
    /// One transaction in so many reads at any replica; as often as other clients do if zero.
    pub(crate) anywhere: u64,
    /// One read or status check in so many is followed by a new leader of its region, who hears
    /// late from the placement driver; none if zero.
    pub(crate) restless: u64,
    /// Accounts of the bank, and places for notes.
    pub(crate) places: u64,
    /// The relative frequencies of client operations.
    pub(crate) mix: WorkMix,
}

/// The weights of a client's kinds of operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WorkMix {
    pub(crate) lists: u64,
    pub(crate) transfers: u64,
    pub(crate) notes: u64,
    pub(crate) looks: u64,
}

impl TxnPlan {
    /// Draws the plan for a run with transactions.
    pub(crate) fn draw(prng: &mut Prng) -> Self {
        let pick = |prng: &mut Prng, of: &[u64]| of[prng.below(of.len() as u64) as usize];
        let drawn = Self {
            clients: 2 + prng.below(4) as usize,
            think_max: Duration::MAX,
            lock_ttl: ms(pick(prng, &[400, 1_000, 3_000])),
            memory_bytes: pick(prng, &[0, 1_000, 1 << 20]) as usize,
            kill_interval: ms(pick(prng, &[0, 500, 2_000])),
            version_life: draw_life(prng),
            late: pick(prng, &[0, 0, 16]),
            late_by: ms(pick(prng, &[30, 300, 3_000])),
            stamp_step_ms: pick(prng, &[1, 50]),
            anywhere: 0,
            restless: 0,
            places: 6,
            mix: WorkMix { lists: 5, transfers: 3, notes: 2, looks: 2 },
        };
        if prng.one_in(2) { drawn.rough(prng) } else { drawn }
    }

    /// Draws the plan for serializable clients. Their checker needs all versions. Their locks have
    /// the default TTL, so frequent kills would keep most keys locked.
    pub(crate) fn draw_serializable(prng: &mut Prng) -> Self {
        let drawn = Self::draw(prng);
        Self { version_life: Duration::ZERO, kill_interval: drawn.kill_interval * 4, ..drawn }
    }

    /// A variant of the plan with high contention: few keys, short-lived locks, late requests,
    /// timestamps without gaps. Each condition alone is harmless.
    fn rough(self, prng: &mut Prng) -> Self {
        let pick = |prng: &mut Prng, of: &[u64]| of[prng.below(of.len() as u64) as usize];
        let all = [
            WorkMix { lists: 5, transfers: 3, notes: 2, looks: 2 },
            WorkMix { lists: 0, transfers: 10, notes: 0, looks: 1 },
            WorkMix { lists: 0, transfers: 1, notes: 20, looks: 1 },
        ];
        Self {
            clients: 4 + prng.below(4) as usize,
            think_max: ms(pick(prng, &[5, 30])),
            lock_ttl: ms(pick(prng, &[4, 30, 100])),
            late: pick(prng, &[3, 6]),
            late_by: ms(pick(prng, &[100, 300, 1_000])),
            stamp_step_ms: pick(prng, &[5, 50]),
            anywhere: pick(prng, &[0, 2]),
            restless: pick(prng, &[0, 12]),
            places: 3,
            mix: all[prng.below(all.len() as u64) as usize],
            ..self
        }
    }

    /// Whether old versions go.
    pub(crate) fn collects(&self) -> bool {
        !self.version_life.is_zero()
    }

    /// The id of the client that makes the final audit.
    pub(crate) fn auditor(&self) -> usize {
        self.clients
    }

    /// The id of the client that advances the safe point.
    pub(crate) fn collector(&self) -> usize {
        self.clients + 1
    }
}

/// How long a version lives at least, in a run; zero: for ever. Nothing that a client has begun is
/// under way for half as long.
fn draw_life(prng: &mut Prng) -> Duration {
    ms([0, 0, 25_000][prng.below(3) as usize])
}
