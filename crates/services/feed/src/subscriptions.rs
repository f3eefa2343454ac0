//! The subscriptions of one subscriber: each wants the changes of a part of a region.
//!
//! ```text
//!   waits ──▶ tap follows, snapshot, locks ──▶ scan, page by page ──▶ caught up: gets resolved
//!                        └─ from here on, entries behind the snapshot give live changes
//! ```
//!
//! A step does a bounded amount of work, and may wait for the disk. A subscriber that takes no
//! steps costs the store its tap and one snapshot.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use base::rule::{Rule, keep};
use base::{Epoch, KeyRange, Region, RegionId, Term, TimeStamp};
use kv::old_locks::OldLocks;
use node::StoreHandle;
use proto::pontoonpb::{Behind, Rewrite};
use storage::engine::Cf;
use storage::keys;
use store::taps::{Cut, Deed, Tap, Tapped};
use store::{Purpose, RegionError, RequestHeader};
use txn::TxnError;
use txn::changes::raw::RawChanges;
use txn::changes::{Commit, OpenLocks, Record, sweep};
use txn::mvcc::Reader;

use crate::resolved_ts::Round;
use crate::subscription::{End, Options, Scan, Subscription, busy};

/// A step ends after so many bytes of changes, ...
pub(crate) const STEP_BYTES: usize = 1 << 20;

/// ... or after so many rows. The begin of a subscription counts as [`BEGIN_ROWS`].
const STEP_ROWS: usize = 1 << 16;
const BEGIN_ROWS: usize = 1 << 8;

/// The locks that a subscriber tracks, and its raw changes that wait for a timestamp. A larger
/// transaction is followed once it has ended.
const HELD_BYTES_MAX: usize = 64 << 20;
const HELD_PARTS: u64 = 8;

/// The most subscriptions that wait for a scan. TiKV has the same bound.
const WAITING_MAX: usize = 10_000;

/// A subscription that a client asks for.
pub(crate) struct Wanted {
    pub(crate) id: u64,
    pub(crate) region: RegionId,
    pub(crate) version: u64,
    /// Region form; may be wider than the region.
    pub(crate) range: KeyRange,
    pub(crate) after: TimeStamp,
    /// The subscription is to raw keys.
    pub(crate) raw: Option<RawChanges>,
}

/// The outcome of steps, to be told in the order of the fields.
#[derive(Default)]
pub(crate) struct News {
    /// With the ids of their subscriptions.
    pub(crate) commits: Vec<(u64, Commit)>,
    pub(crate) rewrites: Vec<Rewrite>,
    pub(crate) ended: Vec<(u64, End)>,
    pub(crate) caught_up: Vec<u64>,
    /// Holds for all subscriptions that have caught up, but those `behind`.
    pub(crate) resolved: Option<TimeStamp>,
    pub(crate) behind: Vec<Behind>,
    /// Of the commits.
    pub(crate) bytes: usize,
}

impl News {
    fn add(&mut self, id: u64, commit: Commit) {
        self.bytes += commit.bytes();
        self.commits.push((id, commit));
    }
}

pub(crate) struct Subscriptions {
    store: StoreHandle,
    old_locks: OldLocks,
    pub(crate) tap: Tap,
    pub(crate) wishes: Options,
    waiting: VecDeque<Wanted>,
    begun: BTreeMap<u64, Subscription>,
    by_region: BTreeSet<(RegionId, u64)>,
    /// The subscriptions that a round looks at. The others are idle, and resolved up to `last`
    /// whatever their own field says, so that ten thousand of them cost a round nothing.
    stirred: BTreeSet<u64>,
    /// The last round that was told.
    last: Arc<Round>,
    scan: Option<Scan>,
    /// The parts of regions that had too many locks to be followed, since the last look.
    crowded: BTreeMap<RegionId, (Region, KeyRange)>,
    /// Live changes whose values are not read yet.
    unloaded: VecDeque<(u64, Record)>,
    /// The round from before the tap was last emptied. The round is told behind the tapped changes.
    due: Option<Arc<Round>>,
    /// The store's turnovers when the leaders were last looked at.
    turnovers: u64,
    /// The news since they were last taken.
    pub(crate) news: News,
}

impl Subscriptions {
    pub(crate) fn new(store: StoreHandle, old_locks: OldLocks, wishes: Options) -> Self {
        let (waiting, begun, by_region, stirred, last, unloaded, news) = Default::default();
        let (tap, scan, due) = (store.views().taps().open(), None, None);
        Self {
            store,
            old_locks,
            tap,
            wishes,
            waiting,
            begun,
            by_region,
            stirred,
            last,
            scan,
            crowded: BTreeMap::new(),
            unloaded,
            due,
            turnovers: 0,
            news,
        }
    }

    pub(crate) fn add(&mut self, wanted: Wanted) {
        match self.waiting.len() < WAITING_MAX {
            true => self.waiting.push_back(wanted),
            false => self.news.ended.push((wanted.id, busy("too many scans wait"))),
        }
    }

    /// Ends a subscription without news of that.
    pub(crate) fn remove(&mut self, id: u64) {
        self.waiting.retain(|wanted| wanted.id != id);
        self.scan.take_if(|scan| scan.id == id);
        let Some(Subscription { region, .. }) = self.begun.remove(&id) else { return };
        self.by_region.remove(&(region.id, id));
        self.stirred.remove(&id);
        self.leave_if_unwanted(region.id);
    }

    fn leave_if_unwanted(&self, region: RegionId) {
        if self.by_region.range((region, 0)..=(region, u64::MAX)).next().is_none() {
            self.tap.leave(region);
        }
    }

    fn end(&mut self, id: u64, why: End) {
        self.remove(id);
        self.news.ended.push((id, why));
    }

    /// Whether a step would do something without a new round or entry.
    pub(crate) fn has_work(&self) -> bool {
        self.scan.is_some() || !self.waiting.is_empty() || !self.unloaded.is_empty()
    }

    /// Whether the next step may take a new round.
    pub(crate) fn takes_round(&self) -> bool {
        self.unloaded.is_empty()
    }

    /// The parts of regions whose locks may commit below `ts`, or are too many to be followed.
    pub(crate) fn held_back(&mut self, ts: TimeStamp) -> Vec<(Region, KeyRange)> {
        let (crowded, pushes) = (std::mem::take(&mut self.crowded), self.old_locks.pushes());
        let bound = |it: &Subscription| it.locks.bound(|start_ts| pushes.of(start_ts));
        let locked = self.stirred().filter(|it| bound(it).is_some_and(|bound| bound < ts));
        let locked = locked.map(|it| (it.region.clone(), it.range.clone()));
        locked.chain(crowded.into_values()).collect()
    }

    fn stirred(&self) -> impl Iterator<Item = &Subscription> {
        self.stirred.iter().map(|id| &self.begun[id])
    }

    /// Adds to the news. `round` must have ended before this call.
    pub(crate) fn step(&mut self, round: Option<Arc<Round>>) {
        if self.takes_round() {
            self.due = round;
            self.empty_tap();
        }
        let bytes_max = self.news.bytes + STEP_BYTES;
        self.load(bytes_max);
        // Scans get their share however many live changes there are.
        let (bytes_max, mut rows) = (self.news.bytes + STEP_BYTES, STEP_ROWS);
        while rows > 0 && self.news.bytes < bytes_max && self.scan_some(&mut rows, bytes_max) {}
        self.look_at_leaders();
        // The last values of a subscription that has ended, for whichever reason, may have been
        // read from a replica that is being removed.
        let ended: BTreeSet<u64> = self.news.ended.iter().map(|(id, _)| *id).collect();
        self.news.commits.retain(|(id, _)| !ended.contains(id));
        if let Some(round) = self.due.take_if(|_| self.unloaded.is_empty()) {
            self.resolve(round);
        }
    }

    fn empty_tap(&mut self) {
        let Some(entries) = self.tap.take() else {
            let all: Vec<u64> = self.begun.keys().copied().collect();
            return all.into_iter().for_each(|id| self.end(id, End::Congested));
        };
        let mut ended = BTreeMap::new();
        for Tapped { region, index, deed } in &entries {
            for (_, id) in self.by_region.range((*region, 0)..=(*region, u64::MAX)) {
                let subscription = self.begun.get_mut(id).expect("both tables have it");
                if self.stirred.insert(*id) {
                    subscription.resolved = self.last.ts;
                }
                let found = |record| self.unloaded.push_back((*id, record));
                let taken = match deed {
                    _ if *index <= subscription.cut => Ok(()),
                    Deed::Wrote(writes) => subscription.take(writes, found),
                    Deed::Ingested if !keep(Rule::RescanAfterIngest) => Ok(()),
                    Deed::Ingested => Err(busy("tables were ingested")),
                    Deed::Flashback(began) => {
                        subscription.region.flashback = *began;
                        Ok(())
                    }
                };
                ended.extend(taken.err().map(|why| (*id, why)));
            }
        }
        if !entries.is_empty() && self.held_bytes() > self.held_bytes_max() {
            let largest = self.begun.iter().max_by_key(|(_, it)| it.bytes());
            ended.extend(largest.map(|(id, _)| (*id, End::Congested)));
        }
        ended.into_iter().for_each(|(id, why)| self.end(id, why));
    }

    fn held_bytes_max(&self) -> usize {
        self.store.memory().part(HELD_PARTS, HELD_BYTES_MAX)
    }

    fn held_bytes(&self) -> usize {
        self.stirred().map(Subscription::bytes).sum()
    }

    /// Gives live changes their values.
    fn load(&mut self, bytes_max: usize) {
        if self.unloaded.is_empty() {
            return;
        }
        let snapshot = self.store.engine().snapshot();
        while self.news.bytes < bytes_max
            && let Some((id, record)) = self.unloaded.pop_front()
        {
            let is_wanted = record.commit_ts() <= self.wishes.until;
            let Some(subscription) = self.begun.get(&id).filter(|_| is_wanted) else { continue };
            let before = TimeStamp(record.commit_ts().0 - 1);
            let mut reader = Reader::new(&*snapshot, &subscription.region);
            let loaded = record.load(&mut reader, self.wishes.old_values).map_err(End::from);
            drop(reader);
            match check_history(&self.store, &subscription.range, before).and(loaded) {
                Ok(commit) => self.news.add(id, commit),
                Err(why) => self.end(id, why),
            }
        }
    }

    /// Goes on with the scan, or begins the next. Returns false if there is none.
    fn scan_some(&mut self, rows: &mut usize, bytes_max: usize) -> bool {
        let Some(mut scan) = self.scan.take() else {
            let Some(wanted) = self.waiting.pop_front() else { return false };
            *rows = rows.saturating_sub(BEGIN_ROWS);
            let (id, region) = (wanted.id, wanted.region);
            if let Err(why) = self.begin(wanted) {
                self.leave_if_unwanted(region);
                self.news.ended.push((id, why));
            }
            return true;
        };
        let (id, news) = (scan.id, &mut self.news);
        let subscription = self.begun.get_mut(&id).expect("a scan ends with its subscription");
        let next = subscription.scan(&scan, self.wishes, |commit| {
            commit.into_iter().for_each(|commit| news.add(id, commit));
            *rows -= 1;
            *rows > 0 && news.bytes < bytes_max
        });
        // After the page: a collection may take versions out of a snapshot.
        let is_whole = check_history(&self.store, &subscription.range, subscription.after);
        match is_whole.and(next.map_err(End::from)) {
            Ok(Some(start)) => {
                scan.rest.start = start;
                self.scan = Some(scan);
            }
            Ok(None) if subscription.raw.is_some() && scan.cf == Cf::Write => {
                self.scan =
                    Some(Scan { cf: Cf::Default, rest: subscription.range.clone(), ..scan });
            }
            Ok(None) => {
                subscription.is_caught_up = true;
                self.news.caught_up.push(id);
            }
            Err(why) => self.end(id, why),
        }
        true
    }

    /// Needs neither a lease nor the group, so a sleeping region sleeps on: the data of a deposed
    /// leader are old but true, and no round confirms that leader.
    fn begin(&mut self, wanted: Wanted) -> Result<(), End> {
        let Wanted { id, region, version, range, after, raw } = wanted;
        let term = term_of(&self.store, region, version)?;
        if self.begun.contains_key(&id) {
            return Err(busy("the subscription exists already"));
        }
        self.tap.follow(region);
        let snapshot = self.store.engine().snapshot();
        let cut = Cut::of(&*snapshot, region).map_err(TxnError::from)?;
        let cut = cut.filter(|cut| cut.region.epoch.version == version);
        let Cut { applied, region } = cut.ok_or_else(|| busy("the region is changing"))?;
        let range = range.intersect(&region.range);
        check_history(&self.store, &range, after)?;
        let mut locks = OpenLocks::default();
        let too_many = sweep(&*snapshot, Cf::Lock, &range, |key, record| {
            locks.put(key, record);
            Ok(locks.bytes() <= self.held_bytes_max())
        });
        if too_many?.is_some()
            || locks.bytes() > 0 && locks.bytes() + self.held_bytes() > self.held_bytes_max()
        {
            self.crowded.insert(region.id, (region, range));
            return Err(End::Congested);
        }
        self.by_region.insert((region.id, id));
        self.scan = Some(Scan { id, snapshot, cf: Cf::Write, rest: range.clone() });
        let (cut, resolved, is_caught_up, late) = (applied, after, false, None);
        let begun = Subscription {
            region,
            term,
            range,
            cut,
            after,
            resolved,
            locks,
            is_caught_up,
            late,
            raw,
        };
        self.begun.insert(id, begun);
        self.stirred.insert(id);
        Ok(())
    }

    /// Ends the subscriptions whose region is no longer led here as it was.
    fn look_at_leaders(&mut self) {
        let turnovers = self.store.views().turnovers();
        if std::mem::replace(&mut self.turnovers, turnovers) == turnovers {
            return;
        }
        let why =
            |it: &Subscription| match term_of(&self.store, it.region.id, it.region.epoch.version) {
                Ok(term) => (term != it.term).then(|| busy("the region has a new term")),
                Err(why) => Some(why),
            };
        let ended: BTreeMap<_, _> =
            self.begun.iter().filter_map(|(id, it)| Some((*id, why(it)?))).collect();
        ended.into_iter().for_each(|(id, why)| self.end(id, why));
    }

    fn resolve(&mut self, round: Arc<Round>) {
        let last = std::mem::replace(&mut self.last, round.clone());
        if !round.only_follows(&last) {
            let idle = self.begun.iter_mut().filter(|(id, _)| self.stirred.insert(**id));
            idle.for_each(|(_, it)| it.resolved = last.ts);
        }
        let (news, mut too_old) = (&mut self.news, Vec::new());
        (news.resolved, news.behind) = (Some(round.ts), Vec::new());
        let mut idle = Vec::new();
        for id in &self.stirred {
            let it = self.begun.get_mut(id).expect("both tables have it");
            it.raw.iter_mut().flat_map(|raw| raw.stamp(round.ts)).for_each(|it| news.add(*id, it));
            if !it.is_caught_up {
                continue;
            }
            if self.wishes.rewrites && it.resolved < round.forgotten {
                too_old.push((*id, it.resolved));
                continue;
            }
            let is_led = round.led.get(&it.region.id) == Some(&(it.term, it.region.epoch.version));
            // A flashback commits above its start, and locks only one key.
            let oldest = it.locks.bound(|start_ts| self.old_locks.pushes().of(start_ts));
            let oldest = oldest.filter(|_| keep(Rule::ResolveBelowLocks));
            let reach =
                oldest.into_iter().chain(it.region.flashback).fold(round.ts, TimeStamp::min);
            if is_led && reach > it.resolved {
                if self.wishes.rewrites && keep(Rule::ReportRewrites) {
                    it.report_rewrites(round.rewrites(it.resolved, reach), &mut news.rewrites);
                }
                it.resolved = reach;
            }
            if it.resolved != round.ts {
                news.behind.push(Behind { id: *id, resolved: it.resolved.0, is_locked: is_led });
            } else if is_led && it.is_idle() {
                idle.push(*id);
            }
        }
        for id in idle {
            self.stirred.remove(&id);
        }
        for (id, ts) in too_old {
            let most = placement::REWRITES_MAX;
            let why = format!(
                "more than {most} ranges were deleted or imported since timestamp {}",
                ts.0
            );
            self.end(id, End::TooOld(why));
        }
    }
}

/// The term in which the region is led here with this range, and has applied all earlier terms.
fn term_of(store: &StoreHandle, region: RegionId, version: u64) -> Result<Term, End> {
    let peer = store.views().get(region).ok_or(RegionError::RegionNotFound(region))?.peer;
    let header = RequestHeader::new(region, peer, Epoch { version, conf_ver: 0 });
    // A flashback lets reads of the past in.
    let view =
        store.views().route(&RequestHeader { purpose: Purpose::ReadAt(TimeStamp(0)), ..header })?;
    view.serves_reads.then_some(view.term).ok_or_else(|| busy("the region's leader is not ready"))
}

/// Whether all versions above `ts`, and the versions before them, are still there.
fn check_history(store: &StoreHandle, range: &KeyRange, ts: TimeStamp) -> Result<(), End> {
    match store.gc().state().check(&keys::data_key(&range.start), ts) {
        Err(txn::Abort::Timestamps { other_ts, .. }) => Err(End::TooOld(collected(ts, other_ts))),
        _ => Ok(()),
    }
}

pub(crate) fn collected(TimeStamp(since): TimeStamp, TimeStamp(safe_point): TimeStamp) -> String {
    format!("the versions since timestamp {since} are collected: the GC safe point is {safe_point}")
}
