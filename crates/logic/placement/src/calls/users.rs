//! The table of users and roles. Crate `access` has the rules; this file makes a row of the table.

use std::sync::Arc;

use access::{AccessError, Edit, Table};
use bytes::Bytes;
use prost::Message;
use proto::metapb;
use proto::pontoonpb::ControlResponse;

use super::Answer;
use crate::release::{LEVEL_OF_USERS, level};
use crate::rows::{self, RowKey};
use crate::{Change, Placement, PlacementError, RowChanges};

impl Placement {
    /// The table.
    pub fn access(&self) -> &Arc<Table> {
        &self.access
    }

    /// Plans an edit; `stamp` is a fresh timestamp. The reply is the table's version afterwards.
    pub fn edit_access(&self, edit: Edit, stamp: u64) -> Result<Change<u64>, AccessError> {
        let mut rows = RowChanges::default();
        let next = self.access.edited(edit, stamp)?;
        if let Some(next) = &next {
            self.plan_table(next, &mut rows)?;
        }
        Ok(Change { rows, reply: next.as_ref().unwrap_or(&self.access).version() })
    }

    /// Plans the users and roles of a backup.
    pub(super) fn adopt_users(
        &self,
        row: &Bytes,
        stamp: u64,
        plan: &mut Change<ControlResponse>,
    ) -> Answer<()> {
        let refused = |error: AccessError| PlacementError::refused(error.to_string());
        let backup = rows::read_message(row).and_then(Table::from_message);
        let backup = backup.map_err(|why| PlacementError::bad_row(b"access", why))?;
        let (next, notices) = self.access.adopted(&backup, stamp).map_err(refused)?;
        plan.reply.notices.extend(notices);
        next.map_or(Ok(()), |next| self.plan_table(&next, &mut plan.rows).map_err(refused))
    }

    /// A store of an earlier release would serve everybody, and could not load the row.
    pub(super) fn check_knows_users(&self, store: &metapb::Store) -> Answer<()> {
        if self.access.version() == 0 || level(&store.git_hash) >= LEVEL_OF_USERS {
            return Ok(());
        }
        Err(PlacementError::refused("the cluster has users, and this release does not know users"))
    }

    fn plan_table(&self, table: &Table, rows: &mut RowChanges) -> Result<(), AccessError> {
        if let Some(store) = self.store_below(LEVEL_OF_USERS) {
            let text = format!("store {store} runs an earlier release, which does not know users");
            return Err(AccessError::Other(text + ": upgrade or remove the store first"));
        }
        rows.put(&RowKey::Access, table.to_message().encode_to_vec());
        Ok(())
    }
}
