//! The state of garbage collection: safe points, and the barriers that hold them back.
//!
//! ```text
//!    versions    old ──────────────────────────────────────────────> new
//!                    GC safe point <= txn safe point <= every live barrier
//!    collected for good ──┘   reads refused ──┘   somebody still reads from here on
//! ```
//!
//! Invariants: both safe points only grow; the GC safe point never passes the transaction safe
//! point; the latter never passes a live barrier, and no barrier is set below it. Nor does it pass
//! the start of a transaction that a TiDB server tells (`keys`), unless it was there already.
//!
//! Keyspaces share the state of the null keyspace, unless their config asks for a separate state.
//! The older API speaks of "service safe points"; those are barriers of the null keyspace, and the
//! one named `gc_worker` is the transaction safe point itself, so that old and new callers respect
//! each other. `services` has that API.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::pdpb;

use crate::rows::{self, RowKey};
use crate::{PlacementError, RowChanges};

/// The service whose safe point is the transaction safe point.
pub const GC_WORKER: &str = "gc_worker";
/// The service of backups, whose safe point is a barrier for all keyspaces.
pub const NATIVE_BR: &str = "native_br";
/// A barrier with this end never expires.
const NEVER_MS: u64 = u64::MAX;

/// Live barriers and service safe points: each call about safe points looks at them all.
const BARRIERS_MAX: usize = 20_000;
/// Bytes of a barrier's id.
const ID_BYTES_MAX: usize = 1_024;

/// The two safe points of a keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SafePoints {
    /// Reads below it are refused.
    pub(crate) txn: u64,
    /// Versions below this timestamp may be collected if no reader can see them.
    pub(crate) gc: u64,
}

/// Holds the transaction safe point back while a client needs old versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Barrier {
    /// The safe point may reach it but not pass it.
    pub(crate) ts: u64,
    pub(crate) ends_at_ms: u64,
}

impl Barrier {
    /// A barrier that expires after `ttl_s` seconds; with the largest number, never.
    pub(crate) fn new(ts: u64, ttl_s: i64, time_ms: u64) -> Self {
        let ttl_s = u64::try_from(ttl_s).expect("callers refuse negative ones");
        assert!(ttl_s > 0, "a barrier that never was");
        let ends_at_ms = match ttl_s.checked_mul(1_000) {
            Some(ttl_ms) => time_ms.saturating_add(ttl_ms),
            None => NEVER_MS,
        };
        Self { ts, ends_at_ms }
    }

    pub(crate) fn is_live(&self, time_ms: u64) -> bool {
        self.ends_at_ms > time_ms
    }

    /// Whole seconds until it expires; the largest number if it never does.
    pub(crate) fn ttl_s(&self, time_ms: u64) -> i64 {
        if self.ends_at_ms == NEVER_MS {
            return i64::MAX;
        }
        let left_ms = self.ends_at_ms.saturating_sub(time_ms);
        i64::try_from(left_ms.div_ceil(1_000)).unwrap_or(i64::MAX)
    }

    /// The barrier as a protocol message.
    pub(crate) fn to_wire(self, id: &str, time_ms: u64) -> pdpb::GcBarrierInfo {
        let barrier_ts = self.ts;
        let ttl_seconds = self.ttl_s(time_ms);
        pdpb::GcBarrierInfo { barrier_id: id.to_owned(), barrier_ts, ttl_seconds }
    }

    /// The protocol message of a global barrier.
    pub(crate) fn to_global_wire(self, id: &str, time_ms: u64) -> pdpb::GlobalGcBarrierInfo {
        let barrier_ts = self.ts;
        let ttl_seconds = self.ttl_s(time_ms);
        pdpb::GlobalGcBarrierInfo { barrier_id: id.to_owned(), barrier_ts, ttl_seconds }
    }

    fn row(self) -> Bytes {
        assert!(self.ends_at_ms > 0, "a barrier that never was");
        rows::pair(self.ts, self.ends_at_ms)
    }
}

/// The safe points and barriers of all keyspaces.
#[derive(Debug, Default)]
pub(crate) struct GcStates {
    safe_points: BTreeMap<u32, SafePoints>,
    barriers: BTreeMap<(u32, String), Barrier>,
    /// The global barriers, which apply to every keyspace.
    global_barriers: BTreeMap<String, Barrier>,
    /// In clusters of earlier releases `None` until the first round.
    rounds: Option<RoundsRow>,
}

impl GcStates {
    pub(crate) fn apply_put(&mut self, row: &RowKey, value: &Bytes) -> Result<(), String> {
        let (first, second) = rows::read_pair(value)?;
        let barrier = Barrier { ts: first, ends_at_ms: second };
        match row {
            RowKey::GcState(keyspace) => {
                let old = self.safe_points(*keyspace);
                let new = SafePoints { txn: first, gc: second };
                if new.txn < old.txn || new.gc < old.gc || new.gc > new.txn {
                    return Err(format!("safe points go from {old:?} to {new:?}"));
                }
                self.safe_points.insert(*keyspace, new);
            }
            RowKey::GcBarrier(keyspace, id) => {
                self.barriers.insert((*keyspace, id.clone()), barrier);
            }
            RowKey::GlobalGcBarrier(id) => {
                self.global_barriers.insert(id.clone(), barrier);
            }
            RowKey::GcRounds => self.rounds = Some(RoundsRow::new(first, second)),
            _ => unreachable!("{row:?} is no row of this module"),
        }
        Ok(())
    }

    pub(crate) fn apply_delete(&mut self, row: &RowKey) {
        let removed = match row {
            RowKey::GcBarrier(keyspace, id) => self.barriers.remove(&(*keyspace, id.clone())),
            RowKey::GlobalGcBarrier(id) => self.global_barriers.remove(id),
            _ => unreachable!("{row:?} is no row that goes away"),
        };
        assert!(removed.is_some(), "{row:?} was not there");
    }

    pub(crate) fn safe_points(&self, keyspace: u32) -> SafePoints {
        self.safe_points.get(&keyspace).copied().unwrap_or_default()
    }

    pub(super) fn rounds(&self) -> Option<RoundsRow> {
        self.rounds
    }

    /// The highest transaction safe point of all keyspaces.
    pub(crate) fn highest_txn_safe_point(&self) -> u64 {
        self.safe_points.values().map(|points| points.txn).max().unwrap_or(0)
    }

    /// The live barriers of a keyspace by id, without the global ones.
    pub(crate) fn barriers(
        &self,
        keyspace: u32,
        time_ms: u64,
    ) -> impl Iterator<Item = (&str, Barrier)> {
        self.barriers
            .range((keyspace, String::new())..)
            .take_while(move |((of, _), _)| *of == keyspace)
            .map(|((_, id), barrier)| (id.as_str(), *barrier))
            .filter(move |(_, barrier)| barrier.is_live(time_ms))
    }

    /// A live barrier of a keyspace.
    pub(super) fn barrier(&self, keyspace: u32, id: &str, time_ms: u64) -> Option<Barrier> {
        let barrier = self.barriers.get(&(keyspace, id.to_owned()));
        barrier.copied().filter(|barrier| barrier.is_live(time_ms))
    }

    /// Checks that a barrier may be set. A barrier that exists can always be renewed.
    pub(super) fn check_room(
        &self,
        keyspace: u32,
        id: &str,
        time_ms: u64,
    ) -> Result<(), PlacementError> {
        self.barrier(keyspace, id, time_ms).map_or_else(|| self.check_new(id, time_ms), |_| Ok(()))
    }

    /// Checks that there is room for another barrier.
    pub(super) fn check_new(&self, id: &str, time_ms: u64) -> Result<(), PlacementError> {
        let all = self.barriers.values().chain(self.global_barriers.values());
        let text = if id.len() > ID_BYTES_MAX {
            format!("the id of a GC barrier has {} bytes: {ID_BYTES_MAX} can be", id.len())
        } else if all.filter(|barrier| barrier.is_live(time_ms)).count() >= BARRIERS_MAX {
            format!("there are {BARRIERS_MAX} GC barriers and service safe points: delete some")
        } else {
            return Ok(());
        };
        Err(PlacementError::refused(text))
    }

    /// The live barriers that hold for all keyspaces, by id.
    pub(crate) fn global_barriers(&self, time_ms: u64) -> impl Iterator<Item = (&str, Barrier)> {
        let all = self.global_barriers.iter().map(|(id, barrier)| (id.as_str(), *barrier));
        all.filter(move |(_, barrier)| barrier.is_live(time_ms))
    }

    /// The lowest live barrier that a keyspace's transaction safe point must not pass.
    pub(super) fn blocker(&self, keyspace: u32, time_ms: u64) -> Option<(&str, Barrier)> {
        let own = self.barriers(keyspace, time_ms);
        own.chain(self.global_barriers(time_ms)).min_by_key(|(_, barrier)| barrier.ts)
    }

    /// How far the transaction safe point can go towards `target` behind what holds it back: never
    /// back.
    pub(super) fn reachable_txn(
        &self,
        keyspace: u32,
        target: u64,
        blocker: Option<&Blocker<'_>>,
    ) -> u64 {
        let limit = blocker.map_or(u64::MAX, Blocker::ts);
        let reachable = self.safe_points(keyspace).txn.max(target.min(limit));
        assert!(reachable >= self.safe_points(keyspace).txn, "the safe point goes back");
        reachable
    }

    /// Plans that the transaction safe point advances as far as [`reachable_txn`] says, and that
    /// expired barriers go away: the next leader's time may be earlier, and would let one live that
    /// the safe point has passed.
    ///
    /// [`reachable_txn`]: Self::reachable_txn
    pub(super) fn plan_advance(
        &self,
        keyspace: u32,
        new: SafePoints,
        time_ms: u64,
        rows: &mut RowChanges,
    ) {
        if new.txn > self.safe_points(keyspace).txn {
            self.plan_expiry(time_ms, rows);
        }
        self.plan_safe_points(keyspace, new, rows);
    }

    pub(super) fn plan_safe_points(&self, keyspace: u32, new: SafePoints, rows: &mut RowChanges) {
        let old = self.safe_points(keyspace);
        assert!(new.txn >= old.txn && new.gc >= old.gc, "{old:?} would go back to {new:?}");
        assert!(new.gc <= new.txn, "{new:?}");
        if new != old {
            rows.put(&RowKey::GcState(keyspace), rows::pair(new.txn, new.gc));
        }
    }

    /// Plans a barrier, and that expired ones go away.
    pub(super) fn plan_barrier(
        &self,
        keyspace: u32,
        id: &str,
        barrier: Barrier,
        time_ms: u64,
        rows: &mut RowChanges,
    ) {
        assert!(barrier.ts >= self.safe_points(keyspace).txn, "a barrier below the safe point");
        self.plan_expiry(time_ms, rows);
        rows.put(&RowKey::GcBarrier(keyspace, id.to_owned()), barrier.row());
    }

    /// Plans a barrier for all keyspaces, and that expired ones go away.
    pub(super) fn plan_global_barrier(
        &self,
        id: &str,
        barrier: Barrier,
        time_ms: u64,
        rows: &mut RowChanges,
    ) {
        assert!(barrier.ts >= self.highest_txn_safe_point(), "a barrier below a safe point");
        self.plan_expiry(time_ms, rows);
        rows.put(&RowKey::GlobalGcBarrier(id.to_owned()), barrier.row());
    }

    /// Plans that a barrier goes away; returns it if it was there.
    pub(crate) fn plan_removal(
        &self,
        keyspace: u32,
        id: &str,
        rows: &mut RowChanges,
    ) -> Option<Barrier> {
        let barrier = *self.barriers.get(&(keyspace, id.to_owned()))?;
        rows.delete(&RowKey::GcBarrier(keyspace, id.to_owned()));
        Some(barrier)
    }

    /// Plans the removal of a global barrier; returns the barrier if it existed.
    pub(crate) fn plan_global_removal(&self, id: &str, rows: &mut RowChanges) -> Option<Barrier> {
        let barrier = *self.global_barriers.get(id)?;
        rows.delete(&RowKey::GlobalGcBarrier(id.to_owned()));
        Some(barrier)
    }

    fn plan_expiry(&self, time_ms: u64, rows: &mut RowChanges) {
        for ((keyspace, id), barrier) in &self.barriers {
            if !barrier.is_live(time_ms) {
                rows.delete(&RowKey::GcBarrier(*keyspace, id.clone()));
            }
        }
        for (id, barrier) in &self.global_barriers {
            if !barrier.is_live(time_ms) {
                rows.delete(&RowKey::GlobalGcBarrier(id.clone()));
            }
        }
    }
}

/// A limit that a transaction safe point must not pass.
pub(super) enum Blocker<'a> {
    /// A barrier of the keyspace or of all.
    Barrier(&'a str, Barrier),
    /// The oldest transaction of a TiDB server.
    Transaction(String, u64),
}

impl Blocker<'_> {
    pub(crate) fn ts(&self) -> u64 {
        match self {
            Self::Barrier(_, barrier) => barrier.ts,
            Self::Transaction(_, start_ts) => *start_ts,
        }
    }

    /// The service that the older API names for it, and the service's time to live.
    pub(crate) fn service(&self, time_ms: u64) -> (String, i64) {
        match self {
            Self::Barrier(id, barrier) => ((*id).to_owned(), barrier.ttl_s(time_ms)),
            Self::Transaction(server, _) => (format!("tidb_min_start_ts_{server}"), i64::MAX),
        }
    }

    /// For people.
    pub(crate) fn describe(&self, time_ms: u64) -> String {
        match self {
            Self::Barrier(id, barrier) => {
                let ttl_s = barrier.ttl_s(time_ms);
                format!("GC barrier {id:?} at {}, for another {ttl_s} s", barrier.ts)
            }
            Self::Transaction(server, start_ts) => {
                format!("a transaction of TiDB server {server:?}, which began at {start_ts}")
            }
        }
    }
}

/// The row about rounds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RoundsRow {
    /// The life time where no store tells one; zero: nothing goes.
    pub(crate) default_ms: u64,
    /// When a client last moved a safe point, in ms since 1970; zero: never.
    pub(crate) client_at_ms: u64,
}

impl RoundsRow {
    pub(crate) fn new(default_ms: u64, client_at_ms: u64) -> Self {
        Self { default_ms, client_at_ms }
    }

    pub(crate) fn plan(self, rows: &mut RowChanges) {
        rows.put(&RowKey::GcRounds, rows::pair(self.default_ms, self.client_at_ms));
    }
}
