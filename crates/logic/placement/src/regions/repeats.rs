//! Which reports of an idle region a store sends.
//!
//! A leader reports its region once a minute. A store sends every report that has traffic or a
//! change, and the next few. Of the remaining reports it sends a fixed number a minute, in turn. So
//! the placement driver's work for idle regions grows with the stores, and not with the regions.

use base::{Prng, RegionId};

/// Repeated reports that are always sent. The measured load halves with each, down to a thousandth.
const SETTLING: u64 = 10;

/// Further repeated reports that a store sends a minute. They repair a map that has lost a region.
const A_MINUTE: usize = 60;

/// Counts the reports of a region that have only repeated the report before.
#[derive(Clone, Copy, Debug, Default)]
pub struct Repeats(u64);

impl Repeats {
    /// Counts a report of `region` on a store that leads `led` regions. Returns whether to send it.
    pub fn count(&mut self, is_repeated: bool, region: RegionId, led: usize) -> bool {
        self.0 = if is_repeated { self.0 + 1 } else { 0 };
        let minutes = led.div_ceil(A_MINUTE).max(1) as u64;
        // Regions that fell idle together get different turns.
        let turn = Prng::new(region.0).below(minutes);
        self.0 <= SETTLING || self.0 % minutes == turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The regions whose reports are sent, for each minute in which all regions are idle.
    fn sent(led: usize, minutes: u64) -> Vec<Vec<usize>> {
        let mut repeats = vec![Repeats::default(); led];
        let mut minute = |_| {
            let is_sent = |at: &usize| repeats[*at].count(true, RegionId(2 + 4 * *at as u64), led);
            (0..led).filter(is_sent).collect()
        };
        (0..minutes).map(&mut minute).collect()
    }

    #[test]
    fn idle_regions_cost_the_same_however_many_there_are() {
        for led in [600_usize, 6_000] {
            let round = led.div_ceil(A_MINUTE) as u64;
            let settled = sent(led, SETTLING + round).split_off(SETTLING as usize);
            assert!(settled.iter().all(|minute| minute.len() < 2 * A_MINUTE), "{led} regions");
            let mut all = settled.concat();
            all.sort_unstable();
            assert!(all.into_iter().eq(0..led), "each of {led} regions has one turn");
        }
    }

    #[test]
    fn a_small_store_sends_every_report() {
        assert!(sent(A_MINUTE, 30).iter().all(|minute| minute.len() == A_MINUTE));
    }

    #[test]
    fn a_change_and_the_next_reports_are_sent() {
        let mut repeats = Repeats(1_000);
        assert!(repeats.count(false, RegionId(2), 100_000));
        assert!((0..SETTLING).all(|_| repeats.count(true, RegionId(2), 100_000)));
    }
}
