//! The borders of datums in keys and in rows of format 1.

use crate::codec::{datum, read_uvarint, read_varint};
use crate::error::{Error, Result};
use crate::values::{Decimal, JsonRef, VectorRef};

/// Length of the datum that some data begin with, its flag included.
fn datum_length(data: &[u8]) -> Result<usize> {
    let broken = || Error::corrupt("a datum that is cut off or has an unknown flag");
    let (flag, rest) = data.split_first().ok_or_else(broken)?;
    let length = match *flag {
        datum::NULL => Some(0),
        datum::KEY_BYTES => base::codec::first_encoding(rest).map(<[u8]>::len),
        datum::BYTES => read_varint(rest)
            .and_then(|(length, head)| head.checked_add(usize::try_from(length).ok()?)),
        datum::INT | datum::UNSIGNED | datum::REAL | datum::DURATION => Some(8),
        datum::DECIMAL => Decimal::read_datum(rest).map(|(_, length)| length),
        datum::VAR_INT | datum::VAR_UNSIGNED => read_uvarint(rest).map(|(_, length)| length),
        datum::JSON => JsonRef::length(rest),
        datum::VECTOR => VectorRef::read(rest).map(|vector| vector.bytes().len()),
        _ => None,
    };
    length.filter(|length| *length <= rest.len()).map(|length| length + 1).ok_or_else(broken)
}

/// Cuts the first datum off.
pub fn take_datum<'a>(data: &mut &'a [u8]) -> Result<&'a [u8]> {
    let (first, rest) = data.split_at(datum_length(data)?);
    *data = rest;
    Ok(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn datums_are_cut_by_their_flags() {
        let data = [&[0][..], &[8, 2], &[2, 6, 97, 98, 99], &[6, 4, 2, 0x8c, 0x22], &[9, 1]];
        let whole = data.concat();
        let mut rest = &whole[..];
        for datum in data {
            assert_eq!(take_datum(&mut rest).unwrap(), datum);
        }
        assert!(take_datum(&mut rest).is_err() && datum_length(&[2, 6, 97]).is_err());
    }
}
