//! The older GC API's "service safe points". `states` explains these concepts.

use super::Gc;
use super::states::{Barrier, Blocker, GC_WORKER, NATIVE_BR};
use crate::keyspaces::NULL_KEYSPACE;
use crate::{Change, PlacementError, RowChanges};

/// A service says which versions it still needs, for `ttl` seconds. A TTL of zero or less removes
/// the service.
pub(crate) struct Service<'a> {
    pub(super) id: &'a str,
    pub(super) safe_point: u64,
    pub(super) ttl: i64,
}

impl<'a> Service<'a> {
    pub(crate) fn new(id: &'a [u8], safe_point: u64, ttl: i64) -> Result<Self, PlacementError> {
        let id = str::from_utf8(id);
        let id = id.map_err(|_| PlacementError::invalid("the service's id is not UTF-8"))?;
        if id == GC_WORKER && ttl != i64::MAX {
            let text = format!("the safe point of {GC_WORKER} cannot expire or be removed");
            return Err(PlacementError::invalid(text));
        }
        Ok(Self { id, safe_point, ttl })
    }
}

/// The lowest safe point of all live services.
pub(crate) struct Minimum {
    pub(crate) service: String,
    pub(crate) ttl: i64,
    pub(crate) safe_point: u64,
}

impl Minimum {
    pub(super) fn of(holder: Option<Blocker<'_>>, safe_point: u64, time_ms: u64) -> Self {
        let (service, ttl) = holder
            .map_or_else(|| (GC_WORKER.to_owned(), i64::MAX), |holder| holder.service(time_ms));
        assert!(ttl > 0, "{service} has expired");
        Self { service, ttl, safe_point }
    }
}

impl Gc<'_> {
    /// Plans a service's safe point. A safe point below the minimum comes too late, and is not
    /// recorded.
    pub(crate) fn update_service(
        &self,
        keyspace: u32,
        request: &Service<'_>,
        time_ms: u64,
    ) -> Result<Change<Minimum>, PlacementError> {
        let service = request.id;
        match service {
            GC_WORKER => return self.update_gc_worker(keyspace, request, time_ms),
            NATIVE_BR if keyspace == NULL_KEYSPACE => {
                return Ok(self.update_backup(request, time_ms));
            }
            _ => {}
        }
        let mut rows = RowChanges::default();
        let txn = self.states.safe_points(keyspace).txn;
        let lowest = self.states.blocker(keyspace, time_ms);
        if request.ttl <= 0 {
            self.states.plan_removal(keyspace, service, &mut rows);
        } else if request.safe_point >= txn {
            self.states.check_room(keyspace, service, time_ms)?;
            let barrier = Barrier::new(request.safe_point, request.ttl, time_ms);
            self.states.plan_barrier(keyspace, service, barrier, time_ms, &mut rows);
        }
        assert!(service != GC_WORKER, "it has no barrier");
        // The safe point itself is the minimum, but if a service is what holds it there, name it.
        let at_safe_point = lowest.filter(|(id, barrier)| barrier.ts == txn && *id != service);
        let holder = at_safe_point.map(|(id, barrier)| Blocker::Barrier(id, barrier));
        let reply = Minimum::of(holder, txn, time_ms);
        Ok(Change { rows, reply })
    }

    /// The service of backups needs versions of all keyspaces, so its barrier is one for all.
    fn update_backup(&self, request: &Service<'_>, time_ms: u64) -> Change<Minimum> {
        let mut rows = RowChanges::default();
        let txn = self.states.highest_txn_safe_point();
        let ends = request.ttl <= 0;
        // Earlier versions set a barrier of the null keyspace.
        let mut barriers = self.states.barriers(NULL_KEYSPACE, time_ms);
        let has_earlier = barriers.any(|(id, _)| id == NATIVE_BR);
        if has_earlier && (ends || request.safe_point >= txn) {
            self.states.plan_removal(NULL_KEYSPACE, NATIVE_BR, &mut rows);
        }
        if ends {
            self.states.plan_global_removal(NATIVE_BR, &mut rows);
        } else if request.safe_point >= txn {
            let barrier = Barrier::new(request.safe_point, request.ttl, time_ms);
            self.states.plan_global_barrier(NATIVE_BR, barrier, time_ms, &mut rows);
        }
        let reply = Minimum::of(None, txn, time_ms);
        Change { rows, reply }
    }

    /// The service that runs GC: its safe point is the transaction safe point.
    fn update_gc_worker(
        &self,
        keyspace: u32,
        request: &Service<'_>,
        time_ms: u64,
    ) -> Result<Change<Minimum>, PlacementError> {
        let Change { rows, reply } = self.raise_txn(keyspace, request.safe_point, time_ms)?;
        let (txn, blocker) = reply;
        let holder = blocker.filter(|blocker| blocker.ts() == txn);
        Ok(Change { rows, reply: Minimum::of(holder, txn, time_ms) })
    }
}
