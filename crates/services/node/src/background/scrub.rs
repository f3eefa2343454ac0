//! The scrub: reads the engine's files, and has the replicas of regions compared, so that damage is
//! found before a client meets it. Repairs follow as after a failed read.
//!
//! Each file and region has a fixed moment in a cycle of the wall clock. All nodes agree on the
//! moment of a region, so whichever leads it then asks for the comparison. A cycle is half of the
//! interval, so one missed moment breaks no promise. After a stop the scrub catches up.

use std::path::PathBuf;
use std::time::Duration;

use base::{Prng, RegionId};
use runtime::Task;
use storage::engine::{Cf, EngineError, WriteBatch};
use storage::keys::SCRUBBED_UNTIL;
use store::{Condition, RegionRequest, RequestHeader, ShardInput};

use crate::local_store::handle::StoreHandle;
use crate::metrics::jobs::BackgroundJob;

/// The longest time in which each file and region has its turn, unless a setting names another.
pub const INTERVAL_DEFAULT: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// The scrub wakes so often in a cycle, and at least at this interval.
const STEPS: u32 = 16;
const STEP_MAX: Duration = Duration::from_secs(60);

/// After each file or region the scrub rests so many times as long as it has worked.
const REST_FACTOR: u32 = 4;

/// The task that scrubs everything once within `interval`. Zero switches it off.
pub fn task(store: StoreHandle, interval: Duration) -> Task {
    Box::pin(async move {
        let cycle = interval / 2;
        let mut scrub = Scrub { store, cycle_ms: cycle.as_millis() as u64, until_ms: None };
        while scrub.cycle_ms > 0 {
            scrub.store.runtime().sleep(STEP_MAX.min(cycle / STEPS)).await;
            let Some(outcome) = scrub.step().await else { return };
            if let Err(error) = &outcome {
                tracing::warn!(%error, "the scrub has left something out");
            }
            let (jobs, now) = (scrub.store.metrics().jobs(), scrub.store.runtime().now());
            jobs.tried(BackgroundJob::Scrub, None, outcome.as_ref().err(), now);
        }
    })
}

struct Scrub {
    store: StoreHandle,
    cycle_ms: u64,
    /// The wall clock up to which all moments are done; `None` until it is read from the engine.
    until_ms: Option<u64>,
}

/// The wall-clock times after `from_ms`, up to and with `to_ms`.
#[derive(Clone, Copy)]
struct Span {
    from_ms: u64,
    to_ms: u64,
    cycle_ms: u64,
}

impl Span {
    /// Whether the file or region of this number has a moment in the span.
    fn holds(&self, number: u64) -> bool {
        let offset = Prng::new(number).next_u64() % self.cycle_ms;
        (self.from_ms + offset) / self.cycle_ms < (self.to_ms + offset) / self.cycle_ms
    }
}

impl Scrub {
    /// Does what has become due. `None`: the node stops.
    async fn step(&mut self) -> Option<Result<(), EngineError>> {
        let (runtime, engine) = (self.store.runtime(), self.store.engine().clone());
        let read = move || Ok((engine.get(Cf::Raft, &SCRUBBED_UNTIL)?, engine.files()?));
        let (saved, files) = match runtime.block(read).await? {
            Ok(found) => found,
            Err(error) => return Some(Err(error)),
        };
        let saved = saved.and_then(|bytes| Some(u64::from_be_bytes(*bytes.first_chunk()?)));
        let now = runtime.wall_ms();
        // A long catch-up goes in parts, so that a restart keeps its progress.
        let from_ms =
            self.until_ms.or(saved).unwrap_or(now).clamp(now.saturating_sub(self.cycle_ms), now);
        let to_ms = now.min(from_ms + self.cycle_ms.div_ceil(4));
        let span = Span { from_ms, to_ms, cycle_ms: self.cycle_ms };
        let mut outcome = Ok(());
        let due: Vec<_> = files.into_iter().filter(|(number, _)| span.holds(*number)).collect();
        let is_worth_saving = saved.is_none() || !due.is_empty();
        for (_, file) in due {
            outcome = outcome.and(self.with_rest(self.verify(file)).await?);
        }
        for view in self.store.views().all().iter().filter(|view| span.holds(view.region.id.0)) {
            self.with_rest(self.compare(view.region.id)).await;
        }
        self.until_ms = Some(to_ms);
        Some(if is_worth_saving { outcome.and(self.save(to_ms).await?) } else { outcome })
    }

    async fn with_rest<T>(&self, work: impl Future<Output = T>) -> T {
        let runtime = self.store.runtime();
        let (began, result) = (runtime.now(), work.await);
        runtime.sleep(runtime.now().since(began) * REST_FACTOR).await;
        result
    }

    async fn verify(&self, file: PathBuf) -> Option<Result<(), EngineError>> {
        let engine = self.store.engine().clone();
        self.store.runtime().block(move || engine.verify(&file)).await
    }

    /// A sole replica has nothing to be compared with, and its files are read anyway.
    async fn compare(&self, id: RegionId) {
        let Some(view) = self.store.views().get(id) else { return };
        if view.is_leader() && view.region.peers.len() > 1 && view.condition == Condition::Sound {
            let header = RequestHeader::new(id, view.peer, view.region.epoch);
            let asked = self.store.ask(|reply| ShardInput::Check(RegionRequest { header, reply }));
            if let Err(error) = asked.await {
                tracing::debug!(region = %id, %error, "the next cycle compares the replicas");
            }
        }
    }

    async fn save(&self, until_ms: u64) -> Option<Result<(), EngineError>> {
        let (engine, mut batch) = (self.store.engine().clone(), WriteBatch::new());
        batch.put(Cf::Raft, &SCRUBBED_UNTIL, &until_ms.to_be_bytes());
        self.store.runtime().block(move || engine.write(&batch)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_number_has_one_moment_in_a_cycle_and_the_moments_are_spread() {
        let (cycle_ms, begin) = (302_400_000, 1_800_000_012_345);
        let mut turns = [0; 8_000];
        for from_ms in (begin..begin + cycle_ms).step_by(cycle_ms as usize / 8) {
            let span = Span { from_ms, to_ms: from_ms + cycle_ms / 8, cycle_ms };
            let due = (0..8_000).filter(|number| span.holds(*number));
            let count = due.map(|number| turns[number as usize] += 1).count();
            assert!((850..1_150).contains(&count), "{count}");
        }
        assert_eq!(turns, [1; 8_000]);
    }
}
