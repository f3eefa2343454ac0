//! CHECKSUM: a single number over the pairs of a table, independent of their order.

use crc_fast::{CrcAlgorithm, Digest};
use prost::Message;

use crate::error::{Error, Result};
use crate::executors::Scanner;
use crate::select::{Answer, Request};
use crate::source::{Pair, Source};
use crate::tipb::{self, ChecksumAlgorithm};

/// CRC-64 in the variant of xz files, which TiKV uses.
fn crc64<'a>(data: impl IntoIterator<Item = &'a [u8]>) -> u64 {
    let mut digest = Digest::new(CrcAlgorithm::Crc64Xz);
    data.into_iter().for_each(|piece| digest.update(piece));
    digest.finalize()
}

/// Serves a request for a checksum.
pub fn checksum(request: &Request, source: &mut dyn Source) -> Result<Answer> {
    let plan = tipb::ChecksumRequest::decode(request.data.clone())
        .map_err(|cause| Error::plan(format!("the request for a checksum is damaged: {cause}")))?;
    if plan.algorithm != i32::from(ChecksumAlgorithm::Crc64Xor) {
        return Err(Error::plan(format!("checksum algorithm {} is not served", plan.algorithm)));
    }
    let mut sum = tipb::ChecksumResponse::default();
    let mut scanner = Scanner::new(source, &request.ranges, false, None);
    let mut take = |pair: Pair<'_>| {
        let (prefix, rest) = match &plan.rule {
            None => (&[][..], pair.key),
            Some(rule) => {
                let rest = pair.key.strip_prefix(&rule.new_prefix[..]);
                let rest = rest.ok_or_else(|| {
                    Error::plan(format!("the key {:02x?} has another prefix", pair.key))
                })?;
                (&rule.old_prefix[..], rest)
            }
        };
        sum.checksum ^= crc64([prefix, rest, pair.value]);
        sum.total_kvs += 1;
        sum.total_bytes += (prefix.len() + rest.len() + pair.value.len()) as u64;
        Ok(())
    };
    while scanner.read(usize::MAX, &mut take)? {}
    let data = sum.encode_to_vec();
    let pairs = sum.total_kvs;
    Ok(Answer { data, pairs, can_be_kept: true, ..Answer::default() })
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_sum_is_the_public_one() {
        assert_eq!(super::crc64([&b"1234"[..], b"56789"]), 0x995d_c9bb_df19_39fa);
    }
}
