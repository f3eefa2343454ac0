//! The priority of a resource group, and the order of the requests that wait for a turn.
//!
//! A client learns its group's priority from the placement driver and names it in each request, so
//! a store looks no group up.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use proto::kvrpcpb::Context;

/// The request that has waited longest is passed so many times in a row, and then has its turn.
const PASSES_MAX: u32 = 7;

/// From 1 to 16. TiDB's `LOW`, `MEDIUM` and `HIGH` are 1, 8 and 16.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Priority(u8);

impl Default for Priority {
    fn default() -> Self {
        Self::MEDIUM
    }
}

impl Priority {
    /// The lowest of the protocol's priorities, 1 to 16.
    pub const LOW: Self = Self(1);
    pub(crate) const MEDIUM: Self = Self(8);
    /// The highest.
    pub const HIGH: Self = Self(16);

    /// The priority that a request names, or else the medium one.
    pub fn of(context: &Context) -> Self {
        match context.resource_control_context.as_ref().map_or(0, |it| it.override_priority) {
            0 => Self::MEDIUM,
            named => u8::try_from(named).map_or(Self::HIGH, Self).min(Self::HIGH),
        }
    }

    /// The number of priorities above this one.
    pub(crate) fn levels_below_high(self) -> u64 {
        (Self::HIGH.0 - self.0).into()
    }
}

/// Names a waiter; later waiters have larger tickets.
pub(crate) type Ticket = u64;

/// Requests that wait for a turn: the highest priority first, and within a priority the first to
/// come.
///
/// Invariant: no request starves. A waiter with n older waiters has its turn among the next
/// `(n + 1) * (PASSES_MAX + 1)`.
#[derive(Debug)]
pub struct Waiters<T> {
    by_arrival: BTreeMap<Ticket, (Priority, T)>,
    by_priority: BTreeSet<(Reverse<Priority>, Ticket)>,
    tickets: Ticket,
    /// Turns since the oldest waiter last had one.
    passes: u32,
}

impl<T> Default for Waiters<T> {
    fn default() -> Self {
        Self { by_arrival: BTreeMap::new(), by_priority: BTreeSet::new(), tickets: 0, passes: 0 }
    }
}

impl<T> Waiters<T> {
    /// Adds a waiter behind all others of its priority. The ticket names it from now on.
    pub fn push(&mut self, priority: Priority, waiter: T) -> Ticket {
        self.tickets += 1;
        self.by_arrival.insert(self.tickets, (priority, waiter));
        self.by_priority.insert((Reverse(priority), self.tickets));
        self.tickets
    }

    /// Takes the waiter whose turn it is.
    pub fn pop(&mut self) -> Option<T> {
        let oldest = *self.by_arrival.first_key_value()?.0;
        let highest = self.by_priority.first()?.1;
        let next = if self.passes < PASSES_MAX { highest } else { oldest };
        self.passes = if next == oldest { 0 } else { self.passes + 1 };
        self.remove(next)
    }

    /// Takes a waiter that gives up. `None` if it has had its turn.
    pub(crate) fn remove(&mut self, ticket: Ticket) -> Option<T> {
        let (priority, waiter) = self.by_arrival.remove(&ticket)?;
        self.by_priority.remove(&(Reverse(priority), ticket));
        Some(waiter)
    }

    /// Whether the holder of the ticket still waits.
    pub fn contains(&self, ticket: Ticket) -> bool {
        self.by_arrival.contains_key(&ticket)
    }

    /// How many wait, of all priorities.
    pub fn len(&self) -> usize {
        self.by_arrival.len()
    }

    /// Whether nobody waits.
    pub fn is_empty(&self) -> bool {
        self.by_arrival.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use proto::kvrpcpb::ResourceControlContext;

    use super::*;

    #[test]
    fn a_request_names_its_priority() {
        let of = |override_priority| {
            let control = ResourceControlContext { override_priority, ..Default::default() };
            Priority::of(&Context { resource_control_context: Some(control), ..Default::default() })
        };
        assert_eq!([0, 1, 8, 16, 17, 256, u64::MAX].map(|n| of(n).0), [8, 1, 8, 16, 16, 16, 16]);
        assert_eq!(Priority::of(&Context::default()), Priority::MEDIUM);
    }

    #[test]
    fn every_eighth_turn_goes_to_the_oldest_waiter() {
        let mut waiters = Waiters::default();
        waiters.push(Priority::LOW, 'l');
        waiters.push(Priority::MEDIUM, 'm');
        let turn = |_| {
            waiters.push(Priority::HIGH, 'H');
            waiters.pop().expect("some wait")
        };
        assert_eq!((0..18).map(turn).collect::<String>(), "HHHHHHHlHHHHHHHmHH");
    }
}
