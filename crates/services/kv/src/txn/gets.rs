//! Gets at a timestamp.
//!
//! ```text
//!   get ── leave to read ── snapshot ── in memory? ── yes ───────────────────────────► answer
//!                                            └─ no ── some together, on the pool ──► answers
//! ```
//!
//! Gets that come together share a snapshot and a cursor, whatever their regions: in a large store
//! each get of a message is for another region.
//!
//! The thread that took a request carries connections, raft's too, so it never waits for the disk.

use std::ops::Range;
use std::sync::Arc;

use base::{Instant, TimeStamp};
use node::errors::{self, Refusal, to_response, txn_refusal};
use node::local_store::ReadGuard;
use node::memory::AnswerMeter;
use proto::kvrpcpb::{self, ScanDetailV2};
use storage::engine::{EngineErrorKind, Snapshot};
use store::{Purpose, ReadFrom, ReadRefusal, RegionError, RequestHeader};
use tonic::Status;
use txn::TxnError;
use txn::concurrency::ReadRefused;
use txn::mvcc::{Key, ReadOptions, Reader};

use super::reads::ReadKeys;
use super::{TxnService, context_of, details};
use crate::read_pool::read_in_turn;
use crate::request::{INLINE_BYTES_MAX, Target};

/// One key to read.
pub(crate) struct Point {
    target: Target,
    read: ReadOptions,
    key: Key,
    need_commit_ts: bool,
    /// The client asks for details.
    wants_details: bool,
}

impl Point {
    /// The region, whatever the timestamp: points with the same header share a guard.
    fn header(&self) -> RequestHeader {
        RequestHeader { purpose: Purpose::Any, ..self.target.header }
    }

    /// Begins at `now`, and moves that on to its end. Says how it went if that is asked for or
    /// worth it.
    fn get(
        &self,
        reader: &mut Reader<'_>,
        guard: &ReadGuard,
        now: &mut Instant,
    ) -> Result<kvrpcpb::GetResponse, TxnError> {
        let metering = guard.store().metering();
        let _charged = metering.stopwatch(self.target.account);
        let found = reader.get(&self.key, &self.read)?;
        metering.read(self.target.account, 1);
        let mut seen =
            ScanDetailV2 { total_versions: reader.take_seen(), ..ScanDetailV2::default() };
        let mut response =
            kvrpcpb::GetResponse { not_found: found.is_none(), ..Default::default() };
        if let Some(found) = found {
            let bytes = self.key.data().len() + found.value.len();
            guard.view().traffic.read(self.key.region_slice(), bytes);
            (seen.processed_versions, seen.processed_versions_size) = (1, bytes as u64);
            response.commit_ts = if self.need_commit_ts { found.commit_ts.0 } else { 0 };
            response.value = found.value;
        }
        let started = std::mem::replace(now, guard.store().runtime().now());
        if self.wants_details || now.since(self.target.began) >= details::WORTH_TELLING {
            let details = details::of_read(self.target.began, started, *now, seen);
            response.exec_details_v2 = Some(details);
        }
        Ok(response)
    }

    /// A value counts only if the safe point is still below the read's timestamp: else versions
    /// that the read needed may be gone.
    fn response(
        &self,
        guard: &ReadGuard,
        found: Result<kvrpcpb::GetResponse, TxnError>,
    ) -> Result<kvrpcpb::GetResponse, Status> {
        let found = found.map_err(|error| txn_refusal(error, guard.region()));
        let in_time = guard.store().gc().check(&self.key, self.read.ts);
        to_response(found.and_then(|found| in_time.map(|()| found)))
    }
}

/// Takes the answer to the get with a request id.
pub(crate) trait Answers: FnMut(u64, Result<kvrpcpb::GetResponse, Status>) {}

impl<F: FnMut(u64, Result<kvrpcpb::GetResponse, Status>)> Answers for F {}

/// The unanswered gets of one region, with their request ids.
struct RegionGets {
    guard: ReadGuard,
    points: Vec<(u64, Point)>,
    /// Refused by the scheduler, which counts only if the guard still holds afterwards.
    refused: Vec<(u64, Refusal)>,
}

impl RegionGets {
    fn new(guard: ReadGuard, points: Vec<(u64, Point)>) -> Self {
        Self { guard, points, refused: Vec::new() }
    }

    /// Checks the guard once the snapshot is taken; later changes of the region do not matter.
    /// Answers the refused gets, and returns whether the others may read.
    fn confirm(&mut self, answer: &mut impl Answers) -> bool {
        let refused = self.refused.drain(..);
        let Err(error) = self.guard.check() else {
            refused.for_each(|(id, refusal)| answer(id, errors::refuse(refusal)));
            return true;
        };
        for id in self.points.iter().map(|(id, _)| *id).chain(refused.map(|(id, _)| id)) {
            answer(id, errors::refuse(error.clone().into()));
        }
        false
    }

    fn leave_unanswered(self, snapshot: &Arc<dyn Snapshot>, rest: &mut Unanswered) {
        for (id, mut point) in self.points {
            if point.target.may_join_group(self.guard.store()) {
                point.target = point.target.for_group();
                let guard = self.guard.clone();
                rest.missed.push((id, Missed { guard, snapshot: snapshot.clone(), point }));
            } else {
                rest.alone.push((id, point));
            }
        }
    }
}

/// Answers the gets that the cache can answer at once, and leaves the others in `regions`.
fn get_in_memory(snapshot: &dyn Snapshot, regions: &mut [RegionGets], mut answer: impl Answers) {
    let in_memory = snapshot.in_memory();
    let snapshot = in_memory.as_deref().unwrap_or(snapshot);
    let mut reader = None;
    let mut bytes = 0;
    for RegionGets { guard, points, .. } in regions {
        let guard: &ReadGuard = guard;
        let reader = reader.get_or_insert_with(|| Reader::new(snapshot, guard.region()));
        reader.jump_to(guard.region());
        let mut now = guard.store().runtime().now();
        points.retain(|(id, point)| {
            if bytes > INLINE_BYTES_MAX {
                return true;
            }
            let found = point.get(reader, guard, &mut now);
            let own = found.as_ref().map_or(0, |found| found.value.len());
            bytes += own;
            let is_left = match &found {
                Err(TxnError::Engine(error)) => error.kind == EngineErrorKind::Uncached,
                _ => !guard.store().memory().has_room_for(own),
            };
            if !is_left {
                answer(*id, point.response(guard, found));
            }
            is_left
        });
    }
}

/// A get that may have to read files.
pub(crate) struct Missed {
    guard: ReadGuard,
    /// Taken while the guard held.
    snapshot: Arc<dyn Snapshot>,
    point: Point,
}

impl Missed {
    /// Whether both gets can share a reader.
    fn reads_like(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.snapshot, &other.snapshot)
            && Arc::ptr_eq(self.guard.region(), other.guard.region())
            && self.point.target.fills_cache == other.point.target.fills_cache
    }
}

/// Answers gets, if need be from files.
fn get_from_files(
    gets: &[Missed],
    meter: &AnswerMeter,
) -> Result<Vec<Result<kvrpcpb::GetResponse, Status>>, Refusal> {
    let mut bytes = 0;
    let mut answers = Vec::with_capacity(gets.len());
    for together in gets.chunk_by(Missed::reads_like) {
        let Missed { guard, snapshot, point: first } = &together[0];
        let reader = Reader::new(&**snapshot, guard.region());
        let mut reader = reader.filling_cache(first.target.fills_cache);
        let mut now = guard.store().runtime().now();
        for Missed { point, .. } in together {
            let found = point.get(&mut reader, guard, &mut now);
            bytes += found.as_ref().map_or(0, |found| found.value.len());
            meter.reach(bytes)?;
            answers.push(point.response(guard, found));
        }
    }
    Ok(answers)
}

/// Gets that came together and are not answered yet.
#[derive(Default)]
pub(crate) struct Unanswered {
    /// To be asked for by [`TxnService::get_later`], each by itself.
    pub(crate) alone: Vec<(u64, Point)>,
    /// To be asked for by [`TxnService::gets_from_disk`], some at a time.
    pub(crate) missed: Vec<(u64, Missed)>,
}

impl TxnService {
    /// `KvGet`.
    pub(crate) async fn get(
        &self,
        request: kvrpcpb::GetRequest,
    ) -> Result<kvrpcpb::GetResponse, Status> {
        self.store().metrics().txn_reads(1);
        match self.point(request) {
            Ok(point) => self.get_later(point).await,
            Err(refusal) => errors::refuse(refusal),
        }
    }

    fn point(&self, mut request: kvrpcpb::GetRequest) -> Result<Point, Refusal> {
        let context = context_of(&mut request.context);
        Ok(Point {
            target: self.read_target(&context, TimeStamp(request.version))?,
            read: self.read_options(&context, request.version, request.need_commit_ts),
            key: self.requests().key(&context, request.key)?,
            need_commit_ts: request.need_commit_ts,
            wants_details: context.record_time_stat || context.record_scan_stat,
        })
    }

    /// The answer to a get that waits if it has to.
    pub(crate) async fn get_later(&self, mut point: Point) -> Result<kvrpcpb::GetResponse, Status> {
        point.wants_details = true;
        let wanted = ReadKeys::Keys(std::slice::from_ref(&point.key));
        let guard = match self.guard(&point.target, &mut point.read, &wanted).await {
            Ok(guard) => guard,
            Err(refusal) => return errors::refuse(refusal),
        };
        let snapshot = guard.snapshot();
        if let Err(error) = guard.check() {
            return errors::refuse(error.into());
        }
        let mut found = None;
        let mut region = [RegionGets::new(guard, vec![(0, point)])];
        get_in_memory(&*snapshot, &mut region, |_, answer| found = Some(answer));
        if let Some(answer) = found {
            return answer;
        }
        let [RegionGets { guard, mut points, .. }] = region;
        let (_, point) = points.remove(0);
        self.gets_from_disk(vec![Missed { guard, snapshot, point }]).await.remove(0)
    }

    /// The answers to gets that memory did not answer, in order, read on a single thread.
    pub(crate) async fn gets_from_disk(
        &self,
        gets: Vec<Missed>,
    ) -> Vec<Result<kvrpcpb::GetResponse, Status>> {
        let gets = Arc::new(gets);
        let read = |part: Range<usize>| {
            let gets = gets.clone();
            async move {
                let priority = gets[part.clone()].iter().map(|get| get.point.target.priority).max();
                let priority = priority.unwrap_or_default();
                let target = Target { priority, ..gets[part.start].point.target };
                let read = move |meter: &AnswerMeter| get_from_files(&gets[part.clone()], meter);
                read_in_turn(self.store(), &target, read).await
            }
        };
        if let Ok(answers) = read(0..gets.len()).await {
            return answers;
        }
        // The values may be too large together: each get has its own result.
        let mut answers = Vec::with_capacity(gets.len());
        for at in 0..gets.len() {
            let alone = read(at..at + 1).await;
            answers.extend(alone.unwrap_or_else(|refusal| vec![errors::refuse(refusal)]));
        }
        answers
    }

    /// Answers gets that came together, as far as a leader's lease covers them and memory has what
    /// they read. Without `tries_cache` every get counts as a miss.
    pub(crate) fn get_together(
        &self,
        requests: Vec<(u64, kvrpcpb::GetRequest)>,
        tries_cache: bool,
        mut answer: impl Answers,
    ) -> Unanswered {
        self.store().metrics().txn_reads(requests.len() as u64);
        let mut points = Vec::with_capacity(requests.len());
        let mut rest = Unanswered::default();
        for (id, request) in requests {
            match self.point(request) {
                Ok(point) if self.is_plain(&point) => points.push((id, point)),
                Ok(point) => rest.alone.push((id, point)),
                Err(refusal) => answer(id, errors::refuse(refusal)),
            }
        }
        let mut regions = self.permit(points, &mut rest, &mut answer);
        if regions.is_empty() {
            return rest;
        }
        self.begin_reads(&mut regions, &mut rest);
        let snapshot = self.store().engine().snapshot();
        regions.retain_mut(|gets| gets.confirm(&mut answer));
        if tries_cache {
            get_in_memory(&*snapshot, &mut regions, answer);
        }
        regions.into_iter().for_each(|gets| gets.leave_unanswered(&snapshot, &mut rest));
        rest
    }

    fn is_plain(&self, point: &Point) -> bool {
        point.target.from == ReadFrom::Leader
            && !self.store().views().is_awaiting_leader(point.target.header.region_id)
    }

    /// Sorts gets by region, and keeps those that a leader's lease covers.
    fn permit(
        &self,
        mut points: Vec<(u64, Point)>,
        rest: &mut Unanswered,
        answer: &mut impl Answers,
    ) -> Vec<RegionGets> {
        let mut regions = Vec::new();
        while let Some((_, first)) = points.first() {
            let header = first.header();
            let others = points.extract_if(.., |(_, point)| point.header() != header).collect();
            let together = std::mem::replace(&mut points, others);
            match self.store().read(&header, ReadFrom::Leader) {
                Ok(guard) => regions.push(RegionGets::new(guard, together)),
                // During a flashback older versions are still readable.
                Err(
                    ReadRefusal::NeedsReadIndex
                    | ReadRefusal::Region(RegionError::FlashbackInProgress { .. }),
                ) => rest.alone.extend(together),
                Err(ReadRefusal::Region(error)) => {
                    for (id, _) in together {
                        answer(id, errors::refuse(error.clone().into()));
                    }
                }
            }
        }
        regions
    }

    /// Tells the scheduler of the reads, which must come before their snapshot. Gets from the
    /// future go alone: they ask the placement driver for the time.
    fn begin_reads(&self, regions: &mut [RegionGets], rest: &mut Unanswered) {
        for gets in regions {
            let mut state = self.state(gets.guard.region().id);
            let begun = Vec::with_capacity(gets.points.len());
            for (id, point) in std::mem::replace(&mut gets.points, begun) {
                match state.scheduler.begin_read([&point.key], &point.read) {
                    Ok(()) => gets.points.push((id, point)),
                    Err(ReadRefused::Ts(_)) => rest.alone.push((id, point)),
                    Err(why) => gets.refused.push((id, Refusal::from(why))),
                }
            }
        }
    }
}
