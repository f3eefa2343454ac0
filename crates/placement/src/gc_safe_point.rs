//! The older GC API: one safe point for the cluster, and "service safe points" that hold it back.
//! `gc_state` explains these concepts.

use proto::pdpb;
use proto::pdpb::ErrorType;

use crate::gc_state::{Barrier, Blocker, GC_WORKER, NATIVE_BR, NULL_KEYSPACE, SafePoints};
use crate::{Change, Placement, PlacementError, RowChanges};

impl Placement {
    /// GetGCSafePoint.
    pub fn get_gc_safe_point(
        &self,
        request: &pdpb::GetGcSafePointRequest,
    ) -> Result<pdpb::GetGcSafePointResponse, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let safe_point = self.gc.safe_points(NULL_KEYSPACE).gc;
        Ok(pdpb::GetGcSafePointResponse { header: Some(self.header()), safe_point })
    }

    /// UpdateGCSafePoint: raises the GC safe point, and the transaction safe point as far as
    /// needed. Barriers bound both safe points. A lower value is ignored, and a value in the future
    /// is refused. The response holds the current GC safe point.
    pub fn update_gc_safe_point(
        &self,
        request: &pdpb::UpdateGcSafePointRequest,
        time_ms: u64,
    ) -> Result<Change<pdpb::UpdateGcSafePointResponse>, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let Change { rows, reply } = self.raise_gc(NULL_KEYSPACE, request.safe_point, time_ms)?;
        let header = Some(self.header());
        Ok(Change {
            rows,
            reply: pdpb::UpdateGcSafePointResponse { header, new_safe_point: reply },
        })
    }

    /// The same for a keyspace with a state of its own. Replies with the GC safe point.
    pub(crate) fn raise_gc(
        &self,
        keyspace: u32,
        target: u64,
        time_ms: u64,
    ) -> Result<Change<u64>, PlacementError> {
        self.check_not_ahead(target, time_ms)?;
        let old = self.gc.safe_points(keyspace);
        let blocker = self.gc_blocker(keyspace, time_ms)?;
        let txn = self.gc.reachable_txn(keyspace, target, blocker.as_ref());
        let gc = old.gc.max(target.min(txn));
        assert!(old.gc <= gc && gc <= txn, "{old:?}, then {txn} and {gc}");
        let mut rows = RowChanges::default();
        self.gc.plan_advance(keyspace, SafePoints { txn, gc }, time_ms, &mut rows);
        if keyspace == NULL_KEYSPACE {
            self.plan_client_move(target, time_ms, &mut rows);
        }
        Ok(Change { rows, reply: gc })
    }

    /// UpdateServiceGCSafePoint: a service says which versions it still needs, for `ttl` seconds. A
    /// TTL of zero or less removes the service. A safe point below the current minimum comes too
    /// late and is not recorded. The answer tells the minimum over all live services.
    pub fn update_service_gc_safe_point(
        &self,
        request: &pdpb::UpdateServiceGcSafePointRequest,
        time_ms: u64,
    ) -> Result<Change<pdpb::UpdateServiceGcSafePointResponse>, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        self.update_service(NULL_KEYSPACE, request, time_ms)
    }

    /// The same for a keyspace with a state of its own.
    pub(crate) fn update_service(
        &self,
        keyspace: u32,
        request: &pdpb::UpdateServiceGcSafePointRequest,
        time_ms: u64,
    ) -> Result<Change<pdpb::UpdateServiceGcSafePointResponse>, PlacementError> {
        let Ok(service) = std::str::from_utf8(&request.service_id) else {
            return Err(PlacementError::invalid("the service's id is not UTF-8"));
        };
        match service {
            GC_WORKER => return self.update_gc_worker(keyspace, request, time_ms),
            NATIVE_BR if keyspace == NULL_KEYSPACE => {
                return Ok(self.update_backup(request, time_ms));
            }
            _ => {}
        }
        let mut rows = RowChanges::default();
        let txn = self.gc.safe_points(keyspace).txn;
        let lowest = self.gc.blocker(keyspace, time_ms);
        if request.ttl <= 0 {
            self.gc.plan_removal(keyspace, service, &mut rows);
        } else if request.safe_point >= txn {
            self.gc.check_room(keyspace, service, time_ms)?;
            let barrier = Barrier::new(request.safe_point, request.ttl, time_ms);
            self.gc.plan_barrier(keyspace, service, barrier, time_ms, &mut rows);
        }
        assert!(service != GC_WORKER, "it has no barrier");
        // The safe point itself is the minimum, but if a service is what holds it there, name it.
        let at_safe_point = lowest.filter(|(id, barrier)| barrier.ts == txn && *id != service);
        let holder = at_safe_point.map(|(id, barrier)| Blocker::Barrier(id, barrier));
        let reply = self.minimum(holder, txn, time_ms);
        Ok(Change { rows, reply })
    }

    /// The service of backups needs versions of all keyspaces, so its barrier is one for all.
    fn update_backup(
        &self,
        request: &pdpb::UpdateServiceGcSafePointRequest,
        time_ms: u64,
    ) -> Change<pdpb::UpdateServiceGcSafePointResponse> {
        let mut rows = RowChanges::default();
        let txn = self.gc.highest_txn_safe_point();
        let ends = request.ttl <= 0;
        // Earlier versions set a barrier of the null keyspace.
        let mut barriers = self.gc.barriers(NULL_KEYSPACE, time_ms);
        let has_earlier = barriers.any(|(id, _)| id == NATIVE_BR);
        if has_earlier && (ends || request.safe_point >= txn) {
            self.gc.plan_removal(NULL_KEYSPACE, NATIVE_BR, &mut rows);
        }
        if ends {
            self.gc.plan_global_removal(NATIVE_BR, &mut rows);
        } else if request.safe_point >= txn {
            let barrier = Barrier::new(request.safe_point, request.ttl, time_ms);
            self.gc.plan_global_barrier(NATIVE_BR, barrier, time_ms, &mut rows);
        }
        let reply = self.minimum(None, txn, time_ms);
        Change { rows, reply }
    }

    /// The service that runs GC: its safe point is the transaction safe point.
    fn update_gc_worker(
        &self,
        keyspace: u32,
        request: &pdpb::UpdateServiceGcSafePointRequest,
        time_ms: u64,
    ) -> Result<Change<pdpb::UpdateServiceGcSafePointResponse>, PlacementError> {
        if request.ttl != i64::MAX {
            let text = format!("the safe point of {GC_WORKER} cannot expire or be removed");
            return Err(PlacementError::invalid(text));
        }
        self.check_not_ahead(request.safe_point, time_ms)?;
        let old = self.gc.safe_points(keyspace);
        let blocker = self.gc_blocker(keyspace, time_ms)?;
        let txn = self.gc.reachable_txn(keyspace, request.safe_point, blocker.as_ref());
        let mut rows = RowChanges::default();
        let new = SafePoints { txn, gc: old.gc };
        self.gc.plan_advance(keyspace, new, time_ms, &mut rows);
        self.plan_saved_safe_point(keyspace, txn, &mut rows);
        if keyspace == NULL_KEYSPACE {
            self.plan_client_move(request.safe_point, time_ms, &mut rows);
        }
        assert!(txn >= old.txn, "{old:?}, then {txn}");
        let holder = blocker.filter(|blocker| blocker.ts() == txn);
        let reply = self.minimum(holder, txn, time_ms);
        Ok(Change { rows, reply })
    }

    /// Refuses a safe point in the future: it would block all reads and writes, and a safe point
    /// never goes back.
    pub(crate) fn check_not_ahead(
        &self,
        safe_point: u64,
        time_ms: u64,
    ) -> Result<(), PlacementError> {
        let present = self.tso.present(time_ms).0;
        if safe_point <= present {
            return Ok(());
        }
        let text = format!("a safe point at {safe_point} lies ahead of the present, {present}");
        Err(PlacementError::refused_as(ErrorType::InvalidValue, text))
    }

    pub(crate) fn minimum(
        &self,
        holder: Option<Blocker<'_>>,
        min_safe_point: u64,
        time_ms: u64,
    ) -> pdpb::UpdateServiceGcSafePointResponse {
        let (service, ttl) = holder
            .map_or_else(|| (GC_WORKER.to_owned(), i64::MAX), |holder| holder.service(time_ms));
        assert!(ttl > 0, "{service} has expired");
        pdpb::UpdateServiceGcSafePointResponse {
            header: Some(self.header()),
            service_id: service.into(),
            ttl,
            min_safe_point,
        }
    }
}
