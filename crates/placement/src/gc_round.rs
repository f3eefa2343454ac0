//! Rounds of GC that the placement driver begins by itself, in clusters where no client does.
//!
//! ```text
//!    versions    old ───────────────────────────────────────────────────> now
//!                GC safe point ───── a round ─────> target ─── life time ───┤
//!                                                     └ or what holds it back, if that is lower
//! ```
//!
//! [`due_gc_round`] says when and up to where. The host then ends the transactions that began below
//! the target, and only after that [`finish_gc_round`] moves both safe points. Each round asks
//! every region for its locks, so a round is due only when the safe point moves by a sixth of the
//! life time, or by ten minutes if that is less.
//!
//! # Clusters with another collector
//!
//! Such clusters are left alone. Two signs tell of a collector:
//!
//! - a TiDB server is registered in etcd's keys. TiDB may have been told to keep everything, so its
//!   presence counts, not whether safe points move. The keys end with the server's lease;
//! - a client has moved a safe point within a day. Collectors other than TiDB run every few minutes
//!   or hours, or once a night.
//!
//! The time of a client's last move is a row. Clusters of earlier releases have no such row until
//! the first round; until then only clients have moved the safe point, never beyond the time at
//! which they did so, and the safe point itself tells.
//!
//! Keyspaces with safe points of their own have their own collectors: rounds leave their locks and
//! safe points alone.
//!
//! # The life time
//!
//! Each store tells the life time from its node's configuration in a label. The longest of them
//! holds for the cluster, so the result does not depend on the leader, and a forgotten file keeps
//! too much rather than too little. Without labels the row that was written at the cluster's
//! foundation holds. Clusters of earlier releases have none, and keep all versions.
//!
//! [`due_gc_round`]: Placement::due_gc_round
//! [`finish_gc_round`]: Placement::finish_gc_round

use std::fmt;
use std::time::Duration;

use base::TimeStamp;

use crate::gc_state::{NULL_KEYSPACE, RoundsRow, SafePoints};
use crate::{Change, Placement, PlacementError, RowChanges, StoreInfo};

/// The label under which a store tells the life time that its node was given.
pub const GC_LIFE_TIME_LABEL: &str = "gc-life-time";

/// The life time in new clusters.
const DEFAULT_MS: u64 = 3_600_000;

/// So long after a client moved a safe point the next move is left to it.
const CLIENT_PATIENCE_MS: u64 = 24 * 3_600_000;

/// A client's move is written down if the one that is known is older than this.
const CLIENT_NOTE_MS: u64 = 60_000;

/// A round gets the safe point on by this part of the life time ...
const STEPS_OF_LIFE: u64 = 6;
/// ... but not by less than this, and need not get it on by more than that.
const STEP_MS: (u64, u64) = (1_000, 600_000);

/// How long versions stay after something newer was written over them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LifeTime {
    /// So long, and a little longer.
    After(Duration),
    /// Until a client moves the safe point.
    Forever,
}

impl LifeTime {
    /// As a label has it. One that cannot be read is of a later version: nothing goes.
    fn from_label(text: &str) -> Self {
        let ms = text.strip_suffix("ms").and_then(|ms| ms.parse().ok());
        ms.map_or(Self::Forever, |ms| Self::After(Duration::from_millis(ms)))
    }
}

/// As a label has it.
impl fmt::Display for LifeTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::After(time) => write!(f, "{}ms", time.as_millis()),
            Self::Forever => f.write_str("never"),
        }
    }
}

/// A round that is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GcRound {
    /// Transactions that began before it must have ended, on all keys, before it counts.
    pub safe_point: TimeStamp,
    /// Keyspaces that are none of this round's business, in ascending order.
    pub spared: Vec<u32>,
}

/// Plans the row of a new cluster.
pub(crate) fn plan_founded(rows: &mut RowChanges) {
    RoundsRow::new(DEFAULT_MS, 0).plan(rows);
}

impl Placement {
    /// The cluster's life time; `None` if it was founded by an earlier release and no store tells
    /// one: then nothing goes by itself.
    pub fn gc_life_time(&self) -> Option<LifeTime> {
        let told = self.stores().filter(|store| !store.is_tombstone()).filter_map(life_time_of);
        let founded = self.gc.rounds().filter(|row| row.default_ms > 0);
        let default = founded.map(|row| LifeTime::After(Duration::from_millis(row.default_ms)));
        told.max().or(default)
    }

    /// The round that is to be gone through now, if there is one.
    pub fn due_gc_round(&self, time_ms: u64) -> Result<Option<GcRound>, PlacementError> {
        let Some(life_ms) = self.collecting_behind(time_ms) else { return Ok(None) };
        let step_ms = (life_ms / STEPS_OF_LIFE).clamp(STEP_MS.0, STEP_MS.1);
        // Nothing is older than the cluster.
        let known_ms = TimeStamp(self.gc.safe_points(NULL_KEYSPACE).gc).physical_ms();
        let next_ms = known_ms.max(self.cluster.bootstrapped_at_ms).saturating_add(step_ms);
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
    pub fn finish_gc_round(
        &self,
        round: &GcRound,
        time_ms: u64,
    ) -> Result<Change<Option<TimeStamp>>, PlacementError> {
        let mut rows = RowChanges::default();
        let Some(life_ms) = self.collecting_behind(time_ms) else {
            return Ok(Change { rows, reply: None });
        };
        let reached = self.collectable_up_to(life_ms, time_ms)?.min(round.safe_point);
        let old = self.gc.safe_points(NULL_KEYSPACE);
        let new = SafePoints { txn: old.txn.max(reached.0), gc: old.gc.max(reached.0) };
        assert!(new.gc <= new.txn && new.gc <= old.gc.max(round.safe_point.0), "{old:?} {new:?}");
        if self.gc.rounds().is_none() {
            // From now on a safe point says nothing of clients.
            RoundsRow::new(0, self.client_moved_at_ms()).plan(&mut rows);
        }
        self.gc.plan_advance(NULL_KEYSPACE, new, time_ms, &mut rows);
        self.plan_saved_safe_point(NULL_KEYSPACE, new.txn, &mut rows);
        Ok(Change { rows, reply: Some(TimeStamp(new.gc)) })
    }

    /// Plans to remember that a client has moved the cluster's safe point to `target`, or tried to.
    /// A target of zero is a question.
    pub(crate) fn plan_client_move(&self, target: u64, time_ms: u64, rows: &mut RowChanges) {
        // Without a row the safe point itself tells.
        let Some(row) = self.gc.rounds() else { return };
        if target > 0 && time_ms >= row.client_at_ms.saturating_add(CLIENT_NOTE_MS) {
            RoundsRow { client_at_ms: time_ms, ..row }.plan(rows);
        }
    }

    /// The life time in ms, if versions are to go by rounds at this time.
    pub(crate) fn collecting_behind(&self, time_ms: u64) -> Option<u64> {
        let Some(LifeTime::After(life_time)) = self.gc_life_time() else { return None };
        let patient_until_ms = self.client_moved_at_ms().saturating_add(CLIENT_PATIENCE_MS);
        let is_left_alone = self.has_tidb() || time_ms < patient_until_ms;
        (!is_left_alone).then(|| u64::try_from(life_time.as_millis()).unwrap_or(u64::MAX))
    }

    /// When a client last moved a safe point, in ms since 1970, or a time before that.
    fn client_moved_at_ms(&self) -> u64 {
        let txn = self.gc.safe_points(NULL_KEYSPACE).txn;
        let known_ms = match self.gc.rounds() {
            Some(row) => row.client_at_ms,
            None => TimeStamp(txn).physical_ms(),
        };
        // A key that is ahead of the safe point was written by a client.
        let saved = self.saved_safe_point(NULL_KEYSPACE).filter(|saved| *saved > txn);
        known_ms.max(saved.map_or(0, |saved| TimeStamp(saved).physical_ms()))
    }

    /// The end of what is old enough and held back by nothing.
    fn collectable_up_to(&self, life_ms: u64, time_ms: u64) -> Result<TimeStamp, PlacementError> {
        let blocker = self.gc_blocker(NULL_KEYSPACE, time_ms)?;
        let limit = blocker.as_ref().map_or(TimeStamp::MAX, |blocker| TimeStamp(blocker.ts()));
        Ok(TimeStamp::compose(time_ms.saturating_sub(life_ms), 0).min(limit))
    }
}

/// The life time in a store's label; `None` if the node has no life time configured.
fn life_time_of(store: &StoreInfo) -> Option<LifeTime> {
    let mut labels = store.meta.labels.iter();
    let label = labels.find(|label| label.key.eq_ignore_ascii_case(GC_LIFE_TIME_LABEL))?;
    Some(LifeTime::from_label(&label.value))
}
