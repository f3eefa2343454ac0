//! Every key of a range at two timestamps, in one pass: the content of a backup, and its difference
//! from the backup before.

use base::{KeyRange, TimeStamp, codec};
use bytes::Bytes;
use storage::engine::{Cf, Cursor, IterOptions};

use super::foreign::version;
use super::{LockVerdict, ReadOptions, Reader, Write, WriteKind};
use crate::{KeyError, TxnError};

/// Steps of a cursor after which a seek is cheaper.
const STEPS_MAX: usize = 8;

/// A key that has records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyState<'a> {
    /// In user form.
    pub key: &'a [u8],
    /// The value that the read sees.
    pub value: Option<&'a [u8]>,
    /// The value at the earlier timestamp.
    pub earlier: Earlier,
}

/// The value of a key at the earlier timestamp, as far as the remaining versions tell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Earlier {
    /// No change was committed since.
    Same,
    /// The key was changed since. `None`: the key had no value, or that version is collected.
    Was(Option<Bytes>),
}

impl Reader<'_> {
    /// The locks of `range` (region form) that are in the way of the read, up to about `limit`.
    pub fn locks_in_the_way(
        &self,
        range: &KeyRange,
        read: &ReadOptions,
        limit: usize,
    ) -> Result<Vec<KeyError>, TxnError> {
        assert!(read.access.is_empty(), "a lock has no record yet");
        let scan = self.scan_locks(range, limit, |key, lock| {
            !matches!(lock.meet(key, read, false), LockVerdict::Pass)
        })?;
        Ok(scan.locks.into_iter().map(|(key, lock)| KeyError::locked(&key, lock)).collect())
    }

    /// Shows `visit` the keys of `range` (region form) as of `ts` and as of `earlier`, until
    /// `visit` returns false. Passes over locks, and over entries that raw calls wrote.
    pub fn for_each_state(
        &self,
        range: &KeyRange,
        ts: TimeStamp,
        earlier: TimeStamp,
        mut visit: impl FnMut(KeyState<'_>) -> bool,
    ) -> Result<(), TxnError> {
        let sweep = |cf| self.snapshot.iter(cf, IterOptions::sweep(self.engine_range(range)));
        let (mut records, mut values) = (sweep(Cf::Write)?, sweep(Cf::Default)?);
        let (mut place, mut user) = (Vec::new(), Vec::new());
        records.seek_to_first()?;
        while records.valid() {
            let Some((key, _)) = version(&records.key()[1..]) else {
                records.next()?;
                continue;
            };
            user.clear();
            codec::decode_bytes_to(key, &mut user).expect("the key of a version is an encoding");
            place.clear();
            place.extend_from_slice(&records.key()[..=key.len()]);
            let newest = newest_change(&mut *records, &mut place, ts)?;
            let earlier = match &newest {
                Some((commit_ts, _)) if *commit_ts > earlier => {
                    let before = newest_change(&mut *records, &mut place, earlier)?;
                    Earlier::Was(self.old_value(&place, put_of(before, earlier))?)
                }
                _ => Earlier::Same,
            };
            let put = put_of(newest, ts);
            let value = match &put {
                Some(Write { short_value: Some(value), .. }) => Some(&value[..]),
                Some(write) => Some(long_value(&mut *values, &mut place, write.start_ts)?),
                None => None,
            };
            if !visit(KeyState { key: &user, value, earlier }) {
                break;
            }
            // Behind the oldest possible version.
            reach(&mut *records, &mut place, &[0xff; 9])?;
        }
        Ok(())
    }

    fn old_value(&self, place: &[u8], put: Option<Write>) -> Result<Option<Bytes>, TxnError> {
        let Some(Write { short_value, start_ts, .. }) = put else { return Ok(None) };
        if short_value.is_some() {
            return Ok(short_value);
        }
        Ok(self.snapshot.get_aside(Cf::Default, &[place, &suffix(start_ts)].concat())?)
    }
}

fn suffix(ts: TimeStamp) -> [u8; 8] {
    (!ts.0).to_be_bytes()
}

/// The record of a change, if a read at `ts` gets a value from that change.
fn put_of(change: Option<(TimeStamp, Write)>, ts: TimeStamp) -> Option<Write> {
    let (_, write) = change?;
    (write.kind == WriteKind::Put && write.passes_gc_fence(ts)).then_some(write)
}

/// Moves the cursor forward to the newest change of the key at `place` up to `ts`.
fn newest_change(
    records: &mut dyn Cursor,
    place: &mut Vec<u8>,
    ts: TimeStamp,
) -> Result<Option<(TimeStamp, Write)>, TxnError> {
    reach(records, place, &suffix(ts))?;
    while records.valid()
        && let Some(rest) = records.key().strip_prefix(&place[..])
    {
        let write = Write::decode(records.value()).ok().filter(|write| write.kind.is_change());
        if let (Ok(inverse), Some(write)) = (rest.try_into(), write) {
            return Ok(Some((TimeStamp(!u64::from_be_bytes(inverse)), write)));
        }
        records.next()?;
    }
    Ok(None)
}

fn long_value<'a>(
    values: &'a mut dyn Cursor,
    place: &mut Vec<u8>,
    start_ts: TimeStamp,
) -> Result<&'a [u8], TxnError> {
    if !values.valid() {
        values.seek(place)?;
    }
    reach(values, place, &suffix(start_ts))?;
    if values.valid() && values.key().strip_prefix(&place[..]) == Some(&suffix(start_ts)) {
        return Ok(values.value());
    }
    Err(TxnError::ValueMissing { key: Bytes::copy_from_slice(place), start_ts })
}

/// Moves the cursor forward to the first entry that is not below `place` with `suffix`.
fn reach(cursor: &mut dyn Cursor, place: &mut Vec<u8>, suffix: &[u8]) -> Result<(), TxnError> {
    let length = place.len();
    place.extend_from_slice(suffix);
    let mut steps = 0;
    while cursor.valid() && cursor.key() < &place[..] {
        assert!(steps <= STEPS_MAX, "a seek arrives");
        if steps < STEPS_MAX {
            cursor.next()?
        } else {
            cursor.seek(place)?
        };
        steps += 1;
    }
    place.truncate(length);
    Ok(())
}

#[cfg(test)]
mod tests {
    use base::{INIT_EPOCH, Prng, Region, RegionId};
    use storage::engine::{Engine, MemoryEngine, WriteBatch};
    use storage::keys;

    use super::*;
    use crate::mvcc::{Key, Owners};

    /// Entries of raw calls that look more or less like records.
    fn foreign() -> [(Cf, Vec<u8>, Vec<u8>); 5] {
        let record = Write::new(WriteKind::Put, TimeStamp(1), Some("v".into())).encode();
        let version = Key::new("k3").versioned_region(TimeStamp(7_777)).to_vec();
        [
            (Cf::Write, [&b"id"[..], &[0xff; 8]].concat(), record),
            (Cf::Write, version.clone(), b"?".to_vec()),
            (Cf::Lock, b"x".to_vec(), b"hello".to_vec()),
            (Cf::Lock, Key::new("k2").region().to_vec(), b"?".to_vec()),
            (Cf::Default, version, b"no record leads here".to_vec()),
        ]
    }

    #[test]
    fn states_agree_with_the_history_and_raw_entries_are_told_apart() {
        for seed in 0..200 {
            let mut prng = Prng::new(seed);
            let mut batch = WriteBatch::new();
            let mut history: Vec<(u64, String, Option<Bytes>)> = Vec::new();
            let mut longs = Vec::new();
            for commit in (2..120).step_by(2) {
                let (key, start) = (format!("k{}", prng.below(4)), TimeStamp(commit - 1));
                let value = Bytes::from(commit.to_string());
                let place = |ts| Key::new(key.clone()).versioned_data(ts);
                let (kind, short) = match prng.below(4) {
                    0 => (WriteKind::Put, Some(value.clone())),
                    1 => (WriteKind::Put, None),
                    2 => (WriteKind::Delete, None),
                    _ => (WriteKind::Lock, None),
                };
                let write = Write::new(kind, start, short);
                batch.put(Cf::Write, &place(TimeStamp(commit)), &write.encode());
                if write.has_long_value() {
                    batch.put(Cf::Default, &place(start), &value);
                    longs.push(place(start));
                }
                if kind.is_change() {
                    history.push((commit, key, (kind == WriteKind::Put).then_some(value)));
                }
            }
            for (cf, key, value) in foreign() {
                batch.put(cf, &keys::data_key(&key), &value);
            }
            let engine = MemoryEngine::new();
            engine.write(&batch).expect("memory");
            let (range, peers) = (KeyRange::all(), Vec::new());
            let region =
                Region { id: RegionId(2), range, epoch: INIT_EPOCH, peers, flashback: None };
            let snapshot = engine.snapshot();
            let reader = Reader::new(&*snapshot, &region);
            let earlier = prng.below(120);
            let ts = TimeStamp(earlier + prng.below(60));
            let at = |key: &[u8], ts: u64| {
                history.iter().rfind(|(at, of, _)| *at <= ts && of.as_bytes() == key)?.2.clone()
            };
            let mut seen = 0;
            let visited = reader.for_each_state(&region.range, ts, TimeStamp(earlier), |state| {
                let value = state.value.map(Bytes::copy_from_slice);
                assert_eq!(value, at(state.key, ts.0), "seed {seed}");
                let before = if let Earlier::Was(before) = state.earlier { before } else { value };
                assert_eq!(before, at(state.key, earlier), "seed {seed}");
                seen += 1;
                true
            });
            assert_eq!((visited.is_ok(), seen), (true, 4), "seed {seed}");
            let locks = reader.locks_in_the_way(&region.range, &ReadOptions::at(ts), 9);
            assert!(locks.expect("raw entries are passed over").is_empty());

            let mut owners = Owners::new(&*snapshot);
            let mut is_of = |cf, key: &[u8], value: &[u8]| {
                owners.is_of_transaction(cf, key, value).expect("memory")
            };
            assert!(longs.iter().all(|place| is_of(Cf::Default, &place[1..], b"")));
            assert!(!foreign().iter().any(|(cf, key, value)| is_of(*cf, key, value)));
        }
    }
}
