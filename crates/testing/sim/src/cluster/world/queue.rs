//! The queue of future events, ordered by time; ties are in the order of scheduling.
//!
//! Most events are due at once, or much later. So time is cut into slices, and the events of a
//! slice stay unsorted until the slice begins:
//!
//! ```text
//!   later:   [ .. ][ slice 8 ][ 9 ][ 10 ][ 11, and 11 + SLICES ][ .. ]     a ring
//!   present: slice 7, sorted, the next event last
//! ```

use std::time::Duration;

use base::Instant;

use super::event::Event;

/// When an event is due, its number, and its place.
type Due = (Instant, u64, usize);

/// Length of a slice of time, about 4 ms.
const SLICE_NANOS: u64 = 1 << 22;

/// Slices in the ring: hardly anything is due after more than 4 s.
const SLICES: u64 = 1 << 10;

/// Events to come, and the time.
pub(crate) struct Queue {
    now: Instant,
    /// The events due up to the end of the present slice, with the next event last.
    present: Vec<Due>,
    /// The number of that slice.
    slice: u64,
    /// The events due in later slices, by slice number modulo [`SLICES`].
    later: Vec<Vec<Due>>,
    /// Storage for the events, which are not moved until they are due.
    places: Vec<Option<Event>>,
    /// Indexes of the empty places.
    free: Vec<usize>,
    number: u64,
}

impl Default for Queue {
    fn default() -> Self {
        Self {
            now: Instant::ZERO,
            present: Vec::new(),
            slice: 0,
            later: (0..SLICES).map(|_| Vec::new()).collect(),
            places: Vec::new(),
            free: Vec::new(),
            number: 0,
        }
    }
}

/// The slice in which `at` lies.
fn slice_of(at: Instant) -> u64 {
    at.0 / SLICE_NANOS
}

impl Queue {
    pub(crate) fn now(&self) -> Instant {
        self.now
    }

    pub(crate) fn at(&mut self, at: Instant, event: Event) {
        self.number += 1;
        let at = at.max(self.now);
        let place = self.free.pop().unwrap_or_else(|| {
            self.places.push(None);
            self.places.len() - 1
        });
        self.places[place] = Some(event);
        let due = (at, self.number, place);
        if slice_of(at) > self.slice {
            self.later[(slice_of(at) % SLICES) as usize].push(due);
        } else {
            let behind = self.present.partition_point(|other| *other > due);
            self.present.insert(behind, due);
        }
    }

    pub(crate) fn after(&mut self, delay: Duration, event: Event) {
        self.at(self.now + delay, event);
    }

    /// The next event, if there is one before `end`; time goes on to it.
    pub(crate) fn next(&mut self, end: Instant) -> Option<Event> {
        while self.present.is_empty() && self.slice < slice_of(end) {
            self.slice += 1;
            self.begin_slice();
        }
        let Some((at, _, place)) = self.present.pop_if(|(at, ..)| *at <= end) else {
            self.now = self.now.max(end);
            return None;
        };
        assert!(at >= self.now, "time does not go back");
        self.now = at;
        self.free.push(place);
        self.places[place].take()
    }

    /// Takes the events of the present slice from the ring and sorts them. Events of later rounds
    /// stay in the ring.
    fn begin_slice(&mut self) {
        let slice = self.slice;
        let found = &mut self.later[(slice % SLICES) as usize];
        if !found.is_empty() {
            self.present.extend(found.extract_if(.., |(at, ..)| slice_of(*at) == slice));
            self.present.sort_unstable_by(|one, other| other.cmp(one));
        }
    }

    /// The number of pending events.
    pub(crate) fn len(&self) -> usize {
        self.places.len() - self.free.len()
    }
}

#[cfg(test)]
mod tests {
    use base::Prng;

    use super::*;

    /// Against a list that is searched from end to end.
    #[test]
    fn events_come_by_time_and_in_the_order_in_which_they_were_planned() {
        let mut queue = Queue::default();
        let mut prng = Prng::new(5);
        let mut list: Vec<(Instant, usize)> = Vec::new();
        let mut planned = 0;
        for _ in 0..20_000 {
            if prng.one_in(2) {
                // From now to several rounds of the ring.
                let delay = prng.next_u64() >> (29 + prng.below(35));
                let at = Instant(queue.now().0 + delay / 1_000 * 1_000);
                planned += 1;
                queue.at(at, Event::Start(planned, 0));
                list.push((at, planned));
            }
            let end = queue.now() + Duration::from_nanos(prng.next_u64() >> (34 + prng.below(30)));
            let first = list.iter().copied().min().filter(|(at, _)| *at <= end);
            let found = queue.next(end).map(|event| match event {
                Event::Start(number, _) => (queue.now(), number),
                _ => unreachable!("there are no others"),
            });
            assert_eq!(found, first);
            list.retain(|due| Some(*due) != first);
            assert_eq!(queue.len(), list.len());
        }
        assert!(planned > 9_000 && list.len() < 2_000, "{planned} {}", list.len());
    }
}
