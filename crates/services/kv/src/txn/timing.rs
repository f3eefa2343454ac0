//! Timers: lines of waiting commands move on, and the limit of timestamps that are believed grows.
//!
//! That limit is the maximum drift of `max_ts`: a timestamp further ahead of PD's is refused.

use std::time::Duration;

use base::{Instant, TimeStamp};
use txn::scheduler::Limits;

use super::{State, TxnService};

/// Placement is asked for a timestamp if none has come from it for so long.
const ASK_INTERVAL: Duration = Duration::from_secs(10);

/// How often the limit of timestamps grows with the clock here. Well below [`AHEAD_MAX`], or
/// timestamps of this moment would be refused.
const BELIEVE_INTERVAL: Duration = Duration::from_secs(1);

/// One try.
const ASK_BUDGET: Duration = Duration::from_secs(1);

/// Timestamps so far above what placement gives out, by the clock here, are not believed. TiKV has
/// the same bound (`storage.max-ts.max-drift`), for clients that make timestamps by a clock of
/// their own.
const AHEAD_MAX: Duration = Duration::from_secs(60);

/// The clock of another store may have been so far ahead of the one here since it heard of
/// placement.
const DRIFT_MAX: Duration = Duration::from_secs(5);

/// Bounds of the scheduler: timestamps that other stores may have believed.
pub(super) fn limits() -> Limits {
    let ahead_ms = u64::try_from((AHEAD_MAX + DRIFT_MAX).as_millis()).expect("seconds");
    Limits { ahead_ms, ..Limits::default() }
}

impl TxnService {
    /// Wakes those in line for locks whose time has come. Runs until it is aborted.
    pub(super) async fn run_timers(self) {
        loop {
            let earlier = self.shared.timer.notified();
            let Some(next) = self.expire() else {
                earlier.await;
                continue;
            };
            let wait = next.since(self.now());
            // Timers of the runtime have a resolution of a millisecond.
            let _ = self.runtime().timeout(wait, earlier).await;
        }
    }

    /// `ts`, which placement has just given out, is to become safe for reads of the past: up to
    /// which timestamp nothing is committed any more without a lock in the engine. To be asked for
    /// before the snapshot in which those are looked for.
    pub fn close_up_to(&self, ts: TimeStamp) -> TimeStamp {
        let now = self.now();
        self.states().fold(ts, |closed, mut state| {
            state.heard(ts, now);
            closed.min(state.scheduler.close_up_to(ts).expect("what was heard is believed"))
        })
    }

    /// Knows about which timestamps there are. Runs until it is aborted.
    pub(super) async fn watch_timestamps(self) {
        loop {
            let undated = self.store().views().held_records().undated;
            let is_due = self.states().any(|state| {
                let now = self.now();
                let is_old = |(_, when): (_, Instant)| now.since(when) >= ASK_INTERVAL;
                state.heard.is_none_or(is_old) || !state.scheduler.are_dated(undated)
            });
            if is_due {
                self.ask_for_timestamps().await;
            }
            self.states().for_each(|mut state| state.believe(self.now()));
            self.runtime().sleep(BELIEVE_INTERVAL).await;
        }
    }

    /// Asks placement which timestamps there are: now and then, and when somebody comes with one
    /// that is not believed: perhaps placement's clock has jumped. Also when records came of which
    /// the store does not know how new they are.
    pub(super) async fn ask_for_timestamps(&self) {
        let undated = self.store().views().held_records().undated;
        match self.shared.link.min_ts(ASK_BUDGET).await {
            Ok(ts) => {
                let now = self.now();
                for mut state in self.states() {
                    state.heard(ts, now);
                    state.scheduler.date_records(undated, ts);
                }
            }
            Err(error) => tracing::debug!(%error, "no timestamp to compare others with"),
        }
    }
}

impl State {
    /// Placement gave out `ts` just now.
    fn heard(&mut self, ts: TimeStamp, now: Instant) {
        self.heard = Some((ts, now));
        self.believe(now);
    }

    /// Believes timestamps up to a while after what placement gives out by now.
    fn believe(&mut self, now: Instant) {
        let Some((ts, when)) = self.heard else { return };
        let ahead = u64::try_from((now.since(when) + AHEAD_MAX).as_millis()).unwrap_or(u64::MAX);
        let limit = TimeStamp::compose(ts.physical_ms().saturating_add(ahead), 0);
        self.scheduler.set_ts_limit(limit);
    }
}
