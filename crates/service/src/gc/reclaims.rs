//! The deleted ranges that wait for the compaction that gives their space back.

use std::collections::VecDeque;

use base::{Instant, KeyRange};
use storage::engine::Cf;

/// After a deleted range was compacted, the next waits so many times as long as that took. Such a
/// compaction also rewrites the neighbours in the same files, many times the range's size: without
/// a rest, a store that gives regions away would keep its disk busy.
const REST_FACTOR: u32 = 9;

/// Further deleted ranges are left to the engine's own compactions.
const WAITING_MAX: usize = 1_024;

/// A queue whose compactions take a tenth of the time.
#[derive(Default)]
pub(super) struct Reclaims {
    waiting: VecDeque<(Cf, KeyRange)>,
    rest_until: Instant,
}

impl Reclaims {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn has_room(&self) -> bool {
        self.waiting.len() < WAITING_MAX
    }

    pub(super) fn push(&mut self, cf: Cf, range: KeyRange) {
        self.waiting.push_back((cf, range));
    }

    /// The oldest range, if the rest is over. A full disk gets no rest.
    pub(super) fn take_due(&mut self, now: Instant, is_disk_full: bool) -> Option<(Cf, KeyRange)> {
        self.waiting.pop_front_if(|_| now >= self.rest_until || is_disk_full)
    }

    /// A compaction has run from `began` until `now`.
    pub(super) fn rest_after(&mut self, began: Instant, now: Instant) {
        self.rest_until = now + now.since(began) * REST_FACTOR;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
}
