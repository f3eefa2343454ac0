//! A line for memory: claims are served in the order of their tickets. A ticket follows from the
//! arrival; a claim of a higher priority counts as older by a bounded number of arrivals.
//!
//! Invariants:
//! 1. No claim grows while an older claim waits, so the oldest claim finishes.
//! 2. The claims of a line fit its capacity, except that the oldest waiting claim is served when
//!    only waiting claims hold memory. So a claim above the capacity runs alone, and claims that
//!    wait while they hold memory do not block each other.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::oneshot;

use crate::priority::Priority;

/// For each level of priority that a claim lacks, so many later claims may go before it.
const PASSES_A_LEVEL: u64 = 16;

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(super) struct Line(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    capacity: u64,
    /// No claim gets its first bytes.
    is_closed: bool,
    arrivals: u64,
    /// The bytes of each claim, by ticket.
    claims: BTreeMap<u64, u64>,
    /// The bytes that claims want in all, by ticket.
    waiting: BTreeMap<u64, (u64, oneshot::Sender<()>)>,
    held: u64,
    held_by_waiting: u64,
}

impl Line {
    pub(super) fn set_capacity(&self, bytes: u64) {
        let mut state = self.state();
        state.capacity = bytes;
        state.serve();
    }

    /// `is_closed` is asked under the line's lock, so the latest answer stays.
    pub(super) fn close_if(&self, is_closed: impl FnOnce() -> bool) {
        let mut state = self.state();
        state.is_closed = is_closed();
        state.serve();
    }

    /// The bytes of all claims.
    pub(super) fn held(&self) -> u64 {
        self.state().held
    }

    /// A claim to no bytes yet, behind all earlier claims of the medium priority.
    pub(super) fn join(&self) -> Claim {
        self.join_with(Priority::default())
    }

    /// A claim to no bytes yet, behind all earlier claims of its priority or a higher one.
    pub(super) fn join_with(&self, priority: Priority) -> Claim {
        let mut state = self.state();
        state.arrivals += 1;
        let levels = priority.levels_below_high();
        // The last byte tells apart the claims of different priorities that share a place.
        let ticket = ((state.arrivals + levels * PASSES_A_LEVEL) << 8) | levels;
        Claim { line: self.clone(), ticket }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn of(&self, ticket: u64) -> u64 {
        self.claims.get(&ticket).copied().unwrap_or(0)
    }

    /// Whether a claim may have `bytes`, if `idle` of the held bytes belong to claims that wait.
    fn allows(&self, ticket: u64, bytes: u64, idle: u64) -> bool {
        let has = self.of(ticket);
        let fits = (self.held - has).saturating_add(bytes) <= self.capacity;
        (has > 0 || !self.is_closed) && (fits || self.held == idle)
    }

    fn set(&mut self, ticket: u64, bytes: u64) {
        let had = match bytes {
            0 => self.claims.remove(&ticket),
            _ => self.claims.insert(ticket, bytes),
        };
        self.held = self.held - had.unwrap_or(0) + bytes;
    }

    fn stop_waiting(&mut self, ticket: u64) -> Option<oneshot::Sender<()>> {
        let (_, served) = self.waiting.remove(&ticket)?;
        self.held_by_waiting -= self.of(ticket);
        Some(served)
    }

    fn serve(&mut self) {
        while let Some((&ticket, &(bytes, _))) = self.waiting.first_key_value()
            && self.allows(ticket, bytes, self.held_by_waiting)
        {
            let served = self.stop_waiting(ticket).expect("the claim is the first that waits");
            self.set(ticket, bytes);
            // A claim whose owner has stopped waiting is about to be dropped.
            let _ = served.send(());
        }
    }
}

/// A place in a line, and the bytes that were given to it. Dropping the claim gives them back.
#[derive(Debug)]
pub(super) struct Claim {
    line: Line,
    ticket: u64,
}

impl Claim {
    /// Takes `bytes` in all, if that needs no wait.
    pub(super) fn try_reach(&self, bytes: u64) -> bool {
        let mut state = self.line.state();
        let has = state.of(self.ticket);
        let is_first = state.waiting.range(..self.ticket).next().is_none();
        let is_allowed = bytes <= has || is_first && state.allows(self.ticket, bytes, has);
        if is_allowed {
            state.set(self.ticket, bytes.max(has));
        }
        is_allowed
    }

    /// Waits until the claim has `bytes` in all.
    pub(super) async fn reach(&self, bytes: u64) {
        let (served, is_served) = oneshot::channel();
        {
            let mut state = self.line.state();
            state.stop_waiting(self.ticket);
            state.held_by_waiting += state.of(self.ticket);
            state.waiting.insert(self.ticket, (bytes, served));
            state.serve();
        }
        let _ = is_served.await;
    }

    /// Gives all bytes back, and keeps the place in the line.
    pub(super) fn release(&self) {
        let mut state = self.line.state();
        state.stop_waiting(self.ticket);
        state.set(self.ticket, 0);
        state.serve();
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;

    use futures_util::FutureExt;

    use super::*;

    fn line(capacity: u64) -> Line {
        let line = Line::default();
        line.set_capacity(capacity);
        line
    }

    fn is_served(wait: &mut Pin<Box<impl Future>>) -> bool {
        wait.now_or_never().is_some()
    }

    #[test]
    fn no_claim_overtakes_an_older_claim_that_waits() {
        let line = line(100);
        let [first, second, third] = [(); 3].map(|()| line.join());
        assert!(first.try_reach(60) && !second.try_reach(50));
        let mut second_wait = Box::pin(second.reach(50));
        assert!(!is_served(&mut second_wait));
        assert!(!third.try_reach(1), "there is room, but the second claim waits");
        assert!(first.try_reach(90), "the oldest claim grows");
        drop(first);
        assert!(is_served(&mut second_wait) && third.try_reach(50));
        assert_eq!(line.held(), 100);
    }

    #[test]
    fn a_bounded_number_of_claims_of_a_higher_priority_go_first() {
        let line = line(100);
        let running = line.join_with(Priority::HIGH);
        assert!(running.try_reach(60));
        let waiting = line.join_with(Priority::MEDIUM);
        assert!(waiting.reach(50).now_or_never().is_none());
        assert!(!line.join_with(Priority::LOW).try_reach(1));
        let passes = (0..1_000).take_while(|_| line.join_with(Priority::HIGH).try_reach(1)).count();
        assert_eq!(passes as u64, 8 * PASSES_A_LEVEL - 1);
    }

    #[test]
    fn claims_that_wait_while_they_hold_memory_take_turns() {
        let line = line(100);
        let [first, second] = [(); 2].map(|()| line.join());
        assert!(first.try_reach(50) && second.try_reach(50));
        let mut first_wait = Box::pin(first.reach(300));
        assert!(!is_served(&mut first_wait), "the second claim is at work");
        let mut second_wait = Box::pin(second.reach(300));
        assert!(!is_served(&mut second_wait) && is_served(&mut first_wait));
        first.release();
        assert!(is_served(&mut second_wait));
        assert_eq!(line.held(), 300);
    }

    #[test]
    fn a_claim_that_gives_up_lets_the_next_claim_go() {
        let line = line(100);
        let [first, second, third] = [(); 3].map(|()| line.join());
        assert!(first.try_reach(60) && second.reach(50).now_or_never().is_none());
        let mut third_wait = Box::pin(third.reach(40));
        assert!(!is_served(&mut third_wait));
        drop(second);
        assert!(is_served(&mut third_wait));
    }

    #[test]
    fn a_closed_line_serves_only_claims_that_have_begun() {
        let line = line(100);
        let [first, second] = [(); 2].map(|()| line.join());
        assert!(first.try_reach(10));
        line.close_if(|| true);
        let mut wait = Box::pin(second.reach(10));
        assert!(first.try_reach(20) && !is_served(&mut wait));
        line.close_if(|| false);
        assert!(is_served(&mut wait));
    }
}
