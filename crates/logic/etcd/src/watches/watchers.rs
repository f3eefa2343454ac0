//! The watches of all streams of a node: which of them a write concerns.
//!
//! ```text
//!   new keys ── tell ──> the spans around each changed key ──> news: the first revision of a watch
//!                                                        └──> the streams to wake
//!   a stream ── Watches::hear ──> takes its news, together with the keys that they are of
//! ```
//!
//! Invariant: a watch without news has missed nothing, up to the keys that were told last. So an
//! idle watch costs a write nothing, and a compaction does not cancel it.

use std::collections::BTreeMap;

use base::rule::{Rule, keep};

use super::intervals::Intervals;
use crate::EtcdKeys;
use crate::rows::Revision;
use crate::span::Span;
use crate::watches::PROGRESS_REVISIONS;

/// A watch: its stream, and its id there.
type Watch = (u64, i64);

/// See the module's text. The host numbers the streams.
#[derive(Debug, Default)]
pub struct Watchers {
    spans: Intervals,
    /// By their numbers in `spans`.
    watches: BTreeMap<u64, Watch>,
    next_number: u64,
    /// For each stream with news: the first revision of each watch that has any.
    news: BTreeMap<u64, BTreeMap<i64, i64>>,
    /// The revision and the compacted revision of the keys that were told last.
    told: (i64, i64),
    /// How many streams had news then.
    pub(super) hearers: usize,
}

/// The streams that have something to do.
#[derive(Debug, PartialEq, Eq)]
pub enum Woken {
    /// These streams have news, and had none before.
    Some(Vec<u64>),
    /// All streams have to [look at their progress](crate::Watches::look_at_progress).
    All,
}

impl Watchers {
    /// Takes the next state of the keys. With `is_anew` the keys were read from rows, and their
    /// history may have lost events that no watch has heard of.
    pub fn tell(&mut self, keys: &EtcdKeys, is_anew: bool) -> Woken {
        let store = &*keys.store;
        let (revision, compacted) =
            std::mem::replace(&mut self.told, (store.revision, store.compacted));
        let Self { spans, watches, news, .. } = self;
        let mut woken = Vec::new();
        let mut note = |(stream, id): Watch, first: i64| {
            let news = news.entry(stream).or_insert_with(|| {
                woken.push(stream);
                BTreeMap::new()
            });
            news.entry(id).or_insert(first);
        };
        if is_anew && !keep(Rule::WatchesHearOfSnapshots) {
            return Woken::All;
        } else if is_anew || store.has_gap_after(revision) {
            watches.values().for_each(|watch| note(*watch, revision + 1));
        } else if !watches.is_empty() {
            for (at, event) in store.events.from(&Revision::first(revision + 1)) {
                spans.around(&event.kv.key, &mut |number| note(watches[&number], at.main));
            }
        }
        self.hearers = self.news.len();
        let has_come_far = store.revision / PROGRESS_REVISIONS != revision / PROGRESS_REVISIONS;
        if has_come_far || store.compacted != compacted { Woken::All } else { Woken::Some(woken) }
    }

    /// How many watches there are.
    pub fn count(&self) -> usize {
        self.watches.len()
    }

    /// Returns the watch's number.
    pub(crate) fn add(&mut self, span: &Span, watch: Watch) -> u64 {
        self.next_number += 1;
        self.spans.insert(span, self.next_number);
        self.watches.insert(self.next_number, watch);
        self.next_number
    }

    pub(crate) fn remove(&mut self, span: &Span, number: u64) {
        self.spans.remove(span, number);
        let (stream, id) = self.watches.remove(&number).expect("it is in both");
        // The id may be given to a new watch.
        if let Some(news) = self.news.get_mut(&stream) {
            news.remove(&id);
        }
    }

    /// The first revision of each watch of a stream that has news.
    pub(crate) fn take_news(&mut self, stream: u64) -> BTreeMap<i64, i64> {
        self.news.remove(&stream).unwrap_or_default()
    }
}
