//! Calls to the cluster, and how long a task is tried again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::{Instant, TimeStamp};
use bytes::Bytes;
use client::{ClientError, Db, DbOptions, LinkError, PlacementReply, PlacementRequest};
use proto::kvrpcpb::Context;
use proto::pontoonpb::{
    ControlRequest, ControlResponse, WorkRequest, WorkResponse, control_request, work_request,
};
use proto::{errorpb, metapb, pdpb};
use runtime::backoff::Backoff;
use txn::ApiVersion;

use super::{Cluster, Job, locked};
use crate::format::{Layers, Page, Span, Unread};
use crate::{BackupError, fail};

const FIRST_WAIT: Duration = Duration::from_millis(20);
const LONGEST_WAIT: Duration = Duration::from_millis(500);

/// A task is tried so often even if the storage has used up the patience.
const TRIES_MIN: usize = 6;

/// A store that could not use the storage, or gave no answer, is asked again after this time.
const GRUDGE: Duration = Duration::from_secs(60);

/// How long a store waits out failures of the storage before the command takes over. A store that
/// has never used the storage may have no way there.
const PATIENCE_AT_FIRST: Duration = Duration::from_secs(10);
const PATIENCE_LATER: Duration = Duration::from_secs(60);

/// Why a try failed.
pub(super) enum Failure {
    /// The store cannot use the storage: the next try goes through the command.
    Blind,
    /// The store runs a release without tasks.
    Older(u64),
    Passing(String),
    /// A node gave no answer, and no storage can have held it up.
    Silent(String),
    /// The store names another replica as the leader.
    Elsewhere(metapb::Peer),
    ForGood(BackupError),
}

impl From<Unread> for Failure {
    fn from(unread: Unread) -> Self {
        Self::ForGood(BackupError(unread.to_string()))
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self::Passing(error.to_string())
    }
}

/// The tries of one task.
pub(super) struct Tries {
    pub(super) failures: usize,
    first_failure: Option<Instant>,
    /// The first of the silences that have ended all tries since.
    first_silence: Option<Instant>,
    backoff: Backoff,
    leader: Option<metapb::Peer>,
}

impl Tries {
    fn new(seed: u64) -> Self {
        let backoff = Backoff::new(FIRST_WAIT, LONGEST_WAIT, seed);
        Self { failures: 0, first_failure: None, first_silence: None, backoff, leader: None }
    }

    /// Counts a failure. Returns the time since the first, if the patience is used up.
    fn count(&mut self, is_silence: bool, now: Instant, patience: Duration) -> Option<Duration> {
        self.failures += 1;
        self.first_silence = is_silence.then(|| self.first_silence.unwrap_or(now));
        let waited = now.since(*self.first_failure.get_or_insert(now));
        let is_silent = self.first_silence.is_some_and(|first| now.since(first) > patience);
        (is_silent || waited > patience && self.failures >= TRIES_MIN).then_some(waited)
    }
}

/// A region, and the replica to ask.
pub(super) struct Located {
    pub(super) region: metapb::Region,
    pub(super) leader: metapb::Peer,
}

impl Located {
    pub(super) fn context(&self, peer: metapb::Peer) -> Context {
        let (region_id, region_epoch) = (self.region.id, self.region.region_epoch);
        Context { region_id, region_epoch, peer: Some(peer), ..Context::default() }
    }
}

/// A request about a span, without files.
pub(super) fn request(span: &Span, context: Context, task: work_request::Task) -> WorkRequest {
    WorkRequest {
        context: Some(context),
        kind: span.kind.name().to_owned(),
        start: span.start.clone(),
        end: span.end.clone(),
        task: Some(task),
        ..WorkRequest::default()
    }
}

/// The request, with files for the store to read.
pub(super) fn with_layers(request: WorkRequest, layers: &Layers) -> WorkRequest {
    WorkRequest { layers: layers.to_wire(), prefix: layers.prefix.clone(), ..request }
}

/// The page in an answer about `span`.
pub(super) fn page_of(answer: WorkResponse, span: &Span) -> Result<Page, Failure> {
    let moves_on = |page: &Page| page.next.clone().is_none_or(|next| span.inside(next).is_some());
    let page = Page::from_wire(answer).filter(moves_on);
    page.ok_or_else(|| Failure::ForGood(BackupError("a store's answer makes no sense".to_owned())))
}

/// Where `whole` goes on after a page of `part`, its beginning.
pub(super) fn next_key(whole: &Span, part: &Span, page: &Page) -> Option<Bytes> {
    page.next.clone().or_else(|| whole.inside(part.end.clone()))
}

impl<C: Cluster> Job<C> {
    pub(super) fn tries(&self) -> Tries {
        Tries::new(self.runtime.wall_ms())
    }

    /// Waits before the next try, or gives up.
    pub(super) async fn after(
        &self,
        failure: Failure,
        tries: &mut Tries,
    ) -> Result<(), BackupError> {
        let is_silence = matches!(failure, Failure::Silent(_));
        let why = match failure {
            Failure::Blind => return Ok(()),
            Failure::ForGood(error) => return Err(error),
            Failure::Older(store) => {
                return fail(format!("store {store} runs an earlier release: upgrade it first"));
            }
            Failure::Passing(why) | Failure::Silent(why) => why,
            Failure::Elsewhere(leader) => {
                tries.leader = Some(leader);
                "a region's leader keeps changing".to_owned()
            }
        };
        if let Some(waited) = tries.count(is_silence, self.runtime.now(), self.options.patience) {
            return fail(format!(
                "the cluster has made no progress for {} s: {why}",
                waited.as_secs()
            ));
        }
        self.runtime.sleep(tries.backoff.pause()).await;
        Ok(())
    }

    /// Gives the placement driver a task, until there is an answer.
    pub(super) async fn control(
        &self,
        task: control_request::Task,
    ) -> Result<ControlResponse, BackupError> {
        let answer = self.answer_to(task).await?;
        if answer.refusal.is_empty() { Ok(answer) } else { fail(answer.refusal) }
    }

    /// The same, but the answer may hold a refusal.
    pub(super) async fn answer_to(
        &self,
        task: control_request::Task,
    ) -> Result<ControlResponse, BackupError> {
        let request = ControlRequest { cluster_id: self.cluster.cluster_id(), task: Some(task) };
        let mut tries = self.tries();
        loop {
            match self.cluster.control(request.clone()).await {
                Ok(answer) => return Ok(answer),
                Err(LinkError::Refused(why)) => {
                    return fail(format!("the placement driver refuses: {why}"));
                }
                Err(error) => {
                    self.after(no_placement(&error), &mut tries).await?;
                }
            }
        }
    }

    /// A client for the transactions of a span. TiDB's own keys are asked for as in version 1.
    pub(super) fn client(&self, span: Option<&Span>) -> Db<Arc<C>> {
        let is_v2 =
            self.api == ApiVersion::V2 && span.is_some_and(|span| span.start.starts_with(b"x"));
        self.client_of(is_v2)
    }

    /// A client of API version 2, or of version 1.
    pub(super) fn client_of(&self, is_v2: bool) -> Db<Arc<C>> {
        let api_version = if is_v2 { client::ApiVersion::V2 } else { client::ApiVersion::V1 };
        Db::new(self.cluster.clone(), DbOptions { api_version, patience: self.options.patience })
    }

    pub(super) async fn timestamp(&self) -> Result<TimeStamp, BackupError> {
        self.client(None).timestamp().await.map_err(|error| BackupError(error.to_string()))
    }

    pub(super) fn header(&self) -> Option<pdpb::RequestHeader> {
        proto::request_header(base::ClusterId(self.cluster.cluster_id()))
    }

    /// The region in which a span begins. After failures every second try goes to another replica:
    /// the placement driver hears of a new leader late, and a region that sleeps elects none.
    pub(super) async fn locate(&self, span: &Span, tries: &mut Tries) -> Result<Located, Failure> {
        let region_key = span.kind.region_key(self.api, &span.start);
        let request =
            pdpb::GetRegionRequest { header: self.header(), region_key, ..<_>::default() };
        let answer = self.cluster.placement(PlacementRequest::GetRegion(request)).await;
        let answer = answer.map_err(|error| no_placement(&error))?;
        let (region, leader) = match answer {
            PlacementReply::GetRegion(pdpb::GetRegionResponse {
                region: Some(region),
                leader,
                ..
            }) if !region.peers.is_empty() => (region, leader),
            _ => {
                return Err(Failure::Passing(
                    "the placement driver knows no region for a key".into(),
                ));
            }
        };
        let named = tries.leader.take().filter(|leader| region.peers.contains(leader));
        let known = leader.filter(|_| tries.failures.is_multiple_of(2));
        let leader =
            named.or(known).unwrap_or(region.peers[tries.failures / 2 % region.peers.len()]);
        Ok(Located { region, leader })
    }

    fn is_recent(&self, stores: &Mutex<BTreeMap<u64, Instant>>, store: u64) -> bool {
        locked(stores).get(&store).is_some_and(|at| self.runtime.now().since(*at) < GRUDGE)
    }

    pub(super) fn is_blind(&self, store: u64) -> bool {
        self.options.through_command || self.is_recent(&self.blind, store)
    }

    pub(super) fn is_silent(&self, store: u64) -> bool {
        self.is_recent(&self.silent, store)
    }

    /// One try of a task without files, at a replica of the region.
    pub(super) async fn work_at(
        &self,
        at: &Located,
        peer: metapb::Peer,
        span: &Span,
        task: work_request::Task,
    ) -> Result<WorkResponse, Failure> {
        self.work(peer.store_id, request(span, at.context(peer), task)).await
    }

    /// One try of a task at a store. The answer may hold locks.
    pub(super) async fn work(
        &self,
        store: u64,
        mut request: WorkRequest,
    ) -> Result<WorkResponse, Failure> {
        request.context.get_or_insert_default().cluster_id = self.cluster.cluster_id();
        let is_able = locked(&self.able).contains(&store);
        let most = if is_able { PATIENCE_LATER } else { PATIENCE_AT_FIRST };
        request.patience = Some(self.options.storage_patience.at_most(most).to_wire());
        let had_storage = !request.layers.is_empty()
            || matches!(&request.task, Some(work_request::Task::Read(read)) if read.file.is_some());
        let answer =
            self.cluster.work(store, request).await.transpose().ok_or(Failure::Older(store))?;
        let refusal = match answer {
            Ok(WorkResponse { region_error: Some(error), .. }) => {
                return Err(of_region(store, error));
            }
            Ok(answer) if !answer.storage_error.is_empty() && had_storage => {
                locked(&self.blind).insert(store, self.runtime.now());
                locked(&self.able).remove(&store);
                *locked(&self.blindness) = answer.storage_error;
                return Err(Failure::Blind);
            }
            Ok(answer) if answer.refusal.is_empty() && answer.storage_error.is_empty() => {
                locked(&self.able).extend(had_storage.then_some(store));
                return Ok(answer);
            }
            Ok(answer) => answer.refusal + &answer.storage_error,
            Err(LinkError::Refused(why)) => why,
            Err(error) => {
                locked(&self.silent).insert(store, self.runtime.now());
                let why = format!("store {store}: {error}");
                return Err(if had_storage { Failure::Passing(why) } else { Failure::Silent(why) });
            }
        };
        Err(Failure::ForGood(BackupError(format!("store {store} refuses: {refusal}"))))
    }
}

fn no_placement(error: &LinkError) -> Failure {
    Failure::Silent(format!("the placement driver, which needs a majority of its nodes: {error}"))
}

fn of_region(store: u64, error: errorpb::Error) -> Failure {
    let text = format!("store {store}: {}", error.message);
    if let Some(full) = &error.disk_full {
        let store = full.store_id.first().unwrap_or(&store);
        return Failure::ForGood(BackupError(format!("the disk of store {store} is full")));
    }
    match error.not_leader.and_then(|error| error.leader) {
        Some(leader) => Failure::Elsewhere(leader),
        None if error.raft_entry_too_large.is_some() => Failure::ForGood(BackupError(text)),
        None => Failure::Passing(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of the failure that ends a task, with one failure in each 20 s.
    fn given_up_at(silences: [bool; 8]) -> Option<usize> {
        let (mut tries, mut now) = (Tries::new(0), Instant::default());
        let last = silences.into_iter().position(|is_silence| {
            now = now + Duration::from_secs(20);
            tries.count(is_silence, now, Duration::from_secs(30)).is_some()
        });
        last.map(|at| at + 1)
    }

    #[test]
    fn silence_uses_up_the_patience_and_a_slow_storage_does_not() {
        assert_eq!(given_up_at([true; 8]), Some(3));
        assert_eq!(given_up_at([false; 8]), Some(TRIES_MIN));
        assert_eq!(
            given_up_at([true, true, false, true, true, false, true, true]),
            Some(TRIES_MIN)
        );
    }
}
