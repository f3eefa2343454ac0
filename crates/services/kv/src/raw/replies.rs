//! The responses of raw commands.

use bytes::Bytes;
use proto::PairWriter;
use proto::kvrpcpb::{self, KvPair};
use txn::raw::{Checksum, Pair};

pub(super) fn value(value: Option<Bytes>) -> kvrpcpb::RawGetResponse {
    let not_found = value.is_none();
    kvrpcpb::RawGetResponse { value: value.unwrap_or_default(), not_found, ..Default::default() }
}

pub(super) fn key_ttl(ttl: Option<u64>) -> kvrpcpb::RawGetKeyTtlResponse {
    let not_found = ttl.is_none();
    let ttl = ttl.unwrap_or_default();
    kvrpcpb::RawGetKeyTtlResponse { ttl, not_found, ..Default::default() }
}

pub(super) fn batch_get(pairs: Vec<Pair>) -> kvrpcpb::RawBatchGetResponse {
    let kv_pair = |Pair { key, value }| KvPair { key, value, ..Default::default() };
    let pairs = pairs.into_iter().map(kv_pair).collect();
    kvrpcpb::RawBatchGetResponse { region_error: None, pairs }
}

pub(super) fn scan(pairs: PairWriter) -> kvrpcpb::RawScanResponse {
    kvrpcpb::RawScanResponse { encoded: pairs.finish(), ..Default::default() }
}

pub(super) fn batch_scan(pairs: PairWriter) -> kvrpcpb::RawBatchScanResponse {
    let kvs = pairs.finish().into_values();
    kvrpcpb::RawBatchScanResponse { region_error: None, kvs }
}

pub(super) fn checksum(sum: Checksum) -> kvrpcpb::RawChecksumResponse {
    let Checksum { checksum, total_kvs, total_bytes } = sum;
    kvrpcpb::RawChecksumResponse { checksum, total_kvs, total_bytes, ..Default::default() }
}

pub(super) fn swapped(succeed: bool, previous: Option<Bytes>) -> kvrpcpb::RawCasResponse {
    kvrpcpb::RawCasResponse {
        succeed,
        previous_not_exist: previous.is_none(),
        previous_value: previous.unwrap_or_default(),
        ..Default::default()
    }
}
