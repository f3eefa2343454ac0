//! Events: the differences between two looks at the node and at the cluster, in words.

use std::collections::{BTreeMap, VecDeque};

use runtime::clock::utc_time;
use serde::{Deserialize, Serialize};

/// Older events are forgotten.
const EVENTS_MAX: usize = 200;

/// The last words of a run that ended in order.
const STOPPED: &str = "the node stopped";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Level {
    Info,
    Warning,
    Error,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Event {
    /// When it was noticed, in ms since 1970.
    at_ms: u64,
    level: Level,
    text: String,
}

/// The states whose changes are events.
#[derive(Debug, Default)]
pub(super) struct Seen {
    pub(super) leads: bool,
    pub(super) is_disk_full: bool,
    pub(super) is_memory_full: bool,
    pub(super) are_writes_stopped: bool,
    /// Known where the placement driver runs.
    pub(super) cluster: Option<ClusterSeen>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ClusterSeen {
    pub(super) stores: BTreeMap<u64, StoreSeen>,
    pub(super) unavailable: usize,
    pub(super) under_replicated: usize,
}

#[derive(Clone, Debug)]
pub(super) struct StoreSeen {
    pub(super) address: String,
    pub(super) standing: Standing,
    /// Why the store counts as missing.
    pub(super) absence: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Serving,
    Leaving,
    Removed,
}

/// The events of a node, the oldest first.
#[derive(Default)]
pub(super) struct Events {
    all: VecDeque<Event>,
    seen: Seen,
    has_changed: bool,
}

impl Events {
    /// Reads lines as [`Self::take_changed`] wrote them, and passes over damaged ones.
    pub(super) fn decode(bytes: &[u8]) -> Self {
        let lines = bytes.split(|byte| *byte == b'\n');
        let all = lines.filter_map(|line| serde_json::from_slice(line).ok());
        Self { all: all.take(EVENTS_MAX).collect(), ..Self::default() }
    }

    pub(super) fn all(&self) -> &VecDeque<Event> {
        &self.all
    }

    /// All events as lines of JSON, if there is a new one.
    pub(super) fn take_changed(&mut self) -> Option<String> {
        let line = |event| serde_json::to_string(event).expect("text and numbers only") + "\n";
        std::mem::take(&mut self.has_changed).then(|| self.all.iter().map(line).collect())
    }

    /// A run begins. The run before has left its last point at `last_ms`.
    pub(super) fn start(&mut self, now_ms: u64, last_ms: Option<u64>, version: &str) {
        if let Some(last) = self.all.back().filter(|last| last.text != STOPPED) {
            let alive = utc_time(last.at_ms.max(last_ms.unwrap_or(0)).min(now_ms));
            let text = format!("the node was killed or crashed; it was last alive at {alive}");
            self.add(now_ms, Level::Error, text);
        }
        self.add(now_ms, Level::Info, format!("the node started, version {version}"));
    }

    /// The run ends in order.
    pub(super) fn stop(&mut self, now_ms: u64) {
        self.add(now_ms, Level::Info, STOPPED.to_owned());
    }

    /// Notes all changes since the last look.
    pub(super) fn see(&mut self, now_ms: u64, seen: Seen) {
        let mut changes = of_node(&self.seen, &seen);
        if let Some(cluster) = &seen.cluster {
            changes.extend(of_cluster(self.seen.cluster.as_ref(), cluster));
        }
        changes.into_iter().for_each(|(level, text)| self.add(now_ms, level, text));
        self.seen = seen;
    }

    fn add(&mut self, at_ms: u64, level: Level, text: String) {
        if self.all.len() == EVENTS_MAX {
            self.all.pop_front();
        }
        self.all.push_back(Event { at_ms, level, text });
        self.has_changed = true;
    }
}

fn of_node(old: &Seen, new: &Seen) -> Vec<(Level, String)> {
    let states = [
        (
            (old.leads, new.leads, Level::Info),
            ["the placement driver runs on this node", "the placement driver left this node"],
        ),
        (
            (old.is_disk_full, new.is_disk_full, Level::Error),
            ["the disk is full: writes are refused", "the disk has room again"],
        ),
        (
            (old.is_memory_full, new.is_memory_full, Level::Error),
            ["the memory is full: calls are refused", "memory is free again"],
        ),
        (
            (old.are_writes_stopped, new.are_writes_stopped, Level::Warning),
            ["writes wait for the engine's compactions", "the engine takes writes again"],
        ),
    ];
    let changes = states.into_iter().filter_map(|(state, [begins, ends])| match state {
        (false, true, level) => Some((level, begins.to_owned())),
        (true, false, _) => Some((Level::Info, ends.to_owned())),
        _ => None,
    });
    changes.collect()
}

/// A new placement driver has no `old` look, and tells only what is amiss.
fn of_cluster(old: Option<&ClusterSeen>, new: &ClusterSeen) -> Vec<(Level, String)> {
    let mut changes = Vec::new();
    for (id, store) in &new.stores {
        let mut tell = |level, what: &str| {
            changes.push((level, format!("store {id} at {} {what}", store.address)));
        };
        let before = old.and_then(|old| old.stores.get(id));
        match (before.map(|before| before.standing), store.standing) {
            (None, Standing::Serving) if old.is_some() => tell(Level::Info, "joined"),
            (None | Some(Standing::Serving), Standing::Leaving) => {
                tell(Level::Info, "is being removed");
            }
            (Some(Standing::Leaving), Standing::Serving) => tell(Level::Info, "is kept after all"),
            (Some(Standing::Serving | Standing::Leaving), Standing::Removed) => {
                tell(Level::Info, "was removed");
            }
            _ => {}
        }
        match (before.is_some_and(|before| before.absence.is_some()), &store.absence) {
            (false, Some(why)) => tell(Level::Error, &format!("is missing: {why}")),
            (true, None) if store.standing != Standing::Removed => tell(Level::Info, "is back"),
            _ => {}
        }
    }
    let (unavailable, under) = old.map_or((0, 0), |old| (old.unavailable, old.under_replicated));
    for (before, now, level, state) in [
        (unavailable, new.unavailable, Level::Error, "unavailable"),
        (under, new.under_replicated, Level::Warning, "under-replicated"),
    ] {
        match (before, now) {
            (0, 1) => changes.push((level, format!("1 region is {state}"))),
            (0, 2..) => changes.push((level, format!("{now} regions are {state}"))),
            (1.., 0) => changes.push((Level::Info, format!("no region is {state} any more"))),
            _ => {}
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(events: &Events) -> Vec<&str> {
        events.all.iter().map(|event| &event.text[..]).collect()
    }

    fn seen(stores: &[(u64, Standing, Option<&str>)], under_replicated: usize) -> Seen {
        let store = |&(id, standing, absence): &(u64, Standing, Option<&str>)| {
            (id, StoreSeen { address: "a".into(), standing, absence: absence.map(Into::into) })
        };
        let stores = stores.iter().map(store).collect();
        let cluster = Some(ClusterSeen { stores, unavailable: 0, under_replicated });
        Seen { leads: true, cluster, ..Seen::default() }
    }

    #[test]
    fn each_change_is_told_once() {
        use Standing::{Leaving, Removed, Serving};
        let mut events = Events::default();
        for look in [
            seen(&[(1, Serving, None), (2, Removed, None)], 0),
            seen(&[(1, Serving, Some("silent for 20 s")), (4, Serving, None)], 7),
            seen(&[(1, Serving, Some("silent for 30 s")), (4, Leaving, None)], 5),
            seen(&[(1, Serving, None), (4, Removed, None)], 0),
            Seen { is_disk_full: true, ..Seen::default() },
        ] {
            events.see(1, look);
        }
        let expected = [
            "the placement driver runs on this node",
            "store 1 at a is missing: silent for 20 s",
            "store 4 at a joined",
            "7 regions are under-replicated",
            "store 4 at a is being removed",
            "store 1 at a is back",
            "store 4 at a was removed",
            "no region is under-replicated any more",
            "the placement driver left this node",
            "the disk is full: writes are refused",
        ];
        assert_eq!(texts(&events), expected);
    }

    #[test]
    fn a_start_tells_of_a_run_that_did_not_stop_and_old_events_go() {
        let restarted = |events: &mut Events| {
            let file = events.take_changed().unwrap() + "{\"at_ms\": 3, \"le";
            let mut events = Events::decode(file.as_bytes());
            events.start(60_000, Some(50_000), "1");
            events
        };
        let mut events = Events::default();
        events.start(0, None, "1");
        let mut events = restarted(&mut events);
        assert!(texts(&events)[1].ends_with("last alive at 1970-01-01T00:00:50.000Z"));
        events.stop(1);
        assert_eq!(texts(&restarted(&mut events))[3..], [STOPPED, "the node started, version 1"]);
        assert_eq!(events.take_changed(), None);
        (0..2 * EVENTS_MAX).for_each(|_| events.stop(2));
        assert_eq!(events.all.len(), EVENTS_MAX);
    }
}
