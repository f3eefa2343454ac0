//! The deleted ranges that wait for the compaction that gives their space back.

use std::collections::VecDeque;
use std::time::Duration;

use base::{Instant, KeyRange};
use storage::engine::Cf;

/// After a deleted range was compacted, the next waits so many times as long as that took. Such a
/// compaction also rewrites the neighbours in the same files, many times the range's size: without
/// a rest, a store that gives regions away would keep its disk busy.
const REST_FACTOR: u32 = 9;

/// After a failed compaction all ranges wait for so long.
const RETRY_PAUSE: Duration = Duration::from_secs(15);

/// Further deleted ranges are left to the engine's own compactions.
const WAITING_MAX: usize = 1_024;

/// A queue whose compactions take a tenth of the time.
#[derive(Default)]
pub(crate) struct Reclaims {
    waiting: VecDeque<(Cf, KeyRange)>,
    rest_until: Instant,
    retry_at: Instant,
}

impl Reclaims {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn has_room(&self) -> bool {
        self.waiting.len() < WAITING_MAX
    }

    pub(crate) fn push(&mut self, cf: Cf, range: KeyRange) {
        self.waiting.push_back((cf, range));
    }

    /// The oldest range, if the rest is over. A full disk gets no rest.
    pub(crate) fn take_due(&mut self, now: Instant, is_disk_full: bool) -> Option<(Cf, KeyRange)> {
        self.waiting
            .pop_front_if(|_| now >= self.retry_at && (now >= self.rest_until || is_disk_full))
    }

    /// The compaction of a range has failed at `now`, or found no room.
    pub(crate) fn retry(&mut self, cf: Cf, range: KeyRange, now: Instant) {
        self.retry_at = now + RETRY_PAUSE;
        self.push(cf, range);
    }

    /// A compaction has run from `began` until `now`.
    pub(crate) fn rest_after(&mut self, began: Instant, now: Instant) {
        self.rest_until = now + now.since(began) * REST_FACTOR;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_wait_for_the_rest_unless_the_disk_is_full() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let mut reclaims = Reclaims::default();
        Cf::DATA.into_iter().for_each(|cf| reclaims.push(cf, KeyRange::all()));
        let family = |due: Option<(Cf, KeyRange)>| due.map(|(cf, _)| cf);
        assert_eq!(family(reclaims.take_due(at(10), false)), Some(Cf::Default));
        reclaims.rest_after(at(10), at(12));
        assert_eq!(family(reclaims.take_due(at(29), false)), None);
        assert_eq!(family(reclaims.take_due(at(29), true)), Some(Cf::Lock));
        assert_eq!(family(reclaims.take_due(at(30), false)), Some(Cf::Write));
        assert!(reclaims.is_empty());
    }

    #[test]
    fn a_failed_range_is_tried_again_after_a_pause_even_on_a_full_disk() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let mut reclaims = Reclaims::default();
        reclaims.retry(Cf::Write, KeyRange::all(), at(10));
        assert_eq!(reclaims.take_due(at(24), true), None);
        assert_eq!(reclaims.take_due(at(25), true), Some((Cf::Write, KeyRange::all())));
    }
}
