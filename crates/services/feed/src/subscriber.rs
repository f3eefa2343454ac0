//! A subscriber: the subscriptions of one client, and when they take their steps.
//!
//! The limit on the subscribers of a store is set here.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use kv::old_locks::horizon;
use tokio::sync::watch;

use crate::ChangeFeed;
use crate::resolved_ts::Round;
use crate::subscription::Options;
use crate::subscriptions::{News, Subscriptions};

/// Subscribers of a store. Each has a tap, and may have a snapshot.
const LISTENERS_MAX: usize = 1_024;

/// Without rounds a subscriber still looks so often whether its regions are led here.
const LOOK_INTERVAL: Duration = Duration::from_millis(300);

/// Entries are gathered for so long: a message costs far more than a change in it.
const GATHER_TIME: Duration = Duration::from_millis(4);

pub(crate) struct Subscriber {
    feed: ChangeFeed,
    rounds: watch::Receiver<Arc<Round>>,
    pub(crate) subscriptions: Subscriptions,
}

impl Subscriber {
    /// The error is a text for the client.
    pub(crate) fn open(feed: &ChangeFeed, wishes: Options) -> Result<Self, String> {
        let store = feed.store();
        if store.views().taps().count() >= LISTENERS_MAX {
            return Err(format!("store {} has {LISTENERS_MAX} listeners", store.store_id()));
        }
        let subscriptions = Subscriptions::new(store.clone(), feed.0.old_locks.clone(), wishes);
        Ok(Self { feed: feed.clone(), rounds: feed.rounds(), subscriptions })
    }

    /// Returns when a step is worth taking: after a round, and with `is_eager` after an entry too.
    /// May be dropped at any time.
    pub(crate) async fn wait(&mut self, is_eager: bool) {
        if self.subscriptions.has_work() || !self.subscriptions.news.ended.is_empty() {
            return;
        }
        let runtime = self.feed.store().runtime();
        let tap = &self.subscriptions.tap;
        let entries = async {
            poll_fn(|context| tap.poll_ready(context)).await;
            runtime.sleep(GATHER_TIME).await;
        };
        tokio::select! {
            biased;
            Ok(()) = self.rounds.changed() => self.rounds.mark_changed(),
            () = entries, if is_eager => {}
            () = runtime.sleep(LOOK_INTERVAL) => {}
        }
    }

    /// Adds to the news of the subscriptions. `None`: the node stops.
    pub(crate) async fn step(self) -> Option<Self> {
        Some(self.step_and(|_| ()).await?.0)
    }

    /// The same, and shows the news to `then` on the step's thread, which frees them fastest.
    pub(crate) async fn step_and<T: Send + 'static>(
        self,
        then: impl FnOnce(&mut News) -> T + Send + 'static,
    ) -> Option<(Self, T)> {
        let Self { feed, mut rounds, mut subscriptions } = self;
        let is_new = subscriptions.takes_round() && rounds.has_changed().unwrap_or(false);
        let round = is_new.then(|| rounds.borrow_and_update().clone());
        if let Some(round) = &round {
            feed.pass_old_locks(subscriptions.held_back(horizon(round.ts)), round.ts);
        }
        let step = move || {
            subscriptions.step(round);
            (then(&mut subscriptions.news), subscriptions)
        };
        let (outcome, subscriptions) = feed.store().runtime().block(step).await?;
        Some((Self { feed, rounds, subscriptions }, outcome))
    }
}
