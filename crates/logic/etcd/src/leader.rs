//! The leader's own state: when leases end, how old history is, and how far the chores have
//! come. None of it is in rows, so a new leader keeps leases and history for longer, and repeats
//! some chores.

use std::collections::VecDeque;
use std::time::Duration;

use base::Instant;

use crate::HISTORY_TIME;
use crate::rows::Revision;
use crate::store::EtcdStore;
use crate::store::tree::{Tree, Weigh};

/// The writes of so much time have one mark.
const MARK_INTERVAL: Duration = Duration::from_secs(60);

/// When some revisions were written.
#[derive(Clone, Copy, Debug)]
struct Mark {
    first: Instant,
    last: Instant,
    /// The last of them.
    revision: i64,
}

/// How far the chores have come.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Progress {
    /// The events of removals have their rows below this event.
    pub(crate) written: Revision,
    /// The sweep has looked at the events below this event.
    pub(crate) sweep: Revision,
    /// The compaction that the sweep under way is for; `swept` if there is no such sweep.
    pub(crate) sweeps_to: i64,
    /// The last compaction whose sweep is complete.
    pub(crate) swept: i64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Leader {
    /// When each lease ends. A lease without an entry has not begun to run.
    pub(crate) ends: Tree<i64, Instant>,
    /// The last lease id that was made up here.
    pub(crate) last_lease: i64,
    pub(crate) progress: Progress,
    marks: VecDeque<Mark>,
}

impl Weigh for Instant {}

impl Leader {
    /// Follows a write. The time of `leases` begins anew, unless the write has ended them.
    pub(crate) fn settle(&mut self, store: &EtcdStore, leases: &[i64], now: Instant) {
        for id in leases {
            match store.leases.get(id) {
                Some(terms) => self.ends.insert(*id, terms.end(now)),
                None => drop(self.ends.remove(id)),
            }
        }
        self.mark(store.revision, now);
    }

    /// Remembers that the store had this revision.
    fn mark(&mut self, revision: i64, now: Instant) {
        match self.marks.back_mut() {
            Some(last) if last.revision == revision => {}
            Some(last) if now.since(last.first) < MARK_INTERVAL => {
                (last.last, last.revision) = (now, revision);
            }
            _ => self.marks.push_back(Mark { first: now, last: now, revision }),
        }
        while self.marks.get(1).is_some_and(|mark| now.since(mark.last) >= HISTORY_TIME) {
            self.marks.pop_front();
        }
    }

    /// The newest revision that is known to have this age; 0 if none is.
    pub(crate) fn revision_of_age(&self, age: Duration, now: Instant) -> i64 {
        let old = self.marks.iter().take_while(|mark| now.since(mark.last) >= age);
        old.last().map_or(0, |mark| mark.revision)
    }
}
