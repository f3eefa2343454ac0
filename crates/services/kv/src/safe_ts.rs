//! Moves the timestamps on up to which followers answer reads of the past.
//!
//! ```text
//!   placement ── timestamp ──> claims of all regions led here ── CheckLeader ──> their stores
//!                                   │                                               │
//!   what a quorum agrees to is safe <──────────── "I agree to these" ───────────────┘
//!                                     and is told with the next round's claims
//! ```
//!
//! Why that is enough is on the page of `store::SafeTimes`. A store that does not answer costs its
//! regions a round, not their safety.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::{Epoch, PeerId, RESOLVED_PLUGIN, Region, RegionId, StoreId, TimeStamp};
use futures_util::future::join_all;
use node::{PlacementLink, StoreHandle};
use placement::Placement;
use proto::calls::{StoreReply, StoreRequest};
use proto::{kvrpcpb, pdpb};
use runtime::Task;
use storage::engine::EngineError;
use store::{LeaderClaim, OpenClaim, RegionViews, SafePoint};
use txn::mvcc::oldest_locks;
use xxhash_rust::xxh3::xxh3_64;

use crate::old_locks::{OldLocks, Pushes, horizon};
use crate::txn::TxnService;

/// One try to get a timestamp.
const TIMESTAMP_BUDGET: Duration = Duration::from_secs(1);

/// A store must answer within this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Long enough for another store's round in which a third store is silent.
const ROUND_TIMEOUT: Duration = Duration::from_secs(3);

/// A round spends at most so long on old locks.
const PUSH_BUDGET: Duration = Duration::from_millis(500);

/// A slow client without heartbeats may still commit for so long after its locks have expired.
const DEAD_MS: u64 = 60_000;

/// Moves the safe timestamps on.
struct SafeTs {
    link: PlacementLink,
    txn: TxnService,
    interval: Duration,
}

/// The task that moves them on, once in `interval`.
pub fn task(link: PlacementLink, txn: TxnService, interval: Duration) -> Task {
    Box::pin(SafeTs { link, txn, interval }.run())
}

/// `RawCoprocessor` with the plug-in [`RESOLVED_PLUGIN`]: a round at once.
pub(crate) async fn answer(
    link: &PlacementLink,
    txn: &TxnService,
) -> kvrpcpb::RawCoprocessorResponse {
    let rounds = SafeTs { link: link.clone(), txn: txn.clone(), interval: Duration::ZERO };
    let data = rounds.round(true).await.map(|ts| ts.0.to_be_bytes().to_vec()).unwrap_or_default();
    kvrpcpb::RawCoprocessorResponse { data: data.into(), ..Default::default() }
}

/// The claims that each store is asked about, and the regions for which it agrees.
type Asked = BTreeMap<StoreId, Vec<kvrpcpb::LeaderInfo>>;
type Agreed = BTreeMap<StoreId, BTreeSet<u64>>;

impl SafeTs {
    /// Runs until it is aborted.
    async fn run(self) {
        let host = self.link.host();
        loop {
            let pause = host.runtime().sleep(self.interval);
            let asked = tokio::select! {
                biased;
                answered = host.resolved_wanted() => Some(answered),
                () = pause => None,
            };
            match &asked {
                Some(_) => self.gather().await,
                None => drop(self.round(false).await),
            }
        }
    }

    /// Returns the least safe timestamp of the regions led here. Only if a client has asked for it
    /// are transactions rolled back.
    async fn round(&self, is_asked_for: bool) -> Option<TimeStamp> {
        let store = self.link.host().store();
        let ts = self.link.min_ts(TIMESTAMP_BUDGET).await;
        let ts =
            ts.inspect_err(|error| tracing::debug!(%error, "no timestamp for reads of the past"));
        let ts = ts.ok()?;
        store.gc().state().tell_clock(store.runtime().unix_seconds());
        store.gc().state().tell_time(store.api_version(), ts);
        self.advance(ts, is_asked_for).await;
        let led = store
            .views()
            .all()
            .into_iter()
            .filter(|it| it.is_leader() && !it.region.id.is_system());
        Some(led.map(|view| store.views().safe_times().of(&view)).fold(ts, TimeStamp::min))
    }

    /// Has every store run a round, and tells the placement driver here the outcomes.
    async fn gather(&self) {
        let host = self.link.host();
        let live = |placement: &Placement| {
            placement.stores().filter(|it| !it.is_tombstone()).map(|it| it.meta.id).collect()
        };
        let stores: Vec<u64> = host.read(live).unwrap_or_default();
        let gather = |store_id| async move {
            let min_resolved_ts = match StoreId(store_id) {
                here if here == host.store().store_id() => self.round(true).await?.0,
                other => self.resolved_at(other).await?,
            };
            let header = self.link.header();
            let report = pdpb::ReportMinResolvedTsRequest { header, store_id, min_resolved_ts };
            host.update(|placement| placement.report_min_resolved_ts(&report)).ok().map(drop)
        };
        join_all(stores.into_iter().map(gather)).await;
    }

    async fn resolved_at(&self, store: StoreId) -> Option<u64> {
        let copr_name = RESOLVED_PLUGIN.to_owned();
        let request = kvrpcpb::RawCoprocessorRequest { copr_name, ..Default::default() };
        let request = StoreRequest::RawCoprocessor(request);
        match self.link.network().store(store, request, ROUND_TIMEOUT).await.ok()? {
            StoreReply::RawCoprocessor(reply) => {
                reply.data[..].try_into().ok().map(u64::from_be_bytes)
            }
            _ => None,
        }
    }

    async fn advance(&self, ts: TimeStamp, ends_expired: bool) {
        let old_locks = OldLocks::new(self.link.clone(), self.txn.clone());
        let Some(mut claims) = self.claims(ts, &old_locks).await else { return };
        let mut held: Vec<_> = claims.iter().filter(|(_, safe)| *safe < horizon(ts)).collect();
        if !held.is_empty() {
            // No region uses up the budget of every round.
            let first = xxh3_64(&ts.0.to_le_bytes()) % held.len() as u64;
            held.rotate_left(first as usize);
            let long_ago = TimeStamp::compose(ts.physical_ms().saturating_sub(DEAD_MS), 0);
            let expired_at = ends_expired.then_some(long_ago);
            let pushes = async {
                for (open, _) in held {
                    let region = open.region();
                    old_locks.pass(region, region.range.clone(), ts, expired_at).await;
                }
            };
            self.txn.runtime().timeout(PUSH_BUDGET, Box::pin(pushes)).await;
            claims = self.claims(ts, &old_locks).await.unwrap_or_default();
        }
        let mut asked = Asked::new();
        for (OpenClaim { claim, stores, .. }, _) in &claims {
            for store in stores {
                asked.entry(*store).or_default().push(claim_to_proto(claim));
            }
        }
        let agreed = self.ask(asked, ts).await;
        let views = self.link.host().store().views();
        for (claim, ts) in &claims {
            let agrees = |store: &&StoreId| {
                agreed.get(*store).is_some_and(|ids| ids.contains(&claim.claim.region_id.0))
            };
            let by = claim.stores.iter().filter(agrees).copied().collect();
            views.confirm_claim(claim, *ts, &by);
        }
    }

    async fn claims(
        &self,
        ts: TimeStamp,
        old_locks: &OldLocks,
    ) -> Option<Vec<(OpenClaim, TimeStamp)>> {
        let (txn, old_locks) = (self.txn.clone(), old_locks.clone());
        let claims = move || claim(txn.store(), &txn, ts, &old_locks.pushes());
        let claims = self.txn.runtime().block(claims).await?;
        claims
            .inspect_err(|error| tracing::warn!(%error, "nothing is safe for reads of the past"))
            .ok()
    }

    /// Asks all stores at once.
    async fn ask(&self, asked: Asked, ts: TimeStamp) -> Agreed {
        let asking = asked.into_iter().map(|(store, regions)| async move {
            let claims = kvrpcpb::CheckLeaderRequest { regions, ts: ts.0 };
            let asked = self.link.network().check_leaders(store, claims, ANSWER_TIMEOUT);
            Some((store, asked.await?.regions.into_iter().collect()))
        });
        join_all(asking.collect::<Vec<_>>()).await.into_iter().flatten().collect()
    }
}

/// The claims of the regions led here, each with `ts` lowered below the region's oldest lock. A
/// region without a safe timestamp makes no claim.
fn claim(
    store: &StoreHandle,
    txn: &TxnService,
    ts: TimeStamp,
    pushes: &Pushes,
) -> Result<Vec<(OpenClaim, TimeStamp)>, EngineError> {
    // The order matters: a lock that is no longer in memory is in the snapshot. Both steps come
    // after the timestamp was taken, which makes the timestamp safe.
    let ts = txn.close_up_to(ts);
    let snapshot = store.engine().snapshot();
    let claims = store.views().claims(&*snapshot)?;
    let regions: Vec<&Region> = claims.iter().map(|open| &**open.region()).collect();
    let locks = oldest_locks(&*snapshot, &regions, |start_ts| pushes.of(start_ts))?;
    let below = |oldest: TimeStamp| TimeStamp(oldest.0.saturating_sub(1));
    let lowered = locks.into_iter().map(|oldest| below(oldest).min(ts)).collect::<Vec<_>>();
    let claims = claims.into_iter().zip(lowered);
    Ok(claims.filter(|(_, ts)| ts.0 > 0).collect())
}

/// The answer to another store's claims.
pub fn check_leaders(
    views: &RegionViews,
    request: &kvrpcpb::CheckLeaderRequest,
) -> kvrpcpb::CheckLeaderResponse {
    let claims = request.regions.iter().map(claim_from_proto);
    let agreed = claims.filter(|claim| views.check_claim(claim));
    let regions = agreed.map(|claim| claim.region_id.0).collect();
    kvrpcpb::CheckLeaderResponse { regions, ts: request.ts }
}

/// A leader's claim as `CheckLeader` carries it.
pub fn claim_to_proto(claim: &LeaderClaim) -> kvrpcpb::LeaderInfo {
    let SafePoint { ts, applied } = claim.safe;
    kvrpcpb::LeaderInfo {
        region_id: claim.region_id.0,
        peer_id: claim.peer.0,
        term: claim.term,
        region_epoch: Some(proto::epoch_to_proto(claim.epoch)),
        read_state: Some(kvrpcpb::ReadState { applied_index: applied, safe_ts: ts.0 }),
    }
}

/// A claim without an epoch matches no region.
fn claim_from_proto(info: &kvrpcpb::LeaderInfo) -> LeaderClaim {
    let epoch = info.region_epoch.as_ref().map_or_else(Epoch::default, proto::epoch_from_proto);
    let read = info.read_state.unwrap_or_default();
    LeaderClaim {
        region_id: RegionId(info.region_id),
        peer: PeerId(info.peer_id),
        term: info.term,
        epoch,
        safe: SafePoint { ts: TimeStamp(read.safe_ts), applied: read.applied_index },
    }
}
