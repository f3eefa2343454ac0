//! The request of a raw load, whose pairs are decoded in their place.
//!
//! A [`KvPair`] has room for any error, and so takes most of a KiB. The generated code would move
//! each pair into a list that doubles: a twentieth of a load's processor time.

#![allow(deprecated, reason = "the field `ttl` is still on the wire")]

use bytes::{Buf, BufMut};
use prost::encoding::{self, DecodeContext, WireType, bool, message, string, uint64};
use prost::{DecodeError, Message};

use super::pairs::{encode_option, merge_option, option_len};
use crate::kvrpcpb::{Context, KvPair};

const CONTEXT: u32 = 1;
const PAIRS: u32 = 2;
const CF: u32 = 3;
const TTL: u32 = 4;
const FOR_CAS: u32 = 5;
const TTLS: u32 = 6;

/// Room is made for at most so many pairs at once.
const PAIRS_AHEAD_MAX: usize = 1024;

/// A shorter field gets only its share of a pair's room. The lists of ids of an outer message look
/// like further pairs, and must get no more than their [weight](crate::weight), 16 bytes for each.
const FULL_LEN: usize = size_of::<KvPair>().div_ceil(16);

/// Writes many keys at once, all or none.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RawBatchPutRequest {
    /// The region, and how to serve the request.
    pub context: Option<Context>,
    /// The keys and their values.
    pub pairs: Vec<KvPair>,
    /// The family.
    pub cf: String,
    /// No longer looked at.
    #[deprecated]
    pub ttl: u64,
    /// Whether the write waits for compare-and-swaps of its keys.
    pub for_cas: bool,
    /// Seconds to live: no number, a number for all keys, or a number for each key.
    pub ttls: Vec<u64>,
}

impl Message for RawBatchPutRequest {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        encode_option(CONTEXT, self.context.as_ref(), buffer);
        message::encode_repeated(PAIRS, &self.pairs, buffer);
        if !self.cf.is_empty() {
            string::encode(CF, &self.cf, buffer);
        }
        if self.ttl != 0 {
            uint64::encode(TTL, &self.ttl, buffer);
        }
        if self.for_cas {
            bool::encode(FOR_CAS, &self.for_cas, buffer);
        }
        uint64::encode_packed(TTLS, &self.ttls, buffer);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        let (field, merged) = match tag {
            CONTEXT => ("context", merge_option(&mut self.context, wire_type, buffer, context)),
            PAIRS => {
                let pair = add_pair(&mut self.pairs, buffer.chunk());
                ("pairs", message::merge(wire_type, pair, buffer, context))
            }
            CF => ("cf", string::merge(wire_type, &mut self.cf, buffer, context)),
            TTL => ("ttl", uint64::merge(wire_type, &mut self.ttl, buffer, context)),
            FOR_CAS => ("for_cas", bool::merge(wire_type, &mut self.for_cas, buffer, context)),
            TTLS => ("ttls", uint64::merge_repeated(wire_type, &mut self.ttls, buffer, context)),
            _ => return encoding::skip_field(wire_type, tag, buffer, context),
        };
        merged.map_err(|mut error| {
            error.push("RawBatchPutRequest", field);
            error
        })
    }

    fn encoded_len(&self) -> usize {
        let unless = |is_default, len| if is_default { 0 } else { len };
        option_len(CONTEXT, self.context.as_ref())
            + message::encoded_len_repeated(PAIRS, &self.pairs)
            + unless(self.cf.is_empty(), string::encoded_len(CF, &self.cf))
            + unless(self.ttl == 0, uint64::encoded_len(TTL, &self.ttl))
            + unless(!self.for_cas, bool::encoded_len(FOR_CAS, &self.for_cas))
            + uint64::encoded_len_packed(TTLS, &self.ttls)
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

/// An empty pair for the field whose length `ahead` begins with.
fn add_pair<'a>(pairs: &'a mut Vec<KvPair>, ahead: &[u8]) -> &'a mut KvPair {
    if pairs.is_empty() {
        pairs.reserve_exact(pairs_to_expect(ahead));
    }
    pairs.resize_with(pairs.len() + 1, KvPair::default);
    pairs.last_mut().expect("a pair was added")
}

fn pairs_to_expect(ahead: &[u8]) -> usize {
    let (mut rest, mut pairs, mut bytes) = (ahead, 0, 0);
    while pairs < PAIRS_AHEAD_MAX
        && let Ok(len) = prost::decode_length_delimiter(&mut rest)
        && let Some(behind) = rest.get(len..)
    {
        (rest, pairs, bytes) = (behind, pairs + 1, bytes + len.min(FULL_LEN));
        if !matches!(encoding::decode_key(&mut rest), Ok((PAIRS, WireType::LengthDelimited))) {
            break;
        }
    }
    bytes / FULL_LEN
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tikvpb::BatchCommandsRequest;
    use crate::tikvpb::batch_commands_request::{Request, request::Cmd};

    /// The message as prost generates it.
    #[derive(Clone, PartialEq, Message)]
    struct Generated {
        #[prost(message, optional, tag = "1")]
        context: Option<Context>,
        #[prost(message, repeated, tag = "2")]
        pairs: Vec<KvPair>,
        #[prost(string, tag = "3")]
        cf: String,
        #[prost(uint64, tag = "4")]
        ttl: u64,
        #[prost(bool, tag = "5")]
        for_cas: bool,
        #[prost(uint64, repeated, tag = "6")]
        ttls: Vec<u64>,
    }

    fn of_pairs(count: usize, value_len: usize) -> RawBatchPutRequest {
        let value = bytes::Bytes::from(vec![7; value_len]);
        let pair = KvPair { key: "key".into(), value, ..Default::default() };
        RawBatchPutRequest { pairs: vec![pair; count], ..Default::default() }
    }

    #[test]
    fn whole_and_damaged_bytes_are_read_and_written_as_by_generated_code() {
        let context = Some(Context { region_id: 5, ..Default::default() });
        let (cf, ttls) = ("write".to_owned(), vec![1, 300, 0]);
        let all = RawBatchPutRequest { context, cf, ttl: 9, for_cas: true, ttls, ..of_pairs(3, 9) };
        let whole = all.encode_to_vec();
        assert_eq!(RawBatchPutRequest::decode(&whole[..]).as_ref(), Ok(&all));
        let cut = (0..=whole.len()).map(|len| whole[..len].to_vec());
        let flipped = (0..8 * whole.len()).map(|bit| {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            bytes
        });
        for bytes in cut.chain(flipped) {
            let own = RawBatchPutRequest::decode(&bytes[..]).map_err(|it| it.to_string());
            let generated = Generated::decode(&bytes[..])
                .map_err(|it| it.to_string().replace("Generated", "RawBatchPutRequest"));
            assert_eq!(
                own.map(|it| (it.encoded_len(), it.encode_to_vec())),
                generated.map(|it| (it.encoded_len(), it.encode_to_vec())),
                "{bytes:?}"
            );
        }
    }

    /// The capacity of the pairs, when `behind` follows the request in a message of a stream.
    fn room(request: RawBatchPutRequest, behind: &[u8]) -> usize {
        let requests = vec![Request { cmd: Some(Cmd::RawBatchPut(request.clone())) }];
        let bytes = BatchCommandsRequest { requests, ..Default::default() }.encode_to_vec();
        let message = BatchCommandsRequest::decode(&[&bytes, behind].concat()[..]).expect("whole");
        let Some(Cmd::RawBatchPut(decoded)) = &message.requests[0].cmd else { panic!("no put") };
        assert_eq!(*decoded, request);
        decoded.pairs.capacity()
    }

    #[test]
    fn the_list_of_pairs_gets_its_room_at_once() {
        assert_eq!(room(of_pairs(250, 100), b""), 250);
        assert_eq!(room(of_pairs(PAIRS_AHEAD_MAX + 1, 100), b""), 2 * PAIRS_AHEAD_MAX);
    }

    #[test]
    fn empty_lists_of_ids_get_no_room_as_pairs() {
        assert!(room(of_pairs(1, 100_000), &b"\x12\0".repeat(1000)) <= 4);
    }
}
