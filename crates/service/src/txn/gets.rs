//! Gets at a timestamp.
//!
//! ```text
//!   get ── leave to read ── snapshot ── in memory? ── yes ───────────────────────────► answer
//!                                            └─ no ── some together, on the pool ──► answers
//! ```
//!
//! The thread that took a request carries connections, raft's too, so it never waits for the disk.

use std::sync::Arc;

use base::{Instant, TimeStamp};
use proto::kvrpcpb::{self, ScanDetailV2};
use storage::engine::{EngineErrorKind, Snapshot};
use store::{Purpose, ReadFrom, ReadRefusal, RegionError, RequestHeader};
use tonic::Status;
use txn::TxnError;
use txn::concurrency::ReadRefused;
use txn::mvcc::{Key, ReadOptions, Reader};

use super::reads::ReadKeys;
use super::{Target, TxnService, context_of, details};
use crate::errors::{self, Refusal, to_response, txn_refusal};
use crate::raw::read_on_pool;
use crate::store_handle::ReadGuard;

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
    /// The region, whatever the timestamp, and whether the cache may be filled: points that have
    /// both in common are read together.
    fn place(&self) -> (RequestHeader, bool) {
        let header = RequestHeader { purpose: Purpose::Any, ..self.target.header };
        (header, self.target.fills_cache)
    }

    /// Whether the client says how long the get may wait for a thread, or lets others go first.
    fn has_wishes(&self) -> bool {
        self.target.busy_threshold.is_some() || self.target.is_low
    }

    /// Begins at `now`, and moves that on to its end. Says how it went if that is asked for or
    /// worth it.
    fn get(
        &self,
        reader: &mut Reader<'_>,
        guard: &ReadGuard,
        now: &mut Instant,
    ) -> Result<kvrpcpb::GetResponse, TxnError> {
        let found = reader.get(&self.key, &self.read)?;
        let mut seen =
            ScanDetailV2 { total_versions: reader.take_seen(), ..ScanDetailV2::default() };
        let mut response =
            kvrpcpb::GetResponse { not_found: found.is_none(), ..Default::default() };
        if let Some(found) = found {
            let bytes = self.key.data().len() + found.value.len();
            guard.view().traffic.read(self.key.region_slice(), bytes);
            guard.store().memory().answer().reach(bytes)?;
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
}

/// The data from which gets of one region are answered. Changes of the region after the snapshot do
/// not matter.
pub(crate) struct Source {
    guard: ReadGuard,
    snapshot: Arc<dyn Snapshot>,
}

impl Source {
    fn new(guard: ReadGuard) -> Result<Self, RegionError> {
        let snapshot = guard.snapshot();
        guard.check()?;
        Ok(Self { guard, snapshot })
    }

    fn now(&self) -> Instant {
        self.guard.store().runtime().now()
    }

    /// A reader for `first` and the points of the same [place](Point::place).
    fn reader<'a>(&'a self, snapshot: &'a dyn Snapshot, first: &Point) -> Reader<'a> {
        Reader::new(snapshot, self.guard.region()).filling_cache(first.target.fills_cache)
    }

    /// Answers the gets that memory alone can answer, and gives the others back.
    fn get_in_memory(
        &self,
        points: Vec<(u64, Point)>,
        mut answer: impl FnMut(u64, Result<kvrpcpb::GetResponse, Status>),
    ) -> Vec<(u64, Point)> {
        let Some((_, first)) = points.first() else { return points };
        let in_memory = self.snapshot.in_memory();
        let mut reader = self.reader(in_memory.as_deref().unwrap_or(&*self.snapshot), first);
        let mut now = self.now();
        let mut missed = Vec::new();
        for (id, point) in points {
            match point.get(&mut reader, &self.guard, &mut now) {
                Err(TxnError::Engine(error)) if error.kind == EngineErrorKind::Uncached => {
                    missed.push((id, point));
                }
                found => answer(id, self.point_response(&point, found)),
            }
        }
        missed
    }

    /// A value counts only if the safe point is still below the read's timestamp: else versions
    /// that the read needed may be gone.
    fn point_response(
        &self,
        point: &Point,
        found: Result<kvrpcpb::GetResponse, TxnError>,
    ) -> Result<kvrpcpb::GetResponse, Status> {
        let found = found.map_err(|error| txn_refusal(error, self.guard.region()));
        let in_time = self.guard.store().gc().check(&point.key, point.read.ts);
        to_response(found.and_then(|found| in_time.map(|()| found)))
    }
}

/// A get that may have to read files.
pub(crate) struct Missed {
    source: Arc<Source>,
    point: Point,
}

/// Answers gets, if need be from files. Neighbours with the same source share a reader.
fn get_from_files(gets: &[Missed]) -> Vec<Result<kvrpcpb::GetResponse, Status>> {
    let mut answers = Vec::with_capacity(gets.len());
    for together in gets.chunk_by(|a, b| Arc::ptr_eq(&a.source, &b.source)) {
        let Missed { source, point: first } = &together[0];
        let mut reader = source.reader(&*source.snapshot, first);
        let mut now = source.now();
        for Missed { point, .. } in together {
            let found = point.get(&mut reader, &source.guard, &mut now);
            answers.push(source.point_response(point, found));
        }
    }
    answers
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
        let guard = self.guard(&point.target, &mut point.read, &wanted).await;
        let source = match guard.and_then(|guard| Ok(Source::new(guard)?)) {
            Ok(source) => source,
            Err(refusal) => return errors::refuse(refusal),
        };
        let mut found = None;
        let mut missed = source.get_in_memory(vec![(0, point)], |_, answer| found = Some(answer));
        if let Some(answer) = found {
            return answer;
        }
        let (_, point) = missed.remove(0);
        self.gets_from_disk(vec![Missed { source: Arc::new(source), point }]).await.remove(0)
    }

    /// The answers to gets that memory did not answer, in order, read on a single thread.
    pub(crate) async fn gets_from_disk(
        &self,
        gets: Vec<Missed>,
    ) -> Vec<Result<kvrpcpb::GetResponse, Status>> {
        let target = gets.first().expect("there are some").point.target;
        let count = gets.len();
        match read_on_pool(self.store(), &target, move || Ok(get_from_files(&gets))).await {
            Ok(answers) => answers,
            Err(refusal) => vec![errors::refuse(refusal); count],
        }
    }

    /// Answers gets that came together, as far as a leader's lease covers them and memory has what
    /// they read. Without `tries_cache` every get counts as a miss.
    pub(crate) fn get_together(
        &self,
        requests: Vec<(u64, kvrpcpb::GetRequest)>,
        tries_cache: bool,
        mut answer: impl FnMut(u64, Result<kvrpcpb::GetResponse, Status>),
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
        while let Some((_, first)) = points.first() {
            let place = first.place();
            let (header, _) = place;
            let others = points.extract_if(.., |(_, point)| point.place() != place);
            let others = others.collect();
            let together = std::mem::replace(&mut points, others);
            match self.store().read(&header, ReadFrom::Leader) {
                Ok(guard) => self.get_under(guard, together, tries_cache, &mut rest, &mut answer),
                Err(ReadRefusal::NeedsReadIndex) => rest.alone.extend(together),
                // Older versions are still readable: handle the gets separately.
                Err(ReadRefusal::Region(RegionError::FlashbackInProgress { .. })) => {
                    rest.alone.extend(together);
                }
                Err(ReadRefusal::Region(error)) => {
                    for (id, _) in together {
                        answer(id, errors::refuse(error.clone().into()));
                    }
                }
            }
        }
        rest
    }

    fn is_plain(&self, point: &Point) -> bool {
        point.target.from == ReadFrom::Leader
            && !self.store().views().is_awaiting_leader(point.target.header.region_id)
    }

    /// Gets of one region, on one snapshot. Those from the future ask by themselves: placement is
    /// to be asked how late it is.
    fn get_under(
        &self,
        guard: ReadGuard,
        points: Vec<(u64, Point)>,
        tries_cache: bool,
        rest: &mut Unanswered,
        answer: &mut impl FnMut(u64, Result<kvrpcpb::GetResponse, Status>),
    ) {
        let mut begun = Vec::with_capacity(points.len());
        let mut refused = Vec::new();
        let mut state = self.state();
        for (id, point) in points {
            match state.scheduler.begin_read([&point.key], &point.read) {
                Ok(()) => begun.push((id, point)),
                Err(ReadRefused::Ts(_)) => rest.alone.push((id, point)),
                Err(why) => refused.push((id, Refusal::from(why))),
            }
        }
        drop(state);
        let source = match Source::new(guard) {
            Ok(source) => source,
            Err(error) => {
                let refused = refused.into_iter().map(|(id, _)| id);
                for id in begun.into_iter().map(|(id, _)| id).chain(refused) {
                    answer(id, errors::refuse(error.clone().into()));
                }
                return;
            }
        };
        refused.into_iter().for_each(|(id, refusal)| answer(id, errors::refuse(refusal)));
        let mut missed = if tries_cache { source.get_in_memory(begun, answer) } else { begun };
        rest.alone.extend(missed.extract_if(.., |(_, point)| point.has_wishes()));
        if !missed.is_empty() {
            let source = Arc::new(source);
            let with_source = |(id, point)| (id, Missed { source: source.clone(), point });
            rest.missed.extend(missed.into_iter().map(with_source));
        }
    }
}
