//! Txn: compare, then do the one or the other list of operations, as one write.
//!
//! ```text
//!   request ── check: sizes, keys, no key written twice      says nothing of the keys there are
//!           ── choose: all comparisons, nested ones too, on the keys as they are before
//!           ── admit: what was chosen, on the same keys      the last point of a refusal
//!           ── carry out, operation by operation             each sees those before it
//! ```
//!
//! The limits on a request's operations and size are in `lib.rs`.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest,
    RequestOp, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};
use proto::mvccpb::KeyValue;

use crate::draft::Draft;
use crate::span::Span;
use crate::store::event::Event;
use crate::store::removal::Removal;
use crate::{EVENT_BYTES, EtcdError, EtcdKeys, TXN_OPS_MAX, WRITE_BYTES_MAX, range};

impl EtcdKeys {
    /// Txn, of operations that only read.
    pub fn read_txn(&self, request: &TxnRequest) -> Result<TxnResponse, EtcdError> {
        assert!(only_reads(request), "a write needs a plan");
        let mut draft = Draft::new(self);
        let response = txn(&mut draft, request);
        draft.values.check()?;
        let mut response = response?;
        response.header = Some(self.header());
        Ok(response)
    }

    /// How many keys the comparisons and the reads of both branches look at, about.
    pub fn looked_at_by_txn(&self, request: &TxnRequest) -> usize {
        let compared = request.compare.iter().take(TXN_OPS_MAX).map(|compare| {
            self.store.count(&Span::new(&compare.key, &compare.range_end), i64::MAX)
        });
        let ops = [&request.success, &request.failure].map(|ops| ops.iter().take(TXN_OPS_MAX));
        let read = ops.into_iter().flatten().map(|op| match &op.request {
            Some(Request::RequestRange(range)) => self.looked_at(range),
            Some(Request::RequestTxn(nested)) => self.looked_at_by_txn(nested),
            _ => 0,
        });
        compared.chain(read).sum()
    }
}

/// Whether no operation of either branch can change anything.
pub fn only_reads(request: &TxnRequest) -> bool {
    request.success.iter().chain(&request.failure).all(|op| match &op.request {
        Some(Request::RequestTxn(nested)) => only_reads(nested),
        Some(Request::RequestRange(_)) | None => true,
        Some(Request::RequestPut(_) | Request::RequestDeleteRange(_)) => false,
    })
}

/// Plans a transaction on the draft, or refuses it and leaves the draft as it is. The answer lacks
/// its header.
pub(crate) fn txn(draft: &mut Draft<'_>, request: &TxnRequest) -> Result<TxnResponse, EtcdError> {
    check(request, TXN_OPS_MAX)?;
    Written::of_branch(&request.success)?;
    Written::of_branch(&request.failure)?;
    let chosen = Chosen::choose(draft, request);
    let mut weight = Weight::default();
    chosen.admit_writes(draft, &mut weight)?;
    chosen.admit_reads(draft)?;
    weight.admit(draft)?;
    Ok(chosen.carry_out(draft))
}

/// Put, as a write of its own.
pub(crate) fn put(draft: &mut Draft<'_>, request: &PutRequest) -> Result<PutResponse, EtcdError> {
    check_put(request)?;
    admit_put(draft, request)?;
    Weight::of_put(draft, request).admit(draft)?;
    Ok(carry_out_put(draft, request))
}

/// DeleteRange, as a write of its own.
pub(crate) fn delete(
    draft: &mut Draft<'_>,
    request: &DeleteRangeRequest,
) -> Result<DeleteRangeResponse, EtcdError> {
    check_delete(request)?;
    Weight::of_delete(draft, request).admit(draft)?;
    Ok(carry_out_delete(draft, request))
}

fn check(request: &TxnRequest, ops_max: usize) -> Result<(), EtcdError> {
    let ops = request.compare.len().max(request.success.len()).max(request.failure.len());
    let nested_max = ops_max.checked_sub(ops).ok_or(EtcdError::TooManyOps)?;
    if request.compare.iter().any(|compare| compare.key.is_empty()) {
        return Err(EtcdError::EmptyKey);
    }
    for op in request.success.iter().chain(&request.failure) {
        match &op.request {
            Some(Request::RequestRange(range)) => range::check(range)?,
            Some(Request::RequestPut(put)) => check_put(put)?,
            Some(Request::RequestDeleteRange(delete)) => check_delete(delete)?,
            Some(Request::RequestTxn(nested)) => check(nested, nested_max)?,
            None => return Err(EtcdError::KeyNotFound),
        }
    }
    Ok(())
}

fn check_put(request: &PutRequest) -> Result<(), EtcdError> {
    if request.key.is_empty() {
        return Err(EtcdError::EmptyKey);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(EtcdError::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(EtcdError::LeaseProvided);
    }
    Ok(())
}

fn check_delete(request: &DeleteRangeRequest) -> Result<(), EtcdError> {
    if request.key.is_empty() { Err(EtcdError::EmptyKey) } else { Ok(()) }
}

/// The keys that a list of operations may write. No key may be put twice, or both put and deleted.
/// Only one branch of a nested transaction runs, so the two branches may write the same key. An
/// open-ended deletion may overlap puts, as in etcd, whose check treats such a range as empty.
#[derive(Default)]
struct Written {
    puts: BTreeSet<Bytes>,
    deletes: Vec<Span>,
}

impl Written {
    fn of_branch(ops: &[RequestOp]) -> Result<Self, EtcdError> {
        let mut written = Self::default();
        for op in ops {
            if let Some(Request::RequestDeleteRange(delete)) = &op.request {
                let span = Span::new(&delete.key, &delete.range_end);
                written.deletes.extend(Some(span).filter(|span| !matches!(span, Span::From(_))));
            }
        }
        for op in ops {
            if let Some(Request::RequestTxn(nested)) = &op.request {
                let either = Self::either(nested)?;
                either.puts.into_iter().try_for_each(|key| written.put(key))?;
                written.deletes.extend(either.deletes);
            }
        }
        for op in ops {
            if let Some(Request::RequestPut(put)) = &op.request {
                written.put(put.key.clone())?;
            }
        }
        Ok(written)
    }

    fn either(request: &TxnRequest) -> Result<Self, EtcdError> {
        let mut either = Self::of_branch(&request.success)?;
        let other = Self::of_branch(&request.failure)?;
        either.puts.extend(other.puts);
        either.deletes.extend(other.deletes);
        Ok(either)
    }

    fn put(&mut self, key: Bytes) -> Result<(), EtcdError> {
        if self.deletes.iter().any(|span| span.contains(&key)) || !self.puts.insert(key) {
            return Err(EtcdError::DuplicateKey);
        }
        Ok(())
    }
}

/// A transaction whose comparisons are made.
struct Chosen<'r> {
    succeeded: bool,
    steps: Vec<Step<'r>>,
}

enum Step<'r> {
    Range(&'r RangeRequest),
    Put(&'r PutRequest),
    Delete(&'r DeleteRangeRequest),
    Txn(Chosen<'r>),
}

impl<'r> Chosen<'r> {
    fn choose(draft: &Draft<'_>, request: &'r TxnRequest) -> Self {
        let succeeded = request.compare.iter().all(|compare| holds(draft, compare));
        let ops = if succeeded { &request.success } else { &request.failure };
        let steps = ops.iter().map(|op| match op.request.as_ref().expect("checked") {
            Request::RequestRange(range) => Step::Range(range),
            Request::RequestPut(put) => Step::Put(put),
            Request::RequestDeleteRange(delete) => Step::Delete(delete),
            Request::RequestTxn(nested) => Step::Txn(Self::choose(draft, nested)),
        });
        Self { succeeded, steps: steps.collect() }
    }

    fn admit_writes(&self, draft: &Draft<'_>, weight: &mut Weight) -> Result<(), EtcdError> {
        for step in &self.steps {
            match step {
                Step::Range(_) => {}
                Step::Put(put) => {
                    admit_put(draft, put)?;
                    weight.add(&Weight::of_put(draft, put));
                }
                Step::Delete(delete) => weight.add(&Weight::of_delete(draft, delete)),
                Step::Txn(nested) => nested.admit_writes(draft, weight)?,
            }
        }
        Ok(())
    }

    /// After the writes: etcd tells what is wrong with a put before what is wrong with a read.
    fn admit_reads(&self, draft: &Draft<'_>) -> Result<(), EtcdError> {
        self.steps.iter().try_for_each(|step| match step {
            Step::Range(range) => draft.checked_revision(range.revision).map(drop),
            Step::Txn(nested) => nested.admit_reads(draft),
            Step::Put(_) | Step::Delete(_) => Ok(()),
        })
    }

    fn carry_out(&self, draft: &mut Draft<'_>) -> TxnResponse {
        let responses = self.steps.iter().map(|step| step.carry_out(draft)).collect();
        TxnResponse { header: None, succeeded: self.succeeded, responses }
    }
}

impl Step<'_> {
    fn carry_out(&self, draft: &mut Draft<'_>) -> ResponseOp {
        let mut response = match self {
            Self::Range(request) => Response::ResponseRange(range::range(draft, request)),
            Self::Put(request) => Response::ResponsePut(carry_out_put(draft, request)),
            Self::Delete(request) => {
                Response::ResponseDeleteRange(carry_out_delete(draft, request))
            }
            Self::Txn(chosen) => Response::ResponseTxn(chosen.carry_out(draft)),
        };
        // Answers within a transaction tell the revision and nothing else, and those of nested
        // transactions not even that.
        let revision = draft.revision();
        let header = Some(ResponseHeader { revision, ..Default::default() });
        match &mut response {
            Response::ResponseRange(response) => response.header = header,
            Response::ResponsePut(response) => response.header = header,
            Response::ResponseDeleteRange(response) => response.header = header,
            Response::ResponseTxn(response) => response.header = Some(ResponseHeader::default()),
        }
        ResponseOp { response: Some(response) }
    }
}

fn admit_put(draft: &Draft<'_>, request: &PutRequest) -> Result<(), EtcdError> {
    let keeps = request.ignore_value || request.ignore_lease;
    if keeps && draft.now(&request.key).is_none() {
        return Err(EtcdError::KeyNotFound);
    }
    // During a restore a key may name a lease that is not yet granted.
    let kept = request.ignore_lease.then(|| draft.now(&request.key)).flatten();
    let lease = kept.map_or(request.lease, |put| put.kv.lease);
    if lease != 0 && draft.lease(lease).is_none() {
        return Err(EtcdError::LeaseNotFound);
    }
    Ok(())
}

fn carry_out_put(draft: &mut Draft<'_>, request: &PutRequest) -> PutResponse {
    let needs_before = request.ignore_value || request.ignore_lease || request.prev_kv;
    let before = needs_before.then(|| draft.now(&request.key)).flatten();
    let kept = || before.expect("admitted");
    let value = match request.ignore_value {
        true => draft.values.value(kept()),
        false => request.value.clone(),
    };
    let lease = if request.ignore_lease { kept().kv.lease } else { request.lease };
    let prev_kv = before.filter(|_| request.prev_kv).map(|put| draft.values.whole(put));
    draft.put(&request.key, &value, lease);
    PutResponse { header: None, prev_kv }
}

fn carry_out_delete(draft: &mut Draft<'_>, request: &DeleteRangeRequest) -> DeleteRangeResponse {
    let DeleteRangeRequest { key, range_end, prev_kv } = request.clone();
    let span = Span::new(&key, &range_end);
    let there = || draft.in_span(&span, draft.revision());
    let count = draft.count(&span, draft.revision());
    let prev_kvs = there().take_while(|_| prev_kv).map(|put| draft.values.whole(put)).collect();
    if draft.removes && count > 1 {
        draft.remove(&Removal::Range { key, range_end });
    } else {
        let keys: Vec<Bytes> = there().map(|put| put.kv.key.clone()).collect();
        keys.iter().for_each(|key| draft.delete(key));
    }
    let deleted = i64::try_from(count).expect("they are in memory");
    DeleteRangeResponse { header: None, deleted, prev_kvs }
}

/// An upper bound on the size of a write.
#[derive(Default)]
struct Weight {
    puts: usize,
    deletes: usize,
    /// Bytes of deleted values that the answer holds.
    answered: usize,
    lacks_room: bool,
}

impl Weight {
    fn of_put(draft: &Draft<'_>, request: &PutRequest) -> Self {
        let kept = request.ignore_value.then(|| draft.now(&request.key)).flatten();
        let value = kept.map_or(request.value.len(), Event::value_len);
        let lacks_room = draft.check_room(&request.key).is_err();
        Self { puts: request.key.len() + value + EVENT_BYTES, lacks_room, ..Self::default() }
    }

    /// Deletions make room, so they are taken when there is none.
    fn of_delete(draft: &Draft<'_>, request: &DeleteRangeRequest) -> Self {
        let span = Span::new(&request.key, &request.range_end);
        let there = || draft.in_span(&span, draft.revision());
        let deletes = draft.deletion_bytes(there().map(|put| &put.kv.key));
        let answered = there().take_while(|_| request.prev_kv).map(Event::value_len).sum();
        Self { deletes, answered, ..Self::default() }
    }

    fn add(&mut self, other: &Self) {
        self.puts += other.puts;
        self.deletes += other.deletes;
        self.answered += other.answered;
        self.lacks_room |= other.lacks_room;
    }

    fn admit(&self, draft: &mut Draft<'_>) -> Result<(), EtcdError> {
        let deferred = |_| EtcdError::Deferred { bytes: self.answered };
        if self.answered > draft.keys.limits.memory / 4 {
            return Err(EtcdError::AnswerTooLarge);
        }
        if self.puts + draft.admit_deletions(self.deletes).map_err(deferred)? > WRITE_BYTES_MAX {
            return Err(EtcdError::TooLarge);
        }
        if self.lacks_room { Err(EtcdError::NoSpace) } else { Ok(()) }
    }
}

/// Whether a comparison holds for every key in its range. An empty range is compared as a key of
/// version 0, except that a value comparison then always fails.
fn holds(draft: &Draft<'_>, compare: &Compare) -> bool {
    let span = Span::new(&compare.key, &compare.range_end);
    let mut there = draft.in_span(&span, draft.revision()).peekable();
    if there.peek().is_none() {
        return compare.target() != CompareTarget::Value
            && holds_for(compare, &KeyValue::default());
    }
    there.all(|put| match compare.target() {
        CompareTarget::Value => holds_for(compare, &draft.values.whole(put)),
        _ => holds_for(compare, &put.kv),
    })
}

/// A target without its number, or with that of another target, is compared with zero.
fn holds_for(compare: &Compare, kv: &KeyValue) -> bool {
    let union = compare.target_union.as_ref();
    let number = |read: fn(&TargetUnion) -> Option<i64>| union.and_then(read).unwrap_or(0);
    let ordering = match compare.target() {
        CompareTarget::Version => kv.version.cmp(&number(|union| match union {
            TargetUnion::Version(version) => Some(*version),
            _ => None,
        })),
        CompareTarget::Create => kv.create_revision.cmp(&number(|union| match union {
            TargetUnion::CreateRevision(revision) => Some(*revision),
            _ => None,
        })),
        CompareTarget::Mod => kv.mod_revision.cmp(&number(|union| match union {
            TargetUnion::ModRevision(revision) => Some(*revision),
            _ => None,
        })),
        CompareTarget::Lease => kv.lease.cmp(&number(|union| match union {
            TargetUnion::Lease(lease) => Some(*lease),
            _ => None,
        })),
        CompareTarget::Value => kv.value.as_ref().cmp(match union {
            Some(TargetUnion::Value(value)) => value.as_ref(),
            _ => &[],
        }),
    };
    match compare.result() {
        CompareResult::Equal => ordering.is_eq(),
        CompareResult::Greater => ordering.is_gt(),
        CompareResult::Less => ordering.is_lt(),
        CompareResult::NotEqual => ordering.is_ne(),
    }
}
