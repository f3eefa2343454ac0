//! The older GC API by keyspace (`…SafePointV2`), which PD's Go client uses when it is made for a
//! keyspace.
//!
//! A keyspace with a state of its own is treated as `gc_safe_point` treats the null keyspace. All
//! other keyspaces share the null keyspace's safe points, and one of them must not move these for
//! the rest. So each of their calls sets a barrier of the null keyspace, `SERVICE@keyspace-ID`:
//! rounds and collectors go as far as the keyspace allows, and no farther. The barrier of the
//! service `gc_worker` is the keyspace's safe point, and never expires.

use proto::pdpb::{
    self, gc_safe_point_v2, get_gc_safe_point_v2_request as get,
    update_gc_safe_point_v2_request as update, update_service_safe_point_v2_request as service,
};

use crate::gc_barrier::scope_of;
use crate::gc_state::{Barrier, Blocker, GC_WORKER, NULL_KEYSPACE};
use crate::{Change, DEFAULT_KEYSPACE_ID, Placement, PlacementError, RowChanges};

/// The keyspace of a request.
#[derive(Clone, Copy)]
enum Scope {
    /// The null keyspace, or a keyspace with a state of its own.
    Own(u32),
    Shared(u32),
}

fn barrier_id(service: &str, keyspace: u32) -> String {
    format!("{service}@keyspace-{keyspace}")
}

fn is_of_collector(id: &str) -> bool {
    id.strip_prefix(GC_WORKER).is_some_and(|rest| rest.starts_with("@keyspace-"))
}

impl Placement {
    /// GetGCSafePointV2.
    pub fn get_gc_safe_point_v2(
        &self,
        request: &pdpb::GetGcSafePointV2Request,
        time_ms: u64,
    ) -> Result<pdpb::GetGcSafePointV2Response, PlacementError> {
        let id = request.keyspace.map(|keyspace| match keyspace {
            get::Keyspace::KeyspaceId(id) => id,
            get::Keyspace::KeyspaceIdentity(identity) => identity.keyspace_id,
        });
        let safe_point = self.safe_point_of(self.scope(request.header.as_ref(), id)?, time_ms);
        Ok(pdpb::GetGcSafePointV2Response { header: Some(self.header()), safe_point })
    }

    /// GetAllGCSafePointV2: of the enabled keyspaces. The revision is 0, as in PD: nothing watches.
    pub fn get_all_gc_safe_point_v2(
        &self,
        request: &pdpb::GetAllGcSafePointV2Request,
        time_ms: u64,
    ) -> Result<pdpb::GetAllGcSafePointV2Response, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let all = self.keyspaces.enabled().map(|(id, has_own)| {
            let scope = if has_own { Scope::Own(id) } else { Scope::Shared(id) };
            let keyspace = Some(gc_safe_point_v2::Keyspace::KeyspaceId(id));
            pdpb::GcSafePointV2 { keyspace, gc_safe_point: self.safe_point_of(scope, time_ms) }
        });
        let header = Some(self.header());
        Ok(pdpb::GetAllGcSafePointV2Response { header, gc_safe_points: all.collect(), revision: 0 })
    }

    /// UpdateGCSafePointV2: as far as barriers allow. A lower value is ignored.
    pub fn update_gc_safe_point_v2(
        &self,
        request: &pdpb::UpdateGcSafePointV2Request,
        time_ms: u64,
    ) -> Result<Change<pdpb::UpdateGcSafePointV2Response>, PlacementError> {
        let id = request.keyspace.map(|keyspace| match keyspace {
            update::Keyspace::KeyspaceId(id) => id,
            update::Keyspace::KeyspaceIdentity(identity) => identity.keyspace_id,
        });
        let Change { rows, reply } = match self.scope(request.header.as_ref(), id)? {
            Scope::Own(id) => self.raise_gc(id, request.safe_point, time_ms)?,
            Scope::Shared(id) => self.raise_shared(id, request.safe_point, time_ms)?,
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
    ) -> Result<Change<pdpb::UpdateServiceSafePointV2Response>, PlacementError> {
        let id = request.keyspace.map(|keyspace| match keyspace {
            service::Keyspace::KeyspaceId(id) => id,
            service::Keyspace::KeyspaceIdentity(identity) => identity.keyspace_id,
        });
        let older = pdpb::UpdateServiceGcSafePointRequest {
            header: None,
            service_id: request.service_id.clone(),
            ttl: request.ttl,
            safe_point: request.safe_point,
        };
        let Change { rows, reply } = match self.scope(request.header.as_ref(), id)? {
            Scope::Own(id) => self.update_service(id, &older, time_ms)?,
            Scope::Shared(id) => self.update_shared_service(id, older, time_ms)?,
        };
        let pdpb::UpdateServiceGcSafePointResponse { header, service_id, ttl, min_safe_point } =
            reply;
        let reply =
            pdpb::UpdateServiceSafePointV2Response { header, service_id, ttl, min_safe_point };
        Ok(Change { rows, reply })
    }

    /// Clients from before the `oneof` leave the id 0 out, so no id means `DEFAULT`.
    fn scope(
        &self,
        header: Option<&pdpb::RequestHeader>,
        id: Option<u32>,
    ) -> Result<Scope, PlacementError> {
        self.check_bootstrapped(header)?;
        let id = id.unwrap_or(DEFAULT_KEYSPACE_ID);
        let has_own = self.state_keyspace(scope_of(id).as_ref())? == id;
        Ok(if has_own { Scope::Own(id) } else { Scope::Shared(id) })
    }

    fn safe_point_of(&self, scope: Scope, time_ms: u64) -> u64 {
        match scope {
            Scope::Own(id) => self.gc.safe_points(id).gc,
            Scope::Shared(id) => {
                let own = self.gc.barrier(NULL_KEYSPACE, &barrier_id(GC_WORKER, id), time_ms);
                self.gc.safe_points(NULL_KEYSPACE).gc.max(own.map_or(0, |barrier| barrier.ts))
            }
        }
    }

    /// Raises the barrier of a keyspace's collector. Replies with the keyspace's safe point.
    fn raise_shared(
        &self,
        keyspace: u32,
        target: u64,
        time_ms: u64,
    ) -> Result<Change<u64>, PlacementError> {
        self.check_not_ahead(target, time_ms)?;
        let mut rows = RowChanges::default();
        let known = self.safe_point_of(Scope::Shared(keyspace), time_ms);
        // A target of zero is a question.
        if target == 0 {
            return Ok(Change { rows, reply: known });
        }
        let limit = self.lowest_service(time_ms).map_or(u64::MAX, |(_, barrier)| barrier.ts);
        // A collector that comes late holds what is left.
        let ts = target.min(limit).max(known).max(self.gc.safe_points(NULL_KEYSPACE).txn);
        assert!(ts >= known, "the safe point of keyspace {keyspace} goes back");
        let id = barrier_id(GC_WORKER, keyspace);
        self.gc.check_room(NULL_KEYSPACE, &id, time_ms)?;
        let barrier = Barrier::new(ts, i64::MAX, time_ms);
        self.gc.plan_barrier(NULL_KEYSPACE, &id, barrier, time_ms, &mut rows);
        Ok(Change { rows, reply: ts })
    }

    /// The lowest barrier of the shared state that is no keyspace's collector.
    fn lowest_service(&self, time_ms: u64) -> Option<(&str, Barrier)> {
        let all = self.gc.barriers(NULL_KEYSPACE, time_ms).chain(self.gc.global_barriers(time_ms));
        all.filter(|(id, _)| !is_of_collector(id)).min_by_key(|(_, barrier)| barrier.ts)
    }

    fn update_shared_service(
        &self,
        keyspace: u32,
        mut request: pdpb::UpdateServiceGcSafePointRequest,
        time_ms: u64,
    ) -> Result<Change<pdpb::UpdateServiceGcSafePointResponse>, PlacementError> {
        let Ok(service) = std::str::from_utf8(&request.service_id) else {
            return Err(PlacementError::invalid("the service's id is not UTF-8"));
        };
        if service != GC_WORKER {
            request.service_id = barrier_id(service, keyspace).into();
            return self.update_service(NULL_KEYSPACE, &request, time_ms);
        }
        if request.ttl != i64::MAX {
            let text = format!("the safe point of {GC_WORKER} cannot expire or be removed");
            return Err(PlacementError::invalid(text));
        }
        let Change { rows, reply } = self.raise_shared(keyspace, request.safe_point, time_ms)?;
        let holder = self.lowest_service(time_ms).filter(|(_, barrier)| barrier.ts == reply);
        let holder = holder.map(|(id, barrier)| Blocker::Barrier(id, barrier));
        Ok(Change { rows, reply: self.minimum(holder, reply, time_ms) })
    }
}
