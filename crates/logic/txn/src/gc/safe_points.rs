//! Safe points, and what a store knows of them.
//!
//! The default of `gc.ratio-threshold` is set here.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base::{KeyRange, TimeStamp};
use bytes::{Buf, Bytes};
use storage::engine::{Cf, Engine, EngineError, WriteBatch};
use storage::keys;

use super::destroyed::Destroyed;
use super::expired::{Expired, Time};
use crate::{Abort, ApiVersion};

/// First byte of transactional keys that name their keyspace.
const TXN_MODE: u8 = b'x';

/// TiKV's default of `gc.ratio-threshold`.
pub const RATIO_THRESHOLD: f64 = 1.1;

/// Below which timestamps nobody reads or writes. Zero: everything may be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SafePoints {
    /// Of all keys but those of `own`.
    pub all: TimeStamp,
    /// Safe points of keyspaces that are collected separately, by keyspace id. Only clusters of API
    /// V2 have keyspaces.
    pub own: BTreeMap<u32, TimeStamp>,
}

impl SafePoints {
    /// A single safe point for all keys.
    pub fn of_all(all: TimeStamp) -> Self {
        Self { all, own: BTreeMap::new() }
    }

    /// The safe point of a key, engine form (with or without a timestamp at its end).
    pub fn of(&self, data_key: &[u8]) -> TimeStamp {
        // Eight bytes of a user's key lie together in its memcomparable form, so these are as the
        // user has them.
        match data_key {
            [keys::DATA_PREFIX, TXN_MODE, a, b, c, ..] if !self.own.is_empty() => {
                self.of_keyspace(u32::from_be_bytes([0, *a, *b, *c]))
            }
            _ => self.all,
        }
    }

    fn of_keyspace(&self, id: u32) -> TimeStamp {
        self.own.get(&id).copied().unwrap_or(self.all)
    }

    /// The latest of any key.
    pub fn latest(&self) -> TimeStamp {
        *self.own.values().chain([&self.all]).max().expect("there is one")
    }

    /// Whether nothing may be collected.
    pub fn is_zero(&self) -> bool {
        self.all.0 == 0 && self.own.values().all(|ts| ts.0 == 0)
    }

    /// Whether every key has at least the safe point that it has in `other`.
    pub fn covers(&self, other: &Self) -> bool {
        let mut ids = self.own.keys().chain(other.own.keys());
        let own = ids.all(|id| self.of_keyspace(*id) >= other.of_keyspace(*id));
        own && self.all >= other.all
    }

    /// The later of the two for every key: a safe point that was told never goes back.
    #[must_use]
    pub fn joined(&self, other: &Self) -> Self {
        let ids = self.own.keys().chain(other.own.keys());
        let own = ids.map(|id| (*id, self.of_keyspace(*id).max(other.of_keyspace(*id)))).collect();
        Self { all: self.all.max(other.all), own }
    }

    /// For another store: empty if they are zero.
    pub fn encode(&self) -> Bytes {
        if self.is_zero() {
            return Bytes::new();
        }
        let mut out = self.all.0.to_be_bytes().to_vec();
        for (id, ts) in &self.own {
            out.extend_from_slice(&id.to_be_bytes());
            out.extend_from_slice(&ts.0.to_be_bytes());
        }
        out.into()
    }

    /// Decodes the output of [`encode`](Self::encode).
    pub fn decode(mut encoded: &[u8]) -> Option<Self> {
        if encoded.is_empty() {
            return Some(Self::default());
        }
        let mut points = Self::of_all(TimeStamp(encoded.try_get_u64().ok()?));
        while !encoded.is_empty() {
            let id = encoded.try_get_u32().ok()?;
            let ts = encoded.try_get_u64().ok()?;
            points.own.insert(id, TimeStamp(ts));
        }
        Some(points)
    }
}

/// A store's safe points, shared by all its regions. The mutex is held only to copy a pointer.
#[derive(Debug, Default)]
pub struct GcState {
    inner: Mutex<Inner>,
    /// The highest safe point of any key: hardly a request is below it.
    highest: AtomicU64,
    /// Held while writing [`keys::COLLECTED_BELOW`] or [`keys::DESTROYED_RANGES`].
    writing: Mutex<()>,
}

#[derive(Debug, Default)]
struct Inner {
    /// Requests below are refused.
    told: Arc<SafePoints>,
    /// Versions below are dropped.
    used: Arc<SafePoints>,
    /// Below which versions may be gone here, whoever dropped them: an earlier process, or a store
    /// from which a region came. It covers `used`, and `told` covers it.
    collected: Arc<SafePoints>,
    /// Ranges whose data were removed without their regions knowing, engine form.
    destroyed: Destroyed,
    /// The current time, if raw values can expire on this store.
    time: Option<Time>,
    /// The current time by this store's own clock, in seconds since 1970.
    clock_s: Option<u64>,
    /// The store's `gc.ratio-threshold`, if a tool has set it.
    ratio_threshold: Option<f64>,
}

impl GcState {
    /// Knows of none: everything may be read.
    pub fn new() -> Self {
        Self::default()
    }

    /// Learns from what `engine` holds what earlier processes did to it. To be called before
    /// anybody else is.
    pub fn recall(&self, engine: &dyn Engine) -> Result<(), EngineError> {
        let recent = engine.get(Cf::Raft, &keys::RECENTLY_DESTROYED_RANGES)?.unwrap_or_default();
        let older = engine.get(Cf::Raft, &keys::DESTROYED_RANGES)?.unwrap_or_default();
        self.inner().destroyed = Destroyed::recall(&recent, &older);
        let ratio = engine.get(Cf::Raft, &keys::GC_RATIO_THRESHOLD)?;
        self.inner().ratio_threshold = ratio.and_then(|mut row| row.try_get_f64().ok());
        if let Some(collected) = engine.get(Cf::Raft, &keys::COLLECTED_BELOW)? {
            let collected = SafePoints::decode(&collected);
            self.note_collected(&collected.expect("the engine returns what was written"));
        }
        Ok(())
    }

    /// Takes new safe points from placement. From now on requests below `points` are refused.
    /// Versions below the previous safe points may be collected now: requests that passed the
    /// earlier check have ended since. Call at intervals longer than a request may take. Returns
    /// whether there is more to collect than before.
    ///
    /// The collection point is durable in `engine` before any version is collected, so a restarted
    /// store that has not reached placement yet refuses reads of collected versions.
    pub fn learn(&self, points: &SafePoints, engine: &dyn Engine) -> Result<bool, EngineError> {
        let _writing = self.writing();
        let used = self.inner().used.clone();
        let told = self.told();
        self.collect(&told, engine)?;
        let mut inner = self.inner();
        inner.used = told;
        self.tell(&mut inner, points);
        Ok(inner.used != used)
    }

    /// Data came from a store that may have collected up to `collected`, as it encoded them.
    pub(super) fn take_over(
        &self,
        collected: &[u8],
        engine: &dyn Engine,
    ) -> Result<(), EngineError> {
        let _writing = self.writing();
        // An encoding that cannot be decoded comes from a later version, and is ignored.
        self.collect(&SafePoints::decode(collected).unwrap_or_default(), engine)
    }

    /// Versions below `points` may be gone from now on. The caller holds `writing`.
    fn collect(&self, points: &SafePoints, engine: &dyn Engine) -> Result<(), EngineError> {
        let all = self.collected().joined(points);
        if all == *self.collected() {
            return Ok(());
        }
        write_row(&keys::COLLECTED_BELOW, &all.encode(), engine)?;
        self.note_collected(points);
        Ok(())
    }

    fn note_collected(&self, collected: &SafePoints) {
        let mut inner = self.inner();
        inner.collected = Arc::new(inner.collected.joined(collected));
        self.tell(&mut inner, collected);
    }

    fn tell(&self, inner: &mut Inner, points: &SafePoints) {
        let told = inner.told.joined(points);
        assert!(told.covers(&inner.told), "safe points never go back");
        assert!(told.covers(&inner.collected), "what is gone is refused");
        self.highest.store(told.latest().0, Ordering::Release);
        inner.told = Arc::new(told);
    }

    /// A store with keys of this mode has a new timestamp: raw values whose time has been over for
    /// some minutes then may be dropped. To be called now and then. Timestamps are the clock that
    /// all stores share and that never goes back, so a replica knows after a restart, too, that it
    /// has dropped nothing that is younger.
    pub fn tell_time(&self, api: ApiVersion, now: TimeStamp) {
        if api.has_ttl() {
            self.inner().time = Some(Time { api, now_s: now.physical_ms() / 1000 });
        }
    }

    /// Sets the time of this store's own clock, in seconds since 1970. Timestamps may be far ahead
    /// of this clock if the clock that produced them was ahead. Local readers use this clock, so a
    /// value is not dropped while it is live by this clock.
    pub fn tell_clock(&self, now_s: u64) {
        self.inner().clock_s = Some(now_s);
    }

    /// Whether the store was [told the time](Self::tell_time) by which raw values expire.
    pub fn knows_time(&self) -> bool {
        self.time().is_some()
    }

    /// The seconds since 1970 of the last timestamp that the store was told; 0 before the first.
    pub fn told_s(&self) -> u64 {
        self.time().map_or(0, |time| time.now_s)
    }

    pub(super) fn time(&self) -> Option<Time> {
        self.inner().time
    }

    /// Raw values that may be dropped now.
    pub(super) fn expired(&self) -> Option<Expired> {
        let inner = self.inner();
        let time = inner.time?;
        let now_s = inner.clock_s.map_or(time.now_s, |clock_s| clock_s.min(time.now_s));
        Some(Time { now_s, ..time }.garbage())
    }

    /// Below which requests are refused.
    pub fn told(&self) -> Arc<SafePoints> {
        self.inner().told.clone()
    }

    /// Below which versions are dropped: nowhere while collection [is paused](Self::is_paused).
    pub fn used(&self) -> Arc<SafePoints> {
        if self.is_paused() { Arc::default() } else { self.inner().used.clone() }
    }

    /// TiKV's `gc.ratio-threshold`. Only the sign has an effect.
    pub fn ratio_threshold(&self) -> f64 {
        self.inner().ratio_threshold.unwrap_or(RATIO_THRESHOLD)
    }

    /// Whether a negative ratio has switched collection off. A restore of a log brings versions in
    /// any order, and a deletion that is dropped early would no longer hide an older value.
    pub fn is_paused(&self) -> bool {
        self.ratio_threshold() < 0.0
    }

    /// Sets the ratio, durably: a restore goes on over a restart of the node.
    pub fn set_ratio_threshold(&self, ratio: f64, engine: &dyn Engine) -> Result<(), EngineError> {
        assert!(ratio.is_finite(), "callers refuse a ratio of {ratio}");
        let _writing = self.writing();
        write_row(&keys::GC_RATIO_THRESHOLD, &ratio.to_be_bytes(), engine)?;
        self.inner().ratio_threshold = Some(ratio);
        Ok(())
    }

    /// Below which versions may be gone here.
    pub fn collected(&self) -> Arc<SafePoints> {
        self.inner().collected.clone()
    }

    /// Refuses a transaction or a read at `ts` of a key (engine form) that comes too late. A read
    /// that takes long asks again when it is done: what it read counts only if this still passes.
    pub fn check(&self, data_key: &[u8], ts: TimeStamp) -> Result<(), Abort> {
        if ts.0 >= self.highest.load(Ordering::Acquire) {
            return Ok(());
        }
        let safe_point = self.told().of(data_key);
        if ts < safe_point {
            let what = "GC life time is shorter than transaction duration";
            return Err(Abort::Timestamps { what, start_ts: ts, other_ts: safe_point });
        }
        Ok(())
    }

    /// The data of `ranges` (engine form) will be removed from this store alone: its replicas there
    /// may differ from others from now on.
    ///
    /// `engine` has it durably before anything is gone: whoever is started again must not compare
    /// what is left.
    pub fn destroy<'a>(
        &self,
        ranges: impl Iterator<Item = &'a KeyRange>,
        engine: &dyn Engine,
    ) -> Result<(), EngineError> {
        let _writing = self.writing();
        let [recent, older] = {
            let mut inner = self.inner();
            ranges.for_each(|range| inner.destroyed.add(range));
            inner.destroyed.rows()
        };
        let mut batch = WriteBatch::new();
        batch.put(Cf::Raft, &keys::RECENTLY_DESTROYED_RANGES, &recent);
        batch.put(Cf::Raft, &keys::DESTROYED_RANGES, &older);
        engine.write(&batch)?;
        engine.sync()
    }

    /// Whether a part of `range` (engine form) is among the ranges that were destroyed last.
    pub fn was_destroyed(&self, range: &KeyRange) -> bool {
        self.destroyed(|destroyed| destroyed.has_recent(range))
    }

    /// Looks at the destroyed ranges.
    pub(super) fn destroyed<T>(&self, look: impl FnOnce(&Destroyed) -> T) -> T {
        look(&self.inner().destroyed)
    }

    fn writing(&self) -> MutexGuard<'_, ()> {
        self.writing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Durably.
fn write_row(key: &[u8], row: &[u8], engine: &dyn Engine) -> Result<(), EngineError> {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Raft, key, row);
    engine.write(&batch)?;
    engine.sync()
}
