//! The newer GC API: states by keyspace, separate calls to advance the two safe points, and
//! barriers. `gc_state` explains these concepts.

use proto::pdpb;
use proto::pdpb::keyspace_scope::Keyspace;

use crate::gc_state::{Barrier, GC_WORKER, NULL_KEYSPACE, SafePoints};
use crate::{Change, Placement, PlacementError, RowChanges, keyspace};

impl Placement {
    /// GetGCState: of the keyspace, or of the null keyspace if it has no state of its own.
    pub fn get_gc_state(
        &self,
        request: &pdpb::GetGcStateRequest,
        time_ms: u64,
    ) -> Result<pdpb::GetGcStateResponse, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let keyspace = self.state_keyspace(request.keyspace_scope.as_ref())?;
        let global = request
            .include_global_gc_barriers
            .then(|| pdpb::GlobalGcBarriersInfo { barriers: self.global_barriers(time_ms) });
        Ok(pdpb::GetGcStateResponse {
            header: Some(self.header()),
            gc_state: Some(self.gc_state(keyspace, !request.exclude_gc_barriers, time_ms)),
            global_gc_barriers: global,
        })
    }

    /// GetAllKeyspacesGCStates: of the null keyspace and of all that are enabled. One without a
    /// state of its own says that alone, as in PD.
    ///
    /// A store asks what to collect, and names itself: it hears of those with a state of their own,
    /// also of disabled ones, whose data the null keyspace's safe point is not for.
    pub fn get_all_keyspaces_gc_states(
        &self,
        request: &pdpb::GetAllKeyspacesGcStatesRequest,
        time_ms: u64,
    ) -> Result<pdpb::GetAllKeyspacesGcStatesResponse, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let of_store = request.header.as_ref().is_some_and(|header| header.sender_id != 0);
        let keyspaces: Vec<(u32, bool)> = match of_store {
            true => self.keyspaces.with_own_gc().map(|id| (id, true)).collect(),
            false => self.keyspaces.enabled().collect(),
        };
        let with_barriers = !request.exclude_gc_barriers;
        let state = |(id, has_own): (u32, bool)| match has_own {
            true => self.gc_state(id, with_barriers, time_ms),
            false => pdpb::GcState { keyspace_scope: scope_of(id), ..Default::default() },
        };
        let null = self.gc_state(NULL_KEYSPACE, with_barriers, time_ms);
        let global_gc_barriers = if request.exclude_global_gc_barriers {
            Vec::new()
        } else {
            self.global_barriers(time_ms)
        };
        Ok(pdpb::GetAllKeyspacesGcStatesResponse {
            header: Some(self.header()),
            gc_states: keyspaces.into_iter().map(state).chain([null]).collect(),
            global_gc_barriers,
        })
    }

    /// AdvanceTxnSafePoint: as far as barriers and transactions let it. Going back is refused, and
    /// so is the future.
    pub fn advance_txn_safe_point(
        &self,
        request: &pdpb::AdvanceTxnSafePointRequest,
        time_ms: u64,
    ) -> Result<Change<pdpb::AdvanceTxnSafePointResponse>, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let keyspace = self.own_keyspace(request.keyspace_scope.as_ref())?;
        let old = self.gc.safe_points(keyspace);
        let target = request.target;
        if target < old.txn {
            let text = format!("the txn safe point cannot go back from {} to {target}", old.txn);
            return Err(coded("ErrDecreasingTxnSafePoint", &text));
        }
        self.check_not_ahead(target, time_ms)?;
        let blocker = self.gc_blocker(keyspace, time_ms)?;
        let txn = self.gc.reachable_txn(keyspace, target, blocker.as_ref());
        let mut rows = RowChanges::default();
        self.gc.plan_advance(keyspace, SafePoints { txn, gc: old.gc }, time_ms, &mut rows);
        self.plan_saved_safe_point(keyspace, txn, &mut rows);
        if keyspace == NULL_KEYSPACE {
            self.plan_client_move(target, time_ms, &mut rows);
        }
        assert!(old.txn <= txn && txn <= target, "{old:?} to {txn}, not beyond {target}");
        let blocker = blocker.filter(|_| txn < target);
        assert!(blocker.is_some() || txn == target, "nothing holds it back");
        let blocker_description = blocker.map_or_else(String::new, |it| it.describe(time_ms));
        let reply = pdpb::AdvanceTxnSafePointResponse {
            header: Some(self.header()),
            old_txn_safe_point: old.txn,
            new_txn_safe_point: txn,
            blocker_description,
        };
        Ok(Change { rows, reply })
    }

    /// AdvanceGCSafePoint: up to the transaction safe point. Going back, or beyond it, is refused.
    pub fn advance_gc_safe_point(
        &self,
        request: &pdpb::AdvanceGcSafePointRequest,
    ) -> Result<Change<pdpb::AdvanceGcSafePointResponse>, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let keyspace = self.own_keyspace(request.keyspace_scope.as_ref())?;
        let old = self.gc.safe_points(keyspace);
        let gc = request.target;
        if gc < old.gc || gc > old.txn {
            let code = match gc < old.gc {
                true => "ErrDecreasingGCSafePoint",
                false => "ErrGCSafePointExceedsTxnSafePoint",
            };
            let text = format!(
                "the GC safe point can go from {} up to the txn safe point {}, not to {gc}",
                old.gc, old.txn
            );
            return Err(coded(code, &text));
        }
        let mut rows = RowChanges::default();
        self.gc.plan_safe_points(keyspace, SafePoints { txn: old.txn, gc }, &mut rows);
        assert!(old.gc <= gc && gc <= old.txn, "checked above");
        let reply = pdpb::AdvanceGcSafePointResponse {
            header: Some(self.header()),
            old_gc_safe_point: old.gc,
            new_gc_safe_point: gc,
        };
        Ok(Change { rows, reply })
    }

    /// SetGCBarrier: new, or in place of the one with the same id.
    pub fn set_gc_barrier(
        &self,
        request: &pdpb::SetGcBarrierRequest,
        time_ms: u64,
    ) -> Result<Change<pdpb::SetGcBarrierResponse>, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let keyspace = self.state_keyspace(request.keyspace_scope.as_ref())?;
        let id = &request.barrier_id;
        let ts = request.barrier_ts;
        let ttl_s = request.ttl_seconds;
        check_barrier(id, ts, ttl_s)?;
        check_in_time(ts, self.gc.safe_points(keyspace).txn, "ErrGCBarrierTSBehindTxnSafePoint")?;
        self.gc.check_room(keyspace, id, time_ms)?;
        let barrier = Barrier::new(ts, ttl_s, time_ms);
        let mut rows = RowChanges::default();
        self.gc.plan_barrier(keyspace, id, barrier, time_ms, &mut rows);
        assert!(barrier.is_live(time_ms), "its TTL is above zero");
        let new_barrier_info = Some(barrier.to_wire(id, time_ms));
        let reply = pdpb::SetGcBarrierResponse { header: Some(self.header()), new_barrier_info };
        Ok(Change { rows, reply })
    }

    /// DeleteGCBarrier: the answer holds the barrier, if it was there.
    pub fn delete_gc_barrier(
        &self,
        request: &pdpb::DeleteGcBarrierRequest,
        time_ms: u64,
    ) -> Result<Change<pdpb::DeleteGcBarrierResponse>, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let keyspace = self.state_keyspace(request.keyspace_scope.as_ref())?;
        let id = &request.barrier_id;
        let mut rows = RowChanges::default();
        let deleted = self.gc.plan_removal(keyspace, id, &mut rows);
        let deleted_barrier_info = deleted.map(|barrier| barrier.to_wire(id, time_ms));
        let header = Some(self.header());
        let reply = pdpb::DeleteGcBarrierResponse { header, deleted_barrier_info };
        Ok(Change { rows, reply })
    }

    /// SetGlobalGCBarrier: a barrier for all keyspaces.
    pub fn set_global_gc_barrier(
        &self,
        request: &pdpb::SetGlobalGcBarrierRequest,
        time_ms: u64,
    ) -> Result<Change<pdpb::SetGlobalGcBarrierResponse>, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let id = &request.barrier_id;
        let ts = request.barrier_ts;
        let ttl_s = request.ttl_seconds;
        check_barrier(id, ts, ttl_s)?;
        let safe_point = self.gc.highest_txn_safe_point();
        check_in_time(ts, safe_point, "ErrGlobalGCBarrierTSBehindTxnSafePoint")?;
        if self.gc.global_barriers(time_ms).all(|(known, _)| known != id) {
            self.gc.check_new(id, time_ms)?;
        }
        let barrier = Barrier::new(ts, ttl_s, time_ms);
        let mut rows = RowChanges::default();
        self.gc.plan_global_barrier(id, barrier, time_ms, &mut rows);
        assert!(barrier.is_live(time_ms), "its TTL is above zero");
        let new_barrier_info = Some(barrier.to_global_wire(id, time_ms));
        let header = Some(self.header());
        let reply = pdpb::SetGlobalGcBarrierResponse { header, new_barrier_info };
        Ok(Change { rows, reply })
    }

    /// DeleteGlobalGCBarrier: the answer holds the barrier, if it was there.
    pub fn delete_global_gc_barrier(
        &self,
        request: &pdpb::DeleteGlobalGcBarrierRequest,
        time_ms: u64,
    ) -> Result<Change<pdpb::DeleteGlobalGcBarrierResponse>, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let id = &request.barrier_id;
        let mut rows = RowChanges::default();
        let deleted = self.gc.plan_global_removal(id, &mut rows);
        let deleted_barrier_info = deleted.map(|barrier| barrier.to_global_wire(id, time_ms));
        let header = Some(self.header());
        let reply = pdpb::DeleteGlobalGcBarrierResponse { header, deleted_barrier_info };
        Ok(Change { rows, reply })
    }

    fn gc_state(&self, keyspace: u32, with_barriers: bool, time_ms: u64) -> pdpb::GcState {
        let safe_points = self.gc.safe_points(keyspace);
        assert!(safe_points.gc <= safe_points.txn, "{safe_points:?}");
        let barriers = self.gc.barriers(keyspace, time_ms).filter(|_| with_barriers);
        pdpb::GcState {
            keyspace_scope: scope_of(keyspace),
            is_keyspace_level_gc: keyspace != NULL_KEYSPACE,
            txn_safe_point: safe_points.txn,
            gc_safe_point: safe_points.gc,
            gc_barriers: barriers.map(|(id, barrier)| barrier.to_wire(id, time_ms)).collect(),
        }
    }

    fn global_barriers(&self, time_ms: u64) -> Vec<pdpb::GlobalGcBarrierInfo> {
        let barriers = self.gc.global_barriers(time_ms);
        barriers.map(|(id, barrier)| barrier.to_global_wire(id, time_ms)).collect()
    }

    /// The keyspace whose state counts for the scope: its own or the null keyspace.
    pub(crate) fn state_keyspace(
        &self,
        scope: Option<&pdpb::KeyspaceScope>,
    ) -> Result<u32, PlacementError> {
        let id = scope_id(scope)?;
        if id == NULL_KEYSPACE {
            return Ok(id);
        }
        let has_own = self
            .keyspaces
            .has_own_gc(id)
            .ok_or_else(|| keyspace::not_found(format!("keyspace {id} not found")))?;
        Ok(if has_own { id } else { NULL_KEYSPACE })
    }

    /// The same for a call that moves safe points: the scope must have a state of its own.
    pub(crate) fn own_keyspace(
        &self,
        scope: Option<&pdpb::KeyspaceScope>,
    ) -> Result<u32, PlacementError> {
        let id = scope_id(scope)?;
        if self.state_keyspace(scope)? == id {
            return Ok(id);
        }
        let text = format!("keyspace {id} has no GC of its own; the null keyspace's moves it");
        Err(coded("ErrGCOnInvalidKeyspace", &text))
    }
}

/// The keyspace that a scope names; none means the null keyspace.
fn scope_id(scope: Option<&pdpb::KeyspaceScope>) -> Result<u32, PlacementError> {
    match scope.and_then(|scope| scope.keyspace) {
        None => Ok(NULL_KEYSPACE),
        Some(Keyspace::KeyspaceId(id)) => Ok(id),
        Some(Keyspace::KeyspaceIdentity(identity)) if identity.namespace_id == 0 => {
            Ok(identity.keyspace_id)
        }
        Some(Keyspace::KeyspaceIdentity(_)) => {
            Err(PlacementError::refused("this cluster has no namespaces"))
        }
    }
}

pub(crate) fn scope_of(keyspace: u32) -> Option<pdpb::KeyspaceScope> {
    Some(pdpb::KeyspaceScope { keyspace: Some(Keyspace::KeyspaceId(keyspace)) })
}

/// A refusal under PD's code for it: TiDB and TiCDC look for that in the text.
fn coded(code: &str, text: &str) -> PlacementError {
    PlacementError::refused(format!("[PD:gc:{code}]{text}"))
}

fn check_barrier(id: &str, ts: u64, ttl_s: i64) -> Result<(), PlacementError> {
    if id == GC_WORKER {
        return Err(coded("ErrReservedGCBarrierID", &format!("{id:?} cannot be a barrier's id")));
    }
    let text = if id.is_empty() {
        "a barrier needs an id".to_owned()
    } else if ts == 0 || ttl_s <= 0 {
        format!("a barrier at {ts} for {ttl_s} seconds makes no sense")
    } else {
        return Ok(());
    };
    Err(PlacementError::refused(format!("[PD:common:ErrInvalidArgument]{text}")))
}

fn check_in_time(ts: u64, safe_point: u64, code: &str) -> Result<(), PlacementError> {
    if ts >= safe_point {
        return Ok(());
    }
    let text = format!("a barrier at {ts} comes too late: the txn safe point is {safe_point}");
    Err(coded(code, &text))
}
