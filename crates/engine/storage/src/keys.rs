//! The keys of the engine: which bytes stand for what. The numbers are TiKV's, so that people and
//! tools recognise them.
//!
//! ```text
//!   01 01                            store ident                         ┐
//!   01 02                            prepare-bootstrap region            │
//!   01 02 region_id 03               raft apply state                    │ family `raft`
//!   01 02 region_id 04               raft state that a snapshot brings   │
//!   01 03 region_id 01               region local state                  │
//!   01 20                            ranges destroyed on this store      │
//!   01 21                            safe points collected up to here    ┘
//!   's'   key                        a key of the system region          ┐ families `default`,
//!   'z'   key                        a key of any other region           ┘ `lock`, `write`
//! ```
//!
//! Region ids are eight bytes, big endian, so that the keys of one region lie together and regions
//! are in the order of their ids. In TiKV the suffixes 01 and 02 are the entries and the hard state
//! of a region's raft log; ours lie in files of their own (module `log`).
//!
//! Every region covers the keys from empty to unbounded in its own mind. The prefix keeps the
//! system region's rows and everybody's data apart: [`data_range`] turns "unbounded" into the end
//! of the prefix.

use base::{KeyRange, RegionId};

/// First byte of every key that is the store's own.
const LOCAL_PREFIX: u8 = 0x01;

/// First byte of the data of regions.
pub const DATA_PREFIX: u8 = b'z';
/// First byte of the data of [`RegionId::SYSTEM`].
const SYSTEM_DATA_PREFIX: u8 = b's';

/// Cluster id and store id: the first record ever written.
pub const STORE_IDENT: [u8; 2] = [LOCAL_PREFIX, 0x01];
/// The region that a founder has prepared and the placement driver has not yet confirmed. Gone
/// afterwards.
pub const PREPARE_BOOTSTRAP: [u8; 2] = [LOCAL_PREFIX, 0x02];

/// Ranges whose data were removed from this store alone, bypassing their regions. Specific to
/// Pontoon: TiKV does not record such ranges.
pub const DESTROYED_RANGES: [u8; 2] = [LOCAL_PREFIX, 0x20];
/// The newest of such ranges, which comparisons of replicas leave out. They move on to
/// [`DESTROYED_RANGES`] when there are too many.
pub const RECENTLY_DESTROYED_RANGES: [u8; 2] = [LOCAL_PREFIX, 0x23];
/// Safe points below which versions may be gone from this store. Also specific to Pontoon: TiKV
/// serves reads below them and finds nothing.
pub const COLLECTED_BELOW: [u8; 2] = [LOCAL_PREFIX, 0x21];
/// The store's `gc.ratio-threshold`, as a tool has set it. TiKV keeps this in its file of settings.
pub const GC_RATIO_THRESHOLD: [u8; 2] = [LOCAL_PREFIX, 0x22];
/// The store's copy of the table of users and roles. Also specific to Pontoon.
pub const ACCESS_TABLE: [u8; 2] = [LOCAL_PREFIX, 0x24];
/// The time up to which the store's scrub has come. Also specific to Pontoon.
pub const SCRUBBED_UNTIL: [u8; 2] = [LOCAL_PREFIX, 0x25];

const REGION_RAFT_PREFIX: u8 = 0x02;
const REGION_META_PREFIX: u8 = 0x03;

const APPLY_STATE_SUFFIX: u8 = 0x03;
const SNAPSHOT_RAFT_STATE_SUFFIX: u8 = 0x04;
const REGION_STATE_SUFFIX: u8 = 0x01;

/// Length of the keys that name a region and a kind of record.
const REGION_KEY_LEN: usize = 11;

/// The key of a region's `RaftApplyState`: applied and truncated index.
pub fn apply_state_key(region: RegionId) -> [u8; REGION_KEY_LEN] {
    region_key(REGION_RAFT_PREFIX, region, APPLY_STATE_SUFFIX)
}

/// The key of the `RaftLocalState` that a snapshot brings, until the snapshot is installed.
pub fn snapshot_raft_state_key(region: RegionId) -> [u8; REGION_KEY_LEN] {
    region_key(REGION_RAFT_PREFIX, region, SNAPSHOT_RAFT_STATE_SUFFIX)
}

/// The key of a region's `RegionLocalState`: descriptor and state of the replica.
pub fn region_state_key(region: RegionId) -> [u8; REGION_KEY_LEN] {
    region_key(REGION_META_PREFIX, region, REGION_STATE_SUFFIX)
}

/// All region local states, to be scanned at start.
pub fn region_state_range() -> KeyRange {
    KeyRange::new(
        vec![LOCAL_PREFIX, REGION_META_PREFIX],
        vec![LOCAL_PREFIX, REGION_META_PREFIX + 1],
    )
}

/// The region whose local state lies under `key`; `None` if it is not such a key.
pub fn decode_region_state_key(key: &[u8]) -> Option<RegionId> {
    let rest = key.strip_prefix(&[LOCAL_PREFIX, REGION_META_PREFIX])?;
    let id = rest.strip_suffix(&[REGION_STATE_SUFFIX])?;
    Some(RegionId(u64::from_be_bytes(id.try_into().ok()?)))
}

/// First byte of the data of `region`.
pub fn data_prefix(region: RegionId) -> u8 {
    if region.is_system() { SYSTEM_DATA_PREFIX } else { DATA_PREFIX }
}

/// Where a user's key lies in the engine.
pub fn data_key(key: &[u8]) -> Vec<u8> {
    prefixed(DATA_PREFIX, key)
}

/// Where a key of `region` lies in the engine.
pub fn region_data_key(region: RegionId, key: &[u8]) -> Vec<u8> {
    prefixed(data_prefix(region), key)
}

/// The key whose place in the engine is `data_key`, be it of the system region or of another;
/// `None` for keys of the store's own.
pub fn origin_key(data_key: &[u8]) -> Option<&[u8]> {
    match data_key {
        [DATA_PREFIX | SYSTEM_DATA_PREFIX, key @ ..] => Some(key),
        _ => None,
    }
}

/// Where the keys `[start, end)` of a region lie in the engine: like [`data_range`], for borrowed
/// bounds.
pub fn data_bounds(region: RegionId, start: &[u8], end: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let prefix = data_prefix(region);
    let end = if end.is_empty() { vec![prefix + 1] } else { prefixed(prefix, end) };
    (prefixed(prefix, start), end)
}

/// Where the keys of `range` of `region` lie in the engine: from the first key to the first one
/// behind. The end is never empty; that of an unbounded range is the end of the region's prefix.
pub fn data_range(region: RegionId, range: &KeyRange) -> (Vec<u8>, Vec<u8>) {
    data_bounds(region, &range.start, &range.end)
}

fn prefixed(prefix: u8, key: &[u8]) -> Vec<u8> {
    let mut data_key = Vec::with_capacity(1 + key.len());
    data_key.push(prefix);
    data_key.extend_from_slice(key);
    data_key
}

fn region_key(prefix: u8, region: RegionId, suffix: u8) -> [u8; REGION_KEY_LEN] {
    let mut key = [0; REGION_KEY_LEN];
    key[0] = LOCAL_PREFIX;
    key[1] = prefix;
    key[2..REGION_KEY_LEN - 1].copy_from_slice(&region.0.to_be_bytes());
    key[REGION_KEY_LEN - 1] = suffix;
    key
}

#[cfg(test)]
mod tests {
    use base::Prng;

    use super::*;

    const REGION: RegionId = RegionId(0x0102_0304_0506_0708);

    #[test]
    fn golden_bytes() {
        assert_eq!(STORE_IDENT, [1, 1]);
        assert_eq!(PREPARE_BOOTSTRAP, [1, 2]);
        assert_eq!(apply_state_key(REGION), [1, 2, 1, 2, 3, 4, 5, 6, 7, 8, 3]);
        assert_eq!(snapshot_raft_state_key(REGION), [1, 2, 1, 2, 3, 4, 5, 6, 7, 8, 4]);
        assert_eq!(region_state_key(REGION), [1, 3, 1, 2, 3, 4, 5, 6, 7, 8, 1]);
        assert_eq!(region_state_range(), KeyRange::new(&[1, 3][..], &[1, 4][..]));
        assert_eq!(data_key(b"k"), b"zk");
        assert_eq!(region_data_key(RegionId(2), b"k"), b"zk");
        assert_eq!(region_data_key(RegionId::SYSTEM, b"k"), b"sk");
    }

    #[test]
    fn keys_round_trip() {
        assert_eq!(decode_region_state_key(&region_state_key(REGION)), Some(REGION));
        assert_eq!(origin_key(b"zabc"), Some(&b"abc"[..]));
        assert_eq!(origin_key(b"s"), Some(&b""[..]));
    }

    #[test]
    fn foreign_keys_do_not_decode() {
        let keys: [&[u8]; 8] = [
            b"",
            &STORE_IDENT,
            &PREPARE_BOOTSTRAP,
            &region_state_key(REGION)[..10],
            &apply_state_key(REGION),
            &snapshot_raft_state_key(REGION),
            &[1, 3, 0, 0, 0, 0, 0, 0, 0, 1, 2],
            b"zkey-of-a-user",
        ];
        for key in keys {
            assert_eq!(decode_region_state_key(key), None, "{key:?}");
        }
        assert_eq!(origin_key(&STORE_IDENT), None);
        assert_eq!(origin_key(b""), None);
    }

    #[test]
    fn ranges_end_with_their_prefix() {
        let all = KeyRange::all();
        assert_eq!(data_range(RegionId(1), &all), (b"z".to_vec(), b"{".to_vec()));
        assert_eq!(data_range(RegionId::SYSTEM, &all), (b"s".to_vec(), b"t".to_vec()));
        let range = KeyRange::new("a", "b");
        assert_eq!(data_range(RegionId(1), &range), (b"za".to_vec(), b"zb".to_vec()));
    }

    #[test]
    fn keys_sort_like_their_components() {
        let mut prng = Prng::new(10);
        let mut number = || prng.next_u64() >> prng.below(64);
        for _ in 0..20_000 {
            let a = RegionId(number());
            let b = RegionId(number());
            assert_eq!(region_state_key(a).cmp(&region_state_key(b)), a.cmp(&b));
            assert_eq!(apply_state_key(a).cmp(&snapshot_raft_state_key(b)).is_lt(), a <= b);
            for key in [apply_state_key(a), snapshot_raft_state_key(a)] {
                assert!(!region_state_range().contains(&key));
            }
            assert!(region_state_range().contains(&region_state_key(a)));
        }
    }
}
