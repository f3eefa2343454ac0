//! Rounds: timestamps up to which the regions led here are complete, but for their locks.
//!
//! The order of a round's steps makes that so; `store::read::claims` has the argument.
//! 1. The placement driver gives a timestamp, and all rewrites up to that timestamp.
//! 2. The store computes no commit timestamp at or below that one any more.
//! 3. A quorum confirms each leader.
//! 4. Each subscriber takes the entries in its tap, and only then looks at its locks.

use std::sync::Arc;
use std::time::Duration;

use base::TimeStamp;
use base::rule::{Rule, keep};
use proto::pontoonpb::control_request::Task;
use proto::pontoonpb::{ControlResponse, Rewrite};
use tokio::sync::watch;

use crate::leaders::{Leaders, Led};
use crate::{ChangeFeed, locked};

/// Between two rounds. A round costs a call to the placement driver and one to each other store.
const INTERVAL: Duration = Duration::from_millis(100);

/// One try to get a timestamp.
const TICK_BUDGET: Duration = Duration::from_secs(1);

/// The outcome of a round.
#[derive(Clone, Default)]
pub(crate) struct Round {
    pub(crate) ts: TimeStamp,
    /// The regions for which the timestamp holds.
    pub(crate) led: Arc<Led>,
    /// The oldest first.
    pub(crate) rewrites: Arc<Vec<Rewrite>>,
    /// The rewrites up to here are unknown.
    pub(crate) forgotten: TimeStamp,
}

impl Round {
    /// The rewrites above `after`, up to `until`.
    pub(crate) fn rewrites(&self, after: TimeStamp, until: TimeStamp) -> &[Rewrite] {
        let up_to = |ts: TimeStamp| self.rewrites.partition_point(|it| it.timestamp <= ts.0);
        &self.rewrites[up_to(after)..up_to(until)]
    }

    /// Whether only time has passed since the `last` round.
    pub(crate) fn only_follows(&self, last: &Self) -> bool {
        Arc::ptr_eq(&self.led, &last.led)
            && (self.forgotten..=self.ts).contains(&last.ts)
            && self.rewrites(last.ts, self.ts).is_empty()
    }

    fn learn(&mut self, tick: ControlResponse) {
        self.forgotten = TimeStamp(tick.forgotten);
        if !tick.rewrites.is_empty() {
            let rewrites = Arc::make_mut(&mut self.rewrites);
            rewrites.retain(|rewrite| rewrite.timestamp > tick.forgotten);
            rewrites.extend(tick.rewrites);
        }
    }
}

impl ChangeFeed {
    /// Rounds are run for as long as anybody has such a receiver.
    pub(crate) fn rounds(&self) -> watch::Receiver<Arc<Round>> {
        let mut running = locked(&self.0.rounds);
        if let Some(rounds) = &*running {
            return rounds.subscribe();
        }
        let (rounds, receiver) = watch::channel(Arc::default());
        *running = Some(rounds.clone());
        drop(running);
        let feed = self.clone();
        self.store().runtime().spawn(async move {
            tokio::select! {
                biased;
                () = feed.closed() => locked(&feed.0.parked).clear(),
                () = feed.run_rounds(rounds) => {}
            }
        });
        receiver
    }

    async fn run_rounds(&self, rounds: watch::Sender<Arc<Round>>) {
        let runtime = self.store().runtime();
        let (mut round, mut leaders) = (Round::default(), Leaders::default());
        loop {
            let began = runtime.now();
            let known = round.rewrites.last().map_or(0, |rewrite| rewrite.timestamp);
            match self.0.link.control(Task::Tick(known), TICK_BUDGET).await {
                Ok(tick) => {
                    round.ts = TimeStamp(tick.timestamp);
                    round.learn(tick);
                    if keep(Rule::CloseBeforeResolving) {
                        round.ts = self.0.txn.close_up_to(round.ts);
                    }
                    round.led = leaders.confirm(&self.0.link).await;
                    rounds.send_replace(Arc::new(round.clone()));
                }
                Err(error) => tracing::debug!(%error, "no timestamp for listeners"),
            }
            runtime.sleep_until(Some(began + INTERVAL)).await;
            locked(&self.0.parked).expire(runtime.now());
            if locked(&self.0.rounds).take_if(|rounds| rounds.receiver_count() == 0).is_some() {
                return;
            }
        }
    }
}
