//! The watches of one stream: where each stands, and what it is told next.
//!
//! ```text
//!   hear(watchers) ──> the watches that are behind     ┐
//!   take(request)  ──> created, canceled               │
//!   next(keys)      ── events from where a watch stands ┼──> one answer, or nothing for now
//!                   ── progress, when it is asked for  ─┘
//! ```
//!
//! A watch stands at a revision: all events before it were told or are not its own. It is told the
//! events of a revision in one answer (in fragments, if it takes them), so whoever comes back later
//! with the revision after the last answer misses nothing and hears nothing twice.
//!
//! Only watches that are *behind* are looked at. All others stand behind the newest revision: see
//! `watchers`. A stream is read only as fast as its client takes the answers, so nothing piles up.
//!
//! The default interval of progress notifications, and the size of fragments, are set here.

mod intervals;
mod watchers;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::take;
use std::time::Duration;

use base::Instant;
use base::rule::{Rule, keep};
use bytes::Bytes;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use proto::mvccpb;

use crate::rows::Revision;
use crate::span::Span;
use crate::store::EtcdStore;
use crate::store::event::Event;
use crate::{EtcdError, EtcdKeys};

pub use watchers::{Watchers, Woken};

/// A watch that wants to hear of progress does so after a silence, by default of so long, ...
pub const PROGRESS_INTERVAL: Duration = Duration::from_secs(600);

/// ... and each time that there were so many revisions: a client that has to come back goes on from
/// what it heard last, and that must not be given up by then.
const PROGRESS_REVISIONS: i64 = 12_500;

/// An answer holds events of further revisions up to this size, ...
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// ... and so many events are looked at for one, be they its own or not.
const LOOK_EVENTS_MAX: usize = 16_384;

/// A watch that knew all and is now so many revisions behind gets them one by one, as in etcd; one
/// that is farther behind does not keep up, and gets as many as go into an answer.
const KEEPS_UP_REVISIONS: i64 = 1_024;

/// So does a busy watch, which has had so many events ...
const BUSY_EVENTS: usize = 1_024;

/// ... within this time: an answer costs several times as much as a further event in it.
const BUSY_TIME: Duration = Duration::from_secs(2);

/// While writes concern so many streams, ...
const CROWD: usize = 8;

/// ... a stream with steady events gathers them for at most so long.
const GATHER_TIME: Duration = Duration::from_millis(10);

/// The reason for the end of a watch whose next answer the node's memory cannot hold.
const TOO_LARGE: &str =
    "etcdserver: the events of one revision are too large: watch with fragment, or fewer keys";

/// In an answer that is about no watch.
const NO_WATCH: i64 = -1;

/// The watches of a stream.
#[derive(Debug, Default)]
pub struct Watches {
    /// The stream's number among the node's [`Watchers`].
    stream: u64,
    watches: BTreeMap<i64, Watch>,
    /// The watches that may lack events.
    behind: BTreeSet<i64>,
    /// Watches that have ended, and that the node's watchers still know.
    ended: Vec<Watch>,
    /// The lowest id that was never made up.
    next_id: i64,
    /// The id of the watch served last; the other watches are served first.
    last_told: i64,
    /// The watch whose last answer was a fragment. Clients join only consecutive fragments, so
    /// the rest of the stream waits.
    fragmented: Option<i64>,
    answers: VecDeque<WatchResponse>,
    /// In place of [`PROGRESS_INTERVAL`].
    progress_interval: Option<Duration>,
    /// The client asked how far all of its watches are.
    progress_asked: bool,
    /// The watches from this id on are still to be asked whether they lack word of progress.
    progress_look: Option<i64>,
    /// The stream has had news, together with a [`CROWD`] of streams, since its last pause.
    is_in_crowd: bool,
    /// The last pause that followed such news.
    paused_at: Option<Instant>,
    /// The stream's last pause was one to gather events.
    has_gathered: bool,
}

#[derive(Debug)]
struct Watch {
    span: Span,
    /// Its number among the node's watchers.
    number: u64,
    /// All events before this revision have been delivered. Unless the watch is behind, so have
    /// all later events.
    stands_at: i64,
    /// Above 0 between two fragments: the next event within that revision.
    sub: u32,
    /// The watch has caught up, and has not fallen far behind since.
    keeps_up: bool,
    pace: Pace,
    filters: Vec<FilterType>,
    prev_kv: bool,
    fragment: bool,
    progress_notify: bool,
    told_at: Instant,
    /// The client would go on after this revision.
    told: i64,
}

/// Tells a busy watch from others, by the time that its last events took.
#[derive(Debug)]
struct Pace {
    since: Instant,
    events: usize,
    was_fast: bool,
}

impl Pace {
    fn count(&mut self, events: usize, now: Instant) {
        self.events += events;
        if self.events >= BUSY_EVENTS {
            *self = Self { since: now, events: 0, was_fast: now.since(self.since) <= BUSY_TIME };
        }
    }

    fn is_busy(&self, now: Instant) -> bool {
        self.was_fast && now.since(self.since) <= BUSY_TIME
    }
}

impl Watches {
    /// The watches of the stream with this number: none yet.
    pub fn new(stream: u64) -> Self {
        Self { stream, ..Self::default() }
    }

    /// The same watches, which hear of progress after so long a silence.
    #[must_use]
    pub fn with_progress_interval(self, interval: Duration) -> Self {
        Self { progress_interval: Some(interval), ..self }
    }

    /// Takes the stream's news. The keys of the next call must be those that `watchers` were told
    /// last.
    pub fn hear(&mut self, watchers: &mut Watchers) {
        self.ended.drain(..).for_each(|watch| watchers.remove(&watch.span, watch.number));
        for (id, first) in watchers.take_news(self.stream) {
            let watch = self.watches.get_mut(&id).expect("the news of a watch end with it");
            if self.behind.insert(id) {
                watch.stands_at = watch.stands_at.max(first);
            }
            self.is_in_crowd |= watchers.hearers >= CROWD;
        }
    }

    /// To be called when there is no answer. Returns until when the stream should leave its news
    /// alone, if at all. All streams get the same times, so their answers leave together.
    pub fn pause(&mut self, now: Instant) -> Option<Instant> {
        let before = take(&mut self.is_in_crowd).then(|| self.paused_at.replace(now)).flatten();
        let is_steady = before.is_some_and(|before| now.since(before) <= 2 * GATHER_TIME);
        self.has_gathered = is_steady && !self.progress_asked;
        let passed = now.since(Instant::ZERO).as_nanos() % GATHER_TIME.as_nanos();
        self.has_gathered.then(|| now + (GATHER_TIME - Duration::from_nanos(passed as u64)))
    }

    /// Takes the stream's watches out of the node's watchers.
    pub fn close(&mut self, watchers: &mut Watchers) {
        self.ended.extend(take(&mut self.watches).into_values());
        self.behind.clear();
        self.fragmented = None;
        self.hear(watchers);
    }

    /// Lets the next answers tell of progress, to the watches that want it and lack it.
    pub fn look_at_progress(&mut self) {
        self.progress_look = Some(i64::MIN);
    }

    /// Takes a message of the client. `keys` are those that `watchers` were told last.
    pub fn take(
        &mut self,
        keys: &EtcdKeys,
        watchers: &mut Watchers,
        request: WatchRequest,
        now: Instant,
    ) {
        self.hear(watchers);
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => {
                self.create(keys, watchers, &request, now);
            }
            Some(RequestUnion::CancelRequest(request)) => {
                let watch_id = request.watch_id;
                if self.end(watch_id) {
                    let answer = about(keys, watch_id);
                    self.answers.push_back(WatchResponse { canceled: true, ..answer });
                }
            }
            Some(RequestUnion::ProgressRequest(_)) => self.progress_asked = true,
            None => {}
        }
    }

    /// Answers a request for a new watch with a refusal. The stream goes on.
    pub fn refuse(&mut self, keys: &EtcdKeys, cancel_reason: String) {
        let refusal = WatchResponse { created: true, canceled: true, ..about(keys, NO_WATCH) };
        self.answers.push_back(WatchResponse { cancel_reason, ..refusal });
    }

    /// Ends each watch against which there is an objection, and tells the client that reason.
    /// `objection` gets a key and a range's end, as in a request.
    pub fn end_where(
        &mut self,
        keys: &EtcdKeys,
        objection: impl Fn(&Bytes, &Bytes) -> Option<String>,
    ) {
        let objected = |(id, watch): (&i64, &Watch)| {
            let (key, range_end) = watch.span.as_requested();
            Some((*id, objection(&key, &range_end)?))
        };
        for (id, cancel_reason) in self.watches.iter().filter_map(objected).collect::<Vec<_>>() {
            self.end(id);
            let end = WatchResponse { canceled: true, cancel_reason, ..about(keys, id) };
            self.answers.push_back(end);
        }
    }

    /// Returns whether there was such a watch.
    fn end(&mut self, id: i64) -> bool {
        self.behind.remove(&id);
        self.fragmented.take_if(|fragmented| *fragmented == id);
        self.watches.remove(&id).map(|watch| self.ended.push(watch)).is_some()
    }

    fn create(
        &mut self,
        keys: &EtcdKeys,
        watchers: &mut Watchers,
        request: &WatchCreateRequest,
        now: Instant,
    ) {
        // No key means all keys, from the lowest one on.
        let lowest = Bytes::from_static(&[0]);
        let key = if request.key.is_empty() { &lowest } else { &request.key };
        let span = Span::new(key, &request.range_end);
        let refusal = if request.start_revision < 0 {
            Some("etcdserver: mvcc: required revision has been compacted")
        } else if span == Span::Nothing {
            Some("mvcc: watcher range is empty")
        } else if request.watch_id != 0 && self.watches.contains_key(&request.watch_id) {
            Some("mvcc: duplicate watch ID provided on the WatchStream")
        } else {
            None
        };
        if let Some(reason) = refusal {
            return self.refuse(keys, reason.to_owned());
        }
        let id = if request.watch_id == 0 { self.new_id() } else { request.watch_id };
        let stands_at = match request.start_revision {
            0 => keys.store.revision + 1,
            revision => revision,
        };
        let watch = Watch {
            number: watchers.add(&span, (self.stream, id)),
            span,
            stands_at,
            sub: 0,
            keeps_up: stands_at > keys.store.revision,
            pace: Pace { since: now, events: 0, was_fast: false },
            filters: request.filters().collect(),
            prev_kv: request.prev_kv,
            fragment: request.fragment,
            progress_notify: request.progress_notify,
            told_at: now,
            told: stands_at - 1,
        };
        self.watches.insert(id, watch);
        self.behind.insert(id);
        self.answers.push_back(WatchResponse { created: true, ..about(keys, id) });
    }

    fn new_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Whether there is no watch, so that nothing happens until one is created.
    pub fn is_empty(&self) -> bool {
        self.watches.is_empty()
    }

    /// The next answer, if there is one now. After an error all watches stand where they stood.
    pub fn next(
        &mut self,
        keys: &EtcdKeys,
        now: Instant,
    ) -> Result<Option<WatchResponse>, EtcdError> {
        while let Some(id) = self.fragmented.or_else(|| self.next_behind()) {
            let answer = self.look(keys, id, now)?;
            self.last_told = id;
            if answer.is_some() {
                return Ok(answer);
            }
        }
        Ok(self.answers.pop_front().or_else(|| self.progress(keys, now)))
    }

    /// A watch that is behind, once requests are answered; by turns, so that none waits for ever.
    fn next_behind(&self) -> Option<i64> {
        let later = self.behind.range(self.last_told.saturating_add(1)..).next();
        later.or(self.behind.first()).copied().filter(|_| self.answers.is_empty())
    }

    /// Word of progress, when no watch is behind.
    fn progress(&mut self, keys: &EtcdKeys, now: Instant) -> Option<WatchResponse> {
        let store = &*keys.store;
        // The answer is about all watches, so it waits for the first revision of each.
        if self.progress_asked && self.watches.values().all(|watch| watch.has_begun(store)) {
            self.progress_asked = false;
            return Some(about(keys, NO_WATCH));
        }
        let interval = self.progress_interval.unwrap_or(PROGRESS_INTERVAL);
        let mut watches = self.watches.range_mut(self.progress_look.take()?..);
        let (id, watch) = watches.find(|(_, watch)| watch.lacks(store, now, interval))?;
        (watch.told_at, watch.told) = (now, watch.told.max(store.revision));
        self.progress_look = id.checked_add(1);
        Some(about(keys, *id))
    }

    /// Whether a request for progress waits for revisions that may not concern the stream.
    pub fn awaits_revisions(&self) -> bool {
        self.progress_asked
    }

    /// Lets a watch see what comes next. Returns the answer, if there is anything to tell.
    fn look(
        &mut self,
        keys: &EtcdKeys,
        id: i64,
        now: Instant,
    ) -> Result<Option<WatchResponse>, EtcdError> {
        let (store, mut answer) = (&*keys.store, about(keys, id));
        let watch = self.watches.get_mut(&id).expect("the caller found it");
        // Clients take 0 for "not compacted". etcd says -1 when nothing was given up yet.
        let compact_revision = if store.compacted == 0 { -1 } else { store.compacted };
        if watch.stands_at < compact_revision && keep(Rule::WatchesMeetCompactions) {
            self.end(id);
            return Ok(Some(WatchResponse { compact_revision, canceled: true, ..answer }));
        }
        let events = match watch.see(keys, self.has_gathered || watch.pace.is_busy(now)) {
            // Go's client hides a reason, and would come back for ever. All clients know to read
            // the keys again after a compaction.
            Err(EtcdError::AnswerTooLarge) => {
                self.end(id);
                (answer.canceled, answer.cancel_reason) = (true, TOO_LARGE.to_owned());
                return Ok(Some(WatchResponse { compact_revision: store.revision, ..answer }));
            }
            events => events?,
        };
        watch.pace.count(events.len(), now);
        if watch.stands_at > store.revision {
            self.behind.remove(&id);
        }
        let fragment = watch.sub > 0;
        self.fragmented = fragment.then_some(id);
        let Some(newest) = events.last().and_then(|event| event.kv.as_ref()) else {
            return Ok(None);
        };
        (watch.told_at, watch.told) = (now, newest.mod_revision);
        if watch.stands_at <= store.revision {
            // More is to come: the client has not heard all up to the store's revision.
            let header = answer.header.as_mut().expect("it was just made");
            header.revision = watch.stands_at - i64::from(!fragment);
        }
        Ok(Some(WatchResponse { events, fragment, ..answer }))
    }
}

impl Watch {
    /// Collects the watch's matching events from the next whole revisions, or a fragment of them,
    /// and advances the watch. A watch that keeps up gets one revision, unless it `merges`.
    fn see(&mut self, keys: &EtcdKeys, merges: bool) -> Result<Vec<mvccpb::Event>, EtcdError> {
        let (store, values) = (&*keys.store, keys.values());
        let mut found = Vec::new();
        let (mut bytes, mut revision, mut found_in) = (0, 0, 0);
        let mut end = Revision::first(self.stands_at.max(store.revision + 1));
        let keeps_up = self.keeps_up && store.revision - self.stands_at < KEEPS_UP_REVISIONS;
        // Clients keep the header of the first fragment, so the last one ends with its revision.
        let is_one_by_one = keeps_up && !merges || self.sub > 0;
        let events = store.events.from(&Revision { main: self.stands_at, sub: self.sub });
        for (looked_at, (at, event)) in events.enumerate() {
            let is_full = bytes >= ANSWER_BYTES_MAX
                || looked_at >= LOOK_EVENTS_MAX
                || is_one_by_one && !found.is_empty();
            if is_full && at.main > revision {
                end = Revision::first(at.main);
                break;
            }
            if looked_at > 2 * LOOK_EVENTS_MAX && !keys.may_wait {
                return Err(EtcdError::Deferred { bytes });
            }
            revision = at.main;
            if !self.span.contains(&event.kv.key) || self.filters_out(event.is_deletion()) {
                continue;
            }
            // Values from before the last compaction may already be swept.
            let wants_previous = self.prev_kv && at.main > store.compacted;
            let previous = wants_previous.then(|| store.at(&event.kv.key, at.main - 1)).flatten();
            bytes += wire_bytes(event) + previous.map_or(0, wire_bytes);
            if self.fragment && bytes > ANSWER_BYTES_MAX && !found.is_empty() {
                end = if found_in == at.main { *at } else { Revision::first(at.main) };
                break;
            }
            let prev_kv = previous.map(|put| values.whole(put));
            found.push(mvccpb::Event { prev_kv, ..event.to_wire(values.whole(event)) });
            found_in = at.main;
        }
        values.check()?;
        (self.stands_at, self.sub) = (end.main, end.sub);
        self.keeps_up = keeps_up || end.main > store.revision;
        Ok(found)
    }

    /// Whether the next revision is its own. A client that hears of a revision goes on after that
    /// one when it comes back, so a watch that begins later hears of none before.
    fn has_begun(&self, store: &EtcdStore) -> bool {
        self.stands_at <= store.revision + 1
    }

    /// Whether it is time to tell it of progress.
    fn lacks(&self, store: &EtcdStore, now: Instant, interval: Duration) -> bool {
        let is_behind = store.revision / PROGRESS_REVISIONS > self.told / PROGRESS_REVISIONS;
        // Few large revisions are given up sooner than many small ones.
        let is_late = self.told + 1 < store.compacted;
        self.progress_notify
            && self.has_begun(store)
            && (is_behind || is_late || now.since(self.told_at) >= interval)
    }

    fn filters_out(&self, deleted: bool) -> bool {
        let filter = if deleted { FilterType::Nodelete } else { FilterType::Noput };
        self.filters.contains(&filter)
    }
}

/// The size of an event in an answer, about.
fn wire_bytes(event: &Event) -> usize {
    event.kv.key.len() + event.value_len() + 32
}

fn about(keys: &EtcdKeys, watch_id: i64) -> WatchResponse {
    let header = Some(keys.header());
    WatchResponse { header, watch_id, ..Default::default() }
}
