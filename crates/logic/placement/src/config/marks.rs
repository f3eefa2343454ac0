//! Marks that tools set for each other: the lock of rolling maintenance, and restores of the whole
//! cluster.

use super::{Config, MAINTENANCE, RECOVERY};
use crate::rows::RowKey;
use crate::{Change, PlacementError, RowChanges};

/// Bytes of a task's type, id and description together.
const TASK_BYTES_MAX: usize = 16 << 10;

/// A maintenance task. There is one at a time, so that tools do not stop two nodes at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Maintenance {
    /// The task's type, such as `tikv`.
    pub kind: String,
    /// The task's id, which is needed to end the task.
    pub id: String,
    /// When it began, in seconds since 1970.
    pub began_s: u64,
    /// Any text.
    pub description: String,
}

/// A restore of the whole cluster that is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryMark {
    /// Stores start from snapshots of their disks.
    Snapshot,
    /// Data as of a point in time are restored.
    PointInTime,
}

impl RecoveryMark {
    pub(crate) fn row(self) -> String {
        let name = match self {
            Self::Snapshot => "snapshot-recovering",
            Self::PointInTime => "pitr-restore-mode",
        };
        format!("{RECOVERY}{name}")
    }
}

impl Config {
    /// The maintenance task that is under way.
    pub(crate) fn maintenance(&self) -> Option<Maintenance> {
        let row = self.text(MAINTENANCE)?;
        let mut lines = row.splitn(4, '\n').map(str::to_owned);
        let (began_s, kind, id) = (lines.next()?.parse().ok()?, lines.next()?, lines.next()?);
        Some(Maintenance { kind, id, began_s, description: lines.next()? })
    }

    /// Begins a task, unless a task is under way: then that task is the reply.
    pub(crate) fn begin_maintenance(
        &self,
        task: &Maintenance,
    ) -> Result<Change<Option<Maintenance>>, PlacementError> {
        let Maintenance { kind, id, began_s, description } = task;
        if [kind, id].iter().any(|name| name.contains(char::is_control)) {
            return Err(PlacementError::refused("a task's type and id have no control characters"));
        }
        if kind.len() + id.len() + description.len() > TASK_BYTES_MAX {
            let text = format!("a task has {TASK_BYTES_MAX} bytes at most");
            return Err(PlacementError::refused(text));
        }
        let (mut rows, reply) = (RowChanges::default(), self.maintenance());
        if reply.is_none() {
            let row = format!("{began_s}\n{kind}\n{id}\n{description}");
            rows.put(&RowKey::Setting(MAINTENANCE.to_owned()), row);
        }
        assert_eq!(rows.is_empty(), reply.is_some(), "one task at a time");
        Ok(Change { rows, reply })
    }

    /// Ends the task of this type if it has this id. The reply is the task of this type.
    pub(crate) fn end_maintenance(&self, kind: &str, id: &str) -> Change<Option<Maintenance>> {
        let (mut rows, reply) = (RowChanges::default(), self.maintenance());
        let reply = reply.filter(|task| task.kind == kind);
        if reply.as_ref().is_some_and(|task| task.id == id) {
            rows.delete(&RowKey::Setting(MAINTENANCE.to_owned()));
        }
        Change { rows, reply }
    }

    /// Plans that a row of this name is there, or is not.
    pub(crate) fn plan_mark(&self, name: String, value: Option<&'static str>) -> RowChanges {
        let mut rows = RowChanges::default();
        match (self.has_row(&name), value) {
            (false, Some(value)) => rows.put(&RowKey::Setting(name), value),
            (true, None) => rows.delete(&RowKey::Setting(name)),
            _ => {}
        }
        rows
    }
}
