//! The memcomparable encoding of byte strings: encoded strings compare like the originals, and none
//! is a prefix of another, so that something (a timestamp) can follow.
//!
//! The string is cut into groups of eight bytes, the last one padded with zeros. Each group is
//! followed by a marker byte `0xff - padding`. A string whose length is a multiple of eight ends
//! with a group of eight zeros and the marker `0xf7`. The length is therefore `(len / 8 + 1) * 9`.

const GROUP: usize = 8;
const MARKER: u8 = 0xff;

/// Length of the encoding of a string of `len` bytes.
pub fn encoded_len(len: usize) -> usize {
    (len / GROUP + 1) * (GROUP + 1)
}

/// `a == b` without its call of `memcmp`, which costs more than a few dozen bytes do.
#[inline]
pub fn same_bytes(a: &[u8], b: &[u8]) -> bool {
    match (a.last_chunk::<GROUP>(), b.last_chunk::<GROUP>()) {
        (Some(end_of_a), Some(end_of_b)) if a.len() == b.len() => {
            let (a, b) = (a.as_chunks::<GROUP>().0, b.as_chunks::<GROUP>().0);
            end_of_a == end_of_b && (0..a.len()).all(|group| a[group] == b[group])
        }
        _ => a == b,
    }
}

/// Appends the encoding of `key` to `out`.
pub fn encode_bytes_to(key: &[u8], out: &mut Vec<u8>) {
    out.reserve(encoded_len(key.len()));
    let mut groups = key.chunks_exact(GROUP);
    for group in &mut groups {
        out.extend_from_slice(group);
        out.push(MARKER);
    }
    let rest = groups.remainder();
    let padding = GROUP - rest.len();
    out.extend_from_slice(rest);
    out.extend_from_slice(&[0; GROUP][..padding]);
    out.push(MARKER - padding as u8);
}

/// The encoding of `key`.
pub fn encode_bytes(key: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    encode_bytes_to(key, &mut out);
    out
}

/// The encoding that `data` starts with, if it does.
pub fn first_encoding(data: &[u8]) -> Option<&[u8]> {
    let last = data.chunks_exact(GROUP + 1).position(|group| group[GROUP] != MARKER)?;
    let encoding = &data[..(last + 1) * (GROUP + 1)];
    let (marker, bytes) = encoding.split_last()?;
    let padding = usize::from(MARKER - marker);
    let is_padded = padding <= GROUP && bytes[bytes.len() - padding..].iter().all(|&b| b == 0);
    is_padded.then_some(encoding)
}

/// Decodes one string from the start of `data`; returns it and how many bytes it took. `None` if
/// `data` does not start with an encoding.
pub fn decode_bytes(data: &[u8]) -> Option<(Vec<u8>, usize)> {
    let mut out = Vec::new();
    let taken = decode_bytes_to(data, &mut out)?;
    Some((out, taken))
}

/// The same, appended to `out`. Returns how many bytes of `data` it took.
pub fn decode_bytes_to(data: &[u8], out: &mut Vec<u8>) -> Option<usize> {
    let encoding = first_encoding(data)?;
    out.reserve(encoding.len());
    for group in encoding.chunks_exact(GROUP + 1) {
        out.extend_from_slice(&group[..GROUP]);
    }
    let padding = MARKER - encoding[encoding.len() - 1];
    out.truncate(out.len() - usize::from(padding));
    Some(encoding.len())
}

/// The first key whose encoding is not below `bound`, which may be any bytes.
pub fn first_from(bound: &[u8]) -> Vec<u8> {
    match decode_bytes(bound) {
        Some((key, taken)) if taken == bound.len() => key,
        // `key` followed by a zero byte is the smallest key above `key`.
        Some((key, _)) => [&key[..], &[0]].concat(),
        None => first_from_no_encoding(bound),
    }
}

/// `first_from` for a `bound` that begins with no valid encoding: whole groups stand for their
/// content, and trailing zeros of the remainder are dropped.
fn first_from_no_encoding(bound: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(bound.len());
    for group in bound.chunks(GROUP + 1) {
        key.extend_from_slice(&group[..group.len().min(GROUP)]);
        if group.get(GROUP) != Some(&MARKER) {
            let zeros = key.iter().rev().take(group.len().min(GROUP));
            let zeros = zeros.take_while(|byte| **byte == 0).count();
            key.truncate(key.len() - zeros);
            break;
        }
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes() {
        assert_eq!(encode_bytes(b""), [0, 0, 0, 0, 0, 0, 0, 0, 0xf7]);
        assert_eq!(encode_bytes(b"abc"), [b'a', b'b', b'c', 0, 0, 0, 0, 0, 0xfa]);
        assert_eq!(
            encode_bytes(b"12345678"),
            [b'1', b'2', b'3', b'4', b'5', b'6', b'7', b'8', 0xff, 0, 0, 0, 0, 0, 0, 0, 0, 0xf7]
        );
    }

    #[test]
    fn damaged_encodings_are_refused() {
        assert_eq!(decode_bytes(b""), None);
        assert_eq!(decode_bytes(&[0; 8]), None);
        assert_eq!(decode_bytes(&[0, 0, 0, 0, 0, 0, 0, 1, 0xf7]), None);
        assert_eq!(decode_bytes(&[0, 0, 0, 0, 0, 0, 0, 0, 0xf6]), None);
        assert_eq!(decode_bytes(&[1, 2, 3, 4, 5, 6, 7, 8, 0xff]), None);
    }

    #[test]
    fn a_difference_is_found_at_every_place() {
        for length in 0..40 {
            let a = vec![7; length];
            assert!(same_bytes(&a, &a.clone()) && !same_bytes(&a, &vec![7; length + 1]));
            for place in 0..length {
                let mut b = a.clone();
                b[place] = 8;
                assert!(!same_bytes(&a, &b), "{place} of {length}");
            }
        }
    }

    #[test]
    fn order_and_value_survive() {
        let mut prng = crate::Prng::new(3);
        let mut random = || -> Vec<u8> {
            (0..prng.below(20)).map(|_| [0, 1, 0xfe, 0xff][prng.below(4) as usize]).collect()
        };
        for _ in 0..20_000 {
            let a = random();
            let b = random();
            let x = encode_bytes(&a);
            let y = encode_bytes(&b);
            assert_eq!(x.cmp(&y), a.cmp(&b), "{a:?} {b:?}");
            assert_eq!(x.len(), encoded_len(a.len()));
            let mut long = x.clone();
            long.extend_from_slice(&y);
            assert_eq!(decode_bytes(&long), Some((a, x.len())));
        }
    }
}
