//! Point plans that come in one message share what gets share: leases, a snapshot and a cursor.
//! Equal plans also share their executors.
//!
//! Only answers are given here. A plan that meets any obstacle goes alone, where it waits or is
//! told the cause.

use std::sync::Arc;

use base::{KeyRange, TimeStamp};
use coprocessor::Plans;
use node::local_store::ReadGuard;
use proto::coprocessor as wire;
use storage::engine::Snapshot;
use store::{ReadFrom, RequestHeader};
use txn::ApiVersion;
use txn::mvcc::{ReadOptions, Reader};

use super::limits::Thread;
use super::{Plan, answered, check_ranges, reads_few_keys, run};
use crate::request::{INLINE_BYTES_MAX, INLINE_MAX, Target};
use crate::txn::TxnService;
use crate::txn::reads::ReadKeys;

/// A request with its id.
pub(crate) type Asked = (u64, wire::Request);

/// A plan whose read is known to the scheduler.
struct Begun {
    plan: Plan,
    target: Target,
    read: ReadOptions,
    /// Region form.
    ranges: Vec<KeyRange>,
    /// The place of the region's guard.
    guard: usize,
}

impl TxnService {
    /// Whether a request is one for [`plans_together`](Self::plans_together).
    pub(crate) fn is_point_plan(request: &wire::Request) -> bool {
        request.tp == coprocessor::requests::SELECT
            && request.tasks.is_empty()
            && request.cache_if_match_version == 0
            && reads_few_keys(&request.ranges)
    }

    /// Answers the plans that a leader's lease covers and whose rows the cache has, and returns the
    /// others.
    pub(crate) fn plans_together(
        &self,
        mut requests: Vec<Asked>,
        mut answer: impl FnMut(u64, wire::Response),
    ) -> Vec<Asked> {
        let mut guards = Vec::new();
        let begun: Vec<_> =
            requests.iter().map(|(_, own)| self.begin_plan(own, &mut guards)).collect();
        if guards.is_empty() {
            return requests;
        }
        let snapshot: Arc<dyn Snapshot> = self.store().engine().snapshot();
        let holds: Vec<bool> = guards.iter().map(|(_, guard)| guard.check().is_ok()).collect();
        let in_memory = snapshot.in_memory();
        // Other connections wait meanwhile, so the plans have one time for all.
        let end = self.now() + INLINE_MAX;
        let is_long = || self.now() >= end;
        let meter = self.store().memory().answer();
        let room = |bytes| meter.reach(bytes);
        let reader = Reader::new(in_memory.as_deref().unwrap_or(&*snapshot), guards[0].1.region());
        let has_raw_keys = self.store().api_version() != ApiVersion::V2;
        let mut reader =
            reader.interrupted_by(&is_long).within(&room).beside_raw_keys(has_raw_keys);
        let mut plans = Plans::default();
        let mut bytes = 0;
        let mut begun = begun.into_iter();
        let mut started = self.now();
        requests.retain(|(id, _)| {
            let own = begun.next().flatten().filter(|own| holds[own.guard]);
            let Some(own) = own.filter(|_| bytes <= INLINE_BYTES_MAX && started < end) else {
                return true;
            };
            reader.jump_to(guards[own.guard].1.region());
            let response = self.run_begun(&own, &mut reader, &mut plans, &mut started);
            bytes += response.as_ref().map_or(0, |response| response.data.len());
            response.map(|response| answer(*id, response)).is_none()
        });
        requests
    }

    /// Does what must come before the snapshot.
    fn begin_plan(
        &self,
        request: &wire::Request,
        guards: &mut Vec<(RequestHeader, ReadGuard)>,
    ) -> Option<Begun> {
        let context = request.context.as_ref()?;
        let plan = self.plan(request, &request.ranges).ok()?;
        let target = self.read_target(context, TimeStamp(plan.start_ts)).ok()?;
        if target.from != ReadFrom::Leader || target.is_low {
            return None;
        }
        let read = self.requests().read_options(context, plan.start_ts);
        let ranges = self.region_ranges(&plan, context).ok()?;
        // During a flashback the timestamp matters; such a read goes alone.
        let header = RequestHeader { purpose: store::Purpose::Any, ..target.header };
        let guard = guards.iter().rposition(|(own, _)| *own == header).or_else(|| {
            guards.push((header, self.store().read(&header, ReadFrom::Leader).ok()?));
            Some(guards.len() - 1)
        })?;
        check_ranges(&ranges, guards[guard].1.region()).ok()?;
        self.begin_read(header.region_id, &read, &ReadKeys::Ranges(&ranges)).ok()?;
        Some(Begun { plan, target, read, ranges, guard })
    }

    /// Begins at `now`, and moves that on to its end.
    fn run_begun(
        &self,
        Begun { plan, target, read, ranges, .. }: &Begun,
        reader: &mut Reader<'_>,
        plans: &mut Plans,
        now: &mut base::Instant,
    ) -> Option<wire::Response> {
        let _charged = self.store().metering().stopwatch(target.account);
        let outcome = run(reader, read, plan, &Thread::Network, plans, None);
        let times = (std::mem::replace(now, self.now()), *now);
        let outcome = outcome.ok().filter(|outcome| outcome.answer.is_ok())?;
        self.check_safe_point(read, &ReadKeys::Ranges(ranges)).ok()?;
        self.store().metrics().txn_reads(1);
        self.count_plan(plan.tp, target, times, &outcome);
        Some(answered(outcome.answer.ok()?, outcome.seen, &plan.prefix, target, times))
    }
}
