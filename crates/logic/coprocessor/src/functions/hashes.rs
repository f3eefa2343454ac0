//! Hashes and UUIDs.

use md5::{Digest, Md5};
use sha1::Sha1;
use sha2::{Sha224, Sha256, Sha384, Sha512};

use super::shape::{Call, Function, binary, nullary, unary};
use super::text::hex;
use crate::columns::Text;
use crate::error::{Error, Result, codes, quote};
use crate::tipb::ScalarFuncSig as Sig;
use crate::values::Decimal;

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::Md5 => unary::<Text, _>(|_, text| hex(&Md5::digest(text), false)),
        Sig::Sha1 => unary::<Text, _>(|_, text| hex(&Sha1::digest(text), false)),
        Sig::Sha2 => binary::<Text, i64, _>(|_, text, bits| match bits {
            0 | 256 => Some(hex(&Sha256::digest(text), false)),
            224 => Some(hex(&Sha224::digest(text), false)),
            384 => Some(hex(&Sha384::digest(text), false)),
            512 => Some(hex(&Sha512::digest(text), false)),
            _ => None,
        }),
        Sig::UncompressedLength => unary::<Text, _>(|call, text| {
            if text.is_empty() {
                return 0;
            }
            let Some(length) = text.first_chunk().filter(|_| text.len() > 4) else {
                call.context.warn(1259, "ZLIB: Input data corrupted");
                return 0;
            };
            i64::from(u32::from_le_bytes(*length))
        }),
        Sig::Uuid => {
            let count = std::cell::Cell::new(0);
            nullary(move |call| {
                count.set(count.get() + 1);
                uuid(call, count.get())
            })
        }
        Sig::UuidVersion => unary::<Text, _>(|_, text| parse(text).map(version)),
        Sig::UuidTimestamp => unary::<Text, _>(|_, text| parse(text).map(timestamp)),
        _ => return None,
    })
}

/// Hundreds of nanoseconds from the first day of the calendar to 1970.
const BEFORE_1970: i64 = 122_192_928_000_000_000;

/// A UUID of version 1: the time of the request and a number, from a random node.
fn uuid(call: &Call<'_>, count: i64) -> String {
    let time = (call.context.now / 100 + BEFORE_1970 + count) as u64;
    let low = time as u32;
    let middle = (time >> 32) as u16;
    let high = (time >> 48) as u16 & 0xfff;
    let mut random = base::Prng::new(call.context.seed);
    // The lowest bit of the first byte says that the node is random.
    let clock = random.next_u64() as u16 & 0x3fff | 0x8000;
    let node = random.next_u64() >> 16;
    let node = node | 1 << 40;
    format!("{low:08x}-{middle:04x}-1{high:03x}-{clock:04x}-{node:012x}")
}

/// A UUID, with or without dashes and braces.
fn parse(text: &[u8]) -> Result<u128> {
    let bad = || {
        let text = format!("Incorrect string value: '{}' for function uuid", quote(text));
        Error::data(codes::WRONG_VALUE_FOR_FUNCTION, text)
    };
    /// With dashes and braces.
    const LENGTH_MAX: usize = 38;
    let trimmed = Some(text.trim_ascii()).filter(|trimmed| trimmed.len() <= LENGTH_MAX);
    let trimmed = trimmed.and_then(|trimmed| std::str::from_utf8(trimmed).ok()).ok_or_else(bad)?;
    let inner = trimmed.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    let text = inner.unwrap_or(trimmed);
    let dashes: Vec<usize> = text.match_indices('-').map(|(at, _)| at).collect();
    let digits = text.replace('-', "");
    let is_uuid = digits.len() == 32 && (dashes.is_empty() || dashes == [8, 13, 18, 23]);
    if !is_uuid || digits.starts_with('+') {
        return Err(bad());
    }
    u128::from_str_radix(&digits, 16).map_err(|_| bad())
}

fn version(uuid: u128) -> i64 {
    (uuid >> 76) as i64 & 15
}

/// Seconds since 1970 of the versions that have a time.
fn timestamp(uuid: u128) -> Option<Decimal> {
    let field = |at: u32, bits: u32| (uuid >> at) as i64 & ((1 << bits) - 1);
    let micros = match version(uuid) {
        1 => ((field(64, 12) << 48 | field(80, 16) << 32 | field(96, 32)) - BEFORE_1970) / 10,
        6 => ((field(96, 32) << 28 | field(80, 16) << 12 | field(64, 12)) - BEFORE_1970) / 10,
        7 => field(80, 48) * 1000,
        _ => return None,
    };
    let sign = if micros < 0 { "-" } else { "" };
    let seconds = micros.unsigned_abs() / 1_000_000;
    let rest = micros.unsigned_abs() % 1_000_000;
    Some(Decimal::parse(format!("{sign}{seconds}.{rest:06}").as_bytes()).0)
}
