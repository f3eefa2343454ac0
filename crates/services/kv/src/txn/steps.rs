//! Commands that go through a region in steps: some keys are found without latches, then each step
//! is a command of its own on those keys, on a new snapshot.

use std::time::Duration;

use base::{KeyRange, TimeStamp, codec};
use bytes::Bytes;
use node::errors::{Refusal, to_response};
use node::pd::rewrites;
use proto::kvrpcpb;
use store::{FlashbackRequest, Purpose, RegionError, RequestHeader, ShardInput};
use tonic::Status;
use txn::TxnError;
use txn::actions::{Flashback, ResolveLock, destroyed_range};
use txn::mvcc::{Key, LockScan, Reader};
use txn::scheduler::{Command, Reply, Step};

use super::details::{self, Spent};
use super::{TxnService, context_of};
use crate::read_pool::on_pool;
use crate::request::Target;

/// Locks of one step of a rollback without keys.
const UNLOCK_BATCH: usize = 256;

/// How often, and how long, is looked for a change that the store has applied.
const VIEW_LOOK_INTERVAL: Duration = Duration::from_millis(1);
const VIEW_TIMEOUT: Duration = Duration::from_secs(1);

impl TxnService {
    /// `KvResolveLock`.
    pub(crate) async fn resolve_lock(
        &self,
        request: kvrpcpb::ResolveLockRequest,
    ) -> Result<kvrpcpb::ResolveLockResponse, Status> {
        self.store().metrics().txn_commands(1);
        let began = self.now();
        let mut spent = Spent::default();
        let resolved = self.try_resolve_lock(request, &mut spent).await;
        to_response(resolved.map(|()| details::done(began, self.now(), &spent)))
    }

    async fn try_resolve_lock(
        &self,
        mut request: kvrpcpb::ResolveLockRequest,
        spent: &mut Spent,
    ) -> Result<(), Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        let resolve = self.requests().resolve(&context, request)?;
        if resolve.is_lite {
            return self.execute(target, Command::Resolve(resolve), spent).await.map(drop);
        }
        let mut from = KeyRange::all();
        loop {
            let this = resolve.clone();
            let range = from.clone();
            let find = move |reader: &mut Reader<'_>| {
                this.check_request()?;
                this.find(reader, &range)
            };
            let LockScan { locks, next } = self.find(&target, find).await?;
            if locks.is_empty() {
                return Ok(());
            }
            let keys = locks.into_iter().map(|(key, _)| key).collect();
            let step = ResolveLock { keys, ..resolve.clone() };
            let rest = self.execute(target, Command::Resolve(step), spent).await?;
            let Some(rest) = where_to_go_on(rest, next) else { return Ok(()) };
            from.start = rest.region();
        }
    }

    /// `KVPessimisticRollback`.
    pub(crate) async fn pessimistic_rollback(
        &self,
        request: kvrpcpb::PessimisticRollbackRequest,
    ) -> Result<kvrpcpb::PessimisticRollbackResponse, Status> {
        self.store().metrics().txn_commands(1);
        let began = self.now();
        let mut spent = Spent::default();
        let unlocked = self.try_pessimistic_rollback(request, &mut spent).await;
        to_response(unlocked.map(|()| details::done(began, self.now(), &spent)))
    }

    async fn try_pessimistic_rollback(
        &self,
        mut request: kvrpcpb::PessimisticRollbackRequest,
        spent: &mut Spent,
    ) -> Result<(), Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        let unlock = self.requests().unlock(&context, request)?;
        if !unlock.keys.is_empty() {
            return self.execute(target, Command::Unlock(unlock), spent).await.map(drop);
        }
        let mut from = KeyRange::all();
        loop {
            let this = unlock.clone();
            let range = from.clone();
            let find = move |reader: &mut Reader<'_>| this.find(reader, &range, UNLOCK_BATCH);
            let LockScan { locks, next } = self.find(&target, find).await?;
            let mut step = unlock.clone();
            step.keys = locks.into_iter().map(|(key, _)| key).collect();
            if !step.keys.is_empty() {
                self.execute(target, Command::Unlock(step), spent).await?;
            }
            let Some(next) = next else { return Ok(()) };
            from.start = next.region();
        }
    }

    /// `KvPrepareFlashbackToVersion`.
    pub(crate) async fn prepare_flashback(
        &self,
        request: kvrpcpb::PrepareFlashbackToVersionRequest,
    ) -> Result<kvrpcpb::PrepareFlashbackToVersionResponse, Status> {
        to_response(self.try_prepare_flashback(request).await.map(|()| Default::default()))
    }

    async fn try_prepare_flashback(
        &self,
        mut request: kvrpcpb::PrepareFlashbackToVersionRequest,
    ) -> Result<(), Refusal> {
        let context = context_of(&mut request.context);
        let target = self.target(&context)?;
        let prepare = self.requests().prepare_flashback(&context, &request)?;
        self.store().gc().check_range(&prepare.range.start, prepare.version)?;
        self.close_for_flashback(&target, Some(prepare.start_ts)).await?;
        let target = for_flashback(target);
        let mut from = KeyRange::all();
        loop {
            let this = prepare.clone();
            let range = from.clone();
            let find = move |reader: &mut Reader<'_>| this.find_locks(reader, &range);
            let LockScan { locks, next } = self.find(&target, find).await?;
            if locks.is_empty() {
                break;
            }
            let rest = self.step(target, Step::ClearLocks(prepare.clone(), locks)).await?;
            let Some(rest) = where_to_go_on(rest, next) else { break };
            from.start = rest.region();
        }
        self.step(target, Step::LockFirst(prepare)).await.map(drop)
    }

    /// `KvFlashbackToVersion`.
    pub(crate) async fn flashback(
        &self,
        request: kvrpcpb::FlashbackToVersionRequest,
    ) -> Result<kvrpcpb::FlashbackToVersionResponse, Status> {
        to_response(self.try_flashback(request).await.map(|()| Default::default()))
    }

    async fn try_flashback(
        &self,
        mut request: kvrpcpb::FlashbackToVersionRequest,
    ) -> Result<(), Refusal> {
        let context = context_of(&mut request.context);
        let open = self.target(&context)?;
        let target = for_flashback(open);
        let flashback = self.requests().flashback(&context, &request)?;
        match self.store().guard(&target.header, target.from).await {
            Ok(guard) if guard.region().flashback == Some(flashback.start_ts) => {}
            Ok(_) => return self.repeat_flashback(&target, flashback).await,
            Err(RegionError::FlashbackNotPrepared(_)) => {
                return self.repeat_flashback(&open, flashback).await;
            }
            Err(error) => return Err(error.into()),
        }
        let mut from = KeyRange::all();
        loop {
            let this = flashback.clone();
            let range = from.clone();
            let find = move |reader: &mut Reader<'_>| this.find_keys(reader, &range);
            let (keys, next) = self.find(&target, find).await?;
            let mut rest = Reply::Next(None);
            if !keys.is_empty() {
                // The versions to restore must not have been collected.
                self.store().gc().check_range(&flashback.range.start, flashback.version)?;
                rest = self.step(target, Step::Rewrite(flashback.clone(), keys)).await?;
            }
            let Some(rest) = where_to_go_on(rest, next) else { break };
            from.start = rest.region();
        }
        self.step(target, Step::CommitFirst(flashback)).await?;
        self.close_for_flashback(&target, None).await
    }

    /// A step of a flashback, whose answer does not say what it took.
    async fn step(&self, target: Target, step: Step) -> Result<Reply, Refusal> {
        self.execute(target, Command::Step(step), &mut Spent::default()).await
    }

    /// Answers a flashback for which the region is not closed: done, if an earlier copy of the
    /// request did the work and its answer was lost.
    async fn repeat_flashback(&self, target: &Target, flashback: Flashback) -> Result<(), Refusal> {
        let look = move |reader: &mut Reader<'_>| flashback.is_done(reader);
        match self.find(target, look).await? {
            true => Ok(()),
            false => Err(RegionError::FlashbackNotPrepared(target.header.region_id).into()),
        }
    }

    /// Closes the region for all but a flashback that begins then, or opens it again.
    async fn close_for_flashback(
        &self,
        target: &Target,
        began: Option<TimeStamp>,
    ) -> Result<(), Refusal> {
        let header = target.header;
        let request = |reply| ShardInput::Flashback(FlashbackRequest { header, began, reply });
        self.store().ask(request).await?;
        // The answer comes from the applier; what is looked at here is told a moment later.
        let told = async {
            let flashback = || self.store().views().get(header.region_id)?.region.flashback;
            while flashback() != began {
                self.runtime().sleep(VIEW_LOOK_INTERVAL).await;
            }
        };
        let _ = self.runtime().timeout(VIEW_TIMEOUT, told).await;
        Ok(())
    }

    /// Looks for something at the leader, with all its locks in memory.
    pub(super) async fn find<T: Send + 'static>(
        &self,
        target: &Target,
        find: impl Fn(&mut Reader<'_>) -> Result<T, TxnError> + Send + 'static,
    ) -> Result<T, Refusal> {
        let guard = self.store().guard(&target.header, target.from).await?;
        let under = super::run_command::under(guard.view());
        let memory = self.state(under.region).scheduler.all_memory_locks(under);
        self.read_later(target, guard, memory, find).await
    }

    /// `UnsafeDestroyRange`: the data of a range on this store alone, whatever its regions.
    pub(crate) async fn unsafe_destroy_range(
        &self,
        mut request: kvrpcpb::UnsafeDestroyRangeRequest,
    ) -> Result<kvrpcpb::UnsafeDestroyRangeResponse, Status> {
        let context = context_of(&mut request.context);
        let start = request.start_key;
        let end = request.end_key;
        to_response(match self.target(&context) {
            Ok(_) => self.destroy(start, end).await.map(|()| Default::default()),
            Err(refusal) => Err(refusal),
        })
    }

    async fn destroy(&self, start: Bytes, end: Bytes) -> Result<(), Refusal> {
        let range = destroyed_range(&start, &end)?;
        self.states().for_each(|mut state| state.scheduler.destroy_in_memory(&range));
        let (store, destroyed) = (self.store().clone(), range.clone());
        on_pool(self.store(), move || Ok(store.gc().destroy_range(&**store.engine(), &range)?))
            .await?;
        rewrites::deleted(&self.shared.link, destroyed).await
    }

    /// `KvDeleteRange`.
    pub(crate) async fn delete_range(
        &self,
        request: kvrpcpb::DeleteRangeRequest,
    ) -> Result<kvrpcpb::DeleteRangeResponse, Status> {
        let [start, end] =
            [&request.start_key, &request.end_key].map(|key| codec::encode_bytes(key));
        let (range, service) =
            ((!request.notify_only).then(|| KeyRange::new(start, end)), self.clone());
        let delete = async move {
            let answer = service.answer(service.range_deletion(request)).await?;
            match range.filter(|_| answer.region_error.is_none() && answer.error.is_empty()) {
                Some(range) => to_response(
                    rewrites::deleted(&service.shared.link, range).await.map(|()| answer),
                ),
                None => Ok(answer),
            }
        };
        let stopped = || Err(Status::unavailable("the node stops"));
        self.runtime().finish(delete).await.unwrap_or_else(stopped)
    }
}

/// The target for the flashback's own requests in the region.
fn for_flashback(target: Target) -> Target {
    let header = RequestHeader { purpose: Purpose::Flashback, ..target.header };
    Target { header, ..target }
}

/// The earlier of where a step ended and where the search before it did.
fn where_to_go_on(step: Reply, found: Option<Key>) -> Option<Key> {
    let Reply::Next(rest) = step else { unreachable!("a step answers where to go on") };
    rest.or(found)
}
