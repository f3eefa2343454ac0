//! Rounds of GC that the placement driver begins by itself, in clusters where no client does.
//!
//! ```text
//!    versions    old ───────────────────────────────────────────────────> now
//!                GC safe point ───── a round ─────> target ─── life time ───┤
//!                                                     └ or what holds it back, if that is lower
//! ```
//!
//! [`due_round`] says when and up to where. The host then ends the transactions that began below
//! the target, and only after that [`plan_round_end`] moves both safe points. Each round asks
//! every region for its locks, so a round is due only when the safe point moves by a sixth of the
//! life time, or by ten minutes if that is less.
//!
//! Clusters that have ever had another collector are left alone, and so are clusters with a store
//! on which collection is switched off. `collector` and `life_time` keep these facts.
//!
//! Keyspaces with safe points of their own have their own collectors: rounds leave their locks and
//! safe points alone.
//!
//! [`due_round`]: Gc::due_round
//! [`plan_round_end`]: Gc::plan_round_end

use std::time::Duration;

use base::TimeStamp;

use super::Gc;
use super::life_time::LifeTime;
use super::signs::Collector;
use super::states::{RoundsRow, SafePoints};
use crate::keyspaces::NULL_KEYSPACE;
use crate::{Change, PlacementError, RowChanges};

/// The life time in new clusters.
const DEFAULT_MS: u64 = 3_600_000;

/// A client's move is written down if the one that is known is older than this.
const CLIENT_NOTE_MS: u64 = 60_000;

/// A round gets the safe point on by this part of the life time ...
const STEPS_OF_LIFE: u64 = 6;
/// ... but not by less than this, and need not get it on by more than that.
const STEP_MS: (u64, u64) = (1_000, 600_000);

/// A round that is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GcRound {
    /// Transactions that began before it must have ended, on all keys, before it counts.
    pub safe_point: TimeStamp,
    /// Keyspaces that are none of this round's business, in ascending order.
    pub spared: Vec<u32>,
}

/// How garbage collection stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GcReport {
    /// Versions that were overwritten before it are gone, or will be soon.
    pub safe_point: TimeStamp,
    /// How long versions stay, if the placement driver collects them by itself.
    pub life_time: Option<Duration>,
    /// The blocker of the safe point; `None` if only the life time holds the safe point back.
    pub held_by: Option<String>,
}

/// Plans the row of a new cluster.
pub(crate) fn plan_founded(rows: &mut RowChanges) {
    RoundsRow::new(DEFAULT_MS, 0).plan(rows);
}

impl Gc<'_> {
    /// The round that is to be gone through now, if there is one.
    pub(crate) fn due_round(&self, time_ms: u64) -> Result<Option<GcRound>, PlacementError> {
        let Some(life_ms) = self.collecting_behind() else { return Ok(None) };
        let step_ms = (life_ms / STEPS_OF_LIFE).clamp(STEP_MS.0, STEP_MS.1);
        // Nothing is older than the cluster.
        let known_ms = TimeStamp(self.states.safe_points(NULL_KEYSPACE).gc).physical_ms();
        let next_ms = known_ms.max(self.cluster.bootstrapped_at_ms()).saturating_add(step_ms);
        if time_ms.saturating_sub(life_ms) < next_ms {
            return Ok(None);
        }
        let safe_point = self.collectable_up_to(life_ms, time_ms)?;
        if safe_point.physical_ms() < next_ms {
            return Ok(None);
        }
        let spared: Vec<u32> = self.keyspaces.with_own_gc().collect();
        assert!(spared.is_sorted(), "keyspaces are kept in the order of their ids");
        Ok(Some(GcRound { safe_point, spared }))
    }

    /// Moves the safe points, now that all transactions below the round's have ended: as far as
    /// that is still right. Returns where the GC safe point is then; `None` if a collector has
    /// appeared, or nothing is to go any more.
    pub(crate) fn plan_round_end(
        &self,
        round: &GcRound,
        time_ms: u64,
    ) -> Result<Change<Option<TimeStamp>>, PlacementError> {
        let mut rows = RowChanges::default();
        let Some(life_ms) = self.collecting_behind() else {
            return Ok(Change { rows, reply: None });
        };
        let reached = self.collectable_up_to(life_ms, time_ms)?.min(round.safe_point);
        let old = self.states.safe_points(NULL_KEYSPACE);
        let new = SafePoints { txn: old.txn.max(reached.0), gc: old.gc.max(reached.0) };
        assert!(new.gc <= new.txn && new.gc <= old.gc.max(round.safe_point.0), "{old:?} {new:?}");
        if self.states.rounds().is_none() {
            // From now on a safe point says nothing of clients.
            RoundsRow::default().plan(&mut rows);
        }
        self.states.plan_advance(NULL_KEYSPACE, new, time_ms, &mut rows);
        self.plan_saved_safe_point(NULL_KEYSPACE, new.txn, &mut rows);
        Ok(Change { rows, reply: Some(TimeStamp(new.gc)) })
    }

    /// How garbage collection stands.
    pub(crate) fn report(&self, time_ms: u64) -> GcReport {
        let safe_point = TimeStamp(self.states.safe_points(NULL_KEYSPACE).gc);
        let life_time = self.collecting_behind().map(Duration::from_millis);
        let kept_ms = life_time.map_or(0, |time| time.as_millis() as u64);
        let wanted = TimeStamp::compose(time_ms.saturating_sub(kept_ms), 0);
        let blocker = match self.blocker(NULL_KEYSPACE, time_ms) {
            Ok(blocker) => blocker
                .filter(|blocker| TimeStamp(blocker.ts()) < wanted)
                .map(|blocker| blocker.describe(time_ms)),
            // The safe point stays until a user mends the key.
            Err(error) => Some(error.to_string()),
        };
        let held_by = blocker.or_else(|| self.why_no_rounds());
        assert!(life_time.is_some() || held_by.is_some(), "somebody moves it, or nobody is to");
        GcReport { safe_point, life_time, held_by }
    }

    /// Why the placement driver begins no rounds; `None` if it does.
    pub(crate) fn why_no_rounds(&self) -> Option<String> {
        if self.collecting_behind().is_some() {
            return None;
        }
        let way_back = "if it is gone for good: pontoon ctl set gc-collector self";
        Some(match (self.collector(), self.paused_store()) {
            (Some(Collector::Tidb), _) => format!("TiDB, which moves it itself ({way_back})"),
            (Some(Collector::Client), _) => format!("a client, which moves it itself ({way_back})"),
            (None, Some(store)) => format!("store {store}, whose gc.ratio-threshold is negative"),
            (None, None) => "the setting gc.life-time: all versions are kept".to_owned(),
        })
    }

    /// Plans to remember that a client has moved the cluster's safe point to `target`, or tried to.
    /// A target of zero is a question.
    pub(crate) fn plan_client_move(&self, target: u64, time_ms: u64, rows: &mut RowChanges) {
        let row = self.states.rounds().unwrap_or_default();
        // Earlier releases go by the time of the last move.
        if target > 0 && time_ms >= row.client_at_ms.saturating_add(CLIENT_NOTE_MS) {
            RoundsRow { client_at_ms: time_ms, ..row }.plan(rows);
        }
    }

    /// The life time in ms, if versions are to go by rounds.
    fn collecting_behind(&self) -> Option<u64> {
        let Some(LifeTime::After(life_time)) = self.life_time() else { return None };
        let is_left_alone = self.collector().is_some() || self.paused_store().is_some();
        (!is_left_alone).then(|| u64::try_from(life_time.as_millis()).unwrap_or(u64::MAX))
    }

    /// The end of what is old enough and held back by nothing.
    fn collectable_up_to(&self, life_ms: u64, time_ms: u64) -> Result<TimeStamp, PlacementError> {
        let blocker = self.blocker(NULL_KEYSPACE, time_ms)?;
        let limit = blocker.as_ref().map_or(TimeStamp::MAX, |blocker| TimeStamp(blocker.ts()));
        Ok(TimeStamp::compose(time_ms.saturating_sub(life_ms), 0).min(limit))
    }
}
