//! `Coprocessor`: plans that a database sends along with ranges of its rows. Crate `coprocessor`
//! evaluates a plan; this module supplies the rows, as of the plan's timestamp.
//!
//! A request may have tasks for other regions of this store: each is a request of its own. Plans
//! that read a few single keys begin on the caller's thread, those of a message `together`, and
//! move to the pool as soon as they need much time or memory (`limits`). Other plans run on the
//! pool.

#[cfg(test)]
mod figures;
mod limits;
mod neighbours;
mod pairs;
#[cfg(test)]
mod tests;
mod together;
mod turns;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::{Instant, KeyRange, Region, TimeStamp, codec};
use bytes::Bytes;
use coprocessor::{Answer, Plans, Surroundings};
use futures_util::future::{join, join_all};
use node::errors::{Refusal, deadline_exceeded};
use node::local_store::ReadGuard;
use node::memory::LARGE_BYTES;
use proto::coprocessor as wire;
use proto::kvrpcpb::{Context, ScanDetailV2};
use storage::keys;
use store::{Purpose, last_applied};
use tonic::Status;
use txn::mvcc::{Isolation, ReadOptions, Reader};
use txn::{NoRoom, TxnError};

use self::limits::{PlanLimits, Thread, weigh};
use self::neighbours::Neighbours;
use self::pairs::{Pairs, Reading};
pub(crate) use self::together::Asked;
pub(super) use self::turns::Turns;
use super::reads::{INLINE_KEYS_MAX, ReadKeys};
use super::source::Source;
use super::{TxnService, context_of, details};
use crate::request::Target;

/// A plan runs no longer, if its client does not say how long it waits.
const TIME_MAX: Duration = Duration::from_secs(60);

/// The answers to the tasks of a request have at most this part of the largest answer together.
const TASKS_PARTS: u64 = 4;

/// Bytes before the table's own key where a store has keyspaces: `x` and the keyspace.
const KEYSPACE_PREFIX: usize = 4;

/// A plan over ranges of a region.
#[derive(Clone)]
struct Plan {
    tp: i64,
    start_ts: u64,
    request: coprocessor::Request,
    /// The version of the data whose answer the client has kept; 0: no answer is kept yet.
    kept_version: Option<u64>,
    /// The common prefix of the plan's keys, before the table.
    prefix: Bytes,
    /// The ranges are a few single keys.
    is_little: bool,
    surroundings: Surroundings,
}

impl TxnService {
    /// `Coprocessor`.
    pub(crate) async fn coprocessor(
        &self,
        mut request: wire::Request,
    ) -> Result<wire::Response, Status> {
        self.store().metrics().txn_reads(1);
        let context = context_of(&mut request.context);
        let tasks = std::mem::take(&mut request.tasks);
        let room = &AtomicU64::new(self.store().memory().answer_max() / TASKS_PARTS);
        let others = tasks.into_iter().map(|task| {
            let region_epoch = task.region_epoch;
            let context = Context {
                region_id: task.region_id,
                region_epoch,
                peer: task.peer,
                ..context.clone()
            };
            let plan = self.plan(&request, &task.ranges);
            async move { (task.task_id, self.run_task(&context, plan, room).await) }
        });
        let kept_version = request.is_cache_enabled.then_some(request.cache_if_match_version);
        let main = self.plan(&request, &request.ranges);
        let main = main.map(|plan| Plan { kept_version, ..plan });
        let others = join_all(others.collect::<Vec<_>>());
        let (main, others) = join(self.run_plan(&context, main), others).await;
        let mut response = response(main)?;
        for (task_id, outcome) in others {
            let task = self::response(outcome)?;
            response.batch_responses.push(wire::StoreBatchTaskResponse {
                data: task.data,
                region_error: task.region_error,
                locked: task.locked,
                other_error: task.other_error,
                task_id,
                exec_details_v2: task.exec_details_v2,
                ..wire::StoreBatchTaskResponse::default()
            });
        }
        Ok(response)
    }

    /// Runs a task whose answer, if it fits into `room`, waits for the other tasks of its request.
    /// A client sends a task that was refused again, as a request of its own.
    async fn run_task(
        &self,
        context: &Context,
        plan: Result<Plan, String>,
        room: &AtomicU64,
    ) -> Result<wire::Response, Refusal> {
        let response = self.run_plan(context, plan).await?;
        let take = |left: u64| left.checked_sub(response.data.len() as u64);
        room.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take).map_err(|_| NoRoom::Busy)?;
        Ok(response)
    }

    async fn run_plan(
        &self,
        context: &Context,
        plan: Result<Plan, String>,
    ) -> Result<wire::Response, Refusal> {
        let plan = plan.map_err(Refusal::Text)?;
        let ts = TimeStamp(plan.start_ts);
        let mut target = self.read_target(context, ts)?;
        target.deadline = Some(target.deadline.unwrap_or(target.began + TIME_MAX));
        if plan.tp == coprocessor::requests::CHECKSUM {
            // Those who flash a region back look at its checksum meanwhile.
            target.header.purpose = Purpose::ReadAt(TimeStamp(0));
        }
        let mut read = self.requests().read_options(context, ts.0);
        let ranges = self.region_ranges(&plan, context)?;
        let guard = self.guard(&target, &mut read, &ReadKeys::Ranges(&ranges)).await?;
        check_ranges(&ranges, guard.region())?;
        let kept = read.clone();
        let started = self.now();
        let kind = plan.tp;
        // Looked up before the data are taken, which may be newer but not older.
        let version =
            plan.kept_version.and_then(|_| last_applied(guard.engine(), guard.region().id));
        if version.is_some() && version == plan.kept_version && !is_destroyed(&guard, &ranges) {
            return Ok(still_right(version.unwrap_or_default(), &target, (started, self.now())));
        }
        let prefix = plan.prefix.clone();
        let data = Source::new(&target, guard, BTreeMap::new())?;
        let outcome = self.run_on_fitting_thread(data, target, read, plan).await?;
        let times = (started, self.now());
        self.count_plan(kind, &target, times, &outcome);
        self.check_safe_point(&kept, &ReadKeys::Ranges(&ranges))?;
        let answer = match outcome.answer {
            Ok(answer) => answer,
            Err(refusal) => return failed(refusal, outcome.seen, &target, times),
        };
        let can_be_cached = version.is_some() && outcome.is_steady && answer.can_be_kept;
        let response = answered(answer, outcome.seen, &prefix, &target, times);
        let cache_last_version = version.unwrap_or_default();
        Ok(wire::Response { can_be_cached, cache_last_version, ..response })
    }

    /// Runs a plan on the caller's thread if that is enough, else on the pool.
    async fn run_on_fitting_thread(
        &self,
        data: Source,
        target: Target,
        read: ReadOptions,
        plan: Plan,
    ) -> Result<Outcome, Refusal> {
        let at_once = |reader: &mut Reader<'_>| {
            run(reader, &read, &plan, &Thread::Network, &mut Plans::default(), None)
        };
        if let Some(outcome) =
            (plan.is_little && !target.is_low).then(|| data.read_now(at_once)).flatten()
        {
            return outcome;
        }
        let turns = self.shared.turns.with_priority(target.priority);
        let pool = Thread::Pool(Some((turns, self.runtime().clone())));
        let service = self.clone();
        let later = move |reader: &mut Reader<'_>| {
            let neighbours = Neighbours { service: &service, target: &target, read: &read };
            run(reader, &read, &plan, &pool, &mut Plans::default(), Some(neighbours))
        };
        data.read_later(later).await
    }

    fn count_plan(&self, kind: i64, target: &Target, times: (Instant, Instant), outcome: &Outcome) {
        let answer = outcome.answer.as_ref().ok();
        let pairs = answer.map(|_| outcome.seen.processed_versions);
        self.store().metering().read(target.account, outcome.seen.processed_versions);
        self.store().metrics().plan(kind, target.began, times.0, times.1, pairs);
        self.store().metrics().steps(answer.map_or(&[][..], |answer| &answer.steps[..]));
    }

    /// The ranges of a plan in region form.
    fn region_ranges(&self, plan: &Plan, context: &Context) -> Result<Vec<KeyRange>, Refusal> {
        let whole = |range: &KeyRange| {
            let start = joined(&plan.prefix, &range.start);
            let end = joined(&plan.prefix, &range.end);
            self.requests().range(context, &start, &end)
        };
        Ok(plan.request.ranges.iter().map(whole).collect::<Result<_, _>>()?)
    }

    /// The plan of a request over these ranges. An error is a text for the client.
    fn plan(&self, request: &wire::Request, ranges: &[wire::KeyRange]) -> Result<Plan, String> {
        coprocessor::check_type(request.tp).map_err(|error| error.to_string())?;
        let is_little = reads_few_keys(ranges);
        if let Some(at) = ranges.iter().position(|r| !r.end.is_empty() && r.start >= r.end) {
            return Err(format!("range {} of a request does not end behind its start", at + 1));
        }
        let (prefix, ranges) =
            table_ranges(ranges).ok_or("a range of a request is not one of a table")?;
        let start_ts = match request.start_ts {
            // Decoded here, on the caller's thread and outside the budget.
            0 if weigh(request.tp, &request.data, LARGE_BYTES) > LARGE_BYTES => {
                return Err("a large plan needs its timestamp in the request".to_owned());
            }
            0 => coprocessor::start_ts(request.tp, &request.data),
            start_ts => start_ts,
        };
        let clock = self.runtime().wall_clock();
        let zone = self.runtime().time_zone();
        Ok(Plan {
            tp: request.tp,
            start_ts,
            request: coprocessor::Request {
                data: request.data.clone(),
                ranges,
                page: request.paging_size,
                page_bytes: request.paging_size_bytes,
                keys_max: Some(request.max_keys_read).filter(|keys| *keys > 0),
            },
            kept_version: None,
            prefix,
            is_little,
            surroundings: Surroundings { clock, zone, seed: clock() as u64 },
        })
    }
}

/// The common prefix of the ranges before their table, and the ranges without that prefix.
fn table_ranges(ranges: &[wire::KeyRange]) -> Option<(Bytes, Vec<KeyRange>)> {
    /// Bytes of `t` and the table's id.
    const TABLE: usize = 9;
    let has_prefix = ranges.iter().all(|range| range.start.first() == Some(&b'x'));
    let length = if has_prefix && !ranges.is_empty() { KEYSPACE_PREFIX } else { 0 };
    let prefix = ranges.first().and_then(|range| range.start.get(..length)).unwrap_or_default();
    let bound = |key: &Bytes| {
        let own = key.starts_with(prefix).then(|| key.slice(prefix.len()..));
        own.filter(|own| own.len() >= TABLE && own[0] == b't')
    };
    let own = |range: &wire::KeyRange| {
        Some(KeyRange { start: bound(&range.start)?, end: bound(&range.end)? })
    };
    Some((Bytes::copy_from_slice(prefix), ranges.iter().map(own).collect::<Option<_>>()?))
}

fn joined(prefix: &Bytes, key: &Bytes) -> Bytes {
    if prefix.is_empty() { key.clone() } else { [&prefix[..], key].concat().into() }
}

/// Rows beyond the region would be missing without a word. Clients look for these words, and then
/// ask anew where the regions are.
fn check_ranges(ranges: &[KeyRange], region: &Region) -> Result<(), Refusal> {
    // A border of a region need not be a key of transactions: then this one ends the region for
    // them.
    let last = || codec::encode_bytes(&codec::first_from(&region.range.end));
    let is_inside = |range: &KeyRange| {
        region.range.covers(range) || region.range.contains(&range.start) && range.end == last()
    };
    match ranges.iter().find(|range| !is_inside(range)) {
        None => Ok(()),
        Some(range) => {
            let text = format!("Request range exceeds bound, region {}: {range:?}", region.id);
            Err(Refusal::Text(text))
        }
    }
}

/// A destroyed range loses its rows without an entry of the log, so the version misses that.
fn is_destroyed(guard: &ReadGuard, ranges: &[KeyRange]) -> bool {
    let start = ranges.iter().map(|range| &range.start).min();
    let end = ranges.iter().map(|range| &range.end).max();
    start.zip(end).is_some_and(|(start, end)| {
        let span = KeyRange::new(start.clone(), end.clone());
        let (start, end) = keys::data_range(guard.region().id, &span);
        guard.store().gc().state().was_destroyed(&KeyRange::new(start, end))
    })
}

/// Whether the ranges are a few single keys, or look so: the plan knows whether an index is unique.
fn reads_few_keys(ranges: &[wire::KeyRange]) -> bool {
    let is_key = |wire::KeyRange { start, end }: &wire::KeyRange| {
        end.strip_suffix(&[0]) == Some(start) || coprocessor::is_prefix_range(start, end)
    };
    ranges.len() <= INLINE_KEYS_MAX && ranges.iter().all(is_key)
}

/// The result of a plan.
struct Outcome {
    answer: Result<Answer, Refusal>,
    seen: ScanDetailV2,
    /// There was no lock and no version above the read: later reads of the same data see the same.
    is_steady: bool,
}

/// Runs a plan. A plan that a lock or its deadline ends has an outcome too, as its reading counts.
/// After an error the caller may run it again.
fn run<'a>(
    reader: &mut Reader<'a>,
    read: &ReadOptions,
    plan: &Plan,
    thread: &Thread,
    plans: &mut Plans,
    neighbours: Option<Neighbours<'_>>,
) -> Result<Outcome, TxnError> {
    let limits = &PlanLimits::new(reader, thread, plan)?;
    let mut seen = ScanDetailV2::default();
    let attempt = |reader: &mut Reader<'a>, with_locks| {
        let mut pairs = Pairs::new(reader.rows(read, with_locks), plan, limits, neighbours);
        let Plan { tp, request, surroundings, .. } = plan;
        let answer = match *tp {
            coprocessor::requests::SELECT => {
                plans.select(request, &mut pairs, surroundings, limits)
            }
            tp => coprocessor::serve_within(tp, request, &mut pairs, surroundings, limits),
        };
        let reading = pairs.finish(&mut seen);
        limits.take_reason().map_or(Ok((answer, reading)), Err)
    };
    let (answer, is_steady) = match (mind_locks(reader, read, attempt), thread) {
        (Ok((answer, is_steady)), _) => {
            (answer.map_err(|error| Refusal::Text(error.to_string())), is_steady)
        }
        (Err(TxnError::Key(error)), _) => (Err((*error).into()), false),
        (Err(TxnError::Interrupted), Thread::Pool(_)) => {
            (Err(Refusal::Region(Box::new(deadline_exceeded()))), false)
        }
        (Err(error), _) => return Err(error),
    };
    Ok(Outcome { answer, seen, is_steady })
}

/// Locks in the ranges of a plan are looked for when it is known how far it read: one that is in
/// the way ends it, and for a value that is still in a lock it is run again. Returns the answer,
/// and whether it [is steady](Outcome::is_steady).
fn mind_locks<'a, T>(
    reader: &mut Reader<'a>,
    read: &ReadOptions,
    mut attempt: impl FnMut(&mut Reader<'a>, bool) -> Result<(T, Reading), TxnError>,
) -> Result<(T, bool), TxnError> {
    let with_locks = read.isolation == Isolation::RcCheckTs;
    let (answer, Reading { passed, meets_newer }) = attempt(reader, with_locks)?;
    if read.isolation != Isolation::Snapshot {
        return Ok((answer, false));
    }
    let mut is_steady = !meets_newer;
    for range in &passed {
        if reader.scan_locks(range, 1, |_, _| true)?.locks.is_empty() {
            continue;
        }
        is_steady = false;
        if reader.takes_from_locks(range, read)? {
            return Ok((attempt(reader, true)?.0, false));
        }
    }
    Ok((answer, is_steady))
}

fn answered(
    answer: Answer,
    seen: ScanDetailV2,
    prefix: &Bytes,
    target: &Target,
    times: (Instant, Instant),
) -> wire::Response {
    let range = answer.covered.map(|range| wire::KeyRange {
        start: joined(prefix, &range.start),
        end: joined(prefix, &range.end),
    });
    let details = details::of_read(target.began, times.0, times.1, seen);
    wire::Response {
        data: answer.data.into(),
        range,
        exec_details_v2: Some(details),
        ..wire::Response::default()
    }
}

/// A refusal with the figures of what the plan has read until then.
fn failed(
    refusal: Refusal,
    seen: ScanDetailV2,
    target: &Target,
    times: (Instant, Instant),
) -> Result<wire::Response, Refusal> {
    let exec_details_v2 = Some(details::of_read(target.began, times.0, times.1, seen));
    Ok(wire::Response { exec_details_v2, ..response(Err(refusal)).map_err(Refusal::Call)? })
}

/// The answer that the client has is that of today's data.
fn still_right(version: u64, target: &Target, times: (Instant, Instant)) -> wire::Response {
    wire::Response {
        is_cache_hit: true,
        cache_last_version: version,
        exec_details_v2: Some(details::of_read(
            target.began,
            times.0,
            times.1,
            ScanDetailV2::default(),
        )),
        ..wire::Response::default()
    }
}

/// The response to an outcome: a lock has a place of its own here.
fn response(outcome: Result<wire::Response, Refusal>) -> Result<wire::Response, Status> {
    let mut response = wire::Response::default();
    match outcome {
        Ok(response) => return Ok(response),
        Err(Refusal::Call(status)) => return Err(status),
        Err(Refusal::Region(error)) => response.region_error = Some(*error),
        Err(Refusal::Text(text)) => response.other_error = text,
        Err(Refusal::Key(error)) => match error.locked {
            Some(locked) => response.locked = Some(locked),
            // Clients look for the words "write conflict", and ask again with a newer timestamp.
            None if error.conflict.is_some() => response.other_error = error.retryable,
            None if !error.abort.is_empty() => response.other_error = error.abort,
            None => response.other_error = format!("{error:?}"),
        },
    }
    Ok(response)
}
