//! Calls for tools that restore a whole cluster: marks that announce the restore, and raising
//! timestamps and ids above the backup's.
//!
//! ```text
//!   timestamps ── given out ──┤ last ─────── skipped ───────┤ wanted      ├ bound (saved)
//! ```
//!
//! The bound is saved first, so the next leader begins above what was wanted, too. The time by
//! which the placement driver counts does not jump with it: how far the bound was put ahead is
//! kept beside.

use base::TimeStamp;

use crate::chosen::{CLOCK_AHEAD, RECOVERY};
use crate::rows::RowKey;
use crate::{Change, Placement, PlacementError, RowChanges, WINDOW_MS};

/// Something that goes on in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryMark {
    /// Stores start from snapshots of their disks.
    Snapshot,
    /// Data as of a point in time are restored.
    PointInTime,
}

impl RecoveryMark {
    fn row(self) -> String {
        let name = match self {
            Self::Snapshot => "snapshot-recovering",
            Self::PointInTime => "pitr-restore-mode",
        };
        format!("{RECOVERY}{name}")
    }
}

impl Placement {
    /// Whether the mark is set.
    pub fn is_marked(&self, mark: RecoveryMark) -> bool {
        self.operators.chosen.has_row(&mark.row())
    }

    /// Sets a mark, or takes it away.
    pub fn mark(&self, mark: RecoveryMark, is_set: bool) -> Change<()> {
        let mut rows = RowChanges::default();
        match is_set {
            true => rows.put(&RowKey::Setting(mark.row()), "marked"),
            false if self.is_marked(mark) => rows.delete(&RowKey::Setting(mark.row())),
            false => {}
        }
        Change { rows, reply: () }
    }

    /// No id up to this one is given out from then on. Refused unless stores start from snapshots:
    /// nobody else knows of ids that the placement driver does not.
    pub fn raise_ids(&self, id: u64) -> Result<Change<()>, PlacementError> {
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
    ) -> Result<Change<Option<TimeStamp>>, PlacementError> {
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
        let ahead_ms = ahead_ms.max(ahead_ms_of(self, time_ms));
        rows.put(&RowKey::Setting(CLOCK_AHEAD.to_owned()), ahead_ms.to_string());
        Ok(Change { rows, reply: Some(wanted) })
    }

    /// Skips all timestamps up to `wanted`. The bound above `wanted` must already be saved.
    pub fn skip_timestamps(&mut self, wanted: TimeStamp) {
        self.tso.skip_to(wanted);
    }
}

/// How far an earlier call has put the bound ahead, as far as the time has not caught up.
fn ahead_ms_of(placement: &Placement, time_ms: u64) -> u64 {
    let before = placement.operators.chosen.clock_ahead_ms();
    before.min(placement.tso.bound_ms().saturating_sub(time_ms))
}
