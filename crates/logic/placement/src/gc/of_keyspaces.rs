//! The older GC API by keyspace (`…SafePointV2`), which PD's Go client uses when it is made for a
//! keyspace.
//!
//! A keyspace with a state of its own is treated as the older API treats the null keyspace. All
//! other keyspaces share the null keyspace's safe points, and one of them must not move these for
//! the rest. So each of their calls sets a barrier of the null keyspace, `SERVICE@keyspace-ID`:
//! rounds and collectors go as far as the keyspace allows, and no farther. The barrier of the
//! service `gc_worker` is the keyspace's safe point, and never expires.

use super::Gc;
use super::services::{Minimum, Service};
use super::states::{Barrier, Blocker, GC_WORKER};
use crate::keyspaces::NULL_KEYSPACE;
use crate::{Change, PlacementError, RowChanges};

/// The keyspace of a request.
#[derive(Clone, Copy)]
pub(crate) enum Scope {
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

impl Gc<'_> {
    pub(crate) fn scope(&self, id: u32) -> Result<Scope, PlacementError> {
        Ok(if self.state_keyspace(id)? == id { Scope::Own(id) } else { Scope::Shared(id) })
    }

    pub(crate) fn safe_point_of(&self, scope: Scope, time_ms: u64) -> u64 {
        match scope {
            Scope::Own(id) => self.states.safe_points(id).gc,
            Scope::Shared(id) => {
                let own = self.states.barrier(NULL_KEYSPACE, &barrier_id(GC_WORKER, id), time_ms);
                self.states.safe_points(NULL_KEYSPACE).gc.max(own.map_or(0, |barrier| barrier.ts))
            }
        }
    }

    /// Raises the barrier of a keyspace's collector. Replies with the keyspace's safe point.
    pub(crate) fn raise_shared(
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
        let ts = target.min(limit).max(known).max(self.states.safe_points(NULL_KEYSPACE).txn);
        assert!(ts >= known, "the safe point of keyspace {keyspace} goes back");
        let id = barrier_id(GC_WORKER, keyspace);
        self.states.check_room(NULL_KEYSPACE, &id, time_ms)?;
        let barrier = Barrier::new(ts, i64::MAX, time_ms);
        self.states.plan_barrier(NULL_KEYSPACE, &id, barrier, time_ms, &mut rows);
        Ok(Change { rows, reply: ts })
    }

    /// The lowest barrier of the shared state that is no keyspace's collector.
    fn lowest_service(&self, time_ms: u64) -> Option<(&str, Barrier)> {
        let all = self
            .states
            .barriers(NULL_KEYSPACE, time_ms)
            .chain(self.states.global_barriers(time_ms));
        all.filter(|(id, _)| !is_of_collector(id)).min_by_key(|(_, barrier)| barrier.ts)
    }

    pub(crate) fn update_shared_service(
        &self,
        keyspace: u32,
        request: &Service<'_>,
        time_ms: u64,
    ) -> Result<Change<Minimum>, PlacementError> {
        if request.id != GC_WORKER {
            let request = Service { id: &barrier_id(request.id, keyspace), ..*request };
            return self.update_service(NULL_KEYSPACE, &request, time_ms);
        }
        let Change { rows, reply } = self.raise_shared(keyspace, request.safe_point, time_ms)?;
        let holder = self.lowest_service(time_ms).filter(|(_, barrier)| barrier.ts == reply);
        let holder = holder.map(|(id, barrier)| Blocker::Barrier(id, barrier));
        Ok(Change { rows, reply: Minimum::of(holder, reply, time_ms) })
    }
}
