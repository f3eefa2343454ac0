//! Records the stores' answers to transactional clients, and their proposals, for the checks. The
//! requests and replies are the wire messages that the production service takes and returns.

use base::{KeyRange, RegionId, TimeStamp};
use client::{StoreReply, StoreRequest};
use proto::kvrpcpb as kv;
use proto::kvrpcpb::{Context, KvPair};
use store::{Proposal, ReadFrom, ReplyTo};
use txn::ApiVersion;
use txn::mvcc::{Isolation, Key, ReadOptions, Value};
use txn::scheduler::Command;
use txn::wire::requests::{BadRequest, Requests};

use super::World;
use super::event::Moment;
use crate::cluster::checks::seen::Sight;
use crate::cluster::platform::Slot;

/// The target of a read.
#[derive(Clone, Debug)]
pub(crate) enum ReadKeys {
    Key(Key),
    Keys(Vec<Key>),
    Range(KeyRange),
    Locks { start: bytes::Bytes, end: bytes::Bytes, max_ts: TimeStamp },
}

/// Has the answer say when its versions were committed.
pub(crate) fn ask_for_commit_ts(request: &mut StoreRequest) {
    match request {
        StoreRequest::KvGet(get) => get.need_commit_ts = true,
        StoreRequest::KvBatchGet(get) => get.need_commit_ts = true,
        _ => {}
    }
}

impl World {
    /// A store answers a transactional client: others rely on it.
    pub(crate) fn observe(
        &mut self,
        slot: Slot,
        mut request: StoreRequest,
        reply: &mut StoreReply,
    ) {
        if reply.region_error().is_some() {
            return;
        }
        let context = std::mem::take(request.context_mut());
        let region = RegionId(context.region_id);
        let parsed = parse(&context, request, self.local(slot));
        match parsed.unwrap_or_else(|error| panic!("the client's requests are sound: {error}")) {
            Parsed::Command(command) => {
                self.totals.txn_commands += 1;
                self.fates.answered(&command, reply);
                self.floors.answered(&command, reply);
                if matches!(command, Command::CheckTxnStatus(_)) {
                    self.moment(slot, Moment::Read(region));
                }
            }
            Parsed::Validation => self.moment(slot, Moment::Read(region)),
            Parsed::Read(from, read, wanted) => {
                self.totals.txn_reads += 1;
                self.totals.txn_past_reads += u64::from(matches!(from, ReadFrom::Past(_)));
                let view = self.nodes[slot].views().and_then(|views| views.get(region));
                let version = context.region_epoch.map(|epoch| epoch.version);
                let view = view.filter(|view| Some(view.region.epoch.version) == version);
                let range = view.map(|view| view.region.range.clone());
                self.note_read(&read, &wanted, range.as_ref(), reply);
                self.moment(slot, Moment::Read(region));
            }
        }
    }

    /// Records an answered read. `region` is the region's range, or `None` if the range has changed
    /// since.
    fn note_read(
        &mut self,
        read: &ReadOptions,
        wanted: &ReadKeys,
        region: Option<&KeyRange>,
        reply: &StoreReply,
    ) {
        let sights = sights(wanted, reply);
        match (wanted, region) {
            _ if read.isolation != Isolation::Snapshot => {}
            (ReadKeys::Key(_) | ReadKeys::Keys(_), _) => {
                sights.iter().for_each(|sight| self.floors.seen(&sight.key, read.ts));
            }
            (ReadKeys::Range(range), Some(region)) => {
                self.floors.seen_all(region.intersect(range), (read.ts, "a scan"));
            }
            (ReadKeys::Locks { start, end, max_ts }, Some(region)) => {
                let range = region.intersect(&txn::wire::requests::region_range(start, end));
                self.floors.seen_all(range, (*max_ts, "who looked for locks"));
            }
            (_, None) => {}
        }
        self.seen.answered(read, sights, self.fates.safe_point());
    }

    /// A store's service is about to propose. A commit timestamp that the service computed must not
    /// be too low if the proposal is applied.
    pub(crate) fn observe_proposal(&mut self, slot: Slot, proposal: Proposal) -> Proposal {
        let changes: Vec<_> = proposal.writes.iter().collect();
        let (is_computed, wrong) = self.floors.computed(&changes);
        drop(changes);
        if is_computed {
            self.moment(slot, Moment::CommitComputed);
        }
        let Some(wrong) = wrong else { return proposal };
        let Proposal { reply: inner, .. } = proposal;
        let reply = ReplyTo::new(move |result| {
            assert!(result.is_err(), "computed commits are above all who looked: {wrong}");
            inner.answer(result);
        });
        Proposal { reply, ..proposal }
    }
}

/// The result for each key in the reply.
fn sights(wanted: &ReadKeys, reply: &StoreReply) -> Vec<Sight> {
    let value =
        |pair: &KvPair| Value { value: pair.value.clone(), commit_ts: TimeStamp(pair.commit_ts) };
    match (wanted, reply) {
        (ReadKeys::Key(key), StoreReply::KvGet(reply)) if reply.error.is_none() => {
            let found = (!reply.not_found).then(|| Value {
                value: reply.value.clone(),
                commit_ts: TimeStamp(reply.commit_ts),
            });
            vec![Sight { key: key.clone(), found }]
        }
        (ReadKeys::Keys(keys), StoreReply::KvBatchGet(reply)) if reply.error.is_none() => {
            let sight = |key: &Key| {
                let pair = reply.pairs.iter().find(|pair| pair.key == *key.user());
                let is_locked = pair.is_some_and(|pair| pair.error.is_some());
                (!is_locked).then(|| Sight { key: key.clone(), found: pair.map(value) })
            };
            keys.iter().filter_map(sight).collect()
        }
        (ReadKeys::Range(_), StoreReply::KvScan(reply)) if reply.error.is_none() => {
            let found = reply.pairs.iter().filter(|pair| pair.error.is_none());
            found
                .map(|pair| Sight { key: Key::new(pair.key.clone()), found: Some(value(pair)) })
                .collect()
        }
        _ => Vec::new(),
    }
}

const REQUESTS: Requests = Requests { api: ApiVersion::V1 };

/// A parsed request.
enum Parsed {
    Command(Command),
    /// Of a serializable commit. It is checked by its effect on the history.
    Validation,
    Read(ReadFrom, txn::mvcc::ReadOptions, ReadKeys),
}

fn parse(
    context: &Context,
    request: StoreRequest,
    now: base::Instant,
) -> Result<Parsed, BadRequest> {
    let command = match request {
        StoreRequest::KvPrewrite(request) => REQUESTS.prewrite(context, request)?,
        StoreRequest::KvPessimisticLock(request) => {
            Command::Lock(REQUESTS.lock(context, request, now)?)
        }
        StoreRequest::KvPessimisticRollback(request) => {
            Command::Unlock(REQUESTS.unlock(context, request)?)
        }
        StoreRequest::KvTxnHeartBeat(request) => REQUESTS.heart_beat(context, request)?,
        StoreRequest::KvCheckTxnStatus(request) => REQUESTS.check_txn_status(context, request)?,
        StoreRequest::KvCheckSecondaryLocks(request) => {
            REQUESTS.check_secondary_locks(context, request)?
        }
        StoreRequest::KvCommit(request) => REQUESTS.commit(context, request)?,
        StoreRequest::KvBatchRollback(request) => REQUESTS.rollback(context, request)?,
        StoreRequest::KvResolveLock(request) => {
            Command::Resolve(REQUESTS.resolve(context, request)?)
        }
        StoreRequest::RawCoprocessor(_) => return Ok(Parsed::Validation),
        request => return parse_read(context, request),
    };
    Ok(Parsed::Command(command))
}

fn parse_read(context: &Context, request: StoreRequest) -> Result<Parsed, BadRequest> {
    let (ts, wanted) = match request {
        StoreRequest::KvGet(kv::GetRequest { key, version, .. }) => {
            (version, ReadKeys::Key(REQUESTS.key(context, key)?))
        }
        StoreRequest::KvBatchGet(kv::BatchGetRequest { keys, version, .. }) => {
            (version, ReadKeys::Keys(REQUESTS.keys(context, keys)?))
        }
        StoreRequest::KvScan(request) => {
            let version = request.version;
            let (_, range) = REQUESTS.scan(context, request)?;
            (version, ReadKeys::Range(range))
        }
        StoreRequest::Coprocessor(request) => {
            let [range] = &request.ranges[..] else { unreachable!("clients ask for one range") };
            let range = REQUESTS.range(context, &range.start, &range.end)?;
            (request.start_ts, ReadKeys::Range(range))
        }
        StoreRequest::KvScanLock(request) => {
            let start = request.start_key;
            let end = request.end_key;
            let max_ts = TimeStamp(request.max_version);
            (request.max_version, ReadKeys::Locks { start, end, max_ts })
        }
        other => unreachable!("{} is not served here", other.name()),
    };
    let read = REQUESTS.read_options(context, ts);
    Ok(Parsed::Read(ReadFrom::of(context, TimeStamp(ts)), read, wanted))
}
