//! The plain model of etcd's keys: a whole map for each revision.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use proto::etcdserverpb::compare::TargetUnion;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{Compare, PutRequest, RangeRequest, TxnRequest, TxnResponse};
use proto::mvccpb::event::EventType;
use proto::mvccpb::{Event, KeyValue};

type Keys = BTreeMap<Bytes, KeyValue>;

/// One key if `end` is empty, or else the keys from `key` up to `end`.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) key: Bytes,
    pub(super) end: Bytes,
}

/// The result of a transaction, without its headers.
#[derive(Debug, PartialEq)]
pub(super) struct Answer {
    succeeded: bool,
    steps: Vec<Step>,
}

/// The result of an operation: pairs that were read or replaced, and how many keys it met.
#[derive(Debug, PartialEq)]
enum Step {
    Put(Option<KeyValue>),
    Read(Vec<KeyValue>, i64),
    Deleted(Vec<KeyValue>, i64),
}

/// The keys at the end of each revision, and the events that led there.
pub(super) struct Model {
    revisions: Vec<(Keys, Vec<Event>)>,
}

impl Span {
    pub(super) fn new(key: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        Self { key: key.into(), end: end.into() }
    }

    /// All keys that clients and the cluster write.
    pub(super) fn all() -> Self {
        Self::new("!", "~")
    }

    fn contains(&self, key: &Bytes) -> bool {
        if self.end.is_empty() { *key == self.key } else { self.key <= *key && *key < self.end }
    }

    fn of(&self, keys: &Keys) -> Vec<KeyValue> {
        keys.values().filter(|kv| self.contains(&kv.key)).cloned().collect()
    }
}

impl Answer {
    pub(super) fn of(response: TxnResponse) -> Self {
        let steps = response.responses.into_iter().map(|op| match op.response {
            Some(Response::ResponsePut(put)) => Step::Put(put.prev_kv),
            Some(Response::ResponseRange(range)) => Step::Read(range.kvs, range.count),
            Some(Response::ResponseDeleteRange(gone)) => Step::Deleted(gone.prev_kvs, gone.deleted),
            other => panic!("etcd answers in kind: {other:?}"),
        });
        Self { succeeded: response.succeeded, steps: steps.collect() }
    }

    /// Whether the transaction made a revision.
    pub(super) fn wrote(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Put(_) | Step::Deleted(_, 1..)))
    }

    /// The first pair that was read.
    pub(super) fn first_read(&self) -> Option<&KeyValue> {
        self.steps.iter().find_map(|step| match step {
            Step::Read(kvs, _) => kvs.first(),
            Step::Put(_) | Step::Deleted(..) => None,
        })
    }
}

impl Default for Model {
    /// An empty etcd is at revision 1.
    fn default() -> Self {
        Self { revisions: vec![Default::default(); 2] }
    }
}

impl Model {
    pub(super) fn revision(&self) -> i64 {
        self.revisions.len() as i64 - 1
    }

    pub(super) fn keys(&self, revision: i64) -> &Keys {
        &self.revisions[revision as usize].0
    }

    pub(super) fn events(&self, revision: i64) -> &[Event] {
        &self.revisions[revision as usize].1
    }

    /// Adds the next revision.
    pub(super) fn append(&mut self, events: Vec<Event>) {
        let mut keys = self.keys(self.revision()).clone();
        events.iter().for_each(|event| apply(&mut keys, event));
        self.revisions.push((keys, events));
    }

    /// The answer and the events of a transaction that runs on the keys of a revision.
    pub(super) fn run(&self, on: i64, txn: &TxnRequest) -> (Answer, Vec<Event>) {
        let mut keys = self.keys(on).clone();
        let succeeded = txn.compare.iter().all(|compare| holds(&keys, compare));
        let (mut steps, mut events) = (Vec::new(), Vec::new());
        for op in if succeeded { &txn.success } else { &txn.failure } {
            let done = events.len();
            steps.push(match &op.request {
                Some(Request::RequestRange(range)) if range.revision > 0 => {
                    read(self.keys(range.revision), range)
                }
                Some(Request::RequestRange(range)) => read(&keys, range),
                Some(Request::RequestPut(request)) => {
                    let before = keys.get(&request.key);
                    events.push(put(before, request, on + 1));
                    Step::Put(before.filter(|_| request.prev_kv).cloned())
                }
                Some(Request::RequestDeleteRange(delete)) => {
                    let gone = Span::new(delete.key.clone(), delete.range_end.clone()).of(&keys);
                    events.extend(gone.iter().map(|kv| deletion(kv, on + 1)));
                    let count = gone.len() as i64;
                    Step::Deleted(if delete.prev_kv { gone } else { Vec::new() }, count)
                }
                other => unreachable!("no client sends {other:?}"),
            });
            events[done..].iter().for_each(|event| apply(&mut keys, event));
        }
        (Answer { succeeded, steps }, events)
    }

    /// The lease of which a revision deletes all keys and does nothing else.
    pub(super) fn lease_ended_by(&self, revision: i64) -> Option<i64> {
        let (before, events) = (self.keys(revision - 1), self.events(revision));
        let lease = before.get(&pair(events.first()?).key)?.lease;
        let attached = before.values().filter(|kv| kv.lease == lease);
        let deletions: Vec<_> = attached.map(|kv| deletion(kv, revision)).collect();
        (lease != 0 && deletions == events).then_some(lease)
    }

    /// The events of a watch in some revisions, each with the pair before it.
    pub(super) fn watched(&self, span: &Span, revisions: RangeInclusive<i64>) -> Vec<Event> {
        let of_revision = |revision| {
            let own = self.events(revision).iter().filter(|event| span.contains(&pair(event).key));
            own.map(move |event| Event {
                prev_kv: self.keys(revision - 1).get(&pair(event).key).cloned(),
                ..event.clone()
            })
        };
        revisions.flat_map(of_revision).collect()
    }
}

/// The key of an event, as the event leaves it.
pub(super) fn pair(event: &Event) -> &KeyValue {
    event.kv.as_ref().expect("an event is of a key")
}

fn apply(keys: &mut Keys, event: &Event) {
    let kv = pair(event);
    match event.r#type() {
        EventType::Put => keys.insert(kv.key.clone(), kv.clone()),
        EventType::Delete => keys.remove(&kv.key),
    };
}

fn holds(keys: &Keys, compare: &Compare) -> bool {
    let revision = keys.get(&compare.key).map_or(0, |kv| kv.mod_revision);
    compare.target_union == Some(TargetUnion::ModRevision(revision))
}

fn read(keys: &Keys, range: &RangeRequest) -> Step {
    let mut kvs = Span::new(range.key.clone(), range.range_end.clone()).of(keys);
    let count = kvs.len() as i64;
    if range.limit > 0 {
        kvs.truncate(range.limit as usize);
    }
    Step::Read(kvs, count)
}

fn put(before: Option<&KeyValue>, request: &PutRequest, revision: i64) -> Event {
    let kv = KeyValue {
        key: request.key.clone(),
        value: request.value.clone(),
        create_revision: before.map_or(revision, |kv| kv.create_revision),
        mod_revision: revision,
        version: before.map_or(1, |kv| kv.version + 1),
        lease: request.lease,
    };
    Event { r#type: EventType::Put.into(), kv: Some(kv), prev_kv: None }
}

fn deletion(before: &KeyValue, revision: i64) -> Event {
    let kv = KeyValue { key: before.key.clone(), mod_revision: revision, ..KeyValue::default() };
    Event { r#type: EventType::Delete.into(), kv: Some(kv), prev_kv: None }
}
