//! Watches under faults. Replaying the events up to a checkpoint must give the cluster's state at
//! that timestamp, and every acknowledged transaction must come once, whole and in its turn.

use std::collections::{BTreeMap, BTreeSet};

use base::{Prng, TimeStamp};
use bytes::Bytes;
use client::{Commit, Db, Watch, WatchEvent};

use super::Client;
use super::changers::{Changes, is_doomed};
use super::link::ErrandLink;

type State = BTreeMap<Bytes, Bytes>;

pub(super) fn begin(client: &Client, prng: &mut Prng) {
    for (name, range) in [("all", ("", "")), ("part", ("x07", "x19"))] {
        let mut prng = prng.fork();
        let watcher =
            Watcher { client: client.clone(), db: client.db(&mut prng), prng, name, range };
        client.port.spawn(Box::pin(watcher.live()));
    }
}

struct Watcher {
    client: Client,
    db: Db<ErrandLink>,
    prng: Prng,
    name: &'static str,
    range: (&'static str, &'static str),
}

/// All that a watcher has heard up to a timestamp.
#[derive(Clone)]
struct Heard {
    ts: TimeStamp,
    state: State,
    /// The commit timestamps of transactions, by their starts.
    commits: BTreeMap<TimeStamp, TimeStamp>,
    deletions: BTreeSet<TimeStamp>,
}

impl Watcher {
    fn has(&self, key: &[u8]) -> bool {
        base::KeyRange::new(self.range.0, self.range.1).contains(key)
    }

    /// With little memory a watch reads the past in passes.
    fn watch(&mut self, from: TimeStamp) -> Watch<ErrandLink> {
        let watch = self.db.watch(self.range.0.as_bytes(), self.range.1.as_bytes(), from);
        watch
            .with_old_values()
            .named(self.name)
            .with_memory([20_000, 1 << 20][self.prng.below(2) as usize])
    }

    async fn state_at(&self, ts: TimeStamp) -> Option<State> {
        let (start, end) = (self.range.0.as_bytes(), self.range.1.as_bytes());
        let pairs = Box::pin(self.db.snapshot_at(ts).scan(start, end, usize::MAX)).await.ok()?;
        Some(pairs.into_iter().map(|pair| (pair.key, pair.value)).collect())
    }

    /// A snapshot whose later versions are held.
    async fn start(&mut self) -> Heard {
        loop {
            self.client.think(&mut self.prng, 300).await;
            if let Ok(ts) = self.db.timestamp().await
                && self.watch(ts).save(ts).await.is_ok()
                && let Some(state) = self.state_at(ts).await
            {
                return Heard { ts, state, commits: BTreeMap::new(), deletions: BTreeSet::new() };
            }
        }
    }

    async fn live(mut self) {
        let mut saved = self.start().await;
        let (from, mut heard) = (saved.ts, saved.clone());
        let (mut watch, mut end) = (self.watch(from), None);
        while end.is_none_or(|end| saved.ts < end) {
            match Box::pin(watch.next())
                .await
                .unwrap_or_else(|why| panic!("a held watch goes on: {why}"))
            {
                WatchEvent::Checkpoint(ts) => {
                    assert!(
                        ts >= heard.ts,
                        "events are in order: checkpoint {ts} after {}",
                        heard.ts
                    );
                    heard.ts = ts;
                    saved = heard.clone();
                    if self.prng.one_in(10) {
                        self.compare(&heard).await;
                    }
                }
                event => self.hear(event, &mut heard, saved.ts),
            }
            if self.prng.one_in(150) && !self.client.is_calm() {
                // The program dies, and goes on from its last checkpoint after a while.
                self.client.think(&mut self.prng, 8_000).await;
                (heard, watch) = (saved.clone(), self.watch(saved.ts));
                self.client.model().counts.watches_resumed += 1;
            }
            if end.is_none() && self.client.is_calm() && self.client.model().story.working == 0 {
                end = self.db.timestamp().await.ok();
            }
        }
        self.check_all_came(from, &saved);
        let state = loop {
            if let Some(state) = self.compare(&saved).await {
                break state;
            }
        };
        if self.name == "all" {
            self.client.model().story.last = Some((saved.ts, state));
        }
    }

    fn hear(&self, event: WatchEvent, heard: &mut Heard, checkpoint: TimeStamp) {
        let ts = match event {
            WatchEvent::Commit(commit) => self.replay(commit, heard),
            WatchEvent::RangeDeleted { ts, start, .. } => {
                assert!(
                    is_doomed(&start) && self.has(&start),
                    "a watch keeps to its range: {start:?}"
                );
                heard.deletions.insert(ts);
                ts
            }
            WatchEvent::Stalled(_) => return,
            // The imports here have fences, so this stands for a commit below a resolved timestamp.
            other => panic!("no event comes below a resolved timestamp: {other:?}"),
        };
        assert!(ts > checkpoint && ts >= heard.ts, "events are in order: {ts} after {}", heard.ts);
        heard.ts = ts;
    }

    fn replay(
        &self,
        Commit { start_ts, commit_ts, changes }: Commit,
        heard: &mut Heard,
    ) -> TimeStamp {
        let mut model = self.client.model();
        let got: Changes = changes.iter().map(|it| (it.key.clone(), it.value.clone())).collect();
        match model.story.transactions.get(&start_ts) {
            Some((tried, _)) => {
                let wanted: Changes =
                    tried.clone().into_iter().filter(|(key, _)| self.has(key)).collect();
                assert_eq!(got, wanted, "a transaction comes whole: {start_ts}");
            }
            None => {
                assert!(got.keys().all(|key| key.starts_with(b"xi")), "nothing is made up: {got:?}")
            }
        }
        // A deleted range takes the record by which a store knows a repeated request. So a late
        // copy of a commit in one phase commits again there, and the watch must tell of that too.
        let may_repeat = |earlier| earlier < commit_ts && got.keys().all(|key| is_doomed(key));
        assert!(
            heard.commits.insert(start_ts, commit_ts).is_none_or(may_repeat),
            "a transaction comes once: {start_ts}"
        );
        for change in changes {
            let before = match change.value {
                Some(value) => heard.state.insert(change.key.clone(), value),
                None => heard.state.remove(&change.key),
            };
            let key = &change.key;
            assert!(
                is_doomed(key) || before == change.old_value,
                "old values are exact: {key:?} at {commit_ts} had {before:?}, not {:?}",
                change.old_value
            );
            model.counts.changes_heard += 1;
        }
        commit_ts
    }

    /// Returns the cluster's state, if it could be read.
    async fn compare(&self, Heard { ts, state, .. }: &Heard) -> Option<State> {
        let found = self.state_at(*ts).await?;
        let [replayed, read] = [state, &found].map(|state| {
            state.clone().into_iter().filter(|(key, _)| !is_doomed(key)).collect::<State>()
        });
        assert_eq!(replayed, read, "the events give the state: at {ts}");
        let mut model = self.client.model();
        model.counts.checkpoints_compared += 1;
        if self.name == "all" {
            model.story.states.insert(*ts, read);
        }
        Some(found)
    }

    fn check_all_came(&self, from: TimeStamp, heard: &Heard) {
        let model = self.client.model();
        for (start_ts, (changes, told)) in &model.story.transactions {
            let is_watched = changes.keys().any(|key| self.has(key) && !is_doomed(key));
            if told.is_some_and(|ts| ts > from) && is_watched {
                assert_eq!(
                    heard.commits.get(start_ts),
                    told.as_ref(),
                    "no change is lost: {start_ts}"
                );
            }
        }
        for (before, after) in
            model.story.deletions.iter().filter(|it| it.0 > from && self.has(b"xd"))
        {
            let was_heard = heard.deletions.range(before..after).next().is_some();
            assert!(was_heard, "a deleted range is reported: between {before} and {after}");
        }
    }
}
