//! The writing half of the raw commands.

use std::mem::take;
use std::sync::Arc;

use base::limits::RAFT_ENTRY_SIZE_MAX;
use base::{KeyRange, Term};
use bytes::Bytes;
use node::errors::{Refusal, to_response};
use proto::calls::ReplyFields;
use proto::kvrpcpb;
use proto::tikvpb::batch_commands_response::response::Cmd;
use store::{ReadFrom, RegionError, RegionView, ReplyTo, RequestHeader, WriteResult, Writes};
use tonic::Status;
use txn::raw::{CompareAndSwap, Writer};
use txn::{ApiVersion, Mutation, changes};

use super::{RawService, replies};
use crate::read_pool::to_the_end;
use crate::request::{GROUP_BYTES_MAX, Target, add, encoded_size};

const _: () = assert!(2 * GROUP_BYTES_MAX <= RAFT_ENTRY_SIZE_MAX);

/// The marks of so many keys fit a proposal, beside a full group.
const MARKS_MAX: usize = 256;

/// A write whose keys were not yet compared with any region.
pub(crate) struct Write {
    pub(crate) target: Target,
    pub(crate) mutations: Vec<Mutation>,
}

impl Write {
    fn only_deletes(&self) -> bool {
        !self.mutations.iter().any(|mutation| matches!(mutation, Mutation::Put { .. }))
    }
}

impl RawService {
    pub(super) fn writer(&self) -> Writer {
        Writer { api: self.store.api_version(), now_s: self.store.runtime().unix_seconds() }
    }

    /// The marks by which a changefeed learns later of the deletions among `mutations`.
    fn marks(&self, mutations: &[Mutation]) -> Vec<Mutation> {
        if self.api() != ApiVersion::V2 {
            return Vec::new();
        }
        let deleted = mutations.iter().filter(|it| matches!(it, Mutation::Delete { .. }));
        let mut deleted = deleted.filter_map(key).peekable();
        if deleted.peek().is_none() {
            return Vec::new();
        }
        let now_s = self.store.runtime().unix_seconds().max(self.store.gc().state().told_s());
        deleted.map(|key| changes::raw::mark(key, now_s)).collect()
    }

    /// Whether the deletion of so many keys may join a group.
    pub(crate) fn may_join(&self, keys: usize) -> bool {
        keys <= MARKS_MAX || self.api() != ApiVersion::V2
    }

    /// The write for a `RawPut`.
    pub(crate) fn put_write(&self, request: kvrpcpb::RawPutRequest) -> Result<Write, Refusal> {
        let target = self.target(request.context.as_ref())?;
        let cf = self.api().raw_cf(&request.cf)?;
        let put = self.writer().put(cf, &request.key, request.value, request.ttl)?;
        Ok(Write { target, mutations: vec![put] })
    }

    /// The write for a `RawBatchPut`. The request's old single-ttl field is ignored.
    pub(crate) fn batch_put_write(
        &self,
        mut request: kvrpcpb::RawBatchPutRequest,
    ) -> Result<Write, Refusal> {
        let target = self.target(request.context.as_ref())?;
        let cf = self.api().raw_cf(&request.cf)?;
        // A pair is large, and is not moved.
        let pairs = request.pairs.iter_mut().map(|it| (take(&mut it.key), take(&mut it.value)));
        let mutations = self.writer().batch_put(cf, pairs, &request.ttls)?;
        Ok(Write { target, mutations })
    }

    /// The write for a `RawDelete`.
    pub(crate) fn delete_write(
        &self,
        request: kvrpcpb::RawDeleteRequest,
    ) -> Result<Write, Refusal> {
        let target = self.target(request.context.as_ref())?;
        let cf = self.api().raw_cf(&request.cf)?;
        Ok(Write { target, mutations: vec![self.writer().delete(cf, &request.key)?] })
    }

    /// The write for a `RawBatchDelete`.
    pub(crate) fn batch_delete_write(
        &self,
        request: kvrpcpb::RawBatchDeleteRequest,
    ) -> Result<Write, Refusal> {
        let target = self.target(request.context.as_ref())?;
        let cf = self.api().raw_cf(&request.cf)?;
        Ok(Write { target, mutations: self.writer().batch_delete(cf, &request.keys)? })
    }

    /// `RawPut`.
    pub(crate) async fn put(
        &self,
        request: kvrpcpb::RawPutRequest,
    ) -> Result<kvrpcpb::RawPutResponse, Status> {
        let for_cas = request.for_cas;
        self.write(self.put_write(request), for_cas).await
    }

    /// `RawBatchPut`.
    pub(crate) async fn batch_put(
        &self,
        request: kvrpcpb::RawBatchPutRequest,
    ) -> Result<kvrpcpb::RawBatchPutResponse, Status> {
        let for_cas = request.for_cas;
        self.write(self.batch_put_write(request), for_cas).await
    }

    /// `RawDelete`.
    pub(crate) async fn delete(
        &self,
        request: kvrpcpb::RawDeleteRequest,
    ) -> Result<kvrpcpb::RawDeleteResponse, Status> {
        let for_cas = request.for_cas;
        self.write(self.delete_write(request), for_cas).await
    }

    /// `RawBatchDelete`.
    pub(crate) async fn batch_delete(
        &self,
        request: kvrpcpb::RawBatchDeleteRequest,
    ) -> Result<kvrpcpb::RawBatchDeleteResponse, Status> {
        let for_cas = request.for_cas;
        self.write(self.batch_delete_write(request), for_cas).await
    }

    /// `RawCompareAndSwap`.
    pub(crate) async fn compare_and_swap(
        &self,
        request: kvrpcpb::RawCasRequest,
    ) -> Result<kvrpcpb::RawCasResponse, Status> {
        self.store.metrics().raw_writes(1);
        let service = self.clone();
        let swap = async move { service.try_compare_and_swap(request).await };
        to_response(to_the_end(&self.store, swap).await)
    }

    async fn try_compare_and_swap(
        &self,
        request: kvrpcpb::RawCasRequest,
    ) -> Result<kvrpcpb::RawCasResponse, Refusal> {
        let target = self.target(request.context.as_ref())?;
        let target = Target { from: ReadFrom::Leader, ..target };
        let cf = self.api().raw_cf(&request.cf)?;
        let latched = self.api().region_key(&request.key);
        let command = CompareAndSwap {
            cf,
            key: request.key,
            previous: (!request.previous_not_exist).then_some(request.previous_value),
            value: request.value,
            ttl_s: request.ttl,
            delete: request.delete,
        };
        self.check_leads(&target).await?;
        let _latch = self.store.latch([&latched[..]]).await;
        // The value read is valid in this term only: another leader might write in between.
        let term = self.store.views().route(&target.header)?.term;
        let swapped =
            self.read(&target, move |view| view.compare_and_swap(command.clone())).await?;
        let succeed = swapped.mutation.is_some();
        if let Some(mutation) = swapped.mutation {
            self.write_in_term(&target, &[mutation], Some(term)).await?;
        }
        Ok(replies::swapped(succeed, swapped.previous))
    }

    /// Writes, with the latches of its keys if `for_cas`.
    async fn write<T: ReplyFields + Default>(
        &self,
        write: Result<Write, Refusal>,
        for_cas: bool,
    ) -> Result<T, Status> {
        self.store.metrics().raw_writes(1);
        let written = match write {
            Err(refusal) => Err(refusal),
            Ok(write) if for_cas => {
                let service = self.clone();
                to_the_end(&self.store, async move {
                    service.check_leads(&write.target).await?;
                    let _latch = service.store.latch(write.mutations.iter().filter_map(key)).await;
                    service.write_now(&write).await
                })
                .await
            }
            Ok(write) => self.write_now(&write).await,
        };
        to_response(written.map(|()| T::default()))
    }

    /// To be called before a wait for latches: on a leader that lost its group, a write holds its
    /// latches until the group is back.
    async fn check_leads(&self, target: &Target) -> Result<(), Refusal> {
        self.store.wait_for_leader(target.header.region_id).await;
        self.store.views().route(&target.header)?;
        Ok(())
    }

    pub(super) async fn write_now(&self, write: &Write) -> Result<(), Refusal> {
        self.store.wait_for_leader(write.target.header.region_id).await;
        self.write_in_term(&write.target, &write.mutations, None).await
    }

    /// Writes; if a term is given, only while the region's leader is in it.
    async fn write_in_term(
        &self,
        target: &Target,
        mutations: &[Mutation],
        term: Option<Term>,
    ) -> Result<(), Refusal> {
        let view = self.store.views().route(&target.header)?;
        let Some(mut writes) = encode(&view, target, mutations)? else { return Ok(()) };
        let mut marks = self.marks(mutations);
        // A mark without its deletion does no harm, so the marks of a large batch go first.
        if marks.len() > MARKS_MAX {
            for some in std::mem::take(&mut marks).chunks(2 * MARKS_MAX) {
                let mut ahead = Writes::new();
                add_marks(&mut ahead, some);
                self.store.write(target.header, ahead, term).await?;
            }
        }
        add_marks(&mut writes, &marks);
        Ok(self.store.write(target.header, writes, term).await?)
    }
}

fn key(mutation: &Mutation) -> Option<&[u8]> {
    match mutation {
        Mutation::Put { key, .. } | Mutation::Delete { key, .. } => Some(key),
        Mutation::DeleteRange { .. } => None,
    }
}

/// A full disk admits deletions, with their marks too.
fn add_marks(writes: &mut Writes, marks: &[Mutation]) {
    let only_deletes = writes.only_delete();
    marks.iter().for_each(|mark| add(writes, mark));
    if only_deletes {
        writes.count_as_deletions();
    }
}

/// The proposal of `mutations`; `None` if there are none.
pub(super) fn encode(
    view: &RegionView,
    target: &Target,
    mutations: &[Mutation],
) -> Result<Option<Writes>, RegionError> {
    check_keys(view, mutations)?;
    if mutations.is_empty() {
        return Ok(None);
    }
    let mut writes = Writes::with_capacity(encoded_size(mutations));
    mutations.iter().for_each(|mutation| add(&mut writes, mutation));
    if target.allowed_on_full_disk {
        writes.allow_on_full_disk();
    }
    Ok(Some(writes))
}

pub(super) fn check_keys(view: &RegionView, mutations: &[Mutation]) -> Result<(), RegionError> {
    let region: &KeyRange = &view.region.range;
    match mutations.iter().find_map(|mutation| mutation.key_outside(region)) {
        None => Ok(()),
        Some(key) => {
            let key: Bytes = key.clone();
            let region = view.region.clone();
            Err(RegionError::KeyNotInRegion { key, region })
        }
    }
}

/// Which response a joined write gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteKind {
    Put,
    BatchPut,
    Delete,
    BatchDelete,
}

impl WriteKind {
    /// The response to a write that was applied or refused.
    pub(crate) fn response(self, outcome: Result<(), Refusal>) -> Result<Cmd, Status> {
        match self {
            Self::Put => written(outcome).map(Cmd::RawPut),
            Self::BatchPut => written(outcome).map(Cmd::RawBatchPut),
            Self::Delete => written(outcome).map(Cmd::RawDelete),
            Self::BatchDelete => written(outcome).map(Cmd::RawBatchDelete),
        }
    }
}

fn written<T: ReplyFields + Default>(outcome: Result<(), Refusal>) -> Result<T, Status> {
    to_response(outcome.map(|()| T::default()))
}

/// Writes of one message of a stream to one region, joined into one proposal.
pub(crate) struct WriteGroup {
    header: RequestHeader,
    /// The region when the first one joined. The proposal is refused if its range has changed by
    /// then.
    view: Arc<RegionView>,
    writes: Writes,
    /// Of the deletions among the writes, with their encoded size.
    marks: (Vec<Mutation>, usize),
    /// A full disk refuses puts, so deletions must not share a proposal with them.
    is_disk_full: bool,
    waiting: Vec<(u64, WriteKind)>,
}

impl WriteGroup {
    /// A group for the region that `target` names.
    pub(crate) fn open(service: &RawService, target: &Target) -> Result<Self, RegionError> {
        let header = target.header;
        let mut writes = Writes::new();
        let view = service.store.views().route(&header)?;
        if target.allowed_on_full_disk {
            writes.allow_on_full_disk();
        }
        let is_disk_full = service.store.views().full_disk_of(header.region_id).is_some();
        Ok(Self { header, view, writes, marks: (Vec::new(), 0), is_disk_full, waiting: Vec::new() })
    }

    /// Whether `write` may join: it goes to the same region, and all together are not too much for
    /// one proposal.
    pub(crate) fn takes(&self, write: &Write) -> bool {
        let (own, added) = (self.writes.byte_size(), encoded_size(&write.mutations));
        let is_long = Writes::is_long(own.max(added));
        self.header == write.target.header
            && self.writes.allowed_on_full_disk() == write.target.allowed_on_full_disk
            && (!self.is_disk_full || self.writes.only_delete() == write.only_deletes())
            && (self.writes.is_empty() || !is_long && own + self.marks.1 + added <= GROUP_BYTES_MAX)
    }

    /// Adds the write of request `id`. Refused if a key lies outside; then the others are not
    /// touched.
    pub(crate) fn join(
        &mut self,
        service: &RawService,
        id: u64,
        kind: WriteKind,
        write: &Write,
    ) -> Result<(), RegionError> {
        check_keys(&self.view, &write.mutations)?;
        write.mutations.iter().for_each(|mutation| add(&mut self.writes, mutation));
        let marks = service.marks(&write.mutations);
        self.marks.1 += encoded_size(&marks);
        self.marks.0.extend(marks);
        self.waiting.push((id, kind));
        Ok(())
    }

    /// How many requests wait for this group.
    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Proposes. `done` is called once, with all that waited, possibly before this returns.
    pub(crate) fn propose(
        self,
        service: &RawService,
        done: impl FnOnce(Vec<(u64, WriteKind)>, WriteResult) + Send + 'static,
    ) {
        let Self { header, mut writes, marks, waiting, .. } = self;
        if writes.is_empty() {
            return done(waiting, Ok(()));
        }
        add_marks(&mut writes, &marks.0);
        let store = service.store.clone();
        let write = store.metrics().propose(header.region_id, store.runtime().now());
        let reply = ReplyTo::new(move |result| {
            store.metrics().proposed(write, store.runtime().now(), &result);
            done(waiting, result);
        });
        service.store.propose(&header, writes, reply);
    }
}
