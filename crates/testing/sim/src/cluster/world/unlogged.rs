//! Engines whose write-ahead log goes off, as under heavy writes. A crash then loses all writes
//! since the last flush, even if only the process ends.

use base::Prng;

use super::World;
use crate::cluster::plan::options::Options;
use crate::cluster::platform::Slot;

/// Earlier seeds stay as they were: scenarios and the hunts of mutations name them.
const FIRST_DRAWN_SEED: u64 = 400;

/// A flush comes after one of these numbers of writes. Syncs run out of patience with the last.
const FLUSH_WRITES: [u64; 3] = [10, 100, 10_000];

/// The random numbers for the engines' logs of a seed, if these logs go off.
pub(crate) fn draw(seed: u64, options: &Options) -> Option<Prng> {
    let mut prng = Prng::new(seed ^ u64::from_be_bytes(*b"unlogged"));
    let drawn = prng.one_in(2) && seed >= FIRST_DRAWN_SEED;
    options.unlogged.unwrap_or(drawn).then_some(prng)
}

impl World {
    /// A look at the disk of a running node.
    pub(crate) fn look_at_engine_log(&mut self, slot: Slot) {
        if let Some(prng) = &mut self.unlogged_prng
            && prng.one_in(2)
        {
            let flush_writes = FLUSH_WRITES[prng.below(FLUSH_WRITES.len() as u64) as usize];
            self.nodes[slot].machine.engine.skip_log(flush_writes);
        }
    }
}
