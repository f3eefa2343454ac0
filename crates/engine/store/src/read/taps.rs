//! Taps on the appliers: copies of the entries of chosen regions, for listeners to changes.
//!
//! Invariants:
//! 1. An entry is in the taps after its batch is written, and before any caller hears of the entry.
//!    So a listener that follows a region, and then takes a snapshot, finds every entry in one of
//!    the two, and tells them apart by the snapshot's [`Cut`].
//! 2. An applier never waits for a listener. A tap that is full loses its entries, and says so.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering, fence};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use base::{Index, Region, RegionId, TimeStamp};
use bytes::Bytes;
use storage::engine::{Cf, EngineError, Snapshot};
use storage::keys;

use crate::codec::states::{ApplyState, decode_region_state};
use crate::command::{self, Command, Write};

/// The bytes of entries that the taps of a store share, unless a lower bound is set.
const BYTES_MAX: usize = 64 << 20;

/// A tap may always hold so many bytes. Taps on one region share the entries' memory.
const TAP_BYTES_MIN: usize = 1 << 20;

/// An entry that has taken effect.
#[derive(Clone, Debug)]
pub struct Tapped {
    /// The entry's region.
    pub region: RegionId,
    /// The entry's index.
    pub index: Index,
    /// The entry's effect.
    pub deed: Deed,
}

/// The effect of an entry on the data.
#[derive(Clone, Debug)]
pub enum Deed {
    /// Keys were written.
    Wrote(EntryWrites),
    /// Tables were ingested.
    Ingested,
    /// A flashback with this start timestamp has begun, or has ended.
    Flashback(Option<TimeStamp>),
}

/// The data of an entry with writes.
#[derive(Clone, Debug)]
pub struct EntryWrites(pub(crate) Bytes);

impl EntryWrites {
    /// The writes, in their order.
    pub fn iter(&self) -> impl Iterator<Item = Write<'_>> {
        let Ok(Command::Writes { writes, .. }) = command::decode(&self.0) else {
            unreachable!("the entry was staged as writes");
        };
        writes.map(|write| write.expect("the write was staged"))
    }
}

impl Tapped {
    fn bytes(&self) -> usize {
        size_of::<Self>() + if let Deed::Wrote(writes) = &self.deed { writes.0.len() } else { 0 }
    }
}

/// How far a snapshot of the engine has a region.
#[derive(Clone, Debug)]
pub struct Cut {
    /// The last entry in the snapshot.
    pub applied: Index,
    /// The region after that entry.
    pub region: Region,
}

impl Cut {
    /// `None` if the snapshot has no readable state of the region.
    pub fn of(snapshot: &dyn Snapshot, id: RegionId) -> Result<Option<Self>, EngineError> {
        let state = snapshot.get(Cf::Raft, &keys::apply_state_key(id))?;
        let state = state.and_then(|state| ApplyState::decode(id, &state).ok());
        let record = snapshot.get(Cf::Raft, &keys::region_state_key(id))?;
        let record = record.and_then(|record| decode_region_state(id, &record).ok());
        let cut = |(state, region): (ApplyState, _)| Self { applied: state.applied, region };
        Ok(state.zip(record.map(|record| record.region)).map(cut))
    }
}

/// All taps of a store. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Taps(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// The number of taps, for a look without the lock.
    count: AtomicUsize,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    bytes_max: Option<usize>,
    last_id: u64,
    queues: BTreeMap<u64, Queue>,
    /// Each followed region, with the id of a tap.
    followed: BTreeSet<(RegionId, u64)>,
}

#[derive(Debug, Default)]
struct Queue {
    entries: Vec<Tapped>,
    bytes: usize,
    has_overflowed: bool,
    waker: Option<Waker>,
}

impl Queue {
    fn push(&mut self, entry: &Tapped, bytes_max: usize) {
        self.has_overflowed |= self.bytes > bytes_max;
        if self.has_overflowed {
            self.entries = Vec::new();
        } else {
            self.bytes += entry.bytes();
            self.entries.push(entry.clone());
        }
    }
}

impl Taps {
    /// A new tap, which follows no region yet.
    pub fn open(&self) -> Tap {
        let mut inner = self.inner();
        inner.last_id += 1;
        let id = inner.last_id;
        inner.queues.insert(id, Queue::default());
        self.0.count.fetch_add(1, Ordering::SeqCst);
        Tap { taps: self.clone(), id }
    }

    /// Sets the bytes of entries that the taps share.
    pub fn limit(&self, bytes: usize) {
        self.inner().bytes_max = Some(bytes);
    }

    /// The number of open taps.
    pub fn count(&self) -> usize {
        self.0.count.load(Ordering::SeqCst)
    }

    /// Hands out entries whose batch is written.
    pub(crate) fn send(&self, entries: &[Tapped]) {
        // Either this look sees a new tap, or the tap's snapshot sees the batch.
        fence(Ordering::SeqCst);
        if self.count() == 0 {
            return;
        }
        let mut wakers = Vec::new();
        let mut inner = self.inner();
        let Inner { queues, followed, bytes_max, .. } = &mut *inner;
        let bytes_max = TAP_BYTES_MIN.max(bytes_max.unwrap_or(BYTES_MAX) / queues.len().max(1));
        for entry in entries {
            for (_, id) in followed.range((entry.region, 0)..=(entry.region, u64::MAX)) {
                let queue = queues.get_mut(id).expect("a closed tap follows nothing");
                queue.push(entry, bytes_max);
                wakers.extend(queue.waker.take());
            }
        }
        drop(inner);
        wakers.into_iter().for_each(Waker::wake);
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The entries for one listener. Closed on drop.
#[derive(Debug)]
pub struct Tap {
    taps: Taps,
    id: u64,
}

impl Tap {
    /// From now on the tap gets the region's entries.
    pub fn follow(&self, region: RegionId) {
        self.taps.inner().followed.insert((region, self.id));
    }

    /// The tap gets no further entries of the region.
    pub fn leave(&self, region: RegionId) {
        self.taps.inner().followed.remove(&(region, self.id));
    }

    /// Takes the entries that wait, in their order. `None`: entries were lost since the last call.
    pub fn take(&self) -> Option<Vec<Tapped>> {
        let queue = self.with_queue(std::mem::take);
        (!queue.has_overflowed).then_some(queue.entries)
    }

    /// Ready when there is something to take.
    pub fn poll_ready(&self, context: &Context<'_>) -> Poll<()> {
        self.with_queue(|queue| {
            if queue.bytes > 0 {
                return Poll::Ready(());
            }
            queue.waker = Some(context.waker().clone());
            Poll::Pending
        })
    }

    fn with_queue<T>(&self, look: impl FnOnce(&mut Queue) -> T) -> T {
        look(self.taps.inner().queues.get_mut(&self.id).expect("an open tap has a queue"))
    }
}

impl Drop for Tap {
    fn drop(&mut self) {
        let mut inner = self.taps.inner();
        inner.followed.retain(|(_, id)| *id != self.id);
        let queue = inner.queues.remove(&self.id);
        assert!(queue.is_some(), "a tap is closed once");
        self.taps.0.count.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(region: u64, index: Index, bytes: usize) -> Tapped {
        let deed = Deed::Wrote(EntryWrites(vec![0; bytes].into()));
        Tapped { region: RegionId(region), index, deed }
    }

    fn indexes(tap: &Tap) -> Option<Vec<Index>> {
        tap.take().map(|entries| entries.iter().map(|entry| entry.index).collect())
    }

    #[test]
    fn a_tap_gets_the_regions_that_it_follows() {
        let taps = Taps::default();
        let (tap, other) = (taps.open(), taps.open());
        tap.follow(RegionId(2));
        other.follow(RegionId(3));
        taps.send(&[entry(2, 6, 1), entry(3, 7, 1), entry(2, 8, 1)]);
        tap.leave(RegionId(2));
        taps.send(&[entry(2, 9, 1)]);
        assert_eq!((indexes(&tap), indexes(&other)), (Some(vec![6, 8]), Some(vec![7])));
        drop((tap, other));
        assert_eq!((taps.count(), taps.inner().followed.len()), (0, 0));
    }

    #[test]
    fn a_tap_that_nobody_reads_lets_its_entries_go_and_says_so() {
        let taps = Taps::default();
        let (slow, quick) = (taps.open(), taps.open());
        [&slow, &quick].iter().for_each(|tap| tap.follow(RegionId(2)));
        for index in 0..6 {
            taps.send(&[entry(2, index, 8 << 20)]);
            assert_eq!(indexes(&quick), Some(vec![index]));
        }
        assert!(slow.with_queue(|queue| queue.entries.is_empty()));
        assert_eq!(indexes(&slow), None);
        taps.send(&[entry(2, 6, 1)]);
        assert_eq!(indexes(&slow), Some(vec![6]));
    }
}
