//! Calls about garbage collection, in the three generations of PD's API: one safe point with
//! services that hold it back; the same by keyspace (`…V2`); states and barriers.

use base::TimeStamp;
use proto::pdpb::keyspace_scope::Keyspace;
use proto::pdpb::{
    self, gc_safe_point_v2, get_gc_safe_point_v2_request as get,
    update_gc_safe_point_v2_request as update, update_service_safe_point_v2_request as service,
};

use super::{Answer, Plan};
use crate::gc::life_time::LifeTime;
use crate::gc::{Gc, GcReport, GcRound, Scope, Service};
use crate::keyspaces::{DEFAULT_KEYSPACE_ID, NULL_KEYSPACE};
use crate::{Change, Placement, PlacementError, RowChanges};

impl Placement {
    pub(super) fn gc(&self) -> Gc<'_> {
        let Self { gc: states, cluster, config, etcd, keyspaces, tso, .. } = self;
        Gc { states, cluster, config, etcd, keyspaces, tso }
    }

    /// GetGCSafePoint.
    pub fn get_gc_safe_point(
        &self,
        request: &pdpb::GetGcSafePointRequest,
    ) -> Answer<pdpb::GetGcSafePointResponse> {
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
    ) -> Plan<pdpb::UpdateGcSafePointResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let Change { rows, reply } =
            self.gc().raise_gc(NULL_KEYSPACE, request.safe_point, time_ms)?;
        let header = Some(self.header());
        Ok(Change {
            rows,
            reply: pdpb::UpdateGcSafePointResponse { header, new_safe_point: reply },
        })
    }

    /// UpdateServiceGCSafePoint: a service says which versions it still needs, for `ttl` seconds. A
    /// TTL of zero or less removes the service. A safe point below the current minimum comes too
    /// late and is not recorded. The answer tells the minimum over all live services.
    pub fn update_service_gc_safe_point(
        &self,
        request: &pdpb::UpdateServiceGcSafePointRequest,
        time_ms: u64,
    ) -> Plan<pdpb::UpdateServiceGcSafePointResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let service = Service::new(&request.service_id, request.safe_point, request.ttl)?;
        let Change { rows, reply } = self.gc().update_service(NULL_KEYSPACE, &service, time_ms)?;
        let reply = pdpb::UpdateServiceGcSafePointResponse {
            header: Some(self.header()),
            service_id: reply.service.into(),
            ttl: reply.ttl,
            min_safe_point: reply.safe_point,
        };
        Ok(Change { rows, reply })
    }

    /// GetGCSafePointV2.
    pub fn get_gc_safe_point_v2(
        &self,
        request: &pdpb::GetGcSafePointV2Request,
        time_ms: u64,
    ) -> Answer<pdpb::GetGcSafePointV2Response> {
        let id = request.keyspace.map(|keyspace| match keyspace {
            get::Keyspace::KeyspaceId(id) => id,
            get::Keyspace::KeyspaceIdentity(identity) => identity.keyspace_id,
        });
        let safe_point = self.gc().safe_point_of(self.scope(request.header.as_ref(), id)?, time_ms);
        Ok(pdpb::GetGcSafePointV2Response { header: Some(self.header()), safe_point })
    }

    /// GetAllGCSafePointV2: of the enabled keyspaces. The revision is 0, as in PD: nothing watches.
    pub fn get_all_gc_safe_point_v2(
        &self,
        request: &pdpb::GetAllGcSafePointV2Request,
        time_ms: u64,
    ) -> Answer<pdpb::GetAllGcSafePointV2Response> {
        self.check_bootstrapped(request.header.as_ref())?;
        let all = self.keyspaces.enabled().map(|(id, has_own)| {
            let scope = if has_own { Scope::Own(id) } else { Scope::Shared(id) };
            let keyspace = Some(gc_safe_point_v2::Keyspace::KeyspaceId(id));
            pdpb::GcSafePointV2 { keyspace, gc_safe_point: self.gc().safe_point_of(scope, time_ms) }
        });
        let header = Some(self.header());
        Ok(pdpb::GetAllGcSafePointV2Response { header, gc_safe_points: all.collect(), revision: 0 })
    }

    /// UpdateGCSafePointV2: as far as barriers allow. A lower value is ignored.
    pub fn update_gc_safe_point_v2(
        &self,
        request: &pdpb::UpdateGcSafePointV2Request,
        time_ms: u64,
    ) -> Plan<pdpb::UpdateGcSafePointV2Response> {
        let id = request.keyspace.map(|keyspace| match keyspace {
            update::Keyspace::KeyspaceId(id) => id,
            update::Keyspace::KeyspaceIdentity(identity) => identity.keyspace_id,
        });
        let Change { rows, reply } = match self.scope(request.header.as_ref(), id)? {
            Scope::Own(id) => self.gc().raise_gc(id, request.safe_point, time_ms)?,
            Scope::Shared(id) => self.gc().raise_shared(id, request.safe_point, time_ms)?,
        };
        let header = Some(self.header());
        let reply = pdpb::UpdateGcSafePointV2Response { header, new_safe_point: reply };
        Ok(Change { rows, reply })
    }

    /// UpdateServiceSafePointV2: as UpdateServiceGCSafePoint.
    pub fn update_service_safe_point_v2(
        &self,
        request: &pdpb::UpdateServiceSafePointV2Request,
        time_ms: u64,
    ) -> Plan<pdpb::UpdateServiceSafePointV2Response> {
        let id = request.keyspace.map(|keyspace| match keyspace {
            service::Keyspace::KeyspaceId(id) => id,
            service::Keyspace::KeyspaceIdentity(identity) => identity.keyspace_id,
        });
        let scope = self.scope(request.header.as_ref(), id)?;
        let service = Service::new(&request.service_id, request.safe_point, request.ttl)?;
        let Change { rows, reply } = match scope {
            Scope::Own(id) => self.gc().update_service(id, &service, time_ms)?,
            Scope::Shared(id) => self.gc().update_shared_service(id, &service, time_ms)?,
        };
        let reply = pdpb::UpdateServiceSafePointV2Response {
            header: Some(self.header()),
            service_id: reply.service.into(),
            ttl: reply.ttl,
            min_safe_point: reply.safe_point,
        };
        Ok(Change { rows, reply })
    }

    /// Clients from before the `oneof` leave the id 0 out, so no id means `DEFAULT`.
    fn scope(&self, header: Option<&pdpb::RequestHeader>, id: Option<u32>) -> Answer<Scope> {
        self.check_bootstrapped(header)?;
        self.gc().scope(id.unwrap_or(DEFAULT_KEYSPACE_ID))
    }

    /// GetGCState: of the keyspace, or of the null keyspace if it has no state of its own.
    pub fn get_gc_state(
        &self,
        request: &pdpb::GetGcStateRequest,
        time_ms: u64,
    ) -> Answer<pdpb::GetGcStateResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let keyspace = self.gc().state_keyspace(scope_id(request.keyspace_scope.as_ref())?)?;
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
    ) -> Answer<pdpb::GetAllKeyspacesGcStatesResponse> {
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
    ) -> Plan<pdpb::AdvanceTxnSafePointResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let keyspace = self.gc().own_keyspace(scope_id(request.keyspace_scope.as_ref())?)?;
        let old = self.gc.safe_points(keyspace);
        let Change { rows, reply } = self.gc().advance_txn(keyspace, request.target, time_ms)?;
        let (txn, blocker_description) = reply;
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
    ) -> Plan<pdpb::AdvanceGcSafePointResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let keyspace = self.gc().own_keyspace(scope_id(request.keyspace_scope.as_ref())?)?;
        let old = self.gc.safe_points(keyspace);
        let rows = self.gc().advance_gc(keyspace, request.target)?;
        let reply = pdpb::AdvanceGcSafePointResponse {
            header: Some(self.header()),
            old_gc_safe_point: old.gc,
            new_gc_safe_point: request.target,
        };
        Ok(Change { rows, reply })
    }

    /// SetGCBarrier: new, or in place of the one with the same id.
    pub fn set_gc_barrier(
        &self,
        request: &pdpb::SetGcBarrierRequest,
        time_ms: u64,
    ) -> Plan<pdpb::SetGcBarrierResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let keyspace = self.gc().state_keyspace(scope_id(request.keyspace_scope.as_ref())?)?;
        let (id, ts, ttl_s) = (&request.barrier_id, request.barrier_ts, request.ttl_seconds);
        let Change { rows, reply: barrier } =
            self.gc().plan_barrier(Some(keyspace), id, ts, ttl_s, time_ms)?;
        let new_barrier_info = Some(barrier.to_wire(id, time_ms));
        let reply = pdpb::SetGcBarrierResponse { header: Some(self.header()), new_barrier_info };
        Ok(Change { rows, reply })
    }

    /// DeleteGCBarrier: the answer holds the barrier, if it was there.
    pub fn delete_gc_barrier(
        &self,
        request: &pdpb::DeleteGcBarrierRequest,
        time_ms: u64,
    ) -> Plan<pdpb::DeleteGcBarrierResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let keyspace = self.gc().state_keyspace(scope_id(request.keyspace_scope.as_ref())?)?;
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
    ) -> Plan<pdpb::SetGlobalGcBarrierResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let (id, ts, ttl_s) = (&request.barrier_id, request.barrier_ts, request.ttl_seconds);
        let Change { rows, reply: barrier } =
            self.gc().plan_barrier(None, id, ts, ttl_s, time_ms)?;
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
    ) -> Plan<pdpb::DeleteGlobalGcBarrierResponse> {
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

    /// Remembers that a client tries to move the cluster's safe point to `target`. A host writes
    /// this before the call itself: a refused call has no rows, and shows a collector too.
    pub fn note_collector(
        &self,
        header: Option<&pdpb::RequestHeader>,
        scope: Option<&pdpb::KeyspaceScope>,
        target: u64,
        time_ms: u64,
    ) -> Plan<()> {
        self.check_bootstrapped(header)?;
        let mut rows = RowChanges::default();
        if self.gc().own_keyspace(scope_id(scope)?)? == NULL_KEYSPACE {
            self.gc().plan_client_move(target, time_ms, &mut rows);
        }
        Ok(Change { rows, reply: () })
    }

    /// The names and values of the settings that say how long versions stay, as they are in effect.
    pub fn gc_settings(&self) -> [(&'static str, String); 2] {
        self.gc().settings()
    }

    /// The cluster's life time; `None` if the cluster was founded by an earlier release and no life
    /// time was chosen since: then nothing goes by itself.
    pub fn gc_life_time(&self) -> Option<LifeTime> {
        self.gc().life_time()
    }

    /// The round that is to be gone through now, if there is one.
    pub fn due_gc_round(&self, time_ms: u64) -> Answer<Option<GcRound>> {
        self.gc().due_round(time_ms)
    }

    /// Moves the safe points, now that all transactions below the round's have ended: as far as
    /// that is still right. Returns where the GC safe point is then; `None` if a collector has
    /// appeared, or nothing is to go any more.
    pub fn finish_gc_round(&self, round: &GcRound, time_ms: u64) -> Plan<Option<TimeStamp>> {
        self.gc().plan_round_end(round, time_ms)
    }

    /// How garbage collection stands.
    pub fn gc_report(&self, time_ms: u64) -> GcReport {
        self.gc().report(time_ms)
    }

    /// Why the placement driver begins no rounds; `None` if it does.
    pub fn why_no_gc_rounds(&self) -> Option<String> {
        self.gc().why_no_rounds()
    }
}

/// The keyspace that a scope names; none means the null keyspace.
fn scope_id(scope: Option<&pdpb::KeyspaceScope>) -> Answer<u32> {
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

fn scope_of(keyspace: u32) -> Option<pdpb::KeyspaceScope> {
    Some(pdpb::KeyspaceScope { keyspace: Some(Keyspace::KeyspaceId(keyspace)) })
}
