//! Where regions may begin and end.
//!
//! Clients of transactions decode the borders of every region that they learn of, and give up at
//! one that is no whole encoding ([`codec`]). Clients of raw keys take borders as they are. With
//! API V1 both may share a cluster, so a region that is cut for its size or load gets whole
//! encodings as borders. Here "border" means such a key.
//!
//! Behind eight bytes an encoding goes on with a marker, `0xf7` or more. So raw keys that begin
//! with the same eight bytes, and go on with less, have no border between them.

use bytes::Bytes;

use crate::codec;

/// Bytes of a timestamp behind an encoded key.
const TIMESTAMP_LEN: usize = 8;

/// Whether all clients can read `key` as a border.
pub fn is_border(key: &[u8]) -> bool {
    codec::first_encoding(key).is_some_and(|encoding| encoding.len() == key.len())
}

/// The first border from `key` on.
pub fn border_from(key: &[u8]) -> Bytes {
    codec::encode_bytes(&codec::first_from(key)).into()
}

/// A border above `lower` and not above `upper`, which are keys in ascending order: the upper one
/// if that can be one, else the first.
pub fn border_between(lower: &[u8], upper: &[u8]) -> Option<Bytes> {
    assert!(lower < upper, "keys in ascending order");
    if is_border(upper) {
        return Some(Bytes::copy_from_slice(upper));
    }
    let border = border_from(&[lower, &[0]].concat());
    (border[..] <= *upper).then_some(border)
}

/// The user key of `key`, in the form in which regions are split: without the timestamp, if there
/// is one. Regions may be cut there.
pub fn user_key(key: &[u8]) -> &[u8] {
    match codec::first_encoding(key) {
        Some(encoded) if key.len() == encoded.len() + TIMESTAMP_LEN => encoded,
        _ => key,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Prng;

    #[test]
    fn raw_keys_are_parted_by_their_first_eight_bytes() {
        let between = |lower: &str, upper: &str| border_between(lower.as_bytes(), upper.as_bytes());
        let encoded = |key: &[u8]| Some(Bytes::from(codec::encode_bytes(key)));
        assert_eq!(between("a", "b"), encoded(b"a"));
        assert_eq!(between("key-1", "key-2"), encoded(b"key-1"));
        assert_eq!(between("user0001/a", "user0002/a"), encoded(b"user0001"));
        assert_eq!(between("user0001/a", "user0001/b"), None);
        let lower = codec::encode_bytes(b"user0001/a");
        let upper = codec::encode_bytes(b"user0001/b");
        assert_eq!(border_between(&lower, &upper), Some(upper.into()), "encoded keys are borders");
    }

    #[test]
    fn the_first_border_from_a_key_is_the_nearest() {
        let mut prng = Prng::new(7);
        let mut random = |most: u64| -> Vec<u8> {
            let bytes = [0, 1, b'a', 0xf6, 0xf7, 0xf8, 0xfe, 0xff];
            (0..prng.below(most)).map(|_| bytes[prng.below(8) as usize]).collect()
        };
        for _ in 0..50_000 {
            let key = random(22);
            let border = border_from(&key);
            assert!(is_border(&border) && border[..] >= key[..], "{key:x?}: {border:x?}");
            assert!(!is_border(&key) || border[..] == key[..], "{key:x?}: {border:x?}");
            let other = codec::encode_bytes(&random(18));
            assert!(other < key || other[..] >= border[..], "{key:x?}: {other:x?}, {border:x?}");
        }
    }

    #[test]
    fn a_timestamp_behind_an_encoded_key_is_cut_off() {
        for user in [&b""[..], b"k", b"12345678", b"123456789abcdef01", &[0xff; 20]] {
            let encoded = codec::encode_bytes(user);
            let with_timestamp = [&encoded[..], &[0xff; TIMESTAMP_LEN]].concat();
            assert_eq!(user_key(&with_timestamp), encoded);
            assert_eq!(user_key(&encoded), encoded);
            let other = [&encoded[..], &[0xff; TIMESTAMP_LEN - 1]].concat();
            assert_eq!(user_key(&other), other);
        }
        for raw in
            [&b""[..], b"k", b"12345678", b"12345678\xf1aaaaaaaa", b"1234567\x01\xfeaaaaaaaa"]
        {
            assert_eq!(user_key(raw), raw);
        }
    }
}
