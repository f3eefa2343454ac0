//! The rules by which safe points advance and barriers are set.

use proto::pdpb::ErrorType;

use super::states::{Barrier, Blocker, GC_WORKER, SafePoints};
use super::{Gc, coded};
use crate::keyspaces::{self, NULL_KEYSPACE};
use crate::{Change, PlacementError, RowChanges};

impl Gc<'_> {
    /// The keyspace whose state counts for keyspace `id`: `id`, or the null keyspace.
    pub(crate) fn state_keyspace(&self, id: u32) -> Result<u32, PlacementError> {
        if id == NULL_KEYSPACE {
            return Ok(id);
        }
        let unknown = || keyspaces::not_found(format!("keyspace {id} not found"));
        Ok(if self.keyspaces.has_own_gc(id).ok_or_else(unknown)? { id } else { NULL_KEYSPACE })
    }

    /// The same for a call that moves safe points: the keyspace must have a state of its own.
    pub(crate) fn own_keyspace(&self, id: u32) -> Result<u32, PlacementError> {
        if self.state_keyspace(id)? == id {
            return Ok(id);
        }
        let text = format!("keyspace {id} has no GC of its own; the null keyspace's moves it");
        Err(coded("ErrGCOnInvalidKeyspace", &text))
    }

    /// Plans that the transaction safe point goes towards `target`, as far as barriers and
    /// transactions allow. Replies with the safe point, and with the obstacle if that is short.
    pub(crate) fn advance_txn(
        &self,
        keyspace: u32,
        target: u64,
        time_ms: u64,
    ) -> Result<Change<(u64, String)>, PlacementError> {
        let old = self.states.safe_points(keyspace).txn;
        if target < old {
            let text = format!("the txn safe point cannot go back from {old} to {target}");
            return Err(coded("ErrDecreasingTxnSafePoint", &text));
        }
        let Change { rows, reply: (txn, blocker) } = self.raise_txn(keyspace, target, time_ms)?;
        assert!(old <= txn && txn <= target, "{old} to {txn}, not beyond {target}");
        let blocker = blocker.filter(|_| txn < target);
        assert!(blocker.is_some() || txn == target, "nothing holds the safe point back");
        let obstacle = blocker.map_or_else(String::new, |blocker| blocker.describe(time_ms));
        Ok(Change { rows, reply: (txn, obstacle) })
    }

    /// The same, but a lower target is ignored. Replies with the lowest blocker, wherever that is.
    pub(super) fn raise_txn(
        &self,
        keyspace: u32,
        target: u64,
        time_ms: u64,
    ) -> Result<Change<(u64, Option<Blocker<'_>>)>, PlacementError> {
        self.check_not_ahead(target, time_ms)?;
        let old = self.states.safe_points(keyspace);
        let blocker = self.blocker(keyspace, time_ms)?;
        let txn = self.states.reachable_txn(keyspace, target, blocker.as_ref());
        let mut rows = RowChanges::default();
        self.states.plan_advance(keyspace, SafePoints { txn, gc: old.gc }, time_ms, &mut rows);
        self.plan_saved_safe_point(keyspace, txn, &mut rows);
        if keyspace == NULL_KEYSPACE {
            self.plan_client_move(target, time_ms, &mut rows);
        }
        Ok(Change { rows, reply: (txn, blocker) })
    }

    /// Plans that the GC safe point goes to `gc`: not back, nor beyond the transaction safe point.
    pub(crate) fn advance_gc(&self, keyspace: u32, gc: u64) -> Result<RowChanges, PlacementError> {
        let old = self.states.safe_points(keyspace);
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
        self.states.plan_safe_points(keyspace, SafePoints { txn: old.txn, gc }, &mut rows);
        Ok(rows)
    }

    /// Plans that both safe points go towards `target`, as far as barriers allow. A lower target is
    /// ignored. Replies with the GC safe point.
    pub(crate) fn raise_gc(
        &self,
        keyspace: u32,
        target: u64,
        time_ms: u64,
    ) -> Result<Change<u64>, PlacementError> {
        self.check_not_ahead(target, time_ms)?;
        let old = self.states.safe_points(keyspace);
        let blocker = self.blocker(keyspace, time_ms)?;
        let txn = self.states.reachable_txn(keyspace, target, blocker.as_ref());
        let gc = old.gc.max(target.min(txn));
        assert!(old.gc <= gc && gc <= txn, "{old:?}, then {txn} and {gc}");
        let mut rows = RowChanges::default();
        self.states.plan_advance(keyspace, SafePoints { txn, gc }, time_ms, &mut rows);
        if keyspace == NULL_KEYSPACE {
            self.plan_client_move(target, time_ms, &mut rows);
        }
        Ok(Change { rows, reply: gc })
    }

    /// Plans a barrier, new or in the place of the barrier with the same id. Without a `keyspace`
    /// the barrier holds for all keyspaces.
    pub(crate) fn plan_barrier(
        &self,
        keyspace: Option<u32>,
        id: &str,
        ts: u64,
        ttl_s: i64,
        time_ms: u64,
    ) -> Result<Change<Barrier>, PlacementError> {
        check_barrier(id, ts, ttl_s)?;
        let (states, barrier) = (self.states, Barrier::new(ts, ttl_s, time_ms));
        assert!(barrier.is_live(time_ms), "its TTL is above zero");
        let mut rows = RowChanges::default();
        if let Some(keyspace) = keyspace {
            check_in_time(
                ts,
                states.safe_points(keyspace).txn,
                "ErrGCBarrierTSBehindTxnSafePoint",
            )?;
            states.check_room(keyspace, id, time_ms)?;
            states.plan_barrier(keyspace, id, barrier, time_ms, &mut rows);
        } else {
            let safe_point = states.highest_txn_safe_point();
            check_in_time(ts, safe_point, "ErrGlobalGCBarrierTSBehindTxnSafePoint")?;
            if states.global_barriers(time_ms).all(|(known, _)| known != id) {
                states.check_new(id, time_ms)?;
            }
            states.plan_global_barrier(id, barrier, time_ms, &mut rows);
        }
        Ok(Change { rows, reply: barrier })
    }

    /// Refuses a safe point in the future: it would block all reads and writes, and a safe point
    /// never goes back.
    pub(super) fn check_not_ahead(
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
