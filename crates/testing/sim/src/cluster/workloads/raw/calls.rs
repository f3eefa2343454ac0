//! Converts operations of raw clients into protocol requests, and replies into results.

use base::KeyRange;
use bytes::Bytes;
use client::{StoreReply, StoreRequest};
use proto::kvrpcpb::{Context, KvPair};
use proto::{errorpb, kvrpcpb as kv};
use store::{ReadFrom, RequestHeader};

use crate::cluster::checks::history::Op;

/// Pairs of a scan.
const SCAN_MAX: u32 = 10_000;

/// The call for an operation.
pub(crate) fn request(header: &RequestHeader, from: ReadFrom, op: Op) -> StoreRequest {
    let context = Some(Context {
        region_id: header.region_id.0,
        region_epoch: header.epoch.map(proto::epoch_to_proto),
        peer: Some(proto::peer_to_proto(&header.peer)),
        replica_read: from == ReadFrom::Replica,
        ..Context::default()
    });
    match op {
        Op::Get(key) => {
            StoreRequest::RawGet(kv::RawGetRequest { context, key, ..Default::default() })
        }
        Op::Scan { start, end } => StoreRequest::RawScan(kv::RawScanRequest {
            context,
            start_key: start,
            end_key: end,
            limit: SCAN_MAX,
            ..Default::default()
        }),
        Op::Put { mut pairs, latched: for_cas } if pairs.len() == 1 => {
            let (key, value) = pairs.remove(0);
            let put = kv::RawPutRequest { context, key, value, for_cas, ..Default::default() };
            StoreRequest::RawPut(put)
        }
        Op::Put { pairs, latched: for_cas } => {
            let pair = |(key, value)| KvPair { key, value, ..Default::default() };
            let pairs = pairs.into_iter().map(pair).collect();
            let put = kv::RawBatchPutRequest { context, pairs, for_cas, ..Default::default() };
            StoreRequest::RawBatchPut(put)
        }
        Op::Delete { key, latched: for_cas } => {
            let delete = kv::RawDeleteRequest { context, key, for_cas, ..Default::default() };
            StoreRequest::RawDelete(delete)
        }
        Op::DeleteRange { start: start_key, end: end_key } => {
            let delete =
                kv::RawDeleteRangeRequest { context, start_key, end_key, ..Default::default() };
            StoreRequest::RawDeleteRange(delete)
        }
        Op::Cas { key, previous, value } => StoreRequest::RawCompareAndSwap(kv::RawCasRequest {
            context,
            key,
            value,
            previous_not_exist: previous.is_none(),
            previous_value: previous.unwrap_or_default(),
            ..Default::default()
        }),
        Op::Timestamps(_) => unreachable!("these are for the placement driver"),
    }
}

/// Interprets the reply to `op`, which was sent to a region with the range `region`.
pub(crate) fn answer(
    mut reply: StoreReply,
    op: &Op,
    region: &KeyRange,
) -> Result<KvAnswer, Box<errorpb::Error>> {
    if let Some(error) = reply.region_error().take() {
        return Err(Box::new(error));
    }
    let end_of = |start: &Bytes, end: &Bytes| {
        KeyRange::new(start.clone(), end.clone()).intersect(region).end
    };
    let (answer, error) = match (reply, op) {
        (StoreReply::RawGet(reply), _) => {
            (KvAnswer::Value((!reply.not_found).then_some(reply.value)), reply.error)
        }
        (StoreReply::RawScan(reply), Op::Scan { start, end }) => {
            let pairs = reply.kvs.into_iter().map(|pair| (pair.key, pair.value));
            (KvAnswer::Pairs(pairs.collect(), end_of(start, end)), String::new())
        }
        (StoreReply::RawPut(reply), _) => (KvAnswer::Done, reply.error),
        (StoreReply::RawBatchPut(reply), _) => (KvAnswer::Done, reply.error),
        (StoreReply::RawDelete(reply), _) => (KvAnswer::Done, reply.error),
        (StoreReply::RawDeleteRange(reply), Op::DeleteRange { end, .. }) => {
            (KvAnswer::Deleted(end.clone()), reply.error)
        }
        (StoreReply::RawCompareAndSwap(reply), _) => {
            let previous = (!reply.previous_not_exist).then_some(reply.previous_value);
            (KvAnswer::Swapped { previous, succeeded: reply.succeed }, reply.error)
        }
        (reply, op) => unreachable!("{reply:?} is no reply to {op:?}"),
    };
    assert!(error.is_empty(), "the client's requests are sound: {op:?}: {error}");
    Ok(answer)
}

/// The result that a raw client receives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum KvAnswer {
    Value(Option<Bytes>),
    /// The pairs found, and the end of the scanned range (exclusive; empty means unbounded).
    Pairs(Vec<(Bytes, Bytes)>, Bytes),
    Done,
    /// The keys up to there are gone.
    Deleted(Bytes),
    Swapped {
        previous: Option<Bytes>,
        succeeded: bool,
    },
}
