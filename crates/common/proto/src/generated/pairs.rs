//! Answers with many pairs, which are encoded while the pairs are found.
//!
//! A scan finds its pairs in the memory of the engine. A [`KvPair`] for each would cost two counted
//! references and four walks over all of them until the answer is on its way. [`PairWriter`] copies
//! each pair once, to where the answer is made:
//!
//! ```text
//!   engine ── push(key, value) ──▶ PairWriter ──▶ EncodedPairs ──┬─ one copy ──▶ the response
//!                                                                └─ unpack ──▶ Vec<KvPair>
//! ```
//!
//! So the messages here have one field more than `kvrpcpb.proto` says: pairs that follow the others
//! and are encoded already. It is empty wherever an answer is read: [`StoreRequest::call`] and
//! [`StoreReply::from_answer`] unpack it, and an answer from the wire has none.
//!
//! [`StoreRequest::call`]: crate::calls::StoreRequest::call
//! [`StoreReply::from_answer`]: crate::calls::StoreReply::from_answer

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{self, DecodeContext, WireType, message};
use prost::{DecodeError, Message};

use crate::errorpb;
use crate::kvrpcpb::{KeyError, KvPair};

/// The number of the field with the pairs, the same in all messages here.
const PAIRS: u32 = 2;
/// Its tag, and those of key and value within a pair: all are a length and so many bytes.
const PAIR_TAG: u8 = 0x12;
const KEY_TAG: u8 = 0x12;
const VALUE_TAG: u8 = 0x1a;

/// The size of an answer is estimated from so many pairs ...
const SAMPLE_PAIRS: usize = 8;
/// ... but no more is reserved than this: a scan may end long before its limit.
const RESERVED_MAX: usize = 2 << 20;

/// Encodes the pairs of an answer.
#[derive(Debug, Default)]
pub struct PairWriter {
    encoded: Vec<u8>,
    len: usize,
    /// Bytes of all keys and values.
    byte_size: usize,
}

impl PairWriter {
    /// Adds a pair.
    pub fn push(&mut self, key: &[u8], value: &[u8]) {
        let len = field_len(key) + field_len(value);
        // Two tags with their lengths are in `len`; the third takes up to 11 bytes.
        self.encoded.reserve(len + 11);
        self.begin(PAIR_TAG, len);
        self.field(KEY_TAG, key);
        self.field(VALUE_TAG, value);
        self.len += 1;
        self.byte_size += key.len() + value.len();
    }

    /// Called after each pair with the most `pairs` that the answer may get. The buffer then grows
    /// once, and is not copied at each doubling.
    pub fn expect(&mut self, pairs: usize) {
        if self.len == SAMPLE_PAIRS {
            let each = self.encoded.len().div_ceil(SAMPLE_PAIRS);
            let left = pairs.saturating_sub(SAMPLE_PAIRS) + 1;
            self.encoded.reserve(left.saturating_mul(each).min(RESERVED_MAX));
        }
    }

    /// Adds a pair with more in it: an error, as a rule.
    pub fn push_value(&mut self, pair: &KvPair) {
        message::encode(PAIRS, pair, &mut self.encoded);
        self.len += 1;
        self.byte_size += pair.key.len() + pair.value.len();
    }

    /// Moves the pairs of `other` behind these.
    pub fn append(&mut self, other: Self) {
        if self.is_empty() {
            *self = other;
            return;
        }
        self.encoded.extend_from_slice(&other.encoded);
        self.len += other.len;
        self.byte_size += other.byte_size;
    }

    fn field(&mut self, tag: u8, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.begin(tag, bytes.len());
            self.encoded.extend_from_slice(bytes);
        }
    }

    fn begin(&mut self, tag: u8, len: usize) {
        self.encoded.push(tag);
        match u8::try_from(len) {
            Ok(byte) if byte < 0x80 => self.encoded.push(byte),
            _ => encoding::encode_varint(len as u64, &mut self.encoded),
        }
    }

    /// How many pairs there are.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Bytes of all keys and values.
    pub fn byte_size(&self) -> usize {
        self.byte_size
    }

    /// The pairs in the order in which they were pushed.
    pub fn finish(mut self) -> EncodedPairs {
        // An answer counts by its length, and in this process each of its keys keeps the whole
        // buffer alive: room for pairs that did not come is given back.
        if self.encoded.capacity() > 2 * self.encoded.len() {
            self.encoded.shrink_to_fit();
        }
        EncodedPairs(self.encoded.into())
    }
}

/// Bytes of a field. An empty one is left out.
fn field_len(bytes: &[u8]) -> usize {
    match bytes.len() {
        0 => 0,
        len => 1 + encoding::encoded_len_varint(len as u64) + len,
    }
}

/// Pairs that are encoded already: the whole field, once for each pair.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct EncodedPairs(Bytes);

impl EncodedPairs {
    /// Decodes the pairs.
    pub fn into_values(mut self) -> Vec<KvPair> {
        let mut values = Vec::new();
        while self.0.has_remaining() {
            let pair = encoding::decode_key(&mut self.0).and_then(|(_, wire_type)| {
                let context = DecodeContext::default();
                message::merge_repeated(wire_type, &mut values, &mut self.0, context)
            });
            pair.expect("it was encoded here");
        }
        values
    }

    /// Moves the pairs behind `values`.
    fn unpack(&mut self, values: &mut Vec<KvPair>) {
        if !self.0.is_empty() {
            values.append(&mut std::mem::take(self).into_values());
        }
    }
}

/// See `kvrpcpb.proto`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RawScanResponse {
    /// Why the region did not look at the request.
    pub region_error: Option<errorpb::Error>,
    /// The pairs that the scan has found.
    pub kvs: Vec<KvPair>,
    /// Further pairs, already encoded, that follow `kvs`.
    pub encoded: EncodedPairs,
}

/// See `kvrpcpb.proto`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScanResponse {
    /// Why the region did not look at the request.
    pub region_error: Option<errorpb::Error>,
    /// The pairs that the scan has found.
    pub pairs: Vec<KvPair>,
    /// Further pairs, already encoded, that follow `pairs`.
    pub encoded: EncodedPairs,
    /// A lock that exists only in memory was met: resolve it and repeat the whole request.
    pub error: Option<KeyError>,
}

impl RawScanResponse {
    /// Turns encoded pairs into values, for a reader in this process.
    pub fn unpack(&mut self) {
        self.encoded.unpack(&mut self.kvs);
    }
}

impl ScanResponse {
    /// Turns encoded pairs into values, for a reader in this process.
    pub fn unpack(&mut self) {
        self.encoded.unpack(&mut self.pairs);
    }
}

impl Message for RawScanResponse {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        encode_option(1, self.region_error.as_ref(), buffer);
        message::encode_repeated(PAIRS, &self.kvs, buffer);
        buffer.put_slice(&self.encoded.0);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        match tag {
            1 => merge_option(&mut self.region_error, wire_type, buffer, context),
            PAIRS => message::merge_repeated(wire_type, &mut self.kvs, buffer, context),
            _ => encoding::skip_field(wire_type, tag, buffer, context),
        }
    }

    fn encoded_len(&self) -> usize {
        option_len(1, self.region_error.as_ref())
            + message::encoded_len_repeated(PAIRS, &self.kvs)
            + self.encoded.0.len()
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

impl Message for ScanResponse {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        encode_option(1, self.region_error.as_ref(), buffer);
        message::encode_repeated(PAIRS, &self.pairs, buffer);
        buffer.put_slice(&self.encoded.0);
        encode_option(3, self.error.as_ref(), buffer);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        match tag {
            1 => merge_option(&mut self.region_error, wire_type, buffer, context),
            PAIRS => message::merge_repeated(wire_type, &mut self.pairs, buffer, context),
            3 => merge_option(&mut self.error, wire_type, buffer, context),
            _ => encoding::skip_field(wire_type, tag, buffer, context),
        }
    }

    fn encoded_len(&self) -> usize {
        option_len(1, self.region_error.as_ref())
            + message::encoded_len_repeated(PAIRS, &self.pairs)
            + self.encoded.0.len()
            + option_len(3, self.error.as_ref())
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

pub(super) fn encode_option<M: Message>(tag: u32, field: Option<&M>, buffer: &mut impl BufMut) {
    if let Some(field) = field {
        message::encode(tag, field, buffer);
    }
}

pub(super) fn option_len<M: Message>(tag: u32, field: Option<&M>) -> usize {
    field.map_or(0, |field| message::encoded_len(tag, field))
}

pub(super) fn merge_option<M: Message + Default>(
    field: &mut Option<M>,
    wire_type: WireType,
    buffer: &mut impl Buf,
    context: DecodeContext,
) -> Result<(), DecodeError> {
    message::merge(wire_type, field.get_or_insert_default(), buffer, context)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The same pairs, as values and as a writer leaves them.
    fn both() -> (Vec<KvPair>, EncodedPairs) {
        let mut values = Vec::new();
        let mut writer = PairWriter::default();
        let long = vec![b'v'; 300];
        for (key, value) in [(&b"k"[..], &b"v"[..]), (b"", b""), (b"empty", b""), (b"long", &long)]
        {
            let key_bytes = key.to_vec().into();
            let value_bytes = value.to_vec().into();
            values.push(KvPair { key: key_bytes, value: value_bytes, ..Default::default() });
            let mut next = PairWriter::default();
            next.push(key, value);
            writer.append(next);
        }
        let error = Some(KeyError { abort: "why".to_owned(), ..Default::default() });
        values.push(KvPair { key: "e".into(), error, ..Default::default() });
        writer.push_value(&values[4]);
        assert_eq!((writer.len(), writer.byte_size()), (5, 2 + 5 + 4 + 300 + 1));
        (values, writer.finish())
    }

    #[test]
    fn a_scan_that_ends_long_before_its_limit_keeps_no_room_for_it() {
        let mut writer = PairWriter::default();
        for _ in 0..SAMPLE_PAIRS + 1 {
            writer.push(b"key", &[0; 100]);
            writer.expect(10_000);
        }
        let kept = writer.finish().0.try_into_mut().expect("it has one owner");
        assert!(kept.capacity() <= 2 * kept.len(), "{} for {}", kept.capacity(), kept.len());
    }

    #[test]
    fn written_pairs_have_the_bytes_of_values() {
        let (values, written) = both();
        let region_error = Some(errorpb::Error::default());
        let plain = RawScanResponse { region_error, kvs: values.clone(), ..Default::default() };
        let mut encoded =
            RawScanResponse { kvs: vec![], encoded: written.clone(), ..plain.clone() };
        let bytes = plain.encode_to_vec();
        assert_eq!((bytes.len(), &bytes), (plain.encoded_len(), &encoded.encode_to_vec()));
        assert_eq!(encoded.encoded_len(), bytes.len());
        assert_eq!(RawScanResponse::decode(&bytes[..]).expect("just encoded"), plain);
        encoded.unpack();
        assert_eq!(encoded, plain);

        let error = Some(KeyError { abort: "all".to_owned(), ..Default::default() });
        let first = KvPair { commit_ts: 7, ..Default::default() };
        let rest = written;
        let mut scanned =
            ScanResponse { pairs: vec![first], encoded: rest, error, ..Default::default() };
        let bytes = scanned.encode_to_vec();
        assert_eq!(bytes.len(), scanned.encoded_len());
        scanned.unpack();
        assert_eq!(scanned.pairs[1..], values);
        assert_eq!(ScanResponse::decode(&bytes[..]).expect("just encoded"), scanned);
    }
}
