//! Frees the blob files of large values: at once while about a quarter of their bytes is dead,
//! and else at the end of a pass, by the dead share of that pass.

use std::time::{Duration, Instant};

use storage::engine::{Blobs, Cf, Collection, Compacted, next_merge_of_blobs};

use super::{
    Break, COMPACTION_PATIENCE, DEAD_SHARE_SHORT, LOOK_INTERVAL, MERGE_TIME, PAUSE,
    REWRITE_REST_FACTOR, Reclaimer, TICK,
};

/// The time between two turns while large values are written, at hundreds of MiB a second.
const QUICK_TICK: Duration = Duration::from_millis(50);

impl Reclaimer {
    /// The time until the next turn.
    pub(super) fn tick(&self) -> Duration {
        match self.blobs_changed_at {
            Some(at) if at.elapsed() < 2 * TICK => QUICK_TICK,
            _ => TICK,
        }
    }

    /// Never rests, because it must keep up with the clients' writes. Goes on for about as long as
    /// merges do.
    pub(super) fn tend_blobs(&mut self) -> Result<(), Break> {
        let outcome = self.catch_up();
        self.gauge.engine.end_pacing();
        outcome
    }

    /// Writes stay paced between two collections: during a merge, clients at full speed would make
    /// much of a collection's gain dead again.
    fn catch_up(&mut self) -> Result<(), Break> {
        let began = Instant::now();
        while let totals = self.gauge.engine.blob_totals()
            && totals != self.tended
            && began.elapsed() < MERGE_TIME
        {
            if self.move_inline_values()? {
                self.blobs_changed_at = Some(Instant::now());
                continue;
            }
            let has_merged = self.merge_blobs()?;
            let Some(room) = self.room_for_collection()? else { break };
            let has_collected = match self.blobs().excess(room) {
                Some(collection) => self.collect(collection)?,
                None => {
                    self.gauge.engine.end_pacing();
                    false
                }
            };
            self.blobs_changed_at = Some(Instant::now());
            if !has_merged && !has_collected {
                self.tended = totals;
            }
        }
        Ok(())
    }

    /// Collects the files of which `share` is dead, and on a short disk nearly all dead values.
    pub(super) fn collect_dead(&mut self, share: f64) -> Result<(), Break> {
        let began = Instant::now();
        while began.elapsed() < PAUSE
            && let Some(room) = self.room_for_collection()?
        {
            let share = if self.is_short() { DEAD_SHARE_SHORT } else { share };
            let Some(collection) = self.blobs().dead(share, room) else {
                return Ok(());
            };
            let chosen_at = Instant::now();
            self.is_unfinished |= !self.collect(collection)?;
            self.rest(chosen_at.elapsed() * REWRITE_REST_FACTOR)?;
        }
        self.is_unfinished = true;
        Ok(())
    }

    /// The blob files that were not tried since the last pass.
    pub(super) fn blobs(&self) -> Blobs {
        self.gauge.engine.blobs().without(&self.collected)
    }

    /// The room that a new collection may take, which makes no disk short. `None` while room is
    /// scarce and a long read holds the files of earlier collections: more of them would only take
    /// the reserve.
    pub(super) fn room_for_collection(&self) -> Result<Option<u64>, Break> {
        let began = Instant::now();
        while let held @ 1.. = self.gauge.engine.held_blob_bytes()
            && self.is_tight(held)
        {
            if began.elapsed() >= TICK {
                return Ok(None);
            }
            self.wait(LOOK_INTERVAL)?;
        }
        let (reserve, free) = (self.gauge.disk.reserve, self.gauge.free());
        Ok(Some(match self.is_urgent() {
            true => reserve.for_rewrites(free),
            false => free.saturating_sub(reserve.writes),
        }))
    }

    /// False if the collection has ended early, for lack of room or behind another compaction.
    pub(super) fn collect(&mut self, mut collection: Collection) -> Result<bool, Break> {
        // A witness would keep overwritten values alive.
        self.witness = None;
        let mut stepped_at = Instant::now();
        let is_done = loop {
            self.wait(Duration::ZERO)?;
            let room = self.gauge.disk.reserve.for_rewrites(self.gauge.free());
            match self.gauge.engine.collect(&mut collection, room)? {
                None => break true,
                Some(Compacted::Into(_)) => stepped_at = Instant::now(),
                Some(Compacted::Busy) if stepped_at.elapsed() < COMPACTION_PATIENCE => {
                    self.wait(LOOK_INTERVAL)?;
                }
                Some(Compacted::Busy | Compacted::NoRoom) => break false,
            }
        };
        tracing::debug!(files = ?collection.files(), is_done, "blob files are collected");
        self.collected.extend(collection.files());
        Ok(is_done)
    }

    fn move_inline_values(&mut self) -> Result<bool, Break> {
        self.wait(Duration::ZERO)?;
        let room = self.gauge.free().saturating_sub(self.gauge.disk.reserve.writes);
        Ok(self.inline_values.step(&self.gauge.engine, room)?)
    }

    fn merge_blobs(&mut self) -> Result<bool, Break> {
        self.wait(Duration::ZERO)?;
        let engine = &self.gauge.engine;
        let room = self.gauge.disk.reserve.for_merges(self.gauge.free());
        let Some(merge) = next_merge_of_blobs(&engine.tables(Cf::Default)?, room) else {
            return Ok(false);
        };
        Ok(matches!(engine.merge(&merge)?, Compacted::Into(_)))
    }
}
