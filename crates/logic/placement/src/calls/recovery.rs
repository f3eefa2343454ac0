//! Calls for unsafe recovery, and for tools that restore a whole cluster.
//!
//! Such a tool raises ids and timestamps above the backup's:
//!
//! ```text
//!   timestamps ── given out ──┤ last ─────── skipped ───────┤ wanted      ├ bound (saved)
//! ```
//!
//! The bound is saved first, so the next leader begins above what was wanted, too. The time by
//! which the placement driver counts does not jump with it: how far the bound was put ahead is
//! kept beside.

use std::ops::Range;
use std::time::Duration;

use base::{Instant, StoreId, TimeStamp};
use proto::pdpb;

use super::{Answer, Plan, of_rows};
use crate::config::{CLOCK_AHEAD, RecoveryMark};
use crate::recovery::{self, UnsafeRecovery, UnsafeRecoveryState};
use crate::rows::RowKey;
use crate::{Change, Placement, PlacementError, RowChanges, WINDOW_MS};

/// A cluster that has lost writes skips so many milliseconds of timestamps: those that its leader
/// may have given out ahead of the time, and some for the difference of two clocks.
const SKIPPED_MS: u64 = WINDOW_MS + 2_000;

impl Placement {
    /// Plans that timestamps go on above those that the cluster of a backup may have given out.
    /// [`skip_timestamps`](Self::skip_timestamps) follows.
    pub fn pass_backup(&self, taken: TimeStamp, time_ms: u64) -> Plan<Option<TimeStamp>> {
        let wanted =
            TimeStamp::compose(taken.physical_ms().max(time_ms).saturating_add(SKIPPED_MS), 0);
        match wanted <= self.tso.present(time_ms) {
            true => Ok(Change { rows: RowChanges::default(), reply: None }),
            false => self.raise_timestamps(wanted, false, time_ms),
        }
    }

    /// Plans that no timestamp or revision of etcd is given out again which only lost replicas knew
    /// of. [`skip_timestamps`](Self::skip_timestamps) follows.
    pub fn pass_lost_writes(&self, wall_ms: u64, time_ms: u64) -> Plan<Option<TimeStamp>> {
        let later_ms = self.tso.present(time_ms).physical_ms() + SKIPPED_MS;
        let mut plan = self.raise_timestamps(TimeStamp::compose(later_ms, 0), true, time_ms)?;
        plan.rows.extend(self.etcd.skip_seen_revisions(wall_ms));
        Ok(plan)
    }

    /// Begins to find out which regions need the lost stores, and with `is_confirmed` to let them
    /// go on without. Takes the place of an earlier recovery.
    pub fn begin_unsafe_recovery(
        &mut self,
        lost: &[StoreId],
        is_confirmed: bool,
        patience: Duration,
        now: Instant,
    ) -> Answer<()> {
        self.require_bootstrap()?;
        let before = self.recovery.as_ref();
        let begun =
            UnsafeRecovery::begin(before, &self.cluster, lost, is_confirmed, patience, now)?;
        self.recovery = Some(begun);
        Ok(())
    }

    /// Gives the unsafe recovery allocated ids for empty regions. Without ids no hole is filled.
    pub fn give_recovery_ids(&mut self, ids: Range<u64>) {
        assert!(ids.end <= self.ids.last() + 1, "ids are used only after they are saved");
        if let Some(recovery) = &mut self.recovery {
            recovery.give_ids(ids);
        }
    }

    /// Aborts the unsafe recovery, and returns whether there was any. Steps that have begun stay.
    pub fn abort_unsafe_recovery(&mut self) -> bool {
        self.recovery.take().is_some()
    }

    /// The state of the last unsafe recovery.
    pub fn unsafe_recovery(&self, now: Instant) -> Option<UnsafeRecoveryState> {
        Some(self.recovery.as_ref()?.state(&self.cluster, &self.regions, now))
    }

    /// Whether it is too early to say that the store is lost: the placement driver has just begun.
    pub fn may_greet(&self, id: StoreId, now: Instant) -> bool {
        recovery::may_greet(&self.cluster, id, now)
    }

    /// The orders of the unsafe recovery in answer to a store's heartbeat.
    pub(super) fn recovery_plan(
        &mut self,
        store: StoreId,
        request: &pdpb::StoreHeartbeatRequest,
        now: Instant,
    ) -> Option<pdpb::RecoveryPlan> {
        self.recovery.as_ref().filter(|recovery| recovery.concerns(store, now))?;
        let takers = self.view(now).emptiest_first();
        self.recovery.as_mut()?.heartbeat(request, &self.cluster, &mut self.regions, &takers, now)
    }

    /// Whether the mark is set.
    pub fn is_marked(&self, mark: RecoveryMark) -> bool {
        self.config.has_row(&mark.row())
    }

    /// Sets a mark, or takes it away.
    pub fn mark(&self, mark: RecoveryMark, is_set: bool) -> Change<()> {
        of_rows(self.config.plan_mark(mark.row(), is_set.then_some("marked")))
    }

    /// No id up to this one is given out from then on. Refused unless stores start from snapshots:
    /// nobody else knows of ids that the placement driver does not.
    pub fn raise_ids(&self, id: u64) -> Plan<()> {
        if !self.is_marked(RecoveryMark::Snapshot) {
            let text = "can only recover alloc id when recovering mark marked";
            return Err(PlacementError::refused(text));
        }
        if id == 0 {
            return Err(PlacementError::refused("invalid id value"));
        }
        let mut rows = RowChanges::default();
        self.ids.plan_used(&[id], &mut rows)?;
        Ok(Change { rows, reply: () })
    }

    /// Plans that timestamps go on above `wanted`; [`skip_timestamps`](Self::skip_timestamps)
    /// follows. The reply is `None` if they are above already, which is right only with `force`.
    pub fn raise_timestamps(
        &self,
        wanted: TimeStamp,
        force: bool,
        time_ms: u64,
    ) -> Plan<Option<TimeStamp>> {
        let present = self.tso.present(time_ms);
        let refuse = |why: &str| {
            let text = format!(
                "[PD:tso:ErrResetUserTimestamp]reset user timestamp failed, the specified ts is \
                 {why} now"
            );
            Err(PlacementError::refused(text))
        };
        let mut rows = RowChanges::default();
        if wanted <= present {
            return match force {
                true => Ok(Change { rows, reply: None }),
                false => refuse("smaller than"),
            };
        }
        let ahead_ms = wanted.physical_ms().saturating_sub(time_ms);
        let gap_ms = self.settings().reset_gap.as_millis();
        if !force && u128::from(ahead_ms) >= gap_ms {
            return refuse("too larger than");
        }
        let bound_ms = (wanted.physical_ms() + WINDOW_MS).max(self.tso.bound_ms());
        if !self.tso.is_time(bound_ms) {
            return refuse("no time: beyond the year 4000, and larger than");
        }
        rows.put_u64(&RowKey::TsoBound, bound_ms);
        // An earlier call may have put the bound farther ahead, and the time has not caught up.
        let before = self.config.clock_ahead_ms().min(self.tso.bound_ms().saturating_sub(time_ms));
        let ahead_ms = ahead_ms.max(before);
        rows.put(&RowKey::Setting(CLOCK_AHEAD.to_owned()), ahead_ms.to_string());
        Ok(Change { rows, reply: Some(wanted) })
    }

    /// Skips all timestamps up to `wanted`. The bound above `wanted` must already be saved.
    pub fn skip_timestamps(&mut self, wanted: TimeStamp) {
        self.tso.skip_to(wanted);
    }
}
