//! The leader's check that a range deletion of raw keys spares the values of transactions.
//!
//! The caller has found no such value in a snapshot. The entries since that snapshot are checked
//! here, where no other entry can come between the check and the deletion. So followers need no
//! rule of their own, and other writes pay nothing.

use base::{Entry, EntryKind, Index, user_key};
use storage::engine::Cf;

use crate::RegionError;
use crate::command::{self, Admin, Command, Write};
use crate::outbox::Outbox;
use crate::replica::Replica;
use crate::request::Proposal;

/// If more was proposed since the snapshot, the deletion is refused unchecked.
const CHECKED_BYTES_MAX: usize = super::APPLYING_BYTES_MAX;

impl Replica {
    /// See [`spare_values_after`](crate::Writes::spare_values_after). The proposal is queued next.
    pub(super) fn check_deleted_ranges(
        &mut self,
        proposal: &Proposal,
        out: &mut Outbox,
    ) -> Result<(), RegionError> {
        let Some(planned_at) = proposal.writes.planned_at() else { return Ok(()) };
        self.flush_proposals(out);
        let ranges = proposal.writes.iter().filter_map(|write| match write {
            Write::DeleteRange { start, end, .. } => Some((start, end)),
            Write::Put { .. } | Write::Delete { .. } => None,
        });
        let ranges: Vec<_> = ranges.collect();
        let spares = |entry: &Entry| !may_put_value(entry, &ranges);
        match self.entries_after(planned_at).is_some_and(|entries| entries.iter().all(spares)) {
            true => Ok(()),
            false => Err(RegionError::StaleCommand(self.region.id)),
        }
    }

    fn entries_after(&self, index: Index) -> Option<Vec<Entry>> {
        let last = self.node.last_index();
        if last == index {
            return Some(Vec::new());
        }
        let entries = self.node.entries(index + 1, last, CHECKED_BYTES_MAX)?;
        (entries.last()?.index == last).then_some(entries)
    }
}

/// Whether the entry may put a value of a transaction into one of the ranges.
fn may_put_value(entry: &Entry, ranges: &[(&[u8], &[u8])]) -> bool {
    if entry.kind != EntryKind::Normal || entry.data.is_empty() {
        return false;
    }
    match command::decode(&entry.data) {
        Ok(Command::Writes { mut writes, .. }) => writes.any(|write| match write {
            Ok(Write::Put { cf: Cf::Default, key, .. }) if user_key(key) != key => {
                ranges.iter().any(|&(start, end)| start <= key && (end.is_empty() || key < end))
            }
            write => write.is_err(),
        }),
        // A merge brings data too, and changes the epoch, which refuses the deletion.
        Ok(Command::Admin { admin, .. }) => matches!(admin, Admin::Import(_)),
        Err(_) => true,
    }
}
